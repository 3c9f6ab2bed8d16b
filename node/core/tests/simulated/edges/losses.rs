//! A value that an edge has acked survives the faults of both sides.

use zmesh_core::core::{Input, Rules};
use zmesh_core::settings::TopicRule;

use super::site::{DAY, ODD};
use super::{A, HUB, STEP, World, assert_error};
use crate::support::{plain_rules, wide_limits};

pub(super) fn write(world: &mut World, node: u64, message: &str) {
    let id = message.replace(' ', "-");
    let answers = world.ask(node, &format!("$zmesh.publish {id} {message}"));
    assert!(answers[0].starts_with("$zmesh.published"), "{answers:?}");
}

pub(super) fn restart(world: &mut World, node: u64) -> u64 {
    let node = world.restart(node);
    world.pass(3);
    node
}

pub(super) fn set_rules(world: &mut World, topics: &[TopicRule], kept_size: usize) {
    let rules = Rules {
        topics,
        kept_size,
        ..plain_rules(&wide_limits())
    };
    world.mesh(HUB).input(HUB, Input::Rules(rules));
    world.pass(3);
}

#[test]
fn a_hub_gets_back_what_it_has_lost_but_not_what_it_has_deleted() {
    let mut world = World::new(&[1, 1]);
    let subscriber = world.subscriber(A, &["v1"]);
    for message in ["v1 edge", "v2 edge", "v3 edge"] {
        write(&mut world, A, message);
    }
    world.kill(HUB);
    let hub = world.sites[0].start(Default::default());
    world.pass(3);
    for message in ["v2 ", "v3 hub"] {
        write(&mut world, hub, message);
    }
    world.connect(A, hub);
    world.pass(4);
    assert_eq!(
        [hub, A].map(|it| world.get(it, "v")),
        [["v1 edge", "v3 hub"]; 2]
    );
    assert_eq!(world.read(subscriber), ["v1 edge"]);
}

#[test]
fn values_return_that_the_hub_loses_while_the_edge_is_online() {
    let mut world = World::new(&[3, 1]);
    let values = Vec::from_iter((10..30).map(|it| format!("v{it} edge")));
    values.iter().for_each(|it| world.publish(A, it));
    world.pass(3);
    for node in [HUB + 1, HUB + 2] {
        world.kill(node);
    }
    assert!(world.ask(HUB, "$zmesh.get v").len() < values.len());
    (0..1400).for_each(|_| world.step(4 * STEP));
    assert_eq!(world.get(HUB, "v"), values);
}

#[test]
fn an_edge_that_was_online_for_a_moment_remembers_the_rules() {
    let mut world = World::apart(&[1, 1]);
    write(&mut world, HUB, "v1 hub");
    let edge = world.restart(A);
    while !world.sites[1].joining.is_empty() {
        world.step(STEP);
    }
    world.connect(edge, HUB);
    while world.core(edge).uplink().unwrap().route.is_none() {
        world.step(STEP);
    }
    let writer = world.dealer(edge, "$zmesh.publish 1 v2 edge");
    while world.read(writer).is_empty() {
        world.sites[1].step(STEP / 8);
    }
    let edge = restart(&mut world, edge);
    write(&mut world, edge, "v1 edge");
    world.connect(edge, HUB);
    world.pass(3);
    assert_eq!(world.get(HUB, "v"), ["v1 edge", "v2 edge"]);
}

#[test]
fn a_write_without_an_ack_replaces_none_in_the_outbox() {
    let mut world = World::new(&[1, 1]);
    world.cut(A);
    let edge = restart(&mut world, A);
    write(&mut world, edge, "v1 acked");
    world.publish(edge, "v1 later");
    for (are_disks_stuck, waiting) in [(true, 2), (false, 1)] {
        world.sites[1].are_disks_stuck = are_disks_stuck;
        world.pass(2);
        assert_eq!(world.core(edge).uplink().unwrap().backlog.values, waiting);
    }
}

#[test]
fn a_clock_that_is_set_between_offline_starts_redates_no_write() {
    let mut world = World::new(&[1, 1]);
    write(&mut world, A, "v1 old");
    world.cut(A);
    let edge = restart(&mut world, A);
    for (node, message) in [(edge, "v1 new"), (edge, "v2 old"), (HUB, "v2 new")] {
        write(&mut world, node, message);
    }
    world.sites[1].wall += DAY;
    let edge = restart(&mut world, edge);
    world.connect(edge, HUB);
    world.pass(3);
    assert_eq!(world.get(HUB, "v"), ["v1 new", "v2 new"]);
}

#[test]
fn writes_wait_for_a_rule_and_for_room_and_keep_their_order() {
    let mut world = World::new(&[1, 1]);
    world.cut(A);
    write(&mut world, A, "h1 a");
    set_rules(&mut world, &[], 1 << 20);
    world.connect(A, HUB);
    world.pass(4);
    assert_eq!(world.core(A).uplink().unwrap().backlog.refused, 1);
    let rules = [TopicRule {
        keep: 3,
        is_protected: true,
        ..TopicRule::new("h")
    }];
    set_rules(&mut world, &rules, 1);
    write(&mut world, A, "h1 b");
    let roomy = Rules {
        topics: &rules,
        ..plain_rules(&wide_limits())
    };
    world.mesh(HUB).input(HUB, Input::Rules(roomy));
    write(&mut world, A, "h1 c");
    world.pass(3);
    let subscriber = world.subscriber(HUB, &["h"]);
    assert_eq!(world.receive(subscriber), ["h1 a", "h1 b", "h1 c"]);
}

