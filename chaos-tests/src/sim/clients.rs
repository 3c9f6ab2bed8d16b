//! Clients of the nodes: publishers, whose messages contain their number, and subscribers.

use bytes::Bytes;
use zmesh_core::core::{ClientMessages, Core, Input, Segment};
use zmesh_core::mesh::ClientId;
use zmesh_node::zmtp::frames::{FrameLimits, Item, Span, item_at, put_header};

use super::Time;
use super::budgets::CACHE;
use super::outside::Outside;
use super::patterns::values::KEPT;
use super::process::ProcessId;
use super::watch::Stamp;

/// Limits of a message.
pub const FRAMES: FrameLimits = FrameLimits {
    message_bytes: 1 << 20,
    frames: 16,
};

/// The topics. Some share a partition, because the partition key ends at the space.
pub const TOPICS: [&str; 10] = ["a", "a 1", "a 2", "ab", "b", "b.x", "c y", "d", "e.1", "f"];

/// Topics with this prefix have one order for all publishers.
pub const ORDERED: &str = "b";

/// Prefixes that subscribers choose from.
pub const PREFIXES: [&str; 11] = ["", "a", "a ", "a 1", "ab", "b", "b.", "c", "d", "x", "e."];

/// The system topic that reports when a subscription is ready.
const READY: &[u8] = b"$zmesh.ready";

/// A client that publishes numbered messages.
pub struct Publisher {
    process: ProcessId,
    client: ClientId,
    /// Its number, unique in the run.
    pub number: u32,
    /// The number of the next message on each topic.
    next: [u32; TOPICS.len()],
    next_at: Time,
    mean: Time,
    burst: usize,
    /// Whether the node does not read from it now.
    paused: bool,
}

impl Publisher {
    /// A publisher that sends bursts of messages, with this mean time between them.
    pub fn new(
        process: ProcessId,
        client: ClientId,
        number: u32,
        mean: Time,
        burst: usize,
        now: Time,
    ) -> Self {
        Self {
            process,
            client,
            number,
            next: [1; TOPICS.len()],
            next_at: now,
            mean,
            burst,
            paused: false,
        }
    }

    /// The time of its next burst.
    pub fn deadline(&self) -> Option<Time> {
        (!self.paused && self.mean > Time::ZERO).then_some(self.next_at)
    }

    /// Lets it publish again after it was throttled.
    pub fn wake(&mut self, now: Time) {
        if std::mem::take(&mut self.paused) {
            self.next_at = self.next_at.max(now);
        }
    }

    /// Describes a throttled publisher.
    pub fn pending_work(&self) -> Option<String> {
        let text = || format!("{:?} is still throttled", self.client);
        self.paused.then(text)
    }

    /// Stops its own bursts.
    pub fn stop(&mut self) {
        self.mean = Time::ZERO;
    }

    /// Publishes a burst if it is due.
    pub fn run(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        while self.deadline().is_some_and(|at| at <= now) {
            let topics: Vec<usize> = (0..outside.dice.between(1, self.burst as u64))
                .map(|_| outside.dice.below(TOPICS.len()))
                .collect();
            if !self.publish(&topics, core, now, outside) {
                return;
            }
            // A throttled publisher does not send the bursts that it has missed.
            self.next_at = self.next_at.max(now) + outside.dice.wait(self.mean);
        }
    }

    /// Publishes a message on each of these topics. Returns `false` if the publisher is throttled.
    pub fn publish(
        &mut self,
        topics: &[usize],
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> bool {
        if !core.may_read(self.client) {
            self.paused = true;
            let stats = core.router().client_stats(self.client);
            let undone = stats.map_or(0, |stats| stats.undone_bytes);
            outside.watch.held_back(self.process, self.client, undone);
            return false;
        }
        let mut bytes = Vec::new();
        for &topic in topics {
            let stamp = Stamp {
                publisher: self.number,
                topic: topic as u16,
                number: self.next[topic],
            };
            self.next[topic] += 1;
            put(&stamp, outside.dice.below(40), &mut bytes);
            outside.watch.published(self.process, stamp, outside.now);
        }
        let chunk = Bytes::from(bytes);
        let spans = spans(&chunk);
        let messages = ClientMessages {
            identity: b"",
            chunk: &chunk,
            spans: &spans,
        };
        core.handle(Input::ClientSent(self.client, messages), now);
        true
    }
}

/// A subscriber, which can read slowly.
pub struct Subscriber {
    process: ProcessId,
    /// Its connection.
    pub client: ClientId,
    /// Time between two reads, or zero to read immediately.
    pace: Time,
    /// Time of its next read, if messages wait.
    read_at: Option<Time>,
    /// Number of messages that it has received.
    pub delivered: u64,
}

impl Subscriber {
    /// A subscriber with this time between two reads.
    pub fn new(process: ProcessId, client: ClientId, pace: Time) -> Self {
        Self {
            process,
            client,
            pace,
            read_at: None,
            delivered: 0,
        }
    }

