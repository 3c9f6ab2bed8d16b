//! Maintains the link to one peer. Connection attempts on several routes race, and the winner
//! becomes the link.

use zmesh_gossip::State;

use super::Target;
use super::attempts::{Attempt, Failure, Output, Outputs, Route};
use super::probation::Probation;
use super::refusal::Refusal;
use super::search::{Relays, Search};
use super::timers::{FIRST_REDIAL_PAUSE, LINK_OVERDUE_AFTER, MAX_REDIAL_PAUSE, USUAL_ROUTE_GRACE};
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};

/// After this many failed handshakes on the direct route to a peer, relays are preferred. It allows
/// one try with the encryption key and one without.
const MAX_FAILED_HANDSHAKES: u8 = 2;

#[derive(Clone, Copy, Debug)]
struct Link {
    attempt: Attempt,
    overdue_at: Time,
    /// A resting link is never overdue.
    is_resting: bool,
}

#[derive(Debug)]
enum Phase {
    /// No search for a route to the peer is running. Either the link works, or this node pauses
    /// before it redials after a failure.
    Idle,
    /// This node searches for a route to the peer, because it has no link, or no ack or PONG has
    /// arrived on the link for too long.
    Searching(Search),
    /// This attempt has reached the peer through a relay, and begins its handshake at the given
    /// time. Until then, the current link's route can still win, or the direct route if there is no
    /// link.
    Found(Attempt, Time),
    Opening(Attempt),
}

/// The link to one peer, and the connection attempts to establish or replace it.
///
/// Invariant: only one attempt is in its handshake at a time, and an attempt replaces the link only
/// after its handshake has succeeded.
#[derive(Debug)]
pub(super) struct Dial {
    peer: Instance,
    target: Target,
    state: State,
    link: Option<Link>,
    phase: Phase,
    /// The connection attempts that still wait for the peer's first bytes.
    racing: Vec<Attempt>,
    /// When the direct route may be tried again after a failure.
    retry_at: Time,
    pause: Time,
    tries_plain: bool,
    /// How many handshakes with the peer have failed on the direct route. It is reset when a link
    /// opens, or when these failures make this node try a handshake through a relay.
    failed_handshakes: u8,
    /// The relay that this node or the peer last used to dial the other. A search for a relay tries
    /// it first.
    preferred: Option<Instance>,
    probation: Probation,
    refusal: Refusal,
}

impl Dial {
    pub(super) fn new(peer: Instance, target: Target, now: Time) -> Self {
        Self {
            peer,
            target,
            state: State::Alive,
            link: None,
            phase: Phase::Idle,
            racing: Vec::new(),
            retry_at: now,
            pause: FIRST_REDIAL_PAUSE,
            tries_plain: false,
            failed_handshakes: 0,
            preferred: None,
            probation: Probation::default(),
            refusal: Refusal::default(),
        }
    }

    pub(super) fn target(&self) -> &Target {
        &self.target
    }

    pub(super) fn route(&self) -> Option<Route> {
        self.link.map(|it| it.attempt.route())
    }

    pub(super) fn works_directly(&self, now: Time) -> bool {
        self.route() == Some(Route::Direct) && self.works(now)
    }

    pub(super) fn works(&self, now: Time) -> bool {
        self.link.is_some() && now < self.search_at()
    }

    pub(super) fn is_alive(&self) -> bool {
        self.state == State::Alive
    }

    pub(super) fn is_dead(&self) -> bool {
        matches!(self.state, State::Dead | State::Left)
    }

    pub(super) fn is_resting(&self) -> bool {
        self.link.is_some_and(|it| it.is_resting)
    }

    /// Whether the peer is alive and not suspected, and its link is direct and needs no search.
    pub(super) fn may_rest(&self) -> bool {
        self.is_alive() && self.route() == Some(Route::Direct) && matches!(self.phase, Phase::Idle)
    }

    /// Notes that the link begins to rest (`until` is `None`), or that its rest ends at `until`.
    pub(super) fn set_rest(&mut self, until: Option<Time>) {
        let Some(link) = &mut self.link else {
            return;
        };
        if let Some(until) = until
            && link.is_resting
        {
            link.overdue_at = until + LINK_OVERDUE_AFTER;
        }
        link.is_resting = until.is_none();
    }

