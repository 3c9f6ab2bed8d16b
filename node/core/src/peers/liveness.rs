//! Tracks when a peer last sent or acked messages, to detect that it is stalled or that its session
//! must end.

use super::timers::{RETURN_AFTER_SILENCE, SESSION_TIMEOUT, STALLED_AFTER};
use crate::mesh::{Awake, Time};

/// When a peer last sent or acked messages, and whether it counts as stalled.
#[derive(Debug)]
pub(crate) struct Liveness {
    /// When the peer last showed that it takes this node's messages, such as by an ack.
    progress_at: Awake,
    received_at: Awake,
    returned_at: Awake,
    taken_at: Awake,
    is_stalled: bool,
}

impl Liveness {
    pub(super) fn new(now: Awake) -> Self {
        Self {
            progress_at: now,
            received_at: now,
            returned_at: now,
            taken_at: now,
            is_stalled: false,
        }
    }

    /// When the peer last sent anything.
    pub(crate) fn received_at(&self) -> Awake {
        self.received_at
    }

    /// When this node last heard from the peer after a silence of at least
    /// [`RETURN_AFTER_SILENCE`].
    pub(crate) fn returned_at(&self) -> Awake {
        self.returned_at
    }

    /// When the peer last acked a message of this node, or was last found to have nothing left to
    /// ack.
    pub(crate) fn taken_at(&self) -> Awake {
        self.taken_at
    }

    /// Whether, at the last tick, the link to the peer was down or messages had waited for
    /// [`STALLED_AFTER`] without any ack.
    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Whether the peer has accepted nothing for so long that its session must end.
    pub(crate) fn is_silent(&self, now: Awake) -> bool {
        self.silence(now) >= SESSION_TIMEOUT
    }

    pub(super) fn silence(&self, now: Awake) -> Time {
        now.since(self.progress_at)
    }

    pub(super) fn note_progress(&mut self, at: Awake) {
        self.progress_at = at;
    }

    /// Restarts the two timeouts after which a silent peer counts as stalled and loses its session.
    pub(super) fn restart(&mut self, now: Awake) {
        self.progress_at = now;
        self.taken_at = now;
    }

    pub(super) fn end_stall(&mut self) {
        self.is_stalled = false;
    }

    pub(super) fn note_received(&mut self, now: Awake) -> bool {
        let is_back = now.since(self.received_at) >= RETURN_AFTER_SILENCE;
        if is_back {
            self.returned_at = now;
        }
        self.received_at = now;
        is_back
    }

    pub(super) fn check_stall(&mut self, is_up: bool, has_acked_all: bool, now: Awake) {
        if has_acked_all {
            self.taken_at = now;
        }
        self.is_stalled = !is_up || now.since(self.taken_at) >= STALLED_AFTER;
    }
}