    /// The time of its next read.
    pub fn deadline(&self) -> Option<Time> {
        self.read_at
    }

    /// Notes that messages wait for it.
    pub fn wake(&mut self, now: Time) {
        self.read_at.get_or_insert(now + self.pace);
    }

    /// Lets it read immediately from now on.
    pub fn read_at_full_speed(&mut self, now: Time) {
        self.pace = Time::ZERO;
        self.read_at = Some(now);
    }

    /// Reads if it is time.
    pub fn run(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        while self.read_at.is_some_and(|at| at <= now) {
            let Some(Segment::Published(segment)) = core.take_segment(self.client, now) else {
                self.read_at = None;
                return;
            };
            self.delivered += u64::from(segment.messages);
            self.take(&segment.bytes, outside);
            self.read_at = Some(now + self.pace);
        }
    }

    fn take(&self, bytes: &Bytes, outside: &mut Outside<'_>) {
        for span in spans(bytes) {
            let topic = span.topic(bytes);
            let body = &bytes[span.topic_end as usize + 2..span.end as usize];
            if topic.starts_with(KEPT.as_bytes()) || topic.starts_with(CACHE.as_bytes()) {
                // `patterns/values.rs` checks values.
                continue;
            }
            if topic == READY {
                outside.watch.note_ready(self.process, self.client, body);
                continue;
            }
            match stamp(topic, body) {
                Some(stamp) => outside.watch.received(self.process, self.client, stamp),
                None => outside.watch.damaged(self.process, &bytes[span.range()]),
            }
        }
    }

    /// Describes messages that wait for it.
    pub fn pending_work(&self, core: &Core) -> Option<String> {
        let stats = core.router().client_stats(self.client)?;
        let waiting = stats.queue_messages;
        (waiting > 0).then(|| format!("{waiting} messages wait for {:?}", self.client))
    }
}

fn put(stamp: &Stamp, padding: usize, out: &mut Vec<u8>) {
    let topic = TOPICS[usize::from(stamp.topic)];
    put_header(out, true, topic.len());
    out.extend_from_slice(topic.as_bytes());
    put_header(out, false, 12 + padding);
    out.extend_from_slice(&stamp.publisher.to_be_bytes());
    out.extend_from_slice(&stamp.number.to_be_bytes());
    // A checksum, to detect changed messages.
    let sum = stamp.publisher ^ stamp.number.rotate_left(16) ^ u32::from(stamp.topic);
    out.extend_from_slice(&sum.to_be_bytes());
    out.resize(out.len() + padding, stamp.number as u8);
}

/// The message of this stamp, and the end of its topic. The same stamp gives the same message.
pub fn message_of(stamp: &Stamp) -> (Vec<u8>, usize) {
    let mut bytes = Vec::new();
    put(stamp, stamp.number as usize % 40, &mut bytes);
    (bytes, 2 + TOPICS[usize::from(stamp.topic)].len())
}

/// The topic of a message between nodes, without the mark of deduplicated messages.
pub fn plain_topic(topic: &[u8]) -> &[u8] {
    let marked = topic.strip_prefix(b"$zmesh.once ");
    marked.and_then(|rest| rest.get(33..)).unwrap_or(topic)
}

/// The stamp of a message, or `None` if the message was changed.
pub fn stamp(topic: &[u8], body: &[u8]) -> Option<Stamp> {
    let topic = TOPICS.iter().position(|it| it.as_bytes() == topic)? as u16;
    let word = |at: usize| Some(u32::from_be_bytes(body.get(at..at + 4)?.try_into().ok()?));
    let (publisher, number, sum) = (word(0)?, word(4)?, word(8)?);
    let intact = sum == publisher ^ number.rotate_left(16) ^ u32::from(topic)
        && body[12..].iter().all(|byte| *byte == number as u8);
    intact.then_some(Stamp {
        publisher,
        topic,
        number,
    })
}

/// The stamps of the messages in a buffer.
pub fn stamps(bytes: &[u8]) -> impl Iterator<Item = Stamp> {
    spans(bytes).into_iter().filter_map(|span| {
        let body = bytes.get(span.topic_end as usize + 2..span.end as usize)?;
        stamp(plain_topic(span.topic(bytes)), body)
    })
}

/// The positions of the messages in a buffer.
pub fn spans(bytes: &[u8]) -> Vec<Span> {
    let mut spans = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let Ok(Item::Message(span)) = item_at(bytes, at, FRAMES) else {
            break;
        };
        at = span.end as usize;
        spans.push(span);
    }
    spans
}