    pub(super) fn set_state(&mut self, state: State, now: Time) {
        let is_revived = self.state == State::Dead && state != State::Dead;
        self.state = state;
        if is_revived {
            self.hurry(now);
        }
    }

    pub(super) fn prefer(&mut self, relay: Instance, now: Time) {
        self.preferred = Some(relay);
        // The peer has found the direct route broken. A resting link would not notice that.
        if self.is_resting() && matches!(self.phase, Phase::Idle) {
            self.phase = Phase::Searching(Search::new(now));
        }
        self.hurry(now);
    }

    pub(super) fn hurry(&mut self, now: Time) {
        if let Phase::Searching(search) = &mut self.phase {
            search.hurry(now);
        }
    }

    /// Notes that the peer has answered on the current link's route, which restarts the link's
    /// silence timer. Returns whether a search for a relay is running, which the caller should then
    /// end.
    pub(super) fn note_answer(&mut self, now: Time) -> bool {
        let Some(link) = &mut self.link else {
            return false;
        };
        link.overdue_at = now + LINK_OVERDUE_AFTER;
        matches!(self.phase, Phase::Searching(_) | Phase::Found(..))
    }

    pub(super) fn end_search(&mut self, outputs: &mut Outputs) {
        outputs.close(self.racing.drain(..));
        outputs.close(self.chosen());
        self.phase = Phase::Idle;
    }

    pub(super) fn restart(&mut self, target: Target, outputs: &mut Outputs, now: Time) {
        self.close(outputs);
        *self = Self::new(self.peer, target, now);
    }

    pub(super) fn close(&mut self, outputs: &mut Outputs) {
        self.end_search(outputs);
        outputs.close(self.link.take().map(|it| it.attempt));
    }

    /// Handles a connection attempt that has reached the peer. Begins the handshake on it, holds it
    /// back while the usual route gets a chance, or closes it.
    pub(super) fn handle_reached(&mut self, attempt: Attempt, outputs: &mut Outputs, now: Time) {
        if !self.take_racing(attempt) {
            return;
        }
        match (attempt.route(), &self.phase) {
            // The attempt has reached the peer on the current link's route, so that link is only
            // slow. Close the attempt and keep the link, because a new link would have to resend
            // all unacked messages.
            (route, _) if Some(route) == self.route() => {
                outputs.close([attempt]);
                self.note_answer(now);
                self.end_search(outputs);
            }
            (Route::Direct, Phase::Idle) if self.link.is_some() => {
                self.retry_at = now + MAX_REDIAL_PAUSE;
                if self.probation.note_answer(now) {
                    self.open(attempt, outputs)
                } else {
                    outputs.close([attempt])
                }
            }
            (Route::Direct, _) => self.open(attempt, outputs),
            (Route::Through(_), Phase::Searching(_)) if self.prefers_relays() => {
                self.failed_handshakes = 0;
                self.open(attempt, outputs);
            }
            (Route::Through(_), Phase::Searching(_)) => {
                self.phase = Phase::Found(attempt, now + USUAL_ROUTE_GRACE);
                self.connect(self.usual_route(), outputs);
            }
            (Route::Through(_), _) => outputs.close([attempt]),
        }
    }

    /// Makes the chosen attempt the link to the peer, and closes the previous link. Ignores any
    /// other attempt.
    pub(super) fn handle_opened(&mut self, attempt: Attempt, outputs: &mut Outputs, now: Time) {
        if self.chosen() != Some(attempt) {
            return;
        }

        let route = attempt.route();
        let overdue_at = now + LINK_OVERDUE_AFTER;
        let old = self.link.replace(Link {
            attempt,
            overdue_at,
            is_resting: false,
        });
        outputs.close(old.map(|it| it.attempt));
        outputs.push(Output::Carry(attempt));
        match (self.refusal.was_relayed(), route) {
            (false, Route::Through(_)) => self.probation.begin(now),
            (true, Route::Direct) => self.probation.end(now),
            _ => {}
        }

        self.phase = Phase::Idle;
        self.refusal = Refusal::after_link(route);
        self.retry_at = now + MAX_REDIAL_PAUSE;
        self.pause = MAX_REDIAL_PAUSE;
        self.preferred = route.relay();
        self.tries_plain = false;
        self.failed_handshakes = 0;
    }

