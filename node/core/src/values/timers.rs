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

// The tick, and work that is divided into steps

/// The interval of the periodic checks for last values. They begin when the node first sees a topic
/// rule, a message or a request that concerns last values.
pub(super) const TICK: Time = Time::from_millis(250);

/// The pause between two steps of long work, such as reading or expiring many topics. During the
/// pause, the node serves its clients.
pub(super) const STEP_PAUSE: Time = Time::from_millis(1);

/// Long work runs in steps, each of which may visit a limited number of topics. This long after a
/// step has begun, the next may begin, even if the timer that normally starts it has not fired.
pub(super) const LONGEST_STEP: Time = Time::from_millis(50);

// Expiry and forgetting

/// How long the tombstone of a deleted, evicted or expired topic stays, not counting downtime. It
/// stops an outdated copy from bringing an older value back. If tombstones exceed their memory
/// limit, they can go after 2 minutes, unless nodes were recently cut off from each other.
pub(super) const DELETION_LIFETIME: Time = Time::from_secs(7 * 24 * 3600);

/// After a tombstone was dropped early for lack of memory, a finding reports that for this long.
pub(super) const EARLY_DROP_REPORTED_FOR: Time = Time::from_secs(600);

/// The grace period before stored messages are erased because of the topic rules. If the topic has
/// no rule with `keep`, it counts from their arrival, because the node with the rule may be absent.
/// If `keep` was lowered, it counts from that change, which may be a mistake.
pub(super) const RULE_GRACE: Time = RULES_REMEMBERED_FOR;

/// When a peer has been gone for this long, this node forgets the state of replication from it, its
/// partly received copies, and the sequence numbers of its last records. Until then, the peer may
/// merely be cut off, and may still resend records.
pub(super) const NODE_FORGOTTEN_AFTER: Time = Time::from_secs(600);

/// A partition remembers the highest sequence number of a departed origin for this long after the
/// origin's last message. Pages of last values list the origin until then, because subscribers'
/// nodes may still compare its sequence numbers with those that they have received.
pub(super) const ORIGIN_LISTED_FOR: Time = Time::from_secs(3600);

/// How often a node with parked copies of partitions asks the owners which topics were deleted,
/// evicted or expired. This must be far below [`DELETION_LIFETIME`], after which the owners forget
/// those topics.
pub(super) const ASK_ENDED_TOPICS_EVERY: Time = Time::from_secs(600);

// Claims of a new owner

/// A new owner repeats its claim when no part of an answer has arrived for this long, because the
/// claim can be lost with a session.
pub(super) const CLAIM_RETRY_AFTER: Time = Time::from_secs(1);

/// While a peer keeps sending copies of partitions, a new owner repeats its unanswered claim only
/// after this time, which then doubles. The answer is probably queued behind the copies. But the
/// copies do not prove that the claim has arrived, because peers also send them unasked.
pub(super) const BUSY_CLAIM_RETRY_AFTER: Time = Time::from_secs(5);

/// If a peer refuses a new owner's claim for partitions, the owner repeats the claim after this
/// time. The peer usually learns of the new ring a moment later.
pub(super) const REFUSED_CLAIM_RETRY_AFTER: Time = Time::from_millis(50);

/// If no part of any outstanding answer to its claim arrives for this much `Awake` time, a new
/// owner takes the partitions over anyway, and reports that data may be missing.
pub(super) const CLAIM_TIMEOUT: Time = Time::from_secs(20);

// Sending copies of partitions to their owners and replicas

/// After a change of the mesh, a node waits this long before it sends its copy of a partition to
/// the owner unasked. Usually that becomes unnecessary, because the owner first claims the
/// partition or makes this node its replica.
pub(super) const OFFER_DELAY: Time = Time::from_millis(500);

/// A node offers its copy of a partition to the owner again if the owner has acked no copy for this
/// long. The wait doubles each time, because the owner may be waiting for other nodes. It is also
/// longer if this node stores many values.
pub(super) const OFFER_RETRY_AFTER: Time = Time::from_secs(2);

/// A node that gets no ack for its copy of a partition offers it to the owner again, at intervals
/// that double up to this limit.
pub(super) const MAX_OFFER_BACKOFF: Time = Time::from_secs(16);

/// How often this node resends its copies of partitions to their owners while no peer can connect
/// to it. The interval is long, because no ack can arrive. Sending still helps if no other node has
/// the values.
pub(super) const UNREACHABLE_OFFER_RETRY_AFTER: Time = Time::from_secs(60);

/// If a replica acks nothing for this long after the owner has sent all changes, the owner restarts
/// the replication to that node, and sends it the copies of the partitions again.
pub(super) const REPLICA_ACK_TIMEOUT: Time = Time::from_secs(5);

/// A node that sends copies of partitions pauses until the receiver confirms that it has synced
/// earlier ones to its disk. After this long without a confirmation, the sender continues anyway,
/// because a receiver with a stuck or full disk can still serve from memory.
pub(super) const WINDOW_TIMEOUT: Time = Time::from_secs(3);

