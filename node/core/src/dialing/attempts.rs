//! Attempts to link to a peer, and what the driver is to do with them.

use std::collections::VecDeque;

use crate::mesh::Instance;
use crate::wire::Hello;

/// The optional field of a dialer's hello that names its relay.
const RELAY_FIELD: u16 = 1;

/// The way to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// Straight to the peer's link address.
    Direct,
    /// Through this member, which copies the bytes.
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

    /// The route that a dialer has announced.
    pub fn of(hello: &Hello) -> Self {
        let field = hello.more.fields.get(&RELAY_FIELD);
        let relay = field.and_then(|it| Some(Instance(u64::from_le_bytes(*it.first_chunk()?))));
        relay.map_or(Self::Direct, Self::Through)
    }

    /// Adds the route to a dialer's hello.
    pub fn announce(self, mut hello: Hello) -> Hello {
        let field = self
            .relay()
            .map(|it| (RELAY_FIELD, it.0.to_le_bytes().into()));
        hello.more.fields.extend(field);
        hello
    }
}

/// One connection that this node makes. No two are equal.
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

/// Why an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The address refuses connections. On a route through a relay, that is the relay's address.
    Refused,
    /// The other side has closed or reset the connection.
    Broken,
    /// The relay has no link to the peer, or no room.
    Declined,
    /// Another process has answered the hello.
    OtherProcess,
    /// A timeout, or anything else.
    Other,
}

/// An order to the driver, which limits the time of each step and reports the outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Connect, and wait for the peer's first bytes.
    Connect(Attempt),
    /// Shake hands, and exchange hellos.
    Open {
        /// An attempt that has reached its peer.
        attempt: Attempt,
        /// Use no key, if the settings allow that. While a mesh is being secured, only some nodes
        /// have the key, so both ways are tried in turn.
        tries_plain: bool,
    },
    /// Tell the core that the link is up, and carry its messages.
    Carry(Attempt),
    /// Close the connection. If it carries messages, tell the core that the link is down.
    Close(Attempt),
    /// Tell the core that the process has probably ended, with `Input::LinkRefused`.
    Gone(Instance),
    /// Tell gossip that this address refuses connections.
    Refused(String),
    /// Tell gossip that a connection to this address broke.
    Reset(String),
}

/// The outputs that the driver has not taken.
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
