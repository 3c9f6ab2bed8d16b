//! Exact sequences of events that random tests would rarely produce, or whose result is more than
//! the absence of losses.

use std::time::Duration;

use zmesh_core::core::{Core, Input};
use zmesh_core::mesh::Instance;
use zmesh_core::pubsub::{DropReason, Router};
use zmesh_core::settings::QueuePolicy;
use zmesh_core::wire::pubsub::Message;
use zmesh_core::wire::{BadMessage, Carried};

use super::message::TOPICS;
use super::plan::Plan;
use super::world::{A, B, C, World, owner};

/// Number of messages that a node has dropped for this reason.
fn dropped(router: &Router, reason: DropReason) -> u64 {
    router.stats().dropped[reason as usize]
}

impl World {
    /// Number of messages that the subscribers at a node must still get.
    pub(crate) fn missing(&self, node: u64) -> usize {
        let here = self.subscribers.iter().filter(|it| it.node == node);
        here.map(|subscriber| subscriber.missing.len()).sum()
    }

    /// Connects a subscriber to all topics, and waits until it is ready.
    pub(crate) fn subscriber_to_all(&mut self, node: u64) -> usize {
        let index = self.open_subscriber(node);
        self.subscribe(index, "");
        assert!(self.run_until_idle());
        index
    }
}

#[test]
fn an_owner_without_a_link_is_replaced() {
    let mut world = World::new(&Plan::ordered());
    world.subscriber_to_all(B);
    let until = world.mesh.now + Duration::from_secs(3600);
    assert!(TOPICS.iter().any(|topic| owner(topic) == Some(C)));
    world.mesh.cut((A, C), until);
    world.publish_everything();
    assert!(world.missing(B) > 0);
    world.seconds_later(4);
    assert!(!world.mesh.is_up((A, C)), "the link is down");
    assert_eq!(world.missing(B), 0);
}

/// The connection can stay open for seconds after the host has lost power.
#[test]
fn an_owner_reported_as_dead_is_replaced_immediately() {
    let mut world = World::new(&Plan::ordered());
    world.subscriber_to_all(B);
    let until = world.mesh.now + Duration::from_secs(3600);
    world.mesh.cut((A, C), until);
    world.publish_everything();
    assert!(world.missing(B) > 0);
    world.mesh.misreport_until(A, C, until);
    world.seconds_later(1);
    assert_eq!(world.missing(B), 0);
}

fn publisher_at(world: &World, node: u64) -> usize {
    let publisher = world.publishers.iter().position(|it| it.node == node);
    publisher.expect("each node has one")
}

#[test]
fn a_full_queue_throttles_publishers_until_the_subscriber_reads() {
    for plan in [Plan::ordered, Plan::direct] {
        let mut plan = plan();
        plan.queue.policy = QueuePolicy::Block;
        plan.queue.bytes = 200;
        let mut world = World::new(&plan);
        let index = world.subscriber_to_all(B);
        world.subscribers[index].asleep = true;
        for _ in 0..4 {
            world.publish_everything();
        }
        let publisher = publisher_at(&world, A);
        world.seconds_later(30);
        assert!(!world.publish_on(publisher, 0));
        assert!(world.publishers[publisher].waiting);
        let before = world.router(A).stats().throttled_time;
        world.seconds_later(10);
        let stats = world.router(A).stats();
        assert_eq!(stats.throttled, 1);
        let throttled = (stats.throttled_time - before).as_secs_f64();
        assert!((throttled - 10.0).abs() < 1.0, "{throttled}");
        world.subscribers[index].asleep = false;
        world.subscribers[index].awake = true;
        assert!(world.run_until_idle(), "{:?}", world.pending_work());
        assert_eq!(world.missing(B), 0);
        assert_eq!(world.violations, [""; 0]);
        let stats = world.router(A).stats();
        assert_eq!(stats.throttled, 0);
        let counted: u64 = stats.done_times.counts().iter().sum();
        assert_eq!(counted, stats.done_messages);
    }
}

#[test]
fn a_publisher_is_notified_after_30_seconds_that_a_delivery_is_unconfirmed() {
    let mut world = World::new(&Plan::direct());
    world.subscriber_to_all(B);
    world.mesh.loses_acks = true;
    let publisher = publisher_at(&world, A);
    world.publish_with_id(publisher);
    world.seconds_later(29);
    assert_eq!(world.acked.answered, 0);
    world.seconds_later(2);
    assert_eq!((world.acked.answered, world.acked.unconfirmed), (1, 1));
    world.mesh.loses_acks = false;
    // The other node repeats its ack with the next message.
    world.publish_everything();
    assert!(world.run_until_idle(), "{:?}", world.pending_work());
    assert_eq!(world.missing(B), 0, "it arrived nevertheless");
    // There must not be too many answers, either.
    world.check_answered();
    assert_eq!(world.violations, [""; 0]);
}

