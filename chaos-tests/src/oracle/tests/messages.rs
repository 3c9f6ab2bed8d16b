//! The exceptions for messages and acks.

use super::*;

#[test]
fn a_command_may_fail_only_before_the_quiet_end() {
    let mut history = json!({"messages": [acked(10)], "quiet_from": at(11)});
    set(&mut history, "messages/0/acked", Value::Null);

    allows(Kind::Unanswered, history).unless("quiet_from", at(10));
}

#[test]
fn a_command_needs_no_answer_after_its_connection_has_ended() {
    let history = json!({"messages": [{"wants_answer": true, "abandoned": at(1)}]});

    allows(Kind::Overdue, history).unless("messages/0/abandoned", Value::Null);
}

#[test]
fn a_failed_message_need_not_arrive() {
    let mut history = stream(&[1]);
    set(&mut history, "messages/0/acked", Value::Null);

    allows(Kind::Lost, history).unless("messages/0/wants_answer", false);
}

#[test]
fn a_subscription_counts_from_when_it_is_ready() {
    let mut history = stream(&[1]);
    set(&mut history, "subscribers/0/subscriptions/0/ready", at(11));

    allows(Kind::Lost, history).unless("subscribers/0/subscriptions/0/ready", at(10));
}

#[test]
fn only_a_resend_may_follow_later_messages() {
    let mut history = stream(&[1, 0]);
    set(&mut history, "messages/0/resent", at(12));

    allows(Kind::Reordered, history).unless("messages/0/resent", Value::Null);
}

#[test]
fn a_resend_may_arrive_again_once_for_each_jump_of_the_receivers_clock() {
    let mut history = with(stream(&[0, 1, 0]), fault("Clock", false));
    set(&mut history, "messages/0/resent", at(11));
    set(&mut history, "faults/0/nodes", json!([2]));

    allows(Kind::Duplicated, history)
        .unless("messages/0/resent", Value::Null)
        .unless("faults/0/nodes", json!([3]))
        .unless("faults/0/from", at(12))
        .unless("subscribers/0/received/3", json!([0, at(12)]));
}

#[test]
fn each_reported_drop_excuses_one_message_or_notice() {
    let mut history = stream(&[1]);
    set(
        &mut history,
        "subscribers/0/subscriptions/1",
        json!({"prefix": "b"}),
    );
    set(&mut history, "subscribers/0/dropped", json!(2));

    allows(Kind::Lost, history.clone()).unless("subscribers/0/dropped", 1);
    allows(Kind::Overdue, history).unless("subscribers/0/dropped", 0);
}

#[test]
fn only_the_last_messages_may_be_in_flight_when_a_subscriber_leaves() {
    let mut history = stream(&[]);
    set(&mut history, "transit", at(3));
    set(&mut history, "subscribers/0/subscriptions/0/until", at(13));

    allows(Kind::Lost, history)
        .unless("subscribers/0/subscriptions/0/until", at(14))
        .unless("subscribers/0/received/0", json!([1, at(12)]));
}

#[test]
fn a_slow_subscriber_may_leave_old_messages_unread() {
    let mut history = stream(&[]);
    set(&mut history, "subscribers/0/is_slow", json!(true));
    set(&mut history, "subscribers/0/subscriptions/0/until", at(100));

    allows(Kind::Lost, history)
        .unless("subscribers/0/is_slow", false)
        .unless("subscribers/0/subscriptions/0/until", Value::Null);
}

#[test]
fn a_crash_loses_only_the_last_unacked_messages_of_its_node() {
    let mut history = with(stream(&[]), fault("Crash", false));
    set(
        &mut history,
        "messages/0",
        json!({"nodes": [1], "at": at(10)}),
    );
    set(
        &mut history,
        "messages/1",
        json!({"nodes": [1], "at": at(11)}),
    );

    allows(Kind::Lost, history)
        .unless("messages/0/acked", at(10))
        .unless("faults/0/nodes", json!([3]))
        .unless("faults/0/from", at(11))
        .unless("subscribers/0/received/0", json!([1, at(12)]));
}

#[test]
fn a_drain_loses_messages_only_for_the_other_side_of_a_cut() {
    let mut history = with(stream(&[1]), fault("Cut", false));
    set(&mut history, "faults/1", fault_during("Drain", 20, 30));

    allows(Kind::Lost, history)
        .unless("faults/0/nodes", json!([3]))
        .unless("faults/1/nodes", json!([3]))
        .unless("faults/1/from", at(31));
}

#[test]
fn a_new_owner_may_not_know_a_node_behind_a_cut() {
    let mut history = with(stream(&[1]), fault("Cut", false));
    set(&mut history, "messages/0/is_ordered", json!(true));
    set(&mut history, "faults/1", fault_during("Join", 20, 30));
    set(&mut history, "faults/1/nodes", json!([3]));

    allows(Kind::Lost, history)
        .unless("messages/0/is_ordered", false)
        .unless("faults/0/effect", "Delay");
}

#[test]
fn a_long_cut_loses_only_messages_between_its_sides() {
    let history = with(stream(&[1]), fault("Cut", true));

    allows(Kind::Lost, history)
        .unless("faults/0/nodes", json!([1, 2]))
        .unless("faults/0/until", at(9))
        .unless("faults/0/from", at(11));
}

#[test]
fn a_short_cut_hides_only_a_new_subscription() {
    let mut history = with(stream(&[1]), fault("Cut", false));
    set(&mut history, "subscribers/0/subscriptions/0/ready", at(5));

    allows(Kind::Lost, history)
        .unless("subscribers/0/subscriptions/0/ready", at(4))
        .unless("faults/0/effect", "Pause");
}

#[test]
fn a_node_that_starts_behind_a_cut_knows_no_subscription() {
    let mut history = with(stream(&[1]), fault("Cut", false));
    set(&mut history, "faults/1", fault_during("Join", 6, 30));

    allows(Kind::Lost, history)
        .unless("faults/1/nodes", json!([3]))
        .unless("faults/1/until", at(9));
}

#[test]
fn orders_may_differ_only_for_messages_in_flight_during_a_failure() {
    let history = with(two_orders(), fault("Crash", false));

    allows(Kind::TopicOrder, history)
        .unless("faults/0/until", at(9))
        .unless("faults/0/from", at(13));
}
