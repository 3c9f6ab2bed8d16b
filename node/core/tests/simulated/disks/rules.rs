//! The stronger rule of a member still counts when the mesh restarts without it.

use zmesh_core::core::{Input, Rules};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::settings::TopicRule;
use zmesh_core::wire::Carried;
use zmesh_core::wire::mesh::Message;

use super::{Stored, Table};
use crate::support::{plain_rules, wide_limits};

pub(super) fn keeping(prefix: &str, keep: u32) -> TopicRule {
    TopicRule {
        keep,
        ..TopicRule::new(prefix)
    }
}

pub(super) fn set_rules(stored: &mut Stored, node: u64, topics: &[TopicRule]) {
    let rules = Rules {
        topics,
        kept_size: 2000,
        ..plain_rules(&wide_limits())
    };
    stored.mesh.input(node, Input::Rules(rules));
    stored.pass(1);
}

/// A node that has restarted alone, after two writes beside a member with this rule.
fn restarted_without(rule: TopicRule) -> (Stored, u64) {
    let mut stored = Stored::new(2);
    set_rules(&mut stored, 2, &[rule]);
    for value in ["1", "2"] {
        stored.send(1, &["$zmesh.publish", value, "v", value]);
    }
    stored.kill(2);
    let node = stored.restart(1);
    (stored, node)
}

#[test]
fn the_rule_of_a_missing_member_keeps_values_for_one_hour_in_all() {
    let (mut stored, mut node) = restarted_without(keeping("v", 2));
    for values in [2, 0] {
        let keep_for = Some(Time::from_secs(5));
        set_rules(
            &mut stored,
            node,
            &[TopicRule {
                keep_for,
                ..keeping("v", 1)
            }],
        );
        stored.pass_in_steps(200, Time::from_secs(10));
        stored.pass(20);
        node = stored.restart(node);
        assert_eq!(stored.state(node).1.len(), values);
    }
}

#[test]
fn the_rule_of_a_missing_member_protects_values_from_eviction() {
    let (mut stored, node) = restarted_without(TopicRule {
        is_protected: true,
        ..keeping("v", 1)
    });
    set_rules(&mut stored, node, &[keeping("v", 1), keeping("cache", 1)]);
    for topic in ["cache1", "cache2"] {
        stored.send(node, &["$zmesh.publish", topic, topic, &"x".repeat(1000)]);
    }
    assert_eq!(stored.state(node).1, ["$zmesh.value v 2"]);
}

#[test]
fn a_restart_without_a_rule_leaves_its_values_and_stores_their_changes() {
    for is_reloaded_first in [false, true] {
        let mut stored = Stored::new(1);
        set_rules(&mut stored, 1, &[keeping("s", 1)]);
        for topic in ["s1", "s2", "s3"] {
            stored.send(1, &["$zmesh.publish", topic, topic, "old"]);
        }
        if is_reloaded_first {
            set_rules(&mut stored, 1, &[]);
        }
        let node = stored.restart(1);
        stored.send(node, &["$zmesh.publish", "4", "s2", "new"]);
        stored.send(node, &["$zmesh.publish", "5", "s3", ""]);
        let node = stored.restart(node);
        set_rules(&mut stored, node, &[keeping("s", 1)]);
        let mut values = stored.send(node, &["$zmesh.get", "s"]);
        values.sort();
        assert_eq!(values[1..], ["$zmesh.value s1 old", "$zmesh.value s2 new"]);
    }
}

/// Surrounds the sender's rules with those of a process that has gone, of this member or of the
/// sender's. Their `keep` is also their epoch.
fn add_absent(message: &mut Carried, id: Option<[u8; 16]>, keep: u32) {
    if let Carried::Mesh(Message::Rules(members, _)) = message {
        let mut absent = members.last().unwrap().clone();
        (absent.id, absent.absent_ms) = (id.unwrap_or(absent.id), 1000);
        absent.version.epoch = keep.into();
        absent.version.instance = Instance((100 + keep).into());
        absent.settings.topics[0].keep = keep;
        members.insert(0, absent.clone());
        members.push(absent);
    }
}

#[test]
fn an_older_rule_replaces_none_from_the_disk() {
    let mut stored = Stored::new(1);
    stored.mesh.intercept = |_, _, message| add_absent(message, Some([9; 16]), 5);
    stored.start(Table::new());
    stored.kill(2);
    let node = stored.restart(1);
    stored.mesh.intercept = |_, _, message| add_absent(message, Some([9; 16]), 4);
    stored.start(Table::new());
    assert_eq!(stored.mesh.nodes[&node].rules().merged()[0].keep, 5);
}

#[test]
fn the_rules_of_a_running_member_prevail_over_a_higher_epoch_that_has_gone() {
    let mut stored = Stored::new(1);
    stored.mesh.intercept = |_, _, message| add_absent(message, None, 5);
    stored.start(Table::new());
    assert_eq!(stored.mesh.nodes[&1].rules().merged()[0].keep, 1);
}
