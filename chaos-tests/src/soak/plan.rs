//! The clients of a soak run, and their topics, services and queues.

use std::ops::Range;

use zmq::SocketType;

/// Topics, services and queues. The body of a message contains their index.
pub(super) const NAMES: [&str; 11] = [
    "load.10",
    "load.11",
    "load.2",
    "load.3",
    "load.4",
    "load.5",
    "service.dealer",
    "service.rep",
    "service.majordomo",
    "tasks.dealer",
    "tasks.pull",
];
pub(super) const TOPICS: Range<u8> = 0..6;
const SERVICES: Range<u8> = 6..9;
pub(super) const QUEUES: Range<u8> = 9..11;

/// The prefixes of subscribers: all topics, or some. Groups use the latter.
pub(super) const ALL: &str = "load.";
pub(super) const SOME: &str = "load.1";

/// The kind of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Sub,
    Xsub,
    /// A SUB socket that does not read while there is load.
    HungSub,
    Pub,
    Xpub,
    /// A DEALER socket that publishes and expects acks.
    AckedPublisher,
    Req,
    /// A DEALER socket with several requests in flight.
    Requester,
    MajordomoClient,
    Push,
    /// A DEALER socket that is a worker of a service.
    Server,
    Rep,
    MajordomoWorker,
    /// A DEALER socket that is a worker of a queue.
    Worker,
    Pull,
    /// A DEALER socket that is a member of a group.
    Member,
}

/// The kinds of active clients. The clients get these kinds in turn. The subscribers of one round
/// are at all three nodes, and each kind moves to the next node in the next round.
pub(super) const LIVING: [Kind; 16] = [
    Kind::Sub,
    Kind::Pub,
    Kind::Req,
    Kind::Worker,
    Kind::Sub,
    Kind::Server,
    Kind::Push,
    Kind::Member,
    Kind::Xsub,
    Kind::Xpub,
    Kind::Requester,
    Kind::Rep,
    Kind::Pull,
    Kind::AckedPublisher,
    Kind::MajordomoClient,
    Kind::MajordomoWorker,
];

/// Messages of clients that then hang or disconnect. Those that hang send one of the first three.
pub(super) const FIRST_MESSAGES: [(SocketType, &[&[u8]]); 6] = [
    (zmq::DEALER, &[b"$zmesh.work", b"tasks.dealer", b"3"]),
    (
        zmq::DEALER,
        &[b"$zmesh.subscribe", SOME.as_bytes(), b"some", b"3"],
    ),
    (zmq::DEALER, &[b"$zmesh.serve", b"service.stuck", b"3"]),
    (zmq::REQ, &[b"service.stuck", b"will it answer?"]),
    (zmq::PUB, &[b"elsewhere", b"nobody wants this"]),
    (zmq::XSUB, &[b"\x01load."]),
];

impl Kind {
    pub(super) fn socket(self) -> SocketType {
        match self {
            Self::Sub | Self::HungSub => zmq::SUB,
            Self::Xsub => zmq::XSUB,
            Self::Pub => zmq::PUB,
            Self::Xpub => zmq::XPUB,
            Self::Req | Self::MajordomoClient => zmq::REQ,
            Self::Push => zmq::PUSH,
            Self::Rep => zmq::REP,
            Self::Pull => zmq::PULL,
            _ => zmq::DEALER,
        }
    }

    /// The indexes of its destinations, which it uses in turn.
    pub(super) fn names(self) -> Range<u8> {
        match self {
            Self::Pub | Self::Xpub | Self::AckedPublisher => TOPICS,
            Self::Req | Self::Requester | Self::MajordomoClient => SERVICES,
            Self::Push => QUEUES,
            _ => 0..0,
        }
    }

    /// The prefix of the names that the client with this number receives. The subscribers of every
    /// second round have the longer prefix.
    pub(super) fn prefix(self, number: usize) -> &'static str {
        match self {
            Self::Worker => "tasks.dealer",
            Self::Pull => "tasks.pull",
            Self::Server => "service.dealer",
            Self::Rep => "service.rep",
            Self::MajordomoWorker => "service.majordomo",
            Self::Sub | Self::Xsub if number / LIVING.len() % 2 == 1 => SOME,
            Self::Member => SOME,
            _ => ALL,
        }
    }

    /// Its registrations. It repeats them, because a node may have restarted.
    pub(super) fn registrations(self) -> &'static [&'static [u8]] {
        match self {
            Self::Server => &[b"$zmesh.serve", b"service.dealer", b"10"],
            Self::Worker => &[b"$zmesh.work", b"tasks.dealer", b"10"],
            Self::Member => &[b"$zmesh.subscribe", b"load.1", b"some", b"10"],
            Self::MajordomoWorker => &[b"", b"MDPW01", b"\x04"],
            _ => &[],
        }
    }

    /// Whether each of its messages gets an answer.
    pub(super) fn is_answered(self) -> bool {
        self.names() == SERVICES || self == Self::AckedPublisher
    }

    pub(super) fn subscribes(self) -> bool {
        matches!(self, Self::Sub | Self::Xsub | Self::HungSub)
    }
}
