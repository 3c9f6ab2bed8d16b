//! One client of this node: its queue, its subscriptions and its counters.

mod named;

use bytes::Bytes;

use super::held::Held;
use super::lane::{LaneId, Pushed, Waiting};
use super::queue::{Popped, PushOptions, Queue, Segment};
use super::rules::Rules;
use super::stalled::is_large;
use super::subscribed::Subscribed;
use crate::mesh::{ClientId, Time};
use crate::names;
use crate::pubsub::catch_up::missed::{Count, Missed};
use crate::pubsub::named::progress::{Progress, Record};
use crate::pubsub::publish::budgets::Publisher;
use crate::pubsub::system::{self, DROPPED_TOPIC};
use crate::pubsub::{ClientStats, DropReason, LaneStats, Stats};
use crate::settings::{QueueConfig, QueuePolicy};

/// The state of one subscriber: its subscriptions, its queue of messages and its counters.
///
/// Invariant: each message that is pushed to the client is in its queue, or has been counted as
/// delivered or dropped. Nothing enters the queue once the client is being disconnected.
#[derive(Debug)]
pub(crate) struct Client {
    queue: Queue,
    subscribed: Subscribed,
    /// For a named client: which messages it has received from any of its nodes. `None` for other
    /// clients.
    progress: Option<Box<Progress>>,
    read_at: Time,
    writing: Option<Bytes>,
    /// The number of the client's dropped messages that need no further report. Either
    /// `$zmesh.dropped` has reported them, or the client did not subscribe to that topic at the
    /// time.
    reported: u64,
    closing: bool,
    delivered: u64,
    /// The number of segments that have been taken so far for writing to the client's socket.
    segments: u64,
    acks_late: bool,
    /// Whether a last value was not queued for this named client, because another of its nodes had
    /// already delivered that value. `take_skipped_value` resets the flag.
    has_skipped_value: bool,
    share: Option<Box<str>>,
}

/// What the caller must do after it has put messages into a subscriber's queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueueAction {
    Nothing,
    /// The subscriber's queue was empty before, so the driver must be told that there is something
    /// to write.
    Wake,
    /// The queue is full and its policy is `block`: the publisher has to wait.
    Hold,
    /// The subscriber must be disconnected, because it has lost messages under the policy
    /// `disconnect`.
    Close,
}

/// Messages that were taken out of a subscriber's queue, to be written to its socket.
#[derive(Debug)]
pub(crate) struct Taken {
    pub(crate) segment: Segment,
    /// The lane that the messages came from, if it now has enough room to resume the publishers
    /// that were paused for it.
    pub(crate) freed: Option<LaneId>,
    /// Whether the subscriber's queue is empty now, and last values that the subscriber has missed
    /// should be fetched for it again.
    pub(crate) lacks_values: bool,
}

impl Client {
    pub(super) fn new(queue: Queue) -> Self {
        Self {
            queue,
            subscribed: Subscribed::default(),
            progress: None,
            read_at: Time::ZERO,
            writing: None,
            reported: 0,
            closing: false,
            delivered: 0,
            segments: 0,
            acks_late: false,
            has_skipped_value: false,
            share: None,
        }
    }

    pub(crate) fn queue(&self) -> &Queue {
        &self.queue
    }

    pub(crate) fn subscribed(&self) -> &Subscribed {
        &self.subscribed
    }

    /// Since when the client has made no progress in reading. That is when messages were last taken
    /// for its socket, or when its queue was last empty.
    pub(crate) fn read_at(&self) -> Time {
        self.read_at
    }

    /// The name of a restricted client; `None` for other clients. All connections with the same
    /// name share one limit on the size of their subscriptions.
    pub(crate) fn share(&self) -> Option<&str> {
        self.share.as_deref()
    }

    /// The large message that is being written to the client's socket, if any. It counts as being
    /// written until the driver asks for the next segment.
    pub(super) fn writing(&self) -> Option<&Bytes> {
        self.writing.as_ref()
    }

