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

/// If all peers have answered the greeting of a starting node, but are still starting themselves,
/// the node waits this long to hear from a peer that has already joined the mesh. Then it joins
/// anyway.
pub(super) const JOINT_START_WAIT: Time = Time::from_secs(2);

/// After a pause, a node greets all peers again to learn their current subscriptions, and reads
/// from no publisher until all have answered. After this time, it continues without the missing
/// answers.
pub(super) const GREETING_TIMEOUT: Time = Time::from_secs(10);

// Publishing

/// If a message that asks for an ack cannot be acked within this time, its publisher gets
/// `PublishError::Late`. The message may still reach its subscribers.
pub(super) const ACKED_PUBLISH_TIMEOUT: Time = Time::from_secs(30);

/// If the owner has not acked a record of last values within this time, the origin resends its
/// unacked records of that partition. The owner may have refused them, and the refusal may have
/// been lost.
pub(super) const RESEND_VALUES_AFTER: Time = Time::from_secs(5);

/// When a partition changes its owner, an origin holds its new messages back until all nodes have
/// finished with the former owner. After this time it sends them anyway, because during a fault the
/// nodes may never agree on the ring.
pub(super) const HAND_OFF_TIMEOUT: Time = Time::from_secs(10);

/// An origin may hold a fast publisher's messages back to combine them into larger records. After
/// this time, it sends them with the next input or tick. The limit keeps one slow link or stalled
/// node from delaying the messages for other nodes.
pub(super) const MAX_ACCUMULATION: Time = Time::from_millis(125);

/// How often a node recomputes which topics are the busiest, and their rates of traffic.
pub(super) const RANK_TOPICS_EVERY: Time = Time::from_secs(2);

// Slow links

/// A link is confirmed as slow if it still lags this long after it began to, although the peer
/// keeps acking. Only then may messages for the link be dropped. Before that, the cause could also
/// be a peer that hangs, or that has yet to report that it is overloaded.
pub(super) const SLOW_LINK_CERTAIN_AFTER: Time = Time::from_secs(1);

/// A slow link does not pause a PUB socket that has also published to a fast receiver within this
/// time, because the pause would delay that receiver. After this time, a pause harms no other
/// receiver, so back-pressure applies again.
pub(super) const PUBLISHER_SHARED_FOR: Time = Time::from_secs(60);

/// A window limits the unacked bytes of published messages on a slow link. The window shrinks if an
/// ack takes this much longer than the link's fastest ack. That limits the delay of requests and
/// tasks, which wait behind those messages in the link's buffers.
pub(super) const MAX_BACKLOG_DELAY: Time = Time::from_millis(500);

/// A link's throughput is estimated from the bytes that the peer has acked in roughly this many
/// recent ticks, about 10 s.
pub(super) const THROUGHPUT_TICKS: usize = 40;

// Subscribers

/// A slow subscriber is reported as recovered when it has lost no message for this long, and half
/// of its queue is free.
pub(super) const SUBSCRIBER_RECOVERED_AFTER: Time = Time::from_secs(2);

/// A subscriber counts as stalled if it has not finished reading a message for this long. Stalled
/// subscribers are disconnected if the large messages that wait for them together exceed
/// `queue-budget`.
pub(super) const SUBSCRIBER_STALLED_AFTER: Time = Time::from_secs(3);

/// For this long after a subscription has moved here from a leaving node, this node skips arriving
/// records that the leaving node has already delivered. No such record can arrive later, because no
/// link delays a message for that long.
pub(super) const GATE_SKIPS_FOR: Time = Time::from_secs(120);

/// When an owner begins a session to a subscriber's node, it tells up to which sequence numbers it
/// has already sent out last values. The subscriber's node remembers these numbers for this long,
/// to recognize earlier messages that arrive late. None can arrive after that, because a session
/// that is stuck ends sooner.
pub(super) const SESSION_START_REMEMBERED_FOR: Time = Time::from_secs(60);

// Groups

/// A group normally ends when it has had no client for its `absence` time. A node that is cut off
/// cannot see clients return at other nodes, so it suspends that timer for groups whose clients
/// ack. The suspension lasts at most this long, because the other nodes may have gone for good.
pub(super) const MAX_ABSENCE_SUSPENSION: Time = Time::from_secs(24 * 3600);