#[test]
fn each_side_reports_an_expiry_once_and_online_or_not() {
    for (writer, is_cut) in [(HUB, false), (A, false), (HUB, true)] {
        let mut world = World::new(&[1, 2]);
        let rule = TopicRule {
            keep: 1,
            keep_for: Some(super::Time::from_secs(5)),
            notifies_expiry: true,
            ..TopicRule::new("v")
        };
        set_rules(&mut world, &[rule], 1 << 20);
        let subscribers = [HUB, A + 1].map(|it| world.subscriber(it, &["v"]));
        world.pass(3);
        world.publish(writer, "v1 online");
        world.pass(2);
        if is_cut {
            world.cut(A);
        }
        world.pass(6);
        for subscriber in subscribers {
            assert_eq!(world.read(subscriber), ["v1 online", "v1 "]);
        }
    }
}

#[test]
fn an_edge_reports_no_expiry_for_what_it_has_evicted() {
    let mut world = World::new(&[1, 1]);
    let rule = TopicRule {
        keep: 1,
        keep_for: Some(super::Time::from_secs(3600)),
        notifies_expiry: true,
        ..TopicRule::new("v")
    };
    set_rules(&mut world, &[rule], 1 << 20);
    let small = Rules {
        kept_size: 50_000,
        ..plain_rules(&wide_limits())
    };
    world.mesh(A).input(A, Input::Rules(small));
    let subscriber = world.subscriber(A, &["v"]);
    world.pass(3);
    (0..20).for_each(|it| world.publish(A, &format!("v{it} {}", "x".repeat(5000))));
    world.pass(40);
    assert!(world.core(A).values().stats().evicted > 0);
    let messages = world.read(subscriber);
    assert!(messages.len() >= 20 && messages.iter().all(|it| it.ends_with('x')));
    world.pass(40);
    assert_eq!(world.read(subscriber).len(), 0);
}

#[test]
fn offline_writes_make_no_other_topics_complete() {
    let mut world = World::new(&[1, 1]);
    world.cut(A);
    (100..400).for_each(|it| world.publish(A, &format!("v{it}x edge")));
    world.pass(1);
    assert_eq!(world.get(A, "v100x"), ["v100x edge"]);
    assert_error(&world.ask(A, "$zmesh.get v100"), "timeout");
}

#[test]
fn an_edge_stays_offline_while_a_member_has_no_uplink() {
    let mut world = World::new(&[1, 1]);
    world.mesh(A).number_from(1000 + ODD);
    let odd = world.sites[1].start(Default::default());
    for seconds in [7, 1] {
        world.pass(seconds);
        assert!(world.lines.is_empty() && world.core(A).uplink().unwrap().refusal.is_some());
        if seconds == 1 {
            world.kill(odd);
        }
        world.connect(A, HUB);
    }
    world.pass(2);
    assert!(world.core(A).uplink().unwrap().route.is_some());
}

#[test]
fn all_nodes_of_an_edge_follow_a_hub_that_returns_with_an_earlier_clock() {
    let mut world = World::new(&[1, 2]);
    world.kill(HUB);
    world.sites[0].wall -= DAY;
    let hub = world.sites[0].start(Default::default());
    world.pass(8);
    world.connect(A, hub);
    world.pass(3);
    world.cut(A);
    write(&mut world, A + 1, "v1 old");
    write(&mut world, A, "v1 new");
    world.connect(A, hub);
    world.pass(3);
    assert_eq!(world.get(hub, "v"), ["v1 new"]);
}

#[test]
fn a_write_follows_one_that_was_stamped_before_the_hubs_clock_went_back() {
    let mut world = World::new(&[1, 2]);
    world.kill(HUB);
    write(&mut world, A + 1, "v1 old");
    world.sites[0].wall -= DAY;
    let hub = world.sites[0].start(Default::default());
    world.pass(8);
    world.connect(A, hub);
    while world.core(A).uplink().unwrap().route.is_none() {
        world.step(STEP);
    }
    world.line(A).is_stalled = [true; 2];
    write(&mut world, A, "v1 new");
    world.line(A).is_stalled = [false; 2];
    world.pass(3);
    assert_eq!(world.get(hub, "v"), ["v1 new"]);
}

#[test]
fn an_offline_write_gets_the_hubs_time_after_its_node_has_gone() {
    let mut world = World::new(&[1, 2]);
    let disks = [A, A + 1].map(|it| world.kill(it));
    world.sites[1].wall += DAY;
    let [writer, other] = disks.map(|it| world.sites[1].start(it));
    world.pass(8);
    for (node, message) in [
        (HUB, "v2 old"),
        (writer, "v2 new"),
        (writer, "v1 old"),
        (HUB, "v1 new"),
    ] {
        write(&mut world, node, message);
    }
    world.kill(writer);
    world.pass(3);
    world.connect(other, HUB);
    world.pass(5);
    assert_eq!(world.get(HUB, "v"), ["v1 new", "v2 new"]);
}

#[test]
fn a_node_with_an_older_disk_learns_which_prefixes_the_edge_keeps() {
    for (first, restarts_both) in [(0, false), (0, true), (1, true)] {
        let mut world = World::new(&[1, 2]);
        write(&mut world, HUB, "v1 hub");
        let mut disks = vec![world.kill(A + 1)];
        world.subscriber(A, &["v"]);
        world.pass(8);
        world.cut(A);
        disks.extend(restarts_both.then(|| world.kill(A)));
        disks.rotate_left(first);
        for disk in disks {
            world.sites[1].start(disk);
        }
        world.pass(8);
        for node in world.mesh(A).ids() {
            assert_eq!(world.get(node, "v"), ["v1 hub"]);
        }
    }
}
