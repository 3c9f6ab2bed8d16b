//! The timers of a client's connection.
//!
//! Each connection has its own deadline. A slow check sends heartbeats. Two quicker ones run only
//! while acks are missing, because the system announces no ack. `drain-timeout` limits all waits of
//! a drain.

use crate::mesh::Time;

// Heartbeats

/// How often a worker gets a PING. The tasks and requests of a stopped one must go to others within
/// seconds.
pub(super) const WORKER_PING_EVERY: Time = Time::from_millis(2500);

/// How often the host of another client is checked while data wait for it.
pub(super) const HOST_CHECK_EVERY: Time = Time::from_secs(5);

/// A waiting client gets a PING after this time without data, at the next check. Load balancers
/// close idle connections after half a minute or more.
pub(super) const IDLE_AFTER: Time = Time::from_secs(4);

/// How long the host of a subscriber that blocks publishers may be silent before the subscriber is
/// disconnected. Most network failures are shorter; TCP would wait for a quarter of an hour.
pub(super) const BLOCKING_HOST_TIMEOUT: Time = Time::from_secs(30);

/// The same for a host that an endpoint has connected to. The program may be at another by now.
pub(super) const DIALED_HOST_TIMEOUT: Time = Time::from_secs(10);

/// A subscriber that reads nothing for this long counts as stuck. libzmq reads again only when its
/// program has taken 500 messages, which can take a while.
pub(super) const STUCK_AFTER: Time = Time::from_secs(60);

// Receipts for published messages

/// How often the system is asked while acks are missing.
pub(super) const ACK_CHECK_EVERY: Time = Time::from_millis(10);

/// The least time between two checks how far a subscriber has read. Each can cost a PING.
pub(super) const ARRIVAL_CHECK_EVERY: Time = Time::from_millis(100);

/// If the host of a named client acks nothing for this long, another node tries to deliver.
pub(super) const NAMED_HOST_TIMEOUT: Time = Time::from_millis(1500);

/// Where the system reports no acks, data count as acked this long after their write. By default,
/// Windows has otherwise ended the connection.
pub(super) const ACKED_AFTER: Time = Time::from_secs(30);

// Receipts for tasks

/// A PING takes 8 KiB. So while half of its window is free, a PULL socket on this host gets PINGs
/// at least this far apart.
pub(super) const ASK_LOCAL_EVERY: Time = Time::from_millis(2);

/// The same for a PULL socket on a network.
pub(super) const ASK_REMOTE_EVERY: Time = Time::from_millis(100);

/// A receipt that takes this much longer than two of the fastest has waited for the program. The
/// window then shrinks.
pub(super) const RECEIPT_LATE_AFTER: Time = Time::from_millis(50);

// A starting program

/// For this long after its first subscription, a durable subscriber gets a backlog slowly.
pub(super) const START_TIME: Time = Time::from_secs(5);

/// The time between two of these messages. It is short, because some programs take a pause for the
/// end of their backlog.
pub(super) const START_PACE: Time = Time::from_millis(80);

/// A program that disconnects within this time may have failed to start.
pub(super) const SHORT_CONNECTION: Time = Time::from_secs(60);

/// Such ends form a series if they are less than this apart. Its finding lasts as long.
pub(super) const EARLY_END_REMEMBERED_FOR: Time = Time::from_secs(600);

// A drain

/// Once its node gets no new tasks for it, a silent worker has this time to read the waiting ones,
/// and as much again to confirm the last of them.
pub(super) const LAST_TASKS_TIMEOUT: Time = Time::from_millis(200);

/// A program with a request or a reply within this time gets as long for its last request. Others
/// are disconnected while they are idle, because a request of theirs is unlikely in that instant.
pub(super) const NEXT_CALL_WITHIN: Time = Time::from_millis(300);

/// A program that has made longer pauses gets twice the longest of them instead, up to this limit.
/// The requesters that are already disconnected wait meanwhile.
pub(super) const MAX_CALL_PAUSE: Time = Time::from_secs(2);

/// The client port closes for this long when the drain begins to disconnect its REQ sockets, and
/// again with each last reply. Most drains are over by then. A longer one needs the port for HTTP,
/// and for the calls of its workers.
pub(super) const PORT_PAUSE: Time = Time::from_secs(1);

/// The last byte of a requester's last reply follows this long after the rest has arrived, so that
/// libzmq has read that rest by then.
pub(super) const LAST_BYTE_AFTER: Time = Time::from_millis(30);

/// How long a publisher may continue to send after the node has half-closed the connection. ZeroMQ
/// closes its side at once.
pub(super) const HALF_CLOSE_TIMEOUT: Time = Time::from_secs(2);

/// How long a stopping node waits for the rest of a message that takes ZeroMQ several writes.
pub(super) const LAST_MESSAGE_TIMEOUT: Time = Time::from_secs(3);

/// How long a stopping node waits for a publisher that gets notices over another connection. libzmq
/// drops the unwritten messages when the node closes first.
pub(super) const MOVE_TIMEOUT: Time = Time::from_millis(500);

/// How long a drain waits for a client to close, once it gets nothing new. All programs of the host
/// pause meanwhile.
pub(super) const CLOSE_TIMEOUT: Time = Time::from_secs(1);
