//! Whole cores that are paused or cut off. Others may have delivered their tasks meanwhile, so
//! they mark all that they have not written to a worker.

use std::collections::BTreeSet;
use std::time::Duration;

use zmesh_core::core::{ClientKind, Core, Input, Rules, Turn};
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::settings::WorkQueueRule;
use zmesh_gossip::{Role, Standby};

use super::net::{nodes, owners};
use crate::mesh::Mesh;
use crate::support::{member, plain_rules, topology, wide_limits};

const PUSHER: ClientId = ClientId(1);
const WORKER: ClientId = ClientId(2);

/// A mesh with three tasks, the owner of their queue, the node of its replica and the third node.
fn with_tasks() -> (Mesh<Core>, [u64; 3]) {
    let mut mesh = Mesh::of_seed(0, 3, |me| Core::new(me, wide_limits(), crate::mesh::START));
    mesh.accept_links();
    for node in mesh.ids() {
        mesh.input(node, Input::Joined);
        mesh.open(node, PUSHER, ClientKind::Pusher);
        mesh.open(node, WORKER, ClientKind::Dealer);
    }
    mesh.pass(Duration::from_secs(5));
    let roles = owners("jobs", &nodes(3));
    (0..3).for_each(|_| mesh.send_frames(roles[2], PUSHER, &[b"jobs", b"a"]));
    mesh.pass(Duration::from_secs(1));
    (mesh, [roles[0], roles[1], roles[2]])
}

fn timed(time: Duration) -> WorkQueueRule {
    WorkQueueRule {
        time,
        ..WorkQueueRule::named("jobs")
    }
}

fn set_rule(mesh: &mut Mesh<Core>, node: u64, rule: WorkQueueRule) {
    let rules = Rules {
        queues: &[rule],
        ..plain_rules(&wide_limits())
    };
    mesh.input(node, Input::Rules(rules));
}

fn work(mesh: &mut Mesh<Core>, node: u64) {
    mesh.send_frames(node, WORKER, &[b"$zmesh.work", b"jobs", b"10"]);
}

/// Whether each task that a worker reads has a mark.
fn marks(mesh: &mut Mesh<Core>, node: u64) -> Vec<bool> {
    mesh.pass(Duration::from_millis(100));
    let tasks = mesh.read(node, WORKER).into_iter();
    tasks.map(|task| task[0].contains(&b'.')).collect()
}

/// Lets three seconds pass, in which one node hears nothing from another. Gossip reports nothing.
fn cut(mesh: &mut Mesh<Core>, ends: (u64, u64)) {
    for _ in 0..30 {
        for (node, other) in mesh.pairs().into_iter().filter(|it| *it != ends) {
            mesh.input(node, Input::LinkHeard(Instance(other)));
        }
        mesh.wait(Duration::from_millis(100));
    }
}

fn lose_messages(mesh: &mut Mesh<Core>, (from, to): (u64, u64)) {
    let mut turn = Turn::default();
    while mesh.at(from, |it, _| {
        it.take_message(Instance(to), &mut turn).is_some()
    }) {}
}

/// Lets a link carry pings until no earlier silence counts.
fn receive_pings(mesh: &mut Mesh<Core>, (from, to): (u64, u64)) {
    for _ in 0..10 {
        mesh.pass(Duration::from_secs(1));
        mesh.input(to, Input::LinkReceived(Instance(from)));
    }
}

#[test]
fn an_owner_marks_its_tasks_only_if_it_has_lost_contact_to_a_node_that_may_pass_them_on() {
    // The third node has pushed the tasks, and may have missed the last acks.
    for (role, seconds, is_marked) in [(1, 9, true), (2, 9, false), (2, 0, true)] {
        let (mut mesh, roles) = with_tasks();
        mesh.pass(Duration::from_secs(seconds));
        cut(&mut mesh, (roles[0], roles[role]));
        work(&mut mesh, roles[0]);
        assert_eq!(marks(&mut mesh, roles[0]), [is_marked; 3]);
    }
}

