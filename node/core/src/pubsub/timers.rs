//! The timers of publish/subscribe.
//!
//! On each [`TICK`], `Router::handle_timeout` checks these timers, resumes publishers, finds slow
//! links and subscribers, repeats reads of last values, and copies waiting messages out of read
//! buffers. A message in a subscriber's queue never expires.
//!
//! Timers of other parts matter, too:
//!
//! - `peers/timers.rs`: publishers stop waiting for a silent node after 0.5 s, and its messages are
//!   dropped after 20 s.
//! - `mesh/timers.rs`: messages go to an owner's successor when the link has been down for 2 s.
//! - `copies::KEY_LIFETIME`: how long a receiver recognizes a resent acked message.
//! - The setting `absence`: how long a group collects messages without members, 30 s by default.

use crate::mesh::Time;
use crate::peers::RETURN_AFTER_SILENCE;
pub(super) use crate::peers::TICK;

// Joining

/// If all members have answered a starting node's greeting, but none of them has joined yet, the
/// node waits this long for a member that has. Then it joins anyway.
pub(super) const JOINT_START_WAIT: Time = Time::from_secs(2);

/// After a pause, a node greets all members, and reads no publishers until all have answered. After
/// this time, it continues without the missing answers.
pub(super) const GREETING_TIMEOUT: Time = Time::from_secs(10);

// Publishing

/// If an acked message is not done this long after it was published, its publisher gets
/// `PublishError::Late`. The message may still arrive.
pub(super) const ACKED_PUBLISH_TIMEOUT: Time = Time::from_secs(30);

/// If a record of last values has been unfinished for this long, its origin resends the partition's
/// records. The owner may have refused them in a message that was lost.
pub(super) const RESEND_VALUES_AFTER: Time = Time::from_secs(5);

/// After a change of owners, an origin holds the records of moved partitions for at most this long,
/// and then sends them. In a fault, the members may never get the same ring.
pub(super) const HAND_OFF_TIMEOUT: Time = Time::from_secs(10);

/// A message that has waited this long for a larger record leaves with the next input or tick. A
/// slow link or a stalled node must not hold up the partitions of other nodes.
pub(super) const MAX_ACCUMULATION: Time = Time::from_millis(125);

/// How often the rates and the list of the busiest topics are updated.
pub(super) const RANK_TOPICS_EVERY: Time = Time::from_secs(2);

// Slow links

/// Messages for a slow link may be dropped once the peer still acks this long after the link became
/// slow. Until then, the peer may hang, or may not have reported yet that it is busy.
pub(super) const SLOW_LINK_CERTAIN_AFTER: Time = Time::from_secs(1);

/// For this long after its last message for a fast receiver, a PUB socket does not wait for slow
/// links. Afterwards, waiting harms no other receiver.
pub(super) const PUBLISHER_SHARED_FOR: Time = Time::from_secs(60);

/// If an ack for a slow link's backlog takes this much longer than the fastest ack, the backlog's
/// window shrinks. Requests and tasks wait behind the backlog in the link's buffers.
pub(super) const MAX_BACKLOG_DELAY: Time = Time::from_millis(500);

/// The number of ticks, about 10 s, over which a link's acked bytes are summed.
pub(super) const THROUGHPUT_TICKS: usize = 40;

// Subscribers

/// A slow subscriber is reported as recovered when it has lost no message for this long, and half
/// of its queue is free.
pub(super) const SUBSCRIBER_RECOVERED_AFTER: Time = Time::from_secs(2);

/// A subscriber that has not finished reading a message for this long is disconnected if the large
/// messages of such subscribers exceed `queue-budget`.
pub(super) const SUBSCRIBER_STALLED_AFTER: Time = Time::from_secs(3);

/// For this long after a subscription has moved here, this node skips the records that the former
/// node has delivered. No link delays a message for longer.
pub(super) const GATE_SKIPS_FOR: Time = Time::from_secs(120);

/// How long a receiver remembers how far an owner had published when its session began. Earlier
/// messages cannot arrive after that time, because a session without acks ends sooner.
pub(super) const SESSION_START_REMEMBERED_FOR: Time = Time::from_secs(60);

// Groups

/// While this node is cut off, it cannot see group members return, so it suspends the `absence`
/// timer of groups whose members ack. After this time the timer runs again, because the other nodes
/// may have gone for good.
pub(super) const MAX_ABSENCE_SUSPENSION: Time = Time::from_secs(24 * 3600);

/// When a node stops warning the operator that a group has missed messages, it still tells other
/// nodes so for this long, because cut-off nodes return one by one.
pub(super) const MISSED_MARK_LINGERS_FOR: Time = Time::from_secs(60);

// Named clients, which connect to several nodes

/// If the delivering node has sent nothing for this long, another node takes over the client. A
/// healthy delivering node reports on each tick.
pub(super) const TAKE_OVER_AFTER: Time = Time::from_secs(2);

/// When no node delivers, the node with the client's oldest connection has this long to take over.
/// Then the other nodes may do so.
pub(super) const TAKEOVER_PRECEDENCE: Time = Time::from_millis(500);

/// Before a node takes over or continues to deliver, it waits this long for answers from the
/// client's other nodes. Then it proceeds without them.
pub(super) const TAKEOVER_ANSWER_TIMEOUT: Time = Time::from_secs(3);

/// After this much silence between a client's nodes, the delivering node may have missed a
/// takeover. So it asks the other nodes before it continues.
pub(super) const RECHECK_TENURE_AFTER: Time = RETURN_AFTER_SILENCE;

/// A client's connections count as equally old if they began within this time, and the lower
/// instance goes first. A node also waits at most this long for all members to learn of a new
/// connection.
pub(super) const SAME_CONNECT_TIME: Time = Time::from_secs(1);

/// For this long after a named client connects, another node may still have a connection from
/// before the client's restart. So that node's reports that the client has its last values are not
/// trusted. By then, TCP keep-alive has closed the old connection, unless data was waiting.
pub(super) const FORMER_CONNECTION_LASTS: Time = Time::from_secs(120);

// Reading last values

/// If all nodes have answered a read of last values, but no node has sent some partition, the
/// reader asks again after this time.
pub const READ_TICK: Time = Time::from_millis(250);

/// If no page has arrived for this long, a reader asks all nodes again, and doubles the wait. A
/// reader also ignores outdated pages of a partition for this long.
pub(super) const READ_RETRY_AFTER: Time = Time::from_secs(2);

/// An unanswered request for missed values is repeated after this time, which then doubles.
/// Requests are rarely lost, but a large page can take long.
pub(super) const REFRESH_TIMEOUT: Time = Time::from_secs(5);

/// The limit up to which [`REFRESH_TIMEOUT`] doubles.
pub(super) const MAX_REFRESH_TIMEOUT: Time = Time::from_secs(80);

/// How often partitions are read again whose page was older than the subscribers' values.
pub(super) const STALE_PAGE_RETRY_EVERY: Time = Time::from_secs(1);

/// While a member is cut off, pages of missed values wait this long for its delayed messages, and
/// then count anyway. A longer cut has ended the member's session.
pub(super) const OLD_MESSAGES_TIMEOUT: Time = Time::from_secs(30);

/// How often a watcher with several nodes is told again that its snapshot is `complete`. Only the
/// watcher can notice that a cut-off node has also sent it values, and has stopped doing so.
pub(super) const REPEAT_COMPLETE_EVERY: Time = Time::from_secs(1);

/// The wait after an incomplete snapshot doubles with each attempt, up to this time.
pub(super) const MAX_SNAPSHOT_BACKOFF: Time = Time::from_secs(8);
