//! Clients of one node, compared with a model. Their data arrives in arbitrary pieces. Each
//! subscriber must get the matching messages unchanged and in order, and missing ones must be
//! counted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::time::Duration;

use zmesh_core::core::Sessions;
use zmesh_core::mesh::ClientId;
use zmesh_core::names::is_reserved;
use zmesh_core::output::Output;
use zmesh_core::pubsub::Router;
use zmesh_node::clients::request::Request;
use zmesh_node::config::QueuePolicy;
use zmesh_node::zmtp::frames::{FrameError, Item, Span, item_at, put_command, put_header};
use zmesh_node::zmtp::intake::{Arena, Intake, Read, Scanned};

use super::router::{FRAMES, START, conserves, drain, is_empty, roomy, small};
use super::script::Script;
use super::topics::{PREFIXES, TOPICS, put_message};
use super::zmtp_frames::frames;

/// Maximum number of steps. Longer scripts find nothing new.
const STEPS: usize = 150;

/// Number of clients. The first ones subscribe, the others publish.
const CLIENTS: usize = 4;
const SUBSCRIBERS: usize = 2;

/// The prefix of system topics.
const OWN: &[u8] = b"$zmesh.";
const DROPPED: &[u8] = b"$zmesh.dropped";

/// A client with its connection, and the messages that it must get.
struct Client {
    intake: Intake,
    scanned: Scanned,
    /// Sent bytes that the node has not read yet.
    sent: Vec<u8>,
    prefixes: BTreeSet<Vec<u8>>,
    expected: VecDeque<Vec<u8>>,
    /// Number of messages that it missed.
    missed: u64,
    /// Number of missing messages that it was notified of, if it subscribed to these notices from
    /// the beginning.
    notified: Option<u64>,
    has_subscribed: bool,
}

struct Run {
    router: Router,
    sessions: Sessions,
    now: Duration,
    arena: Arena,
    clients: BTreeMap<ClientId, Client>,
    /// The current client at each index. Ids are never used again.
    slots: [ClientId; CLIENTS],
    /// Whether all queues are large enough, so that no message may be missing.
    roomy: bool,
}

/// Runs a script.
pub fn run(bytes: &[u8]) {
    let mut script = Script::new(bytes);
    let policies = QueuePolicy::ALL.map(|(_, policy)| policy);
    let roomy_one = script.flag();
    let mut run = Run {
        router: if roomy_one {
            roomy()
        } else {
            small(script.pick(&policies))
        },
        sessions: Sessions::new(usize::MAX),
        now: START,
        arena: Arena::default(),
        clients: BTreeMap::new(),
        slots: [1, 2, 3, 4].map(ClientId),
        roomy: roomy_one,
    };
    for _ in 0..STEPS {
        if script.is_over() {
            break;
        }
        run.step(&mut script);
        run.settle();
        conserves(&run.router, run.slots.iter());
    }
    run.end();
}

impl Run {
    fn step(&mut self, script: &mut Script) {
        let what = script.byte();
        let client = script.pick(&self.slots);
        match what {
            0..=199 => {
                let bytes = next_bytes(script, what);
                self.client(client).sent.extend(bytes);
                let piece = usize::from(script.byte());
                self.read(client, if piece < 200 { usize::MAX } else { piece - 199 });
            }
            200..=229 => drop(self.write(client)),
            230..=239 => self.close(client),
            240..=247 => {
                self.now = (self.now + Duration::from_millis(250)).max(self.router.next_deadline());
                self.router.handle_timeout(&mut self.sessions, self.now);
            }
            248..=255 => self.read(client, usize::MAX),
        }
    }

    /// The client with this id. It connects again if necessary.
    fn client(&mut self, id: ClientId) -> &mut Client {
        let router = &mut self.router;
        self.clients.entry(id).or_insert_with(|| {
            router.handle_client_opened(id);
            Client::new()
        })
    }

    /// Reads up to this number of bytes, like a session of the node.
    fn read(&mut self, id: ClientId, most: usize) {
        let Self { arena, router, .. } = self;
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        if client.sent.is_empty() || is_publisher(id) && !router.may_read(id) {
            return;
        }
        let Client { intake, sent, .. } = client;
        let read = intake.read(arena, |buffer| {
            let count = (buffer.capacity() - buffer.len()).min(sent.len()).min(most);
            buffer.extend_from_slice(&sent[..count]);
            sent.drain(..count);
            Ok(count)
        });
        if let Read::Data(data) = read.expect("reading from memory does not fail") {
            let mut requests = Vec::new();
            let Client {
                intake, scanned, ..
            } = client;
            let scanned = intake.scan::<FrameError>(data, FRAMES, scanned, |body| {
                requests.extend(Request::of_command(body));
                ControlFlow::Continue(())
            });
            let taken = scanned.is_ok() && self.take(id, requests);
            if !taken {
                self.close(id);
            }
        }
    }

