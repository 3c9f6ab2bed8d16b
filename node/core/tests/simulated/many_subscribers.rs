//! Many subscribers at one node. Those that do not read must not affect the others, or exceed the
//! common memory limit.

use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use zmesh_core::core::Sessions;
use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Output;
use zmesh_core::pubsub::{Limits, Router};
use zmesh_core::settings::{QueueConfig, QueuePolicy};

use crate::mesh::Mesh;
use crate::support;
use crate::support::{FRAMES, span};

const PUBLISHER: ClientId = ClientId(1000);

/// A single node with subscribers. Their ids begin at the first one.
struct Node {
    router: Router,
    sessions: Sessions,
    now: Time,
    closed: Vec<ClientId>,
}

impl Node {
    /// A node with subscribers to these prefixes.
    fn new(queue: QueueConfig, queue_budget: usize, prefixes: &[String]) -> Self {
        zmesh_core::invariants::enable();
        let limits = Limits {
            frames: FRAMES,
            connection_budget: 1 << 30,
            node_budget: 1 << 30,
            subscriptions: 10,
            queue,
            queue_budget,
        };
        let now = Time::ZERO;
        let mut router = Router::new(Instance(7), limits, now);
        router.handle_client_opened(PUBLISHER);
        for (number, prefix) in prefixes.iter().enumerate() {
            let client = ClientId(number as u32);
            router.handle_client_opened(client);
            let taken = router.handle_subscribe(client, prefix.as_bytes(), now);
            taken.expect("one subscription is not too many");
        }
        Self {
            router,
            sessions: Sessions::new(limits.node_budget),
            now,
            closed: Vec::new(),
        }
    }

    /// Publishes a message after a short time. The buffer contains its topic.
    fn publish(&mut self, message: &Bytes) {
        self.now += Duration::from_millis(1);
        self.router.handle_publish(
            &mut self.sessions,
            PUBLISHER,
            message,
            &[span(message)],
            self.now,
        );
        self.take_outputs();
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        self.router.handle_timeout(&mut self.sessions, self.now);
        self.take_outputs();
    }

    fn take_outputs(&mut self) {
        while let Some(output) = self.router.poll_output() {
            if let Output::CloseClient(client) = output {
                self.closed.push(client);
            }
        }
    }

    /// Reads all messages for a client. Returns their number.
    fn read(&mut self, client: ClientId) -> u32 {
        let next = || self.router.take_segment(client, self.now);
        std::iter::from_fn(next).map(|it| it.messages).sum()
    }

    fn dropped(&self, client: ClientId) -> u64 {
        let stats = self.router.client_stats(client);
        stats.map_or(0, |stats| stats.dropped_messages)
    }
}

fn message(topic: &str, bytes: usize) -> Bytes {
    support::message(&[topic.as_bytes(), &vec![b'.'; bytes]])
}

#[test]
fn a_message_in_several_queues_counts_once() {
    let queue = QueueConfig {
        bytes: 64 << 20,
        policy: QueuePolicy::DropNewest,
    };
    // Twenty subscribers that do not read, and one that reads immediately.
    let mut node = Node::new(queue, 1 << 30, &vec!["feed".into(); 21]);
    let message = message("feed", 1_000_000);
    for _ in 0..100 {
        node.publish(&message);
        assert_eq!(node.read(ClientId(20)), 1);
    }
    let stats = node.router.stats();
    assert!(stats.queued_bytes >= 20 * queue.bytes);
    assert!(stats.queue_memory_bytes < queue.bytes + (2 << 20));
}

#[test]
fn a_subscriber_with_the_policy_disconnect_is_disconnected_when_memory_runs_out() {
    let queue = QueueConfig {
        bytes: 1 << 20,
        policy: QueuePolicy::Disconnect,
    };
    let prefixes = ["a", "b"].map(String::from);
    let mut node = Node::new(queue, 100 << 10, &prefixes);
    let (idle, busy) = (ClientId(0), ClientId(1));
    for _ in 0..50 {
        node.publish(&message("a", 1000));
    }
    for _ in 0..100 {
        node.publish(&message("b", 1000));
        assert_eq!(node.read(busy), 1);
    }
    assert_eq!(node.closed, []);
    for _ in 0..60 {
        node.publish(&message("a", 1000));
    }
    assert_eq!(node.closed, [idle]);
    assert_eq!(node.read(idle), 0, "it sees no gap");
    node.router.handle_client_closed(idle, node.now);
    let stats = node.router.stats();
    let dropped: u64 = stats.dropped.iter().sum();
    assert_eq!(stats.matched_messages, stats.delivered_messages + dropped);
}

