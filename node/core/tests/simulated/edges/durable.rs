//! Durable subscribers and members of groups, at a hub and at an edge.

use std::sync::Arc;

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::pubsub::SubscribeError;
use zmesh_core::settings::ClientRule;

use super::{A, Client, HUB, NOTHING, World};

fn open(world: &mut World, node: u64) -> Client {
    world.open(node, ClientKind::Member("billing".into()))
}

fn subscribe(
    world: &mut World,
    (node, client): Client,
    prefix: &str,
) -> Result<(), SubscribeError> {
    let mesh = world.mesh(node);
    mesh.at(node, |it, now| it.subscribe(client, prefix.as_bytes(), now))
}

#[test]
fn the_group_of_a_durable_subscriber_outlives_its_unsubscription() {
    for node in [HUB, A] {
        let mut world = World::new(&[1, 1]);
        let member = open(&mut world, node);
        subscribe(&mut world, member, "news").unwrap();
        assert_eq!(world.receive(member), NOTHING);
        world
            .mesh(node)
            .input(node, Input::Unsubscribe(member.1, b"news"));
        world.pass(1);
        world.publish(HUB, "news 1");
        assert_eq!(world.receive(member), NOTHING);
        let next = open(&mut world, node);
        subscribe(&mut world, next, "news").unwrap();
        assert_eq!(world.receive(next), ["news 1"]);
    }
}

#[test]
fn a_durable_subscriber_gets_only_what_its_rule_permits() {
    let mut world = World::new(&[1]);
    let member = open(&mut world, HUB);
    let rule = Arc::new(ClientRule {
        subscribe: Some(vec!["news".into()]),
        ..ClientRule::default()
    });
    world
        .mesh(HUB)
        .input(HUB, Input::ClientAllowed(member.1, Some(rule)));
    for prefix in ["", "n", "secret", "$zmesh."] {
        subscribe(&mut world, member, prefix).unwrap();
    }
    world
        .mesh(HUB)
        .input(HUB, Input::Unsubscribe(member.1, b"n"));
    world.publish(HUB, "secret 1");
    world.publish(HUB, "news 2");
    assert_eq!(world.receive(member), ["news 2"]);
    let mut more = (1..2000).map(|it| subscribe(&mut world, member, &format!("news{it}")));
    assert_eq!(more.position(|it| it.is_err()), Some(999), "its limit");
    assert_eq!(world.read(member), NOTHING);
}

#[test]
fn a_member_with_notices_at_an_edge_learns_that_its_group_has_ended_in_an_outage() {
    let mut world = World::new(&[1, 1]);
    let plain = world.dealer(A, "$zmesh.subscribe news billing 9");
    assert_eq!(world.receive(plain), ["$zmesh.subscribed news billing"]);
    world.close(plain);
    let member = world.dealer(A, "$zmesh.notices");
    world.read(member);
    world.send(member, "$zmesh.subscribe news billing 9");
    assert_eq!(
        world.receive(member),
        ["$zmesh.subscribed news billing continued"]
    );
    world.cut(A);
    world.pass(90);
    world.connect(A, HUB);
    world.pass(2);
    assert_eq!(
        world.receive(member),
        ["$zmesh.subscribed news billing new"]
    );
}
