//! Publishers that have exhausted their budget, and the effect on others.

use zmesh_core::settings::{QueuePolicy, QueueRule};

use super::message::TOPICS;
use super::plan::Plan;
use super::world::{A, B, C, World};

#[test]
fn publishers_throttled_by_a_full_queue_do_not_affect_others() {
    let (orders, prices) = (0, 4);
    let mut plan = Plan::ordered();
    plan.rules = vec![QueueRule {
        prefix: TOPICS[orders].into(),
        policy: QueuePolicy::Block,
        bytes: Some(200),
    }];
    (plan.connection_budget, plan.node_budget) = (1000, 30_000);
    let mut world = World::new(&plan);
    let index = world.subscriber_to_all(B);
    world.subscribers[index].asleep = true;
    let first = world.publishers.len();
    while world.publishers.len() < first + 20 {
        world.open_publisher(A);
    }
    // The first messages fill the queue, and the next ones wait for it.
    for _ in 0..2 {
        for publisher in first..first + 20 {
            while world.publish_on(publisher, orders) {}
        }
        world.seconds_later(1);
    }
    let throttled = |world: &mut World| world.router(A).stats().throttled;
    assert_eq!(throttled(&mut world), 20);
    world.open_publisher(A);
    for _ in 0..20 {
        assert!(world.publish_on(world.publishers.len() - 1, prices));
        world.seconds_later(1);
    }
    assert_eq!(world.missing(C), 0);
    assert_eq!(
        throttled(&mut world),
        20,
        "the publishers of orders are still throttled"
    );
    world.subscribers[index].asleep = false;
    world.subscribers[index].awake = true;
    assert!(world.run_until_idle(), "{:?}", world.pending_work());
    assert_eq!(world.missing(B), 0);
    assert_eq!(world.violations, [""; 0]);
}

#[test]
fn a_publisher_throttled_by_a_full_queue_does_not_delay_another() {
    let (orders, prices) = (0, 4);
    let mut plan = Plan::direct();
    plan.rules = vec![QueueRule {
        prefix: TOPICS[orders].into(),
        policy: QueuePolicy::Block,
        bytes: Some(200),
    }];
    plan.connection_budget = 1000;
    let mut world = World::new(&plan);
    let index = world.subscriber_to_all(B);
    world.subscribers[index].asleep = true;
    world.open_publisher(A);
    let waiting = world.publishers.len() - 1;
    while world.publish_on(waiting, orders) {}
    world.open_publisher(A);
    for _ in 0..60 {
        assert!(world.publish_on(waiting + 1, prices));
        world.seconds_later(1);
        while world.publish_on(waiting, orders) {}
    }
    assert!(world.publishers[waiting].waiting);
}

/// Each publisher adds some messages, which must have a limit in total.
#[test]
fn short_lived_publishers_are_throttled_when_a_subscriber_has_too_many_messages() {
    for plan in [Plan::ordered, Plan::direct] {
        let mut plan = plan();
        (plan.queue.policy, plan.queue.bytes) = (QueuePolicy::Block, 200);
        (plan.connection_budget, plan.node_budget) = (1000, 3000);
        let mut world = World::new(&plan);
        let index = world.subscriber_to_all(B);
        world.subscribers[index].asleep = true;
        for _ in 0..200 {
            world.open_publisher(A);
            world.publish_on(world.publishers.len() - 1, 0);
            world.seconds_later(1);
        }
        let client = world.subscribers[index].client;
        let stats = world.router(B).client_stats(client);
        assert!(stats.unwrap().queue_bytes < 4 * 3000 + 1000);
        world.publish_with_id(world.publishers.len() - 1);
        assert_eq!(world.acked.unconfirmed, 1, "there is no room");
        world.subscribers[index].asleep = false;
        world.subscribers[index].awake = true;
        assert!(world.run_until_idle(), "{:?}", world.pending_work());
        assert_eq!(world.missing(B), 0);
    }
}
