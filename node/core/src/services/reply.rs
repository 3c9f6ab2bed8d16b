//! Writes to clients: replies in the format that the requester expects, and errors.

use std::borrow::Cow;
use std::hash::BuildHasher;

use bytes::Bytes;
use foldhash::quality::FixedState;
use smallvec::SmallVec;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::last_frame;

use super::context::Context;
use super::verbs::Wrong;
use crate::command::ClientFormat;
use crate::mesh::ClientId;
use crate::output::Output;
use crate::wire::services::{Caller, Code};

/// The frames before the body of a message to a client.
pub(super) type Head<'a> = SmallVec<Cow<'a, [u8]>, 4>;

/// Describes the frames that a requester expects before the body of its reply. They depend on how
/// it has framed its request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reply {
    /// The routing frames that ZeroMQ proxies have put before the request. The reply begins with
    /// them, so that the proxies can route it back.
    pub(super) address: Address,
    /// The request's number, which a REQ socket with `ZMQ_REQ_CORRELATE` expects in the reply.
    pub(super) number: Option<Vec<u8>>,
    /// Whether the request had an empty delimiter frame, which a REQ socket expects in the reply.
    pub(super) delimiter: bool,
    pub(super) form: Form,
}

/// The frames between the envelope and the body of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Form {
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
    pub(super) const PLAIN: Self = Self {
        address: Address::NONE,
        number: None,
        delimiter: false,
        form: Form::Plain,
    };

    /// The frames that route a reply to the right socket.
    pub(super) fn envelope(&self) -> Head<'_> {
        let number = self.number.as_deref();
        let delimiter = self.delimiter.then_some(&b""[..]);
        let frames = self.address.frames().chain(number).chain(delimiter);
        let mut head = Head::new();
        frames.for_each(|it| head.push(Cow::Borrowed(it)));
        head
    }

    /// The frames before the body of a final reply, or of a partial reply if `last` is false.
    pub(super) fn head(&self, last: bool) -> Head<'_> {
        let mut frames = self.envelope();
        match &self.form {
            Form::Plain => {}
            Form::Named(name) => frames.extend([b"$zmesh.reply", &name[..]].map(Cow::Borrowed)),
            Form::Majordomo(requester) => frames.extend(requester.begin(last)),
            Form::Unchanged { envelope, .. } => frames.extend(envelope.iter().map(Cow::from)),
        }
        frames
    }

    /// The first frames of a message to a client that has sent a request to all workers of a
    /// service: the envelope, `verb`, the client's own id for the request, and `third`.
    pub(super) fn named<'a>(&'a self, verb: &'a [u8], third: &'a [u8]) -> Head<'a> {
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
    pub(super) fn caller(&self, client: ClientId) -> Caller {
        let envelope = match &self.form {
            Form::Unchanged { envelope, .. } => FixedState::default().hash_one(envelope),
            _ if self.address.is_empty() => 0,
            _ => FixedState::default().hash_one(&self.address),
        };
        Caller { client, envelope }
    }

    /// Whether the requester is a program at an endpoint that is configured to get no error
    /// messages. Its requests have no deadline.
    pub(super) fn is_patient(&self) -> bool {
        matches!(self.form, Form::Unchanged { errors: false, .. })
    }
}

impl Context {
    /// Adds a message to a client's reply queue. If the queue is full, disconnects the client
    /// instead.
    pub(super) fn write(&mut self, id: ClientId, frames: &[impl AsRef<[u8]>], body: &Bytes) {
        let Some(client) = self.clients.get(&id) else {
            return;
        };
        if client.out.bytes() >= self.limits.bytes {
            self.outputs.push_back(Output::CloseClient(id));
        } else {
            self.push(id, frames, body);
        }
    }

    /// Adds a message to a client's reply queue, even if the queue is full. This is safe for the
    /// answers to `$zmesh.get`, because further last values are fetched only while the queue has
    /// room.
    pub(super) fn push(&mut self, id: ClientId, frames: &[impl AsRef<[u8]>], body: &Bytes) {
        let client = self.clients.get(&id);
        if client.is_some_and(|it| it.out.push(frames, body)) {
            self.outputs.push_back(Output::Client(id));
        }
    }

    /// Like [`Self::push`], for a page that followers share.
    pub(super) fn push_page(&mut self, id: ClientId, frames: &[impl AsRef<[u8]>], page: &Bytes) {
        let client = self.clients.get(&id);
        if client.is_some_and(|it| it.out.push_page(frames, page)) {
            self.outputs.push_back(Output::Client(id));
        }
    }

    /// Counts an error, and sends it to a client as `[$zmesh.error, code, text, id]`. Sends nothing
    /// if the client's endpoint is configured without error messages.
    pub(super) fn write_error(
        &mut self,
        client: ClientId,
        reply: &Reply,
        code: Code,
        text: &str,
        id: &str,
    ) {
        self.failed[code as usize] += 1;
        if reply.is_patient() {
            return;
        }

        let text = match &reply.form {
            Form::Named(_) if !id.is_empty() => format!("{text} (request {id})"),
            _ => text.into(),
        };
        let (mut frames, id) = match &reply.form {
            // Put the id that the requester has chosen into the error, so that it can match the
            // error to its request. It does not know the id that the mesh has assigned.
            Form::Named(name) => (reply.envelope(), &name[..]),
            Form::Plain | Form::Majordomo(_) | Form::Unchanged { .. } => {
                (reply.head(true), id.as_bytes())
            }
        };

        let error = [b"$zmesh.error", code.name().as_bytes(), text.as_bytes()];
        frames.extend(error.map(Cow::Borrowed));
        self.write(client, &frames, &last_frame(id));
    }

    /// Answers an invalid message with an error that explains the correct format.
    pub(super) fn refuse(&mut self, client: ClientId, wrong: &Wrong) {
        self.write_error(client, &wrong.reply, Code::BadRequest, &wrong.text, "");
    }
}