#[test]
fn an_owner_marks_its_tasks_when_it_refutes_a_suspicion() {
    for was_ready in [true, false] {
        let (mut mesh, [owner, ..]) = with_tasks();
        for (incarnation, ready) in [(1, was_ready), (2, true)] {
            let mut record = member(owner);
            (record.incarnation, record.ready) = (incarnation, ready);
            let mut topology = topology(owner, &mesh.ids(), &mesh.ids());
            topology.record = record.encode().into();
            mesh.input(owner, Input::Topology(topology));
        }
        mesh.pass(Duration::from_secs(3));
        work(&mut mesh, owner);
        assert_eq!(marks(&mut mesh, owner), [was_ready; 3]);
    }
}

#[test]
fn a_suspected_owner_waits_for_all_peers_except_flapping_ones() {
    for (reason, silent_role, deliveries) in [
        (Standby::Flapping, 2, 3),
        (Standby::Flapping, 1, 0),
        (Standby::Weightless, 2, 0),
    ] {
        let (mut mesh, roles @ [owner, replica, withdrawn]) = with_tasks();
        let announce = |mesh: &mut Mesh<Core>, node, incarnation| {
            let mut view = topology(node, &mesh.ids(), &BTreeSet::from([owner, replica]));
            let (mut own, mut other) = (member(node), member(withdrawn));
            own.incarnation += incarnation;
            other.set_role(Role::new(false, Some(reason), 0));
            view.record = own.encode().into();
            for peer in view
                .peers
                .iter_mut()
                .filter(|it| it.instance.0 == withdrawn)
            {
                peer.record = other.encode().into();
            }
            mesh.input(node, Input::Topology(view));
        };
        for node in roles {
            announce(&mut mesh, node, 0);
        }
        mesh.pass(Duration::from_secs(3));
        mesh.separated.extend([(owner, roles[silent_role])]);
        announce(&mut mesh, owner, 1);
        work(&mut mesh, owner);
        assert_eq!(
            marks(&mut mesh, owner),
            vec![true; deliveries],
            "{reason:?}"
        );
    }
}

#[test]
fn a_replica_is_not_promoted_while_an_owner_that_was_reported_dead_earlier_answers() {
    let (mut mesh, [owner, next, other]) = with_tasks();
    mesh.view_of(next, &[next, other], &[next, other]);
    work(&mut mesh, next);
    mesh.pass(Duration::from_secs(5));
    assert_eq!(marks(&mut mesh, next), [true; 3]);
    // The owner has not learned of the report, and begins a new replica.
    mesh.send_frames(owner, PUSHER, &[b"jobs", b"b"]);
    mesh.pass(Duration::from_secs(5));
    assert_eq!(marks(&mut mesh, next), [true; 0]);
    mesh.end(owner);
    mesh.pass(Duration::from_secs(5));
    assert_eq!(marks(&mut mesh, next), [true]);
}

/// The owner takes a node back as its replica, which still considers it dead.
fn with_unaware_replica() -> (Mesh<Core>, [u64; 3]) {
    let (mut mesh, roles @ [owner, next, other]) = with_tasks();
    mesh.view_of(next, &[next, other], &[next, other]);
    mesh.view_of(owner, &[owner, other], &[owner, other]);
    mesh.pass(Duration::from_secs(3));
    mesh.send_frames(owner, PUSHER, &[b"jobs", b"b"]);
    mesh.pass(Duration::from_secs(1));
    mesh.view_of(owner, &roles, &roles);
    mesh.pass(Duration::from_secs(1));
    (mesh, roles)
}

#[test]
fn an_owner_keeps_its_former_replica_while_the_next_one_considers_it_dead() {
    let (mut mesh, [owner, next, other]) = with_unaware_replica();
    mesh.end(owner);
    mesh.end(next);
    mesh.view_of(other, &[other], &[other]);
    work(&mut mesh, other);
    mesh.pass(Duration::from_secs(5));
    assert_eq!(marks(&mut mesh, other).len(), 4);
}

