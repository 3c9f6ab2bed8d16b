//! The counters of the core, in plain numbers. The node exports them.

use crate::mesh::{Instance, Time};
use crate::settings::QueuePolicy;
use crate::stats::Times;

/// Why a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// A subscriber's queue was full, or all queues together were, and its policy is not
    /// `drop-oldest`.
    QueueFull,
    /// A subscriber's queue was full, and its policy keeps the new messages.
    QueueOldest,
    /// A subscriber disconnected, or was disconnected, with messages in its queue.
    SubscriberGone,
    /// An interested node died, left or was cut off before it had the message.
    Unreachable,
    /// An interested node had acked nothing for too long.
    PassedOver,
    /// The subscriptions of a node were unknown or outdated, so it may have wanted the message.
    /// Counted once for each such node.
    InterestUnknown,
    /// The topic begins with `$zmesh.`, which only nodes may use.
    Reserved,
    /// The message was larger than the limit, or had too many frames.
    OverLimit,
    /// The backlog for a node behind a slow link was full.
    SlowLink,
}

/// The node on a message's way that dropped it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropStage {
    /// The publisher's node.
    Origin,
    /// The node that matched it.
    Owner,
    /// The subscriber's node.
    Subscriber,
}

impl DropStage {
    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Origin => "origin",
            Self::Owner => "owner",
            Self::Subscriber => "subscriber",
        }
    }
}

impl DropReason {
    /// Every reason with its name in metrics.
    pub const ALL: [(&'static str, Self); 9] = [
        ("queue_full", Self::QueueFull),
        ("queue_oldest", Self::QueueOldest),
        ("subscriber_gone", Self::SubscriberGone),
        ("unreachable", Self::Unreachable),
        ("passed_over", Self::PassedOver),
        ("interest_unknown", Self::InterestUnknown),
        ("reserved", Self::Reserved),
        ("over_limit", Self::OverLimit),
        ("slow_link", Self::SlowLink),
    ];

    /// Its name in metrics.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }

    /// The node that drops messages for this reason.
    pub fn stage(self) -> DropStage {
        match self {
            Self::Reserved | Self::OverLimit => DropStage::Origin,
            Self::Unreachable | Self::PassedOver | Self::InterestUnknown | Self::SlowLink => {
                DropStage::Owner
            }
            Self::QueueFull | Self::QueueOldest | Self::SubscriberGone => DropStage::Subscriber,
        }
    }

    /// The reason for messages that a queue with this policy drops.
    pub(crate) fn of_policy(policy: QueuePolicy) -> Self {
        match policy {
            QueuePolicy::DropOldest => Self::QueueOldest,
            _ => Self::QueueFull,
        }
    }
}

/// Counters of a node since its start, and sizes of what it holds now.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Messages that clients have published.
    pub taken_messages: u64,
    /// Bytes of those.
    pub taken_bytes: u64,
    /// Of those, the ones that are done: all interested nodes have them.
    pub done_messages: u64,
    /// How long messages took from the publisher until they were done.
    pub done_times: Times,
    /// Pairs of a message that this node matched and an interested node, which can be this one.
    pub routed_messages: u64,
    /// Of those, the ones that the interested node has acked.
    pub acked_messages: u64,
    /// Messages given to links, counted each time.
    pub forwarded_messages: u64,
    /// Bytes of those.
    pub forwarded_bytes: u64,
    /// Pairs of a message and an interested client of this node.
    pub matched_messages: u64,
    /// Their bytes, without reports of dropped messages.
    pub matched_bytes: u64,
    /// Messages handed to clients' sockets.
    pub delivered_messages: u64,
    /// Bytes of those.
    pub delivered_bytes: u64,
    /// Of those, the ones that another node has delivered to the same client.
    pub elsewhere_messages: u64,
    /// Dropped messages, in the order of [`DropReason::ALL`].
    pub dropped: [u64; DropReason::ALL.len()],
    /// Bytes of those.
    pub dropped_bytes: [u64; DropReason::ALL.len()],
    /// Duplicate records, which were skipped.
    pub duplicate_records: u64,
    /// Values that were skipped, because subscribers had a later one.
    pub superseded_messages: u64,
    /// Messages from clients that are not done.
    pub undone_messages: u64,
    /// Bytes of those.
    pub undone_bytes: usize,
    /// Messages that wait in subscribers' queues.
    pub queued_messages: u64,
    /// Bytes of those.
    pub queued_bytes: usize,
    /// Memory that they take, without queues with the policy `block`. A message in several queues
    /// counts once.
    pub queue_memory_bytes: usize,
    /// Routed, and neither acked nor dropped.
    pub unacked_messages: u64,
    /// Bytes that other nodes have not acked.
    pub unacked_bytes: usize,
    /// Partitions whose stream waits to move to another owner.
    pub moving_partitions: usize,
    /// How long streams waited to move.
    pub move_times: Times,
    /// Times that a subscriber's queue became full, in the order of [`QueuePolicy::ALL`].
    pub became_slow: [u64; QueuePolicy::ALL.len()],
    /// Subscribers whose queue is full now.
    pub full_queues: usize,
    /// Slow subscribers.
    pub slow: usize,
    /// Publishers that are paused now.
    pub throttled: usize,
    /// How long publishers were paused, added up over all of them, until the last tick.
    pub throttled_time: Time,
    /// Messages on topics that were not listed when they arrived; see [`super::TopicStats`].
    pub other_topics: u64,
    /// Distinct prefixes of this node's clients.
    pub prefixes: usize,
    /// Processes whose sequence numbers are remembered.
    pub origins: usize,
}

