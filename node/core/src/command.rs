//! The commands of a DEALER socket: messages whose first frame begins with `$zmesh.`.

mod majordomo;
mod names;
mod push;
mod reply;
mod request;
#[cfg(test)]
mod tests;
mod timers;

use bytes::Bytes;
use zmesh_zmtp::frames::{frames, message};
use zmesh_zmtp::parts::Parts;

pub(crate) use self::majordomo::{ClientFormat, Header, Side, Version, WorkerFormat};
pub(crate) use self::names::is_management;
pub use self::names::{wrong_queue_name, wrong_service_name, wrong_worker_name};
pub(crate) use self::push::{Cancel, QueueCommand, is_queue_command};
pub(crate) use self::reply::{Form, Refusal, Reply};
pub use self::timers::MAX_DELAY;
use crate::mesh::Time;
use crate::names::{RESERVED_RULE, groups, is_reserved};
use crate::text;
use crate::wire::PartitionSet;
use crate::wire::queues::Affinity;

/// A flag byte at the end of the token with which a client requests the next page of `$zmesh.get`.
/// It says that values may have been missing from earlier pages.
pub(crate) const PARTIAL: u8 = 1;

/// The maximum length of the id that a client gives to a message or request.
pub(crate) const MAX_NAME_BYTES: usize = 255;

/// The maximum length of a group's name.
const MAX_GROUP_BYTES: usize = 255;

/// The highest credit: how many tasks of a queue, or requests of a service, a worker can have.
pub const MAX_CREDIT: u32 = 10_000;

/// In `$zmesh.subscribe`, an edge sends this word instead of a credit when it joins a group for a
/// SUB socket. The hub's group then stores messages during the socket's absence, as it does for a
/// client with a credit.
pub(crate) const DURABLE: &[u8] = b"durable";

/// In `$zmesh.subscribe`, this word asks for [`Affinity::Serial`].
const SERIAL: &[u8] = b"serial";

/// The first frame of the command that publishes a message and asks for an ack.
pub(crate) const PUBLISH: &[u8] = b"$zmesh.publish";
const PUBLISH_KEYED: &[u8] = b"$zmesh.publish-keyed";

/// The text in which a worker explains why a task or request failed is cut to this length.
const MAX_REASON_BYTES: usize = 1024;
const KEY_RULE: &str = "an idempotency key has 1 to 255 bytes";
const GROUPS: &str = "a consumer of a group sends [$zmesh.subscribe, prefix, group, credit, \
     \"sticky\"] or [$zmesh.unsubscribe, prefix, group]; the last two frames of the first are \
     optional";

