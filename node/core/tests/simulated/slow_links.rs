//! A node behind a slow link is treated like a slow subscriber.

use rand::RngExt;
use zmesh_core::core::{ClientKind, Core, Input, Rules};
use zmesh_core::mesh::{ClientId, Time};
use zmesh_core::output::Output;
use zmesh_core::pubsub::DropReason;
use zmesh_core::settings::{QueueConfig, QueuePolicy, TopicOrder, TopicRule};

use crate::each_seed;
use crate::mesh::Mesh;
use crate::support::{plain_rules, wide_limits};

const HERE: u64 = 1;
const FAR: u64 = 2;
const PUBLISHER: ClientId = ClientId(1);
const SUBSCRIBER: ClientId = ClientId(2);
const PUSHER: ClientId = ClientId(3);
const WORKER: ClientId = ClientId(4);

/// What the link carries in a tick. The publisher wants to send four times as much.
const LINK_BYTES: isize = 50_000;
const MESSAGES: u32 = 20;

#[derive(Clone, Copy)]
struct Plan {
    policy: QueuePolicy,
    order: TopicOrder,
    is_lossy: bool,
    has_near_subscriber: bool,
    busy: Option<u64>,
}

const PLAN: Plan = Plan {
    policy: QueuePolicy::DropNewest,
    order: TopicOrder::Publisher,
    is_lossy: true,
    has_near_subscriber: true,
    busy: None,
};

struct Run {
    mesh: Mesh<Core>,
    credit: isize,
    sent: u64,
    /// The next message of the subscribers at both nodes, and how many the far one has missed.
    next: [u64; 2],
    missed: u64,
    /// The ticks in which the publisher had to wait.
    waits: u32,
}

fn number(frame: &[u8]) -> u64 {
    String::from_utf8_lossy(frame).parse().unwrap()
}

impl Run {
    fn start(seed: u64, plan: Plan) -> Self {
        let mut limits = wide_limits();
        limits.router.connection_budget = 512 << 10;
        limits.router.node_budget = 32 << 20;
        limits.router.queue_budget = 32 << 20;
        let mut mesh = Mesh::of_seed(seed, 2, move |me| Core::new(me, limits, Time::ZERO));
        mesh.accept_links();
        let (order, bytes, policy) = (plan.order, 2 << 20, plan.policy);
        let topics = [TopicRule {
            order,
            ..TopicRule::new("A")
        }];
        for node in [HERE, FAR] {
            let rules = Rules {
                queue: QueueConfig { bytes, policy },
                topics: &topics,
                ..plain_rules(&limits)
            };
            mesh.input(node, Input::Rules(rules));
            mesh.input(node, Input::Joined);
            mesh.input(node, Input::Busy(plan.busy == Some(node)));
            mesh.open(node, SUBSCRIBER, ClientKind::Subscriber);
            if node == FAR || plan.has_near_subscriber {
                mesh.subscribe(node, SUBSCRIBER, b"$zmesh.dropped");
                mesh.subscribe(node, SUBSCRIBER, b"A");
            }
        }
        mesh.open(HERE, PUBLISHER, ClientKind::Publisher);
        if plan.is_lossy {
            mesh.input(HERE, Input::ClientLossy(PUBLISHER));
        }
        mesh.pass(Time::from_secs(3));
        mesh.separated.insert((HERE, FAR));
        Self {
            mesh,
            credit: 0,
            sent: 0,
            next: [0; 2],
            missed: 0,
            waits: 0,
        }
    }

    /// Publishes for this many ticks, as far as the node reads.
    fn publish(&mut self, ticks: u32) {
        for _ in 0..ticks {
            for _ in 0..MESSAGES {
                if !self.mesh.at(HERE, |it, _| it.may_read(PUBLISHER)) {
                    self.waits += 1;
                    break;
                }
                let size = self.mesh.rng.random_range(0..20_000);
                let body = self.sent.to_string();
                let frames = [b"A", body.as_bytes(), &[0; 20_000][..size]];
                self.mesh.send_frames(HERE, PUBLISHER, &frames);
                self.sent += 1;
            }
            self.step();
        }
    }

