//! The exceptions for groups.

use super::*;

/// A message that never reaches its group, which has had a member at node 2.
fn missed(time: u64) -> Value {
    tasks(&[json!({"sent": acked(time), "member": [2, at(0)]})])
}

#[test]
fn a_group_must_get_messages_within_its_absence_and_from_a_minority() {
    let lost = |time, absent_since: Value| {
        tasks(&[json!({"sent": acked(time), "member": [2, at(0)], "absent_since": absent_since})])
    };
    let rule = || json!({"absence": at(3600)});
    check(lost(20, at(1)), &[Kind::TaskLost], &[]);
    check(lost(40, at(1)), &[], &[]);
    check(with(lost(40, at(1)), rule()), &[Kind::TaskLost], &[]);
    let mut cut = with(lost(200, Value::Null), fault("Cut", true));
    cut["faults"][0]["until"] = at(300);
    let minority = |node: u32| with(cut.clone(), json!({"minorities": [[at(5), [node]]]}));
    check(minority(2), &[], &[Kind::TaskLost]);
    check(minority(1), &[Kind::TaskLost], &[]);
    check(with(minority(2), rule()), &[Kind::TaskLost], &[]);
}

#[test]
fn a_group_without_a_credit_may_drop_messages() {
    let mut history = missed(10);
    set(&mut history, "tasks/0/may_expire", json!(true));

    allows(Kind::TaskLost, history).unless("tasks/0/may_expire", false);
}

#[test]
fn a_wrong_clock_may_end_only_the_default_absence() {
    let mut history = with(missed(10), fault("Clock", false));
    set(&mut history, "tasks/0/absent_since", at(1));

    allows(Kind::TaskLost, history)
        .unless("absence", at(3600))
        .unless("faults/0/from", at(11))
        .unless("tasks/0/absent_since", Value::Null);
}

#[test]
fn an_unacked_message_may_miss_its_group_only_in_a_cut_beyond_the_absence() {
    let mut history = with(missed(10), fault("Cut", true));
    set(
        &mut history,
        "tasks/0/sent",
        json!({"nodes": [1], "at": at(10)}),
    );
    set(&mut history, "faults/0/until", at(35));

    allows(Kind::TaskLost, history)
        .unless("faults/0/until", at(34))
        .unless("minorities", json!([[at(5), [1]]]))
        .unless("tasks/0/member", Value::Null)
        .unless("tasks/0/deliveries", json!([redelivery(11)]));
}

#[test]
fn a_group_may_end_with_the_only_node_that_knew_it() {
    let mut history = missed(20);
    set(&mut history, "tasks/0/absent_since", at(3));
    set(
        &mut history,
        "faults",
        json!([fault_during("Cut", 0, 5), fault_during("Crash", 3, 5)]),
    );
    set(&mut history, "faults/1/nodes", json!([2]));

    allows(Kind::TaskLost, history)
        .unless("faults/0/from", at(1))
        .unless("faults/1/nodes", json!([3]));
}

#[test]
fn a_group_without_members_may_be_lost_with_the_data_of_its_nodes() {
    let mut history = with(missed(20), double_loss(5));
    set(&mut history, "tasks/0/absent_since", at(5));

    allows(Kind::TaskLost, history)
        .unless("tasks/0/absent_since", at(6))
        .unless("deaths/1/loses_data", false);
}

#[test]
fn a_resend_may_reach_another_prefix_only_if_members_change() {
    let mut history = with(
        tasks(&[task(&[(11, false), (13, false)])]),
        fault("Churn", false),
    );
    set(&mut history, "tasks/0/sent/resent", at(12));
    set(&mut history, "tasks/0/has_several_queues", json!(true));

    allows(Kind::Unmarked, history)
        .unless("tasks/0/has_several_queues", false)
        .unless("faults/0/from", at(13));
}

#[test]
fn a_long_cut_may_fork_only_an_unfinished_message_and_only_once() {
    let mut history = tasks(&[task(&[(11, false), (200, true)])]);
    set(&mut history, "tasks/0/has_several_queues", json!(true));
    set(&mut history, "minorities", json!([[at(20), [2]]]));
    set(&mut history, "tasks/0/deliveries/1/has_new_id", json!(true));

    allows(Kind::TaskReturned, history)
        .unless("tasks/0/deliveries/1/has_new_id", false)
        .unless("minorities/0/0", at(21))
        .unless("minorities/0/0", at(9))
        .unless("tasks/0/has_several_queues", false)
        .unless("tasks/0/deliveries/2", redelivery(201));
}
