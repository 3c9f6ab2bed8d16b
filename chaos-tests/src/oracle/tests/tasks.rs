//! The exceptions for tasks.

use super::*;

#[test]
fn an_acked_task_may_be_lost_only_with_its_last_copy_and_beyond_the_promise() {
    let alone = |min_copies| with(lost_task(min_copies, &[(15, true)]), fault("Cut", false));
    for (is_allowed, history) in [
        (false, lost_task(2, &[(15, true)])),
        (false, lost_task(1, &[(15, true)])),
        (true, lost_task(2, &[(15, false), (16, true)])),
        (false, lost_task(2, &[(15, false), (16, false)])),
        // There was time to repair.
        (false, lost_task(2, &[(15, false), (40, true)])),
        (true, alone(1)),
        (false, alone(2)),
    ] {
        match is_allowed {
            true => check(history, &[], &[Kind::TaskLost]),
            false => check(history, &[Kind::TaskLost], &[]),
        }
    }
}

#[test]
fn only_an_unacked_task_may_be_lost_with_the_disk_of_its_drained_node() {
    let history = |sent: &Value, node: u32| {
        let death = json!({"at": at(15), "loses_data": true, "lost_disks": [node], "tasks": [0]});
        let history = json!({"min_copies": 2, "deaths": [death], "tasks": [{"sent": sent}]});
        with(history, fault("Drain", false))
    };
    let unacked = json!({"name": "a", "nodes": [1], "at": at(10)});
    check(history(&unacked, 1), &[], &[Kind::TaskLost]);
    check(history(&unacked, 2), &[Kind::TaskLost], &[]);
    check(history(&acked(10), 1), &[Kind::TaskLost], &[]);
}

#[test]
fn a_finished_task_may_time_out_only_while_its_report_waits_behind_others() {
    let history = |others, again| {
        let mut all = vec![task(&[(11, false)]); others];
        all.push(task(&[(11, false), (again, true)]));
        with(tasks(&all), json!({"report_time": at(1)}))
    };
    check(history(5, 25), &[], &[Kind::TaskReturned]);
    check(history(5, 27), &[Kind::TaskReturned], &[]);
    check(history(0, 25), &[Kind::TaskReturned], &[]);
}

#[test]
fn an_unacked_task_may_be_lost_in_the_crash_of_its_node() {
    let mut history = lost_task(2, &[(15, true)]);
    set(
        &mut history,
        "tasks/0/sent",
        json!({"nodes": [1], "at": at(10)}),
    );

    allows(Kind::TaskLost, history)
        .unless("faults/0/nodes", json!([2]))
        .unless("deaths/0/tasks", json!([]));
}

#[test]
fn a_refused_task_need_not_be_done() {
    let mut history = lost_task(2, &[]);
    set(&mut history, "tasks/0/sent/acked", Value::Null);

    allows(Kind::TaskLost, history).unless("tasks/0/sent/wants_answer", false);
}

#[test]
fn an_owner_that_is_cut_off_may_deliver_once_without_a_mark() {
    let history = with(
        tasks(&[task(&[(11, true), (12, false)])]),
        fault("Cut", false),
    );

    allows(Kind::Unmarked, history)
        .unless("tasks/0/deliveries/0/is_marked", false)
        .unless("faults/0/until", at(10));
}

#[test]
fn a_resend_during_a_cut_may_become_one_more_task() {
    let mut history = with(
        tasks(&[task(&[(11, false), (100, false)])]),
        fault("Cut", false),
    );
    set(&mut history, "tasks/0/sent/resent", at(12));

    allows(Kind::Unmarked, history.clone())
        .unless("tasks/0/sent/resent", Value::Null)
        .unless("faults/0/from", at(13))
        .unless(
            "tasks/0/deliveries/2",
            json!({"at": at(100), "is_marked": false}),
        );
    allows(Kind::TaskReturned, history).unless("tasks/0/deliveries/2", redelivery(101));
}

#[test]
fn a_resend_may_become_a_task_if_its_id_was_lost_before() {
    let mut history = with(tasks(&[task(&[(11, false), (15, false)])]), double_loss(12));
    set(&mut history, "tasks/0/sent/resent", at(12));

    allows(Kind::Unmarked, history)
        .unless("tasks/0/sent/resent", at(11))
        .unless("deaths/1/loses_data", false);
}

#[test]
fn a_finished_task_may_return_during_a_cut_only_if_its_report_has_met_it() {
    let history = with(
        tasks(&[task(&[(11, false), (30, true)])]),
        fault("Cut", true),
    );

    allows(Kind::TaskReturned, history)
        .unless("faults/0/from", at(21))
        .unless("faults/0/until", at(29));
}

