//! The contact to one other node: its links, and whether it answers.

use std::sync::Arc;

use super::ids::Time;
use super::placement::Site;
use super::{DOUBT, LinkEvent};

/// A node is unreachable when one of its links has been down for this long, or both silent.
const UNREACHABLE_AFTER: Time = Time::from_secs(5);

/// If this node cannot dial an owner for this long, published messages go to its successor.
const UNLINKED_AFTER: Time = Time::from_secs(2);

/// Links carry a ping every second. After this much silence, the other node may have declared this
/// one dead and be about to continue without it.
pub(super) const SILENT_AFTER: Time = Time::from_secs(2);

/// A link that carries nothing for this long has stalled: a ping is well overdue.
const STALLED_AFTER: Time = Time::from_millis(1400);

/// On a lossy link, the backlog of a stall can take as long as the stall did, up to this time.
const MAX_CATCH_UP: Time = Time::from_secs(15);

/// The copies of a dead node have new replicas within this time after the report of its death.
const REPAIR: Time = Time::from_secs(3);

/// A node that is reported dead and stays silent for this long counts as lost for good.
const LOST_AFTER: Time = Time::from_secs(600);

#[derive(Clone, Debug)]
pub(super) struct Contact {
    /// Its version of the link protocol, or 0 if that is not known.
    pub(super) protocol: u16,
    /// Where it runs, if it has said so.
    pub(super) site: Option<Arc<Site>>,
    pub(super) has_disk: bool,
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
    dead_since: Option<Time>,
    /// A node that could have its replicas died with it, and has restarted without them.
    pub(super) has_last_copies: bool,
    /// Its address refuses connections.
    is_refused: bool,
    /// When the last cut ended.
    returned_at: Option<Time>,
    /// When the last bytes arrived on the link that it dials, and the end and the length of
    /// that link's last stall.
    received_at: Option<Time>,
    stall: Option<(Time, Time)>,
    /// Until when the backlog of a stall may still arrive, and the length of that stall.
    backlog: Option<(Time, Time)>,
}

impl Contact {
    pub(super) fn new(now: Time) -> Self {
        Self {
            protocol: 0,
            site: None,
            has_disk: false,
            is_up: false,
            is_accepted: false,
            down_since: Some(now),
            is_unreachable: false,
            dialing_since: Some(now),
            is_unlinked: false,
            heard_at: None,
            is_silent: false,
            is_known: false,
            dead_since: None,
            has_last_copies: false,
            is_refused: false,
            returned_at: None,
            received_at: None,
            stall: None,
            backlog: None,
        }
    }

    pub(super) fn is_needed(&self) -> bool {
        self.is_known || self.is_up || self.is_accepted
    }

    pub(super) fn is_dead(&self) -> bool {
        self.dead_since.is_some()
    }

    pub(super) fn is_reachable(&self) -> bool {
        !self.is_unreachable
    }

    pub(super) fn is_linked(&self) -> bool {
        self.dead_since.is_none() && !self.is_unlinked
    }

    pub(super) fn is_answering(&self) -> bool {
        self.is_accepted && self.heard_at.is_some() && !self.is_silent
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.is_known && !self.is_refused && self.is_lost()
    }

    /// Whether it does not answer, or has only just returned.
    pub(super) fn was_cut_off(&self, now: Time) -> bool {
        self.is_lost() || self.returned_at.is_some_and(|at| now < at + DOUBT)
    }

    /// The length of a stall that has just ended.
    pub(super) fn stall(&self, now: Time) -> Option<Time> {
        let stall = self.stall.filter(|(end, _)| now < *end + DOUBT);
        stall.map(|(_, length)| length)
    }

    /// For how long a message that arrives now may have waited in a stall.
    pub(super) fn backlog_age(&self, now: Time) -> Option<Time> {
        let backlog = self.backlog.filter(|(until, _)| now < *until);
        backlog.map(|(_, length)| length)
    }

    /// When a stall has ended, if that was just now.
    pub(super) fn end_of_stall(&self, now: Time) -> Option<Time> {
        self.stall
            .map(|(end, _)| end)
            .filter(|end| now < *end + DOUBT)
    }

    /// Whether it is reported dead, but may be running with its copies.
    pub(super) fn may_return(&self, now: Time) -> bool {
        self.is_cut_off() && self.dead_since.is_some_and(|at| now < at + LOST_AFTER)
    }

    /// Whether both are reported dead, and neither could replace the copies of the other.
    pub(super) fn died_with(&self, other: &Self) -> bool {
        let is_soon = |one: &Self, other: &Self| {
            let repaired_at = other.dead_since.map(|at| at + REPAIR);
            repaired_at.is_some_and(|at| one.heard_at.is_some_and(|heard| heard < at))
        };
        is_soon(self, other) && is_soon(other, self)
    }

    fn is_lost(&self) -> bool {
        self.is_silent || self.dead_since.is_some()
    }

    /// Notes what gossip reports. Returns whether an answer has changed, as the next methods do.
    pub(super) fn set_standing(&mut self, is_known: bool, is_dead: bool, now: Time) -> bool {
        self.has_last_copies &= is_dead;
        let since = is_dead.then(|| self.dead_since.unwrap_or(now));
        self.change(now, |it| (it.is_known, it.dead_since) = (is_known, since))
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
                let length = now.saturating_sub(it.received_at.replace(now).unwrap_or(now));
                if length >= STALLED_AFTER {
                    it.stall = Some((now, length.max(it.stall(now).unwrap_or_default())));
                    let until = now + length.clamp(DOUBT, MAX_CATCH_UP);
                    let earlier = it.backlog.filter(|(until, _)| now < *until);
                    let (before, age) = earlier.unwrap_or_default();
                    it.backlog = Some((until.max(before), length.max(age)));
                }
            }
        })
    }

    pub(super) fn check(&mut self, now: Time) -> bool {
        self.change(now, |_| {})
    }

    /// This node did not run for this long, which is not the peer's fault.
    pub(super) fn excuse(&mut self, paused: Time, now: Time) {
        if self.dead_since.is_some() {
            return;
        }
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
                it.is_answering(),
                it.is_unreachable,
                it.is_unlinked,
                it.stall,
                it.dead_since,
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
