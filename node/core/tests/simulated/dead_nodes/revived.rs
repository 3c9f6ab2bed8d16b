//! Gossip reports a dead node as alive, and then as dead again.

use zmesh_core::mesh::Instance;
use zmesh_core::pubsub::DropReason::{InterestUnknown, PassedOver, Unreachable};

use super::{ALL, BAD, Fault, LIVING, TOPICS, World};

fn has_session(world: &World) -> bool {
    world.mesh.nodes[&1].sessions().has_member(Instance(BAD))
}

/// A mesh whose node has been cut off for this long.
fn cut_for(ms: u64) -> World {
    let mut world = World::new();
    world.subscribe(BAD, "P.");
    world.fail(Fault::CutOff);
    world.pass(ms);
    world
}

fn report_dead(world: &mut World) {
    world.fault = Some(Fault::CutOff);
    world.view(&LIVING, &LIVING);
    world.pass(500);
}

#[test]
fn a_return_that_no_link_confirms_ends_with_the_next_death() {
    // Its last record can say that it is on standby.
    for fault in [Fault::CutOff, Fault::ClosedPort] {
        let mut world = cut_for(20_000);
        assert!(!has_session(&world));
        world.fault = Some(fault);
        world.view(&ALL, &LIVING);
        world.pass(100);
        assert!(has_session(&world));
        world.send(1, "P.", 1);
        world.pass(400);
        report_dead(&mut world);
        assert!(!has_session(&world), "{fault:?}");
        world.heal();
        let counted = [Unreachable, PassedOver, InterestUnknown].map(|it| world.dropped(1, it));
        assert_eq!(counted.iter().sum::<usize>(), TOPICS, "{fault:?}");
    }
}

#[test]
fn a_session_from_before_the_first_death_keeps_its_messages() {
    let mut world = cut_for(1000);
    world.publish(1, "P.", 1, 0);
    world.view(&ALL, &LIVING);
    world.pass(500);
    report_dead(&mut world);
    world.heal();
    world.expect(BAD, "P.", &[1]);
}

#[test]
fn a_session_that_a_link_has_confirmed_keeps_its_messages() {
    let mut world = cut_for(20_000);
    world.heal();
    world.fail(Fault::CutOff);
    world.publish(1, "P.", 1, 0);
    world.heal();
    world.expect(BAD, "P.", &[1]);
}
