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

// The uplink

/// The default time between an edge's pings. It is short enough for any NAT, and a hub with uplink
/// version 1 expects it.
pub const UPLINK_PING: Time = Time::from_millis(4500);

/// The range of the setting `uplink-ping`.
pub const UPLINK_PINGS: RangeInclusive<Time> = Time::from_secs(1)..=Time::from_secs(3600);

/// Both ends close an uplink that has been silent for three ping intervals plus this time.
pub(super) const PING_GRACE: Time = Time::from_millis(1500);

/// If an edge's backlog has changed, its next ping follows the last ping after only this time.
pub(super) const BACKLOG_PING_AFTER: Time = Time::from_secs(1);

/// An edge closes its uplink when the settings of its nodes have differed for this long. The
/// settings of a joining node arrive sooner.
pub(super) const SETTINGS_MISMATCH_TIMEOUT: Time = Time::from_secs(5);

/// A draining node of a hub waits this long for its edges to move to another node. Then it goes on,
/// because an edge's uplink may have failed.
pub(super) const EDGE_MOVE_TIMEOUT: Time = Time::from_secs(5);

/// How often a draining node of a hub checks the moving uplink sessions. Acks of other members do
/// not wake these sessions.
pub(super) const EDGE_MOVE_CHECK_EVERY: Time = Time::from_millis(10);

// Sessions

/// After an uplink breaks, both ends keep its sessions for this long. Then the sessions end:
/// unstored messages are lost, and the tasks of the edge's workers are redelivered.
pub const UPLINK_RESUMABLE: Time = Time::from_secs(30);

/// An edge replaces an ended uplink session no sooner than this long after opening it, so that a
/// refusal by the hub causes no busy loop.
pub(super) const SESSION_REOPEN_AFTER: Time = Time::from_secs(1);

/// After an uplink has opened a session for topics, the hub refuses another for this long, because
/// all members must learn of each session.
pub(super) const TOPICS_REOPEN_AFTER: Time = Time::from_millis(500);

/// A session's window shrinks while acks take this much longer than the fastest ack. So a backlog
/// waits in its queue, and not on the uplink in front of requests.
pub(super) const MAX_QUEUEING_DELAY: Time = Time::from_millis(100);

/// An uplink counts as slow, so that its data is compressed, only if acks take at least this long.
pub(super) const SLOW_LINE_DELAY: Time = Time::from_millis(20);

/// How often a node announces its carriers (the internal clients of its uplink sessions for topics)
/// to the other members.
pub(super) const CARRIER_RENEW_EVERY: Time = Time::from_secs(30);

/// A node forgets an internal client that carries an edge's topics, and that its late messages must
/// be dropped, after this time without an announcement. No link delays messages for so long.
pub(super) const CARRIER_LIFETIME: Time = Time::from_secs(120);

// Subscriptions

/// The least pause between two comparisons of the subscriptions with those across the uplinks.
pub(super) const REVIEW_PAUSE: Time = Time::from_millis(10);

/// Each compared prefix adds this much to [`REVIEW_PAUSE`], so that reviews take a small share of
/// the node's time.
pub(super) const REVIEW_PAUSE_PER_PREFIX: Time = Time::from_micros(20);

/// A new subscription at an edge waits this long for the hub's confirmation. Then it becomes ready
/// anyway, because the uplink may have just failed.
pub(super) const SUBSCRIPTION_READY_TIMEOUT: Time = Time::from_secs(5);

/// After reporting lost messages, an uplink session collects further losses for this long. Each
/// report goes to all members and their edges.
pub(super) const GAP_REPORT_PAUSE: Time = Time::from_secs(1);

// Last values

/// After the last subscriber of a prefix has gone, an edge still gets the prefix's values from the
/// hub for this long.
pub(super) const VALUES_LINGER_FOR: Time = Time::from_secs(600);

/// After an operator has read a prefix, an edge still gets its values for this long, which is
/// enough to read the next page.
pub(super) const FETCHED_VALUES_FOR: Time = Time::from_secs(30);

/// A get at an edge fails if the edge's earlier writes have not reached the hub within this time.
pub(super) const GET_FLUSH_TIMEOUT: Time = Time::from_secs(5);

/// How often an edge repeats the writes and subscriptions that the hub could not complete.
pub(super) const VALUES_RETRY_EVERY: Time = Time::from_secs(2);

/// A value that an edge offers to repair a loss counts as at least this old, so that it loses
/// against a write in transit.
pub(super) const MIN_OFFER_AGE: Time = Time::from_secs(1);

// Clocks

/// How often a node of an edge sends its uptime and its estimate of the hub's clock to the other
/// nodes.
pub(super) const CLOCK_SHARE_EVERY: Time = Time::from_secs(1);

/// If an edge must correct its estimate of the hub's clock by more than this, it assumes that the
/// clock has jumped.
pub(super) const HUB_CLOCK_STEP: Nanos = Saturating(250_000_000);

/// An edge goes online once it knows the hub's clock to within this time. Each further round trip
/// adds as much tolerance, because the uplink may just be slow. Answers within this time of each
/// other count once, because they show a stall.
pub(super) const HUB_CLOCK_PRECISION: Nanos = Saturating(500_000_000);

/// A node adopts a relayed reading of a process's uptime only if that is higher than its own
/// reading by more than this.
pub(super) const UPTIME_JITTER: Nanos = Saturating(10_000_000);

