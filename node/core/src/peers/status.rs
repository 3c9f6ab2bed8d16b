//! The facts about a peer and its session that publish/subscribe needs to route messages.

use crate::mesh::{Awake, Instance, PeerState};
use crate::wire::SessionEpoch;

/// A copy of a peer's state, so that routing a message needs no access to the sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) instance: Instance,
    pub(crate) state: PeerState,
    /// Whether this node has a session to the peer.
    pub(crate) is_member: bool,
    /// The number of this node's latest session to the peer. Each new session has a higher one.
    pub(crate) epoch: SessionEpoch,
    /// Whether the last tick found the link to the peer down, or the peer's acks overdue.
    pub(crate) is_stalled: bool,
    /// When the peer last sent anything.
    pub(crate) received_at: Awake,
    /// When this node last heard from the peer after a silence of at least `RETURN_AFTER_SILENCE`.
    pub(crate) returned_at: Awake,
    /// When the peer last acked a message of this node, or was last found to have nothing left to
    /// ack.
    pub(crate) taken_at: Awake,
}