impl Stats {
    /// The number of unaccounted messages at each role. It is always 0, 0 and 0, unless there is a
    /// bug.
    ///
    /// - origin: taken = done + dropped + undone
    /// - owner: routed = acked + dropped + unacked
    /// - subscriber: matched = delivered + dropped + queued
    ///
    /// Messages dropped as [`DropReason::InterestUnknown`] were not routed.
    pub fn unaccounted(&self) -> [i64; 3] {
        let dropped = |stage: DropStage| -> u64 {
            let reasons = DropReason::ALL.into_iter().map(|(_, reason)| reason);
            let there = reasons.filter(|reason| reason.stage() == stage);
            let routed = there.filter(|reason| *reason != DropReason::InterestUnknown);
            routed.map(|reason| self.dropped[reason as usize]).sum()
        };
        let balance = |came: u64, went: u64, stage: DropStage, here: u64| {
            came as i64 - went as i64 - dropped(stage) as i64 - here as i64
        };
        [
            balance(
                self.taken_messages,
                self.done_messages,
                DropStage::Origin,
                self.undone_messages,
            ),
            balance(
                self.routed_messages,
                self.acked_messages,
                DropStage::Owner,
                self.unacked_messages,
            ),
            balance(
                self.matched_messages,
                self.delivered_messages,
                DropStage::Subscriber,
                self.queued_messages,
            ),
        ]
    }

    /// Another node has delivered these messages to a client that is connected to both.
    pub(crate) fn deliver_elsewhere(&mut self, messages: u64, bytes: usize) {
        self.delivered_messages += messages;
        self.delivered_bytes += bytes as u64;
        self.elsewhere_messages += messages;
    }

    pub(crate) fn drop(&mut self, reason: DropReason, messages: u64, bytes: usize) {
        self.dropped[reason as usize] += messages;
        self.dropped_bytes[reason as usize] += bytes as u64;
    }
}

/// One client connection.
#[derive(Clone, Debug)]
pub struct ClientStats {
    /// Subscriptions it holds.
    pub subscriptions: usize,
    /// Messages that it has published.
    pub taken_messages: u64,
    /// Messages handed to it.
    pub delivered_messages: u64,
    /// Messages dropped because its queue was full.
    pub dropped_messages: u64,
    /// Messages that wait for it.
    pub queue_messages: u64,
    /// Bytes that wait for it.
    pub queue_bytes: usize,
    /// Since when its queue has been full, under one rule at least.
    pub full_since: Option<Time>,
    /// Bytes of its published messages that are not done.
    pub undone_bytes: usize,
    /// Whether it is paused.
    pub paused: bool,
    /// The name under which it is connected to several nodes, and whether this one delivers.
    pub name: Option<(Vec<u8>, bool)>,
    /// The lanes of its queue: first the one for topics without a rule, then the others in the
    /// order of their first use.
    pub lanes: Vec<LaneStats>,
}

/// The part of a subscriber's queue that belongs to one rule.
#[derive(Clone, Debug)]
pub struct LaneStats {
    /// Prefix of the rule; empty for topics without one.
    pub prefix: Vec<u8>,
    /// What happens when it is full.
    pub policy: QueuePolicy,
    /// When it is full, in bytes.
    pub limit_bytes: usize,
    /// Messages that wait.
    pub messages: u64,
    /// Their bytes, including overhead.
    pub bytes: usize,
    /// Messages dropped because it was full.
    pub dropped_messages: u64,
    /// Bytes of those.
    pub dropped_bytes: u64,
    /// The reason that they are counted under.
    pub reason: DropReason,
    /// When it last dropped something.
    pub dropped_at: Option<Time>,
    /// Since when it has been full.
    pub full_since: Option<Time>,
}

/// One peer.
#[derive(Clone, Debug)]
pub struct PeerStats {
    /// Which process.
    pub instance: Instance,
    /// Whether the link to it is up.
    pub up: bool,
    /// Clients' messages given to its link: published messages, requests, replies and tasks.
    pub messages: u64,
    /// Bytes of those, including messages between the nodes about requests and tasks.
    pub bytes: u64,
    /// Bytes that wait for the link.
    pub pending_bytes: usize,
    /// Prefixes that its clients subscribe to.
    pub prefixes: usize,
    /// How often the link came up.
    pub sessions: u64,
}
