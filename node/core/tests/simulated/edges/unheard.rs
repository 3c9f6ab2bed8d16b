//! If only one side of an uplink knows a group, the operator learns that it misses messages.

use std::sync::Arc;

use zmesh_core::pubsub::DropReason::InterestUnknown;
use zmesh_core::queues::Operation;
use zmesh_core::settings::ClientRule;

use super::messages::join;
use super::{A, HUB, World};

fn expired(world: &World, hub: u64) -> Vec<&[u8]> {
    world.core(hub).router().expired_groups().collect()
}

#[test]
fn a_hub_that_has_restarted_empty_warns_of_the_groups_that_an_edge_remembers() {
    let mut world = World::new(&[1, 1]);
    world.dealer(HUB, "$zmesh.subscribe sale without-credit");
    join(&mut world, HUB);
    world.kill(HUB);
    let hub = world.sites[0].start(Default::default());
    world.pass(3);
    world.connect(A, hub);
    world.pass(60);
    assert_eq!(expired(&world, hub), [b"$group.billing sale"]);
    join(&mut world, hub);
    assert!(expired(&world, hub).is_empty());
}

#[test]
fn a_group_that_was_deleted_while_an_edge_was_offline_raises_no_warning() {
    let mut world = World::new(&[1, 1]);
    let member = join(&mut world, HUB);
    world.cut(A);
    world.close(member);
    world.pass(1);
    let queue = "$group.billing sale".into();
    world
        .mesh(HUB)
        .at(HUB, |it, now| it.operate(&queue, Operation::Delete, now));
    world.pass(2);
    let hub = super::losses::restart(&mut world, HUB);
    world.connect(A, hub);
    world.pass(60);
    assert!(expired(&world, hub).is_empty());
}

#[test]
fn an_edge_counts_the_acked_messages_for_a_group_that_it_had_not_heard_of() {
    for has_met_hub in [false, true] {
        let mut world = World::apart(&[1, 2]);
        if has_met_hub {
            world.connect(A, HUB);
            world.pass(3);
            world.cut(A);
        }
        world.dealer(HUB, "$zmesh.subscribe other without-credit");
        join(&mut world, HUB);
        for (node, topic) in [
            (A, "sale1"),
            (A + 1, "sale2"),
            (A + 1, "sale3"),
            (A, "news"),
            (A, "other"),
        ] {
            let answers = world.ask(node, &format!("$zmesh.publish {topic} {topic} x"));
            assert_eq!(answers, [format!("$zmesh.published {topic} 0")]);
        }
        world.connect(A, HUB);
        world.pass(40);
        world.dealer(HUB, "$zmesh.subscribe news later 1");
        world.pass(3);
        let missed = |it| world.core(it).router().stats().dropped[InterestUnknown as usize];
        assert_eq!([A, A + 1].map(missed), [1, 2]);
    }
}

#[test]
fn an_edge_still_reports_them_after_a_restart_but_only_once() {
    let mut world = World::new(&[1, 1]);
    world.cut(A);
    join(&mut world, HUB);
    world.ask(A, "$zmesh.publish 1 sale x");
    world.pass(2);
    let mut edge = super::losses::restart(&mut world, A);
    for missed in [1, 0] {
        edge = super::losses::restart(&mut world, edge);
        world.connect(edge, HUB);
        world.pass(5);
        assert_eq!(
            world.core(edge).router().stats().dropped[InterestUnknown as usize],
            missed
        );
    }
}

fn missed(world: &World, edge: u64) -> u64 {
    world.core(edge).router().stats().dropped[InterestUnknown as usize]
}

#[test]
fn an_edge_counts_them_even_if_it_notices_the_break_late_or_never() {
    for end in ["stall", "break", "restart"] {
        let mut world = World::new(&[1, if end == "restart" { 1 } else { 2 }]);
        world.line(A).is_stalled = [true; 2];
        join(&mut world, HUB);
        for node in world.mesh(A).ids() {
            world.ask(node, &format!("$zmesh.publish {node} sale x"));
        }
        match end {
            "stall" => world.line(A).is_stalled = [false; 2],
            "break" => {
                world.cut(A);
                world.pass(90);
                world.connect(A, HUB);
            }
            _ => {
                let edge = super::losses::restart(&mut world, A);
                world.connect(edge, HUB);
            }
        }
        world.pass(5);
        for node in world.mesh(A).ids() {
            assert_eq!(missed(&world, node), 1, "{end}");
        }
    }
}

#[test]
fn a_message_from_before_its_group_is_no_loss_even_if_a_break_follows() {
    let mut world = World::new(&[1, 1]);
    world.ask(A, "$zmesh.publish 1 sale x");
    join(&mut world, HUB);
    world.cut(A);
    world.pass(2);
    world.connect(A, HUB);
    world.pass(5);
    assert_eq!(missed(&world, A), 0);
}

#[test]
fn a_shortened_topic_from_the_disk_counts_only_for_a_new_group() {
    for is_new in [false, true] {
        let mut world = World::new(&[1, 1]);
        if is_new {
            world.cut(A);
        }
        join(&mut world, HUB);
        world.pass(2);
        // On the disk, this topic looks like a shortened `sale`.
        world.ask(A, "$zmesh.publish 1 sal x");
        world.pass(2);
        let edge = super::losses::restart(&mut world, A);
        world.connect(edge, HUB);
        world.pass(5);
        assert_eq!(missed(&world, edge), u64::from(is_new));
    }
}

#[test]
fn a_forbidden_topic_and_a_value_without_a_known_rule_stay_at_the_edge() {
    let mut world = World::apart(&[1, 1]);
    let rule = ClientRule {
        publish: Some(vec!["v".into()]),
        ..ClientRule::default()
    };
    world.rule = Some(Arc::new(rule));
    let member = join(&mut world, HUB);
    world.ask(A, "$zmesh.publish 1 v1 x");
    world.connect(A, HUB);
    world.pass(4);
    assert_eq!(
        world.ask(A, "$zmesh.publish 2 sale x"),
        ["$zmesh.published 2 0"]
    );
    assert!(world.receive(member).is_empty());
    assert!(world.get(HUB, "v").is_empty());
    let forbidden = world.core(A).router().forbidden().unwrap();
    assert_eq!(
        (forbidden.messages, &forbidden.topic[..]),
        (1, &b"sale"[..])
    );
}
