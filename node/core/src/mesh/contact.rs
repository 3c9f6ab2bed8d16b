//! Tracks the links and the barrier to one peer, and decides when the peer counts as silent or
//! unreachable.

use super::barrier::{Barrier, Gap};
use super::state::{Health, Hearing, PeerState, Standing};
use super::timers::{
    LINK_SILENT_AFTER, LINK_STALLED_AFTER, PEER_UNLINKED_AFTER, PEER_UNREACHABLE_AFTER,
};
use super::{Awake, LinkEvent};

/// One of the two links between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Side {
    /// This node dialed it: messages go out, and acks come in.
    Dialed,
    /// The peer dialed it: messages come in, and acks go out.
    Accepted,
}

/// Until when the silence of a link is agreed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rested {
    Never,
    Until(Awake),
    Ongoing,
}

impl Rested {
    /// Since when a link or peer counts as silent, if its last bytes came at `heard_at`.
    fn silent_since(self, heard_at: Awake, now: Awake) -> Awake {
        match self {
            Self::Never => heard_at,
            Self::Until(until) => heard_at.max(until),
            Self::Ongoing => now,
        }
    }
}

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
    /// The rests of both links, in the same order.
    rested: [Rested; 2],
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
            rested: [Rested::Never; 2],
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
            .into_iter()
            .zip(self.rested)
            .any(|(at, rested)| now >= rested.silent_since(at, now) + LINK_SILENT_AFTER)
    }

    /// Whether this node only presumes that it reaches the peer: both links rest, or nothing has
    /// arrived since they did.
    pub(super) fn is_presumed(&self) -> bool {
        let heard = self.heard_at.map_or(Rested::Never, Rested::Until);
        self.both_rested() > heard && !self.state.is_lost()
    }

    /// Until when both links rest. While either link is awake, the peer must answer its pings.
    fn both_rested(&self) -> Rested {
        let [dialed, accepted] = self.rested;
        dialed.min(accepted)
    }

    pub(super) fn set_rest(&mut self, side: Side, until: Option<Awake>) {
        self.rested[side as usize] = until.map_or(Rested::Ongoing, Rested::Until);
    }

    fn end_rest(&mut self, side: Side, now: Awake) {
        if self.rested[side as usize] == Rested::Ongoing {
            self.set_rest(side, Some(now));
        }
    }

    pub(super) fn excuse_silence(&mut self, until: Awake) {
        self.received_at = self.received_at.max(until);
    }

    /// Notes gossip's report about the peer. Returns whether the patterns must learn of a change.
    pub(super) fn set_standing(&mut self, standing: Standing, now: Awake) -> bool {
        let state = self.state.with_standing(standing);
        self.update_state(now, |it| it.state = state)
    }

    /// Applies an event of a link to or from the peer. Returns whether the barrier or the peer's
    /// visible state has changed.
    pub(super) fn handle(&mut self, event: LinkEvent, now: Awake) -> bool {
        match event {
            LinkEvent::Up | LinkEvent::Heard => self.carried_at[Side::Dialed as usize] = now,
            LinkEvent::Accepted | LinkEvent::Received => {
                self.carried_at[Side::Accepted as usize] = now
            }
            LinkEvent::Down | LinkEvent::Refused | LinkEvent::Closed => {}
        }
        match event {
            LinkEvent::Up | LinkEvent::Down => self.end_rest(Side::Dialed, now),
            LinkEvent::Accepted | LinkEvent::Closed => self.end_rest(Side::Accepted, now),
            LinkEvent::Refused | LinkEvent::Heard | LinkEvent::Received => {}
        }
        self.update_state(now, |contact| match event {
            LinkEvent::Heard => contact.heard_at = Some(now),
            LinkEvent::Received => {
                contact.heard_at = Some(now);
                let was_stalled = now >= contact.received_at + LINK_STALLED_AFTER;
                contact.received_at = now;
                if was_stalled {
                    contact.barrier.raise(Some(Gap::Stall));
                }
            }
            other => contact.state.handle(other),
        })
    }

    pub(super) fn check(&mut self, now: Awake) -> bool {
        self.update_state(now, |_| {})
    }

    /// Runs `change`, and then recomputes the health of the links. Returns whether the barrier or
    /// the peer's visible state has changed.
    fn update_state(&mut self, now: Awake, change: impl FnOnce(&mut Self)) -> bool {
        let before = self.state;
        let barrier = self.barrier;
        change(self);

        let is_down = !self.state.is_up() || !self.state.is_accepted();
        self.down_since = is_down.then(|| self.down_since.unwrap_or(now));
        let has_lasted = |since: Option<Awake>, time| since.is_some_and(|it| now >= it + time);
        let rested = self.both_rested();
        let silent_since = self.heard_at.map(|at| rested.silent_since(at, now));
        let bad_since = [self.down_since, silent_since];
        self.dialing_since = (!self.state.is_up()).then(|| self.dialing_since.unwrap_or(now));
        self.state.set_health(Health {
            hearing: match silent_since {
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
        let has_visible_change =
            self.state != before && self.state.visible_state() != before.visible_state();
        self.barrier != barrier || has_visible_change
    }
}