    fn step(&mut self) {
        self.credit += LINK_BYTES;
        self.mesh.trickle((HERE, FAR), &mut self.credit);
        self.mesh.pass(self.mesh.tick);
        for (node, next) in [HERE, FAR].into_iter().zip(&mut self.next) {
            for message in self.mesh.read(node, SUBSCRIBER) {
                if message[0] == b"A" {
                    assert_eq!(number(&message[1]), *next, "at node {node}");
                    *next += 1;
                } else {
                    assert_eq!(node, FAR);
                    *next += number(&message[1]);
                    self.missed += number(&message[1]);
                }
            }
        }
    }

    /// Lets the link catch up. Returns the number of messages that were dropped for it.
    fn finish(&mut self) -> u64 {
        (0..100).for_each(|_| self.step());
        let stats = self.mesh.nodes[&HERE].router().stats();
        assert_eq!((stats.unaccounted(), self.next[1]), ([0; 3], self.sent));
        assert_eq!(stats.dropped[DropReason::SlowLink as usize], self.missed);
        self.missed
    }
}

#[test]
fn only_the_far_subscriber_misses_messages_and_each_gap_is_reported() {
    each_seed(|seed| {
        let plan = Plan {
            policy: [QueuePolicy::DropNewest, QueuePolicy::DropOldest][seed as usize % 2],
            ..PLAN
        };
        let mut run = Run::start(seed, plan);
        run.publish(30);
        run.waits = 0;
        run.publish(20);
        if seed % 3 == 0 {
            run.mesh.link(HERE, FAR);
        }
        run.publish(20);
        assert_eq!((run.waits, run.next[0]), (0, run.sent));
        assert!(run.finish() > 0);
    });
}

#[test]
fn a_record_for_an_owner_is_never_dropped() {
    let order = TopicOrder::Topic;
    let mut run = Run::start(0, Plan { order, ..PLAN });
    run.publish(100);
    run.finish();
    assert_eq!(run.next[0], run.sent);
}

#[test]
fn a_publisher_waits_if_that_was_asked_for_harms_nobody_or_a_node_is_busy() {
    let plan = |change: fn(&mut Plan)| {
        let mut plan = PLAN;
        change(&mut plan);
        plan
    };
    for plan in [
        plan(|it| it.policy = QueuePolicy::Block),
        plan(|it| it.is_lossy = false),
        plan(|it| it.has_near_subscriber = false),
        plan(|it| it.busy = Some(HERE)),
        plan(|it| it.busy = Some(FAR)),
    ] {
        let mut run = Run::start(0, plan);
        run.publish(100);
        assert!(run.waits > 50);
        assert_eq!(run.finish(), 0);
    }
}

#[test]
fn the_policy_disconnect_closes_only_the_far_subscriber() {
    let policy = QueuePolicy::Disconnect;
    let mut run = Run::start(0, Plan { policy, ..PLAN });
    run.publish(100);
    let outputs = run.mesh.outputs.iter();
    let closed = outputs.filter(|it| matches!(it.1, Output::CloseClient(SUBSCRIBER)));
    assert_eq!(closed.map(|it| it.0).collect::<Vec<u64>>(), [FAR]);
}

#[test]
fn tasks_cross_a_slow_link_while_messages_are_dropped() {
    let mut run = Run::start(0, PLAN);
    run.mesh.open(HERE, PUSHER, ClientKind::Pusher);
    run.mesh
        .open(FAR, WORKER, ClientKind::Puller("jobs".into()));
    for _ in 0..50 {
        run.mesh.send_frames(HERE, PUSHER, &[b"jobs", b"task"]);
        run.publish(2);
    }
    assert!(run.finish() > 0);
    assert_eq!(run.mesh.read(FAR, WORKER).len(), 50);
}