#[test]
fn messages_that_a_silent_node_misses_are_not_acked() {
    let mut world = World::new(&Plan::ordered());
    world.subscriber_to_all(B);
    let until = world.mesh.now + Duration::from_secs(3600);
    world.mesh.cut_off(B, &[A, C], until);
    let publisher = publisher_at(&world, A);
    for _ in 0..5 {
        world.publish_with_id(publisher);
    }
    world.seconds_later(25);
    // The session with the silent node ended while the messages waited. For the last one, this is
    // known immediately.
    world.publish_with_id(publisher);
    world.seconds_later(1);
    // The publisher resent some through the silent node itself, which has a subscriber.
    assert!(world.acked.unconfirmed >= 6);
}

#[test]
fn a_message_is_acked_when_all_live_nodes_have_it() {
    let mut world = World::new(&Plan::direct());
    world.subscriber_to_all(B);
    world.subscriber_to_all(C);
    let until = world.mesh.now + Duration::from_secs(15);
    world.mesh.cut_off(B, &[A, C], until);
    for node in [A, C] {
        world.mesh.misreport_until(node, B, until);
    }
    let publisher = publisher_at(&world, A);
    world.publish_with_id(publisher);
    world.seconds_later(2);
    assert_eq!((world.acked.answered, world.acked.unconfirmed), (1, 0));
    // The other node is alive, and gets the message when it is reachable.
    assert!(world.missing(B) > 0);
    assert!(world.run_until_idle(), "{:?}", world.pending_work());
    assert_eq!(world.missing(B), 0);
}

#[test]
fn a_node_that_acks_nothing_for_20_seconds_is_skipped_until_it_recovers() {
    let mut world = World::new(&Plan::ordered());
    let index = world.subscriber_to_all(B);
    let until = world.mesh.now + Duration::from_secs(3600);
    world.mesh.cut_off(B, &[A, C], until);
    world.publish_everything();
    world.seconds_later(25);
    assert!(world.passed_over > 0);
    for node in [A, C] {
        let stats = world.router(node).stats();
        let open = (stats.undone_bytes, stats.unacked_bytes);
        assert_eq!(open, (0, 0), "{node:?}");
    }
    // This also applies to new messages.
    world.publish_everything();
    world.seconds_later(1);
    let missing = world.subscribers[index].missing.len() as u64;
    let counted = [A, B, C].map(|node| dropped(world.router(node), DropReason::PassedOver));
    let counted: u64 = counted.iter().sum();
    assert!(missing > 0 && missing <= counted, "{missing} of {counted}");
    world.subscribers[index].missing.clear();
    world.mesh.cuts.clear();
    assert!(world.run_until_idle());
    world.publish_everything();
    assert!(world.run_until_idle());
    assert_eq!(world.subscribers[index].missing.len(), 0);
}

#[test]
fn a_paused_node_does_not_end_its_sessions_with_others() {
    let mut world = World::new(&Plan::ordered());
    world.subscriber_to_all(B);
    world.publish_everything();
    world.move_clients();
    assert!(world.missing(B) > 0);
    world.mesh.wait(Duration::from_secs(30));
    world.take_outputs();
    assert_eq!(world.passed_over, 0);
    assert!(world.run_until_idle());
    assert_eq!(world.missing(B), 0);
}

#[test]
fn a_paused_node_first_exchanges_pings_before_it_reads_from_publishers() {
    let mut world = World::new(&Plan::direct());
    world.subscriber_to_all(B);
    let publisher = publisher_at(&world, A);
    world.mesh.now += Duration::from_secs(3);
    // Messages that were already read wait.
    world.publish_everything();
    assert_eq!(world.router(A).stats().taken_messages, 0);
    assert!(!world.publish_on(publisher, 0));
    assert!(world.run_until_idle(), "{:?}", world.pending_work());
    assert!(world.router(A).stats().taken_messages > 0);
    assert!(world.publish_on(publisher, 0));
    assert!(world.run_until_idle());
    assert_eq!(world.missing(B), 0);
}

