//! Measures the cores of two nodes without sockets: `cargo bench -p zmesh-node`.
//!
//! One node reads a message and encodes it. The other one decodes it and delivers it to its
//! clients. The groups `publish` and `request` measure both nodes, `match` only the first, and
//! `deliver` only the second. To compare two versions of the code, use `--save-baseline` and
//! `--baseline`.

use std::collections::{HashMap, HashSet};
use std::hint::black_box;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use zmesh_core::core::{ClientKind, ClientMessages, Core, Input, Limits, Turn};
use zmesh_core::mesh::{ClientId, Instance, Peer, Ring, Time, Topology};
use zmesh_core::settings::{QueueConfig, QueuePolicy};
use zmesh_core::wire::{self, Carried};
use zmesh_core::{pubsub, queues, services};
use zmesh_partition::{Member, Table};
use zmesh_zmtp::frames::{FrameError, FrameLimits, Item, WIDEST, item_at, message};
use zmesh_zmtp::intake::{Intake, Scanned};

/// Number of messages that a node reads at once.
const BATCH: usize = 500;

/// The client that publishes or sends requests, at the first node.
const SENDER: ClientId = ClientId(1);

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 1 << 20,
    frames: 16,
};

/// Two nodes that are linked.
struct Pair {
    nodes: [Core; 2],
    now: Time,
}

/// The time that each node took for one batch.
struct Spent {
    origin: Duration,
    receiver: Duration,
}

fn instance(node: usize) -> Instance {
    Instance(node as u64 + 1)
}

fn topology(node: usize) -> Topology {
    let id = |node: usize| [node as u8; 16];
    let members = [0, 1].map(|node| Member {
        id: id(node),
        weight: 1,
    });
    let instances: HashMap<_, _> = [0, 1].map(|node| (id(node), instance(node))).into();
    Topology {
        record: Bytes::new(),
        peers: vec![Peer {
            instance: instance(1 - node),
            record: Bytes::new(),
        }],
        dead: HashSet::new(),
        left: HashSet::new(),
        ring: Arc::new(Ring::new(Table::new(&members), instances)),
    }
}

/// Encodes and decodes a message, as on a link.
fn arrived(message: &Carried) -> Carried {
    let mut bytes = BytesMut::new();
    wire::encode_carried(message, |slice| bytes.extend_from_slice(&slice));
    let chunk = bytes.freeze();
    match item_at(&chunk, 0, WIDEST) {
        Ok(Item::Message(span)) => wire::decode(&chunk, &span).expect("a peer has encoded it"),
        other => panic!("{other:?}"),
    }
}

impl Pair {
    fn new() -> Self {
        let queue = QueueConfig {
            bytes: 64 << 20,
            policy: QueuePolicy::DropNewest,
        };
        let limits = Limits {
            router: pubsub::Limits {
                frames: WIDEST,
                connection_budget: 64 << 20,
                node_budget: 1 << 30,
                subscriptions: 1 << 20,
                queue,
                queue_budget: 1 << 30,
            },
            queues: queues::Limits::default(),
            services: services::Limits::default(),
        };
        let now = Time::ZERO;
        let mut pair = Self {
            nodes: [0, 1].map(|node| Core::new(instance(node), limits, now)),
            now,
        };
        for node in [0, 1] {
            pair.input(node, Input::Topology(topology(node)));
        }
        for node in [0, 1] {
            pair.input(node, Input::LinkAccepted(instance(1 - node)));
            pair.input(node, Input::LinkUp(instance(1 - node)));
        }
        pair.exchange();
        for node in [0, 1] {
            pair.input(node, Input::Joined);
        }
        pair.exchange();
        pair
    }

    fn input(&mut self, node: usize, input: Input<'_>) {
        self.nodes[node].handle(input, self.now);
    }

    /// Exchanges all messages that wait for the links.
    fn exchange(&mut self) {
        let mut any = true;
        while any {
            any = false;
            for (from, to) in [(0, 1), (1, 0)] {
                let mut turn = Turn::default();
                while let Some(message) = self.nodes[from].take_message(instance(to), &mut turn) {
                    let taken =
                        self.nodes[to].handle_message(instance(from), arrived(&message), self.now);
                    taken.expect("a peer has sent it");
                    any = true;
                }
                while let Some(reply) = self.nodes[to].take_reply(instance(from)) {
                    let taken =
                        self.nodes[from].handle_reply(instance(to), arrived(&reply), self.now);
                    taken.expect("a peer has sent it");
                    any = true;
                }
            }
            for node in &mut self.nodes {
                while node.poll_output().is_some() {}
            }
        }
    }

