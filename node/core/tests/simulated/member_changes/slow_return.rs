//! The last copies return at nodes that own nothing, over slow links.

use zmesh_core::core::Core;
use zmesh_core::mesh::{Coverage, Instance};
use zmesh_core::wire::Carried;
use zmesh_core::wire::values::Message;

use super::{SECOND, TOPICS, expect_acks, expect_values, joined, publish};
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
        if ends.1 == 1 && matches!(message, Carried::Kept(Message::Merge(_))) {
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
        let kept = mesh.nodes[&1].kept();
        assert!(kept.stats().topics < TOPICS);
        assert!(kept.readable().is_empty(), "after {second} s");
    }
    mesh.intercept = |_, _, _| {};
    mesh.separated.clear();
    expect_values(&mut mesh, 1, "new", 3 * SECOND);
}

#[test]
fn readers_wait_for_as_long_as_the_copies_keep_arriving() {
    check_wait(returned(&[1, 4]), 40);
}

/// A node that was alone claims its partitions again.
#[test]
fn a_claim_waits_for_an_answer_behind_the_copies_for_a_replica() {
    check_wait(returned(&[1]), 25);
}

#[test]
fn the_wait_ends_when_no_more_copies_arrive() {
    let mut mesh = returned(&[1, 4]);
    for (seconds, coverage) in [(25, Coverage::Merging), (10, Coverage::Complete)] {
        mesh.pass(seconds * SECOND);
        assert_eq!(mesh.nodes[&1].mesh().coverage(), coverage);
    }
}