#[test]
fn a_replica_acks_once_it_learns_that_its_owner_lives() {
    let (mut mesh, roles @ [owner, next, _]) = with_unaware_replica();
    let replica = |it: &Mesh<Core>| it.nodes[&owner].queues().queue(b"jobs").unwrap().replica;
    assert_eq!(replica(&mesh), Some((Instance(next), false)));
    mesh.view_of(next, &roles, &roles);
    mesh.pass(Duration::from_secs(1));
    assert_eq!(replica(&mesh), Some((Instance(next), true)));
}

#[test]
fn an_owner_marks_nothing_if_the_process_of_the_replica_has_ended() {
    let (mut mesh, [owner, next, _]) = with_tasks();
    mesh.input(owner, Input::LinkRefused(Instance(next)));
    mesh.end(next);
    mesh.pass(Duration::from_secs(3));
    work(&mut mesh, owner);
    assert_eq!(marks(&mut mesh, owner), [false; 3]);
}

#[test]
fn tasks_that_wait_for_a_worker_or_on_a_link_are_marked_after_a_pause_or_a_cut() {
    for (is_paused, has_arrived) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut mesh, [owner, _, other]) = with_tasks();
        work(&mut mesh, other);
        mesh.carry(other, owner);
        if has_arrived {
            mesh.carry_all();
        }
        match is_paused {
            true if has_arrived => mesh.now += Duration::from_secs(3),
            // After a longer pause, they return to their owner.
            true => mesh.now += Duration::from_millis(1900),
            false => cut(&mut mesh, (other, owner)),
        }
        assert_eq!(marks(&mut mesh, other), [true; 3]);
        mesh.pass(Duration::from_secs(3));
        mesh.send_frames(other, PUSHER, &[b"jobs", b"b"]);
        assert_eq!(marks(&mut mesh, other), [false], "a new task");
    }
}

#[test]
fn tasks_that_wait_on_a_link_during_a_long_pause_return_to_their_owner() {
    let (mut mesh, [owner, _, other]) = with_tasks();
    work(&mut mesh, other);
    mesh.carry(other, owner);
    mesh.now += Duration::from_secs(3);
    mesh.separated.insert((other, owner));
    assert_eq!(marks(&mut mesh, other).len(), 0);
    mesh.separated.clear();
    assert_eq!(marks(&mut mesh, other).len(), 3);
}

#[test]
fn tasks_are_marked_if_the_link_that_carries_them_stalls_or_comes_up_late() {
    for was_up in [true, false] {
        let (mut mesh, [owner, _, other]) = with_tasks();
        if was_up {
            receive_pings(&mut mesh, (owner, other));
        }
        mesh.separated.insert((owner, other));
        work(&mut mesh, other);
        // The other link between the two nodes still answers pings.
        mesh.pass(Duration::from_secs(3));
        mesh.separated.clear();
        mesh.input(other, Input::LinkReceived(Instance(owner)));
        assert_eq!(marks(&mut mesh, other), [true; 3]);
    }
}

#[test]
fn tasks_of_a_former_owner_are_marked_once_the_next_one_can_have_delivered_them() {
    for (millis, is_marked) in [(1500, false), (2100, true)] {
        let (mut mesh, [owner, _, other]) = with_tasks();
        mesh.separated.insert((owner, other));
        work(&mut mesh, other);
        mesh.carry(other, owner);
        mesh.leaving.insert(owner);
        mesh.update_view(other);
        mesh.pass(Duration::from_millis(millis));
        mesh.separated.clear();
        assert_eq!(marks(&mut mesh, other), [is_marked; 3]);
    }
}

