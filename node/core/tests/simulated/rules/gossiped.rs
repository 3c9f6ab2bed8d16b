//! Only gossip gets through between some nodes, so it carries their rules.

use zmesh_core::core::EdgeSettings;
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::names::Prefixes;
use zmesh_core::rules::RULES_REMEMBERED_FOR;
use zmesh_core::settings::TopicRule;
use zmesh_zmtp::frames::WIDEST;

use super::world::{TOPICS, World, keep};
use super::{MINUTE, sole_rule};

const NOBODY: [&str; 0] = [];

#[test]
fn a_node_without_the_rule_stores_values_for_as_long_as_only_gossip_gets_through() {
    let mut world = World::of(&[("b", &[])]);
    let a = world.start("a", &[keep("S.", 1)]);
    world.cut_off("a", Time::MAX);
    world.unreachable.insert(a);
    assert_eq!(world.gossip(), ["a"]);
    world.publish("b", "S.", "1");
    world.mesh.pass(RULES_REMEMBERED_FOR + MINUTE);
    world.cut_off("a", Time::ZERO);
    world.unreachable.clear();
    world.finish_joining(a);
    assert_eq!(world.gossip(), NOBODY);
    assert_eq!(world.values("a", "S."), TOPICS);
    assert_eq!(world.core("b").rules().differences(world.mesh.now).len(), 1);
}

#[test]
fn the_rule_of_a_member_that_becomes_unreachable_does_not_end() {
    let mut world = sole_rule();
    world.cut_off("a", Time::MAX);
    world.unreachable.insert(world.process("a"));
    world.gossip();
    world.publish("b", "S.", "2");
    assert_eq!(world.gossip(), ["a"]);
    world.mesh.pass(RULES_REMEMBERED_FOR + MINUTE);
    assert_eq!(world.keeping("S."), [true; 3]);
}

#[test]
fn gossip_adds_rules_that_keep_and_only_a_link_removes_them() {
    let mut world = World::of(&[("a", &[keep("S.", 1)]), ("b", &[])]);
    world.cut_off("a", Time::MAX);
    world.set_rules("b", &[keep("O.", 0)]);
    assert_eq!(world.gossip(), NOBODY);
    world.set_rules("a", &[keep("T.", 1)]);
    assert_eq!(world.keeping("T."), [true, false]);
    assert_eq!(world.gossip(), ["a"]);
    assert_eq!(world.keeping("T."), [true; 2]);
    assert_eq!(world.keeping("S."), [false, true]);
    world.cut_off("a", Time::ZERO);
    world.mesh.move_links();
    world.settle();
    assert_eq!(world.keeping("S."), [false; 2]);
    assert_eq!(world.gossip(), NOBODY);
    assert_eq!(world.keeping("S."), [false; 2]);
}

#[test]
fn rules_that_a_link_has_lost_are_gossiped() {
    let mut world = World::of(&[("a", &[]), ("b", &[])]);
    world.set_rules("a", &[keep("S.", 1)]);
    world.mesh.move_links();
    world.cut_off("a", Time::MAX);
    assert_eq!(world.keeping("S."), [true, false]);
    assert!(world.core("a").sessions().has_member(Instance(2)));
    assert_eq!(world.gossip(), ["a"]);
}

#[test]
fn only_three_of_the_members_with_equal_rules_gossip_them() {
    let rules = &[keep("S.", 1)][..];
    let mut world = World::of(&["a", "b", "c", "d"].map(|it| (it, rules)));
    world.join("e", &[keep("T.", 1)]);
    world.start("new", &[]);
    world.cut_off("new", Time::MAX);
    assert_eq!(world.gossip(), ["a", "b", "c", "e"]);
    assert!(["S.", "T."].iter().all(|it| world.keeping(it) == [true; 6]));
}

#[test]
fn a_rule_that_differs_only_in_when_full_is_gossiped() {
    let rules = &[keep("S.", 1)][..];
    let mut world = World::of(&["a", "b", "c"].map(|it| (it, rules)));
    let protected = TopicRule {
        is_protected: true,
        ..keep("S.", 1)
    };
    world.join("d", &[protected]);
    world.start("new", &[]);
    world.cut_off("new", Time::MAX);
    assert_eq!(world.gossip(), ["a", "b", "c", "d"]);
}

#[test]
fn an_edge_gossips_no_rules() {
    let mut world = World::of(&[("b", &[])]);
    let a = world.start("a", &[keep("S.", 1)]);
    world.cut_off("a", Time::MAX);
    assert_eq!(world.gossip(), ["a"]);
    let settings = EdgeSettings {
        local: Some(Prefixes::default()),
        name: "edge".into(),
        version: "1".into(),
        limits: WIDEST,
        budget: 0,
        refuses_overflow: false,
        compresses: None,
    };
    world.mesh.at(a, |it, _| it.configure_edges(settings));
    world.set_rules("a", &[keep("S.", 1)]);
    assert_eq!(world.gossip(), NOBODY);
}
