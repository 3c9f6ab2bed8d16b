//! The contact to one other node: its state, and the timers that change it.

use std::sync::Arc;

use super::ids::Time;
use super::placement::Site;
use super::state::{Health, Hearing, PeerState, Standing};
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

#[derive(Clone, Debug)]
pub(super) struct Contact {
    /// Where it runs, if it has said so.
    pub(super) site: Option<Arc<Site>>,
    pub(super) has_disk: bool,
    state: PeerState,
    /// Since when one of the two links is down.
    down_since: Option<Time>,
    /// Since when the link that this node dials is down.
    dialing_since: Option<Time>,
    /// When its last bytes arrived.
    heard_at: Option<Time>,
    /// When the last cut ended.
    returned_at: Option<Time>,
    /// When the last bytes arrived on the link that it dials, and the end and the length of
    /// that link's last stall. A link that comes up late has stalled, too.
    received_at: Time,
    stall: Option<(Time, Time)>,
    /// Until when the backlog of a stall may still arrive, and the length of that stall.
    backlog: Option<(Time, Time)>,
}

impl Contact {
    pub(super) fn new(now: Time) -> Self {
        Self {
            site: None,
            has_disk: false,
            state: PeerState::default(),
            down_since: Some(now),
            dialing_since: Some(now),
            heard_at: None,
            returned_at: None,
            received_at: now,
            stall: None,
            backlog: None,
        }
    }

    pub(super) fn is_needed(&self) -> bool {
        self.state.standing().is_current() || self.state.is_any_up()
    }

    pub(super) fn state(&self) -> PeerState {
        self.state
    }

    /// Whether it does not answer, or has only just returned.
    pub(super) fn was_cut_off(&self, now: Time) -> bool {
        self.state.is_lost() || self.returned_at.is_some_and(|at| now < at + DOUBT)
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

    pub(super) fn heard_at(&self) -> Option<Time> {
        self.heard_at
    }

    /// Notes what gossip reports. Returns whether an answer has changed, as the next methods do.
    pub(super) fn set_standing(&mut self, standing: Standing, now: Time) -> bool {
        let state = self.state.with_standing(standing);
        self.change(now, |it| it.state = state)
    }

    pub(super) fn handle(&mut self, event: LinkEvent, now: Time) -> bool {
        self.change(now, |it| match event {
            LinkEvent::Heard => it.heard_at = Some(now),
            LinkEvent::Received => {
                it.heard_at = Some(now);
                let length = now.saturating_sub(std::mem::replace(&mut it.received_at, now));
                if length >= STALLED_AFTER {
                    it.stall = Some((now, length.max(it.stall(now).unwrap_or_default())));
                    let until = now + length.clamp(DOUBT, MAX_CATCH_UP);
                    let earlier = it.backlog.filter(|(until, _)| now < *until);
                    let (before, age) = earlier.unwrap_or_default();
                    it.backlog = Some((until.max(before), length.max(age)));
                }
            }
            other => it.state.handle(other),
        })
    }

    pub(super) fn check(&mut self, now: Time) -> bool {
        self.change(now, |_| {})
    }

    /// This node did not run for this long, which is not the peer's fault.
    pub(super) fn excuse(&mut self, paused: Time, now: Time) {
        if !self.state.is_awaited() {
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
        let (before, stall) = (self.state, self.stall);
        change(self);
        let is_down = !self.state.is_up() || !self.state.is_accepted();
        self.down_since = is_down.then(|| self.down_since.unwrap_or(now));
        let has_lasted = |since: Option<Time>, time| since.is_some_and(|it| now >= it + time);
        let bad_since = [self.down_since, self.heard_at];
        self.dialing_since = (!self.state.is_up()).then(|| self.dialing_since.unwrap_or(now));
        self.state.set_health(Health {
            hearing: match self.heard_at {
                None => Hearing::Never,
                at if has_lasted(at, SILENT_AFTER) => Hearing::Silent,
                Some(_) => Hearing::Recent,
            },
            is_unlinked: has_lasted(self.dialing_since, UNLINKED_AFTER),
            is_broken: bad_since
                .iter()
                .any(|it| has_lasted(*it, UNREACHABLE_AFTER)),
        });
        if before.is_lost() && !self.state.is_lost() {
            self.returned_at = Some(now);
        }
        self.stall != stall || self.state != before && self.state.answers() != before.answers()
    }
}
