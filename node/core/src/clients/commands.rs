//! Executes the commands of REQ and DEALER sockets.

use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::Span;
use zmesh_zmtp::parts::Parts;

use super::answers::refuse;
use super::pushing::{Accepted, Enveloped};
use super::{ClientMessages, Clients};
use crate::command::{self, Command, Wrong};
use crate::mesh::ClientId;
use crate::patterns::Patterns;
use crate::patterns::context::Context;
use crate::services::NO_PROXY;
use crate::values::protection::REFUSAL;

impl Clients {
    /// Handles the messages of a DEALER or REQ socket.
    pub(super) fn handle_commands(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        client: ClientId,
        is_req: bool,
        messages: &ClientMessages<'_>,
    ) {
        let identity = messages.identity;
        let now = context.now;
        // Collect consecutive pushes, so that they go to the queues' owners together.
        let mut pushes = Vec::new();
        for span in messages.spans {
            let Some(command) = Enveloped::parse(messages.chunk, span, is_req) else {
                let earlier = std::mem::take(&mut pushes);
                patterns.queues.handle_acked_pushes(client, earlier, now);
                self.handle_dealer_message(context, patterns, client, messages, span);
                continue;
            };

            let replies = &mut self.replies;
            let queues = &mut patterns.queues;
            match command.accept(context, replies, &self.rights, client, identity) {
                Some(Accepted::Push(push)) => {
                    self.pacing.note_write(client, now);
                    pushes.push(push);
                }
                Some(Accepted::Cancel(id, cancel)) => {
                    queues.handle_cancel(client, id, cancel.queue, cancel.task, now);
                }
                None => {}
            }
        }

        patterns.queues.handle_acked_pushes(client, pushes, now);
    }

    /// Handles any message of a DEALER or REQ socket that neither pushes nor cancels a task. The
    /// message may have come through a ZeroMQ proxy.
    fn handle_dealer_message(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        client: ClientId,
        messages: &ClientMessages<'_>,
        span: &Span,
    ) {
        let chunk = messages.chunk;
        let now = context.now;
        let (address, content) = Address::take(chunk, span);
        if command::is_about_requests(content.topic(chunk)) {
            let services = &mut patterns.services;
            return services.handle_client_message(client, chunk, span, now);
        }
        if !address.is_empty() && !command::is_publish(content.topic(chunk)) {
            return refuse(&mut self.replies, client, &address, NO_PROXY, b"");
        }
        let command = match Command::parse(&Parts::of(chunk, &content)) {
            Ok(command) => command,
            Err(Wrong { id, text }) => {
                return refuse(&mut self.replies, client, &address, &text, &id);
            }
        };
        if !self.permits(context, patterns, client, &address, &command) {
            return;
        }

        let rights = &self.rights;
        match command {
            Command::Publish {
                id, topic, rest, ..
            } if context.protection.refuses(&patterns.router, &topic, &rest) => {
                let frames = [&b"$zmesh.error"[..], b"busy", REFUSAL.as_bytes(), &id];
                self.replies.send(client, &address, &frames);
            }
            Command::Publish {
                id,
                key,
                topic,
                rest,
            } => {
                let key = match key {
                    Some(key) => rights.idempotency_key(client, &topic, &key),
                    None => {
                        let publisher = [messages.identity, &address.bytes()].concat();
                        rights.message_key(client, &publisher, &id)
                    }
                };
                let id = address.join(&id);
                let parts = (&topic[..], &rest[..]);
                self.pacing.note_write(client, now);
                let router = &mut patterns.router;
                router.handle_acked_publish(&mut context.sessions, client, id, key, parts, now);
            }
            command => self.execute(context, patterns, client, command),
        }
    }

    pub(crate) fn begin_notices(&mut self, patterns: &mut Patterns, client: ClientId) {
        self.notices.handle_request(&mut self.replies, client);
        patterns.queues.pushes_mut().refuse_when_full(client);
    }

    /// Executes a command that is tied to the client's own connection, such as joining a group or
    /// reporting on a task. Such commands are not accepted through a ZeroMQ proxy.
    fn execute(
        &mut self,
        context: &mut Context,
        patterns: &mut Patterns,
        client: ClientId,
        command: Command,
    ) {
        let Patterns { router, queues, .. } = patterns;
        let replies = &mut self.replies;
        let now = context.now;
        match command {
            Command::Notices => self.begin_notices(patterns, client),
            Command::Sync { id } => {
                let wake = self.notices.handle_sync(replies, client, id);
                context.outputs.push_back(wake);
            }
            Command::Resume { queue } => queues.pushes_mut().resume(client, &queue),
            Command::Join {
                name,
                credit,
                affinity,
                is_durable,
            } => match router.handle_group_joined(client, &name, is_durable, now) {
                Ok(()) => queues.handle_member(client, name, credit, affinity, now),
                Err(error) => refuse(replies, client, &Address::NONE, &error.to_string(), b""),
            },
            Command::Leave { name } => {
                router.handle_unsubscribe(client, &name);
                queues.handle_member_left(client, name, now);
            }
            command => queues.handle_scoped(client, self.rights.scope_of(client), command, now),
        }
    }
}
