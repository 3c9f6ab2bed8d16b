//! Many short subscriptions at the hub reach an edge as one prefix, until the edge uses it.

use std::sync::Arc;

use zmesh_core::core::ClientKind;
use zmesh_core::settings::ClientRule;

use super::{A, B, HUB, World};

impl World {
    /// Each second, a program at the hub subscribes to a new topic. Returns the bytes on all lines.
    fn churn(&mut self, seconds: u32) -> usize {
        self.bytes = [0; 2];
        for _ in 0..seconds {
            let topic = format!("reply.{:032}", self.last_client);
            let subscriber = self.subscriber(HUB + 1, &[&topic]);
            self.pass(1);
            self.close(subscriber);
        }
        self.bytes.iter().sum()
    }

    /// The number of receivers in the ack of a message.
    fn receivers(&mut self, node: u64, message: &str) -> String {
        let answers = self.ask(
            node,
            &format!("$zmesh.publish {} {message}", self.last_client),
        );
        answers[0].split(' ').nth(2).unwrap().into()
    }

    fn dead_at(&self, edge: u64) -> u64 {
        self.core(edge).queues().stats().counts.dead
    }
}

/// A hub of two nodes, whose edges have had the aggregate `reply.` for a while.
fn aggregated(sizes: &[u64]) -> World {
    let mut world = World::new(sizes);
    world.churn(50);
    world
}

#[test]
fn an_idle_edge_hears_nothing_of_short_subscriptions() {
    let mut world = aggregated(&[2, 2]);
    let disks = world.sites[1].disks.clone();
    let bytes = world.churn(45);
    assert!(bytes < 400, "{bytes}");
    assert!(world.sites[1].disks == disks);
}

#[test]
fn the_first_message_of_an_edge_reaches_a_new_subscriber() {
    let mut world = aggregated(&[2, 1, 1]);
    let subscriber = world.subscriber(HUB, &["reply.mine"]);
    world.publish(A, "reply.mine plain");
    assert_eq!(world.receive(subscriber), ["reply.mine plain"]);
    assert_eq!(world.receivers(B, "reply.mine acked"), "1");
    assert_eq!(world.receive(subscriber), ["reply.mine acked"]);
}

#[test]
fn an_edge_that_uses_the_prefix_sends_only_what_is_wanted_at_any_node() {
    let uses: [fn(&mut World); 2] = [
        |world| world.publish(A, "reply.other x"),
        |world| _ = world.subscriber(A, &["reply.own"]),
    ];
    for first_use in uses {
        let mut world = aggregated(&[2, 1]);
        first_use(&mut world);
        world.churn(3);
        let edge = world.restart(A);
        world.pass(3);
        world.connect(edge, HUB + 1);
        world.churn(50);

        assert_eq!(world.receivers(edge, "reply.nobody x"), "0");
        assert_eq!(world.dead_at(edge), 0);
    }
}

#[test]
fn an_acked_message_that_only_the_aggregate_has_wanted_is_a_dead_letter() {
    let mut world = aggregated(&[2, 1]);
    assert_eq!(world.receivers(A, "reply.nobody x"), "1");
    assert_eq!(world.receivers(A, "reply.nobody y"), "0");
    assert_eq!(world.dead_at(A), 1);
}

#[test]
fn the_backlog_of_an_edge_waits_for_a_steady_subscriber_under_the_aggregate() {
    let mut world = aggregated(&[2, 1]);
    let subscriber = world.subscriber(HUB, &["reply.steady"]);
    world.pass(70);
    world.cut(A);
    let publisher = world.open(A, ClientKind::Dealer);
    world.send(publisher, "$zmesh.publish 1 reply.steady x");
    world.close(subscriber);
    world.pass(40);
    world.connect(A, HUB);
    world.pass(20);

    let subscriber = world.subscriber(HUB, &["reply.steady"]);
    assert_eq!(world.receive(subscriber), ["reply.steady x"]);
}

#[test]
fn no_message_waits_for_an_aggregate_that_a_restarted_hub_lacks() {
    let mut world = aggregated(&[2, 1]);
    world.subscriber(HUB, &["sale"]);
    world.pass(3);
    world.cut(A);
    assert_eq!(world.receivers(A, "reply.nobody x"), "1");
    assert_eq!(world.receivers(A, "sale x"), "1");

    let hub = world.restart(HUB);
    world.pass(5);
    let books = world.subscriber(hub, &["sale"]);
    world.connect(A, hub);
    world.pass(3);
    assert_eq!(world.receive(books), ["sale x"]);
    assert_eq!(world.dead_at(A), 1);
}

#[test]
fn an_edge_with_a_narrow_permission_gets_no_aggregate() {
    let mut world = World::apart(&[2, 1]);
    world.rule = Some(Arc::new(ClientRule {
        publish: Some(vec!["reply.shop.".into()]),
        ..ClientRule::ANY
    }));
    world.connect(A, HUB);
    world.churn(20);
    assert_eq!(world.receivers(A, "reply.shop.1 x"), "0");
}
