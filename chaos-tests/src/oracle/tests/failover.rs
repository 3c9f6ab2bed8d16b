//! The exceptions for subscribers that fail over.

use super::*;

const SUBSCRIBER: &str = "failover_subscribers/0";

/// Two messages from node 3, and a subscriber at nodes 1 and 2. Each receipt has a message and a
/// connection.
fn subscriber(received: &[(u32, usize)]) -> Value {
    let sent = [10, 11].map(|it| with(acked(it), json!({"nodes": [3]})));
    let receipt = |it: &(u32, usize)| json!({"message": it.0, "connection": it.1, "at": at(12)});
    let subscriber = json!({
        "connections": [{"node": 1, "ready": at(0)}, {"node": 2}],
        "received": Vec::from_iter(received.iter().map(receipt)),
    });
    json!({"messages": sent, "failover_subscribers": [subscriber]})
}

fn path(rest: &str) -> String {
    format!("{SUBSCRIBER}/{rest}")
}

#[test]
fn the_crash_of_the_delivering_node_excuses_no_loss() {
    let crash = json!({"faults": [fault_during("Crash", 10, 30)]});

    check(with(subscriber(&[(0, 1), (1, 1)]), crash.clone()), &[], &[]);
    let history = with(subscriber(&[(1, 1)]), crash);
    check(history, &[Kind::MissedInFailover], &[]);
}

#[test]
fn a_message_may_be_missed_only_if_no_node_has_had_the_time_to_deliver_it() {
    let mut history = with(subscriber(&[(1, 1)]), fault("Crash", false));
    set(&mut history, &path("connections/1/until"), at(15));
    allows(Kind::MissedInFailover, history.clone())
        .unless(&path("connections/1/until"), at(16))
        .unless("faults/0/from", at(16));

    set(&mut history, "faults/1", fault_during("Delay", 15, 20));
    set(&mut history, &path("connections/1/until"), at(20));
    allows(Kind::MissedInFailover, history)
        .unless(&path("connections/1/until"), at(21))
        .unless("faults/1/from", at(16));
}

#[test]
fn a_new_connection_counts_once_the_other_nodes_can_know_it() {
    let mut history = with(subscriber(&[(1, 1)]), fault("Crash", false));
    set(&mut history, "transit", at(2));
    set(&mut history, &path("connections/1/from"), at(9));

    allows(Kind::MissedInFailover, history)
        .unless(&path("connections/1/from"), at(8))
        .unless(&path("connections/1/ready"), at(10));
}

#[test]
fn only_a_connection_that_begins_in_a_cut_passes_over_the_messages_of_an_older_one() {
    let mut history = with(subscriber(&[(1, 1)]), fault("Cut", false));
    set(&mut history, &path("connections/1/from"), at(11));
    set(&mut history, &path("received/0/at"), at(14));

    allows(Kind::MissedInFailover, history)
        .unless(&path("received/0/at"), at(13))
        .unless("faults/0/until", at(13))
        .unless("faults/0/nodes", json!([4]))
        .unless(&path("connections/1/from"), at(10))
        .unless(&path("received/0/connection"), 0)
        .unless("faults/0/from", at(12))
        .unless("faults/0/effect", "Delay");
}

#[test]
fn a_long_cut_must_keep_the_message_from_all_nodes() {
    let mut history = with(subscriber(&[(1, 1)]), fault("Cut", true));
    set(&mut history, "faults/0/nodes", json!([3]));

    allows(Kind::MissedInFailover, history)
        .unless("faults/0/nodes", json!([1]))
        .unless("faults/0/is_long", false);
}

#[test]
fn only_the_last_unacked_messages_end_with_their_origin() {
    let mut history = with(subscriber(&[(0, 0)]), fault("Crash", false));
    set(&mut history, "faults/0/nodes", json!([3]));
    for message in ["messages/0", "messages/1"] {
        set(
            &mut history,
            &format!("{message}/wants_answer"),
            json!(false),
        );
        set(&mut history, &format!("{message}/acked"), Value::Null);
    }

    allows(Kind::MissedInFailover, history)
        .unless("messages/1/acked", at(11))
        .unless(&path("received/0/message"), 1)
        .unless("faults/0/nodes", json!([4]));
}

#[test]
fn each_reported_drop_excuses_one_message() {
    let mut history = subscriber(&[]);
    set(&mut history, &path("dropped"), json!(2));

    allows(Kind::MissedInFailover, history).unless(&path("dropped"), 1);
}

#[test]
fn another_node_repeats_a_message_only_if_the_first_could_not_report_it() {
    let repeated = subscriber(&[(0, 0), (0, 1), (1, 1)]);

    allows(
        Kind::Duplicated,
        with(repeated.clone(), fault("Crash", false)),
    )
    .unless("faults/0/effect", "Drain")
    .unless("faults/0/nodes", json!([2]))
    .unless("faults/0/from", at(13))
    .unless(&path("received/1/connection"), 0);
    allows(Kind::Duplicated, with(repeated, fault("Cut", false)))
        .unless("faults/0/from", at(13))
        .unless("faults/0/until", at(11));
}

#[test]
fn a_resend_repeats_only_at_a_node_that_cannot_know_its_id() {
    let mut history = subscriber(&[(0, 0), (0, 1), (1, 1)]);
    set(&mut history, "messages/0/resent", at(12));
    set(&mut history, &path("connections/1/from"), at(11));
    allows(Kind::Duplicated, history.clone())
        .unless(&path("connections/1/from"), at(10))
        .unless("messages/0/resent", Value::Null);

    set(&mut history, &path("received/1/connection"), json!(0));
    allows(Kind::Duplicated, with(history, fault("Clock", false)))
        .unless("faults/0/until", at(9))
        .unless("messages/0/resent", Value::Null);
}

#[test]
fn only_the_messages_of_a_silent_node_are_overtaken() {
    let history = with(subscriber(&[(1, 1), (0, 0)]), fault("Pause", false));

    allows(Kind::Reordered, history)
        .unless("faults/0/effect", "Crash")
        .unless("faults/0/from", at(13))
        .unless(&path("received/1/connection"), 1);
}
