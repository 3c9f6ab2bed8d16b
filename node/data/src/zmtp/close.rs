//! The reasons for closed connections. All ports use the same ones, in metrics and logs.

use zmesh_core::pubsub::SubscribeError;

use super::curve::CurveError;
use super::frames::FrameError;
use super::greeting::GreetingError;
use super::handshake::HandshakeError;

/// Why a connection was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CloseReason {
    PeerClosed,
    Io,
    NotZmtp,
    OldZmtp,
    Mechanism,
    Encryption,
    ServerKey,
    UnknownKey,
    Denied,
    BadHandshake,
    HandshakeTimeout,
    UnsupportedSocketType,
    BadFrame,
    MessageTooLarge,
    TooManyFrames,
    TooManyConnections,
    TooManySubscriptions,
    PrefixTooLong,
    SlowSubscriber,
    Replaced,
    HeartbeatTimeout,
    HostUnreachable,
    BadHttp,
    Mismatch,
    BadMessage,
    NoPacket,
    Leaving,
    IncompleteMessage,
    WrongPort,
    Tls,
    Operator,
}

/// Reasons that can occur on every port.
const EVERYWHERE: [CloseReason; 14] = [
    CloseReason::PeerClosed,
    CloseReason::Io,
    CloseReason::NotZmtp,
    CloseReason::OldZmtp,
    CloseReason::Mechanism,
    CloseReason::Encryption,
    CloseReason::ServerKey,
    CloseReason::UnknownKey,
    CloseReason::BadHandshake,
    CloseReason::HandshakeTimeout,
    CloseReason::UnsupportedSocketType,
    CloseReason::BadFrame,
    CloseReason::MessageTooLarge,
    CloseReason::TooManyConnections,
];

impl CloseReason {
    /// What an operator can do about it; empty if there is nothing to do.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::OldZmtp => {
                "upgrade the client's ZeroMQ library: libzmq 4.0 or NetMQ 4.0.1 at least"
            }
            Self::Mechanism => {
                "for CURVE, give this node a key (--key); or turn the client's security off"
            }
            Self::Encryption => {
                "give the other side the public key of this mesh (ZMQ_CURVE_SERVERKEY, or \
                 --server-key), or let it in without: plain-clients, plain-nodes"
            }
            Self::ServerKey => {
                "give the other side the public key of this mesh: ZMQ_CURVE_SERVERKEY, or \
                 --server-key"
            }
            Self::UnknownKey => {
                "put the client's public key file into the folder `clients`, and send this node a \
                 SIGHUP"
            }
            Self::Denied => "see [[client]] in the settings: what the client may do",
            Self::BadHandshake => "the client breaks the protocol, or something changes its bytes",
            Self::HandshakeTimeout => "if the client is only slow, raise --handshake-timeout",
            Self::UnsupportedSocketType => {
                "connect a PUB, XPUB, SUB, XSUB, REQ, DEALER or PUSH socket; REP and PULL sockets \
                 say what they are for with ZMQ_PLAIN_USERNAME serve:NAME or work:NAME; other \
                 sockets need an [[endpoint]] or a [[tunnel]]"
            }
            Self::TooManyConnections => {
                "raise --max-connections; a client with a [[client]] rule gets half of them at most"
            }
            Self::MessageTooLarge => "send smaller messages, or raise --max-message",
            Self::TooManySubscriptions => "raise --max-subscriptions, or subscribe to less",
            Self::PrefixTooLong => "subscribe to a shorter prefix",
            Self::SlowSubscriber => {
                "read faster, choose another --queue-policy, or raise --queue-budget"
            }
            Self::Replaced => {
                "a newer connection has its name ($zmesh.client.NAME): give each program a name of \
                 its own, and connect its socket to each node once"
            }
            Self::HostUnreachable => {
                "look for the subscriber's host: it answers nothing, and publishers waited for it"
            }
            Self::IncompleteMessage => {
                "others waited for the memory of its incomplete message: look for a hung client or \
                 a bad network, send smaller messages, or give the node more memory"
            }
            Self::WrongPort => {
                "the --seed of that node must be the --gossip-port of this one, by default its \
                 client port + 1"
            }
            Self::Tls => "HTTPS needs --tls-cert and --tls-key, and a client that trusts them",
            _ => "",
        }
    }

    /// Describes the clients that are refused for this reason, if the reason shows that a program
    /// cannot work. The other reasons do not show that, because scanners and health checks cause
    /// them, too.
    pub fn refusal(self) -> Option<&'static str> {
        Some(match self {
            Self::OldZmtp => "whose ZeroMQ is too old",
            Self::Mechanism => "that use another security mechanism",
            Self::Encryption => "that do not encrypt",
            Self::ServerKey => "with a wrong key of the mesh",
            Self::UnknownKey => "whose key it does not know",
            Self::UnsupportedSocketType => "of an unsupported socket type",
            Self::MessageTooLarge => "whose messages exceed max-message",
            Self::TooManyConnections => "that have too many connections",
            Self::TooManySubscriptions => "with too many subscriptions",
            Self::PrefixTooLong => "whose prefix is too long",
            _ => return None,
        })
    }

    /// Every reason on the client address.
    pub(crate) fn of_clients() -> impl Iterator<Item = Self> {
        let own = [
            Self::TooManySubscriptions,
            Self::PrefixTooLong,
            Self::SlowSubscriber,
            Self::Replaced,
            Self::HeartbeatTimeout,
            Self::HostUnreachable,
            Self::Denied,
            Self::BadHttp,
            Self::Leaving,
            Self::IncompleteMessage,
            Self::WrongPort,
            Self::Tls,
            Self::Operator,
        ];
        EVERYWHERE.into_iter().chain(own)
    }

    /// Every reason on the link port.
    pub(crate) fn of_links() -> impl Iterator<Item = Self> {
        let own = [
            Self::TooManyFrames,
            Self::HeartbeatTimeout,
            Self::Mismatch,
            Self::BadMessage,
        ];
        EVERYWHERE
            .into_iter()
            .filter(|it| !it.is_ordinary())
            .chain(own)
    }

    /// Every reason on the gossip port.
    pub(crate) fn of_gossip() -> impl Iterator<Item = Self> {
        EVERYWHERE
            .into_iter()
            .chain([Self::TooManyFrames, Self::NoPacket])
    }

    /// Its name in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::PeerClosed => "peer_closed",
            Self::Io => "io",
            Self::NotZmtp => "not_zmtp",
            Self::OldZmtp => "old_zmtp",
            Self::Mechanism => "mechanism",
            Self::Encryption => "encryption",
            Self::ServerKey => "server_key",
            Self::UnknownKey => "unknown_key",
            Self::Denied => "denied",
            Self::BadHandshake => "bad_handshake",
            Self::HandshakeTimeout => "handshake_timeout",
            Self::UnsupportedSocketType => "unsupported_socket_type",
            Self::BadFrame => "bad_frame",
            Self::MessageTooLarge => "message_too_large",
            Self::TooManyFrames => "too_many_frames",
            Self::TooManyConnections => "too_many_connections",
            Self::TooManySubscriptions => "too_many_subscriptions",
            Self::PrefixTooLong => "prefix_too_long",
            Self::SlowSubscriber => "slow_subscriber",
            Self::Replaced => "replaced",
            Self::HeartbeatTimeout => "heartbeat_timeout",
            Self::HostUnreachable => "host_unreachable",
            Self::BadHttp => "bad_http",
            Self::Mismatch => "mismatch",
            Self::BadMessage => "bad_message",
            Self::NoPacket => "no_packet",
            Self::Leaving => "leaving",
            Self::IncompleteMessage => "incomplete_message",
            Self::WrongPort => "wrong_port",
            Self::Tls => "tls",
            Self::Operator => "operator",
        }
    }

    /// Whether it is the ordinary end of a connection.
    pub(crate) fn is_ordinary(self) -> bool {
        matches!(self, Self::PeerClosed | Self::Io | Self::Leaving)
    }
}

