//! Received rules that no configuration allows, and more of them than a node remembers.

use zmesh_core::mesh::Instance;
use zmesh_core::settings::{MAX_KEEP, MAX_RULES};
use zmesh_core::wire::Carried;
use zmesh_core::wire::mesh::Message;
use zmesh_core::wire::rules::{MemberRules, Queue, Settings, Topic, Version};

use super::world::{TOPICS, World, keep};

/// The rules of a process that no node knows.
fn absent(number: u8, prefix: &str) -> MemberRules {
    let topic = Topic {
        prefix: prefix.into(),
        has_one_order: true,
        keep: 1,
        keep_for_ms: None,
    };
    MemberRules {
        id: [number; 16],
        name: format!("n{number}"),
        version: Version {
            epoch: 1,
            instance: Instance(1000 + u64::from(number)),
            revision: 1,
        },
        absent_ms: 0,
        settings: Settings {
            topics: vec![topic],
            ..Settings::default()
        },
    }
}

fn rules_in(message: &mut Carried) -> Option<&mut Vec<MemberRules>> {
    match message {
        Carried::Mesh(Message::Rules(members, _)) => Some(members),
        _ => None,
    }
}

#[test]
fn extreme_values_are_limited_and_do_no_harm() {
    let mut world = World::of(&[("a", &[])]);
    world.mesh.intercept = |_, _, message| {
        let mut extreme = absent(1, "$zmesh.");
        extreme.name = "n".repeat(1000);
        extreme.version.revision = u64::MAX;
        let Settings { topics, queues, .. } = &mut extreme.settings;
        topics.extend((0..1000).map(|number| Topic {
            prefix: "S".repeat(number % 500),
            has_one_order: false,
            keep: u32::MAX,
            keep_for_ms: Some(u64::MAX),
        }));
        queues.push(Queue {
            name: String::new(),
            time_ms: u64::MAX,
            attempts: 0,
            tasks: Some(0),
            size: Some(u64::MAX),
        });
        let expired = MemberRules {
            absent_ms: u32::MAX,
            ..absent(2, "T.")
        };
        rules_in(message)
            .into_iter()
            .for_each(|it| it.extend([extreme.clone(), expired.clone()]));
    };
    world.join("b", &[]);
    world.publish("a", "S.", "1");
    assert_eq!(world.values("b", "S."), TOPICS);
    let rules = world.core("a").rules();
    assert_eq!(rules.merged().len(), MAX_RULES);
    let mut merged = rules.merged().iter();
    assert!(merged.all(|it| it.keep == MAX_KEEP && !it.prefix.starts_with(['$', 'T'])));
    assert_eq!(rules.differences(world.mesh.now).len(), 32);
}

#[test]
fn of_too_many_absent_members_those_with_equal_rules_are_forgotten_first() {
    let mut world = World::of(&[("a", &[keep("S.", 1)]), ("b", &[])]);
    world.drain("a");
    world.mesh.intercept = |_, (from, _), message| {
        let members = rules_in(message).filter(|_| from == 3);
        members
            .into_iter()
            .for_each(|it| it.extend((0..100).map(|it| absent(it, "T."))));
    };
    world.join("c", &[]);
    assert_eq!(world.keeping("S."), [true; 2]);
    let differences = world.core("b").rules().differences(world.mesh.now);
    let remembered = differences.iter().map(|it| it.values[0].nodes.len());
    assert_eq!(remembered.collect::<Vec<_>>(), [1, 63]);
}
