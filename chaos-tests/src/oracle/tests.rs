//! Small histories that break each guarantee, and some that an exception allows.

use serde_json::{Value, json};

use super::{History, Kind, judge};

fn at(seconds: u64) -> Value {
    json!({"secs": seconds, "nanos": 0})
}

/// Adds or replaces fields.
fn with(mut object: Value, fields: Value) -> Value {
    for (name, value) in fields.as_object().unwrap() {
        object[name] = value.clone();
    }
    object
}

/// Sent at node 1, and acked at once.
fn acked(time: u64) -> Value {
    let answers = json!({"wants_answer": true, "acked": at(time), "answered": at(time)});
    with(json!({"name": "a", "nodes": [1], "at": at(time)}), answers)
}

/// A fault of node 1 from 5 to 30 s.
fn fault(effect: &str, is_long: bool) -> Value {
    let it = json!({"effect": effect, "nodes": [1], "from": at(5), "until": at(30)});
    json!({"faults": [with(it, json!({"is_long": is_long}))]})
}

/// Two messages, and a subscriber at node 2 for each list of received ones.
fn messages(sent: [Value; 2], received: &[&[u32]]) -> Value {
    let subscribers = received.iter().map(|ids| {
        let received = Vec::from_iter(ids.iter().map(|id| json!([id, at(12)])));
        json!({"node": 2, "subscriptions": [{"ready": at(0)}], "received": received})
    });
    json!({"messages": sent, "subscribers": Vec::from_iter(subscribers)})
}

fn stream(received: &[u32]) -> Value {
    messages([acked(10), acked(11)], &[received])
}

fn two_orders() -> Value {
    let sent = [1, 2].map(|it| with(acked(10), json!({"client": it, "is_ordered": true})));
    messages(sent, &[&[0, 1], &[1, 0]])
}

/// A task that is sent at 10 s and finished at 20 s, with the time and mark of each delivery.
fn task(deliveries: &[(u64, bool)]) -> Value {
    let delivery = |&(time, mark)| json!({"at": at(time), "number": time, "is_marked": mark});
    let deliveries = Vec::from_iter(deliveries.iter().map(delivery));
    json!({"sent": acked(10), "deliveries": deliveries, "finished": at(20)})
}

fn tasks(tasks: &[Value]) -> Value {
    json!({"tasks": tasks})
}

/// An acked task that no worker gets. Each death has a time, and lists this task or not.
fn lost_task(min_copies: u8, deaths: &[(u64, bool)]) -> Value {
    let death = |&(time, is_listed): &(u64, bool)| {
        let tasks = Vec::from_iter(is_listed.then_some(0));
        json!({"at": at(time), "loses_data": true, "tasks": tasks})
    };
    let deaths = Vec::from_iter(deaths.iter().map(death));
    let history = json!({"min_copies": min_copies, "deaths": deaths});
    with(
        with(history, tasks(&[json!({"sent": acked(10)})])),
        fault("Crash", false),
    )
}

/// Two writes, a get at 20 s with one of them, and a subscriber.
fn values(found: u32, received: &[u32]) -> Value {
    let change = |id| json!({"at": at(15), "topic": "a", "value": id});
    json!({
        "writes": [{"sent": acked(10)}, {"sent": acked(12)}],
        "gets": [{"at": at(20), "ended": at(20), "values": {"a": found}}],
        "watchers": [{"changes": Vec::from_iter(received.iter().map(change))}],
    })
}

/// A request that worker 1 has answered, with other fields.
fn request(fields: Value) -> Value {
    let it = json!({"sent": acked(10), "workers": [1], "outcomes": [{"Reply": 1}]});
    json!({"requests": [with(it, fields)]})
}

fn quiet(history: Value) -> Value {
    with(history, json!({"quiet_from": at(0)}))
}

#[track_caller]
fn check(history: Value, violated: &[Kind], allowed: &[Kind]) {
    let verdict = judge(&serde_json::from_value::<History>(history.clone()).unwrap());
    let kinds = [verdict.violated, verdict.allowed].map(|it| Vec::from_iter(it.into_keys()));
    assert_eq!(kinds, [violated, allowed], "{history}");
}

#[test]
fn a_correct_history_needs_no_exception() {
    for history in [
        quiet(stream(&[0, 1])),
        tasks(&[task(&[(11, false), (12, true)])]),
        quiet(values(1, &[0, 1])),
        quiet(request(json!({}))),
        request(json!({"workers": [1, 2], "is_idempotent": true})),
    ] {
        check(history, &[], &[]);
    }
}

