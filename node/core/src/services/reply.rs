//! Writes to clients: replies in the format that the requester expects, and errors.

use std::borrow::Cow;
use std::hash::BuildHasher;

use bytes::Bytes;
use foldhash::quality::FixedState;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::last_frame;

use super::context::Context;
use super::verbs::Wrong;
use crate::command::ClientFormat;
use crate::mesh::ClientId;
use crate::output::Output;
use crate::wire::services::{Caller, Code};

/// The frames before the body of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reply {
    /// The addresses that proxies have put before the request. The reply begins with them.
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
    /// The id that the requester has chosen for the request.
    Named(Bytes),
    /// The header of a Majordomo message.
    Majordomo(ClientFormat),
    /// The envelope that a program at an endpoint has sent, and whether it gets errors.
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
    pub(super) fn envelope(&self) -> Vec<Cow<'_, [u8]>> {
        let number = self.number.as_deref();
        let delimiter = self.delimiter.then_some(&b""[..]);
        let frames = self.address.frames().chain(number).chain(delimiter);
        frames.map(Cow::Borrowed).collect()
    }

    /// The frames before the body of a final reply, or of a partial reply if `last` is false.
    pub(super) fn head(&self, last: bool) -> Vec<Cow<'_, [u8]>> {
        let mut frames = self.envelope();
        match &self.form {
            Form::Plain => {}
            Form::Named(name) => frames.extend([b"$zmesh.reply", &name[..]].map(Cow::Borrowed)),
            Form::Majordomo(requester) => frames.extend(requester.begin(last)),
            Form::Unchanged { envelope, .. } => frames.extend(envelope.iter().map(Cow::from)),
        }
        frames
    }

    /// The first frames of a message about a request to all workers.
    pub(super) fn named<'a>(&'a self, verb: &'a [u8], third: &'a [u8]) -> Vec<Cow<'a, [u8]>> {
        let name = match &self.form {
            Form::Named(name) => &name[..],
            _ => b"",
        };
        let mut frames = self.envelope();
        frames.extend([verb, name, third].map(Cow::Borrowed));
        frames
    }

    /// Identifies the socket that gets this reply: the client, or a socket behind it if it is a
    /// proxy.
    pub(super) fn caller(&self, client: ClientId) -> Caller {
        let envelope = match &self.form {
            Form::Unchanged { envelope, .. } => FixedState::default().hash_one(envelope),
            _ if self.address.is_empty() => 0,
            _ => FixedState::default().hash_one(&self.address),
        };
        Caller { client, envelope }
    }

    /// Whether the requester gets no errors, and waits for as long as it takes.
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

    /// Adds a message to a client's reply queue without checking the limit. Gets use this, because
    /// they fetch only while there is room.
    pub(super) fn push(&mut self, id: ClientId, frames: &[impl AsRef<[u8]>], body: &Bytes) {
        let client = self.clients.get(&id);
        if client.is_some_and(|it| it.out.push(frames, body)) {
            self.outputs.push_back(Output::Client(id));
        }
    }

    /// Writes an error: `[$zmesh.error, code, text, id]`.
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
            // The error carries the requester's own id instead of the id that the mesh has
            // assigned.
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