    /// Handles the end of the link, of a handshake or of a connection attempt. Reports the failure
    /// only if neither a link nor a handshake is left.
    pub(super) fn handle_failed(
        &mut self,
        attempt: Attempt,
        failure: Failure,
        outputs: &mut Outputs,
        now: Time,
    ) {
        let route = attempt.route();
        if self.link.take_if(|it| it.attempt == attempt).is_some() {
            self.refusal.note_end_of_link(failure);
            self.pause = FIRST_REDIAL_PAUSE;
            self.back_off(now);
            if let Phase::Searching(search) = &mut self.phase {
                search.renew(now);
                // Close the pending direct attempts, so that a new one starts. They may be waiting
                // for TCP to retransmit their first packet, which takes longer.
                outputs.close(self.racing.extract_if(.., |it| it.route() == Route::Direct));
            }
        } else if self.chosen() == Some(attempt) {
            self.note_failed_handshake(route, failure, now);
        } else if !self.take_racing(attempt) {
            return;
        } else if route == Route::Direct {
            self.back_off(now);
            if let Phase::Searching(search) = &mut self.phase {
                search.end_head_start(now);
            }
        }

        if route == Route::Direct {
            self.probation.note_failure();
        }
        if self.link.is_none() && self.chosen().is_none() {
            self.report_failure(route, failure, outputs);
        }
    }

    /// Counts a failed handshake. After repeated failures on the direct route, starts a search for
    /// a relay. Without this, a direct route that connects but completes no handshake would always
    /// win the race against the relays.
    fn note_failed_handshake(&mut self, route: Route, failure: Failure, now: Time) {
        self.phase = Phase::Idle;
        self.tries_plain = !self.tries_plain;
        self.back_off(now);
        if route == Route::Direct && failure != Failure::OtherProcess {
            self.failed_handshakes = self.failed_handshakes.saturating_add(1);
        }
        if self.prefers_relays() {
            let mut search = Search::new(now);
            search.end_head_start(now);
            self.phase = Phase::Searching(search);
        }
    }

    fn prefers_relays(&self) -> bool {
        self.link.is_none() && self.failed_handshakes >= MAX_FAILED_HANDSHAKES
    }

    /// Notes a failed connection to the peer. A refusal or reset on the direct route is reported to
    /// gossip at once. That is safe, because gossip asks other members before it declares the peer
    /// dead.
    fn report_failure(&mut self, route: Route, failure: Failure, outputs: &mut Outputs) {
        self.refusal.note_failure(route, failure);
        let address = || self.target.address.clone();
        match failure {
            _ if route != Route::Direct => {}
            Failure::Refused if self.refusal.counts() => outputs.push(Output::Refused(address())),
            Failure::Broken => outputs.push(Output::Reset(address())),
            Failure::OtherProcess => outputs.push(Output::Gone(self.peer)),
            _ => {}
        }
    }

    /// Does what is due for this peer: starts or continues the search for a route, or begins the
    /// handshake on the connection that has won the search.
    pub(super) fn advance(&mut self, relays: Relays<'_>, outputs: &mut Outputs, now: Time) {
        invariant("no attempt races while another is opened", || {
            !matches!(self.phase, Phase::Opening(_)) || self.racing.is_empty()
        });
        match self.phase {
            Phase::Idle if now >= self.search_at() => {
                self.phase = Phase::Searching(Search::new(now));
                self.race(self.usual_route(), outputs);
            }
            Phase::Searching(_) => self.search(relays, outputs, now),
            Phase::Found(attempt, at) if now >= at || !self.is_racing(self.usual_route()) => {
                self.phase = Phase::Idle;
                self.open(attempt, outputs);
            }
            _ => {}
        }
        if now >= self.direct_at() {
            self.connect(Route::Direct, outputs);
        }
    }

