//! A hub names the edges that return without their data.

use zmesh_core::core::Input;

use super::losses::restart;
use super::{A, HUB, NOTHING, World};

/// What the first node of the hub reports after the edge has returned to the second.
fn named_on_return(world: &mut World, edge: u64) -> Vec<String> {
    world.pass(4);
    world.connect(edge, HUB + 1);
    world.pass(3);
    world.core(HUB).emptied_edges()
}

fn without_disks() -> World {
    let mut world = World::apart(&[2, 0]);
    world.sites[1].opens_disks.set(false);
    world.sites[1].start(Default::default());
    assert_eq!(named_on_return(&mut world, A), NOTHING);
    world
}

#[test]
fn an_edge_is_named_if_its_disk_is_lost_until_an_operator_accepts_that() {
    let mut world = World::new(&[2, 1]);
    let edge = world.restart(A);
    assert_eq!(named_on_return(&mut world, edge), NOTHING);
    world.kill(edge);
    let edge = world.sites[1].start(Default::default());
    world.pass(4);
    let edge = world.restart(edge);
    assert_eq!(named_on_return(&mut world, edge), ["site1"]);
    let later = world.sites[0].start(Default::default());
    world.pass(2);
    assert_eq!(
        world.mesh(HUB).at(later, |it, now| it.accept_loss(now)),
        ["site1"]
    );
    world.cut(edge);
    assert_eq!(named_on_return(&mut world, edge), NOTHING);
}

#[test]
fn an_edge_without_a_disk_is_named_unless_it_has_drained_its_backlog() {
    for (drains, has_backlog, named) in [(false, false, 1), (true, false, 0), (true, true, 1)] {
        let mut world = without_disks();
        if has_backlog {
            world.line(A).is_stalled = [false, true];
            world.ask(A, "$zmesh.push 1 jobs a");
        }
        if drains {
            world.mesh(A).input(A, Input::Leaving);
            world.pass(1);
        }
        let edge = world.restart(A);
        assert_eq!(
            named_on_return(&mut world, edge).len(),
            named,
            "{drains} {has_backlog}"
        );
    }
}

#[test]
fn an_offline_edge_that_replaces_its_nodes_in_turn_is_not_named() {
    let mut world = without_disks();
    world.cut(A);
    let next = world.sites[1].start(Default::default());
    world.pass(4);
    world.kill(A);
    assert_eq!(named_on_return(&mut world, next), NOTHING);
}

#[test]
fn a_hub_remembers_its_edges_through_restarts_until_they_are_forgotten() {
    for (is_lost, is_forgotten, named) in [(true, false, 1), (false, false, 0), (true, true, 0)] {
        let mut world = World::new(&[1, 1]);
        let disk = (!is_lost).then_some(world.kill(A));
        let hub = restart(&mut world, HUB);
        if is_forgotten {
            assert_eq!(
                world
                    .mesh(hub)
                    .at(hub, |it, now| it.forget_edge("site1", now)),
                1
            );
            world.pass(1);
        }
        let hub = restart(&mut world, hub);
        assert_eq!(world.core(hub).known_edges().is_empty(), is_forgotten);
        let edge = world.sites[1].start(disk.unwrap_or_default());
        world.pass(4);
        world.connect(edge, hub);
        world.pass(3);
        assert_eq!(world.core(hub).emptied_edges().len(), named);
    }
}