    /// Passes the messages in a buffer from a client to its node.
    fn send(&mut self, node: usize, client: ClientId, buffer: &[u8]) {
        let (mut intake, mut scanned) = (Intake::default(), Scanned::default());
        let read = intake.scan::<FrameError>(BytesMut::from(buffer), LIMITS, &mut scanned, |_| {
            ControlFlow::Continue(())
        });
        read.expect("whole messages");
        let messages = ClientMessages {
            identity: b"client",
            chunk: &scanned.chunk,
            spans: &scanned.spans,
        };
        self.input(node, Input::ClientSent(client, messages));
    }

    /// Reads all messages for a client. Returns their size in bytes.
    fn read(&mut self, node: usize, client: ClientId) -> usize {
        let segments = std::iter::from_fn(|| self.nodes[node].take_segment(client, self.now));
        segments
            .map(|segment| black_box(segment.bytes()).len())
            .sum()
    }

    /// Two nodes with a publisher at the first, and these subscriptions at the second.
    fn subscribed(subscriptions: impl Iterator<Item = (ClientId, String)>) -> Self {
        let mut pair = Self::new();
        pair.input(0, Input::ClientOpened(SENDER, ClientKind::Publisher));
        let mut opened = HashSet::new();
        for (client, prefix) in subscriptions {
            if opened.insert(client) {
                pair.input(1, Input::ClientOpened(client, ClientKind::Subscriber));
            }
            let taken = pair.nodes[1].subscribe(client, prefix.as_bytes(), pair.now);
            taken.expect("there is room for subscriptions");
        }
        pair.exchange();
        pair
    }

    /// Publishes a buffer that each of these subscribers gets completely. Returns the time that
    /// each node took, without the encoding and decoding between them.
    fn forward(&mut self, buffer: &[u8], subscribers: u32) -> Spent {
        let start = Instant::now();
        self.send(0, SENDER, buffer);
        let mut turn = Turn::default();
        let take = || self.nodes[0].take_message(instance(1), &mut turn);
        let sent: Vec<Rc<Carried>> = std::iter::from_fn(take).collect();
        let origin = start.elapsed();

        let messages: Vec<Carried> = sent.iter().map(|message| arrived(message)).collect();
        let start = Instant::now();
        for message in messages {
            let taken = self.nodes[1].handle_message(instance(0), message, self.now);
            taken.expect("a peer has sent it");
        }
        let read: usize = (1..=subscribers).map(|it| self.read(1, ClientId(it))).sum();
        let receiver = start.elapsed();

        assert_eq!(read, buffer.len() * subscribers as usize);
        self.exchange();
        self.pass(Duration::from_millis(1));
        Spent { origin, receiver }
    }

    /// Simulates this period, with all timers.
    fn pass(&mut self, time: Time) {
        self.now += time;
        for node in [0, 1] {
            if self.nodes[node].next_deadline() <= self.now {
                self.input(node, Input::Timeout);
            }
        }
    }
}

/// Messages of 16 bytes on this number of topics.
fn published(topics: usize) -> Vec<u8> {
    let topics = (0..BATCH).map(|number| format!("topic.{:03}", number % topics));
    topics
        .flat_map(|topic| message(&[topic.as_bytes(), &[0; 16]]))
        .collect()
}