#[test]
fn tasks_are_marked_after_a_stall_until_their_owner_has_answered() {
    for is_answered in [false, true] {
        let (mut mesh, [owner, _, other]) = with_tasks();
        receive_pings(&mut mesh, (owner, other));
        mesh.separated.insert((owner, other));
        work(&mut mesh, other);
        mesh.pass(Duration::from_millis(1500));
        mesh.separated = [(other, owner)].into();
        mesh.input(other, Input::LinkReceived(Instance(owner)));
        assert_eq!(marks(&mut mesh, other), [true; 3]);
        mesh.separated.retain(|_| !is_answered);
        mesh.pass(Duration::from_secs(20));
        assert_eq!(
            mesh.nodes[&other].mesh().is_old(Instance(owner)),
            !is_answered
        );
    }
}

#[test]
fn a_task_does_not_time_out_before_it_has_reached_the_node_of_its_worker() {
    let (mut mesh, [owner, _, other]) = with_tasks();
    set_rule(&mut mesh, owner, timed(Duration::from_millis(300)));
    mesh.separated.insert((owner, other));
    work(&mut mesh, other);
    mesh.pass(Duration::from_millis(100));
    work(&mut mesh, owner);
    mesh.pass(Duration::from_secs(1));
    assert_eq!(marks(&mut mesh, owner), [true; 0]);
    mesh.separated.clear();
    assert_eq!(marks(&mut mesh, other), [false; 3]);
    mesh.pass(Duration::from_millis(400));
    assert_eq!(marks(&mut mesh, owner), [true; 3]);
}

#[test]
fn a_sent_task_does_not_time_out_while_its_link_is_briefly_down() {
    let (mut mesh, [owner, _, other]) = with_tasks();
    set_rule(&mut mesh, owner, timed(Duration::from_millis(300)));
    mesh.separated.insert((owner, other));
    work(&mut mesh, other);
    mesh.pass(Duration::from_millis(100));
    lose_messages(&mut mesh, (owner, other));
    mesh.input(owner, Input::LinkDown(Instance(other)));
    work(&mut mesh, owner);
    mesh.pass(Duration::from_millis(1500));
    assert_eq!(marks(&mut mesh, owner), [true; 0]);
    mesh.pass(Duration::from_millis(1500));
    assert_eq!(marks(&mut mesh, owner)[..3], [true; 3]);
}

#[test]
fn a_timeout_behind_a_cut_uses_no_attempt() {
    for is_cut in [true, false] {
        let (mut mesh, [owner, _, other]) = with_tasks();
        let rule = WorkQueueRule {
            attempts: 1,
            ..timed(Duration::from_millis(3500))
        };
        set_rule(&mut mesh, owner, rule);
        work(&mut mesh, other);
        mesh.pass(Duration::from_secs(1));
        assert_eq!(marks(&mut mesh, other), [false; 3]);
        match is_cut {
            true => cut(&mut mesh, (owner, other)),
            false => mesh.pass(Duration::from_secs(3)),
        }
        let stats = mesh.nodes[&owner].queues().queue(b"jobs").unwrap();
        assert_eq!(stats.dead, usize::from(!is_cut));
    }
}

#[test]
fn reports_that_a_lost_owner_has_not_received_go_to_the_next_one() {
    let (mut mesh, all @ [owner, next, other]) = with_tasks();
    work(&mut mesh, other);
    mesh.pass(Duration::from_secs(1));
    for task in mesh.read(other, WORKER) {
        mesh.send_frames(other, WORKER, &[b"$zmesh.done", &task[0]]);
    }
    lose_messages(&mut mesh, (other, owner));
    // The link stays up, and the ring follows the report of the death.
    mesh.view_of(other, &all[1..], &all[..]);
    lose_messages(&mut mesh, (other, owner));
    mesh.end(owner);
    mesh.pass(Duration::from_secs(3));
    assert_eq!(marks(&mut mesh, other), [true; 0]);
    assert_eq!(mesh.nodes[&next].queues().tasks_left(), 0);
}
