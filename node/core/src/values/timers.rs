//! All that time can do to a last value, and the timers of the nodes that store it.
//!
//! Time removes a value in only three ways:
//!
//! - The value expires when its topic has had no new message for `keep-for` (default: never).
//!   Downtime counts. Readers skip an expired value at once, and a later tick frees its memory.
//!   With `notify-expiry`, the next tick makes subscribers get a deletion.
//! - No member has had a rule with `keep` for the topic for an hour, or `keep` was lowered an hour
//!   ago: see [`RULE_GRACE`]. A removed rule hides its values at once.
//! - A disk that returns after the mesh has forgotten a later deletion ([`DELETION_LIFETIME`]) sets
//!   that partition aside as stale.
//!
//! Eviction has no timer: when `kept-size` is full, the topics that have been silent longest go
//! first. No timer acks a value, or lets a node forget a copy that it is handing off.
//!
//! Each [`TICK`] tells replicas which records are finished, restarts stalled replication, repeats
//! unanswered claims, offers and requests to sync, opens stuck windows, sends due readings of the
//! stamp clock, and searches 1/64 of the partitions for expired topics (`tick`). The timers below
//! are checked on that tick, except that refused claims and steps have their own deadlines.
//!
//! Timers of other parts that affect a value:
//!
//! - `pubsub`: the origin resends a record that is not done after 5 s. An acked write that is not
//!   done after 30 s fails, although it may still be stored. A reader that has got no page for 2 s
//!   asks again.
//! - `services`: a get that makes no progress for 5 s fails.
//! - `copies`: a resend with the same idempotency key changes nothing for 2 minutes. Keys stay
//!   longer while nodes are apart.
//! - `mesh`: after a pause or a cut, an owner serves no reader until its peers agree, or for 2 s.
//!   While absent members may have the only copies, gets end with an error, for up to 10 minutes.
//!   Those values then count as lost, and gets succeed without them.
//!   While nodes are apart, an acked write that has waited for an owner, or for 500 ms on its way,
//!   fails instead of overwriting a later value.
//! - `storage`: a value without an ack is due for the disk within 100 ms, an acked value at once.
//! - `edges`: the wait in an edge's outbox counts towards `keep-for`, so the hub discards an older
//!   write, unless it is a deletion. An edge stops following a prefix 10 minutes after its last
//!   subscriber has left.

use crate::mesh::Time;
use crate::settings::RULES_REMEMBERED_FOR;

// The tick, and long work

/// The time between two ticks. A node begins to tick when it first meets a rule, a record or a
/// request for last values.
pub(super) const TICK: Time = Time::from_millis(250);

/// When a step of long work has used up its budget, the next step follows after this time. In
/// between, the node serves its clients.
pub(super) const STEP_PAUSE: Time = Time::from_millis(1);

/// This long after a step has begun, its budget is renewed even if no timeout has ended the step.
pub(super) const LONGEST_STEP: Time = Time::from_millis(50);

// Expiry and forgetting

/// A deleted, evicted or expired topic is remembered for this much running time, so that an
/// outdated copy cannot bring an older value back. Deletions beyond their share of the memory are
/// forgotten after 2 minutes, unless nodes were recently apart.
pub(super) const DELETION_LIFETIME: Time = Time::from_secs(7 * 24 * 3600);

/// Messages that no rule covers are erased this long after they arrived, or after `keep` was
/// lowered. The member with the rule may be absent, or the change may be a mistake.
pub(super) const RULE_GRACE: Time = RULES_REMEMBERED_FOR;

/// When a node has been gone for this long, its streams, its partly received copies and its numbers
/// in the logs are forgotten. Until then, it may only be cut off, and resend its records.
pub(super) const NODE_FORGOTTEN_AFTER: Time = Time::from_secs(600);

/// Answers to readers list a departed origin for this long after its last message, because the
/// subscribers' nodes may still compare its sequence numbers.
pub(super) const ORIGIN_LISTED_FOR: Time = Time::from_secs(3600);

/// How often a node with parked copies asks their owners for deleted, evicted and expired topics.
/// This must be far below [`DELETION_LIFETIME`].
pub(super) const ASK_ENDED_TOPICS_EVERY: Time = Time::from_secs(600);

// Claims of a new owner

/// A new owner repeats its claim when no part of an answer has arrived for this long, because the
/// claim can be lost with a session.
pub(super) const CLAIM_RETRY_AFTER: Time = Time::from_secs(1);

/// While copies keep arriving, a new owner repeats its claim only after this time, which then
/// doubles. The answer may just be queued behind the copies. But the claim may also be lost,
/// because peers offer copies unasked, too.
pub(super) const BUSY_CLAIM_RETRY_AFTER: Time = Time::from_secs(5);

