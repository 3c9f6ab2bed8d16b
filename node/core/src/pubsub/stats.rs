//! The counters of publish/subscribe, in plain numbers. The node exports them.

use crate::mesh::{Instance, Time};
use crate::settings::QueuePolicy;
use crate::stats::Times;

/// Why a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// A subscriber's queue was full, or all subscribers' queues together exceeded their memory
    /// budget. With the policy `drop-oldest`, the reason is `QueueOldest` instead.
    QueueFull,
    /// A subscriber's queue with the policy `drop-oldest` dropped the message to make room for
    /// newer ones.
    QueueOldest,
    /// A subscriber disconnected, or was disconnected, with messages in its queue.
    SubscriberGone,
    /// A node that subscribed to the message died, left or was cut off before it had received the
    /// message.
    Unreachable,
    /// A node that subscribed to the message was given up, because it had acked nothing for too
    /// long.
    PassedOver,
    /// The message was not sent to a node that may have wanted it, because this node did not know
    /// that node's current subscriptions. Counted once for each such node.
    InterestUnknown,
    /// The topic begins with `$zmesh.`, which only nodes may use.
    Reserved,
    /// The message was larger than the limit, or had too many frames.
    OverLimit,
    /// The link to a subscriber's node was slow, and the messages waiting for that link had reached
    /// their limit.
    SlowLink,
}

/// Where a message was dropped on its way from the publisher to the subscriber.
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
        let (name, _) = Self::ALL[self as usize];
        name
    }

    /// The stage between publisher and subscriber at which messages are dropped for this reason.
    pub fn stage(self) -> DropStage {
        match self {
            Self::Reserved | Self::OverLimit => DropStage::Origin,
            Self::Unreachable | Self::PassedOver | Self::InterestUnknown | Self::SlowLink => {
                DropStage::Owner
            }
            Self::QueueFull | Self::QueueOldest | Self::SubscriberGone => DropStage::Subscriber,
        }
    }

    /// The reason under which drops are counted in a subscriber's queue with this policy.
    pub(crate) fn of_policy(policy: QueuePolicy) -> Self {
        match policy {
            QueuePolicy::DropOldest => Self::QueueOldest,
            _ => Self::QueueFull,
        }
    }
}

