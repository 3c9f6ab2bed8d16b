//! Lets an idle link *rest*: it then carries a ping every ten seconds, instead of two a second.
//!
//! The dialer sends the command REST, and the acceptor answers with REST. The silence that follows
//! is agreed, so neither side takes it for a fault. The dialer repeats REST as its ping, and sends
//! WAKE before its next message. A peer that does not know REST never answers, and the link stays
//! awake.
//!
//! Silence can no longer tell the acceptor that a message was held up. So both commands say how
//! long the dialer has rested, and the acceptor compares that with its own clock.

use zmesh_zmtp::frames::put_command;

use super::Dialing;
use super::timers::{MAX_REST_ROUND_TRIP, REST_OVERDUE_AFTER, REST_PING_EVERY};
use crate::core::Core;
use crate::mesh::{Instance, LINK_STALLED_AFTER, Side, Time};

const REST: &str = "REST";
const WAKE: &str = "WAKE";

/// What a link does in one second.
#[derive(Debug, PartialEq, Eq)]
pub enum Beat {
    /// It sends these bytes, which may be none, and a PING.
    Ping(Vec<u8>),
    /// It sends nothing.
    Skip,
}

/// The parts of a node that must know whether a link rests, and the current time.
#[derive(Debug)]
pub struct RestContext<'a> {
    /// The node's core.
    pub core: &'a mut Core,
    /// The node's dialing. Its deadline can change.
    pub dialing: &'a mut Dialing,
    /// The current time.
    pub now: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Awake,
    /// The last command was REST, but silence counts as a fault. At the dialer, that REST is still
    /// unanswered. At the acceptor, the next REST is overdue.
    Expecting,
    Resting,
}

/// Whether one end of a link rests.
///
/// Invariant: the core and the dialing excuse the link's silence exactly in `Phase::Resting`.
#[derive(Debug)]
pub struct Rest {
    peer: Instance,
    side: Side,
    phase: Phase,
    /// When the last REST was sent by the dialer, or has arrived at the acceptor.
    since: Time,
    /// Whether [`Rest::keep_awake`] was called since the last tick.
    is_used: bool,
    unanswered: u32,
    round_trip: Time,
    /// The time since the dialer's last REST, without the periods in which its node was stalled.
    rested: Time,
    counted_at: Time,
}

impl Rest {
    /// The state of a new link, which is awake.
    pub fn new(peer: Instance, side: Side) -> Self {
        Self {
            peer,
            side,
            phase: Phase::Awake,
            since: Time::ZERO,
            is_used: false,
            unanswered: 0,
            round_trip: Time::ZERO,
            rested: Time::ZERO,
            counted_at: Time::ZERO,
        }
    }

    /// Whether the link is awake. If not, the dialer must call [`Rest::wake`] before it sends a
    /// message.
    pub fn is_awake(&self) -> bool {
        self.phase == Phase::Awake
    }

    /// Whether the link's silence is agreed.
    pub fn is_resting(&self) -> bool {
        self.phase == Phase::Resting
    }

    /// Keeps the link awake at the next tick. The dialer calls it for each message that it sends.
    pub fn keep_awake(&mut self) {
        self.is_used = true;
    }

    /// Decides what the link sends. Call it every second, and for [`Dialing::links_to_wake`].
    pub fn handle_tick(&mut self, context: RestContext<'_>) -> Beat {
        match self.side {
            Side::Dialed => self.tick_dialer(context),
            Side::Accepted if self.is_awake() => Beat::Ping(Vec::new()),
            Side::Accepted => {
                if context.now >= self.since + REST_OVERDUE_AFTER {
                    self.enter(Phase::Expecting, context);
                }
                Beat::Skip
            }
        }
    }

