//! Tests that the payloads of link messages survive encoding and decoding, and that a payload frame
//! of the wrong size is refused.

use bincode::serde::Compat;
use zmesh_zmtp::frames::{FrameLimits, Item, item_at};

use super::*;
use crate::wire;
use crate::wire::queues::{Message, NewEntry, Pushed};
use crate::wire::{Carried, RequestSeq, decode, encode_carried};

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 64 << 20,
    frames: 2,
};

fn read(bytes: Vec<u8>) -> Result<Carried, WireError> {
    let chunk = Bytes::from(bytes);
    let Item::Message(span) = item_at(&chunk, 0, LIMITS).unwrap() else {
        panic!("no message")
    };
    assert_eq!(span.end as usize, chunk.len());
    decode(&chunk, &span)
}

/// Encodes a link message and decodes it again. Returns the result, and the number of clients'
/// messages that the encoder has counted in it.
fn through(carried: &Carried) -> (Carried, usize) {
    let mut bytes = Vec::new();
    let count = encode_carried(carried, |part| {
        assert!(!part.is_empty());
        bytes.extend_from_slice(&part);
    });
    (read(bytes).unwrap(), count)
}

fn push(lengths: &[usize]) -> Message {
    let task = |length: &usize| Pushed {
        number: 1,
        again: false,
        body: Bytes::from(vec![7; *length]).into(),
    };
    let entry = |task| NewEntry { previous: 0, task };
    Message::Tasks {
        queue: Bytes::new(),
        after: 0,
        tasks: lengths.iter().map(task).map(entry).collect(),
        acked: Default::default(),
    }
}

#[test]
fn large_bodies_are_not_copied() {
    let message = push(&[10, 5000, 6000, 20]);
    let large: Vec<_> = message.bodies().map(|body| body.as_ptr()).collect();
    let carried = Carried::Queue(message);
    let mut slices = Vec::new();
    assert_eq!(encode_carried(&carried, |slice| slices.push(slice)), 4);
    let sent: Vec<_> = slices.iter().map(|slice| slice.as_ptr()).collect();
    assert_eq!(sent.len(), 4);
    assert_eq!(sent[1..3], large[1..3]);
    assert_eq!(through(&carried), (carried, 4));
}

#[test]
fn a_second_frame_that_does_not_fit_is_an_error() {
    let framed = |message: &Message, second: Option<usize>| {
        let mut bytes = encode_head(&(crate::wire::QUEUE, message), second.is_some());
        if let Some(length) = second {
            put_header(&mut bytes, false, length);
            bytes.resize(bytes.len() + length, 7);
        }
        read(bytes)
    };
    let (tasks, none) = (push(&[2, 3]), Message::TellRegistrations);
    assert_eq!(
        framed(&tasks, Some(5)).unwrap(),
        Carried::Queue(tasks.clone())
    );
    assert_eq!(framed(&none, None).unwrap(), Carried::Queue(none.clone()));
    for (message, second) in [
        (&tasks, None),
        (&tasks, Some(0)),
        (&tasks, Some(4)),
        (&tasks, Some(6)),
        (&push(&[0]), None),
        (&none, Some(0)),
        (&none, Some(1)),
    ] {
        let error = framed(message, second).unwrap_err();
        assert!(matches!(error, WireError::Frames), "{second:?}: {error:?}");
    }
}

/// The decoder's memory limit depends on the frame's length. It must suffice in the worst case: a
/// long list of entries that each take very few bytes on the wire.
#[test]
fn long_lists_are_read_whole() {
    for length in [200, 15_000, 40_000] {
        let replicas = Message::Replicas(vec![Compat(Bytes::new()); length]);
        for message in [push(&vec![0; length]), replicas] {
            let carried = Carried::Queue(message);
            assert_eq!(through(&carried).0, carried);
        }
    }
}

#[test]
fn only_requests_with_a_body_are_counted() {
    let body = Bytes::from_static(b"body").into();
    let answer = wire::services::Message::Answer {
        number: RequestSeq::FIRST,
        body,
    };
    for (message, count) in [(answer, 1), (wire::services::Message::TellRegistrations, 0)] {
        let carried = Carried::Request(message);
        assert_eq!(through(&carried), (carried, count));
    }
}
