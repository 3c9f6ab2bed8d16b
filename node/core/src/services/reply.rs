//! Writes replies and errors to clients.

use std::borrow::Cow;

use bytes::Bytes;
use zmesh_zmtp::frames::last_frame;

use super::context::Context;
use crate::command::{Form, Refusal, Reply};
use crate::mesh::ClientId;
use crate::output::Output;
use crate::wire::services::Code;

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

    /// Adds a message to a client's reply queue, even if the queue is full.
    pub(super) fn push(&mut self, id: ClientId, frames: &[impl AsRef<[u8]>], body: &Bytes) {
        let client = self.clients.get(&id);
        if client.is_some_and(|it| it.out.push(frames, body)) {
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
    pub(super) fn refuse(&mut self, client: ClientId, refusal: &Refusal) {
        self.write_error(client, &refusal.reply, Code::BadRequest, &refusal.text, "");
    }
}
