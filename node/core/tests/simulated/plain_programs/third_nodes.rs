//! Requests without a deadline survive the loss of their owner, and never run twice.

use rand::RngExt;
use zmesh_core::core::Input;
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::output::Output;

use super::{At, World};
use crate::each_seed;
use crate::endpoints::seconds;
use crate::mesh::Machine;

impl World {
    /// Answers the request that waits for a worker, and returns it.
    fn echo(&mut self, worker: At) -> Option<String> {
        let body = self.read(worker).pop()?;
        self.mesh
            .send_frames(worker.0, worker.1, &[b"", body.as_bytes()]);
        Some(body)
    }

    fn echo_for(&mut self, workers: &[At], time: Time) -> Vec<String> {
        let (end, mut run) = (self.mesh.now + time, Vec::new());
        while self.mesh.now < end {
            self.mesh.pass(self.mesh.tick);
            run.extend(workers.iter().filter_map(|it| self.echo(*it)));
        }
        run
    }

    fn failures(&self) -> usize {
        let outputs = self.mesh.outputs.iter();
        outputs
            .filter(|it| matches!(it.1, Output::Failed { .. }))
            .count()
    }

    /// Lets a node die, drain, or be reported dead by mistake.
    fn disturb(&mut self, node: u64) {
        let mesh = &mut self.mesh;
        match mesh.rng.random_range(0..5) {
            _ if !mesh.nodes.contains_key(&node) => {}
            0 => mesh.misreport_until(self.near, node, mesh.now + seconds(1) / 2),
            1 => mesh.misreport_until(node, self.near, mesh.now + seconds(1) / 2),
            2 if mesh.leaving.insert(node) => mesh.update_views(),
            _ if mesh.is_mistaken() => {}
            _ => drop(mesh.end(node)),
        }
    }
}

#[test]
fn each_request_runs_once_whenever_third_nodes_fail() {
    each_seed(|seed| {
        let mut world = World::new(seed);
        let nodes = [world.far, world.near, world.far].into_iter();
        let workers = Vec::from_iter(nodes.take(1 + seed as usize % 3).map(|it| world.rep(it)));
        let (requester, mut run) = (world.requester(false), Vec::new());
        let sent = Vec::from_iter((0..30).map(|it| format!("{it:02}")));
        for body in &sent {
            let mesh = &mut world.mesh;
            mesh.send_frames(requester.0, requester.1, &[body.as_bytes()]);
            for _ in 0..mesh.rng.random_range(0..20) {
                mesh.deliver();
            }
            mesh.wait(seconds(1) / 20);
            mesh.correct_expired();
            match mesh.rng.random_range(0..10) {
                0 => world.disturb(world.owner),
                1 => world.disturb(world.successor),
                2..6 => run.extend(workers.iter().filter_map(|it| world.echo(*it))),
                _ => {}
            }
        }
        world.mesh.pass(seconds(1));
        world.mesh.correct_expired();
        run.extend(world.echo_for(&workers, seconds(7)));
        let mut replies = world.read(requester);
        run.sort();
        replies.sort();
        assert_eq!((&run, &replies, world.failures()), (&sent, &sent, 0));
    });
}

#[test]
fn a_request_that_a_paused_owner_delivers_late_does_not_run_again() {
    let mut world = World::new(0);
    let (worker, requester) = (world.rep(world.far), world.requester(false));
    world.send(requester, &["first"]);
    assert_eq!(world.echo_for(&[worker], seconds(1)), ["first"]);
    world.mesh.separated.insert((world.owner, world.far));
    for body in ["a", "b"] {
        world.send(requester, &[body]);
    }
    for node in [world.near, world.far, world.successor] {
        world
            .mesh
            .misreport_until(node, world.owner, world.mesh.now);
    }
    assert_eq!(world.echo_for(&[worker], seconds(1)), ["a", "b"]);
    world.mesh.separated.clear();
    world.mesh.correct_expired();
    world.send(requester, &["last"]);
    assert_eq!(world.echo_for(&[worker], seconds(3)), ["last"]);
}

#[test]
fn a_request_that_may_have_run_at_the_dead_owner_is_reported_instead() {
    let mut world = World::new(0);
    let (worker, requester) = (world.rep(world.owner), world.requester(false));
    world.send(requester, &["first"]);
    assert_eq!(world.echo_for(&[worker], seconds(1)), ["first"]);
    world.mesh.separated.insert((world.owner, world.near));
    world.send(requester, &["once"]);
    assert_eq!(world.read(worker), ["once"]);
    world.mesh.end(world.owner);
    let other = world.rep(world.far);
    assert!(world.echo_for(&[other], seconds(6)).is_empty());
    assert_eq!(world.failures(), 1);
}

#[test]
fn a_request_that_a_node_has_returned_survives_that_node() {
    let mut world = World::new(0);
    let (gone, requester) = (world.rep(world.successor), world.requester(false));
    world.mesh.separated.insert((world.owner, gone.0));
    world.send(requester, &["a"]);
    world.mesh.input(gone.0, Input::ClientClosed(gone.1));
    world.mesh.separated.clear();
    world.mesh.carry_all();
    world.mesh.end(gone.0);
    let worker = world.rep(world.far);
    assert_eq!(world.echo_for(&[worker], seconds(1)), ["a"]);
    assert_eq!(world.read(requester), ["a"]);
}

#[test]
fn a_request_that_was_passed_on_without_a_notice_survives_the_next_owner() {
    let mut world = World::new(0);
    let (worker, requester) = (world.rep(world.far), world.requester(false));
    for body in ["a", "b"] {
        world.send(requester, &[body]);
    }
    world.mesh.leaving.insert(world.owner);
    world.mesh.update_view(world.owner);
    world.mesh.carry(world.owner, world.successor);
    for node in [world.owner, world.successor] {
        world.mesh.end(node);
        world.mesh.pass(seconds(1));
    }
    assert_eq!(world.echo_for(&[worker], seconds(1)), ["a", "b"]);
}

#[test]
fn a_request_runs_once_if_only_the_session_from_its_owner_to_its_worker_ends() {
    for is_lost in [true, false] {
        let mut world = World::new(0);
        let (worker, requester) = (world.rep(world.far), world.requester(false));
        let (owner, far) = (world.owner, Instance(world.far));
        world
            .mesh
            .separated
            .extend(is_lost.then_some((owner, far.0)));
        world.send(requester, &["a"]);
        let mesh = &mut world.mesh;
        while mesh
            .at(owner, |it, _| Machine::take_message(it, far))
            .is_some()
        {}
        mesh.separated.clear();
        mesh.input(owner, Input::LinkDown(far));
        for _ in 0..250 {
            mesh.wait(seconds(1) / 10);
            for node in mesh.ids() {
                for peer in mesh.ids().into_iter().map(Instance) {
                    if node != peer.0 && (node, peer) != (owner, far) {
                        mesh.at(node, |it, now| it.handle_pong(peer, now));
                    }
                }
            }
            mesh.carry_all();
        }
        mesh.link(owner, far.0);
        mesh.pass(seconds(10));
        assert_eq!(world.echo_for(&[worker], seconds(3)), ["a"]);
        assert_eq!(world.read(requester), ["a"]);
    }
}
