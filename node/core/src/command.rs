//! The commands of a DEALER socket: messages whose first frame begins with `$zmesh.`.

mod majordomo;
mod names;
mod push;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use zmesh_zmtp::parts::Parts;

pub(crate) use self::majordomo::{ClientFormat, Header, Side, Version, WorkerFormat};
pub(crate) use self::names::is_management;
pub use self::names::{wrong_queue_name, wrong_service_name, wrong_worker_name};
pub use self::push::MAX_DELAY;
pub(crate) use self::push::{Push, is_push};
use crate::mesh::Time;
use crate::names::{MAX_PREFIX_BYTES, RESERVED_RULE, groups, is_reserved};
use crate::text;
use crate::wire::PartitionSet;

/// Follows the partitions in the `next` of a get that may have missed values.
pub(crate) const PARTIAL: u8 = 1;

/// The maximum length of a client's id for a message or request.
pub(crate) const MAX_NAME_BYTES: usize = 255;

/// The maximum length of a group's name.
const MAX_GROUP_BYTES: usize = 255;

/// The highest credit: how many tasks of a queue, or requests of a service, a worker can have.
pub const MAX_CREDIT: u32 = 10_000;

/// The first frame of an acked message.
pub(crate) const PUBLISH: &[u8] = b"$zmesh.publish";

/// Longer reasons of failed tasks and requests are cut to this length.
const MAX_REASON_BYTES: usize = 1024;
const GROUPS: &str = "a member of a group sends [$zmesh.subscribe, prefix, group, credit, \
     \"sticky\"] or [$zmesh.unsubscribe, prefix, group]; the last two frames of the first are \
     optional";

/// A client's command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Publishes an acked message.
    Publish {
        /// The publisher's id for it.
        id: Bytes,
        /// Its topic.
        topic: Bytes,
        /// The frames after the topic, with their headers.
        rest: Bytes,
    },
    /// Joins a group.
    Join {
        /// The group and its prefix, as the name of a queue.
        name: Bytes,
        /// The credit. Without one, the member does not report which messages it has done.
        credit: Option<u32>,
        /// Whether the messages of a topic stay together.
        sticky: bool,
    },
    /// Leaves a group.
    Leave {
        /// The group and its prefix, as the name of a queue.
        name: Bytes,
    },
    /// Registers a worker for a queue.
    Work {
        /// The queue.
        queue: Bytes,
        /// The credit: how many it takes at a time.
        credit: u32,
    },
    /// Unregisters a worker from a queue.
    Unwork {
        /// The queue.
        queue: Bytes,
    },
    /// Reports a task as done.
    Done {
        /// The task id.
        id: Bytes,
    },
    /// Reports a task as failed.
    Failed {
        /// The task id.
        id: Bytes,
        /// The reason.
        reason: Bytes,
    },
    /// Sends a request whose reply will have this id.
    Request {
        /// The id.
        name: Bytes,
        /// The service.
        service: Bytes,
        /// The frames after the service, with their headers.
        body: Bytes,
    },
    /// Reads kept messages.
    Get {
        /// The prefix of the topics.
        prefix: Bytes,
        /// The partitions to read.
        partitions: PartitionSet,
        /// Whether an earlier page may have lacked values.
        is_partial: bool,
    },
    /// Registers a worker for a service.
    Serve {
        /// The service.
        service: Bytes,
        /// The credit: how many it takes at a time.
        credit: u32,
    },
    /// Unregisters a worker from a service.
    Unserve {
        /// The service.
        service: Bytes,
    },
    /// Reports progress on a task.
    Working {
        /// The task id.
        id: Bytes,
    },
    /// Makes a task a dead letter.
    Reject {
        /// The task id.
        id: Bytes,
        /// The reason.
        reason: Bytes,
    },
    /// Sends a request to all workers of a service.
    RequestAll {
        /// The id that the replies will have.
        name: Bytes,
        /// The service.
        service: Bytes,
        /// The frames after the service, with their headers.
        body: Bytes,
    },
    /// Answers a request with an error.
    FailRequest {
        /// The request id.
        id: Bytes,
        /// The reason.
        reason: Bytes,
    },
    /// Reports a task as failed, and delays its next attempt.
    Retry {
        /// The task id.
        id: Bytes,
        /// How long no worker gets it.
        delay: Time,
        /// The reason.
        reason: Bytes,
    },
}

/// An invalid command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrong {
    /// The client's id for the message, if any.
    pub id: Bytes,
    /// The correct format.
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
            b"$zmesh.publish" => publish(message),
            b"$zmesh.subscribe" => join(message),
            b"$zmesh.unsubscribe" => leave(message),
            first if is_about_tasks(first) => task(message),
            b"$zmesh.request" | b"$zmesh.request-all" => request(message),
            b"$zmesh.fail-request" => match (message.get(1), message.get(2), message.count()) {
                (Some(id), Some(text), 3) => {
                    let reason = reason(&text);
                    Ok(Self::FailRequest { id, reason })
                }
                _ => Err("the format is [$zmesh.fail-request, request id, reason]".into()),
            },
            b"$zmesh.get" => get(message),
            b"$zmesh.serve" => serve(message),
            b"$zmesh.unserve" => match (message.get(1), message.count()) {
                (Some(service), 2) => Ok(Self::Unserve { service }),
                _ => Err("the format is [$zmesh.unserve, service]".into()),
            },
            other => Err(format!(
                "{} is not a command: a DEALER socket can send $zmesh.request, request-all, get, \
                 serve, unserve, fail-request, publish, subscribe, unsubscribe, push, push-later, \
                 work, unwork, working, done, failed, retry or reject",
                text::of(&other[..other.len().min(64)])
            )
            .into()),
        }
    }
}

