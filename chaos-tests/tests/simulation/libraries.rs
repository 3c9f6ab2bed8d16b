//! Applications that behave like the libraries, in the mesh that `zmesh init` sets up.

use std::collections::BTreeSet;
use std::time::Duration;

use chaos_tests::oracle::{Cancelled, FailoverSubscriber, Kind};
use chaos_tests::sim::library::ApplicationPlan;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::plan::{Fault, Plan};
use chaos_tests::sim::tables::Tables;
use chaos_tests::sim::world::World;
use zmesh_core::wire::{OLDEST, PROTOCOL};
use zmesh_tidy::files;

use super::{first_seed, holds};

/// The folders of the three libraries, with the extension of their files.
const LIBRARIES: [(&str, &str); 3] = [
    ("node/client/src", ".rs"),
    ("packaging/python/src", ".py"),
    ("packaging/go", ".go"),
];

/// The words of the libraries that applications do not use, with the reasons.
const OTHER_WORDS: [(&str, &str); 7] = [
    ("casual", "only `zmesh sub` sends it"),
    ("closing", "it never reaches the core"),
    ("get", "a simulated plain socket sends it"),
    ("messages", "runs with followers have it"),
    ("read", "runs with followers have it"),
    ("request", "a simulated plain socket sends it"),
    ("storage", "only `zmesh pub` sends it"),
];

/// Three nodes. Each host has an application that knows all of them, and one has another that
/// knows only its own.
fn plan(seed: u64) -> Plan {
    let application = |nodes: &[u16]| ApplicationPlan {
        host: HostId(nodes[0]),
        nodes: nodes.iter().copied().map(HostId).collect(),
        every: Duration::from_millis(100),
    };
    let mut plan = Plan::calm(seed, 3);
    plan.publish_every = Duration::from_millis(500);
    plan.applications = vec![
        application(&[0, 1, 2]),
        application(&[1, 2, 0]),
        application(&[2, 0, 1]),
        application(&[0]),
    ];
    plan
}

/// Stops and restarts each node in turn, and returns the judged run.
fn restart_all(stop: impl Fn(&mut World, HostId)) -> World {
    let plan = plan(first_seed()).with_init().within_promise();
    let mut world = World::new(plan, Tables::default());
    assert!(world.begin());
    world.run(Duration::from_secs(5));

    for host in [0, 1, 2].map(HostId) {
        stop(&mut world, host);
        let has_ended = |it: &mut World| it.free_hosts().contains(&host);
        assert!(world.run_until(Duration::from_secs(60), has_ended));
        world.run(Duration::from_secs(5));
        world.end_trouble();
        world.repair();
    }
    world.finish();
    assert_eq!(world.watch.verdict.violations, []);
    world
}

/// The number of connections over which a subscriber has got messages.
fn sources(subscriber: &FailoverSubscriber) -> usize {
    BTreeSet::from_iter(subscriber.received.iter().map(|it| it.connection)).len()
}

#[test]
fn a_rolling_restart_reorders_and_loses_no_message_of_an_application() {
    let world = restart_all(|world, host| {
        world.leave(world.process_at(host).unwrap()).unwrap();
    });

    let allowed = &world.watch.verdict.allowed;
    for kind in [Kind::MissedInFailover, Kind::Reordered, Kind::Undrained] {
        assert_eq!(allowed.get(&kind), None, "{kind:?}");
    }
    let subscribers = &world.watch.history.failover_subscribers;
    assert!(subscribers.iter().all(|it| sources(it) > 1));
}

#[test]
fn applications_fail_over_when_each_node_is_killed_in_turn() {
    let world = restart_all(|world, host| world.kill(world.process_at(host).unwrap()));

    let history = &world.watch.history;
    assert!(
        history
            .failover_subscribers
            .iter()
            .all(|it| sources(it) > 1)
    );
    let tasks = || history.tasks.iter();
    assert!(tasks().any(|it| it.rejected.is_some() && it.is_dead));
    let mut answers = tasks().flat_map(|it| &it.cancellations.answers);
    assert!(answers.any(|it| it.1 == Cancelled::InTime));
}

/// All words behind `$zmesh.` in the sources of the libraries.
fn words_of_libraries() -> BTreeSet<String> {
    let mut words = BTreeSet::new();
    for (folder, extension) in LIBRARIES {
        let sources = files(folder, extension).into_iter();
        for source in sources.filter(|it| !it.path.ends_with("_test.go")) {
            for rest in source.text.split("$zmesh.").skip(1) {
                let is_end = |it: char| !it.is_ascii_lowercase() && it != '-';
                words.extend(rest.split(is_end).next().map(String::from));
            }
        }
    }
    words.remove("");
    words
}

#[test]
fn applications_use_every_word_of_the_libraries() {
    let mut missing = words_of_libraries();
    for (word, _) in OTHER_WORDS {
        assert!(missing.remove(word), "no library has `{word}` any more");
    }

    let mut tables = Tables::default();
    for seed in (0..10).map(|it| first_seed().wrapping_add(it)) {
        let mut plan = plan(seed);
        plan.trouble = Duration::from_secs(40);
        plan.last_fault = Some(Fault::Isolate);
        plan.tasks.failures = 0.1;
        plan.tasks.is_small = true;
        plan.acked.publishers = 1;
        plan.acked.every = Duration::from_secs(1);
        plan.publish_every = Duration::from_secs(5);

        let words = holds(plan, &mut tables).counts.words;
        missing.retain(|it| !words.contains_key(it));
        if missing.is_empty() {
            return;
        }
    }
    panic!("add these words to sim/library: {missing:?}");
}

#[test]
fn seeds_have_the_settings_of_init_older_nodes_and_both_kinds_of_applications() {
    let seeds = (0..100).map(|it| first_seed().wrapping_add(it));
    let plans = Vec::from_iter(seeds.map(|it| Plan::of_seed(it, None)));

    let init = plans.iter().find(|it| it.has_init_rules).unwrap();
    assert_eq!(init.min_copies, 2);
    assert_eq!(
        init.groups.absence,
        Some(Duration::from_secs(7 * 24 * 3600))
    );
    assert!(plans.iter().any(|it| !it.site.older.is_empty()));

    let applications = || plans.iter().flat_map(|it| &it.applications);
    assert!(applications().any(|it| it.nodes == [it.host]));
    assert!(applications().any(|it| it.nodes.len() > 1));
}

#[test]
fn an_older_node_announces_only_the_oldest_link_version() {
    let mut plan = Plan::calm(first_seed(), 2);
    plan.site.older = vec![HostId(1)];
    let mut world = World::new(plan, Tables::default());
    assert!(world.start_mesh());

    let processes = world.processes.values();
    let versions = Vec::from_iter(processes.map(|it| it.gossiper.machine.me().versions));
    assert_eq!(versions, [(OLDEST, PROTOCOL), (OLDEST, OLDEST)]);
}
