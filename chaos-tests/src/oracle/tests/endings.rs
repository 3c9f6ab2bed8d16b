//! The exceptions for cancelled and rejected tasks.

use super::*;

/// A task whose cancellation at 15 s has this outcome a second later.
fn cancelled(task: Value, outcome: &str) -> Value {
    let cancellations = json!({"attempts": [at(15)], "answers": [[at(16), outcome]]});
    tasks(&[with(task, json!({"cancellations": cancellations}))])
}

fn waiting() -> Value {
    json!({"sent": acked(10)})
}

#[test]
fn only_the_other_side_of_a_cut_delivers_a_task_that_was_cancelled_in_time() {
    check(cancelled(task(&[]), "InTime"), &[], &[]);
    let delivered = cancelled(task(&[(12, false)]), "InTime");

    allows(
        Kind::WrongCancellation,
        with(delivered, fault("Cut", false)),
    )
    .unless("faults/0/effect", "Crash")
    .unless("faults/0/until", at(14))
    .unless("faults/0/from", at(17));
}

#[test]
fn a_cancellation_does_not_reach_the_second_task_of_a_resend() {
    let mut history = cancelled(task(&[(12, false)]), "InTime");
    set(&mut history, "tasks/0/sent/resent", at(11));
    set(&mut history, "faults", json!([fault_during("Cut", 5, 13)]));

    allows(Kind::WrongCancellation, history)
        .unless("tasks/0/sent/resent", Value::Null)
        .unless("tasks/0/cancellations/answers/0/1", "Unknown");
}

#[test]
fn an_acked_task_is_unknown_only_in_a_cut_or_after_its_loss() {
    let unknown = cancelled(task(&[(18, false)]), "Unknown");

    allows(
        Kind::WrongCancellation,
        with(unknown.clone(), fault("Cut", false)),
    )
    .unless("faults/0/effect", "Crash")
    .unless("faults/0/until", at(14));
    allows(Kind::WrongCancellation, with(unknown, double_loss(12)))
        .unless("deaths/1/loses_data", false);
}

#[test]
fn a_waiting_task_counts_as_finished_only_if_nodes_were_apart_during_the_cancellation() {
    let history = with(cancelled(waiting(), "Finished"), fault("Cut", false));

    allows(Kind::WrongCancellation, history)
        .unless("faults/0/effect", "Crash")
        .unless("faults/0/until", at(14))
        .unless("faults/0/from", at(17));
}

#[test]
fn a_task_may_vanish_only_while_a_cancellation_has_no_outcome() {
    let mut history = cancelled(waiting(), "TooLate");
    set(&mut history, "tasks/0/cancellations/attempts/1", at(17));

    let answer = json!([at(18), "TooLate"]);
    allows(Kind::TaskLost, history).unless("tasks/0/cancellations/answers/1", answer);
}

#[test]
fn a_rejected_task_is_retried_only_if_a_fault_has_hit_the_rejection() {
    let retried = with(
        task(&[(11, false), (15, true)]),
        json!({"rejected": at(12)}),
    );

    allows(
        Kind::Redelivered,
        with(tasks(&[retried]), fault("Crash", false)),
    )
    .unless("faults/0/effect", "Drain")
    .unless("faults/0/until", at(10))
    .unless("faults/0/from", at(13));
}
