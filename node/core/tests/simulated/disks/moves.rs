//! What nodes report while their data lacks a copy.

use zmesh_core::core::{Core, Input, Move, Rules};
use zmesh_core::mesh::Time;
use zmesh_core::settings::TopicRule;
use zmesh_partition::Partition;

use super::{CLIENT, Stored, Table};
use crate::support::{plain_rules, ring, wide_limits};

const WRITES: [[&str; 4]; 2] = [
    ["$zmesh.push", "1", "jobs", "task"],
    ["$zmesh.publish", "2", "v", "value"],
];

fn moves(stored: &mut Stored) -> Vec<Move> {
    let nodes = stored.mesh.ids().into_iter();
    nodes
        .filter_map(|it| stored.mesh.at(it, Core::review_move))
        .collect()
}

#[test]
fn a_move_lasts_until_the_disk_of_a_replaced_host_has_the_task() {
    for lost in [1, 2] {
        let mut stored = Stored::new(2);
        stored.send(1, &WRITES[0]);
        stored.kill(lost);
        stored.stalled = Some(3);
        assert_eq!(stored.start(Table::new()), 3);
        let has_data = |it: &Move| it.tasks == 1 && it.bytes > 0;
        assert!(moves(&mut stored).iter().any(has_data), "{lost}");
        stored.pass(5);
        assert_eq!(moves(&mut stored)[0].stalled_seconds, 5);
        stored.stalled = None;
        stored.pass(5);
        assert_eq!(moves(&mut stored), []);
    }
}

#[test]
fn a_first_write_that_waits_for_its_ack_is_no_move() {
    for (write, stalled) in WRITES.into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let mut stored = Stored::new(2);
        stored.stalled = Some(stalled);
        assert!(stored.send(1, &write).is_empty());
        assert_eq!(moves(&mut stored), [], "{write:?} {stalled}");
    }
}

#[test]
fn a_hand_off_of_values_advances_with_each_batch_of_a_slow_disk() {
    let (mut stored, value) = (Stored::new(3), "x".repeat(50_000));
    let rules = Rules {
        topics: &[TopicRule {
            keep: 1,
            ..TopicRule::new("v")
        }],
        kept_size: 1 << 30,
        ..plain_rules(&wide_limits())
    };
    (1..=3).for_each(|node| stored.mesh.input(node, Input::Rules(rules)));
    // The topics share a partition, so that there is only one receipt.
    let partition = Partition::of_topic(b"v");
    for name in (0..250).map(|it| format!("v {it}")) {
        let frames = ["$zmesh.publish", &name, &name, &value].map(str::as_bytes);
        stored.mesh.send_frames(1, CLIENT, &frames);
        stored.pass_in_steps(1, Time::from_millis(10));
    }
    stored.pass(2);
    let row = Vec::from_iter(ring(&stored.mesh.ids()).owners(partition).map(|it| it.0));
    let (sender, slow) = (row[0], row[2]);
    stored.stalled = Some(slow);
    stored.mesh.leaving.insert(sender);
    stored.mesh.update_views();
    stored.pass(30);
    let stalled_seconds = |stored: &mut Stored| {
        stored
            .mesh
            .at(sender, Core::review_move)
            .unwrap()
            .stalled_seconds
    };
    stalled_seconds(&mut stored);
    for _ in 0..2 {
        stored.pass(5);
        assert_eq!(stalled_seconds(&mut stored), 5);
        stored.stalled = None;
        stored.pass_in_steps(1, Time::from_millis(250));
        stored.stalled = Some(slow);
        stored.pass(1);
        assert_eq!(stalled_seconds(&mut stored), 0);
    }
}

#[test]
fn writes_to_new_topics_do_not_prolong_a_move() {
    let mut topics = (0..).map(|it| format!("v{it}"));
    let mut write = |stored: &mut Stored, count| {
        for name in topics.by_ref().take(count) {
            let frames = ["$zmesh.publish", &name, &name, "x"].map(str::as_bytes);
            stored.mesh.send_frames(1, CLIENT, &frames);
            stored.pass_in_steps(1, Time::from_millis(10));
        }
    };
    let mut stored = Stored::new(2);
    write(&mut stored, 300);
    let new = stored.boot(Table::new());
    write(&mut stored, 200);
    stored.mesh.input(new, Input::Joined);
    write(&mut stored, 800);

    let nodes = Vec::from_iter(stored.mesh.nodes.values());
    assert!(nodes[2].values().stats().topics > 0);
    let left = Vec::from_iter(
        nodes
            .iter()
            .map(|it| it.values().moving().handing_off.items),
    );
    assert_eq!(left, [0; 3]);
}
