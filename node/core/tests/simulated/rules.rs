//! Nodes whose rules differ: the strongest rule applies, also while its node restarts.

mod differences;
mod gossiped;
mod received;
mod removed;
mod world;

use world::{TOPICS, World, keep};
use zmesh_core::mesh::Time;
use zmesh_core::rules::RULES_REMEMBERED_FOR;
use zmesh_core::settings::{TopicOrder, TopicRule};

const MINUTE: Time = Time::from_secs(60);

/// Three nodes with values, of which only `a` has the rule.
fn sole_rule() -> World {
    let mut world = World::of(&[("a", &[keep("S.", 1)]), ("b", &[]), ("c", &[])]);
    world.publish("b", "S.", "1");
    assert_eq!(world.values("c", "S."), TOPICS);
    world
}

#[test]
fn a_node_without_the_rule_keeps_the_values_that_it_takes_over() {
    let rules = &[keep("S.", 1)];
    let mut world = World::of(&[("a", rules), ("b", rules)]);
    world.publish("a", "S.", "1");
    world.join("c", &[]);
    assert_eq!(world.values("a", "S."), TOPICS);
    world.publish("c", "S.new", "1");
    world.drain("c");
    world.join("c", rules);
    assert_eq!(world.values("c", "S."), 2 * TOPICS);
}

#[test]
fn a_joining_node_knows_the_rules_before_it_may_join() {
    let mut world = World::of(&[("a", &[keep("S.", 1)])]);
    world.start("b", &[]);
    let may_join = |world: &World| world.core("b").router().may_join(world.mesh.now);
    for _ in 0..10 {
        assert!(!may_join(&world) || world.core("b").may_keep(b"S."));
        world.mesh.move_links();
    }
    assert!(may_join(&world));
}

#[test]
fn the_largest_keep_wins_over_a_smaller_one_with_a_longer_prefix() {
    let narrow = &[keep("S.", 1), keep("S.off.", 0)];
    let mut world = World::of(&[("a", &[keep("S", 2)]), ("b", narrow), ("c", narrow)]);
    for value in ["1", "2", "3"] {
        world.publish("b", "S.on.", value);
        world.publish("c", "S.off.", value);
    }
    assert_eq!(world.values("b", "S.on."), 2 * TOPICS);
    assert_eq!(world.values("b", "S.off."), 2 * TOPICS);
}

#[test]
fn the_longest_keep_for_wins_among_the_rules_that_keep() {
    let keep_for = |time| TopicRule {
        keep_for: Some(time),
        ..keep("S.", 1)
    };
    let (long, short) = (&[keep_for(2 * MINUTE)], &[keep_for(MINUTE / 6)]);
    let mut world = World::of(&[("a", long), ("b", short), ("c", &[keep("S.", 0)])]);
    world.publish("a", "S.", "1");
    world.mesh.pass(MINUTE + MINUTE / 2);
    assert_eq!(world.values("a", "S."), TOPICS);
    world.mesh.pass(2 * MINUTE);
    assert_eq!(world.values("a", "S."), 0);
}

#[test]
fn a_topic_has_one_order_if_any_member_says_so() {
    let ordered = TopicRule {
        order: TopicOrder::Topic,
        ..TopicRule::new("O.")
    };
    let mut world = World::of(&[("a", &[ordered]), ("b", &[keep("O.", 0)])]);
    assert_eq!(world.order("b", "O.1"), TopicOrder::Topic);
    world.reload("a", &[]);
    assert_eq!(world.order("b", "O.1"), TopicOrder::Publisher);
}

#[test]
fn a_rule_holds_while_its_only_node_restarts_and_all_others_are_replaced() {
    for end in [World::kill, World::drain] {
        let mut world = sole_rule();
        end(&mut world, "a");
        for (old, new) in [("b", "d"), ("c", "e")] {
            world.join(new, &[]);
            world.drain(old);
        }
        world.publish("e", "S.new", "1");
        world.join("a", &[keep("S.", 1)]);
        assert_eq!(world.values("a", "S."), 2 * TOPICS);
    }
}

#[test]
fn a_rule_ends_when_the_last_node_reloads_without_it() {
    let mut world = sole_rule();
    world.reload("b", &[keep("S.", 1)]);
    world.reload("a", &[]);
    assert_eq!(world.values("a", "S."), TOPICS);
    world.reload("b", &[]);
    assert_eq!(world.keeping("S."), [false; 3]);
}

#[test]
fn a_rule_ends_when_the_last_node_restarts_without_it() {
    let rules = &[keep("S.", 1)];
    let mut world = World::of(&[("a", rules), ("b", rules), ("c", rules)]);
    for name in ["a", "b", "c"] {
        assert_eq!(world.keeping("S."), [true; 3]);
        world.drain(name);
        world.join(name, &[]);
    }
    assert_eq!(world.keeping("S."), [false; 3]);
}

#[test]
fn the_rule_of_a_node_that_never_returns_ends_although_nodes_keep_relaying_it() {
    let mut world = World::of(&[("a", &[keep("S.", 1)]), ("b", &[])]);
    world.drain("a");
    for (old, new) in [("b", "c"), ("c", "d")] {
        world.mesh.pass(RULES_REMEMBERED_FOR / 2 - MINUTE);
        world.join(new, &[]);
        world.drain(old);
    }
    assert_eq!(world.keeping("S."), [true]);
    world.mesh.pass(2 * MINUTE);
    assert_eq!(world.keeping("S."), [false]);
}

#[test]
fn a_node_that_missed_a_restart_does_not_bring_the_old_rule_back() {
    let mut world = sole_rule();
    world.kill("a");
    let (b, c) = (world.process("b"), world.process("c"));
    let a = world.start("a", &[]);
    for ends in [(a, c), (b, c)] {
        world.mesh.separated.insert(ends);
        world.mesh.cut(ends, Time::MAX);
    }
    world.finish_joining(a);
    world.join("d", &[]);
    // `c` has told `d` the old rule.
    assert!(!world.core("b").may_keep(b"S.") && !world.core("d").may_keep(b"S."));
}

#[test]
fn a_rule_reaches_a_node_that_has_no_link_from_its_member() {
    let mut world = World::of(&[("a", &[]), ("b", &[]), ("c", &[])]);
    let ends = (world.process("a"), world.process("c"));
    world.mesh.separated.insert(ends);
    world.reload("a", &[keep("S.", 1)]);
    assert_eq!(world.keeping("S."), [true; 3]);
}

#[test]
fn a_node_that_joins_just_after_a_death_learns_the_dead_nodes_rule() {
    let rules = &[keep("S.", 1)];
    let mut world = World::of(&[("a", rules), ("b", rules)]);
    let (a, c) = (world.process("a"), world.start("c", &[]));
    world.mesh.separated.insert((a, c));
    world.mesh.cut((a, c), Time::MAX);
    world.finish_joining(c);
    world.kill("a");
    world.drain("b");
    world.join("b", &[]);
    assert_eq!(world.keeping("S."), [true; 2]);
}