    pub(super) fn is_closing(&self) -> bool {
        self.closing
    }

    /// Tracks which last values the client has missed, for example because its queue was full, so
    /// that they can be sent again.
    pub(crate) fn missed_mut(&mut self) -> &mut Missed {
        &mut self.queue.missed
    }

    pub(crate) fn set_share(&mut self, name: Option<&str>) {
        self.share = name.map(Box::from);
    }

    /// Notes that this node cannot see promptly which bytes the client's host has acked by TCP.
    /// Writing to a named client normally pauses while too many bytes are unacked. For this client,
    /// it does not.
    pub(crate) fn note_late_acks(&mut self) {
        self.acks_late = true;
    }

    pub(super) fn handle_rules(&mut self, id: ClientId, rules: &Rules) {
        self.queue
            .set_configs(|lane| Some(rules.config_in_force(lane)?.of(id)));
    }

    pub(super) fn compact(&mut self) {
        self.queue.compact();
    }

    /// Adds a subscription. Returns `false` if the client had it already.
    pub(super) fn subscribe(&mut self, prefix: &[u8]) -> bool {
        let is_new = self.subscribed.insert(prefix);
        if is_new && names::asks_for(DROPPED_TOPIC, prefix) {
            // The client now subscribes to `$zmesh.dropped`. Count its earlier drops as reported,
            // so that they appear only in the running total of later reports. Leave out the drops
            // whose report is already queued.
            self.reported = self.queue.dropped() - self.queue.unreported();
        }
        is_new
    }

    /// Removes a subscription. Returns `false` if the client did not have it.
    pub(super) fn unsubscribe(&mut self, prefix: &[u8]) -> bool {
        let was_subscribed = self.subscribed.remove(prefix);
        if was_subscribed && let Some(progress) = &mut self.progress {
            progress.forget_read(prefix);
        }
        was_subscribed
    }

    pub(super) fn withdraw(&mut self) -> impl Iterator<Item = Vec<u8>> {
        self.subscribed.withdraw()
    }

    /// Puts messages into a lane of the client's queue, unless another node has already delivered
    /// them to the client. Returns what the caller must do next. If the lane was full, also returns
    /// how many messages were dropped for that reason.
    #[inline]
    pub(super) fn push(
        &mut self,
        held: &Held,
        record: Option<Record>,
        lane: LaneId,
        config: QueueConfig,
        stats: &mut Stats,
        now: Time,
    ) -> (QueueAction, Option<u64>) {
        let (messages, bytes) = held.size();
        stats.matched_messages += messages;
        stats.matched_bytes += bytes as u64;
        if self.closing {
            stats.drop(DropReason::SubscriberGone, messages, bytes);
            return (QueueAction::Nothing, None);
        }
        if let Some(progress) = &mut self.progress
            && !progress.admit(record, messages)
        {
            self.has_skipped_value |= held.values_partition().is_some();
            stats.deliver_elsewhere(messages, bytes);
            return (QueueAction::Nothing, None);
        }

        let queue = &mut self.queue;
        let reports_drops = self.subscribed.wants_dropped();
        let was_empty = queue.is_empty();
        let pushed = queue.push(held, lane, config, PushOptions { reports_drops, now });
        if let Some(progress) = &mut self.progress {
            let own = queue.lanes().iter().find(|it| it.id() == lane);
            match own.and_then(|it| it.last_gap()) {
                Some(gap) if pushed == Pushed::Refused => progress.note_refused(gap, queue.last()),
                _ => progress.note_queued(queue.last(), queue.first()),
            }
            progress.compact(queue.len(), |at| queue.holds(at));
        }

        let action = if was_empty && !queue.is_empty() {
            if self.writing.is_none() {
                self.read_at = now;
            }
            QueueAction::Wake
        } else {
            QueueAction::Nothing
        };
        match pushed {
            Pushed::Queued { dropped } => {
                stats.drop(DropReason::QueueOldest, dropped.messages, dropped.bytes);
                (action, (dropped.messages > 0).then_some(dropped.messages))
            }
            Pushed::Blocked => (QueueAction::Hold, Some(0)),
            Pushed::Refused => {
                stats.drop(DropReason::QueueFull, messages, bytes);
                (action, Some(messages))
            }
            Pushed::Disconnect => {
                self.closing = true;
                stats.drop(DropReason::SubscriberGone, messages, bytes);
                (QueueAction::Close, Some(0))
            }
        }
    }

