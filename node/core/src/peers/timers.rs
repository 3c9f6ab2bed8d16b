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
//! An idle session never expires, because links carry a ping every second. Waits for a peer count
//! `Awake` time, so a pause of this node does not make them expire. But the peers keep counting,
//! and end their sessions to a node that is paused for 20 s. The timers in `mesh/timers.rs` route
//! new messages around a silent peer, but end no session.

use crate::mesh::Time;

// The tick

/// How often the timers of sessions and of publish/subscribe are checked. Each of these timers can
/// expire late by this much.
pub(crate) const TICK: Time = Time::from_millis(250);

// Acks

/// This long after its last request for an ack, a sender asks again, with its next message or tick.
/// Even with a tick added, this is well below [`STALLED_AFTER`]. If a client waits for the ack, the
/// sender asks at once.
pub(super) const ASK_FOR_ACK_EVERY: Time = Time::from_millis(100);

/// A receiver acks without a request if a message arrives this long after its last ack. On a full
/// link, the sender's request can take long to arrive.
pub(super) const UNASKED_ACK_EVERY: Time = Time::from_millis(200);

// Silent peers

/// A peer is stalled if it has acked none of its waiting messages for this long, or if its link is
/// down. Until its next ack, publishers do not wait for the peer, as long as there is memory for
/// its messages.
pub(crate) const STALLED_AFTER: Time = Time::from_millis(500);

/// A peer that sends something after this much silence counts as having returned. The session
/// continues, but the nodes of named clients check again which of them delivers.
pub(crate) const RETURN_AFTER_SILENCE: Time = Time::from_secs(1);

/// A session ends when its peer has accepted nothing for this long. An ack, an answered ping, a new
/// link and progress in writing each restart the timer. Closing a silent link and dialing again
/// take up to 7 s, and a bad network needs several attempts.
pub(crate) const SESSION_TIMEOUT: Time = Time::from_secs(20);

/// A session also ends when gossip has not known its peer for this long, as when only another
/// member has named the peer. Gossip publishes a view every second, so a newer process must have
/// replaced the peer. Until then, new subscriptions can wait for the peer.
pub(super) const UNKNOWN_MEMBER_TIMEOUT: Time = Time::from_secs(6);

// Peers that have gone

/// This long after a peer has gone, this node forgets its sequence numbers and subscriptions. Until
/// then, a peer that was only cut off can continue its own session without duplicates.
pub(crate) const GONE_PEER_REMEMBERED_FOR: Time = Time::from_secs(600);

/// How often this node looks for gone peers to forget, and for other outdated sequence numbers.
pub(crate) const CLEAN_UP_EVERY: Time = Time::from_secs(30);
