//! The last copies return at nodes that own nothing, over slow links.

use zmesh_core::core::{ClientKind, Core};
use zmesh_core::mesh::{ClientId, Coverage, Instance};
use zmesh_core::wire::Carried;
use zmesh_core::wire::values::Message;

use super::{CLIENT, SECOND, TOPICS, end, expect_acks, expect_values, joined, publish};
use crate::mesh::{Machine, Mesh};

/// Nodes 2 and 3 have returned to these. Each piece for node 1 blocks its link.
fn returned(side: &[u64]) -> Mesh<Core> {
    let mut mesh = joined(0, 2 + side.len() as u64);
    mesh.pass(5 * SECOND);
    for &node in side {
        mesh.separated
            .extend([(node, 2), (2, node), (node, 3), (3, node)]);
        mesh.view_of(node, side, &[1]);
    }
    (2..=3).for_each(|node| mesh.view_of(node, &[2, 3], &[2, 3]));
    mesh.pass(4 * SECOND);
    publish(&mut mesh, 2, "new");
    mesh.pass(SECOND);
    expect_acks(&mut mesh, 2);
    mesh.intercept = |mesh, ends, message| {
        if ends.1 == 1 && matches!(message, Carried::Values(Message::Merge(_))) {
            mesh.separated.insert(ends);
        }
    };
    mesh.separated.clear();
    for node in mesh.ids() {
        mesh.view_of(node, &mesh.ids(), &[1].into());
    }
    mesh
}

fn check_wait(mut mesh: Mesh<Core>, seconds: u32) {
    for second in 0..seconds {
        mesh.separated.clear();
        mesh.pass(SECOND);
        // Acks use the other connection.
        for node in [2, 3] {
            while let Some(ack) = mesh.at(node, |it, _| it.take_ack(Instance(1))) {
                mesh.at(1, |it, now| it.handle_ack(Instance(node), ack, now));
            }
        }
        let kept = mesh.nodes[&1].values();
        assert!(kept.stats().topics < TOPICS);
        assert!(kept.readable().is_empty(), "after {second} s");
    }
    mesh.intercept = |_, _, _| {};
    mesh.separated.clear();
    expect_values(&mut mesh, 1, "new", 3 * SECOND);
}

#[test]
fn readers_wait_while_the_copies_arrive() {
    check_wait(returned(&[1, 4]), 28);
}

/// A node that was alone claims its partitions again.
#[test]
fn a_claim_waits_for_an_answer_behind_the_copies_for_a_replica() {
    check_wait(returned(&[1]), 25);
}

/// No copy has arrived for so long that gets fail.
fn stalled(side: &[u64]) -> Mesh<Core> {
    let mut mesh = returned(side);
    for (seconds, coverage) in [(15, Coverage::Merging), (20, Coverage::Partial)] {
        mesh.pass(seconds * SECOND);
        assert_eq!(mesh.nodes[&1].mesh().coverage(), coverage);
    }
    assert_eq!(mesh.nodes[&1].absences().awaited().len(), 2);
    mesh
}

#[test]
fn gets_fail_until_a_stalled_merge_is_complete() {
    for side in [&[1, 4][..], &[1]] {
        let mut mesh = stalled(side);
        mesh.send_frames(1, CLIENT, &[b"$zmesh.get", b"v"]);
        mesh.pass(15 * SECOND);
        let end = mesh.read(1, CLIENT).pop().expect("an answer");
        assert_eq!(end[..2], [&b"$zmesh.error"[..], b"timeout"]);
        mesh.intercept = |_, _, _| {};
        mesh.separated.clear();
        mesh.pass(SECOND);
        expect_values(&mut mesh, 1, "new", 3 * SECOND);
    }
}

#[test]
fn no_snapshot_is_complete_until_a_stalled_merge_is() {
    let (mut mesh, watcher) = (stalled(&[1, 4]), ClientId(50));
    for node in [1, 4] {
        mesh.open(node, watcher, ClientKind::Subscriber);
        mesh.subscribe(node, watcher, b"$zmesh.current");
        mesh.subscribe(node, watcher, b"v");
    }
    let mut received = [Vec::new(), Vec::new()];
    for second in 0..25 {
        if second == 10 {
            mesh.intercept = |_, _, _| {};
            mesh.separated.clear();
        }
        mesh.pass(SECOND);
        for (node, all) in [1, 4].into_iter().zip(&mut received) {
            all.extend(mesh.read(node, watcher));
        }
    }
    for all in received {
        let end = all
            .iter()
            .position(|it| it[1] == b"complete")
            .expect("a mark");
        let snapshot = all[..end].iter().rev().take_while(|it| it[1] != b"begin");
        assert_eq!(snapshot.count(), TOPICS);
    }
}

#[test]
fn ten_minutes_or_a_command_end_the_wait_for_a_stalled_merge() {
    for is_accepted in [true, false] {
        let mut mesh = stalled(&[1, 4]);
        mesh.tick = SECOND / 2;
        match is_accepted {
            true => assert_eq!(mesh.at(1, |it, now| it.accept_loss(now)).len(), 2),
            false => mesh.pass(600 * SECOND),
        }
        assert_eq!(mesh.nodes[&1].mesh().coverage(), Coverage::Complete);
    }
}

#[test]
fn a_node_without_a_disk_is_awaited_if_it_is_cut_off_during_its_repair() {
    for (is_slow, is_cut_off) in [(true, true), (true, false), (false, true)] {
        let mut mesh = joined(0, 3);
        publish(&mut mesh, 1, "old");
        mesh.pass(5 * SECOND);
        mesh.separated.extend(is_slow.then_some((3, 2)));
        end(&mut mesh, 1);
        mesh.pass(10 * SECOND);
        match is_cut_off {
            true => drop(mesh.end(2)),
            false => end(&mut mesh, 2),
        }
        mesh.pass(SECOND);
        let awaited = mesh.nodes[&3].absences().awaited();
        assert_eq!(awaited.len(), usize::from(is_slow && is_cut_off));
    }
}