/// Whether the request core handles a message that begins like this. It handles everything except
/// the commands of other cores, and so also answers invalid commands, in the format that the client
/// expects.
pub(crate) fn is_about_requests(first: &[u8]) -> bool {
    let is_of_topics = matches!(
        first,
        b"$zmesh.publish" | b"$zmesh.subscribe" | b"$zmesh.unsubscribe"
    );
    !is_of_topics && !is_about_tasks(first)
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

fn publish(message: &Parts<'_>) -> Result<Command, Wrong> {
    let is_name = |id: &Bytes| (1..=MAX_NAME_BYTES).contains(&id.len());
    let Some(id) = message.get(1).filter(is_name) else {
        let text =
            "the format is [$zmesh.publish, id, topic, frames…], with an id of 1 to 255 bytes";
        return Err(text.into());
    };
    let id = Bytes::copy_from_slice(&id);
    let wrong = match message.get(2) {
        Some(topic) if !is_reserved(&topic) => {
            let rest = message.from(3);
            return Ok(Command::Publish { id, topic, rest });
        }
        Some(_) => RESERVED_RULE,
        None => "the format is [$zmesh.publish, id, topic, frames…]: the topic is missing",
    };
    let text = wrong.into();
    Err(Wrong { id, text })
}

fn join(message: &Parts<'_>) -> Result<Command, Wrong> {
    let (Some(prefix), Some(group)) = (message.get(1), message.get(2)) else {
        return Err(GROUPS.into());
    };
    let sticky = match (message.count(), message.get(4)) {
        (3 | 4, _) => false,
        (5, Some(how)) if how == "sticky" => true,
        _ => return Err(GROUPS.into()),
    };
    let name = group_name(&group, &prefix)?;
    let credit = message.get(3).map(|credit| {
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
        sticky,
    })
}

fn leave(message: &Parts<'_>) -> Result<Command, Wrong> {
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

fn task(message: &Parts<'_>) -> Result<Command, Wrong> {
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
            delay: push::delay(delay, "[$zmesh.retry, task id, delay, reason]")?,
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

fn request(message: &Parts<'_>) -> Result<Command, Wrong> {
    let (Some(name), Some(service)) = (message.get(1), message.get(2)) else {
        let command = text::of(message.first());
        return Err(format!("the format is [{command}, name, service, body…]").into());
    };
    if name.len() > MAX_NAME_BYTES {
        return Err("the name of a request has at most 255 bytes".into());
    }
    let (name, body) = (Bytes::copy_from_slice(&name), message.from(3));
    Ok(match message.first() {
        b"$zmesh.request" => Command::Request {
            name,
            service,
            body,
        },
        _ => Command::RequestAll {
            name,
            service,
            body,
        },
    })
}

fn get(message: &Parts<'_>) -> Result<Command, Wrong> {
    let shape = "the format is [$zmesh.get, prefix], and [$zmesh.get, prefix, next] for the next \
                 page of a REQ socket, with `next` from the last reply";
    let (Some(prefix), 2 | 3) = (message.get(1), message.count()) else {
        return Err(shape.into());
    };
    if prefix.len() > MAX_PREFIX_BYTES {
        return Err(format!("a prefix has at most {MAX_PREFIX_BYTES} bytes").into());
    }
    let next = message.get(2).unwrap_or_default();
    let (set, is_partial) = match next.split_last() {
        Some((&PARTIAL, set)) if set.len().is_multiple_of(8) => (set, true),
        _ => (&next[..], false),
    };
    let partitions = match next.is_empty() {
        true => PartitionSet::all(),
        false => PartitionSet::from_bytes(set).ok_or(shape)?,
    };
    Ok(Command::Get {
        prefix: Bytes::copy_from_slice(&prefix),
        partitions,
        is_partial,
    })
}

fn serve(message: &Parts<'_>) -> Result<Command, Wrong> {
    let shape = "the format is [$zmesh.serve, service, credit]";
    let (Some(service), Some(credit), 3) = (message.get(1), message.get(2), message.count()) else {
        return Err(shape.into());
    };
    if let Some(text) = names::wrong_worker_name(&service) {
        return Err(text.into());
    }
    let service = Bytes::copy_from_slice(&service);
    match number(&credit, MAX_CREDIT) {
        Some(credit) => Ok(Command::Serve { service, credit }),
        None => Err(format!(
            "{shape}; the credit is the maximum number of requests in flight, from 1 to {}",
            MAX_CREDIT
        )
        .into()),
    }
}

/// Parses a decimal number from 1 to `most`.
fn number(frame: &[u8], most: u32) -> Option<u32> {
    let number = std::str::from_utf8(frame).ok()?.parse().ok()?;
    (1..=most).contains(&number).then_some(number)
}
