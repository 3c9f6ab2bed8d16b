//! Nodes name the settings that differ, and the members that have each value.

use zmesh_core::core::{Input, Rules};
use zmesh_core::settings::{RuleSubject, TopicOrder, TopicRule, WorkQueueRule};

use super::MINUTE;
use super::world::{World, keep};
use crate::support::{plain_rules, wide_limits};

fn texts(world: &World, name: &str) -> Vec<String> {
    let differences = world.core(name).rules().differences(world.mesh.now);
    differences.into_iter().map(|it| it.text).collect()
}

#[test]
fn each_setting_of_a_topic_rule_is_named_with_its_nodes() {
    let timed = TopicRule {
        keep_for: Some(MINUTE),
        ..keep("S.", 1)
    };
    let ordered = TopicRule {
        order: TopicOrder::Topic,
        ..TopicRule::new("O\n")
    };
    let world = World::of(&[
        ("a", &[keep("S.", 1), ordered]),
        ("b", &[timed]),
        ("c", &[]),
    ]);
    let expected = [
        r#"order differs for the topics "O\x0a": topic at a, publisher at b c; topic applies"#,
        r#"keep differs for the topics "S.": 1 at a b, 0 at c; 1 applies"#,
        r#"keep-for differs for the topics "S.": none at a, 1m at b; none applies"#,
    ];
    for name in ["a", "b", "c"] {
        assert_eq!(texts(&world, name), expected);
    }
}

#[test]
fn rules_with_the_same_effect_do_not_differ() {
    let split = [keep("S.a", 1), keep("T.", 0), keep("S.", 1)];
    let world = World::of(&[("a", &[keep("S.", 1)]), ("b", &split)]);
    assert_eq!(texts(&world, "a"), [""; 0]);
}

#[test]
fn an_absent_member_is_only_named_while_its_rule_applies() {
    let mut world = World::of(&[("a", &[keep("S.", 2)]), ("b", &[keep("S.", 1)]), ("c", &[])]);
    world.drain("c");
    world.drain("a");
    let text = "keep differs for the topics \"S.\": 2 at a (absent), 1 at b; 2 applies for \
                another 60 min";
    assert_eq!(texts(&world, "b"), [text]);
    world.reload("b", &[keep("S.", 2)]);
    assert_eq!(texts(&world, "b"), [""; 0]);
}

#[test]
fn kept_size_and_the_rules_of_work_queues_are_compared_without_ports() {
    let mut world = World::of(&[("a", &[]), ("b", &[])]);
    let queue = WorkQueueRule {
        attempts: 1,
        pull_port: Some(5601),
        ..WorkQueueRule::named("jobs")
    };
    let rules = Rules {
        kept_size: 64 << 10,
        queues: &[queue],
        ..plain_rules(&wide_limits())
    };
    world.mesh.input(world.process("b"), Input::Rules(rules));
    world.settle();
    let expected = [
        "kept-size differs: 1MiB at a, 64KiB at b",
        "attempts differs for the work queue \"jobs\": 5 at a, 1 at b",
    ];
    assert_eq!(texts(&world, "a"), expected);
}

#[test]
fn a_rule_that_a_member_lacks_is_compared_with_its_wider_rule() {
    let rule = |name: &str, attempts| WorkQueueRule {
        attempts,
        ..WorkQueueRule::named(name)
    };
    let all = rule(&RuleSubject::Prefix("").rule_name(), 20);
    let own = [rule("same", 20), rule("few", 5), rule("$group.g", 5)];
    let mut world = World::of(&[("a", &[]), ("b", &[])]);
    for (node, count) in [("a", 0), ("b", own.len())] {
        let queues = [std::slice::from_ref(&all), &own[..count]].concat();
        let rules = Rules {
            queues: &queues,
            ..plain_rules(&wide_limits())
        };
        world.mesh.input(world.process(node), Input::Rules(rules));
    }
    world.settle();
    let expected = "attempts differs for the work queue \"few\": 20 at a, 5 at b";
    assert_eq!(texts(&world, "a"), [expected]);
}