#[test]
fn a_report_that_waits_on_a_link_may_meet_a_later_cut() {
    let mut history = tasks(&[task(&[(11, false), (30, true)])]);
    set(&mut history, "report_time", at(1));
    set(&mut history, "faults", json!([fault_during("Cut", 21, 30)]));

    allows(Kind::TaskReturned, history)
        .unless("faults/0/from", at(22))
        .unless("faults/0/until", at(29));
}

#[test]
fn a_crash_that_loses_a_report_brings_its_task_back_once() {
    let history = with(
        tasks(&[task(&[(11, false), (100, true)])]),
        fault("Crash", false),
    );

    allows(Kind::TaskReturned, history)
        .unless("faults/0/from", at(21))
        .unless("faults/0/until", at(19))
        .unless("tasks/0/deliveries/2", redelivery(101));
}

#[test]
fn a_task_that_has_returned_may_be_redelivered_until_it_is_done_again() {
    let mut history = tasks(&[task(&[(11, false), (100, true), (110, true)])]);
    set(
        &mut history,
        "faults",
        json!([fault_during("Crash", 5, 30)]),
    );
    set(&mut history, "tasks/0/dones", json!([at(20), at(110)]));

    allows(Kind::TaskReturned, history).unless("tasks/0/dones/1", at(109));
}

#[test]
fn lost_data_brings_back_no_task_that_was_finished_everywhere() {
    let history = with(tasks(&[task(&[(11, false), (100, true)])]), double_loss(20));

    allows(Kind::TaskReturned, history)
        .unless("tasks/0/finished", at(19))
        .unless("deaths/1/loses_data", false)
        .unless("tasks/0/deliveries/2", redelivery(101));
}

#[test]
fn a_job_with_reports_may_run_twice_only_after_a_fault_while_it_runs() {
    let mut history = with(
        tasks(&[task(&[(11, false), (15, true)])]),
        fault("Delay", false),
    );
    set(&mut history, "tasks/0/held", json!([at(12), at(20)]));

    allows(Kind::Redelivered, history)
        .unless("faults/0/until", at(10))
        .unless("faults/0/effect", "Crash");
}

#[test]
fn a_job_with_reports_may_run_twice_if_both_its_nodes_are_lost() {
    let mut history = with(tasks(&[task(&[(11, false), (15, true)])]), double_loss(13));
    set(&mut history, "tasks/0/held", json!([at(12), at(20)]));

    allows(Kind::Redelivered, history).unless("deaths/1/loses_data", false);
}

#[test]
fn a_task_may_be_early_only_if_a_clock_is_wrong_while_it_waits() {
    let mut history = with(tasks(&[task(&[(11, false)])]), fault("Clock", false));
    set(&mut history, "tasks/0/delay", at(5));

    allows(Kind::EarlyTask, history)
        .unless("faults/0/until", at(9))
        .unless("faults/0/from", at(12))
        .unless("faults/0/effect", "Cut");
}

#[test]
fn a_paused_queue_may_deliver_only_until_the_nodes_have_met() {
    let mut history = with(tasks(&[task(&[(15, false)])]), fault("Cut", false));
    set(
        &mut history,
        "pauses",
        json!([{"name": "a", "from": at(1)}]),
    );

    allows(Kind::EarlyTask, history)
        .unless("faults/0/until", at(14))
        .unless("faults/0/effect", "Crash");
}

#[test]
fn a_pause_may_be_lost_with_both_its_copies() {
    let mut history = with(tasks(&[task(&[(15, false)])]), double_loss(5));
    set(
        &mut history,
        "pauses",
        json!([{"name": "a", "from": at(5)}]),
    );

    allows(Kind::EarlyTask, history)
        .unless("pauses/0/from", at(6))
        .unless("deaths/1/loses_data", false);
}

#[test]
fn a_task_may_be_overtaken_only_after_a_fault() {
    let mut history = tasks(&[task(&[(15, false)]), task(&[(11, false)])]);
    set(
        &mut history,
        "faults",
        json!([fault_during("Churn", 11, 30)]),
    );

    allows(Kind::TaskOrder, history).unless("faults/0/from", at(12));
}

#[test]
fn tasks_keep_their_order_across_workers_only_if_they_are_sticky() {
    let mut history = tasks(&[task(&[(15, false)]), task(&[(11, false)])]);
    set(&mut history, "tasks/0/deliveries/0/worker", json!(1));
    set(&mut history, "tasks/0/is_sticky", json!(true));

    allows(Kind::TaskOrder, history).unless("tasks/1/is_sticky", true);
}

#[test]
fn a_purged_task_may_return_only_where_no_node_knows_of_the_purge() {
    for (effect, time) in [("Crash", 100), ("Outage", 25)] {
        let history = with(tasks(&[task(&[(time, true)])]), fault(effect, false));
        allows(Kind::TaskReturned, history).unless("tasks/0/deliveries/0/reaches_witness", true);
    }
}
