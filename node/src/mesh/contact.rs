//! The contact to one other node: its links, and whether it answers.

use super::{DOUBT, LinkEvent};
use crate::forward::Time;

/// A node is unreachable when one of its links has been down for this long, or both silent.
const UNREACHABLE_AFTER: Time = Time::from_secs(5);

/// If this node cannot dial an owner for this long, published messages go to its successor.
const UNLINKED_AFTER: Time = Time::from_secs(2);

/// Links carry a ping every second. After this much silence, the other node may have declared this
/// one dead and be about to continue without it.
const SILENT_AFTER: Time = Time::from_secs(2);

#[derive(Clone, Debug)]
pub(super) struct Contact {
    /// Its version of the link protocol merges copies.
    pub(super) merges: bool,
    /// Whether the link that this node dials is up, and the one that the peer dials.
    is_up: bool,
    is_accepted: bool,
    /// Since when one of them is down.
    down_since: Option<Time>,
    is_unreachable: bool,
    /// Since when the link that this node dials is down.
    dialing_since: Option<Time>,
    is_unlinked: bool,
    /// When its last bytes arrived.
    heard_at: Option<Time>,
    is_silent: bool,
    /// Gossip reports it as alive or dead. Otherwise it has left, or was replaced.
    is_known: bool,
    is_dead: bool,
    /// Its address refuses connections.
    is_refused: bool,
    /// When the last cut ended.
    returned_at: Option<Time>,
    /// When the last bytes arrived on the link that it dials, and when that link last continued
    /// after a stall.
    received_at: Option<Time>,
    continued_at: Option<Time>,
}

impl Contact {
    pub(super) fn new(now: Time) -> Self {
        Self {
            merges: false,
            is_up: false,
            is_accepted: false,
            down_since: Some(now),
            is_unreachable: false,
            dialing_since: Some(now),
            is_unlinked: false,
            heard_at: None,
            is_silent: false,
            is_known: false,
            is_dead: false,
            is_refused: false,
            returned_at: None,
            received_at: None,
            continued_at: None,
        }
    }

    pub(super) fn is_needed(&self) -> bool {
        self.is_known || self.is_up || self.is_accepted
    }

    pub(super) fn is_reachable(&self) -> bool {
        !self.is_unreachable
    }

    pub(super) fn is_linked(&self) -> bool {
        !self.is_dead && !self.is_unlinked
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.is_known && !self.is_refused && self.is_lost()
    }

    /// Whether it does not answer, or has only just returned.
    pub(super) fn was_cut_off(&self, now: Time) -> bool {
        self.is_lost() || self.returned_at.is_some_and(|at| now < at + DOUBT)
    }

    pub(super) fn was_stalled(&self, now: Time) -> bool {
        self.continued_at.is_some_and(|at| now < at + DOUBT)
    }

    fn is_lost(&self) -> bool {
        self.is_silent || self.is_dead
    }

    /// Notes what gossip reports. Returns whether an answer has changed, as the next methods do.
    pub(super) fn set_standing(&mut self, is_known: bool, is_dead: bool, now: Time) -> bool {
        self.change(now, |it| (it.is_known, it.is_dead) = (is_known, is_dead))
    }

    pub(super) fn handle(&mut self, event: LinkEvent, now: Time) -> bool {
        self.change(now, |it| match event {
            LinkEvent::Up => (it.is_up, it.is_refused) = (true, false),
            LinkEvent::Down => it.is_up = false,
            LinkEvent::Refused => it.is_refused = true,
            LinkEvent::Accepted => it.is_accepted = true,
            LinkEvent::Closed => it.is_accepted = false,
            LinkEvent::Heard => it.heard_at = Some(now),
            LinkEvent::Received => {
                it.heard_at = Some(now);
                let before = it.received_at.replace(now);
                if before.is_some_and(|at| now >= at + SILENT_AFTER) {
                    it.continued_at = Some(now);
                }
            }
        })
    }

    pub(super) fn check(&mut self, now: Time) -> bool {
        self.change(now, |_| {})
    }

    /// This node did not run for this long, which is not the peer's fault.
    pub(super) fn excuse(&mut self, paused: Time, now: Time) {
        let times = [
            &mut self.heard_at,
            &mut self.down_since,
            &mut self.dialing_since,
        ];
        for since in times.into_iter().flatten() {
            *since = (*since + paused).min(now);
        }
    }

    fn change(&mut self, now: Time, change: impl FnOnce(&mut Self)) -> bool {
        let answers = |it: &Self| {
            (
                it.is_lost(),
                it.is_cut_off(),
                it.is_unreachable,
                it.is_unlinked,
                it.continued_at,
            )
        };
        let (before, was_lost) = (answers(self), self.is_lost());
        change(self);
        let is_down = !self.is_up || !self.is_accepted;
        self.down_since = is_down.then(|| self.down_since.unwrap_or(now));
        let has_lasted = |since: Option<Time>, time| since.is_some_and(|it| now >= it + time);
        let bad_since = [self.down_since, self.heard_at];
        self.is_unreachable = bad_since
            .iter()
            .any(|it| has_lasted(*it, UNREACHABLE_AFTER));
        self.dialing_since = (!self.is_up).then(|| self.dialing_since.unwrap_or(now));
        self.is_unlinked = has_lasted(self.dialing_since, UNLINKED_AFTER);
        self.is_silent = has_lasted(self.heard_at, SILENT_AFTER);
        if was_lost && !self.is_lost() {
            self.returned_at = Some(now);
        }
        answers(self) != before
    }
}
