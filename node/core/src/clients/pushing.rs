//! Checks and answers the commands with which DEALER and REQ sockets push or cancel a task.

use bytes::Bytes;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::{Span, frames};
use zmesh_zmtp::parts::Parts;

use super::replies::Replies;
use super::rights::Rights;
use crate::command::{self, Cancel, MAX_NAME_BYTES, QueueCommand, Wrong};
use crate::mesh::ClientId;
use crate::names::groups::GROUP;
use crate::output::{InquiryError, PushError, PushId};
use crate::patterns::context::Context;
use crate::queues::AckedPush;
use crate::settings::Right;
use crate::wire::queues::Verdict;

/// A client's command to push or cancel a task, with the ZeroMQ envelope that routes the answer
/// back.
pub(crate) struct Enveloped {
    /// The address of the sending socket, if the message has come through a proxy.
    address: Address,
    /// The routing frames before the command, with their ZMTP headers. The answer to the client
    /// must begin with the same frames.
    envelope: Bytes,
    command: Result<(Bytes, QueueCommand), Wrong>,
}

/// A command to push or cancel a task that is well-formed, and that the client's rights allow.
pub(crate) enum Accepted {
    Push(AckedPush),
    Cancel(PushId, Cancel),
}

impl Enveloped {
    /// Parses a command to push or cancel a task, and returns `None` for other messages. `is_req`
    /// says whether the client is a REQ socket.
    pub(crate) fn parse(chunk: &Bytes, span: &Span, is_req: bool) -> Option<Self> {
        let (address, content) = Address::take(chunk, span);
        let mut all = frames(chunk, content.range());
        let mut next = || all.next().map(|(start, body)| (start, &chunk[body]));
        let (mut start, mut frame) = next()?;
        let mut skipped = 0;
        if !command::is_queue_command(frame) {
            // The first frame is no push or cancel command, so look for one behind an envelope.
            // That is an empty frame, before which a REQ socket may put a request number.
            let may_be_req = is_req || !address.is_empty();
            if !frame.is_empty() && frame.len() <= MAX_NAME_BYTES && may_be_req {
                (_, frame) = next()?;
                skipped = 1;
            }
            if !frame.is_empty() {
                return None;
            }
            (start, frame) = next()?;
            skipped += 1;
        }

        if !command::is_queue_command(frame) {
            return None;
        }

        let mut message = Parts::of(chunk, &content);
        for _ in 0..skipped {
            message.skip();
        }
        Some(Self {
            address,
            envelope: Bytes::copy_from_slice(&chunk[span.range().start..start]),
            command: QueueCommand::parse(&message),
        })
    }

    /// Returns this push or cancel command if it is valid and the client's rights allow it. If not,
    /// sends the client an error and returns `None`.
    pub(crate) fn accept(
        self,
        context: &mut Context,
        replies: &mut Replies,
        rights: &Rights,
        client: ClientId,
        identity: &[u8],
    ) -> Option<Accepted> {
        let envelope = self.envelope;
        let (id, command) = match self.command {
            Ok((id, command)) => (PushId { envelope, id }, command),
            Err(Wrong { id, text }) => {
                let id = PushId { envelope, id };
                refuse_push(replies, client, &id, "bad_request", &text);
                return None;
            }
        };

        // The right to push to all queues must not include the removal of a group's messages.
        if command.queue().starts_with(GROUP) && rights.rule_of(client).is_some() {
            let text = "a client with a [[client]] rule or a token cannot cancel the messages of a \
                        group: use the mesh's key";
            refuse_push(replies, client, &id, "bad_request", text);
            return None;
        }
        if !rights.may(context, client, Right::Push, command.queue()) {
            let text = Right::Push.denial(command.queue());
            refuse_push(replies, client, &id, "denied", &text);
            return None;
        }

        let push = match command {
            QueueCommand::Push(push) => push,
            QueueCommand::Cancel(cancel) => return Some(Accepted::Cancel(id, cancel)),
        };
        let key = match push.key {
            Some(key) => rights.idempotency_key(client, &push.queue, &key),
            None if self.address.is_empty() => rights.message_key(client, identity, &id.id),
            None => rights.message_key(client, &[identity, &self.address.bytes()].concat(), &id.id),
        };
        Some(Accepted::Push(AckedPush {
            id,
            key,
            queue: push.queue,
            delay: push.delay,
            age: Default::default(),
            body: push.body,
            previous: None,
            is_tracked: push.is_tracked,
        }))
    }

    /// Answers a command that exceeds the size limits with the error `text`.
    pub(crate) fn refuse_excess(self, replies: &mut Replies, client: ClientId, text: &str) {
        let id = match self.command {
            Ok((id, _)) | Err(Wrong { id, .. }) => id,
        };
        let envelope = self.envelope;
        let id = PushId { envelope, id };
        refuse_push(replies, client, &id, "bad_request", text);
    }
}

/// Acks a push whose client has asked for the id that the mesh gave the task. If the queue's owner
/// cannot name the task, the ack has an empty frame instead of the task id.
pub(crate) fn notify_identified(
    replies: &mut Replies,
    client: ClientId,
    id: &PushId,
    result: Result<Verdict, InquiryError>,
) {
    let task = match result {
        Ok(Verdict::Task(task)) => task.shown(0),
        Err(InquiryError::Late | InquiryError::Full) => {
            let text = "the task is committed, but its owner has not named it yet: send it again \
                        with the same id";
            return refuse_push(replies, client, id, "timeout", text);
        }
        _ => String::new(),
    };
    let answer = [b"$zmesh.pushed", &id.id[..], task.as_bytes()];
    answer_push(replies, client, id, &answer);
}

/// Notifies a client that its task is committed, or why not.
pub(crate) fn notify_pushed(
    replies: &mut Replies,
    client: ClientId,
    id: &PushId,
    why: Option<PushError>,
) {
    let (code, text) = match why {
        None => return answer_push(replies, client, id, &[b"$zmesh.pushed", &id.id]),
        Some(PushError::Late) => (
            "timeout",
            "the task is not committed yet, because its queue is full or a node does not \
             answer. It may still be: send it again with the same id",
        ),
        Some(PushError::NoReplica) => ("timeout", super::answers::NO_REPLICA),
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
            return answer_push(replies, client, id, &error);
        }
        Some(PushError::Full) => (
            "busy",
            "too many tasks are not committed yet, probably because a queue is full: push it \
             again later",
        ),
    };
    refuse_push(replies, client, id, code, text);
}

pub(crate) fn refuse_push(
    replies: &mut Replies,
    client: ClientId,
    id: &PushId,
    code: &str,
    text: &str,
) {
    let error = [b"$zmesh.error", code.as_bytes(), text.as_bytes(), &id.id];
    answer_push(replies, client, id, &error);
}

pub(crate) fn answer_push(replies: &mut Replies, client: ClientId, id: &PushId, answer: &[&[u8]]) {
    replies.send_enveloped(client, &id.envelope, answer);
}