    /// Handles the requests of a client. Returns `false` if the client must be disconnected.
    fn take(&mut self, id: ClientId, mut requests: Vec<Request>) -> bool {
        let Scanned { spans, chunk, .. } = std::mem::take(&mut self.client(id).scanned);
        if !is_publisher(id) {
            let asked = spans.iter().map(|span| Request::of_message(&chunk, span));
            requests.extend(asked.flatten());
        }
        for request in requests {
            if !self.obey(id, request) {
                return false;
            }
        }
        if is_publisher(id) {
            self.expect(&chunk, &spans);
            self.router
                .handle_publish(&mut self.sessions, id, &chunk, &spans, self.now);
        }
        true
    }

    fn obey(&mut self, id: ClientId, request: Request) -> bool {
        let now = self.now;
        match request {
            Request::Subscribe(prefix) => {
                let taken = self.router.handle_subscribe(id, &prefix, now).is_ok();
                if taken {
                    self.client(id).subscribed(prefix);
                }
                return taken;
            }
            Request::Cancel(prefix) => {
                self.router.handle_unsubscribe(id, &prefix);
                let client = self.client(id);
                if client.prefixes.remove(&prefix) {
                    client.notified = None;
                }
            }
            Request::Ping(_) => {}
        }
        true
    }

    /// Notes which clients must get these messages.
    fn expect(&mut self, chunk: &[u8], spans: &[Span]) {
        for span in spans {
            let topic = span.topic(chunk);
            if is_reserved(topic) {
                continue;
            }
            for client in self.clients.values_mut() {
                if client
                    .prefixes
                    .iter()
                    .any(|prefix| topic.starts_with(prefix))
                {
                    client.expected.push_back(chunk[span.range()].to_vec());
                }
            }
        }
    }

    /// Delivers a segment of the queue to a client. Returns `false` if the queue is empty.
    fn write(&mut self, id: ClientId) -> bool {
        let Some(segment) = self.router.take_segment(id, self.now) else {
            return false;
        };
        let roomy = self.roomy;
        let client = self.client(id);
        let (mut at, mut messages) = (0, 0);
        while at < segment.bytes.len() {
            let Ok(Item::Message(span)) = item_at(&segment.bytes, at, FRAMES) else {
                panic!("not whole messages: {:?}", segment.bytes);
            };
            at = span.end as usize;
            messages += 1;
            let message = &segment.bytes[span.range()];
            if span.topic(&segment.bytes).starts_with(OWN) {
                client.handle_notice(message);
            } else {
                client.got(message, roomy);
            }
        }
        assert_eq!(messages, segment.messages);
        true
    }

    fn close(&mut self, id: ClientId) {
        if self.clients.remove(&id).is_some() {
            self.slots[slot(id)] = ClientId(id.0 + CLIENTS as u32);
            self.router.handle_client_closed(id, self.now);
        }
    }

    fn settle(&mut self) {
        let mut closing = Vec::new();
        drain(&mut self.router, |output| {
            if let Output::CloseClient(client) = output {
                closing.push(client);
            }
        });
        closing.into_iter().for_each(|client| self.close(client));
        drain(&mut self.router, drop);
    }

    /// Lets all clients read everything and disconnect.
    fn end(&mut self) {
        for id in self.slots {
            while self.write(id) {
                self.settle();
            }
            if let Some(client) = self.clients.get_mut(&id) {
                let stats = self.router.client_stats(id).expect("it is connected");
                client.missed += client.expected.len() as u64;
                // Notices of ready subscriptions can be dropped, too.
                assert!(client.missed <= stats.dropped_messages, "{stats:?}");
                let notified = client.notified.unwrap_or(stats.dropped_messages);
                assert_eq!(
                    notified, stats.dropped_messages,
                    "it was notified of each drop: {stats:?}"
                );
                assert!(client.missed == 0 || !self.roomy);
            }
            self.close(id);
            self.settle();
        }
        conserves(&self.router, self.slots.iter());
        is_empty(&self.router, &self.sessions);
    }
}

impl Client {
    fn new() -> Self {
        Self {
            intake: Intake::lenient(),
            scanned: Scanned::default(),
            sent: Vec::new(),
            prefixes: BTreeSet::new(),
            expected: VecDeque::new(),
            missed: 0,
            notified: None,
            has_subscribed: false,
        }
    }

