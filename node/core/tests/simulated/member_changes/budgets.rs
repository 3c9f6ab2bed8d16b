//! `kept-size` limits new values, and erases none because a node or a limit has changed.

use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::ClientId;
use zmesh_core::settings::TopicRule;

use super::{CLIENT, SECOND, TOPICS, drain, end, expect_acks, join, joined};
use crate::mesh::Mesh;
use crate::support::{plain_rules, wide_limits};

const SIZE: usize = 10_000;

fn value() -> String {
    "x".repeat(SIZE)
}

/// Gives a node room for about this many values.
fn limit(mesh: &mut Mesh<Core>, node: u64, values: usize, is_protected: bool) {
    let rule = |prefix, is_protected| TopicRule {
        keep: 1,
        is_protected,
        ..TopicRule::new(prefix)
    };
    let rules = Rules {
        topics: &[rule("v", is_protected), rule("cache", false)],
        kept_size: values * SIZE,
        ..plain_rules(&wide_limits())
    };
    mesh.input(node, Input::Rules(rules));
}

fn write(mesh: &mut Mesh<Core>, topic: &str, value: &str) {
    let id = format!("{topic} {}", value.len());
    let frames = ["$zmesh.publish", &id, topic, value].map(str::as_bytes);
    mesh.send_frames(1, CLIENT, &frames);
    mesh.carry_all();
}

fn filled(nodes: u64, room: usize) -> Mesh<Core> {
    let mut mesh = joined(0, nodes);
    (1..=nodes).for_each(|node| limit(&mut mesh, node, room, false));
    (0..TOPICS).for_each(|it| write(&mut mesh, &format!("v{it}"), &value()));
    mesh.pass(2 * SECOND);
    expect_acks(&mut mesh, 1);
    mesh
}

/// The number of intact values, unless the get fails.
fn get(mesh: &mut Mesh<Core>, node: u64) -> Option<usize> {
    mesh.send_frames(node, CLIENT, &[b"$zmesh.get", b"v"]);
    read_get(mesh, node)
}

fn read_get(mesh: &mut Mesh<Core>, node: u64) -> Option<usize> {
    let mut answers = Vec::new();
    for _ in 0..30 {
        mesh.pass(SECOND / 2);
        answers.extend(mesh.read(node, CLIENT));
    }
    let is_whole = answers.pop().unwrap()[0] == b"$zmesh.end";
    is_whole.then(|| answers.iter().filter(|it| it[2].len() == SIZE).count())
}

fn topics(mesh: &Mesh<Core>) -> Vec<usize> {
    Vec::from_iter(mesh.nodes.values().map(|it| it.values().stats().topics))
}

#[test]
fn nodes_exceed_their_limit_for_what_they_take_over() {
    for change in [drain, end] {
        let mut mesh = filled(3, 52);
        change(&mut mesh, 3);
        mesh.pass(2 * SECOND);
        assert_eq!(topics(&mesh), [TOPICS; 2]);
        join(&mut mesh);
        assert_eq!(get(&mut mesh, 1), Some(TOPICS));
    }
}

#[test]
fn beyond_a_lowered_limit_a_new_value_evicts_only_its_own_size() {
    let mut mesh = filled(1, 70);
    limit(&mut mesh, 1, 10, false);
    for size in [SIZE / 2, SIZE - 1] {
        write(&mut mesh, "v0", &"y".repeat(size));
    }
    assert_eq!(mesh.nodes[&1].values().stats().evicted, 0);
    write(&mut mesh, "vw", &value());
    assert_eq!(mesh.nodes[&1].values().stats().evicted, 1);
    assert_eq!(topics(&mesh), [TOPICS]);
}

#[test]
fn a_value_that_can_never_fit_evicts_no_other() {
    for (is_protected, size) in [(false, 71), (true, 20)] {
        let mut mesh = filled(2, 70);
        (1..=2).for_each(|node| limit(&mut mesh, node, 70, is_protected));
        for (topic, size) in [("cache.small", 1), ("cache.large", size)] {
            write(&mut mesh, topic, &value().repeat(size));
            mesh.pass(2 * SECOND);
        }
        assert_eq!(topics(&mesh), [TOPICS + 1; 2]);
        assert_eq!(mesh.nodes[&1].values().stats().evicted, 1);
    }
}

#[test]
fn values_stay_where_they_are_until_a_node_has_the_memory() {
    let mut mesh = filled(1, 70);
    let hold = [(1, 2), (2, 1)];
    mesh.separated.extend(hold);
    join(&mut mesh);
    limit(&mut mesh, 2, 5, false);
    mesh.input(2, Input::Memory(Some(30 * SIZE)));
    mesh.separated.clear();
    mesh.pass(10 * SECOND);
    assert!(
        matches!(topics(&mesh)[..], [TOPICS, 1..10]),
        "{:?}",
        topics(&mesh)
    );
    assert!(mesh.nodes[&2].values().skipped_bytes() > 50 * SIZE);
    assert_eq!(get(&mut mesh, 1), None);
    limit(&mut mesh, 2, 70, false);
    mesh.pass(10 * SECOND);
    assert_eq!(mesh.nodes[&2].values().skipped_bytes(), 0);
    end(&mut mesh, 1);
    assert_eq!(get(&mut mesh, 2), Some(TOPICS));
}

