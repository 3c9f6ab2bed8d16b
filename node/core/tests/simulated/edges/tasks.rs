//! Outboxes, and workers at an edge.

use zmesh_core::core::ClientKind;
use zmesh_core::mesh::Time;

use super::site::DAY;
use super::{A, B, HUB, NOTHING, World, split};

#[test]
fn a_task_enters_once_after_weeks_and_restarts_although_its_ack_was_lost() {
    let mut world = World::new(&[2, 1]);
    let worker = world.dealer(HUB + 1, "$zmesh.work jobs 10");
    world.line(A).is_stalled[1] = true;
    assert_eq!(world.ask(A, "$zmesh.push 1 jobs a"), ["$zmesh.pushed 1"]);
    assert_eq!(world.finish(worker), ["a"]);
    world.cut(A);
    assert_eq!(world.ask(A, "$zmesh.push 2 jobs b"), ["$zmesh.pushed 2"]);
    let (edge, hub) = (world.restart(A), world.restart(HUB));
    world.pass(5);
    (0..15).for_each(|_| world.step(DAY));
    world.pass(5);
    world.ask(edge, "$zmesh.push 3 jobs c");
    assert_eq!(world.core(edge).uplink().unwrap().backlog.tasks, 3);
    world.connect(edge, hub);
    assert_eq!(world.finish(worker), ["b", "c"]);
    assert_eq!(world.core(edge).uplink().unwrap().backlog.tasks, 0);
}

#[test]
fn an_old_or_empty_disk_neither_repeats_tasks_nor_hides_new_ones() {
    let mut world = World::apart(&[1, 1]);
    let (worker, mut edge) = (world.dealer(HUB, "$zmesh.work jobs 10"), A);
    world.ask(A, "$zmesh.push 1 jobs a");
    let old = world.sites[1].disks[&A].clone();
    world.connect(A, HUB);
    assert_eq!(world.finish(worker), ["a"]);
    for disk in [old, Default::default()] {
        world.kill(edge);
        edge = world.sites[1].start(disk);
        world.connect(edge, HUB);
        world.pass(2);
        world.ask(edge, "$zmesh.push 2 jobs b");
        assert_eq!(world.finish(worker), ["b"]);
    }
}

#[test]
fn a_delay_goes_on_at_the_hub() {
    let mut world = World::new(&[1, 1]);
    let worker = world.dealer(HUB, "$zmesh.work jobs 10");
    world.ask(A, "$zmesh.push-later 1 jobs 5000 a");
    world.cut(A);
    assert_eq!(world.finish(worker), NOTHING);
    assert_eq!(world.finish(worker), ["a"]);
}

#[test]
fn a_worker_gets_tasks_by_its_credit_and_its_reports_follow() {
    let mut world = World::new(&[2, 2, 1]);
    let worker = world.dealer(A + 1, "$zmesh.work jobs 2");
    ["a", "b", "c"]
        .into_iter()
        .for_each(|it| _ = world.dealer(B, &format!("$zmesh.push {it} jobs {it}")));
    let tasks = world.receive(worker);
    assert_eq!(tasks.len(), 2);
    world.cut(A);
    tasks
        .iter()
        .for_each(|it| world.send(worker, &format!("$zmesh.done {}", split(it).0)));
    world.close(worker);
    world.pass(35);
    world.connect(A, HUB + 1);
    world.pass(2);
    let next = world.dealer(HUB, "$zmesh.work jobs 10");
    assert_eq!(world.finish(next), ["c"]);
}

#[test]
fn a_task_for_a_pull_socket_is_done_only_when_it_is_written() {
    let mut world = World::new(&[1, 1]);
    let [first, second] = ["jobs", "local"].map(|it| world.open(A, ClientKind::Puller(it.into())));
    let body = "x".repeat(50_000);
    world.ask(HUB, &format!("$zmesh.push 1 jobs {body}"));
    world.ask(A, "$zmesh.push 2 local b");
    world.close(first);
    let third = world.open(A, ClientKind::Puller("jobs".into()));
    assert_eq!(
        [world.receive(third), world.receive(second)],
        [[&body[..]], ["b"]]
    );
    assert_eq!(world.core(HUB).queues().stats().counts.done, 1);
    assert!(world.core(HUB).queues().queue(b"local").is_none());
}

