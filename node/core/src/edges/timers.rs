//! The timers of edges and hubs.
//!
//! On each tick of the core (250 ms), an edge pings its hub if that is due, rereads its outboxes,
//! compares its values with the hub's, and ends the waits that have run out. A hub closes silent
//! uplinks, ends the sessions that were not resumed, and tells its members about its edges. Only
//! the review of subscriptions and the check of moving sessions have deadlines of their own.
//!
//! The setting `uplink-ping` (4.5 s) decides how soon a break is noticed. The driver chooses the
//! pauses between its attempts to connect. Stored messages wait for an absent receiver at the hub
//! for `names::groups::ABSENCE` (30 s). An edge waits for `mesh::TRANSIT` (500 ms) before the hub's
//! value replaces a value that has just changed. No timer drops a task or a write from an outbox.

use std::num::Saturating;
use std::ops::RangeInclusive;

use crate::mesh::Time;
use crate::wire::edges::clocks::Nanos;

// Timers of the connection between an edge and its hub

/// The default time between an edge's pings. It is short enough to keep the connection open through
/// any NAT. A hub with version 1 of the uplink protocol expects pings this often.
pub const UPLINK_PING: Time = Time::from_millis(4500);

/// The range of the setting `uplink-ping`.
pub const UPLINK_PINGS: RangeInclusive<Time> = Time::from_secs(1)..=Time::from_secs(3600);

/// Both ends close an uplink that has been silent for three ping intervals plus this time.
pub(super) const PING_GRACE: Time = Time::from_millis(1500);

/// The shortened ping interval while the counts of tasks and values in an edge's outboxes change.
/// Pings report these counts to the hub.
pub(super) const BACKLOG_PING_AFTER: Time = Time::from_secs(1);

/// An edge closes its uplink when the settings of its nodes have differed for this long. That
/// leaves a joining node enough time to announce its settings.
pub(super) const SETTINGS_MISMATCH_TIMEOUT: Time = Time::from_secs(5);

/// A draining node of a hub waits this long for an edge to move to another node, plus
/// [`EDGE_MOVE_ROUND_TRIPS`]. Then the drain continues, because an edge whose uplink has failed
/// would never move. With HAProxy's defaults, a health check reveals the drain within 6 s.
pub(super) const EDGE_MOVE_TIMEOUT: Time = Time::from_secs(8);

/// The round trips of its uplink that an edge gets for its move. It needs about ten over WSS, and
/// more with a proxy, or if its first pings measure the hub's clock too roughly.
pub(super) const EDGE_MOVE_ROUND_TRIPS: u32 = 16;

/// If a node that stays has asked an edge to move, the move can be this late without a loss. The
/// node cannot stay ready for ever, because it must track all publishers meanwhile.
pub(super) const LATE_MOVE_WITHIN: Time = Time::from_secs(60);

/// A node of a hub spreads its edges once the nodes that have edges have not changed for this long.
/// So it stays out of the way of a rolling restart, and a load balancer has found the new node.
pub(super) const SPREAD_AFTER: Time = Time::from_secs(30);

/// How often a node of a hub compares its number of edges with those of the other nodes.
pub(super) const SPREAD_REVIEW_EVERY: Time = Time::from_secs(1);

/// How often a node of a hub polls the uplink sessions that are moving to another node.
/// They wait for acks from the hub's other nodes, and those acks do not wake them.
pub(super) const EDGE_MOVE_CHECK_EVERY: Time = Time::from_millis(10);

// Timers of uplink sessions

/// After an uplink breaks, its sessions can be resumed for this long. Then they end: published
/// messages that are in no outbox are lost, and the tasks of the edge's workers are redelivered.
pub const UPLINK_RESUMABLE: Time = Time::from_secs(30);

/// The least time between opening an uplink session and opening its replacement. So an edge does
/// not retry in a busy loop if the hub refuses the session.
pub(super) const SESSION_REOPEN_AFTER: Time = Time::from_secs(1);

