//! The stronger rule of a member still counts when the mesh restarts without it.

use zmesh_core::core::{Input, Rules};
use zmesh_core::mesh::Time;
use zmesh_core::settings::TopicRule;

use super::Stored;
use crate::support::{plain_rules, wide_limits};

fn keeping(prefix: &str, keep: u32) -> TopicRule {
    TopicRule {
        keep,
        ..TopicRule::new(prefix)
    }
}

fn set_rules(stored: &mut Stored, node: u64, topics: &[TopicRule]) {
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
