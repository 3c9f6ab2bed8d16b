//! The frames that lead the answer to a command back to the socket that has sent it.

use std::borrow::Cow;
use std::hash::BuildHasher;

use bytes::Bytes;
use foldhash::quality::FixedState;
use smallvec::SmallVec;
use zmesh_zmtp::address::Address;

use super::ClientFormat;
use crate::mesh::ClientId;
use crate::wire::services::Caller;

/// The frames before the body of a message to a client.
pub(crate) type Head<'a> = SmallVec<Cow<'a, [u8]>, 4>;

/// Describes the frames that a requester expects before the body of its reply. They depend on how
/// it has framed its request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reply {
    /// The routing frames that ZeroMQ proxies have put before the request. The reply begins with
    /// them, so that the proxies can route it back.
    pub(crate) address: Address,
    /// The request's number, which a REQ socket with `ZMQ_REQ_CORRELATE` expects in the reply.
    pub(crate) number: Option<Vec<u8>>,
    /// Whether the request had an empty delimiter frame, which a REQ socket expects in the reply.
    pub(crate) delimiter: bool,
    pub(crate) form: Form,
}

/// The frames between the envelope and the body of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// The body follows the envelope directly.
    Plain,
    /// The body follows `$zmesh.reply` and this id, which the requester has chosen for its request.
    Named(Bytes),
    /// The body follows a Majordomo header in the format that the requester has used.
    Majordomo(ClientFormat),
    /// For a plain ZeroMQ program at an endpoint: the body follows the routing frames (`envelope`)
    /// of its request. `errors` says whether the program gets an error message if the request
    /// fails.
    Unchanged {
        envelope: Vec<Vec<u8>>,
        errors: bool,
    },
}

impl Reply {
    pub(crate) const PLAIN: Self = Self {
        address: Address::NONE,
        number: None,
        delimiter: false,
        form: Form::Plain,
    };

    /// The frames that route a reply to the right socket.
    pub(crate) fn envelope(&self) -> Head<'_> {
        let number = self.number.as_deref();
        let delimiter = self.delimiter.then_some(&b""[..]);
        let frames = self.address.frames().chain(number).chain(delimiter);
        let mut head = Head::new();
        for frame in frames {
            head.push(Cow::Borrowed(frame));
        }
        head
    }

    /// The frames before the body of a final reply, or of a partial reply if `last` is false.
    pub(crate) fn head(&self, last: bool) -> Head<'_> {
        let mut frames = self.envelope();
        match &self.form {
            Form::Plain => {}
            Form::Named(name) => frames.extend([b"$zmesh.reply", &name[..]].map(Cow::Borrowed)),
            Form::Majordomo(requester) => frames.extend(requester.header_frames(last)),
            Form::Unchanged { envelope, .. } => frames.extend(envelope.iter().map(Cow::from)),
        }
        frames
    }

    /// The first frames of a message to a client that has sent a request to all workers of a
    /// service: the envelope, `verb`, the client's own id for the request, and `third`.
    pub(crate) fn named<'a>(&'a self, verb: &'a [u8], third: &'a [u8]) -> Head<'a> {
        let name = match &self.form {
            Form::Named(name) => &name[..],
            _ => b"",
        };
        let mut frames = self.envelope();
        frames.extend([verb, name, third].map(Cow::Borrowed));
        frames
    }

    /// Identifies the socket that has sent the request and gets this reply. That is `client`
    /// itself, or a socket behind `client` if `client` is a proxy.
    pub(crate) fn caller(&self, client: ClientId) -> Caller {
        let envelope = match &self.form {
            Form::Unchanged { envelope, .. } => FixedState::default().hash_one(envelope),
            _ if self.address.is_empty() => 0,
            _ => FixedState::default().hash_one(&self.address),
        };
        Caller { client, envelope }
    }

    /// Whether the requester is a program at an endpoint that is configured to get no error
    /// messages. Its requests have no deadline.
    pub(crate) fn is_patient(&self) -> bool {
        matches!(self.form, Form::Unchanged { errors: false, .. })
    }
}

/// The error with which the node answers a client's invalid message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) reply: Reply,
    /// The error text for the client: what is wrong with its message, and the correct format.
    pub(crate) text: String,
}

impl Refusal {
    /// Creates an error that is sent without an envelope or a request id, because the client's
    /// invalid message was not a request.
    pub(crate) fn plain(text: String) -> Self {
        let reply = Reply::PLAIN;
        Self { reply, text }
    }
}
