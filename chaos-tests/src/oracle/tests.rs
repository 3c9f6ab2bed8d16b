//! Small histories that break each guarantee, and the helpers that build them. Each module has
//! the exceptions of one pattern, with histories just inside and just outside of them.

mod edges;
mod endings;
mod failover;
mod followers;
mod groups;
mod messages;
mod requests;
mod tasks;
mod values;

use serde_json::{Value, json};

use super::{History, Kind, Verdict, judge};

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

/// Sets the field or item at a path such as `tasks/0/finished`. A list can grow by one item.
fn set(history: &mut Value, path: &str, value: Value) {
    let mut place = history;
    for key in path.split('/') {
        place = match place {
            Value::Array(items) => {
                let index: usize = key.parse().unwrap();
                if index == items.len() {
                    items.push(Value::Null);
                }
                &mut items[index]
            }
            object => &mut object[key],
        };
    }
    *place = value;
}

/// A short fault of node 1.
fn fault_during(effect: &str, from: u64, until: u64) -> Value {
    json!({"effect": effect, "nodes": [1], "from": at(from), "until": at(until), "is_long": false})
}

/// Two nodes lose their data at once, which breaks the promise.
fn double_loss(time: u64) -> Value {
    let death = json!({"at": at(time), "loses_data": true});
    json!({"deaths": [death, death]})
}

fn redelivery(time: u64) -> Value {
    json!({"at": at(time), "number": time, "is_marked": true})
}

fn verdict_of(history: &Value) -> Verdict {
    judge(&serde_json::from_value::<History>(history.clone()).unwrap())
}

/// A history that is just inside an exception.
struct Exception {
    kind: Kind,
    history: Value,
}

/// Asserts that a history has no violation.
#[track_caller]
fn allows(kind: Kind, history: Value) -> Exception {
    assert_eq!(verdict_of(&history).violations, [], "{history}");
    Exception { kind, history }
}

impl Exception {
    /// Asserts that this one change makes the history a violation.
    #[track_caller]
    fn unless(&self, path: &str, value: impl Into<Value>) -> &Self {
        let mut history = self.history.clone();
        set(&mut history, path, value.into());

        let verdict = verdict_of(&history);
        assert!(
            verdict.violated.contains_key(&self.kind),
            "{path}: {verdict:?} for {history}"
        );
        self
    }
}

#[track_caller]
fn check(history: Value, violated: &[Kind], allowed: &[Kind]) {
    let verdict = verdict_of(&history);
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