#[test]
fn a_repeated_subscription_is_ready_only_when_all_nodes_know_it_again() {
    let mut world = World::new(&Plan::ordered());
    let index = world.subscriber_to_all(B);
    for _ in 0..3 {
        world.unsubscribe(index, "");
        world.subscribe(index, "");
        while !world.subscribers[index].prefixes[""] {
            world.step();
        }
        world.publish_everything();
        assert!(world.run_until_idle());
        assert_eq!(world.missing(B), 0);
    }
}

#[test]
fn a_live_node_reported_as_dead_misses_nothing() {
    for is_cut_off in [false, true] {
        let mut world = World::new(&Plan::ordered());
        world.subscriber_to_all(B);
        let until = world.mesh.now + Duration::from_secs(15);
        for node in [A, C] {
            world.mesh.misreport_until(node, B, until);
        }
        if is_cut_off {
            world.mesh.cut_off(B, &[A, C], until);
        }
        for _ in 0..3 {
            world.publish_everything();
            world.seconds_later(1);
        }
        assert_eq!(world.missing(B) > 0, is_cut_off);
        world.seconds_later(15);
        assert!(world.run_until_idle());
        assert_eq!(world.missing(B), 0);
        assert_eq!(world.violations, [""; 0]);
    }
}

#[test]
fn a_hung_node_does_not_delay_messages_to_others() {
    for plan in [Plan::direct, Plan::ordered] {
        let mut plan = plan();
        (plan.connection_budget, plan.node_budget) = (10_000, 1 << 20);
        let mut world = World::new(&plan);
        world.subscriber_to_all(B);
        world.subscriber_to_all(C);
        let until = world.mesh.now + Duration::from_secs(15);
        world.mesh.cut_off(B, &[A, C], until);
        let publisher = publisher_at(&world, A);
        let topic = TOPICS.iter().position(|topic| owner(topic) == Some(C));
        let topic = topic.expect("each node owns a topic");
        // After this time, the nodes know that it accepts nothing.
        world.seconds_later(5);
        for _ in 0..5 {
            for _ in 0..20 {
                assert!(world.publish_on(publisher, topic));
                world.step();
                world.step();
            }
            world.seconds_later(1);
            assert_eq!(world.missing(C), 0);
        }
        assert!(world.missing(B) >= 100);
        assert!(world.run_until_idle(), "{:?}", world.pending_work());
        assert_eq!(world.missing(B), 0);
    }
}

#[test]
fn a_node_reported_as_dead_no_longer_throttles_publishers_when_memory_runs_out() {
    let mut plan = Plan::direct();
    (plan.connection_budget, plan.node_budget) = (1000, 8000);
    let mut world = World::new(&plan);
    world.subscriber_to_all(B);
    let until = world.mesh.now + Duration::from_secs(3600);
    world.mesh.cut_off(B, &[A], until);
    let publisher = publisher_at(&world, A);
    let fill = |world: &mut World| {
        for _ in 0..200 {
            world.publish_on(publisher, 0);
            world.step();
        }
        world.publishers[publisher].waiting
    };
    assert!(fill(&mut world), "it may live");
    world.mesh.misreport_until(A, B, until);
    world.seconds_later(1);
    assert!(!fill(&mut world));
    assert!(dropped(world.router(A), DropReason::Unreachable) > 0);
}

#[test]
fn a_link_begins_with_the_number_of_the_next_message() {
    let mut world = World::new(&Plan::ordered());
    world.mesh.input(A, Input::LinkAccepted(Instance(B)));
    let publishers = Vec::new();
    let message = Carried::PubSub(Message::Pause {
        publishers,
        is_full: false,
    });
    let take = |it: &mut Core, now| it.handle_message(Instance(B), message, now);
    assert_eq!(world.mesh.at(A, take), Err(BadMessage::Unnumbered));
}

#[test]
fn a_subscription_is_not_ready_until_all_live_members_know_it() {
    let mut world = World::new(&Plan::ordered());
    let index = world.open_subscriber(B);
    let until = world.mesh.now + Duration::from_secs(10);
    world.mesh.cut_off(B, &[C], until);
    world.subscribe(index, "");
    world.seconds_later(8);
    assert!(!world.subscribers[index].prefixes[""]);
    world.seconds_later(4);
    assert!(world.subscribers[index].prefixes[""]);
    world.publish_everything();
    assert!(world.run_until_idle());
    assert_eq!(world.missing(B), 0);
}

#[test]
fn a_subscription_does_not_wait_for_an_ended_process() {
    let mut world = World::new(&Plan::ordered());
    world.crash(C);
    let index = world.open_subscriber(B);
    world.subscribe(index, "");
    world.seconds_later(2);
    assert!(world.subscribers[index].prefixes[""]);
}
