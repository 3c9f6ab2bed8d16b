//! Random pushers and workers. No committed task is lost, and a redelivery has a mark.

mod backlogs;
mod capacity;
mod credit;
mod cut_off;
mod groups;
mod merged;
mod moved;
mod multihomed;
mod net;
mod overfull;
mod paused;
mod returns;
mod scenarios;
mod serial;
mod world;

use std::collections::BTreeSet;
use std::time::Duration;

use net::{Net, Node, start};
use world::{QUEUES, Scenario, World};
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::queues::Limits;
use zmesh_partition::Partition;

use crate::mesh::Machine;
use crate::support::{messages, span};
use crate::{each_seed, support};

/// Runs a seed. Returns the number of tasks, of tasks done twice, and of killed nodes.
fn run(seed: u64, scenario: Scenario, mut limits: Limits) -> [u64; 3] {
    // In a small window, a few tasks are a backlog.
    limits.window_bytes = [limits.window_bytes, 4 << 10, 32 << 10][seed as usize % 3];
    let mut world = World::new(seed, 2 + seed % 4, limits);
    for _ in 0..1500 {
        world.step(scenario);
    }
    world.finish_tasks(seed);
    if scenario == Scenario::Work {
        world.check_idle();
    }
    let dead: BTreeSet<u64> = world
        .mesh
        .nodes
        .values()
        .flat_map(|it| QUEUES.map(|queue| it.dead_tasks(queue.as_bytes(), usize::MAX)))
        .flatten()
        .map(|task| {
            let parts = messages(&task.body).remove(0);
            String::from_utf8_lossy(&parts[0]).parse().expect("a tag")
        })
        .collect();
    for (tag, record) in &world.tasks {
        let ended = record.done > 0 || record.excused || dead.contains(tag);
        assert!(ended, "seed {seed}: task {tag} is lost");
        assert!(
            matches!(scenario, Scenario::Faults | Scenario::Mistakes)
                || !dead.contains(tag)
                || record.given >= 5,
            "seed {seed}: {tag} became a dead letter too early"
        );
    }
    let twice = world.tasks.values().filter(|it| it.done > 1).count();
    [world.tasks.len() as u64, twice as u64, world.deaths.into()]
}

/// Runs many seeds. Returns the number of tasks, and of redelivered ones.
fn many(scenario: Scenario, limits: Limits) -> [u64; 2] {
    let runs = each_seed(|seed| run(seed, scenario, limits));
    let seeds = runs.len() as u64;
    let sum = |index: usize| runs.iter().map(|run| run[index]).sum::<u64>();
    let [tasks, twice, deaths] = [0, 1, 2].map(sum);
    assert!(tasks > 150 * seeds, "{tasks} tasks in {seeds} runs");
    assert!(
        scenario != Scenario::Faults || deaths > seeds,
        "{deaths} deaths"
    );
    [tasks, twice]
}

#[test]
fn no_committed_task_is_lost_despite_faults() {
    let [tasks, twice] = many(Scenario::Faults, Limits::default());
    assert!(
        twice > 0 && twice * 10 < tasks,
        "{twice} of {tasks} were done twice"
    );
}

#[test]
#[should_panic(expected = "is lost")]
fn a_lost_task_is_found() {
    for seed in 0..100 {
        run(seed, Scenario::Losses, Limits::default());
    }
}

#[test]
#[should_panic(expected = "without a redelivery mark")]
fn a_redelivery_without_a_mark_is_found() {
    let mut world = World::new(0, 3, Limits::default());
    world.hides_marks = true;
    (0..10_000).for_each(|_| world.step(Scenario::Faults));
}

#[test]
fn a_queue_continues_after_its_owner_was_reported_dead_for_a_moment() {
    // Each queue has one of the nodes as its owner, and one that reports it as dead has the
    // replica.
    for (node, other) in [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)] {
        let mut world = World::new(1, 3, Limits::default());
        (0..300).for_each(|_| world.step(Scenario::Work));
        world.mesh.misreport(node, other);
        (0..300).for_each(|_| world.step(Scenario::Work));
        world.finish_tasks(1);
    }
}

#[test]
fn no_task_is_lost_when_live_nodes_are_reported_dead() {
    let [tasks, twice] = many(Scenario::Mistakes, Limits::default());
    assert!(twice * 10 < tasks, "{twice} of {tasks}");
}

#[test]
fn a_queue_continues_if_only_its_owner_briefly_had_another_view() {
    for (seed, node) in (0..10).flat_map(|seed| (1..=3).map(move |node| (seed, node))) {
        let mut world = World::new(seed, 3, Limits::default());
        (0..300).for_each(|_| world.step(Scenario::Work));
        world.mesh.glimpse(node);
        world.finish_tasks(seed);
    }
}

#[test]
fn small_queues_throttle_their_pushers_and_lose_nothing() {
    let limits = Limits {
        queue_tasks: 5,
        pusher_tasks: 3,
        ..Limits::default()
    };
    many(Scenario::Faults, limits);
}

#[test]
fn joins_and_leaves_cause_few_redeliveries() {
    let [tasks, twice] = many(Scenario::Moves, Limits::default());
    assert!(twice * 20 < tasks, "{twice} of {tasks}");
}

#[test]
fn a_stable_mesh_redelivers_no_task() {
    let [tasks, twice] = many(Scenario::Work, Limits::default());
    assert!(twice == 0, "{twice} of {tasks}");
}

#[test]
fn an_owner_reports_queues_without_a_replica_and_without_workers() {
    let ring = support::ring(&BTreeSet::from([1, 2]));
    let mut names = (0..).map(|number| format!("q{number}"));
    let owner = |name: &str| ring.owners(Partition::of_topic(name.as_bytes())).next();
    let name = names.find(|name| owner(name) == Some(Instance(1)));
    let name = name.expect("some are the first node's");
    let second = |count| Duration::from_secs(count);
    let mut net = Net::apart(2, second(0), |me| start(me, Limits::default()));
    (1..=2).for_each(|node| net.view(node, &net.ids()));
    net.at(1, |it, _| it.handle_pusher_opened(ClientId(1)));
    let task = support::message(&[name.as_bytes(), b"a task"]);
    let push = |it: &mut Node, _| it.handle_pushes(ClientId(1), &task, &[span(&task)], second(9));
    assert_eq!(net.at(1, push), None);
    net.at(1, |it, _| it.handle_timeout(second(10)));
    net.at(1, |it, _| it.handle_timeout(second(80)));
    let busiest = |net: &Net| net.nodes[&1].busiest(9).remove(0);
    assert_eq!(busiest(&net).unreplicated_since, Some(second(10)));
    assert_eq!(
        net.nodes[&1].stats().unattended,
        0,
        "it is not committed, and does not count as waiting for a worker"
    );
    net.now = second(81);
    net.carry(1, 2);
    net.carry(2, 1);
    net.at(1, |it, _| it.handle_timeout(second(82)));
    assert_eq!(busiest(&net).unreplicated_since, None);
    let stats = net.nodes[&1].stats();
    assert_eq!((stats.ready, stats.unattended), (1, 1));
}
