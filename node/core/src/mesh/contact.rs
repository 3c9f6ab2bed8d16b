//! Tracks the links and the barrier to one peer, and decides when the peer counts as silent or
//! unreachable.

use super::barrier::{Barrier, Gap};
use super::state::{Health, Hearing, PeerState, Standing};
use super::timers::{
    LINK_SILENT_AFTER, LINK_STALLED_AFTER, PEER_UNLINKED_AFTER, PEER_UNREACHABLE_AFTER,
};
use super::{Awake, LinkEvent};

#[derive(Clone, Debug)]
pub(super) struct Contact {
    pub(super) has_disk: bool,
    /// The peer's disk is nearly full.
    pub(super) is_disk_short: bool,
    /// The peer has yet to load its disk.
    pub(super) is_restoring: bool,
    pub(super) barrier: Barrier,
    state: PeerState,
    /// Since when at least one of the two links between this node and the peer has been down.
    down_since: Option<Awake>,
    /// Since when the link that this node dials is down.
    dialing_since: Option<Awake>,
    /// When bytes from the peer last arrived on either link.
    heard_at: Option<Awake>,
    /// When bytes last arrived on the link that the peer dials. At first, it is the time when this
    /// node learned of the peer, so that a link that comes up late counts as stalled.
    received_at: Awake,
    /// When each link last opened or delivered bytes: first the link that this node dials, then the
    /// link that the peer dials.
    carried_at: [Awake; 2],
}

impl Contact {
    pub(super) fn new(now: Awake) -> Self {
        Self {
            has_disk: false,
            is_disk_short: false,
            is_restoring: false,
            barrier: Barrier::default(),
            state: PeerState::default(),
            down_since: Some(now),
            dialing_since: Some(now),
            heard_at: None,
            received_at: now,
            carried_at: [now; 2],
        }
    }

    pub(super) fn is_needed(&self) -> bool {
        self.state.standing().is_current() || self.state.is_any_up()
    }

    pub(super) fn state(&self) -> PeerState {
        self.state
    }

    pub(super) fn is_apart(&self) -> bool {
        self.state.is_lost() || self.barrier.gap().is_some()
    }

    /// Whether either link to the peer has delivered no bytes for `LINK_SILENT_AFTER`. A link that
    /// is merely slow does not count, because it still delivers some.
    pub(super) fn lacks_link(&self, now: Awake) -> bool {
        self.carried_at
            .iter()
            .any(|it| now >= *it + LINK_SILENT_AFTER)
    }

    /// Notes gossip's report about the peer. Returns whether the patterns must learn of a change.
    pub(super) fn set_standing(&mut self, standing: Standing, now: Awake) -> bool {
        let state = self.state.with_standing(standing);
        self.change(now, |it| it.state = state)
    }

    pub(super) fn handle(&mut self, event: LinkEvent, now: Awake) -> bool {
        match event {
            LinkEvent::Up | LinkEvent::Heard => self.carried_at[0] = now,
            LinkEvent::Accepted | LinkEvent::Received => self.carried_at[1] = now,
            LinkEvent::Down | LinkEvent::Refused | LinkEvent::Closed => {}
        }
        self.change(now, |it| match event {
            LinkEvent::Heard => it.heard_at = Some(now),
            LinkEvent::Received => {
                it.heard_at = Some(now);
                if now >= std::mem::replace(&mut it.received_at, now) + LINK_STALLED_AFTER {
                    it.barrier.raise(Some(Gap::Stall));
                }
            }
            other => it.state.handle(other),
        })
    }

    pub(super) fn check(&mut self, now: Awake) -> bool {
        self.change(now, |_| {})
    }

    fn change(&mut self, now: Awake, change: impl FnOnce(&mut Self)) -> bool {
        let (before, barrier) = (self.state, self.barrier);
        change(self);
        let is_down = !self.state.is_up() || !self.state.is_accepted();
        self.down_since = is_down.then(|| self.down_since.unwrap_or(now));
        let has_lasted = |since: Option<Awake>, time| since.is_some_and(|it| now >= it + time);
        let bad_since = [self.down_since, self.heard_at];
        self.dialing_since = (!self.state.is_up()).then(|| self.dialing_since.unwrap_or(now));
        self.state.set_health(Health {
            hearing: match self.heard_at {
                None => Hearing::Never,
                at if has_lasted(at, LINK_SILENT_AFTER) => Hearing::Silent,
                Some(_) => Hearing::Recent,
            },
            is_unlinked: has_lasted(self.dialing_since, PEER_UNLINKED_AFTER),
            is_broken: bad_since
                .iter()
                .any(|it| has_lasted(*it, PEER_UNREACHABLE_AFTER)),
        });
        if before.is_lost() && !self.state.is_lost() {
            self.barrier.raise(Some(Gap::Cut));
        } else if self.state.standing() == Standing::Alive && before.standing() != Standing::Alive {
            self.barrier.raise(None);
        }
        self.barrier != barrier || self.state != before && self.state.answers() != before.answers()
    }
}
