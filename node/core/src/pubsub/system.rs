//! System topics: the messages of a node to its own clients, and the marks of special messages.

use bytes::Bytes;
use zmesh_zmtp::frames::{self, Item, Span};

use super::DropReason;
use super::subscribers::queue::Segment;
use crate::names::{CURRENT_TOPIC, DENIED_TOPIC, TERM_TOPIC};
pub(crate) use crate::names::{DROPPED_TOPIC, READY_TOPIC};

/// The prefix of event topics. The name of the event follows.
pub(crate) const EVENT_TOPIC: &[u8] = b"$zmesh.event.";

/// A trace message has one frame: this, its id in 16 hexadecimal digits, a space, and the topic
/// that it is forwarded like. Clients never send or receive it.
const TRACE_TOPIC: &[u8] = b"$zmesh.trace ";

/// An acked message begins with this, its deduplication key in [`ACKED_DIGITS`] hexadecimal digits,
/// a space or [`STORED`], and its topic. Receivers remove all this before they deliver the message.
const ACKED_TOPIC: &[u8] = b"$zmesh.once ";
const ACKED_DIGITS: usize = 32;

/// Follows the deduplication key of an acked message that is also in the outbox of an edge.
const STORED: u8 = b'+';

/// Bytes before the topic in a trace message.
const TRACE_BYTES: usize = TRACE_TOPIC.len() + 17;

/// The topic that a message is matched by: without the prefix that marks an acked or trace message.
#[inline]
pub(crate) fn subject(topic: &[u8]) -> &[u8] {
    match topic.first() {
        Some(b'$') => marked(topic).map_or(topic, |(_, subject)| subject),
        _ => topic,
    }
}

/// A prefix in front of a message's topic, by which nodes recognize trace and acked messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// A trace message: each node on its way reports it.
    Trace(u64),
    /// An acked message: receivers deduplicate it by this key.
    Acked(u128),
}

/// Splits the first frame of an acked or trace message into its mark and its topic.
#[inline]
pub(crate) fn marked(topic: &[u8]) -> Option<(Mark, &[u8])> {
    if topic.first() != Some(&b'$') {
        return None;
    }
    let trace = traced(topic).map(|(id, topic)| (Mark::Trace(id), topic));
    trace.or_else(|| acked_of(topic).map(|(key, topic)| (Mark::Acked(key), topic)))
}

fn acked_of(topic: &[u8]) -> Option<(u128, &[u8])> {
    let rest = topic.strip_prefix(ACKED_TOPIC)?;
    let (digits, subject) = rest.split_at_checked(ACKED_DIGITS + 1)?;
    let digits = str::from_utf8(&digits[..ACKED_DIGITS]).ok()?;
    Some((u128::from_str_radix(digits, 16).ok()?, subject))
}

/// Builds a message that asks for an ack, with its deduplication key in front of the topic. `rest`
/// has the other frames with their headers.
pub(crate) fn acked(key: u128, topic: &[u8], rest: &[u8]) -> Segment {
    with_key(key, b' ', topic, rest)
}

/// Builds an acked message that is marked as being in the outbox of an edge.
pub(crate) fn stored(key: u128, topic: &[u8], rest: &[u8]) -> Segment {
    with_key(key, STORED, topic, rest)
}

/// Whether the first frame of an acked message marks it as being in the outbox of an edge.
pub(crate) fn is_stored(first: &[u8]) -> bool {
    first.get(ACKED_TOPIC.len() + ACKED_DIGITS) == Some(&STORED)
}

fn with_key(key: u128, separator: u8, topic: &[u8], rest: &[u8]) -> Segment {
    let mut first = ACKED_TOPIC.to_vec();
    first.extend_from_slice(format!("{key:032x}").as_bytes());
    first.push(separator);
    first.extend_from_slice(topic);
    with_rest(&first, rest)
}

/// Removes the prefix that marks an acked or trace message, if there is any.
pub fn plain(message: &Bytes) -> Bytes {
    let limits = frames::WIDEST;
    match frames::item_at(message, 0, limits) {
        Ok(Item::Message(span)) if marked(span.topic(message)).is_some() => {
            unmarked(message, &span).bytes
        }
        _ => message.clone(),
    }
}