    fn subscribed(&mut self, prefix: Vec<u8>) {
        let first = !std::mem::replace(&mut self.has_subscribed, true);
        if first && prefix == OWN {
            self.notified = Some(0);
        }
        self.prefixes.insert(prefix);
    }

    /// Handles a message on a system topic.
    fn handle_notice(&mut self, message: &[u8]) {
        let frames = frames(message);
        if frames[0] == DROPPED
            && let Some(notified) = &mut self.notified
        {
            let count: Option<u64> = std::str::from_utf8(frames[1])
                .ok()
                .and_then(|count| count.parse().ok());
            *notified += count.expect("a drop notice contains a count");
        }
    }

    /// Checks that a received message is the next expected one, or a later one.
    fn got(&mut self, message: &[u8], roomy: bool) {
        while let Some(next) = self.expected.pop_front() {
            if next == message {
                return;
            }
            assert!(!roomy, "{next:?} is missing before {message:?}");
            self.missed += 1;
            let notified = self.notified.unwrap_or(self.missed);
            assert!(
                self.missed <= notified,
                "it was not notified that {next:?} is missing"
            );
        }
        panic!("{message:?} was not sent to it, or is a duplicate");
    }
}

fn slot(id: ClientId) -> usize {
    (id.0 as usize - 1) % CLIENTS
}

fn is_publisher(id: ClientId) -> bool {
    slot(id) >= SUBSCRIBERS
}

/// The next bytes that a client sends.
fn next_bytes(script: &mut Script, what: u8) -> Vec<u8> {
    let mut out = Vec::new();
    let (prefix, topic) = (script.pick(&PREFIXES), script.pick(&TOPICS));
    match what {
        0..=39 => put_command(&mut out, "SUBSCRIBE", prefix),
        40..=49 => put_command(&mut out, "CANCEL", prefix),
        50..=69 => {
            let next_bytes = if what < 60 { 1 } else { 0 };
            put_header(&mut out, false, 1 + prefix.len());
            out.push(next_bytes);
            out.extend_from_slice(prefix);
        }
        70..=149 => put_message(&mut out, topic, script.below(3), script.below(256)),
        150..=179 => {
            for _ in 0..script.below(8) {
                put_message(
                    &mut out,
                    script.pick(&TOPICS),
                    1,
                    usize::from(script.byte() & 7),
                );
            }
        }
        180..=184 => put_command(&mut out, "PING", script.bytes(5)),
        _ => {
            let length = usize::from(script.byte() & 63);
            out.extend_from_slice(script.bytes(length));
        }
    }
    out
}

/// Scripts that subscribe, publish and read, with each queue policy.
pub fn examples() -> Vec<Vec<u8>> {
    let subscribe: &[u8] = &[0, 0, 1, 0, 0, 55, 1, 0, 0, 0, 0, 1, 5, 0, 0];
    let publish: &[u8] = &[
        70, 2, 0, 1, 2, 30, 0, 150, 3, 0, 0, 5, 0, 1, 1, 2, 2, 3, 3, 4, 4, 5, 0,
    ];
    let cut: &[u8] = &[
        70, 2, 0, 0, 1, 200, 210, 248, 2, 70, 3, 0, 1, 0, 0, 201, 248, 3,
    ];
    let read: &[u8] = &[200, 0, 200, 1, 200, 0];
    let leave: &[u8] = &[40, 0, 1, 0, 0, 60, 1, 0, 0, 0, 230, 1, 240, 0];
    let raw: &[u8] = &[
        190, 2, 0, 0, 7, 1, 1, b'a', 0, 2, b'x', b'y', 0, 190, 0, 0, 0, 2, 0x80, 1, 0,
    ];
    let all = [
        subscribe, publish, read, cut, read, leave, publish, raw, read,
    ]
    .concat();
    let asks: &[u8] = &[0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 0, 1, 5, 0, 0, 0, 1, 1, 0, 0];
    let asked = [
        asks,
        &publish.repeat(12),
        read,
        publish,
        read,
        &publish.repeat(9),
        read,
    ]
    .concat();
    let flood = [subscribe, &publish.repeat(12), read, publish].concat();
    let mut examples = vec![[&[1][..], &all].concat()];
    for policy in 0..4 {
        examples.push([&[0, policy][..], &all].concat());
        examples.push([&[0, policy][..], &flood].concat());
        examples.push([&[0, policy][..], &asked].concat());
    }
    examples
}
