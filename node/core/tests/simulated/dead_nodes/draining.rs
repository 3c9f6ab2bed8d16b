//! The end of a drain: what it leaves behind for the dead, and its flush with the living.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::pubsub::{DropReason, Left};

use super::{BAD, FAULTS, KINDS, TOPICS, WRITER, World};

fn is_withdrawn(world: &mut World) -> bool {
    world
        .mesh
        .at(1, |it, _| it.router().is_withdrawn(it.sessions()))
}

#[test]
fn a_drain_drops_and_counts_its_messages_for_a_dead_node_at_its_end() {
    const PUBLISHER: ClientId = ClientId(3);
    for (fault, kind) in FAULTS
        .into_iter()
        .flat_map(|it| KINDS.map(|kind| (it, kind)))
    {
        let mut world = World::new();
        world.subscribe(BAD, kind);
        world.fail(fault);
        world.mesh.open(1, PUBLISHER, ClientKind::Publisher);
        for topic in (0..TOPICS).map(|it| format!("{kind}{it}")) {
            world
                .mesh
                .send_frames(1, PUBLISHER, &[topic.as_bytes(), b"1"]);
        }
        world.pass(200);
        let router = world.mesh.nodes[&1].router();
        let left = router.stats().unacked_messages as usize;
        assert!(router.is_drained() && left > 0, "{fault:?} {kind}");
        world.mesh.input(1, Input::Withdrawal);
        assert!(!world.mesh.nodes[&1].router().is_drained());
        world.pass(300);
        assert!(is_withdrawn(&mut world) && world.mesh.nodes[&1].router().is_drained());
        assert_eq!(world.mesh.nodes[&1].router().left(), Left::default());
        assert_eq!(world.dropped(1, DropReason::Unreachable), left);
    }
}

#[test]
fn the_flush_waits_for_the_last_messages_and_their_acks() {
    let mut world = World::new();
    world.subscribe(1, "P.");
    world.mesh.cut((2, 1), Time::MAX);
    world.send(2, "P.", 1);
    world.mesh.input(1, Input::Withdrawal);
    world.pass(1000);
    assert!(!is_withdrawn(&mut world));
    world.mesh.cuts.clear();
    world.mesh.move_links();
    for _ in 0..20 {
        world.mesh.trickle((2, 1), &mut 1);
        let is_early = is_withdrawn(&mut world);
        world.mesh.carry(1, 2);
        if is_withdrawn(&mut world) {
            assert!(!is_early, "the ack had not gone out");
            assert_eq!(world.mesh.nodes[&2].router().left(), Left::default());
            return assert_eq!(world.mesh.read(2, WRITER).len(), TOPICS);
        }
    }
    panic!("the flush never ends");
}

#[test]
fn the_flush_needs_no_time() {
    let mut world = World::new();
    world.subscribe(1, "P.");
    world.mesh.input(1, Input::Withdrawal);
    world.mesh.carry_all();
    assert!(is_withdrawn(&mut world));
}