/// Removes the deduplication key or trace id that nodes put in front of a message's topic.
pub(crate) fn unmarked(message: &[u8], span: &Span) -> Segment {
    let topic = span.topic(message);
    let behind = span.topic_end as usize;
    with_rest(subject(topic), &message[behind..span.end as usize])
}

fn with_rest(first: &[u8], rest: &[u8]) -> Segment {
    let mut bytes = Vec::with_capacity(9 + first.len() + rest.len());
    frames::put_header(&mut bytes, !rest.is_empty(), first.len());
    bytes.extend_from_slice(first);
    bytes.extend_from_slice(rest);
    Segment {
        bytes: Bytes::from(bytes),
        messages: 1,
    }
}

fn traced(topic: &[u8]) -> Option<(u64, &[u8])> {
    if !topic.starts_with(TRACE_TOPIC) {
        return None;
    }
    let (head, subject) = topic.split_at_checked(TRACE_BYTES)?;
    let digits = str::from_utf8(&head[TRACE_TOPIC.len()..TRACE_BYTES - 1]).ok()?;
    Some((u64::from_str_radix(digits, 16).ok()?, subject))
}

pub(crate) fn trace(id: u64, topic: &[u8]) -> Segment {
    let mut frame = TRACE_TOPIC.to_vec();
    frame.extend_from_slice(format!("{id:016x} ").as_bytes());
    frame.extend_from_slice(topic);
    message(&[&frame])
}

/// A message about an event.
pub(crate) fn event(topic: &[u8], json: &[u8]) -> Segment {
    message(&[topic, json])
}

/// A message that says that every member knows a subscription.
pub(crate) fn ready(prefix: &[u8]) -> Segment {
    message(&[READY_TOPIC, prefix])
}

/// The `$zmesh.term` message, which tells a named client that this node begins to deliver in the
/// term `number`, or with `None` that it has stopped.
pub(crate) fn term(number: Option<u64>) -> Segment {
    let number = number.map(|it| it.to_string()).unwrap_or_default();
    message(&[TERM_TOPIC, number.as_bytes()])
}

/// The `$zmesh.current` message that tells a watcher the state of its snapshot.
pub(crate) fn current(word: &str) -> Segment {
    message(&[CURRENT_TOPIC, word.as_bytes()])
}

/// A message that says that a subscription is not allowed, or only these parts of it.
pub(crate) fn denied(prefix: &[u8], allowed: &[Vec<u8>]) -> Segment {
    let mut frames = vec![DENIED_TOPIC, prefix];
    frames.extend(allowed.iter().map(Vec::as_slice));
    message(&frames)
}

/// A message about dropped messages: how many here, why, how many in total, and the prefix of their
/// queue rule.
pub(crate) fn dropped(count: u64, reason: DropReason, total: u64, prefix: &[u8]) -> Segment {
    let (count, total) = (count.to_string(), total.to_string());
    let frames = [
        DROPPED_TOPIC,
        count.as_bytes(),
        reason.name().as_bytes(),
        total.as_bytes(),
        prefix,
    ];
    message(&frames)
}

/// The `$zmesh.dropped` message for an unknown number of messages that have not crossed an uplink.
pub(crate) fn lost_by_uplink(total: u64) -> Segment {
    message(&[
        DROPPED_TOPIC,
        b"0",
        b"uplink",
        total.to_string().as_bytes(),
        b"",
    ])
}

fn message(parts: &[&[u8]]) -> Segment {
    Segment {
        bytes: frames::message(parts).into(),
        messages: 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marked_message_contains_its_mark_and_its_topic() {
        for topic in [&b"STOCK.AAPL"[..], b"", b"$zmesh.trace "] {
            let Segment { bytes, .. } = trace(0xfe, topic);
            assert_eq!(traced(&bytes[2..]), Some((0xfe, topic)));
            assert_eq!(subject(&bytes[2..]), topic);
        }
    }

    #[test]
    fn a_frame_that_only_resembles_a_mark_is_a_topic() {
        for topic in [
            &b"$zmesh.trace 00"[..],
            b"$zmesh.trace zzzzzzzzzzzzzzzz A",
            b"$",
            b"A",
        ] {
            assert_eq!(traced(topic), None);
            assert_eq!(subject(topic), topic);
        }
    }
}
