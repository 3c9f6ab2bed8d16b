//! The exceptions for followers.

use super::*;

/// Two writes at 10 and 12 s, and a follower with a cursor from before them. It gets these gaps.
fn gaps(times: &[u64]) -> Value {
    let mut pages = vec![json!({})];
    pages.extend(times.iter().map(|it| gap(*it)));
    let writes = json!([{"sent": acked(10)}, {"sent": acked(12)}]);
    json!({"writes": writes, "followers": [{"topic": "a", "keep": 2, "pages": pages}]})
}

fn gap(time: u64) -> Value {
    json!({"asked": at(time), "at": at(time), "is_gap": true})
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

#[test]
fn a_cut_hides_only_the_writes_of_its_own_time() {
    let mut history = with(gaps(&[20]), fault("Cut", false));
    set(&mut history, "followers/0/pages/1/is_gap", json!(false));

    allows(Kind::SilentGap, history)
        .unless("faults/0/from", at(11))
        .unless("faults/0/until", at(19));
}

#[test]
fn writes_may_swap_and_resends_repeat_only_if_nodes_were_apart() {
    let mut history = with(gaps(&[]), fault("Cut", false));
    set(
        &mut history,
        "followers/0/pages/1",
        json!({"asked": at(20), "at": at(20), "values": [1, 0, 0]}),
    );
    set(&mut history, "writes/0/sent/resent", at(11));

    allows(Kind::Duplicated, history.clone())
        .unless("writes/0/sent/resent", Value::Null)
        .unless("faults/0/from", at(12));
    allows(Kind::Reordered, history).unless("faults/0/until", at(9));
}

#[test]
fn an_overwritten_message_explains_one_gap() {
    let mut history = gaps(&[20]);
    set(&mut history, "followers/0/keep", json!(1));

    allows(Kind::FalseGap, history)
        .unless("followers/0/pages/0/asked", at(11))
        .unless("followers/0/pages/2", gap(21));
}

#[test]
fn a_deleted_message_explains_one_gap() {
    let mut history = gaps(&[20]);
    set(&mut history, "writes/1/deletes", json!(true));

    allows(Kind::FalseGap, history)
        .unless("followers/0/pages/0/asked", at(11))
        .unless("followers/0/pages/2", gap(21));
}

#[test]
fn an_expired_message_explains_one_gap() {
    let mut history = gaps(&[20]);
    set(&mut history, "followers/0/keep_for", at(7));

    allows(Kind::FalseGap, history)
        .unless("followers/0/keep_for", at(11))
        .unless("followers/0/pages/2", gap(21));
}

#[test]
fn a_cut_explains_gaps_only_until_its_repair() {
    let history = with(gaps(&[30, 31]), fault("Cut", false));

    allows(Kind::FalseGap, history).unless("faults/0/until", at(29));
}

#[test]
fn a_loss_of_data_explains_gaps_only_until_its_repair() {
    let history = with(gaps(&[20]), double_loss(15));

    allows(Kind::FalseGap, history)
        .unless("deaths/0/loses_data", false)
        .unless("followers/0/pages/2", gap(21));
}

#[test]
fn each_silent_host_that_loses_its_data_explains_one_gap() {
    let mut history = gaps(&[86_400]);
    set(&mut history, "min_copies", json!(1));
    set(
        &mut history,
        "deaths",
        json!([{"at": at(5), "loses_data": true, "is_silent": true}]),
    );

    allows(Kind::FalseGap, history)
        .unless("followers/0/pages/2", gap(86_401))
        .unless("min_copies", 2)
        .unless("deaths/0/is_silent", false)
        .unless("deaths/0/loses_data", false)
        .unless("deaths/0/at", at(86_401));
}

#[test]
fn a_message_that_displaces_an_older_one_explains_no_second_gap() {
    let mut history = gaps(&[20, 30]);
    let writes = [10, 12, 14, 25].map(|it| json!({"sent": acked(it)}));
    set(&mut history, "writes", json!(writes));

    check(history, &[Kind::FalseGap], &[]);
}

#[test]
fn after_a_gap_a_follower_reaches_the_end() {
    let history = |values: &[u32]| {
        let mut history = gaps(&[20]);
        set(&mut history, "followers/0/keep", json!(1));
        let page = json!({"asked": at(21), "at": at(21), "values": values});
        set(&mut history, "followers/0/pages/2", page);
        history
    };

    check(history(&[1]), &[], &[]);
    check(history(&[0]), &[Kind::Unanswered], &[]);
    check(history(&[]), &[Kind::Unanswered], &[]);
    allows(Kind::Unanswered, with(history(&[0]), fault("Cut", false)))
        .unless("faults/0/from", at(22));
}