/// A client's command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Publishes a message, and asks for an ack.
    Publish {
        /// The publisher's id for the message.
        id: Bytes,
        /// An idempotency key. If set, a resent message is recognized by this key instead of by
        /// `id`.
        key: Option<Bytes>,
        /// The message's topic.
        topic: Bytes,
        /// The message's frames after the topic, with their ZMTP headers.
        rest: Bytes,
    },
    /// Joins a group.
    Join {
        /// The name of the group's work queue, which combines the group's name and the topic
        /// prefix.
        name: Bytes,
        /// How many unfinished messages of the group the client accepts at a time. With `None`, the
        /// client does not report messages as done.
        credit: Option<u32>,
        /// How the client wants the messages of one topic.
        affinity: Affinity,
        /// Whether the group should store its messages while this client is away. True if the
        /// client has given a credit, or if an edge joins on behalf of a SUB socket.
        is_durable: bool,
    },
    /// Leaves a group.
    Leave {
        /// The name of the group's work queue, which combines the group's name and the topic
        /// prefix.
        name: Bytes,
    },
    /// Registers a worker for a queue.
    Work {
        /// The name of the queue.
        queue: Bytes,
        /// How many tasks the worker takes at a time.
        credit: u32,
    },
    /// Unregisters a worker from a queue.
    Unwork {
        /// The name of the queue.
        queue: Bytes,
    },
    /// Reports a task as done.
    Done {
        /// The task's id, as the worker has received it.
        id: Bytes,
    },
    /// Reports a task as failed.
    Failed {
        /// The task's id, as the worker has received it.
        id: Bytes,
        /// The worker's description of the failure.
        reason: Bytes,
    },
    /// Sends a request to one worker of a service. The reply carries the id that the client has
    /// given the request.
    Request {
        /// The requester's own id for the request.
        name: Bytes,
        /// The name of the service.
        service: Bytes,
        /// How long the requester waits for the reply. If set, it overrides the service's default
        /// deadline.
        deadline: Option<Time>,
        /// The frames of the request's body, with their ZMTP headers.
        body: Bytes,
    },
    /// Reads the last values of one topic.
    GetTopic {
        /// The topic.
        topic: Bytes,
    },
    /// Reads the last values of all topics with a prefix.
    Get {
        /// The prefix of the topics whose last values are read.
        prefix: Bytes,
        /// The partitions whose last values are still to be read. For the first page, these are all
        /// partitions.
        partitions: PartitionSet,
        /// Whether values may have been missing from an earlier page of this get.
        is_partial: bool,
    },
    /// Registers a worker for a service.
    Serve {
        /// The name of the service.
        service: Bytes,
        /// How many requests the worker takes at a time.
        credit: u32,
        /// Whether the worker gets the deadline with each request.
        gets_deadlines: bool,
    },
    /// Unregisters a worker from a service.
    Unserve {
        /// The name of the service.
        service: Bytes,
    },
    /// Reports that the worker is still running a task.
    Working {
        /// The task's id, as the worker has received it.
        id: Bytes,
    },
    /// Reports that a task cannot be done, so that it becomes a dead letter without further
    /// attempts.
    Reject {
        /// The task's id, as the worker has received it.
        id: Bytes,
        /// The worker's description of the failure.
        reason: Bytes,
    },
    /// Sends a request to all workers of a service.
    RequestAll {
        /// The requester's own id for the request, which each worker's reply will carry.
        name: Bytes,
        /// The name of the service.
        service: Bytes,
        /// The frames of the request's body, with their ZMTP headers.
        body: Bytes,
    },
    /// Answers a request with an error.
    FailRequest {
        /// The id of the failed request, as the worker has received it.
        id: Bytes,
        /// The worker's description of the failure.
        reason: Bytes,
    },
    /// Reports a task as failed, and delays its next attempt.
    Retry {
        /// The task's id, as the worker has received it.
        id: Bytes,
        /// How long the task must wait before it is delivered again.
        delay: Time,
        /// The worker's description of the failure.
        reason: Bytes,
    },
    /// Asks for notices about the state of the node.
    Notices,
    /// Asks the node to answer `$zmesh.synced` behind all requests and tasks that it has queued for
    /// this client. The client then knows that it has received them all.
    Sync {
        /// An id that the client chooses, and that the answer `$zmesh.synced` repeats.
        id: Bytes,
    },
    /// Lets a queue accept this connection's pushes again. After a full queue has refused a push,
    /// later pushes are refused until the client resends that push or sends this command.
    Resume {
        /// The name of the queue.
        queue: Bytes,
    },
}

/// An invalid command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrong {
    /// The id that the client gave the invalid command, which the error repeats. Empty if there is
    /// none.
    pub id: Bytes,
    /// The error text for the client, which shows the correct format.
    pub text: String,
}

impl From<String> for Wrong {
    fn from(text: String) -> Self {
        let id = Bytes::new();
        Self { id, text }
    }
}