    pub(super) fn deadline(&self) -> Time {
        self.direct_at().min(match &self.phase {
            Phase::Idle => self.search_at(),
            Phase::Searching(search) => search.deadline(self.state),
            Phase::Found(_, at) => *at,
            Phase::Opening(_) => Time::MAX,
        })
    }

    fn search(&mut self, mut relays: Relays<'_>, outputs: &mut Outputs, now: Time) {
        let Phase::Searching(search) = &mut self.phase else {
            return;
        };
        relays.proven = self.preferred.or(relays.proven);
        let chosen = if self.racing.iter().any(|it| outputs.awaits_slot(*it)) {
            search.postpone(self.state, relays, now)
        } else {
            search.take_round(self.state, relays, now)
        };
        for relay in chosen {
            self.race(Route::Through(relay), outputs);
        }
        if self.refusal.counts() && self.has_no_relay(&(relays.usable)(), outputs) {
            self.refusal.note_reported();
            outputs.push(Output::Gone(self.peer));
        }
    }

    /// Whether the search has shown that no member can relay to the peer. If gossip suspects that
    /// the peer is dead, one failed round of attempts is enough.
    ///
    /// If gossip considers it alive, all `usable` members must have failed. This node must also
    /// have had a link to the peer before, because the members may just not have linked to a new
    /// peer yet.
    ///
    /// For a peer that is reported dead, attempts without a slot count as failed. Gossip has asked
    /// helpers for it, and after many deaths, the slots would take many seconds.
    fn has_no_relay(&self, usable: &[Instance], outputs: &Outputs) -> bool {
        let Phase::Searching(search) = &self.phase else {
            return false;
        };
        let is_complete = self.refusal.had_link() && search.has_asked_all(usable);
        let is_pending = |attempt: &Attempt| {
            let Route::Through(relay) = attempt.route() else {
                return false;
            };
            let counts_as_failed = self.is_dead() && outputs.awaits_slot(*attempt);
            usable.contains(&relay) && !counts_as_failed
        };

        search.has_asked()
            && (is_complete || self.state != State::Alive)
            && !self.racing.iter().any(is_pending)
    }

    fn search_at(&self) -> Time {
        match self.link {
            Some(link) if link.is_resting => Time::MAX,
            Some(link) => link.overdue_at,
            None => self.retry_at,
        }
    }

    /// When to dial the peer directly next. `Time::MAX` if a direct link or attempt exists, or if
    /// another attempt has already been chosen as the next link.
    fn direct_at(&self) -> Time {
        let is_used = self.route() == Some(Route::Direct) || self.is_racing(Route::Direct);
        if is_used || self.chosen().is_some() {
            Time::MAX
        } else {
            self.retry_at
        }
    }

    fn usual_route(&self) -> Route {
        self.route().unwrap_or(Route::Direct)
    }

    fn chosen(&self) -> Option<Attempt> {
        match self.phase {
            Phase::Found(attempt, _) | Phase::Opening(attempt) => Some(attempt),
            Phase::Idle | Phase::Searching(_) => None,
        }
    }

    fn is_racing(&self, route: Route) -> bool {
        self.racing.iter().any(|it| it.route() == route)
    }

    fn take_racing(&mut self, attempt: Attempt) -> bool {
        let Some(index) = self.racing.iter().position(|it| *it == attempt) else {
            return false;
        };

        self.racing.remove(index);
        true
    }

    fn race(&mut self, route: Route, outputs: &mut Outputs) {
        if !self.is_racing(route) {
            self.connect(route, outputs);
        }
    }

    fn connect(&mut self, route: Route, outputs: &mut Outputs) {
        self.racing.push(outputs.connect(self.peer, route));
    }

    fn open(&mut self, attempt: Attempt, outputs: &mut Outputs) {
        self.end_search(outputs);
        self.phase = Phase::Opening(attempt);
        let tries_plain = self.tries_plain;
        outputs.push(Output::Open {
            attempt,
            tries_plain,
        });
    }

    fn back_off(&mut self, now: Time) {
        self.retry_at = now + self.pause;
        self.pause = MAX_REDIAL_PAUSE.min(2 * self.pause);
    }
}