/// Refused partitions are claimed again after this time, because the refusing node usually learns
/// of the new ring a moment later.
pub(super) const REFUSED_CLAIM_RETRY_AFTER: Time = Time::from_millis(50);

/// If no awaited node has sent any part of its answer for this much `Awake` time, the new owner
/// takes the partitions over without the answers, and reports that data may be missing.
pub(super) const CLAIM_TIMEOUT: Time = Time::from_secs(20);

// Offers and replicas

/// After a change of the mesh, a node waits this long before it offers a copy to the owner. The
/// owner's claim or copy usually arrives first, and makes the offer unnecessary.
pub(super) const OFFER_DELAY: Time = Time::from_millis(500);

/// An offer is repeated after this time without any receipt from the owner. The wait doubles,
/// because the owner may be waiting for other nodes, and grows with the size of the store.
pub(super) const OFFER_RETRY_AFTER: Time = Time::from_secs(2);

/// The limit up to which the wait between repeated offers doubles.
pub(super) const MAX_OFFER_BACKOFF: Time = Time::from_secs(16);

/// If no peer can connect to this node, no confirmations reach it, so it offers its copies again
/// only after this time. The offers still help if this node has the only copy.
pub(super) const UNREACHABLE_OFFER_RETRY_AFTER: Time = Time::from_secs(60);

/// If a replica acks nothing for this long after all changes were sent, the owner begins a new
/// stream, and sends its copies again.
pub(super) const REPLICA_ACK_TIMEOUT: Time = Time::from_secs(5);

/// If the receiver of copies answers no request to sync for this long, the sender continues anyway.
/// A receiver whose disk is stuck or full can still serve from memory.
pub(super) const WINDOW_TIMEOUT: Time = Time::from_secs(3);

// Lack of memory

/// If an owner had no memory for a copy, and no node has offered that copy for this much `Awake`
/// time, the owner serves the partition without those values.
pub(super) const SKIPPED_VALUES_TIMEOUT: Time = Time::from_secs(600);

/// How often a replica that has memory again asks the owner for the values that it had to skip.
pub(super) const ASK_SKIPPED_VALUES_EVERY: Time = Time::from_secs(5);

// The stamp clock

/// A new node waits this long for a peer's time of the stamp clock before it sends its own. Nodes
/// that start together need longer than this to join, so they agree on the clock before their first
/// value.
pub(super) const FIRST_READING_AFTER: Time = Time::from_secs(1);

/// How often a node sends its peers the time of its stamp clock. Clocks drift by about a
/// millisecond in this time.
pub(super) const READING_EVERY: Time = Time::from_secs(10);

/// If the clock jumps forward by more than this, the peers get a reading at the next tick.
pub(super) const ANNOUNCED_CLOCK_JUMP: Time = Time::from_millis(100);

/// A new node drops its own estimate of the clock if the first reading of a peer is behind by more
/// than this. A smaller difference can be the reading's time in transit.
pub(super) const READING_TOLERANCE: Time = Time::from_secs(1);

// Values that cross an uplink

/// If a topic has a `keep` above 1, an edge's write that reaches the hub within this time is
/// appended even after a later value. An older write loses against that value.
pub(super) const CONCURRENT_EDGE_WRITE: Time = Time::from_secs(2);

/// A value from the hub names the value that it expects to replace at the edge. If the edge's value
/// is newer than the hub's record by more than this, it counts as a new write and stays, even if it
/// has the expected bytes.
pub(super) const GUARD_CLOCK_ERROR: Time = Time::from_millis(10);

/// A value from the hub replaces an edge's value of this age, even if it expects a different one.
/// By then, the node that publishes the hub's values has seen the edge's value, and may have
/// forgotten it.
pub(super) const GUARD_WAIVED_AFTER: Time = Time::from_secs(5);

// The measurement of ages

/// The store adds this to the node's time, so that it can date values that are older than this
/// process.
pub(super) const AGE_CLOCK_OFFSET: Time = Time::from_secs(10 * 365 * 24 * 3600);

/// A new message moves its topic in the order of eviction only if the last move was this long ago,
/// so that busy topics cost less.
pub(super) const EVICTION_ORDER_PRECISION: Time = Time::from_secs(1);

/// A merge corrects the age of a value only if the other copy's age is lower by more than this,
/// because an age is always too low by its time in transit.
pub(super) const AGE_ERROR: Time = Time::from_secs(5);

/// The stamps and ages in a backup come from different clocks. A restore allows for this much
/// difference before it concludes that the stamps are ahead of this mesh's clock.
pub(super) const BACKUP_CLOCK_TOLERANCE: Time = Time::from_secs(60);