/// After an edge has opened an uplink session for topics, the hub refuses another one on that
/// connection for this long. Each such session costs a broadcast to all nodes of the hub.
pub(super) const TOPICS_REOPEN_AFTER: Time = Time::from_millis(500);

/// The send window of an uplink session shrinks while acks take this much longer than the fastest
/// ack. So bulk data waits at the sender, and not in the network, where it would delay requests.
pub(super) const MAX_QUEUEING_DELAY: Time = Time::from_millis(100);

/// An uplink counts as slow, so that its data is compressed, only if acks take at least this long.
pub(super) const SLOW_LINE_DELAY: Time = Time::from_millis(20);

/// How often a node tells the other nodes again which of its internal clients publish the messages
/// from uplinks. Without that, the other nodes would forget these clients.
pub(super) const CARRIER_RENEW_EVERY: Time = Time::from_secs(30);

/// Nodes track the internal clients that publish the messages from uplinks, in order to drop late
/// messages of replaced ones. A node forgets such a client after this time without an announcement.
/// No link delays messages for so long.
pub(super) const CARRIER_LIFETIME: Time = Time::from_secs(120);

// Timers of subscriptions across an uplink

/// The least time between two recomputations of the prefixes that a node asks for across its
/// uplinks.
pub(super) const REVIEW_PAUSE: Time = Time::from_millis(10);

/// After a node has recomputed the prefixes to ask for across its uplinks, each examined prefix
/// adds this much to [`REVIEW_PAUSE`]. So recomputing takes only a small share of the node's time.
pub(super) const REVIEW_PAUSE_PER_PREFIX: Time = Time::from_micros(20);

/// A new subscription at an edge waits this long for the hub's confirmation. Then it becomes ready
/// anyway, because the uplink may have just failed.
pub(super) const SUBSCRIPTION_READY_TIMEOUT: Time = Time::from_secs(5);

/// After telling subscribers that messages were lost, an uplink session waits this long before it
/// reports more losses. Each report is costly, because it goes to all nodes and their edges.
pub(super) const GAP_REPORT_PAUSE: Time = Time::from_secs(1);

/// A short subscription at the hub counts for this long towards an aggregate, which is the common
/// prefix that edges get in place of many such subscriptions. Rarer ones cost less than the pings.
pub(super) const SHORT_SUBSCRIPTION_COUNTS_FOR: Time = Time::from_secs(300);

/// Short subscriptions that end within this time of each other count as one. They may belong to one
/// program that restarts, or to one node that drains.
pub(super) const SHORT_SUBSCRIPTION_PAUSE: Time = Time::from_millis(500);

/// An aggregate ends this long after the last short subscription under it.
pub(super) const AGGREGATE_LIFETIME: Time = Time::from_secs(3600);

/// While a hub's node has aggregates, it recomputes what it asks of its edges at least this often.
pub(super) const AGGREGATE_REVIEW_EVERY: Time = Time::from_secs(5);

// Timers of last values at an edge

/// After the last subscriber of a prefix has gone, an edge still gets the prefix's values from the
/// hub for this long.
pub(super) const VALUES_LINGER_FOR: Time = Time::from_secs(600);

/// After an operator has read the last values of a prefix at an edge, the edge stays subscribed to
/// them at the hub for this long. That is enough for the operator to request the next page.
pub(super) const FETCHED_VALUES_FOR: Time = Time::from_secs(30);

/// How often an edge stops following the expired topics that it has written, to make room for new
/// ones. Each new one costs a subscription at the hub, and two writes of the list to the disk.
pub(super) const WRITTEN_REVIEW_EVERY: Time = Time::from_secs(3600);

/// A get at an edge fails if the edge's earlier writes have not reached the hub within this time.
pub(super) const GET_FLUSH_TIMEOUT: Time = Time::from_secs(5);

/// How often an edge resends the written values that the hub could not take, and repeats the
/// subscriptions for which the hub could not send all last values.
pub(super) const VALUES_RETRY_EVERY: Time = Time::from_secs(2);

