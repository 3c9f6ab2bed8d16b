//! Builds the `$zmesh.…` messages that a node sends to its own clients. Also adds and removes the
//! prefixes in front of a topic by which nodes recognize acked messages and traces.

use bytes::Bytes;
use zmesh_zmtp::frames::{self, Item, Span};

use super::DropReason;
use super::subscribers::queue::Segment;
use crate::names::{CURRENT_TOPIC, DENIED_TOPIC, TERM_TOPIC};
pub(crate) use crate::names::{DROPPED_TOPIC, READY_TOPIC};

/// The prefix of event topics. The name of the event follows.
pub(crate) const EVENT_TOPIC: &[u8] = b"$zmesh.event.";

/// The start of a trace: a probe that takes the same route between nodes as the messages of a
/// topic. Its only frame has this prefix, the trace's id in 16 hexadecimal digits, a space, and
/// that topic. Clients never send or receive such a frame.
const TRACE_TOPIC: &[u8] = b"$zmesh.trace ";

/// Between nodes, the first frame of an acked message begins with this prefix. Then come the
/// idempotency key in [`ACKED_DIGITS`] hexadecimal digits, a space or [`STORED`], and the topic.
/// The subscriber's node strips everything before the topic.
const ACKED_TOPIC: &[u8] = b"$zmesh.once ";
const ACKED_DIGITS: usize = 32;

/// In the first frame of an acked message, a space separates the idempotency key from the topic.
/// This byte replaces the space if the message is in an edge's outbox, so that the uplink does not
/// send it twice.
const STORED: u8 = b'+';

/// The length of the header before the topic in a trace message: [`TRACE_TOPIC`], 16 digits of the
/// id, and a space.
const TRACE_BYTES: usize = TRACE_TOPIC.len() + 17;

/// The topic in a message's first frame, for matching against subscriptions. Strips the prefix that
/// nodes put in front of the topic of an acked message or a trace.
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
    /// A trace with this id: a probe that follows the route of a topic's messages, and that each
    /// node on the route reports.
    Trace(u64),
    /// An acked message with this idempotency key, by which the subscribers' nodes skip duplicates.
    Acked(u128),
}

/// Parses the prefix that nodes put in front of the topic of an acked message or a trace. Returns
/// the idempotency key or trace id, and the real topic. Returns `None` for an ordinary message.
#[inline]
pub(crate) fn marked(topic: &[u8]) -> Option<(Mark, &[u8])> {
    if topic.first() != Some(&b'$') {
        return None;
    }
    let trace = parse_trace(topic).map(|(id, topic)| (Mark::Trace(id), topic));
    trace.or_else(|| parse_acked(topic).map(|(key, topic)| (Mark::Acked(key), topic)))
}

fn parse_acked(topic: &[u8]) -> Option<(u128, &[u8])> {
    let rest = topic.strip_prefix(ACKED_TOPIC)?;
    let (digits, subject) = rest.split_at_checked(ACKED_DIGITS + 1)?;
    let digits = str::from_utf8(&digits[..ACKED_DIGITS]).ok()?;
    Some((u128::from_str_radix(digits, 16).ok()?, subject))
}

/// Builds an acked message as it travels between nodes, with its idempotency key in front of the
/// topic. `rest` has the frames after the topic, with their ZMTP headers.
pub(crate) fn acked(key: u128, topic: &[u8], rest: &[u8]) -> Segment {
    with_key(key, b' ', topic, rest)
}

/// Like [`acked`], but flags the message as also being in this edge's outbox, so that the uplink
/// does not forward it to the hub a second time.
pub(crate) fn stored(key: u128, topic: &[u8], rest: &[u8]) -> Segment {
    with_key(key, STORED, topic, rest)
}

/// Whether the first frame of an acked message has the flag that says that an edge has also put the
/// message into its outbox.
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

/// Returns a message as its subscribers see it: without the idempotency key or trace id that nodes
/// may have put in front of its topic.
pub fn plain(message: &Bytes) -> Bytes {
    let limits = frames::WIDEST;
    match frames::item_at(message, 0, limits) {
        Ok(Item::Message(span)) if marked(span.topic(message)).is_some() => {
            unmarked(message, &span).bytes
        }
        _ => message.clone(),
    }
}

/// Removes the idempotency key or trace id that nodes put in front of a message's topic.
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

fn parse_trace(topic: &[u8]) -> Option<(u64, &[u8])> {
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

/// Builds the `$zmesh.event.…` message that tells subscribers of an event at this node. Its frames
/// are `topic` and `json`.
pub(crate) fn event(topic: &[u8], json: &[u8]) -> Segment {
    message(&[topic, json])
}

/// Builds the `$zmesh.ready` message, which tells a client that all nodes know of its subscription
/// to `prefix`.
pub(crate) fn ready(prefix: &[u8]) -> Segment {
    message(&[READY_TOPIC, prefix])
}

/// Builds the `$zmesh.term` message for a named client. `Some` says that this node begins to
/// deliver, and has the number of this tenure, by which the client orders its nodes' messages.
/// `None` says that this node has stopped delivering.
pub(crate) fn term(number: Option<u64>) -> Segment {
    let number = number.map(|it| it.to_string()).unwrap_or_default();
    message(&[TERM_TOPIC, number.as_bytes()])
}

/// Builds the `$zmesh.current` message, which tells a client that watches last values the state of
/// its snapshot of them. `word` is `begin`, `pending`, `complete` or `no-rule`.
pub(crate) fn current(word: &str) -> Segment {
    message(&[CURRENT_TOPIC, word.as_bytes()])
}

/// Builds the `$zmesh.denied` message, which tells a client that its rights do not cover a
/// subscription to `prefix`. `allowed` lists the narrower prefixes that the client does get, if
/// any.
pub(crate) fn denied(prefix: &[u8], allowed: &[Vec<u8>]) -> Segment {
    let mut frames = vec![DENIED_TOPIC, prefix];
    frames.extend(allowed.iter().map(Vec::as_slice));
    message(&frames)
}

/// Builds the `$zmesh.dropped` message, which tells a subscriber that `count` messages are missing
/// at this place in its queue. `total` is the number that its connection has lost so far, and
/// `prefix` names the queue rule of the dropped messages.
pub(crate) fn dropped(count: u64, reason: DropReason, total: u64, prefix: &[u8]) -> Segment {
    let count = count.to_string();
    let total = total.to_string();
    let frames = [
        DROPPED_TOPIC,
        count.as_bytes(),
        reason.name().as_bytes(),
        total.as_bytes(),
        prefix,
    ];
    message(&frames)
}

/// Builds the `$zmesh.dropped` message which tells a subscriber that an uplink has lost an unknown
/// number of messages. `total` is the number of messages that the subscriber's queue has dropped so
/// far.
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
            assert_eq!(parse_trace(&bytes[2..]), Some((0xfe, topic)));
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
            assert_eq!(parse_trace(topic), None);
            assert_eq!(subject(topic), topic);
        }
    }
}