    /// Takes the next messages out of the client's queue, to be written to its socket. At a place
    /// in the queue where messages were dropped, returns a `$zmesh.dropped` report of them.
    pub(super) fn pop(&mut self, rules: &Rules, stats: &mut Stats, now: Time) -> Option<Taken> {
        self.writing = None;
        if let Some(mark) = self.take_mark(stats) {
            return Some(mark);
        }
        if let Some(progress) = &self.progress
            && !progress.may_write(self.queue.first(), self.acks_late)
        {
            return None;
        }

        self.read_at = now;
        let popped = loop {
            match self.queue.pop() {
                // Skip the report of these dropped messages, because the client has unsubscribed
                // from `$zmesh.dropped` since it was queued.
                Some(Popped {
                    content: Waiting::Gap(messages),
                    ..
                }) if !self.subscribed.wants_dropped() => self.reported += messages,
                popped => break popped,
            }
        };

        let Popped {
            content,
            at,
            lane,
            freed,
        } = popped?;

        let mut values_in = None;
        let segment = match content {
            Waiting::Messages(held) => {
                values_in = held.values_partition();
                self.queue.missed.note_written(&held);
                held.take()
            }
            Waiting::Gap(messages) => {
                stats.matched_messages += 1;
                self.reported += messages;
                let reason = DropReason::of_policy(rules.config(lane).policy);
                system::dropped(messages, reason, self.reported, rules.prefix(lane))
            }
        };

        let messages = u64::from(segment.messages);
        self.count_taken(&segment, stats);
        let segment = match &mut self.progress {
            Some(progress) => progress.send(at, self.segments, segment, now),
            None => segment,
        };
        if let Some(progress) = &mut self.progress
            && let Some(partition) = values_in
        {
            progress.note_written(partition);
        }
        stats.elsewhere_messages += messages - u64::from(segment.messages);
        self.writing = is_large(&segment.bytes).then(|| segment.bytes.clone());
        Some(Taken {
            segment,
            freed: freed.then_some(lane),
            lacks_values: self.queue.is_empty() && !self.queue.missed.is_empty(),
        })
    }

    fn count_taken(&mut self, segment: &Segment, stats: &mut Stats) {
        self.delivered += u64::from(segment.messages);
        stats.delivered_messages += u64::from(segment.messages);
        stats.delivered_bytes += segment.bytes.len() as u64;
        self.segments += 1;
    }

    /// Notes that another node has dropped `count` messages that were meant for this client. If the
    /// lane's policy is `disconnect`, asks the caller to disconnect the client. With any other
    /// policy, queues a `$zmesh.dropped` report if the client subscribes to these.
    pub(super) fn note_gap(
        &mut self,
        count: u64,
        lane: LaneId,
        config: QueueConfig,
        now: Time,
    ) -> QueueAction {
        if self.closing {
            return QueueAction::Nothing;
        }
        // Apply the policy `disconnect`, unless this is a named client to which another node
        // delivers. Such a client has lost nothing, because it gets the messages from that node.
        if config.policy == QueuePolicy::Disconnect && !self.stands_by() {
            self.closing = true;
            return QueueAction::Close;
        }
        let reports_drops = self.subscribed.wants_dropped();
        self.queue.note_gap(count, lane, config, reports_drops, now);
        QueueAction::Wake
    }