/// The statistics of publish/subscribe at one node: counters since the node's start, and gauges of
/// its current state.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Messages that clients have published.
    pub taken_messages: u64,
    /// Bytes that clients have published.
    pub taken_bytes: u64,
    /// Messages of this node's publishers that have reached all nodes that subscribe to them.
    pub done_messages: u64,
    /// How long the messages of this node's publishers took to reach all nodes that subscribe to
    /// them.
    pub done_times: Times,
    /// Messages that this node has routed to subscribing nodes, including itself. A message counts
    /// once for each such node.
    pub routed_messages: u64,
    /// Messages that this node has routed to a subscribing node, and that the node has acked. A
    /// message counts once for each such node.
    pub acked_messages: u64,
    /// Published messages that this node has queued for links to other nodes. A message counts each
    /// time that it is queued for a link.
    pub forwarded_messages: u64,
    /// Bytes of the published messages that this node has queued for links to other nodes.
    pub forwarded_bytes: u64,
    /// Messages that have matched a subscriber of this node. A message counts once for each such
    /// subscriber.
    pub matched_messages: u64,
    /// Bytes of the messages that have matched a subscriber of this node, counted once for each
    /// subscriber. `$zmesh.dropped` reports about full queues are not included.
    pub matched_bytes: u64,
    /// Messages handed to clients' sockets.
    pub delivered_messages: u64,
    /// Bytes handed to clients' sockets.
    pub delivered_bytes: u64,
    /// Messages for named clients that this node did not write, because another node of the client
    /// had delivered them. They also count as delivered.
    pub elsewhere_messages: u64,
    /// The number of dropped messages for each reason, in the order of [`DropReason::ALL`].
    pub dropped: [u64; DropReason::ALL.len()],
    /// The bytes of the dropped messages for each reason, in the order of [`DropReason::ALL`].
    pub dropped_bytes: [u64; DropReason::ALL.len()],
    /// The number of records and single messages that this node has skipped, because it had
    /// received them before.
    pub duplicate_records: u64,
    /// Last values that arrived late and were not delivered, because this node's subscribers
    /// already had a newer value of the topic.
    pub superseded_messages: u64,
    /// Messages of this node's publishers that have not yet reached all nodes that subscribe to
    /// them.
    pub undone_messages: u64,
    /// Bytes of the messages that are in flight from this node's publishers, and count towards
    /// their back-pressure budgets.
    pub undone_bytes: usize,
    /// Messages that wait in subscribers' queues.
    pub queued_messages: u64,
    /// Bytes that wait in subscribers' queues.
    pub queued_bytes: usize,
    /// The memory that the messages in subscribers' queues take. Lanes with the policy `block` are
    /// not included, and a message in several queues counts once.
    pub queue_memory_bytes: usize,
    /// Messages routed to other nodes, and neither acked nor dropped.
    pub unacked_messages: u64,
    /// Bytes of the published messages that this node has routed to other nodes, and that are
    /// neither acked nor dropped.
    pub unacked_bytes: usize,
    /// The number of partitions whose new messages this node holds back until a change of their
    /// owner is complete.
    pub moving_partitions: usize,
    /// How long this node has held back the messages of a partition during a change of its owner.
    pub move_times: Times,
    /// How often a subscriber became slow, which means that its queue filled up. There is one count
    /// for each policy, in the order of [`QueuePolicy::ALL`].
    pub became_slow: [u64; QueuePolicy::ALL.len()],
    /// Subscribers whose queue is full now.
    pub full_queues: usize,
    /// The number of subscribers whose queue has filled up, and that have not recovered yet. A
    /// subscriber has recovered when half of its queue is free, and it has lost no message for a
    /// while.
    pub slow: usize,
    /// The number of publishers that this node has currently stopped reading from, for
    /// back-pressure.
    pub throttled: usize,
    /// The time for which back-pressure has paused publishers, summed over all publishers. It is
    /// updated on each tick.
    pub throttled_time: Time,
    /// Published messages that no [`super::TopicStats`] counts, because their topic was not among
    /// the busiest when they were published.
    pub other_topics: u64,
    /// The number of distinct prefixes that this node's clients subscribe to.
    pub prefixes: usize,
    /// The number of node processes for which this node remembers the last received sequence
    /// numbers, in order to skip duplicate messages.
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
            DropReason::ALL
                .into_iter()
                .map(|(_, reason)| reason)
                .filter(|reason| reason.stage() == stage)
                .filter(|reason| *reason != DropReason::InterestUnknown)
                .map(|reason| self.dropped[reason as usize])
                .sum()
        };
        let balance = |entered: u64, completed: u64, stage: DropStage, waiting: u64| {
            entered as i64 - completed as i64 - dropped(stage) as i64 - waiting as i64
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

    /// Counts messages as delivered that a named client has received from another of its nodes,
    /// instead of from this node.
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
    /// Since when a lane of the client's queue has been full; the earliest time if several are.
    /// `None` if no lane is full.
    pub full_since: Option<Time>,
    /// When the oldest message that waits for the client was queued.
    pub waiting_since: Option<Time>,
    /// Bytes that the client has published, and that have not yet reached all nodes that subscribe
    /// to them.
    pub undone_bytes: usize,
    /// Whether the node has stopped reading the client's messages.
    pub paused: bool,
    /// For a named client: its name, and whether this node is the one that currently delivers its
    /// messages.
    pub name: Option<(Vec<u8>, bool)>,
    /// The lanes of the client's queue: first the one for topics without a rule, then the others in
    /// the order of their first use.
    pub lanes: Vec<LaneStats>,
}

/// The settings and counters of one lane: the part of a subscriber's queue that holds the topics of
/// one queue rule.
#[derive(Clone, Debug)]
pub struct LaneStats {
    /// The topic prefix of the lane's queue rule. It is empty in the lane for topics that match no
    /// rule.
    pub prefix: Vec<u8>,
    /// What happens when the lane is full.
    pub policy: QueuePolicy,
    /// The number of bytes at which the lane is full.
    pub limit_bytes: usize,
    /// Messages that wait in the lane.
    pub messages: u64,
    /// Bytes of the messages that wait in the lane, plus a fixed overhead for each entry.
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
    /// The number of clients' messages that this node has passed to its link to the peer: published
    /// messages, requests, replies and tasks.
    pub messages: u64,
    /// The bytes that this node has passed to its link to the peer. They include the nodes' own
    /// control messages about requests and tasks.
    pub bytes: u64,
    /// Bytes of the published messages that wait to be sent to the peer.
    pub pending_bytes: usize,
    /// The number of prefixes that the peer's clients subscribe to.
    pub prefixes: usize,
    /// How often the link came up.
    pub sessions: u64,
}
