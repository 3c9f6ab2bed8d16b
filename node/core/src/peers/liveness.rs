//! When a peer last took part in its sessions.

use crate::mesh::Time;

/// A session ends when its peer has accepted nothing for this long. A silent link is closed after 4
/// s, and dialing again takes up to 3 s. On a bad network there must be time for several attempts.
const SILENCE: Time = Time::from_secs(20);

/// A node that has accepted nothing for this long is stalled: publishers no longer wait for it, as
/// long as there is memory for its messages.
pub(crate) const STALL: Time = Time::from_millis(500);

/// A peer that sends something after this silence has returned.
pub(crate) const RETURN_AFTER: Time = Time::from_secs(1);

/// The signs of life of a peer.
///
/// Invariant: a pause of this node, once excused, does not count as silence of the peer.
#[derive(Debug)]
pub(crate) struct Liveness {
    /// When it last accepted anything.
    progress_at: Time,
    received_at: Time,
    returned_at: Time,
    taken_at: Time,
    is_stalled: bool,
}

impl Liveness {
    pub(super) fn new(now: Time) -> Self {
        Self {
            progress_at: now,
            received_at: now,
            returned_at: now,
            taken_at: now,
            is_stalled: false,
        }
    }

    /// When it last sent anything.
    pub(crate) fn received_at(&self) -> Time {
        self.received_at
    }

    /// When it last sent something after a silence.
    pub(crate) fn returned_at(&self) -> Time {
        self.returned_at
    }

    /// When it last acked a message, or had no unacked ones.
    pub(crate) fn taken_at(&self) -> Time {
        self.taken_at
    }

    /// Whether its link was down at the last check, or it had acked nothing for [`STALL`].
    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Whether it has accepted nothing for so long that its session must end.
    pub(crate) fn is_silent(&self, now: Time) -> bool {
        self.silence(now) >= SILENCE
    }

    pub(super) fn silence(&self, now: Time) -> Time {
        now.saturating_sub(self.progress_at)
    }

    pub(super) fn note_progress(&mut self, at: Time) {
        self.progress_at = at;
    }

    /// It gets the full time for its next ack.
    pub(super) fn restart(&mut self, now: Time) {
        (self.progress_at, self.taken_at) = (now, now);
    }

    pub(super) fn end_stall(&mut self) {
        self.is_stalled = false;
    }

    pub(super) fn note_received(&mut self, now: Time) -> bool {
        let is_back = now.saturating_sub(self.received_at) >= RETURN_AFTER;
        if is_back {
            self.returned_at = now;
        }
        self.received_at = now;
        is_back
    }

    /// This node did not run for this long, as a stopped process or a suspended machine. This time
    /// does not count as silence of the peer.
    pub(super) fn excuse(&mut self, late: Time, now: Time) {
        for since in [
            &mut self.progress_at,
            &mut self.received_at,
            &mut self.taken_at,
        ] {
            *since = (*since + late).min(now);
        }
    }

    pub(super) fn check_stall(&mut self, is_up: bool, has_acked_all: bool, now: Time) {
        if has_acked_all {
            self.taken_at = now;
        }
        self.is_stalled = !is_up || now.saturating_sub(self.taken_at) >= STALL;
    }
}
