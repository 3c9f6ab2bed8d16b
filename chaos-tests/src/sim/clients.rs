//! Clients of the nodes: publishers and subscribers.

use bytes::Bytes;
use zmesh_core::core::{ClientMessages, Core, Input, Segment};
use zmesh_core::mesh::ClientId;
use zmesh_node::zmtp::frames::{FrameLimits, Item, Span, WIDEST, item_at};

use super::Time;
use super::budgets::CACHE;
use super::outside::Outside;
use super::patterns::followers::FOLLOWED_PREFIX;
use super::patterns::values::KEPT;
use super::patterns::{message, split_messages};
use super::process::ProcessId;
use super::tags::Tag;
use super::watch::Watch;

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
pub const READY: &[u8] = b"$zmesh.ready";

/// The system topic that reports the messages that a full queue has dropped.
pub const DROPPED: &[u8] = b"$zmesh.dropped";

/// A client that publishes numbered messages.
pub struct Publisher {
    process: ProcessId,
    client: ClientId,
    next_at: Time,
    mean: Time,
    burst: usize,
    /// Whether the node does not read from it now.
    paused: bool,
}

impl Publisher {
    /// A publisher that sends bursts of messages, with this mean time between them.
    pub fn new(process: ProcessId, client: ClientId, mean: Time, burst: usize, now: Time) -> Self {
        Self {
            process,
            client,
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
            return false;
        }
        let mut bytes = Vec::new();
        for &topic in topics {
            let id = (outside.watch).publishes((self.process, self.client), TOPICS[topic], false);
            bytes.extend(message(&[
                TOPICS[topic].as_bytes(),
                &Tag::Message(id).body(),
            ]));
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
}

impl Subscriber {
    /// A subscriber with this time between two reads.
    pub fn new(process: ProcessId, client: ClientId, pace: Time) -> Self {
        Self {
            process,
            client,
            pace,
            read_at: None,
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
            for message in split_messages(&segment.bytes) {
                if self.take(&message, outside.now, outside.watch).is_none() {
                    outside.watch.refused(self.process, &format!("{message:?}"));
                }
            }
            self.read_at = Some(now + self.pace);
        }
    }

    fn take(&self, message: &[Bytes], now: Time, watch: &mut Watch) -> Option<()> {
        let (client, kept) = (
            (self.process, self.client),
            [KEPT, CACHE, FOLLOWED_PREFIX].map(str::as_bytes),
        );
        match message {
            // Values have subscribers of their own.
            [topic, _] if kept.iter().any(|it| topic.starts_with(it)) => {}
            [topic, prefix] if topic == READY => {
                watch.subscriber(client).is_slow |= !self.pace.is_zero();
                let subscription = watch.subscription(client, prefix).into_iter();
                subscription.for_each(|it| _ = it.ready.get_or_insert(now));
            }
            [topic, count, ..] if topic == DROPPED => {
                let count: u64 = std::str::from_utf8(count).ok()?.parse().ok()?;
                watch.subscriber(client).dropped += count;
            }
            [topic, body] => {
                let id = watch.message_of(topic, body)?;
                watch.subscriber(client).received.push((id, now));
            }
            _ => return None,
        }
        Some(())
    }
}

/// The positions of the messages in a buffer.
pub fn spans(bytes: &[u8]) -> Vec<Span> {
    let mut spans = Vec::new();
    let mut at = 0;
    while at < bytes.len() {
        let Ok(Item::Message(span)) = item_at(bytes, at, WIDEST) else {
            break;
        };
        at = span.end as usize;
        spans.push(span);
    }
    spans
}