    fn tick_dialer(&mut self, context: RestContext<'_>) -> Beat {
        let was_used = std::mem::take(&mut self.is_used);
        if was_used || !context.dialing.may_rest(self.peer, context.core) {
            return Beat::Ping(self.wake(context));
        }

        let now = context.now;
        self.count_rest(now);
        let is_due = now >= self.since + REST_PING_EVERY || context.dialing.must_ping(self.peer);
        match self.phase {
            Phase::Resting if !is_due => Beat::Skip,
            Phase::Expecting => Beat::Ping(Vec::new()),
            Phase::Awake | Phase::Resting => {
                self.since = now;
                self.unanswered = self.unanswered.saturating_add(1);
                self.enter(Phase::Expecting, context);
                Beat::Ping(self.command(REST))
            }
        }
    }

    /// Ends the dialer's rest. Returns the bytes that must precede its next message.
    pub fn wake(&mut self, context: RestContext<'_>) -> Vec<u8> {
        if self.is_awake() {
            return Vec::new();
        }
        self.count_rest(context.now);
        self.enter(Phase::Awake, context);
        self.command(WAKE)
    }

    /// Handles a ZMTP command other than PING and PONG, and returns the bytes of the answer. Call
    /// it before the core learns that the command's bytes have arrived.
    pub fn handle_command(
        &mut self,
        name: &[u8],
        data: &[u8],
        context: RestContext<'_>,
    ) -> Vec<u8> {
        let is_rest = name == REST.as_bytes();
        let mut answer = Vec::new();
        match self.side {
            Side::Dialed if is_rest => self.handle_answer(context),
            Side::Accepted if is_rest => {
                self.handle_request(Phase::Resting, data, context);
                put_command(&mut answer, REST, &[]);
            }
            Side::Accepted if name == WAKE.as_bytes() => {
                self.handle_request(Phase::Awake, data, context);
            }
            _ => {}
        }
        answer
    }

    fn handle_answer(&mut self, context: RestContext<'_>) {
        self.unanswered = self.unanswered.saturating_sub(1);
        if self.unanswered == 0 && self.phase == Phase::Expecting {
            let took = context.now.saturating_sub(self.since);
            self.round_trip = took.min(MAX_REST_ROUND_TRIP);
            self.enter(Phase::Resting, context);
        }
    }

    fn handle_request(&mut self, phase: Phase, data: &[u8], context: RestContext<'_>) {
        if !self.is_awake() {
            let rested_ms = data.first_chunk().map_or(0, |it| u32::from_be_bytes(*it));
            let expected_at = self.since + Time::from_millis(rested_ms.into());
            let delay = context.now.saturating_sub(expected_at);
            context.core.excuse_silence(self.peer, delay, context.now);
        }
        self.since = context.now;
        self.enter(phase, context);
    }

    fn enter(&mut self, phase: Phase, context: RestContext<'_>) {
        let was_resting = self.is_resting();
        self.phase = phase;
        if was_resting == self.is_resting() {
            return;
        }

        // No answer can arrive within the first round trip after a rest.
        let until = if self.is_resting() {
            None
        } else {
            Some(context.now + self.round_trip)
        };
        let RestContext { core, dialing, now } = context;
        core.handle_rest(self.peer, self.side, until, now);
        if self.side == Side::Dialed {
            dialing.handle_rest(self.peer, until, now);
        }
    }

    /// Adds the time since the last call to the length of the rest.
    ///
    /// A stall of this node does not count, because messages may have waited meanwhile. The
    /// acceptor then treats these messages as old, as it does after any missing ping.
    fn count_rest(&mut self, now: Time) {
        let passed = now.saturating_sub(self.counted_at);
        self.counted_at = now;
        if passed < LINK_STALLED_AFTER {
            self.rested += passed;
        }
    }

    fn command(&mut self, name: &str) -> Vec<u8> {
        let rested = std::mem::take(&mut self.rested);
        let rested_ms = u32::try_from(rested.as_millis()).unwrap_or(u32::MAX);
        let mut bytes = Vec::new();
        put_command(&mut bytes, name, &rested_ms.to_be_bytes());
        bytes
    }
}
