//! Attempts to link to a peer, and what the driver is to do with them.

use std::collections::VecDeque;

use crate::mesh::Instance;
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
        let field = self
            .relay()
            .map(|it| (RELAY_FIELD, it.0.to_le_bytes().into()));
        hello.more.fields.extend(field);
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
    /// The relay has refused to forward the connection, because it has no direct link to the peer,
    /// or already relays too many connections.
    Declined,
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
#[derive(Debug, Default)]
pub(super) struct Outputs {
    waiting: VecDeque<Output>,
    attempts: u64,
}

impl Outputs {
    pub(super) fn connect(&mut self, peer: Instance, route: Route) -> Attempt {
        self.attempts += 1;
        let number = self.attempts;
        let attempt = Attempt {
            number,
            peer,
            route,
        };
        self.push(Output::Connect(attempt));
        attempt
    }

    pub(super) fn close(&mut self, attempts: impl IntoIterator<Item = Attempt>) {
        self.waiting.extend(attempts.into_iter().map(Output::Close));
    }

    pub(super) fn push(&mut self, output: Output) {
        self.waiting.push_back(output);
    }

    pub(super) fn pop(&mut self) -> Option<Output> {
        self.waiting.pop_front()
    }
}