/// Subscribers take one message of 1 MB each and stop. Returns those that are disconnected.
fn closed_after_stalls(policy: QueuePolicy, topics: &[&str]) -> Vec<u32> {
    let bytes = 64 << 20;
    let prefixes: Vec<String> = topics.iter().map(ToString::to_string).collect();
    let mut node = Node::new(QueueConfig { bytes, policy }, 2_500_000, &prefixes);
    for (number, topic) in topics.iter().enumerate() {
        if !topics[..number].contains(topic) {
            node.publish(&message(topic, 1_000_000));
        }
        let client = ClientId(number as u32);
        assert!(node.router.take_segment(client, node.now).is_some());
    }
    node.wait(Duration::from_secs(2));
    assert_eq!(node.closed, [], "they may only be slow");
    node.wait(Duration::from_secs(2));
    node.closed.iter().map(|it| it.0).collect()
}

#[test]
fn subscribers_that_stall_in_large_messages_are_disconnected_beyond_the_budget() {
    let policy = QueuePolicy::DropNewest;
    assert_eq!(closed_after_stalls(policy, &["a", "b", "c", "d"]), [1, 0]);
    assert_eq!(closed_after_stalls(policy, &["a", "a", "b", "b"]), [0; 0]);
    let never = closed_after_stalls(QueuePolicy::Block, &["a", "b", "c", "d"]);
    assert_eq!(never, [0; 0]);
}

#[test]
fn a_smaller_budget_applies_immediately() {
    let queue = QueueConfig::default();
    let mut node = Node::new(queue, 1 << 30, &["a".into()]);
    (0..100).for_each(|_| node.publish(&message("a", 1000)));
    let before = node.router.stats().queue_memory_bytes;
    node.router.handle_queue_budget(50_000, node.now);
    let after = node.router.stats().queue_memory_bytes;
    assert!(before > 100_000 && after <= 50_000 && after > 0);
}

#[test]
fn a_publisher_waits_until_all_full_queues_have_room() {
    let queue = QueueConfig {
        bytes: 100,
        policy: QueuePolicy::Block,
    };
    let mut node = Node::new(queue, 1 << 30, &["a", "a"].map(String::from));
    (0..3).for_each(|_| node.publish(&message("a", 60)));
    node.read(ClientId(0));
    assert!(!node.router.may_read(PUBLISHER));
    node.read(ClientId(1));
    assert!(node.router.may_read(PUBLISHER));
}

/// Which subscribers read, and the messages that are published between two reads. Each subscriber
/// has its own letter, which is the topic of some messages.
fn course() -> impl Strategy<Value = (Vec<bool>, Vec<Vec<(usize, usize)>>)> {
    let messages = prop::collection::vec((0..20usize, 0..100usize), 0..5);
    let reads = prop::collection::vec(prop::bool::weighted(0.2), 20);
    (reads, prop::collection::vec(messages, 50..150))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_subscriber_that_keeps_reading_gets_everything_whatever_the_others_do(
        (reads, turns) in course(),
        policy in prop::sample::select(vec![QueuePolicy::DropNewest, QueuePolicy::DropOldest]),
    ) {
        const BUDGET: usize = 20_000;
        // Every second subscriber subscribes to all topics.
        let topic = |number: usize| char::from(b'a' + number as u8).to_string();
        let prefix = |number: usize| match number % 2 {
            0 => topic(number),
            _ => String::new(),
        };
        let prefixes: Vec<String> = (0..reads.len()).map(prefix).collect();
        let queue = QueueConfig { bytes: 5000, policy };
        let mut node = Node::new(queue, BUDGET, &prefixes);
        for messages in turns {
            for (number, bytes) in messages {
                node.publish(&message(&topic(number), bytes));
                prop_assert!(node.router.stats().queue_memory_bytes <= BUDGET);
            }
            for number in (0..reads.len()).filter(|number| reads[*number]) {
                let client = ClientId(number as u32);
                node.read(client);
                prop_assert_eq!(node.dropped(client), 0);
            }
        }
    }
}

#[test]
fn a_full_queue_drops_no_confirmation_of_a_subscription() {
    for policy in [QueuePolicy::DropNewest, QueuePolicy::DropOldest] {
        let (mut limits, client) = (support::wide_limits(), ClientId(1));
        limits.router.queue = QueueConfig { bytes: 200, policy };
        let mut mesh = Mesh::of_seed(0, 1, move |me| Core::new(me, limits, Time::ZERO));
        mesh.input(1, Input::Joined);
        mesh.open(1, client, ClientKind::Subscriber);
        mesh.open(1, PUBLISHER, ClientKind::Publisher);
        for prefix in ["$zmesh.ready", "A", "B"] {
            mesh.subscribe(1, client, prefix.as_bytes());
            mesh.pass(Time::from_secs(1));
            (0..20).for_each(|_| mesh.send_frames(1, PUBLISHER, &[b"A"]));
        }
        let messages = mesh.read(1, client);
        let is_ready = messages
            .iter()
            .any(|it| *it == [&b"$zmesh.ready"[..], b"B"]);
        assert!(is_ready && messages.len() < 10, "{policy:?}: {messages:?}");
    }
}
