//! The exceptions for runs with edges.

use super::*;

/// Puts the nodes 1 and 4 into the first edge, node 3 into the second, and all others into the hub.
fn edges(history: Value) -> Value {
    let edges = json!({"meshes": [{}, {}, {}], "nodes": {"1": 1, "3": 2, "4": 1}});
    with(history, json!({"edges": edges}))
}

fn period(start: u64, end: u64) -> Value {
    json!([{"start": at(start), "end": at(end)}])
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
fn a_stream_may_begin_late_only_from_another_mesh_and_for_a_short_time() {
    let mut history = edges(stream(&[1]));
    set(&mut history, "subscribers/0/subscriptions/0/ready", at(8));

    allows(Kind::Lost, history)
        .unless("subscribers/0/subscriptions/0/ready", at(7))
        .unless("subscribers/0/received", json!([]))
        .unless("subscribers/0/node", 1)
        .unless("subscribers/0/node", 4);
}

#[test]
fn a_subscription_is_unknown_until_its_uplink_works() {
    let mut history = edges(stream(&[]));
    set(&mut history, "edges/meshes/1/breaks", period(3, 9));

    allows(Kind::Lost, history)
        .unless("edges/meshes/1/breaks", period(4, 9))
        .unless("edges/meshes/1/breaks", period(3, 8))
        .unless("subscribers/0/node", 4);
}

#[test]
fn a_report_excuses_only_the_messages_of_its_time() {
    let mut history = edges(stream(&[]));
    set(&mut history, "subscribers/0/gaps", json!([at(8)]));

    allows(Kind::Lost, history)
        .unless("subscribers/0/gaps/0", at(7))
        .unless("subscribers/0/gaps/0", at(28))
        .unless("subscribers/0/node", 4)
        .unless("edges/always_resumes", true);
}

#[test]
fn a_crash_loses_only_the_last_messages_of_its_node() {
    let mut history = edges(stream(&[]));
    set(&mut history, "edges/crashes/1", at(13));

    allows(Kind::Lost, history)
        .unless("edges/crashes/1", at(14))
        .unless("subscribers/0/received/0", json!([1, at(12)]));
}

#[test]
fn a_split_loses_only_messages_that_pass_it() {
    let mut history = edges(stream(&[0]));
    set(&mut history, "edges/meshes/0/splits", period(14, 20));

    allows(Kind::Lost, history)
        .unless("edges/meshes/0/splits", period(15, 20))
        .unless("subscribers/0/node", 4);
}

#[test]
fn a_split_reorders_messages_only_until_its_repair() {
    let mut history = edges(stream(&[1, 0]));
    set(&mut history, "edges/meshes/0/splits", period(5, 20));

    allows(Kind::Reordered, history)
        .unless("subscribers/0/received/1/1", at(24))
        .unless("subscribers/0/node", 4);
}

#[test]
fn a_fault_of_the_hub_repeats_only_acked_messages_between_edges() {
    let mut history = edges(stream(&[0, 1, 0]));
    set(&mut history, "subscribers/0/node", json!(3));
    set(&mut history, "edges/acked_topic", json!("a"));
    set(&mut history, "edges/meshes/0/disturbances", period(5, 20));

    allows(Kind::Duplicated, history)
        .unless("subscribers/0/received/2/1", at(24))
        .unless("subscribers/0/node", 2)
        .unless("edges/acked_topic", "b");
}

#[test]
fn a_task_may_return_only_after_a_fault_between_its_queue_and_its_worker() {
    let mut history = edges(tasks(&[task(&[(11, false), (78, true)])]));
    set(&mut history, "tasks/0/deliveries/0/worker", json!(1));
    set(&mut history, "edges/meshes/1/breaks", period(23, 30));

    allows(Kind::TaskReturned, history.clone())
        .unless("edges/meshes/1/breaks", json!([]))
        .unless("edges/meshes/1/breaks", period(24, 30))
        .unless("tasks/0/deliveries/0/worker", 2)
        .unless("tasks/0/deliveries/2", redelivery(79))
        .unless("edges/backlog", "a");
    allows(Kind::Redelivered, history.clone()).unless("tasks/0/deliveries/1/has_new_id", true);
    allows(Kind::Unmarked, history).unless("tasks/0/deliveries/1/is_marked", false);
}

#[test]
fn a_split_may_double_only_an_unfinished_task() {
    let mut history = edges(tasks(&[task(&[(11, false), (40, false)])]));
    set(&mut history, "edges/meshes/0/splits", period(23, 30));

    allows(Kind::Unmarked, history)
        .unless("edges/meshes/0/splits", period(24, 30))
        .unless("tasks/0/deliveries/1/at", at(79))
        .unless("tasks/0/sent/is_local", true);
}

#[test]
fn an_outage_of_the_hub_may_double_only_an_acked_message_on_its_way() {
    let mut history = edges(tasks(&[task(&[(11, false), (15, false)])]));
    set(&mut history, "edges/acked_topic", json!("a"));
    set(&mut history, "edges/meshes/0/outages", json!([at(13)]));

    allows(Kind::Unmarked, history)
        .unless("edges/meshes/0/outages/0", at(14))
        .unless("edges/acked_topic", "b");
}

#[test]
fn only_a_split_changes_the_order_of_an_outbox() {
    let mut history = edges(tasks(&[task(&[(12, true)]), task(&[(11, true)])]));
    set(&mut history, "edges/backlog", json!("a"));
    set(&mut history, "edges/meshes/1/splits", period(5, 11));

    allows(Kind::TaskOrder, history)
        .unless("edges/meshes/1/splits", period(5, 10))
        .unless("edges/meshes/1", json!({"breaks": period(5, 11)}));
}

#[test]
fn a_wiped_disk_loses_only_what_has_not_crossed() {
    let mut history = edges(tasks(&[json!({"sent": acked(10)})]));
    set(&mut history, "edges/meshes/1/wipes", period(10, 15));

    allows(Kind::TaskLost, history)
        .unless("edges/meshes/1/wipes", period(11, 15))
        .unless("edges/meshes/1/wipes", period(5, 9));
}

#[test]
fn a_value_may_repeat_only_while_the_meshes_catch_up() {
    let mut history = edges(values(1, &[1, 1]));
    set(&mut history, "edges/meshes/1/breaks", period(5, 13));

    allows(Kind::OldValue, history)
        .unless("edges/meshes/1/breaks", period(5, 12))
        .unless("edges/meshes/1/breaks", period(16, 20))
        .unless("edges/meshes/1/breaks", json!([]));
}

#[test]
fn an_unacked_write_may_be_lost_only_in_a_fault_of_its_mesh() {
    let mut history = edges(values(0, &[1, 0]));
    set(&mut history, "writes/1/sent/acked", Value::Null);
    set(&mut history, "edges/meshes/1/disturbances", period(12, 20));

    allows(Kind::OldValue, history)
        .unless("writes/1/sent/acked", at(12))
        .unless("edges/meshes/1/disturbances", json!([]));
}

#[test]
fn an_outage_of_the_hub_takes_back_only_the_recent_write_of_another_edge() {
    let mut history = edges(values(1, &[1, 0]));
    set(&mut history, "watchers/0/node", json!(3));
    set(&mut history, "edges/meshes/0/outages", json!([at(13)]));

    allows(Kind::OldValue, history)
        .unless("watchers/0/node", 1)
        .unless("watchers/0/changes/1/at", at(16))
        .unless("edges/meshes/0/outages/0", at(11));
}

#[test]
fn a_get_may_lack_the_writes_of_other_meshes_until_the_end() {
    let history = edges(values(0, &[0]));

    allows(Kind::ValueLost, history)
        .unless("gets/0/node", 4)
        .unless("quiet_from", at(20));
}

#[test]
fn a_split_hides_values_only_until_its_repair() {
    let mut history = edges(values(0, &[0]));
    set(&mut history, "gets/0/node", json!(4));
    set(&mut history, "edges/meshes/1/splits", period(5, 17));

    allows(Kind::ValueLost, history).unless("edges/meshes/1/splits", period(5, 16));
}

#[test]
fn only_close_writes_of_different_meshes_may_swap() {
    let mut history = quiet(edges(values(0, &[0])));
    set(&mut history, "writes/0/sent/nodes", json!([2]));
    set(&mut history, "writes/0/sent/acked/nanos", json!(1));
    set(&mut history, "writes/1/sent/at", at(11));

    allows(Kind::ValueLost, history)
        .unless("writes/0/sent/acked", at(10))
        .unless("writes/0/sent/nodes", json!([4]));
}

#[test]
fn wrong_clocks_may_misdate_only_writes_that_wait_through_two_restarts() {
    let mut history = quiet(edges(values(0, &[0])));
    set(&mut history, "writes/0/sent/nodes", json!([2]));
    set(
        &mut history,
        "edges/meshes/1/outages",
        json!([at(5), at(6)]),
    );
    set(&mut history, "edges/meshes/1/lost_time_at", at(5));
    set(&mut history, "edges/meshes/1/breaks", period(5, 15));

    allows(Kind::ValueLost, history)
        .unless("edges/meshes/1/breaks", period(5, 9))
        .unless("edges/meshes/1/outages", json!([at(5)]))
        .unless("edges/meshes/1/lost_time_at", Value::Null);
}

#[test]
fn an_offline_edge_must_ack() {
    let mut history = edges(json!({"messages": [acked(10)]}));
    set(&mut history, "messages/0/acked", Value::Null);
    set(&mut history, "edges/meshes/1/disturbances", period(5, 15));

    allows(Kind::Unanswered, history).unless("edges/meshes/1", json!({"breaks": period(5, 15)}));
}

#[test]
fn a_request_may_fail_only_after_a_fault_on_its_way() {
    let mut history = edges(request(json!({"outcomes": [{"Error": "timeout"}]})));
    set(&mut history, "edges/meshes/1/breaks", period(5, 15));

    allows(Kind::Unanswered, history)
        .unless("edges/meshes/1/breaks", json!([]))
        .unless("requests/0/sent", acked(60))
        .unless("requests/0/has_near_worker", true);
}

#[test]
fn a_request_may_pass_a_near_worker_only_in_a_fault_of_its_mesh() {
    let mut history = edges(request(json!({"workers": [0], "outcomes": [{"Reply": 0}]})));
    set(&mut history, "requests/0/has_near_worker", json!(true));
    set(&mut history, "edges/meshes/1/disturbances", period(5, 15));

    allows(Kind::WrongWorker, history).unless("edges/meshes/1", json!({"breaks": period(5, 15)}));
}

#[test]
fn an_edge_may_return_to_the_concurrent_write_that_has_won_at_the_hub() {
    let mut history = edges(values(0, &[0, 1, 0]));
    set(&mut history, "writes/0/sent", acked(12));
    set(&mut history, "watchers/0/node", json!(1));

    allows(Kind::OldValue, history)
        .unless("watchers/0/node", 2)
        .unless("writes/0/sent/at", at(11))
        .unless("watchers/0/changes/1/value", 0)
        .unless("watchers/0/changes/2/at", at(16));
}
