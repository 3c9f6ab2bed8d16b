//! The exceptions for last values.

use super::*;

/// A subscriber has both writes. The second is lost with all its copies at 14 s.
fn lost_value(received: &[u32]) -> Value {
    let mut history = with(values(0, received), double_loss(14));
    set(&mut history, "deaths/1/writes", json!([1]));
    history
}

#[test]
fn a_subscriber_may_get_the_deletion_of_a_lost_value_only_until_its_resend() {
    let history = |acked_at, deleted_at| {
        let sent = with(acked(acked_at), json!({"at": at(10), "resent": at(20)}));
        let change = |time, id: Option<u32>| json!({"at": at(time), "topic": "a", "value": id});
        json!({
            "min_copies": 2,
            "writes": [{"sent": sent}],
            "deaths": [{"at": at(15), "writes": [0]}],
            "watchers": [{"changes": [change(11, Some(0)), change(deleted_at, None)]}],
        })
    };
    let crash = |history| with(history, fault("Crash", false));
    check(crash(history(20, 16)), &[], &[Kind::OldValue]);
    for (acked_at, deleted_at) in [(12, 16), (20, 14), (20, 31)] {
        check(crash(history(acked_at, deleted_at)), &[Kind::OldValue], &[]);
    }
    let get = json!({"gets": [{"at": at(21), "ended": at(21)}]});
    check(
        with(crash(history(20, 16)), get),
        &[Kind::ValueLost],
        &[Kind::OldValue],
    );
}

#[test]
fn a_slow_subscriber_may_read_a_resend_that_was_queued_during_an_outage() {
    let history = |resent: Value, waited, ids: &[u32]| {
        let change = |id| json!({"at": at(40), "waited": at(waited), "topic": "a", "value": id});
        let history = json!({
            "writes": [{"sent": with(acked(10), json!({"resent": resent}))}, {"sent": acked(12)}],
            "watchers": [{"changes": Vec::from_iter(ids.iter().map(change))}],
        });
        with(history, fault("Outage", true))
    };
    check(history(at(25), 20, &[1, 0, 1]), &[], &[Kind::OldValue]);
    check(history(at(25), 5, &[1, 0]), &[Kind::OldValue], &[]);
    check(history(Value::Null, 20, &[1, 0]), &[Kind::OldValue], &[]);
}

#[test]
fn a_get_may_lack_a_value_only_during_a_cut() {
    let history = with(values(0, &[0]), fault("Cut", false));

    allows(Kind::ValueLost, history)
        .unless("faults/0/until", at(19))
        .unless("faults/0/from", at(21));
}

#[test]
fn an_acked_value_may_be_lost_only_with_its_last_copy_and_beyond_the_promise() {
    let mut history = lost_value(&[0]);
    set(&mut history, "writes/1/sent/resent", at(15));

    allows(Kind::ValueLost, history)
        .unless("deaths/0/loses_data", false)
        .unless("deaths/1/writes", json!([0]))
        .unless("writes/1/sent/acked", at(15));
}

#[test]
fn a_subscriber_may_go_back_from_an_unacked_value_that_is_lost() {
    let mut history = values(0, &[1, 0]);
    set(&mut history, "writes/1/sent/acked", Value::Null);
    set(
        &mut history,
        "deaths",
        json!([{"at": at(15), "writes": [1]}]),
    );

    allows(Kind::OldValue, history)
        .unless("deaths/0/at", at(16))
        .unless("writes/1/sent/acked", at(12));
}

#[test]
fn only_a_subscriber_may_keep_a_lost_value_and_only_for_ten_minutes() {
    let mut history = quiet(lost_value(&[0, 1]));
    set(
        &mut history,
        "gets/1",
        json!({"at": at(614), "ended": at(615), "values": {"a": 0}}),
    );

    allows(Kind::StaleValue, history)
        .unless("gets/1/at", at(615))
        .unless("gets/0/values/a", 1);
}

#[test]
fn a_loss_repeats_values_only_until_subscribers_know_of_it() {
    let mut history = lost_value(&[0, 0]);
    set(&mut history, "watchers/0/changes/1/at", at(614));

    allows(Kind::OldValue, history).unless("watchers/0/changes/1/at", at(615));
}

#[test]
fn a_value_may_repeat_only_while_nodes_are_apart() {
    let history = with(values(1, &[1, 1]), fault("Cut", false));

    allows(Kind::OldValue, history)
        .unless("faults/0/until", at(14))
        .unless("faults/0/effect", "Crash");
}

#[test]
fn a_new_subscriber_may_get_an_old_deletion_only_while_nodes_are_apart() {
    let mut history = fault("Cut", false);
    set(
        &mut history,
        "writes",
        json!([{"sent": acked(10), "deletes": true}]),
    );
    set(
        &mut history,
        "watchers",
        json!([{"from": at(11), "changes": [{"at": at(30), "topic": "a"}]}]),
    );

    allows(Kind::OldValue, history).unless("faults/0/until", at(29));
}

#[test]
fn only_a_topic_with_a_history_delivers_late_messages() {
    let mut history = with(values(1, &[1, 0]), fault("Cut", false));
    set(&mut history, "watchers/0/histories", json!(["a"]));

    allows(Kind::OldValue, history)
        .unless("watchers/0/histories", json!(["b"]))
        .unless("faults/0/until", at(14));
}

#[test]
fn clocks_may_swap_only_close_writes_of_nodes_that_are_apart() {
    let mut history = with(values(0, &[0]), fault("Pause", false));
    set(&mut history, "clock_error", at(2));

    allows(Kind::ValueLost, history)
        .unless("clock_error", at(1))
        .unless("faults/0/until", at(11));
}

#[test]
fn a_wrong_clock_may_swap_writes_only_while_nodes_are_apart() {
    let mut history = with(values(0, &[0]), fault("Pause", false));
    set(&mut history, "faults/1", fault_during("Clock", 5, 10));

    allows(Kind::ValueLost, history)
        .unless("faults/1/until", at(9))
        .unless("faults/0/until", at(11));
}

#[test]
fn a_resend_may_count_as_new_only_if_it_can_follow_the_later_write() {
    let mut history = values(1, &[1, 0]);
    set(&mut history, "writes/0/sent/resent", at(11));
    set(&mut history, "faults", json!([fault_during("Cut", 11, 15)]));

    allows(Kind::OldValue, history)
        .unless("writes/0/sent/resent", at(10))
        .unless("faults/0/until", at(14));
}

#[test]
fn a_resend_may_win_for_good_if_its_id_is_lost() {
    let mut history = with(values(0, &[0]), double_loss(13));
    set(&mut history, "writes/0/sent/resent", at(13));

    allows(Kind::ValueLost, history)
        .unless("writes/0/sent/resent", at(12))
        .unless("deaths/0/loses_data", false);
}