fn publishing(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("publish");
    group.throughput(Throughput::Elements(BATCH as u64));
    let all = |count: u32| -> Vec<(u32, String)> {
        (0..count).map(|it| (it, "topic.".to_string())).collect()
    };
    let each = |count: u32| {
        (0..count)
            .map(|it| (it, format!("topic.{it:03}")))
            .collect()
    };
    let loads = [
        ("1 topic", 1, all(1)),
        ("500 topics", 500, all(1)),
        ("16 subscribers", 1, all(16)),
        ("500 subscribers with one topic each", 500, each(500)),
    ];
    for (name, topics, subscriptions) in loads {
        let mut pair = Pair::new();
        pair.input(0, Input::ClientOpened(SENDER, ClientKind::Publisher));
        for (client, prefix) in &subscriptions {
            let client = ClientId(*client + 1);
            pair.input(1, Input::ClientOpened(client, ClientKind::Subscriber));
            let taken = pair.nodes[1].subscribe(client, prefix.as_bytes(), pair.now);
            taken.expect("there is room for subscriptions");
        }
        pair.exchange();
        let buffer = published(topics);
        let wanted_by = if topics == subscriptions.len() {
            1
        } else {
            subscriptions.len()
        };
        let expected = buffer.len() * wanted_by;
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                pair.send(0, SENDER, &buffer);
                pair.exchange();
                let clients = 1..=subscriptions.len() as u32;
                let read: usize = clients.map(|it| pair.read(1, ClientId(it))).sum();
                assert_eq!(read, expected);
                pair.pass(Duration::from_millis(1));
            });
        });
    }
}

fn requests(criterion: &mut Criterion) {
    const WORKER: ClientId = ClientId(2);
    let mut pair = Pair::new();
    pair.input(0, Input::ClientOpened(SENDER, ClientKind::Dealer));
    pair.input(1, Input::ClientOpened(WORKER, ClientKind::Dealer));
    let serve = message(&["$zmesh.serve", "upper", "10000"]);
    pair.send(1, WORKER, &serve);
    pair.exchange();
    let asked = message(&[&b"upper"[..], &[0; 16]]).repeat(BATCH);
    let mut group = criterion.benchmark_group("request");
    group.throughput(Throughput::Elements(BATCH as u64));
    group.bench_function("worker at the other node", |bencher| {
        bencher.iter(|| {
            pair.send(0, SENDER, &asked);
            pair.exchange();
            let mut answers = Vec::new();
            while let Some(requests) = pair.nodes[1].take_segment(WORKER, pair.now) {
                // A request consists of its id and its body, which is also the reply.
                answers.extend_from_slice(requests.bytes());
            }
            pair.send(1, WORKER, &answers);
            pair.exchange();
            assert_eq!(pair.read(0, SENDER), BATCH * 18);
            pair.pass(Duration::from_millis(1));
        });
    });
}

/// The origin alone: it reads a batch, matches each topic, and makes the message for the link.
fn matching(criterion: &mut Criterion) {
    const PREFIXES: usize = 10_000;
    let prefix = |number: usize| format!("topic.{:04}.", number % PREFIXES);
    let topic = |number: usize| format!("{}{number:012}", prefix(number));
    let mut group = criterion.benchmark_group("match");
    group.throughput(Throughput::Elements(BATCH as u64));
    // The first load repeats the topics of one batch. The second never repeats a topic.
    for (name, topics) in [("cache hit", BATCH), ("cache miss", usize::MAX)] {
        // The key of the cache is only as long as the longest prefix, so one is a whole topic.
        let prefixes = (0..PREFIXES).map(prefix).chain([topic(0)]);
        let mut pair = Pair::subscribed(prefixes.map(|prefix| (ClientId(1), prefix)));
        let mut numbers = (0..topics).cycle();
        let mut forward = || {
            let topics = numbers.by_ref().take(BATCH).map(topic);
            let messages = topics.flat_map(|topic| message(&[topic.as_bytes(), &[0; 16]]));
            pair.forward(&messages.collect::<Vec<u8>>(), 1).origin
        };
        group.bench_function(format!("{PREFIXES} prefixes, {name}"), |bencher| {
            bencher.iter_custom(|batches| (0..batches).map(|_| forward()).sum());
        });
    }
}

/// The receiver alone: it puts a batch into the queues of its subscribers, which read it.
fn delivering(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("deliver");
    group.throughput(Throughput::Elements(BATCH as u64));
    let buffer = published(1);
    for (name, subscribers) in [("1 subscriber", 1), ("16 subscribers", 16)] {
        let subscriptions = (1..=subscribers).map(|it| (ClientId(it), "topic.".to_string()));
        let mut pair = Pair::subscribed(subscriptions);
        let mut forward = || pair.forward(&buffer, subscribers).receiver;
        group.bench_function(name, |bencher| {
            bencher.iter_custom(|batches| (0..batches).map(|_| forward()).sum());
        });
    }
}

criterion_group! {
    name = benches;
    config = Criterion::default()
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2));
    targets = publishing, requests, matching, delivering
}
criterion_main!(benches);