#[test]
fn each_violation_is_found() {
    let unacked = |answered| with(acked(10), json!({"acked": null, "answered": answered}));
    let delayed = with(task(&[(11, false)]), json!({"delay": at(5)}));
    for (kind, history) in [
        (Kind::Lost, stream(&[1])),
        (Kind::Duplicated, stream(&[0, 1, 0])),
        (Kind::Reordered, stream(&[1, 0])),
        (Kind::TopicOrder, two_orders()),
        (Kind::TaskLost, lost_task(1, &[])),
        (Kind::Unmarked, tasks(&[task(&[(11, false), (12, false)])])),
        (
            Kind::Redelivered,
            quiet(tasks(&[task(&[(11, false), (12, true)])])),
        ),
        (
            Kind::TaskReturned,
            tasks(&[task(&[(11, false), (21, true)])]),
        ),
        (
            Kind::TaskOrder,
            tasks(&[task(&[(12, false)]), task(&[(11, false)])]),
        ),
        (Kind::EarlyTask, tasks(&[delayed])),
        (Kind::ValueLost, values(0, &[0])),
        (Kind::OldValue, values(1, &[1, 0])),
        (Kind::StaleValue, quiet(values(1, &[0]))),
        (Kind::Overdue, json!({"messages": [unacked(Value::Null)]})),
        (Kind::Overdue, request(json!({"sent": unacked(at(11))}))),
        (
            Kind::Unanswered,
            quiet(json!({"messages": [unacked(at(11))]})),
        ),
        (
            Kind::Unanswered,
            quiet(request(json!({"outcomes": [{"Error": "busy"}]}))),
        ),
        (
            Kind::Outcomes,
            request(json!({"outcomes": [{"Reply": 1}, {"Reply": 1}]})),
        ),
        (Kind::WrongWorker, request(json!({"workers": [2]}))),
        (Kind::DeliveredTwice, request(json!({"workers": [1, 2]}))),
    ] {
        check(history, &[kind], &[]);
    }
}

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
fn only_the_right_fault_allows_an_exception() {
    let [short_cut, long_cut] = [false, true].map(|is_long| fault("Cut", is_long));
    let [join, drain, crash] = ["Join", "Drain", "Crash"].map(|it| fault(it, false));
    let unmarked = tasks(&[task(&[(11, true), (12, false)])]);
    let overtaken = tasks(&[task(&[(12, false)]), task(&[(11, false)])]);
    for (kind, history, wrong, right) in [
        (Kind::Lost, stream(&[1]), &short_cut, &long_cut),
        (Kind::Unmarked, unmarked, &crash, &short_cut),
        (Kind::TaskOrder, overtaken, &join, &drain),
        (Kind::ValueLost, values(0, &[0]), &crash, &short_cut),
    ] {
        check(with(history.clone(), wrong.clone()), &[kind], &[]);
        check(with(history, right.clone()), &[], &[kind]);
    }
    check(with(two_orders(), drain), &[Kind::TopicOrder], &[]);
    check(with(two_orders(), crash), &[], &[]);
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
fn with_edges_only_a_fault_of_the_right_mesh_allows_an_exception() {
    let period = json!([{"start": at(5), "end": at(15)}]);
    let lost = tasks(&[json!({"sent": acked(10)})]);
    let mut old_get = values(0, &[0]);
    old_get["gets"][0]["node"] = json!(1);
    for (kind, history, fault) in [
        (Kind::Lost, stream(&[0]), "splits"),
        (Kind::Duplicated, stream(&[0, 1, 0]), "splits"),
        (Kind::Reordered, stream(&[1, 0]), "splits"),
        (Kind::TaskLost, lost, "wipes"),
        (Kind::ValueLost, old_get, "wipes"),
        (Kind::OldValue, values(1, &[1, 0]), "splits"),
    ] {
        let at_edge = |edge: usize| {
            let mut edges = json!({"meshes": [{}, {}, {}], "nodes": {"1": 1}});
            edges["meshes"][edge][fault] = period.clone();
            with(history.clone(), json!({"edges": edges}))
        };
        check(at_edge(1), &[], &[kind]);
        check(at_edge(2), &[kind], &[]);
    }
}

#[test]
fn a_follower_gets_each_write_once_and_in_order_or_a_gap_with_a_reason() {
    let history = |keep: u32, answer: Value| {
        let pages = [
            json!({}),
            with(json!({"asked": at(20), "at": at(20)}), answer),
        ];
        json!({
            "writes": [{"sent": acked(10)}, {"sent": acked(12)}],
            "followers": [{"topic": "a", "keep": keep, "pages": pages}],
        })
    };
    let got = |ids: &[u32]| history(2, json!({"values": ids}));
    check(got(&[0, 1]), &[], &[]);
    check(got(&[1, 0]), &[Kind::Reordered], &[]);
    check(got(&[0, 1, 1]), &[Kind::Duplicated], &[]);
    check(
        with(got(&[1]), fault("Outage", true)),
        &[Kind::SilentGap],
        &[],
    );
    check(with(got(&[1]), fault("Cut", true)), &[], &[Kind::SilentGap]);
    let gap = |keep| {
        with(
            history(keep, json!({"is_gap": true})),
            fault("Crash", false),
        )
    };
    check(gap(1), &[], &[]);
    check(gap(2), &[Kind::FalseGap], &[]);
}