impl From<&str> for Wrong {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl Command {
    /// Parses a command. The error explains the correct format.
    pub fn parse(message: &Parts<'_>) -> Result<Self, Wrong> {
        match message.first() {
            PUBLISH | PUBLISH_KEYED => parse_publish(message),
            first if is_about_connection(first) => parse_connection(message),
            b"$zmesh.subscribe" => parse_join(message),
            b"$zmesh.unsubscribe" => parse_leave(message),
            first if is_about_tasks(first) => parse_task_command(message),
            b"$zmesh.request" | b"$zmesh.request-all" => request::request(message),
            b"$zmesh.request-within" => request::request_within(message),
            b"$zmesh.fail-request" => match (message.get(1), message.get(2), message.count()) {
                (Some(id), Some(text), 3) => {
                    let reason = reason(&text);
                    Ok(Self::FailRequest { id, reason })
                }
                _ => Err("the format is [$zmesh.fail-request, request id, reason]".into()),
            },
            b"$zmesh.get" => request::get(message),
            b"$zmesh.get-topic" => request::get_topic(message),
            b"$zmesh.serve" => request::serve(message),
            b"$zmesh.unserve" => match (message.get(1), message.count()) {
                (Some(service), 2) => Ok(Self::Unserve { service }),
                _ => Err("the format is [$zmesh.unserve, service]".into()),
            },
            other => Err(format!(
                "{} is not a command: a DEALER socket can send $zmesh.request, request-within, \
                 request-all, timeout, withdraw, get, get-topic, read, storage, serve, unserve, \
                 fail-request, expired, publish, publish-keyed, subscribe, unsubscribe, push, \
                 push-later, push-keyed, push-tracked, cancel, resume, work, unwork, working, \
                 done, failed, retry, reject, notices or sync",
                text::of(&other[..other.len().min(64)])
            )
            .into()),
        }
    }
}

/// Whether a client's message with this first frame is passed to `services`. That applies to
/// everything except the commands of other patterns, so `services` also answers unknown commands.
pub(crate) fn is_about_requests(first: &[u8]) -> bool {
    let is_of_groups = matches!(first, b"$zmesh.subscribe" | b"$zmesh.unsubscribe");
    !(is_publish(first) || is_of_groups || is_about_tasks(first) || is_about_connection(first))
}

/// Whether a message with this first frame is `$zmesh.publish` or `$zmesh.publish-keyed`.
pub(crate) fn is_publish(first: &[u8]) -> bool {
    matches!(first, PUBLISH | PUBLISH_KEYED)
}

fn is_about_connection(first: &[u8]) -> bool {
    matches!(first, b"$zmesh.notices" | b"$zmesh.sync" | b"$zmesh.resume")
}

fn is_about_tasks(first: &[u8]) -> bool {
    matches!(
        first,
        b"$zmesh.work"
            | b"$zmesh.unwork"
            | b"$zmesh.working"
            | b"$zmesh.done"
            | b"$zmesh.failed"
            | b"$zmesh.retry"
            | b"$zmesh.reject"
    )
}

fn parse_connection(message: &Parts<'_>) -> Result<Command, Wrong> {
    match (message.first(), message.get(1), message.count()) {
        (b"$zmesh.notices", _, 1) => Ok(Command::Notices),
        (b"$zmesh.sync", Some(id), 2) if id.len() <= MAX_NAME_BYTES => Ok(Command::Sync {
            id: Bytes::copy_from_slice(&id),
        }),
        (b"$zmesh.resume", Some(queue), 2) => Ok(Command::Resume { queue }),
        _ => Err(
            "the formats are [$zmesh.notices], [$zmesh.resume, queue] and [$zmesh.sync, id], with \
             an id of at most 255 bytes"
                .into(),
        ),
    }
}

/// Parses `$zmesh.publish` or `$zmesh.publish-keyed`. An error carries the command's id, if that is
/// valid.
fn parse_publish(message: &Parts<'_>) -> Result<Command, Wrong> {
    let is_keyed = message.first() != PUBLISH;
    let (format, topic_at) = if is_keyed {
        ("[$zmesh.publish-keyed, id, key, topic, frames…]", 3)
    } else {
        ("[$zmesh.publish, id, topic, frames…]", 2)
    };
    let Some(id) = message.get(1).filter(is_id) else {
        return Err(format!("the format is {format}, with an id of 1 to 255 bytes").into());
    };

    let id = Bytes::copy_from_slice(&id);
    let key = if is_keyed { message.get(2) } else { None };
    let text = match message.get(topic_at) {
        None => format!("the format is {format}: the topic is missing"),
        Some(topic) if is_reserved(&topic) => RESERVED_RULE.into(),
        Some(_) if key.as_ref().is_some_and(|key| !is_id(key)) => KEY_RULE.into(),
        Some(topic) => {
            let rest = message.from(topic_at + 1);
            return Ok(Command::Publish {
                id,
                key,
                topic,
                rest,
            });
        }
    };
    Err(Wrong { id, text })
}

/// Whether a frame is valid as the id or the idempotency key of a message or task.
fn is_id(frame: &Bytes) -> bool {
    (1..=MAX_NAME_BYTES).contains(&frame.len())
}

/// Parses a `$zmesh.subscribe` that joins a group, with its optional credit and affinity.
fn parse_join(message: &Parts<'_>) -> Result<Command, Wrong> {
    let (Some(prefix), Some(group)) = (message.get(1), message.get(2)) else {
        return Err(GROUPS.into());
    };

    let affinity = match (message.count(), message.get(4)) {
        (3 | 4, _) => Affinity::None,
        (5, Some(how)) if how == "sticky" => Affinity::Sticky,
        (5, Some(how)) if how == SERIAL => Affinity::Serial,
        _ => return Err(GROUPS.into()),
    };

    let name = group_name(&group, &prefix)?;
    let credit = message.get(3).filter(|it| it != DURABLE).map(|credit| {
        number(&credit, MAX_CREDIT).ok_or_else(|| {
            format!(
                "the credit in [$zmesh.subscribe, prefix, group, credit] is the maximum number of \
                 messages in flight, from 1 to {}",
                MAX_CREDIT
            )
        })
    });

    let credit = credit.transpose()?;
    Ok(Command::Join {
        name,
        credit,
        affinity,
        is_durable: message.count() > 3,
    })
}

/// Turns the `$zmesh.subscribe` of a serial consumer into that of a sticky one.
pub(crate) fn without_serial(command: Bytes) -> Bytes {
    let parts: Vec<_> = frames(&command, 0..command.len())
        .map(|(_, body)| &command[body])
        .collect();
    match parts[..] {
        [verb, prefix, group, credit, SERIAL] => {
            message(&[verb, prefix, group, credit, b"sticky"]).into()
        }
        _ => command,
    }
}

fn parse_leave(message: &Parts<'_>) -> Result<Command, Wrong> {
    match (message.get(1), message.get(2), message.count()) {
        (Some(prefix), Some(group), 3) => Ok(Command::Leave {
            name: group_name(&group, &prefix)?,
        }),
        _ => Err(GROUPS.into()),
    }
}

fn group_name(group: &[u8], prefix: &[u8]) -> Result<Bytes, String> {
    let fits = (1..=MAX_GROUP_BYTES).contains(&group.len()) && !group.contains(&b' ');
    if !fits {
        let bytes = group.len();
        return Err(format!(
            "the name of a group has 1 to {MAX_GROUP_BYTES} bytes and no spaces; this one has \
             {bytes} bytes. The format is [$zmesh.subscribe, prefix, group]"
        ));
    }
    if is_reserved(prefix) {
        return Err(format!("{RESERVED_RULE}: groups cannot receive them"));
    }
    Ok(groups::name(group, prefix))
}

/// Parses a worker's command that starts or stops work on a queue, or reports on a task.
fn parse_task_command(message: &Parts<'_>) -> Result<Command, Wrong> {
    let arguments = (message.get(1), message.get(2), message.count());
    match (message.first(), arguments) {
        (b"$zmesh.work", (Some(queue), Some(credit), 3)) => {
            if let Some(wrong) = names::wrong_queue_name(&queue) {
                return Err(wrong.into());
            }
            let queue = Bytes::copy_from_slice(&queue);
            match number(&credit, MAX_CREDIT) {
                Some(credit) => Ok(Command::Work { queue, credit }),
                None => Err(format!(
                    "the credit in [$zmesh.work, queue, credit] is the maximum number of tasks in \
                     flight, from 1 to {}",
                    MAX_CREDIT
                )
                .into()),
            }
        }
        (b"$zmesh.unwork", (Some(queue), _, 2)) => Ok(Command::Unwork { queue }),
        (b"$zmesh.done", (Some(id), _, 2)) => Ok(Command::Done { id }),
        (b"$zmesh.working", (Some(id), _, 2)) => Ok(Command::Working { id }),
        (b"$zmesh.failed", (Some(id), Some(text), 3)) => {
            let reason = reason(&text);
            Ok(Command::Failed { id, reason })
        }
        (b"$zmesh.retry", (Some(id), delay, 4)) => Ok(Command::Retry {
            id,
            delay: push::parse_delay(delay, "[$zmesh.retry, task id, delay, reason]")?,
            reason: reason(&message.get(3).unwrap_or_default()),
        }),
        (b"$zmesh.reject", (Some(id), Some(text), 3)) => {
            let reason = reason(&text);
            Ok(Command::Reject { id, reason })
        }
        _ => Err(
            "the formats are [$zmesh.work, queue, credit], [$zmesh.unwork, queue], \
             [$zmesh.working, task id], [$zmesh.done, task id], [$zmesh.failed, task id, reason], \
             [$zmesh.retry, task id, delay in ms, reason] and [$zmesh.reject, task id, reason]"
                .into(),
        ),
    }
}

fn reason(text: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&text[..text.len().min(MAX_REASON_BYTES)])
}

/// Parses a decimal number from 1 to `max`.
fn number(frame: &[u8], max: u32) -> Option<u32> {
    let number = std::str::from_utf8(frame).ok()?.parse().ok()?;
    (1..=max).contains(&number).then_some(number)
}