impl From<FrameError> for CloseReason {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::BadFlags => Self::BadFrame,
            FrameError::TooLarge => Self::MessageTooLarge,
            FrameError::TooManyFrames => Self::TooManyFrames,
        }
    }
}

impl From<SubscribeError> for CloseReason {
    fn from(error: SubscribeError) -> Self {
        match error {
            SubscribeError::TooLong => Self::PrefixTooLong,
            SubscribeError::TooMany => Self::TooManySubscriptions,
        }
    }
}

impl From<&std::io::Error> for CloseReason {
    fn from(error: &std::io::Error) -> Self {
        use std::io::ErrorKind::{
            BrokenPipe, ConnectionAborted, ConnectionReset, InvalidData, UnexpectedEof,
        };
        let inner = error
            .get_ref()
            .and_then(|it| it.downcast_ref::<FrameError>());
        match error.kind() {
            // The encryption layer reports invalid data this way.
            InvalidData => inner.map_or(Self::BadFrame, |error| (*error).into()),
            BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof => Self::PeerClosed,
            _ => Self::Io,
        }
    }
}

impl From<std::io::Error> for CloseReason {
    fn from(error: std::io::Error) -> Self {
        (&error).into()
    }
}

impl From<&HandshakeError> for CloseReason {
    fn from(error: &HandshakeError) -> Self {
        match error {
            HandshakeError::Greeting(GreetingError::NotZmtp) => Self::NotZmtp,
            HandshakeError::Greeting(GreetingError::OldVersion) => Self::OldZmtp,
            HandshakeError::Greeting(GreetingError::Mechanism(_)) => Self::Mechanism,
            HandshakeError::Encryption => Self::Encryption,
            HandshakeError::UnknownKey(_) => Self::UnknownKey,
            HandshakeError::Curve(CurveError::ServerKey) => Self::ServerKey,
            HandshakeError::Malformed | HandshakeError::Refused(_) | HandshakeError::Curve(_) => {
                Self::BadHandshake
            }
            HandshakeError::Closed(_) => Self::PeerClosed,
            HandshakeError::SocketType(..) => Self::UnsupportedSocketType,
            HandshakeError::Denied(_) => Self::Denied,
            HandshakeError::Io(error) => error.into(),
        }
    }
}

impl From<HandshakeError> for CloseReason {
    fn from(error: HandshakeError) -> Self {
        (&error).into()
    }
}
