//! All that time can do to a session. None of these times is configurable.
//!
//! On each [`TICK`], this node asks for overdue acks, and checks each peer. If a peer stops
//! answering, its session goes through these steps:
//!
//! - After [`STALLED_AFTER`], publishers stop waiting for the peer. Its messages stay.
//! - After about 2 s, gossip reports the peer as dead. The session stays, because gossip can be
//!   wrong. But its unacked requests, tasks and copies of values are removed, since other nodes
//!   take over that work, and acks to publishers no longer wait for the peer.
//! - After 4 s, the driver closes the silent link, and dials again (`link/timing.rs` in
//!   `node/data`). A new link resends all unacked messages. Nothing else in a session resends:
//!   there is no retransmission timer.
//! - After [`SESSION_TIMEOUT`], the session ends. Its published messages are dropped and counted,
//!   and its tunnels close. If a link to the peer works again, a new session begins.
//! - After [`GONE_PEER_REMEMBERED_FOR`], this node forgets what it has received from the peer.
//!
//! A session ends sooner if the peer has left, if gossip has not known the peer for 6 s, or if the
//! peer is reported dead and its address refuses connections. The tick also ends the session to a
//! peer that is reported dead if its messages exceed a quarter of `node-budget` or delay a drain,
//! or if only gossip had reported the peer's return. `pubsub/remote/members.rs` decides this.
//!
//! An idle session never expires, because its links carry pings, or rest. Waits for a peer count
//! `Awake` time, so a pause of this node does not make them expire. But the peers keep counting,
//! and end their sessions to a node that is paused for 20 s. The timers in `mesh/timers.rs` route
//! new messages around a silent peer, but end no session.

use crate::mesh::Time;

// The tick

/// How often the timers of sessions and of publish/subscribe are checked. Each of these timers can
/// expire late by this much.
pub(crate) const TICK: Time = Time::from_millis(250);

// Acks

/// This long after a node last asked a peer for an ack, it asks again with its next message or
/// tick. This time plus one tick is well below [`STALLED_AFTER`], so a healthy peer does not count
/// as stalled. If a client waits for the ack, the node asks at once.
pub(super) const ASK_FOR_ACK_EVERY: Time = Time::from_millis(100);

/// A node acks without being asked if a peer's message arrives this long after the node's last ack.
/// This is needed because the peer's request for an ack can take long to arrive over a congested
/// link.
pub(super) const UNASKED_ACK_EVERY: Time = Time::from_millis(200);

// Silent peers

/// A peer is stalled if messages wait for it and it has acked none for this long, or if the link to
/// it is down. Until its next ack, it does not slow publishers down, as long as this node has
/// memory to buffer the messages for it.
pub(crate) const STALLED_AFTER: Time = Time::from_millis(500);

/// A peer that sends something after this much silence counts as having returned. Its session
/// continues. But for a named client that is connected to both nodes, they check again which of
/// them delivers.
pub(crate) const RETURN_AFTER_SILENCE: Time = Time::from_secs(1);

/// A session ends when its peer has accepted nothing for this long. An ack, an answered ping, a new
/// link and progress in writing to the link each restart the timer. The time allows for several
/// reconnects on a bad network, each of which takes up to 7 s.
pub(crate) const SESSION_TIMEOUT: Time = Time::from_secs(20);

/// A session ends when its peer has been missing from gossip's list of nodes for this long. That
/// can happen if this node has learned of the peer only from another member. The list is updated
/// every second, so by then a newer process must have replaced the peer.
///
/// Until the session ends, the confirmation of new subscriptions can wait for that peer.
pub(super) const UNKNOWN_MEMBER_TIMEOUT: Time = Time::from_secs(6);

// Peers that have gone

/// This long after a peer has gone, this node forgets the peer's subscriptions and which of its
/// messages have arrived. Until then, a peer that was only cut off can resume its session to this
/// node without causing duplicates.
pub(crate) const GONE_PEER_REMEMBERED_FOR: Time = Time::from_secs(600);

/// How often this node frees outdated state, such as the sequence numbers that it has received from
/// peers that are long gone.
pub(crate) const CLEAN_UP_EVERY: Time = Time::from_secs(30);
