//! The exceptions for requests.

use super::*;

#[test]
fn an_answer_may_be_late_only_by_the_pause_of_its_node() {
    let mut history = with(request(json!({"deadline": at(5)})), fault("Pause", false));
    set(&mut history, "requests/0/sent/answered", at(35));

    allows(Kind::Overdue, history)
        .unless("requests/0/sent/answered", at(36))
        .unless("requests/0/sent/answered", Value::Null)
        .unless("faults/0/from", at(16))
        .unless("faults/0/nodes", json!([2]));
}

#[test]
fn only_an_idempotent_request_may_have_two_workers() {
    let history = request(json!({"workers": [1, 2], "is_idempotent": true}));

    allows(Kind::DeliveredTwice, history).unless("requests/0/is_idempotent", false);
}

#[test]
fn a_request_may_fail_before_the_quiet_end_but_not_deny_its_delivery() {
    let mut history = request(json!({"outcomes": [{"Error": "timeout"}]}));
    set(&mut history, "quiet_from", at(11));

    allows(Kind::Unanswered, history)
        .unless("quiet_from", at(10))
        .unless("requests/0/outcomes/0/Error", "no_worker");
}

#[test]
fn only_a_service_with_a_limit_may_be_busy_in_an_idle_mesh() {
    let mut history = quiet(request(
        json!({"workers": [], "outcomes": [{"Error": "busy"}]}),
    ));
    set(&mut history, "requests/0/may_be_busy", json!(true));

    allows(Kind::Unanswered, history)
        .unless("requests/0/may_be_busy", false)
        .unless("requests/0/outcomes/0/Error", "timeout")
        .unless("requests/0/workers", json!([1]));
}

#[test]
fn no_worker_gets_a_request_that_is_open_at_the_notice_closed() {
    let fields = json!({"workers": [], "is_idempotent": true, "outcomes": [{"Error": "closed"}]});

    allows(Kind::Unanswered, request(fields)).unless("requests/0/workers", json!([1]));
}

#[test]
fn only_a_requester_on_another_host_waits_for_the_network() {
    let mut history = request(json!({"deadline": at(5), "is_remote": true}));
    set(&mut history, "transit", at(2));
    set(&mut history, "requests/0/sent/answered", at(17));
    allows(Kind::Overdue, history.clone())
        .unless("requests/0/is_remote", false)
        .unless("requests/0/sent/answered", at(18));

    set(&mut history, "requests/0/sent/answered", at(30));
    allows(Kind::Overdue, with(history.clone(), fault("Cut", false)))
        .unless("faults/0/from", at(18))
        .unless("requests/0/sent/answered", at(31));

    set(&mut history, "requests/0/sent/answered", Value::Null);
    set(&mut history, "requests/0/sent/abandoned", at(30));
    allows(Kind::Overdue, with(history, fault("Crash", false)))
        .unless("faults/0/from", at(18))
        .unless("requests/0/sent/abandoned", at(31))
        .unless("faults/0/nodes", json!([2]));
}