// Lack of memory

/// An owner that had no memory for a peer's copy of a partition waits for that copy to be offered
/// again. After this much `Awake` time without an offer, it serves the partition without the values
/// of that copy.
pub(super) const SKIPPED_VALUES_TIMEOUT: Time = Time::from_secs(600);

/// How often a replica asks the owner for the values that it has skipped for lack of memory, once
/// it has room again.
pub(super) const ASK_SKIPPED_VALUES_EVERY: Time = Time::from_secs(5);

// The shared clock that stamps values

/// A new node waits this long before it first sends its reading of the shared clock that stamps
/// values, so that it can adopt a peer's reading before. Nodes that start together take longer than
/// this to join, so they agree on the clock before they stamp a value.
pub(super) const FIRST_READING_AFTER: Time = Time::from_secs(1);

/// How often a node sends its peers its reading of the shared clock that stamps values. The nodes'
/// clocks drift apart by about a millisecond in this time, and by a few in a large mesh.
pub(super) const READING_EVERY: Time = Time::from_secs(10);

/// If this node's clock for stamps jumps forward by more than this, the node sends its peers the
/// new time at the next tick.
pub(super) const ANNOUNCED_CLOCK_JUMP: Time = Time::from_millis(100);

/// A new node begins with its own estimate of the shared clock that stamps values. It drops the
/// estimate if the first time that a peer reports is earlier by more than this. A smaller
/// difference can be due to network delay.
pub(super) const READING_TOLERANCE: Time = Time::from_secs(1);

// Values that cross an uplink

/// Applies to topics with a `keep` above 1, when the hub already has a newer value than an edge's
/// write. If the write has reached the hub within this time, it counts as concurrent and is still
/// appended. If it took longer, it is dropped.
pub(super) const CONCURRENT_EDGE_WRITE: Time = Time::from_secs(2);

/// An edge stores a value from its hub by compare-and-swap. If the edge's current value was stamped
/// more than this long after the hub's value entered the edge, it is a new write and stays, even if
/// it has the expected bytes. This margin allows for clock error.
pub(super) const GUARD_CLOCK_ERROR: Time = Time::from_millis(10);

/// An edge stores a value from its hub by compare-and-swap, to protect local writes that are still
/// unknown to its node that receives the hub's values. A local value of this age is replaced even
/// if the comparison fails: that node has seen it by then, and may have forgotten it.
pub(super) const GUARD_WAIVED_AFTER: Time = Time::from_secs(5);

// Measuring the age of values

/// The store of last values adds this offset to the node's time, so that the time of a write from
/// before the start of this process is not negative.
pub(super) const AGE_CLOCK_OFFSET: Time = Time::from_secs(10 * 365 * 24 * 3600);

/// Topics are sorted for eviction by their last write. A new message re-sorts its topic at most
/// once in this time, to save work for busy topics.
pub(super) const EVICTION_ORDER_PRECISION: Time = Time::from_secs(1);

/// If two copies have the same value, a merge adopts the received copy's age for it only if that
/// age is lower by more than this. A received age is always a little too low, because it omits the
/// time in transit.
pub(super) const AGE_ERROR: Time = Time::from_secs(5);

/// A restore lowers the stamps of a backup's topic if its last stamp plus its age is ahead of this
/// mesh's clock by more than this. The margin is needed because stamps and ages come from different
/// clocks.
pub(super) const BACKUP_CLOCK_TOLERANCE: Time = Time::from_secs(60);

/// A smaller step of the stamp clock only makes up for drift, or for the delay of a reading.
pub(super) const DRIFT_CORRECTION: Time = Time::from_secs(1);

// Timers of gets and reads, at the node of the client that asks

/// A client's read of last values (`$zmesh.get`) fails with `timeout` if it makes no progress for
/// this long. Until then, the node asks the owners again for the unanswered partitions at each
/// `READ_TICK` (250 ms).
pub(super) const GET_TIMEOUT: Time = Time::from_secs(5);

/// A get's request for a page counts against the node's limit of such requests for at most this
/// long. So the requests for values that are still moving delay other gets only briefly.
pub(super) const GET_TURN_LASTS: Time = Time::from_millis(500);

/// A follower's read (`$zmesh.read`) waits this long for a new message, and is then answered
/// without one. So a follower can tell a quiet topic from a silent node.
pub(super) const READ_WAIT: Time = Time::from_secs(4);

/// A follower that has left a page unread for this long is disconnected, if other reads wait for
/// that memory. These are then served before their [`READ_TIMEOUT`].
pub(super) const PAGE_STALLED_AFTER: Time = Time::from_secs(3);

/// A follower's read fails with `timeout` if the topic's owner has not served it in this time. A
/// read that a node has refused is repeated at the next `READ_TICK` (250 ms).
pub(super) const READ_TIMEOUT: Time = READ_WAIT.saturating_add(GET_TIMEOUT);
