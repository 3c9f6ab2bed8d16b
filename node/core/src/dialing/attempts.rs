//! Attempts to link to a peer, and what the driver is to do with them.

use std::collections::{BTreeMap, VecDeque};

use super::slots::{Limits, Need, Slots};
use crate::mesh::{Instance, Time};
use crate::wire::Hello;

/// The number of the optional field in a `Hello` that names the relay through which the sender has
/// dialed.
const RELAY_FIELD: u16 = 1;

/// How a connection reaches a peer: directly, or through a relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// Straight to the peer's link address.
    Direct,
    /// Through this member as a relay, which forwards the connection's bytes in both directions.
    Through(Instance),
}

impl Route {
    /// The relay, if there is one.
    pub fn relay(self) -> Option<Instance> {
        match self {
            Self::Direct => None,
            Self::Through(relay) => Some(relay),
        }
    }

    /// Reads from a peer's `Hello` by which route that peer has dialed this node.
    pub fn of(hello: &Hello) -> Self {
        let field = hello.more.fields.get(&RELAY_FIELD);
        let relay = field.and_then(|it| Some(Instance(u64::from_le_bytes(*it.first_chunk()?))));
        relay.map_or(Self::Direct, Self::Through)
    }

    /// Writes this route into the `Hello` that this node sends, so that the peer can use the same
    /// relay to dial back.
    pub fn announce(self, mut hello: Hello) -> Hello {
        if let Self::Through(relay) = self {
            hello
                .more
                .fields
                .insert(RELAY_FIELD, relay.0.to_le_bytes().into());
        }
        hello
    }
}

/// Identifies one connection that this node dials. Each attempt is unique, even for the same peer
/// and route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Attempt {
    number: u64,
    peer: Instance,
    route: Route,
}

impl Attempt {
    /// The process that this attempt dials.
    pub fn peer(self) -> Instance {
        self.peer
    }

    /// Whether this attempt goes straight to the peer, or through a relay.
    pub fn route(self) -> Route {
        self.route
    }
}

/// Why a dialed connection has failed or ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The address refuses connections. On a route through a relay, that is the relay's address.
    Refused,
    /// The other side has closed or reset the connection.
    Broken,
    /// The relay has refused to forward the connection, because it has no direct link to the peer.
    Declined,
    /// The relay has refused to forward the connection, because it already relays too many. It may
    /// well reach the peer.
    RelayFull,
    /// A different process than the expected one has answered at the peer's address.
    OtherProcess,
    /// A timeout, or anything else.
    Other,
}

/// An instruction from `Dialing` to the driver. The driver applies a timeout to each step of a
/// connection attempt, and reports the step's outcome back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Connect, and wait for the peer's first bytes.
    Connect(Attempt),
    /// Perform the ZMTP handshake on this connection, and exchange `Hello` messages with the peer.
    Open {
        /// The connection to open, on which the peer's first bytes have already arrived.
        attempt: Attempt,
        /// Whether to try the handshake without encryption, if the settings allow that. While a key
        /// is being rolled out, only some nodes have it, so attempts with and without the key
        /// alternate.
        tries_plain: bool,
    },
    /// Use this connection as the link to its peer: tell the core that the link is up, and send the
    /// core's messages over it.
    Carry(Attempt),
    /// Close this connection. If it is the current link to its peer, tell the core that the link is
    /// down.
    Close(Attempt),
    /// Tell the core that the process has probably ended, with `Input::LinkRefused`.
    Gone(Instance),
    /// Tell gossip that this address refuses connections.
    Refused(String),
    /// Tell gossip that a connection to this address broke.
    Reset(String),
}

/// The queue of dialing instructions that wait for the driver, and the counter that numbers
/// connection attempts.
///
/// Invariant: the driver learns of an attempt only when it may begin.
#[derive(Debug, Default)]
pub(super) struct Outputs {
    waiting: VecDeque<Output>,
    attempts: u64,
    /// Whether new attempts need a slot.
    is_limited: bool,
    direct: Slots,
    relayed: Slots,
    needs: BTreeMap<Instance, Need>,
}

impl Outputs {
    pub(super) fn set_limits(&mut self, limits: Option<Limits>) {
        self.is_limited = limits.is_some();
        self.direct
            .set_limit(limits.map_or(usize::MAX, |it| it.direct));
        self.relayed
            .set_limit(limits.map_or(usize::MAX, |it| it.relayed));
    }

    pub(super) fn set_needs(&mut self, needs: impl Iterator<Item = (Instance, Need)>) {
        self.needs = needs.filter(|(_, need)| *need != Need::default()).collect();
    }

    pub(super) fn connect(&mut self, peer: Instance, route: Route) -> Attempt {
        if !self.is_limited {
            return self.connect_at_once(peer, route);
        }
        let attempt = self.next_attempt(peer, route);
        match route {
            Route::Direct => self.direct.add(attempt),
            Route::Through(_) => self.relayed.add(attempt),
        }
        attempt
    }

    pub(super) fn connect_at_once(&mut self, peer: Instance, route: Route) -> Attempt {
        let attempt = self.next_attempt(peer, route);
        self.push(Output::Connect(attempt));
        attempt
    }

    fn next_attempt(&mut self, peer: Instance, route: Route) -> Attempt {
        self.attempts += 1;
        Attempt {
            number: self.attempts,
            peer,
            route,
        }
    }

    pub(super) fn awaits_slot(&self, attempt: Attempt) -> bool {
        self.direct.is_waiting(attempt) || self.relayed.is_waiting(attempt)
    }

    /// Begins the attempts for which slots are free, first those for urgent links and through the
    /// `proven` relay. Returns when the next one may begin.
    pub(super) fn admit(&mut self, proven: Option<Instance>, now: Time) -> Time {
        let rank = |attempt: Attempt| {
            let need = self.needs.get(&attempt.peer).copied().unwrap_or_default();
            (need, attempt.route.relay() != proven)
        };
        for slots in [&mut self.direct, &mut self.relayed] {
            let admitted = std::iter::from_fn(|| slots.admit(rank, now));
            self.waiting.extend(admitted.map(Output::Connect));
        }
        self.direct.deadline().min(self.relayed.deadline())
    }

    pub(super) fn note_opened(&mut self, attempt: Attempt) {
        self.direct.release(attempt);
        self.relayed.release(attempt);
    }

    pub(super) fn note_failed(&mut self, attempt: Attempt) {
        self.direct.release(attempt);
    }

    pub(super) fn close(&mut self, attempts: impl IntoIterator<Item = Attempt>) {
        for attempt in attempts {
            self.note_failed(attempt);
            let was_waiting = self.direct.cancel(attempt) || self.relayed.cancel(attempt);
            if !was_waiting {
                self.push(Output::Close(attempt));
            }
        }
    }

    pub(super) fn push(&mut self, output: Output) {
        self.waiting.push_back(output);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<Output> {
        self.waiting.pop_front()
    }
}