#[test]
fn a_group_spans_the_hub_and_its_edges() {
    let mut world = World::new(&[1, 1, 1]);
    let members = [A, B, HUB].map(|it| world.dealer(it, "$zmesh.subscribe t g 1"));
    members
        .into_iter()
        .for_each(|it| assert_eq!(world.receive(it), ["$zmesh.subscribed t g"]));
    [A, B, HUB]
        .into_iter()
        .for_each(|it| world.publish(it, "t 1"));
    assert_eq!(members.map(|it| world.finish(it)), [["t 1"]; 3]);
}

#[test]
fn synced_follows_the_tasks_that_are_on_their_way_from_the_hub() {
    let mut world = World::new(&[1, 1]);
    let worker = world.dealer(A, "$zmesh.work jobs 1");
    world.pass(1);
    world.line(A).is_stalled[1] = true;
    world.ask(HUB, "$zmesh.push 1 jobs a");
    world.send(worker, "$zmesh.unwork jobs");
    world.send(worker, "$zmesh.sync last");
    assert_eq!(world.receive(worker), NOTHING);
    world.line(A).is_stalled[1] = false;
    let received = world.receive(worker);
    assert_eq!(
        Vec::from_iter(received.iter().map(|it| split(it).1)),
        ["a", "last"]
    );
    world.cut(A);
    world.pass(35);
    world.send(worker, "$zmesh.sync offline");
    assert_eq!(world.receive(worker), ["$zmesh.synced offline"]);
}

#[test]
fn an_edge_names_and_cancels_only_the_tasks_of_its_local_queues() {
    let mut world = World::apart(&[1, 1]);
    let ack = world
        .ask(A, "$zmesh.push-tracked 1 key local 0 a")
        .remove(0);
    let id = ack.rsplit(' ').next().unwrap();
    let answer = world.ask(A, &format!("$zmesh.cancel 2 local {id}"));
    assert_eq!(answer, ["$zmesh.cancellation 2 cancelled"]);
    let ack = world.ask(A, "$zmesh.push-tracked 3 key jobs 0 a");
    assert_eq!(ack, ["$zmesh.pushed 3 "]);
    let answer = world.ask(A, &format!("$zmesh.cancel 4 jobs {id}"));
    super::assert_error(&answer, "bad_request");
}

#[test]
fn an_edge_cancels_a_message_of_a_local_group() {
    let mut world = World::apart(&[1, 1]);
    let member = world.dealer(A, "$zmesh.subscribe local. billing 1");
    world.ask(A, "$zmesh.publish 1 local.a first");
    world.ask(A, "$zmesh.publish 2 local.a second");
    let queue = "$group.billing local.";
    let now = world.mesh(A).now;
    let waiting = world
        .core(A)
        .queues()
        .waiting_tasks(queue.as_bytes(), 9, now);
    let id = waiting[0].id.shown(0);
    world.receive(member);

    let frames = ["$zmesh.cancel", "3", queue, &id].map(str::as_bytes);
    world.mesh(A).send_frames(member.0, member.1, &frames);
    assert_eq!(world.receive(member), ["$zmesh.cancellation 3 cancelled"]);
}

#[test]
fn the_debug_log_has_an_outbox_only_while_it_makes_no_progress() {
    let log_of = |world: &mut World| {
        let core = world.mesh(A).nodes.get_mut(&A).unwrap();
        core.set_explaining(true);
        Vec::from_iter(std::iter::from_fn(|| core.take_decision())).join("\n")
    };
    let mut world = World::new(&[1, 1]);
    let pusher = world.dealer(A, "$zmesh.push first jobs task");
    world.pass(5);
    log_of(&mut world);

    // The hub's acks lag, so the outbox is never empty when the node lists its waits.
    for number in 0..100 {
        world.line(A).is_stalled[1] = number % 5 != 0;
        world.send(pusher, &format!("$zmesh.push {number} jobs task"));
        world.step(Time::from_millis(100));
    }
    let log = log_of(&mut world);
    assert!(!log.contains("ready tasks wait"), "{log}");

    world.cut(A);
    world.pass(5);
    let log = log_of(&mut world);
    assert!(log.contains("ready tasks wait for the hub"), "{log}");
}
