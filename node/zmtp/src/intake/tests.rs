//! Tests of reading and scanning.

use super::*;
use crate::frames::{put_command, put_header};
use proptest::prelude::*;

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 1 << 20,
    frames: 64,
};

/// A frame of a message with its header; some are long.
fn frame() -> impl Strategy<Value = Vec<u8>> {
    let lengths = prop_oneof![0usize..40, 250usize..300, 60_000usize..70_000];
    (lengths, any::<u8>()).prop_map(|(length, byte)| vec![byte; length])
}

/// Messages of frames, each frame with whether a command goes before it.
fn messages() -> impl Strategy<Value = Vec<Vec<(bool, Vec<u8>)>>> {
    let frames = prop::collection::vec((prop::bool::weighted(0.3), frame()), 1..5);
    prop::collection::vec(frames, 1..8)
}

#[test]
fn commands_without_end_between_frames_are_refused() {
    let mut stream = vec![1, 1, b'a'];
    for _ in 0..=MOST_INNER {
        put_command(&mut stream, "PONG", b"");
    }
    let (mut intake, mut arena) = (Intake::default(), Arena::default());
    // Also where each comes with a read of its own.
    let mut refused = false;
    for piece in stream.chunks(7) {
        let read = intake.read(&mut arena, |buffer| {
            buffer.extend_from_slice(piece);
            Ok(piece.len())
        });
        let Ok(Read::Data(data)) = read else { continue };
        let scanned = intake.scan::<FrameError>(data, LIMITS, &mut Scanned::default(), |_| {
            ControlFlow::Continue(())
        });
        refused |= scanned == Err(FrameError::BadFlags);
    }
    assert!(refused);
}

#[test]
fn a_large_buffer_returns_its_spare_capacity() {
    let mut buffer = BytesMut::with_capacity(4 << 20);
    buffer.resize((2 << 20) + 1, 7);
    let buffer = freeze_tight(buffer).try_into_mut().unwrap();
    assert_eq!(buffer.capacity(), (2 << 20) + 1);
}

#[test]
fn large_messages_reuse_one_buffer() {
    let mut message = Vec::new();
    put_header(&mut message, false, 600 << 10);
    message.resize(message.len() + (600 << 10), 7);
    let (mut intake, mut arena) = (Intake::default(), Arena::with_pool(Pool::new(8 << 20)));
    let mut addresses = Vec::new();
    for _ in 0..3 {
        let (mut rest, mut scanned) = (&message[..], Scanned::default());
        while !rest.is_empty() {
            let read = intake.read(&mut arena, |buffer| {
                let count = (buffer.capacity() - buffer.len()).min(rest.len());
                buffer.extend_from_slice(rest.split_off(..count).unwrap());
                Ok(count)
            });
            if let Read::Data(data) = read.unwrap() {
                let no_command = |_: &[u8]| ControlFlow::Continue(());
                let scan = intake.scan::<FrameError>(data, LIMITS, &mut scanned, no_command);
                scan.unwrap();
            }
        }
        assert_eq!(scanned.chunk, message);
        addresses.push(scanned.chunk.as_ptr());
    }
    assert_eq!(addresses, [addresses[0]; 3]);
    assert_eq!(arena.pool().bytes(), 608 << 10);
}

#[test]
fn a_large_message_may_take_as_long_as_many_pings() {
    const PIECE: usize = 64 << 10;
    let limits = FrameLimits {
        message_bytes: 64 * PIECE,
        ..LIMITS
    };
    let (mut intake, mut arena) = (Intake::default(), Arena::default());
    let (mut scanned, mut pings, mut whole) = (Scanned::default(), 0, 0);
    for number in 0..40 {
        let mut arrived = Vec::new();
        put_command(&mut arrived, "PING", &[0, 0]);
        let command = arrived.len();
        put_header(&mut arrived, number < 39, PIECE);
        arrived.resize(arrived.len() + PIECE, number);
        whole += arrived.len() - command;
        let mut rest = &arrived[..];
        while !rest.is_empty() {
            let read = intake.read(&mut arena, |buffer| {
                let room = buffer.capacity() - buffer.len();
                let (taken, left) = rest.split_at(room.min(rest.len()));
                buffer.extend_from_slice(taken);
                rest = left;
                Ok(taken.len())
            });
            let Read::Data(data) = read.unwrap() else {
                continue;
            };
            let count = |_: &[u8]| {
                pings += 1;
                ControlFlow::Continue(())
            };
            intake
                .scan::<FrameError>(data, limits, &mut scanned, count)
                .unwrap();
        }
    }
    assert_eq!((pings, scanned.spans.len()), (40, 1));
    assert_eq!(scanned.spans[0].range().len(), whole);
}

proptest! {
    #[test]
    fn commands_between_frames_leave_every_message_as_it_was(
        messages in messages(),
        reads in prop::collection::vec(1usize..80_000, 1..200),
    ) {
        let (mut stream, mut expected, mut commands) = (Vec::new(), Vec::new(), 0u8);
        for message in &messages {
            let mut whole = Vec::new();
            for (index, (command, body)) in message.iter().enumerate() {
                if *command {
                    put_command(&mut stream, "PONG", &[commands]);
                    commands += 1;
                }
                let mut frame = Vec::new();
                put_header(&mut frame, index + 1 < message.len(), body.len());
                frame.extend_from_slice(body);
                stream.extend_from_slice(&frame);
                whole.extend_from_slice(&frame);
            }
            expected.push(whole);
        }
        let (mut intake, mut arena) = (Intake::default(), Arena::with_pool(Pool::new(1 << 20)));
        let (mut scanned, mut rest) = (Scanned::default(), &stream[..]);
        let (mut got, mut heard) = (Vec::new(), Vec::new());
        let mut reads = reads.into_iter().cycle();
        while !rest.is_empty() {
            let read = intake.read(&mut arena, |buffer| {
                let room = buffer.capacity() - buffer.len();
                let count = reads.next().unwrap_or(1).min(room).min(rest.len());
                buffer.extend_from_slice(&rest[..count]);
                rest = &rest[count..];
                Ok(count)
            });
            let Read::Data(data) = read.unwrap() else { continue };
            intake.scan::<FrameError>(data, LIMITS, &mut scanned, |body| {
                heard.extend_from_slice(&body[5..]);
                ControlFlow::Continue(())
            }).unwrap();
            got.extend(scanned.spans.iter().map(|it| scanned.chunk[it.range()].to_vec()));
        }
        prop_assert_eq!(got, expected);
        prop_assert_eq!(heard, (0..commands).collect::<Vec<_>>());
    }
}
