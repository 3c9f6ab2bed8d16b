//! Acked pushes of DEALER and REQ sockets: their envelope, and their answers.

use bytes::Bytes;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::{Span, frames};
use zmesh_zmtp::parts::Parts;

use super::context::Context;
use super::rights::Rights;
use crate::command::{self, MAX_NAME_BYTES, Push, Wrong};
use crate::mesh::ClientId;
use crate::output::{PushError, PushId};
use crate::queues::AckedPush;
use crate::services::Services;
use crate::settings::Right;

/// A message with a push command.
pub(super) struct Enveloped {
    /// The socket behind a proxy that has sent it.
    address: Address,
    /// The frames before the command, with their headers. The answer begins with them.
    envelope: Bytes,
    push: Result<Push, Wrong>,
}

impl Enveloped {
    /// Parses a message if it is a push. `is_req` says whether the client is a REQ socket.
    pub(super) fn parse(chunk: &Bytes, span: &Span, is_req: bool) -> Option<Self> {
        let (address, content) = Address::take(chunk, span);
        let mut all = frames(chunk, content.range());
        let mut next = || all.next().map(|(start, body)| (start, &chunk[body]));
        let (mut frame, mut skipped) = (next()?, 0);
        if !command::is_push(frame.1) {
            // A REQ socket sends an empty frame first, which can follow the number of its request.
            let may_be_req = is_req || !address.is_empty();
            if !frame.1.is_empty() && frame.1.len() <= MAX_NAME_BYTES && may_be_req {
                (frame, skipped) = (next()?, 1);
            }
            frame = frame.1.is_empty().then(next)??;
            skipped += 1;
        }
        command::is_push(frame.1).then(|| {
            let mut message = Parts::of(chunk, &content);
            (0..skipped).for_each(|_| message.skip());
            Self {
                address,
                envelope: Bytes::copy_from_slice(&chunk[span.range().start..frame.0]),
                push: Push::parse(&message),
            }
        })
    }

    /// Checks a push. If it is invalid or not permitted, the client gets an error.
    pub(super) fn accept(
        self,
        context: &mut Context,
        services: &mut Services,
        rights: &Rights,
        client: ClientId,
        identity: &[u8],
    ) -> Option<AckedPush> {
        let envelope = self.envelope;
        let push = match self.push {
            Ok(push) => push,
            Err(Wrong { id, text }) => {
                refuse_push(
                    services,
                    client,
                    &PushId { envelope, id },
                    "bad_request",
                    &text,
                );
                return None;
            }
        };
        let id = push.id;
        if !rights.may(context, client, Right::Push, &push.queue) {
            let text = Right::Push.denial(&push.queue);
            refuse_push(services, client, &PushId { envelope, id }, "denied", &text);
            return None;
        }
        let key = match push.key {
            Some(key) => rights.idempotency_key(client, &push.queue, &key),
            None if self.address.is_empty() => rights.message_key(client, identity, &id),
            None => rights.message_key(client, &[identity, &self.address.bytes()].concat(), &id),
        };
        Some(AckedPush {
            id: PushId { envelope, id },
            key,
            queue: push.queue,
            delay: push.delay,
            body: push.body,
            previous: None,
            is_restricted: rights.rule_of(client).is_some(),
        })
    }

    /// A push was over the limits.
    pub(super) fn refuse_excess(self, services: &mut Services, client: ClientId, text: &str) {
        let id = self.push.map_or_else(|it| it.id, |it| it.id);
        let envelope = self.envelope;
        refuse_push(
            services,
            client,
            &PushId { envelope, id },
            "bad_request",
            text,
        );
    }
}

/// Notifies a client that its task is committed, or why not.
pub(super) fn notify_pushed(
    services: &mut Services,
    client: ClientId,
    id: &PushId,
    why: Option<PushError>,
) {
    let (code, text) = match why {
        None => return answer_push(services, client, id, &[b"$zmesh.pushed", &id.id]),
        Some(PushError::Late) => (
            "timeout",
            "the task is not committed yet, because its queue is full or a node does not \
             answer. It may still be: send it again with the same id",
        ),
        Some(PushError::Leaving) => (
            "busy",
            "this node is about to stop and has not accepted the task: push it at another",
        ),
        Some(PushError::QueueFull) => {
            let text = "too many tasks wait for this queue, which is probably full: send the \
                        refused pushes again later, in order";
            let error = [
                &b"$zmesh.error"[..],
                b"busy",
                text.as_bytes(),
                &id.id,
                b"full",
            ];
            return answer_push(services, client, id, &error);
        }
        Some(PushError::Full) => (
            "busy",
            "too many tasks are not committed yet, probably because a queue is full: push it \
             again later",
        ),
    };
    refuse_push(services, client, id, code, text);
}

fn refuse_push(services: &mut Services, client: ClientId, id: &PushId, code: &str, text: &str) {
    let error = [b"$zmesh.error", code.as_bytes(), text.as_bytes(), &id.id];
    answer_push(services, client, id, &error);
}

fn answer_push(services: &mut Services, client: ClientId, id: &PushId, answer: &[&[u8]]) {
    services.send_enveloped(client, &id.envelope, answer);
}