/// When an edge resends a value that the hub may have lost, it dates the value at least this far
/// back. So a new write of the topic that is still on its way to the hub wins.
pub(super) const MIN_OFFER_AGE: Time = Time::from_secs(1);

// Times for measuring the hub's clock at an edge

/// How often a node of an edge sends its uptime and its estimate of the hub's clock to the other
/// nodes.
pub(super) const CLOCK_SHARE_EVERY: Time = Time::from_secs(1);

/// If an edge must correct its estimate of the hub's clock by more than this, it assumes that the
/// clock has jumped.
pub(super) const HUB_CLOCK_STEP: Nanos = Saturating(250_000_000);

/// An edge goes online once pings have measured the hub's clock to within this time. Each further
/// answered ping widens the tolerance by this time, because the uplink may just be slow. Answers
/// that arrive within this time of each other count as one, because such a burst shows a passing
/// stall.
pub(super) const HUB_CLOCK_PRECISION: Nanos = Saturating(500_000_000);

/// The nodes of an edge pass on their estimates of other processes' uptimes. A node adopts such an
/// estimate only if it exceeds the node's own estimate by more than this.
pub(super) const UPTIME_JITTER: Nanos = Saturating(10_000_000);

/// An edge writes the offset between its clock and the hub's to the disk when the offset has
/// changed by this much.
pub(super) const STORED_OFFSET_STEP_NANOS: u64 = 50_000_000;

/// If the clock of a hub's node shifts against its monotonic time by more than this, that counts as
/// a jump. The usual corrections that keep the clocks of the hub's nodes in step are smaller.
pub(super) const CLOCK_JITTER_NANOS: u64 = 100_000_000;

/// The time of a jump of the hub's clock is rounded to a multiple of this. So all edges compute
/// exactly the same time, although the hub tells them only in milliseconds how long ago the jump
/// was.
pub(super) const ERA_GRID_NANOS: u64 = 16_000_000;

// Timers of the acked messages that an edge stores in its outbox for the hub

/// The least time between two writes of the hub's wanted prefixes to an edge's disk. Subscriptions
/// can change all the time, and the disk may be a memory card.
pub(super) const DEMAND_STORE_PAUSE: Time = Time::from_secs(1);

/// If an edge learns of a group at the hub within this time after reconnecting, the messages that
/// it did not store for that group while offline count as lost. A group that appears later is
/// assumed to be new, and to have missed nothing.
pub(super) const LATE_GROUP_WITHIN: Time = Time::from_secs(30);

/// If the hub's announcement of a new group takes longer than this to reach an edge, the edge
/// counts the recent messages that it did not store for that group as lost.
pub(super) const GROUP_NEWS_DELAY: Time = Time::from_secs(1);

/// An edge persists its own state as tasks in internal queues, with this delay. So these tasks
/// never become due, and no finding reports that their queues lack a worker.
pub(super) const RECORD_DELAY: Time = Time::from_secs(100 * 365 * 24 * 3600);

/// A hub that does not remember a connecting edge may have lost its state. For this long, it warns
/// of groups that the edge remembers and the hub lacks, instead of assuming that they were deleted.
pub(super) const LOST_GROUPS_WITHIN: Time = Time::from_secs(60);

/// While some nodes of the hub are cut off, the messages from an edge's outbox wait this long for a
/// group or a subscribed prefix that has vanished. It may still exist behind the cut.
pub(super) const SPLIT_RECEIVER_TIMEOUT: Time = Time::from_secs(600);

/// In each new uplink session, an edge's messages wait at least this long for an absent group or
/// subscriber, even if earlier sessions have used up the wait. A group's clients at the edge itself
/// need this time to register at the hub again.
pub(super) const MIN_RECEIVER_WAIT: Time = Time::from_secs(5);

/// The messages from an edge's outbox stop waiting for absent subscribers at the hub once the
/// outbox has been blocked for this much longer than it was free. Without this limit, subscribers
/// that leave one after another could block it for ever.
pub(super) const MAX_OUTBOX_HOLD: Time = Time::from_secs(120);