    /// Drops the older half of the messages in one lane of the client's queue. Returns how many
    /// messages were dropped.
    pub(super) fn halve(
        &mut self,
        lane: LaneId,
        reason: DropReason,
        stats: &mut Stats,
        now: Time,
    ) -> u64 {
        let dropped = self.queue.halve(lane, self.subscribed.wants_dropped(), now);
        stats.drop(reason, dropped.messages, dropped.bytes);
        dropped.messages
    }

    /// Queues a last value that the client has missed earlier. Returns whether the queue was empty,
    /// so that the driver must be told to write to the client.
    pub(crate) fn refill(&mut self, held: &Held, stats: &mut Stats, now: Time) -> bool {
        if self.closing {
            return false;
        }
        let (messages, bytes) = held.size();
        stats.matched_messages += messages;
        stats.matched_bytes += bytes as u64;
        let was_empty = self.queue.is_empty();
        if was_empty && self.writing.is_none() {
            self.read_at = now;
        }
        self.queue.refill(held, now);
        was_empty
    }

    /// Drops the queue of a client that has gone or must be disconnected.
    pub(crate) fn give_up(&mut self, stats: &mut Stats) {
        self.closing = true;
        let config = self.queue.lanes()[0].config();
        let empty = Queue::new(config, &Count::default());
        let queue = std::mem::replace(&mut self.queue, empty);
        let messages = queue.messages();
        let bytes = queue.payload_bytes();
        stats.drop(DropReason::SubscriberGone, messages, bytes);
    }

    /// Drops the queue of a client that has disconnected. Returns the prefixes that the client
    /// subscribed to, sorted.
    pub(super) fn close(mut self, stats: &mut Stats) -> Vec<Vec<u8>> {
        self.give_up(stats);
        self.subscribed.into_sorted()
    }

    /// The client's statistics as a subscriber, lane by lane, combined with those as a `publisher`.
    pub(super) fn stats(&self, rules: &Rules, publisher: Publisher) -> ClientStats {
        let lanes = self.queue.lanes().iter().map(|lane| {
            let prefix = rules.prefix(lane.id()).to_vec();
            LaneStats {
                prefix,
                policy: lane.config().policy,
                limit_bytes: lane.config().bytes,
                messages: lane.messages(),
                bytes: lane.bytes(),
                dropped_messages: lane.dropped().messages,
                dropped_bytes: lane.dropped().bytes as u64,
                reason: lane.reason(),
                dropped_at: lane.dropped_at(),
                full_since: lane.full_since(),
            }
        });

        let lanes: Vec<LaneStats> = lanes.collect();
        let waits = self
            .queue
            .lanes()
            .iter()
            .filter_map(|it| it.waiting_since());
        ClientStats {
            subscriptions: self.subscribed.prefixes().len(),
            taken_messages: publisher.taken,
            delivered_messages: self.delivered,
            dropped_messages: self.queue.dropped(),
            queue_messages: self.queue.messages(),
            queue_bytes: self.queue.bytes(),
            full_since: lanes.iter().filter_map(|lane| lane.full_since).min(),
            waiting_since: waits.min(),
            undone_bytes: publisher.undone,
            paused: publisher.paused,
            name: self.progress.as_ref().map(|it| it.shown()),
            lanes,
        }
    }

    /// Which messages a named client has received; `None` for a client without a name.
    pub(crate) fn progress(&self) -> Option<&Progress> {
        self.progress.as_deref()
    }

    pub(super) fn progress_mut(&mut self) -> Option<&mut Progress> {
        self.progress.as_deref_mut()
    }

    pub(super) fn set_name(&mut self, name: Option<&[u8]>) {
        self.progress = name.map(|it| Box::new(Progress::new(it)));
    }

    /// Whether this is a named client for which this node is only a standby: it queues the client's
    /// messages, but does not currently deliver them.
    pub(super) fn stands_by(&self) -> bool {
        self.progress().is_some_and(|it| !it.is_active())
    }
}
