//! Parses the commands that send requests, register a service's worker, or read last values.

use bytes::Bytes;
use zmesh_zmtp::parts::Parts;

use super::{Command, MAX_CREDIT, MAX_NAME_BYTES, PARTIAL, Wrong, names, number};
use crate::mesh::Time;
use crate::names::MAX_PREFIX_BYTES;
use crate::settings::MIN_DEADLINE;
use crate::text;
use crate::wire::PartitionSet;

const NAME_RULE: &str = "the name of a request has at most 255 bytes";

/// Parses a request without a deadline of its own, to one worker of a service or to all of them.
pub(super) fn request(message: &Parts<'_>) -> Result<Command, Wrong> {
    let (Some(name), Some(service)) = (message.get(1), message.get(2)) else {
        let command = text::of(message.first());
        return Err(format!("the format is [{command}, name, service, body…]").into());
    };
    if name.len() > MAX_NAME_BYTES {
        return Err(NAME_RULE.into());
    }

    let name = Bytes::copy_from_slice(&name);
    let body = message.from(3);
    Ok(match message.first() {
        b"$zmesh.request" => Command::Request {
            name,
            service,
            deadline: None,
            body,
        },
        _ => Command::RequestAll {
            name,
            service,
            body,
        },
    })
}

/// Parses `$zmesh.request-within`, whose deadline is given in milliseconds.
pub(super) fn request_within(message: &Parts<'_>) -> Result<Command, Wrong> {
    let shape = "the format is [$zmesh.request-within, name, service, deadline, body…]";
    let name = message.get(1).ok_or(shape)?;
    if name.len() > MAX_NAME_BYTES {
        return Err(NAME_RULE.into());
    }

    let name = Bytes::copy_from_slice(&name);
    let millis = message.get(3).and_then(|it| number(&it, u32::MAX));
    let deadline = millis.map(|it| Time::from_millis(it.into()));
    match (message.get(2), deadline.filter(|it| *it >= MIN_DEADLINE)) {
        (Some(service), Some(deadline)) => Ok(Command::Request {
            name,
            service,
            deadline: Some(deadline),
            body: message.from(4),
        }),
        _ => Err(Wrong {
            id: name,
            text: format!(
                "{shape}; the deadline is a decimal number of milliseconds, from {} to the \
                 max-deadline of the service",
                MIN_DEADLINE.as_millis()
            ),
        }),
    }
}

pub(super) fn get_topic(message: &Parts<'_>) -> Result<Command, Wrong> {
    match (message.get(1), message.count()) {
        (Some(topic), 2) if topic.len() <= MAX_PREFIX_BYTES => Ok(Command::GetTopic {
            topic: Bytes::copy_from_slice(&topic),
        }),
        _ => Err(format!(
            "the format is [$zmesh.get-topic, topic], with a topic of at most {MAX_PREFIX_BYTES} \
             bytes"
        )
        .into()),
    }
}

/// Parses `$zmesh.get`. Its optional `next` frame lists the partitions that are still to be read.
pub(super) fn get(message: &Parts<'_>) -> Result<Command, Wrong> {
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
    let partitions = if next.is_empty() {
        PartitionSet::all()
    } else {
        PartitionSet::from_bytes(set).ok_or(shape)?
    };
    Ok(Command::Get {
        prefix: Bytes::copy_from_slice(&prefix),
        partitions,
        is_partial,
    })
}

/// Parses `$zmesh.serve`. A worker that wants the deadlines of requests adds the frame `deadlines`.
pub(super) fn serve(message: &Parts<'_>) -> Result<Command, Wrong> {
    let shape = "the format is [$zmesh.serve, service, credit]";
    let gets_deadlines = message.get(3).is_some_and(|it| it == "deadlines");
    let count = if gets_deadlines {
        message.count() - 1
    } else {
        message.count()
    };
    let (Some(service), Some(credit), 3) = (message.get(1), message.get(2), count) else {
        return Err(shape.into());
    };
    if let Some(text) = names::wrong_worker_name(&service) {
        return Err(text.into());
    }

    let service = Bytes::copy_from_slice(&service);
    match number(&credit, MAX_CREDIT) {
        Some(credit) => Ok(Command::Serve {
            service,
            credit,
            gets_deadlines,
        }),
        None => Err(format!(
            "{shape}; the credit is the maximum number of requests in flight, from 1 to {}",
            MAX_CREDIT
        )
        .into()),
    }
}