/// If a subscriber at the hub was present for this long before it left, it may block an edge's
/// outbox for twice [`MAX_OUTBOX_HOLD`]. So short-lived subscribers cannot use up the time that the
/// outbox would wait for a long-lived one. Only shorter subscriptions are replaced by aggregates.
pub(super) const SUBSCRIBER_STEADY_AFTER: Time = Time::from_secs(60);

/// The least time between two updates of how long an edge's messages have waited for absent
/// receivers at the hub. So the update does not run for each message.
pub(super) const MIN_WAIT_STEP: Time = Time::from_millis(100);

/// One update adds at most this much to the time that an edge's messages have waited for absent
/// receivers at the hub. A longer gap between updates means that the uplink was down, which must
/// not count.
pub(super) const MAX_WAIT_STEP: Time = Time::from_secs(1);

/// How often a hub removes expired entries from its table of the edges' messages that it has
/// published. The table detects resends, and its entries last for [`EDGE_REMEMBERED_FOR`].
pub(super) const PUBLISHED_SWEEP_EVERY: Time = Time::from_secs(3600);

// Timers of requests and workers across an uplink

/// A request's deadline is extended by this time when the request is sent across an uplink. So the
/// request times out at the requester's own node first, and not at the far end.
pub(super) const REQUEST_GRACE: Time = Time::from_millis(50);

/// With version 1 of the uplink protocol, which carries no deadlines, an uplink session for
/// requests is not resumed after this much silence. The peer could resend expired requests. The
/// time is the default deadline of a request plus one ping interval.
pub(super) const V1_REQUESTS_STALE_AFTER: Time = Time::from_millis(9500);

/// After a node was paused for longer than a service's deadline, it refuses requests in version 1
/// of the uplink protocol for this long. They carry no deadline, and may have expired.
pub(super) const V1_REQUESTS_REFUSED_FOR: Time = REQUEST_GRACE.saturating_mul(10);

/// Workers repeat their registrations. For a worker that has long got no task, an edge forwards a
/// repeat to the hub only this often. The hub needs it only to free the credit of tasks that have
/// timed out.
pub(super) const REGISTRATION_REPEAT_EVERY: Time = Time::from_secs(30);

// Timers of what operators are told about edges

/// A hub forgets an edge after this time without contact. It recognises resends of the edge's
/// stored messages for just as long.
pub(super) const EDGE_REMEMBERED_FOR: Time = Time::from_secs(7 * 24 * 3600);

/// When a hub's node says that an edge is offline, that replaces the node's previous update on the
/// edge even if it seems older by up to this time. Different delays in transit can make a later
/// update seem older.
pub(super) const OFFLINE_REPORT_TOLERANCE: Time = Time::from_secs(1);

/// Findings name an edge for this long after it has lost its data or filled its outbox, unless an
/// operator accepts the loss.
pub(super) const EDGE_LOSS_REPORTED_FOR: Time = Time::from_secs(3600);

/// Operators are told of data that has waited this long to cross an uplink. A shorter wait is
/// ordinary traffic.
pub(super) const WAIT_REPORTED_AFTER: Time = Time::from_secs(2);

/// The least time between two updates that a node sends of its statistics on data that waits for an
/// uplink.
pub(super) const WAIT_REPORT_PAUSE: Time = Time::from_secs(2);

/// How often a hub measures how long data has waited for each uplink.
pub(super) const WAIT_SAMPLE_EVERY: Time = Time::from_secs(1);

/// How often a hub removes its statistics on waiting data for the edges that it has forgotten.
pub(super) const WAIT_SWEEP_EVERY: Time = Time::from_secs(60);

/// For this long after an acked message on a topic that the hub forbids, the edge counts as lacking
/// that permission.
pub(super) const FORBIDDEN_REPORTED_FOR: Time = Time::from_secs(30);