/// An edge writes the offset between its clock and the hub's to the disk when the offset has
/// changed by this much.
pub(super) const STORED_OFFSET_STEP_NANOS: u64 = 50_000_000;

/// If the clock of a hub's node changes by more than this, it counts as a jump. Adjustments to the
/// clocks of other members are smaller.
pub(super) const CLOCK_JITTER_NANOS: u64 = 100_000_000;

/// A period without a jump of the hub's clock begins at a multiple of this time. So all edges
/// compute the same beginning, although they get the period's age in milliseconds.
pub(super) const ERA_GRID_NANOS: u64 = 16_000_000;

// Acked messages that an edge stores

/// The least time between two writes of the hub's wanted prefixes to an edge's disk. Subscriptions
/// can change all the time, and the disk may be a memory card.
pub(super) const DEMAND_STORE_PAUSE: Time = Time::from_secs(1);

/// For this long after it is back online, an edge checks whether groups of the hub have missed
/// messages that it did not store. Later groups count as new.
pub(super) const DEMAND_PATIENCE: Time = Time::from_secs(30);

/// If the news of a group takes longer than this from the hub to an edge, the edge counts its
/// recent messages for that group as lost.
pub(super) const GROUP_NEWS_DELAY: Time = Time::from_secs(1);

/// The delay of a task that only stores state of the edge. The task never becomes due, so no
/// finding reports a missing worker.
pub(super) const RECORD_DELAY: Time = Time::from_secs(100 * 365 * 24 * 3600);

/// For this long after the hello of an unknown edge, a group that only the edge remembers counts as
/// lost by the hub, not as deleted.
pub(super) const LOST_GROUPS_WITHIN: Time = Time::from_secs(60);

/// While members of the hub are out of contact, an edge's stored messages wait this long for a
/// missing group or prefix. Then the hub gives that receiver up.
pub(super) const SPLIT_RECEIVER_TIMEOUT: Time = Time::from_secs(600);

/// A new uplink session gives up no receiver for this long, even if earlier sessions have waited
/// enough. The edge's own group members need the time to register again.
pub(super) const MIN_RECEIVER_WAIT: Time = Time::from_secs(5);

/// An edge's outbox stops waiting for absent subscribers when its blocked time exceeds its
/// unblocked time by this much. Otherwise, subscribers that leave in turn could block it for ever.
pub(super) const MAX_OUTBOX_HOLD: Time = Time::from_secs(120);

/// [`MAX_OUTBOX_HOLD`] doubles for an absent subscriber that had been present this long. So
/// short-lived subscribers cannot use up the time that the outbox waits for a steady one.
pub(super) const SUBSCRIBER_STEADY_AFTER: Time = Time::from_secs(60);

/// The hub counts the wait for absent receivers in steps of at least this time, not for each
/// message.
pub(super) const MIN_WAIT_STEP: Time = Time::from_millis(100);

/// One step adds at most this much to the wait for absent receivers. A longer step means that the
/// uplink was down.
pub(super) const MAX_WAIT_STEP: Time = Time::from_secs(1);

/// How often a hub forgets the numbers of published messages that are older than
/// [`EDGE_REMEMBERED_FOR`].
pub(super) const PUBLISHED_SWEEP_EVERY: Time = Time::from_secs(3600);

// Requests and workers

/// The far end of an uplink adds this time to a request's deadline, so that the requester's own
/// node ends the request first.
pub(super) const REQUEST_GRACE: Time = Time::from_millis(50);

/// After this much silence, a session for requests with uplink version 1 is not resumed, because
/// the peer may resend expired requests. It is the default deadline plus one ping interval.
pub(super) const V1_REQUESTS_STALE_AFTER: Time = Time::from_millis(9500);

/// After a pause that outlasts a service's deadline, a node refuses requests of uplink version 1
/// for this long. They carry no deadline, and may have expired.
pub(super) const V1_REQUESTS_REFUSED_FOR: Time = REQUEST_GRACE.saturating_mul(10);

/// How often an edge forwards the repeated registration of a worker that has long been idle. The
/// hub needs it only to free the credit of tasks that have timed out.
pub(super) const REGISTRATION_REPEAT_EVERY: Time = Time::from_secs(30);

// Reports for operators

/// A hub forgets an edge after this time without contact. It recognises resends of the edge's
/// stored messages for just as long.
pub(super) const EDGE_REMEMBERED_FOR: Time = Time::from_secs(7 * 24 * 3600);

/// A node's report that an edge is offline replaces its earlier report even if it seems older by
/// this much, because times in transit differ.
pub(super) const OFFLINE_REPORT_TOLERANCE: Time = Time::from_secs(1);

/// Findings name an edge for this long after it has lost its data or filled its outbox, unless an
/// operator accepts the loss.
pub(super) const EDGE_LOSS_REPORTED_FOR: Time = Time::from_secs(3600);

/// Data is reported when it has waited this long for an uplink. A shorter wait is ordinary traffic.
pub(super) const WAIT_REPORTED_AFTER: Time = Time::from_secs(2);

/// The least time between two reports of the data that waits for an uplink.
pub(super) const WAIT_REPORT_PAUSE: Time = Time::from_secs(2);

/// How often a hub measures how long data has waited for each uplink.
pub(super) const WAIT_SAMPLE_EVERY: Time = Time::from_secs(1);

/// How often a hub removes the reported waits of edges that it has forgotten.
pub(super) const WAIT_SWEEP_EVERY: Time = Time::from_secs(60);