/// A node tells its peers which groups have missed messages. It keeps doing so for this long after
/// its warning to the operator has ended, so that cut-off nodes that return a little later learn of
/// it, too.
pub(super) const MISSED_MARK_LINGERS_FOR: Time = Time::from_secs(60);

// Named clients, which connect to several nodes

/// If the node that delivers to a named client has sent its peers nothing for this long, another of
/// the client's nodes takes over. A healthy delivering node sends them a report on each tick.
pub(super) const TAKE_OVER_AFTER: Time = Time::from_secs(2);

/// When no node delivers to a named client, only the node with the client's oldest connection may
/// take over during this time. Afterwards, any of the client's nodes may.
pub(super) const TAKEOVER_PRECEDENCE: Time = Time::from_millis(500);

/// Before a node begins or resumes delivering to a named client, it asks the client's other nodes
/// which of them delivers. It waits at most this long for their answers, and then proceeds without
/// them.
pub(super) const TAKEOVER_ANSWER_TIMEOUT: Time = Time::from_secs(3);

/// If the node that delivers to a named client has been out of touch with another of the client's
/// nodes for this long, that other node may have taken over. So the delivering node asks the others
/// before it delivers more.
pub(super) const RECHECK_TENURE_AFTER: Time = RETURN_AFTER_SILENCE;

/// Of a named client's nodes, the one with the oldest connection is preferred for delivering.
/// Connections that began within this time count as equally old, and then the lower instance id
/// wins.
///
/// This is also the longest time that a node waits, before it delivers, for all peers to learn of
/// its new connection.
pub(super) const SAME_CONNECT_TIME: Time = Time::from_secs(1);

/// For this long after a named client connects, another node may still have a dead connection from
/// before the client's restart. That node may report that the client has received its last values.
/// Such reports are not trusted, because a restarted client needs the values again.
///
/// After this time, TCP keep-alive has closed the dead connection, unless it had unsent data.
pub(super) const FORMER_CONNECTION_LASTS: Time = Time::from_secs(120);

// Reading last values

/// A node that reads last values asks again after this time if all nodes have answered, but some
/// partition was in none of the answers.
pub const READ_TICK: Time = Time::from_millis(250);

/// If a node that reads last values gets no page for this long, it asks all nodes again, and
/// doubles the wait.
///
/// This is also how long the node rejects a partition's pages that lack messages which it has
/// already received. Then it accepts such a page.
pub(super) const READ_RETRY_AFTER: Time = Time::from_secs(2);

/// A node asks an owner for the last values that its subscribers may have missed. Without an
/// answer, it asks again after this time, and doubles the wait. The time is long, because requests
/// are rarely lost, while a large page can take long to arrive.
pub(super) const REFRESH_TIMEOUT: Time = Time::from_secs(5);

/// The longest wait before a node repeats an unanswered request for last values that its
/// subscribers may have missed. The wait starts at [`REFRESH_TIMEOUT`], and doubles up to this
/// limit.
pub(super) const MAX_REFRESH_TIMEOUT: Time = Time::from_secs(80);

/// If an owner answers with older last values than this node's subscribers already have, this node
/// reads the partition again at this interval.
pub(super) const STALE_PAGE_RETRY_EVERY: Time = Time::from_secs(1);

/// While a peer is cut off, this node does not correct its subscribers' last values from pages,
/// because delayed messages from that peer must arrive first. After this time it uses pages anyway:
/// such a long cut has ended the peer's session, so the messages will not come.
pub(super) const OLD_MESSAGES_TIMEOUT: Time = Time::from_secs(30);

/// How often a named client that watches last values is told again that its snapshot is `complete`.
/// A cut-off second node may also have sent it values for a while, which only the client can
/// notice. The repetition prompts the client to check for that.
pub(super) const REPEAT_COMPLETE_EVERY: Time = Time::from_secs(1);

/// If a watcher's snapshot of last values was incomplete, its node waits before it sends another.
/// The wait doubles with each attempt, up to this time.
pub(super) const MAX_SNAPSHOT_BACKOFF: Time = Time::from_secs(8);
