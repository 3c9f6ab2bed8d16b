//! A `keep` rule that is removed by mistake loses no value, and its return revives no old one.

use zmesh_core::core::DeletedTopic;
use zmesh_core::output::Output;
use zmesh_core::rules::RULES_REMEMBERED_FOR;
use zmesh_core::settings::TopicRule;

use super::MINUTE;
use super::world::{TOPICS, World, keep};

/// These nodes have had values on `S.`, and now have this rule instead.
fn reloaded(names: &[&'static str], typo: TopicRule) -> World {
    let rules = [keep("S.", 1)];
    let mut world = World::of(&Vec::from_iter(names.iter().map(|it| (*it, &rules[..]))));
    world.publish("a", "S.", "old");
    for name in names {
        world.reload(name, std::slice::from_ref(&typo));
    }
    world
}

fn stored(world: &World) -> usize {
    let cores = world.mesh.nodes.values();
    cores.map(|it| it.values().stats().messages).sum()
}

fn without_rule(world: &mut World, name: &'static str) -> Vec<String> {
    let mut prefixes = Vec::new();
    world.mesh.at(world.process(name), |core, now| {
        prefixes.extend(core.values_without_rule(now).into_iter().map(|it| it.0));
    });
    prefixes
}

#[test]
fn a_removed_rule_is_reported_only_if_values_depend_on_it() {
    let mut world = reloaded(&["a"], keep("T.", 1));
    assert_eq!(without_rule(&mut world, "a"), ["S."]);
    for prefix in ["S", "S."] {
        world.reload("a", &[keep(prefix, 1)]);
        assert_eq!(without_rule(&mut world, "a"), [""; 0]);
    }
}

#[test]
fn values_are_hidden_without_their_rule_and_return_with_it() {
    for typo in [keep("T.", 1), keep("S.", 0)] {
        let mut world = reloaded(&["a", "b", "c"], typo);
        assert_eq!([world.values("a", "S."), world.values("a", "")], [0, 0]);
        world.reload("b", &[keep("S.", 1)]);
        assert_eq!(world.values("a", "S."), TOPICS);
    }
}

#[test]
fn a_node_that_joins_meanwhile_stores_writes_and_deletions() {
    let mut world = reloaded(&["a", "b"], keep("T.", 1));
    for (old, new) in [("a", "c"), ("b", "d")] {
        world.join(new, &[]);
        world.drain(old);
    }
    world.publish("d", "S.new", "1");
    // These are S.10 to S.19 of the old topics.
    world.publish("d", "S.1", "");
    world.reload("c", &[keep("S.", 1)]);
    assert_eq!(world.values("d", "S."), 2 * TOPICS - 10);
}

#[test]
fn values_end_after_an_hour_of_warnings() {
    let mut world = reloaded(&["a"], keep("T.", 1));
    world.mesh.pass(RULES_REMEMBERED_FOR - MINUTE);
    assert_eq!(stored(&world), TOPICS);
    let outputs = world.mesh.outputs.iter();
    let minutes = outputs.filter_map(|it| match &it.1 {
        Output::RuleRemoved(prefix, left) if prefix == "S." => Some(left.as_secs().div_ceil(60)),
        _ => None,
    });
    assert_eq!(Vec::from_iter(minutes), [60, 50, 40, 30, 20, 10]);
    world.mesh.pass(2 * MINUTE);
    assert_eq!(stored(&world), 0);
}

#[test]
fn an_operator_can_delete_hidden_values() {
    let mut world = reloaded(&["a"], keep("T.", 1));
    assert!(world.core("a").may_store(b"S."));
    world.mesh.at(world.process("a"), |core, now| {
        let listed = core.read_undeleted(b"S.", None, 100, now).0.into_iter();
        let topics = Vec::from_iter(listed.map(|(name, _)| DeletedTopic {
            name: name.to_vec(),
            has_one_frame: false,
        }));
        core.delete_values(&topics, now);
    });
    world.settle();
    assert_eq!(stored(&world), 0);
    assert_eq!(without_rule(&mut world, "a"), [""; 0]);
}

#[test]
fn a_lower_keep_can_be_undone_for_an_hour() {
    let mut world = World::of(&[("a", &[keep("S.", 2)])]);
    for value in ["1", "2"] {
        world.publish("a", "S.", value);
    }
    for count in [1, 2, 1] {
        world.reload("a", &[keep("S.", count)]);
        assert_eq!(world.values("a", "S."), count as usize * TOPICS);
    }
    world.mesh.pass(RULES_REMEMBERED_FOR);
    assert_eq!(stored(&world), TOPICS);
}