#[test]
fn one_members_rule_refuses_new_values_instead_of_evicting() {
    let mut mesh = filled(2, 70);
    limit(&mut mesh, 2, 61, true);
    mesh.pass(SECOND);
    let answer = |mesh: &mut Mesh<Core>, topic: &str, value: &str| {
        write(mesh, topic, value);
        mesh.pass(SECOND / 4);
        String::from_utf8(mesh.read(1, CLIENT).remove(0).remove(0)).unwrap()
    };
    assert_eq!(answer(&mut mesh, "vw", "new"), "$zmesh.error");
    mesh.open(1, ClientId(2), ClientKind::Publisher);
    mesh.send_frames(1, ClientId(2), &[b"v1", b"unacked"]);
    assert_eq!(mesh.nodes[&1].refused_values(), 2);
    for topic in (0..20).map(|it| format!("cache{it}")) {
        assert_eq!(answer(&mut mesh, &topic, &value()), "$zmesh.published");
    }
    assert_eq!(get(&mut mesh, 1), Some(TOPICS));
    for (topic, value) in [("v0", ""), ("v1", ""), ("v2", ""), ("vw", "new")] {
        assert_eq!(answer(&mut mesh, topic, value), "$zmesh.published");
    }
}

#[test]
fn the_rule_of_an_absent_member_protects_values_also_at_a_new_node() {
    let mut mesh = filled(2, 70);
    limit(&mut mesh, 2, 70, true);
    mesh.pass(SECOND);
    end(&mut mesh, 2);
    mesh.pass(30 * SECOND);
    join(&mut mesh);
    limit(&mut mesh, 3, 70, false);
    mesh.pass(2 * SECOND);
    (0..20).for_each(|it| write(&mut mesh, &format!("cache{it}"), &value()));
    assert!(mesh.nodes[&3].values().stats().evicted > 0);
    assert_eq!(get(&mut mesh, 3), Some(TOPICS));
}

#[test]
fn an_offer_that_has_shrunk_to_fit_makes_its_partition_readable() {
    let mut mesh = joined(0, 1);
    let set_keep = |mesh: &mut Mesh<Core>, node, keep, values: usize| {
        let rules = Rules {
            topics: &[TopicRule {
                keep,
                ..TopicRule::new("v")
            }],
            kept_size: values * SIZE,
            ..plain_rules(&wide_limits())
        };
        mesh.input(node, Input::Rules(rules));
    };
    set_keep(&mut mesh, 1, 2, 1000);
    for value in [value().repeat(5), value()] {
        (0..TOPICS).for_each(|it| write(&mut mesh, &format!("v{it}"), &value));
        mesh.pass(2 * SECOND);
        expect_acks(&mut mesh, 1);
    }
    mesh.separated.extend([(1, 2), (2, 1)]);
    join(&mut mesh);
    set_keep(&mut mesh, 2, 2, 70);
    mesh.input(2, Input::Memory(Some(SIZE)));
    mesh.separated.clear();
    mesh.pass(5 * SECOND);
    assert_eq!(get(&mut mesh, 1), None);
    (1..=2).for_each(|node| set_keep(&mut mesh, node, 1, 70));
    mesh.pass(10 * SECOND);
    assert_eq!(get(&mut mesh, 1), Some(TOPICS));
}

/// Both nodes are paused, and the link to the second one needs five more seconds. Returns a get.
fn get_after_pause(mesh: &mut Mesh<Core>, seconds: u32) -> Option<usize> {
    mesh.separated.insert((1, 2));
    mesh.wait(seconds * SECOND);
    mesh.send_frames(2, CLIENT, &[b"$zmesh.get", b"v"]);
    mesh.pass(5 * SECOND);
    mesh.separated.clear();
    read_get(mesh, 2)
}

#[test]
fn a_pause_does_not_end_the_wait_for_the_answers_to_a_claim() {
    let mut mesh = filled(1, 70);
    join(&mut mesh);
    assert_eq!(get_after_pause(&mut mesh, 25), None);
    assert_eq!(get(&mut mesh, 2), Some(TOPICS));
}

#[test]
fn a_pause_does_not_end_the_wait_for_values_that_did_not_fit() {
    let mut mesh = filled(1, 70);
    join(&mut mesh);
    limit(&mut mesh, 2, 5, false);
    mesh.input(2, Input::Memory(Some(30 * SIZE)));
    mesh.pass(10 * SECOND);
    assert_eq!(get_after_pause(&mut mesh, 700), None);
}
