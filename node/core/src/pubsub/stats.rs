//! The counters of publish/subscribe, in plain numbers. The node exports them.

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
    /// The node that matched the message against the subscriptions of all nodes.
    Owner,
    /// The subscriber's node.
    Subscriber,
}

impl DropStage {
    /// The stage's name in metrics.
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

    /// The reason's name in metrics.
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
    /// Bytes that clients have published.
    pub taken_bytes: u64,
    /// Published messages that are done: all interested nodes have them.
    pub done_messages: u64,
    /// How long messages took from the publisher until they were done.
    pub done_times: Times,
    /// Pairs of a message that this node matched and an interested node, which can be this one.
    pub routed_messages: u64,
    /// Routed messages that the interested node has acked.
    pub acked_messages: u64,
    /// Messages given to links, counted each time.
    pub forwarded_messages: u64,
    /// Bytes of the messages given to links.
    pub forwarded_bytes: u64,
    /// Pairs of a message and an interested client of this node.
    pub matched_messages: u64,
    /// Bytes of the messages matched for this node's clients, without reports of dropped messages.
    pub matched_bytes: u64,
    /// Messages handed to clients' sockets.
    pub delivered_messages: u64,
    /// Bytes handed to clients' sockets.
    pub delivered_bytes: u64,
    /// Messages that count as delivered because another node has delivered them to the same client.
    pub elsewhere_messages: u64,
    /// Dropped messages, in the order of [`DropReason::ALL`].
    pub dropped: [u64; DropReason::ALL.len()],
    /// Bytes of the dropped messages, in the order of [`DropReason::ALL`].
    pub dropped_bytes: [u64; DropReason::ALL.len()],
    /// Duplicate records, which were skipped.
    pub duplicate_records: u64,
    /// Values that were skipped, because subscribers had a later one.
    pub superseded_messages: u64,
    /// Messages from clients that are not done.
    pub undone_messages: u64,
    /// Bytes of unfinished messages that count towards the publishers' budgets.
    pub undone_bytes: usize,
    /// Messages that wait in subscribers' queues.
    pub queued_messages: u64,
    /// Bytes that wait in subscribers' queues.
    pub queued_bytes: usize,
    /// Memory of the subscribers' queues, without those with the policy `block`. A message in
    /// several queues counts once.
    pub queue_memory_bytes: usize,
    /// Messages routed to other nodes, and neither acked nor dropped.
    pub unacked_messages: u64,
    /// Bytes that other nodes have not acked.
    pub unacked_bytes: usize,
    /// Partitions whose new messages wait here for a change of owner.
    pub moving_partitions: usize,
    /// How long the messages of partitions waited here for a change of owner.
    pub move_times: Times,
    /// Times that a subscriber's queue became full, in the order of [`QueuePolicy::ALL`].
    pub became_slow: [u64; QueuePolicy::ALL.len()],
    /// Subscribers whose queue is full now.
    pub full_queues: usize,
    /// The number of subscribers whose queue has become full and has not recovered yet.
    pub slow: usize,
    /// Publishers that are paused now.
    pub throttled: usize,
    /// How long publishers were paused, added up over all of them, until the last tick.
    pub throttled_time: Time,
    /// Messages on topics that were not among the busiest at the time; see [`super::TopicStats`].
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

/// The counters and sizes of one client connection.
#[derive(Clone, Debug)]
pub struct ClientStats {
    /// The number of the client's subscriptions.
    pub subscriptions: usize,
    /// Messages that the client has published.
    pub taken_messages: u64,
    /// Messages handed to the client.
    pub delivered_messages: u64,
    /// Messages dropped because the client's queue was full.
    pub dropped_messages: u64,
    /// Messages that wait for the client.
    pub queue_messages: u64,
    /// Bytes that wait for the client.
    pub queue_bytes: usize,
    /// Since when the client's queue has been full, under one rule at least.
    pub full_since: Option<Time>,
    /// Bytes of the client's published messages that are not done.
    pub undone_bytes: usize,
    /// Whether the node has stopped reading the client's messages.
    pub paused: bool,
    /// The name under which the client is connected to several nodes, and whether this node
    /// delivers.
    pub name: Option<(Vec<u8>, bool)>,
    /// The lanes of the client's queue: first the one for topics without a rule, then the others in
    /// the order of their first use.
    pub lanes: Vec<LaneStats>,
}

/// The part of a subscriber's queue that belongs to one rule.
#[derive(Clone, Debug)]
pub struct LaneStats {
    /// Prefix of the rule; empty for topics without one.
    pub prefix: Vec<u8>,
    /// What happens when the lane is full.
    pub policy: QueuePolicy,
    /// The number of bytes at which the lane is full.
    pub limit_bytes: usize,
    /// Messages that wait in the lane.
    pub messages: u64,
    /// Bytes that wait in the lane, including overhead.
    pub bytes: usize,
    /// Messages dropped because the lane was full.
    pub dropped_messages: u64,
    /// Bytes of the messages that the lane has dropped.
    pub dropped_bytes: u64,
    /// The reason under which the lane's dropped messages are counted.
    pub reason: DropReason,
    /// When the lane last dropped something.
    pub dropped_at: Option<Time>,
    /// Since when the lane has been full.
    pub full_since: Option<Time>,
}

/// The counters and sizes of the link to one peer.
#[derive(Clone, Debug)]
pub struct PeerStats {
    /// The peer's process.
    pub instance: Instance,
    /// Whether the link to the peer is up.
    pub up: bool,
    /// Clients' messages given to the peer's link: published messages, requests, replies and tasks.
    pub messages: u64,
    /// Bytes given to the peer's link, including messages between the nodes about requests and
    /// tasks.
    pub bytes: u64,
    /// Bytes that wait for the link.
    pub pending_bytes: usize,
    /// Prefixes that the peer's clients subscribe to.
    pub prefixes: usize,
    /// How often the link came up.
    pub sessions: u64,
}
