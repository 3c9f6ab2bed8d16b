//! ZMTP after the handshake. The parser must find the same messages and commands as a simple
//! implementation of the specification, however the bytes are divided.

use std::cell::RefCell;
use std::ops::ControlFlow;

use zmesh_node::zmtp::frames::{
    FrameError, FrameLimits, Span, command_parts, put_command, put_header,
};
use zmesh_node::zmtp::intake::{Arena, Intake, MOST_INNER, Read, Scanned};

use super::script::Script;
use super::topics::put_message;

/// Small limits, so that scripts reach them. But the largest message does not fit into one read.
const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 200_000,
    frames: 8,
};

thread_local! {
    /// One arena for all connections of a thread, as in a node.
    static ARENA: RefCell<Arena> = RefCell::default();
}

/// All messages and commands, in order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) messages: Vec<Vec<u8>>,
    topics: Vec<(Vec<u8>, u32)>,
    commands: Vec<Vec<u8>>,
    /// Number of messages that were skipped because they exceeded a limit.
    excess: usize,
    /// Number of bytes of the last, incomplete item.
    left: usize,
}

/// Runs a script. Its first two bytes determine how the others are divided.
pub fn run(bytes: &[u8]) {
    let mut script = Script::new(bytes);
    let steps = [
        usize::from(script.byte()) + 1,
        usize::from(script.byte()) + 1,
    ];
    let stream = script.rest();
    for lenient in [true, false] {
        let expected = reference_decode(stream, lenient);
        let whole = decode(std::iter::once(stream), lenient);
        let cut = decode(pieces(stream, steps), lenient);
        assert_eq!(whole, expected, "in one piece");
        assert_eq!(cut, expected, "in pieces");
        if let Ok(found) = expected {
            again(&found);
        }
    }
}

/// Divides bytes into pieces with these alternating lengths.
fn pieces(mut bytes: &[u8], steps: [usize; 2]) -> impl Iterator<Item = &[u8]> {
    let mut steps = steps.into_iter().cycle();
    std::iter::from_fn(move || {
        let step = steps.next()?.min(bytes.len());
        let (piece, rest) = bytes.split_at(step);
        bytes = rest;
        (!piece.is_empty()).then_some(piece)
    })
}

fn decode<'a>(pieces: impl Iterator<Item = &'a [u8]>, lenient: bool) -> Result<Found, FrameError> {
    let mut found = Found::default();
    let mut intake = match lenient {
        true => Intake::lenient(),
        false => Intake::default(),
    };
    let mut scanned = Scanned::default();
    for mut piece in pieces {
        while !piece.is_empty() {
            let read = ARENA.with_borrow_mut(|arena| read(&mut intake, arena, &mut piece));
            let Read::Data(data) = read else {
                assert!(matches!(read, Read::More), "there was something to read");
                continue;
            };
            intake.scan::<FrameError>(data, LIMITS, &mut scanned, |body| {
                let _ = command_parts(body);
                found.commands.push(body.to_vec());
                ControlFlow::Continue(())
            })?;
            for span in &scanned.spans {
                assert!(span.range().end <= scanned.chunk.len(), "inside the chunk");
                found.add(&scanned.chunk, span);
            }
            found.excess += scanned.excess.len();
        }
    }
    found.left = intake.kept();
    Ok(found)
}

/// Reads as many of the arrived bytes as fit into the buffer.
fn read(intake: &mut Intake, arena: &mut Arena, arrived: &mut &[u8]) -> Read {
    let read = intake.read(arena, |buffer| {
        let room = buffer.capacity() - buffer.len();
        assert!(
            room > 0,
            "a read without room looks like the end of the stream"
        );
        let (taken, rest) = arrived.split_at(room.min(arrived.len()));
        buffer.extend_from_slice(taken);
        *arrived = rest;
        Ok(taken.len())
    });
    read.expect("reading from memory does not fail")
}

/// A simple implementation of the specification. As in libzmq, commands may appear between the
/// frames of a message. If it is lenient, it skips messages that exceed a limit.
fn reference_decode(stream: &[u8], lenient: bool) -> Result<Found, FrameError> {
    let mut found = Found::default();
    let mut passing = false;
    let (mut at, mut message, mut frames, mut topic) = (0, Vec::new(), 0, Vec::new());
    let mut inner = 0;
    loop {
        let flags = stream.get(at).copied().unwrap_or(0);
        let (more, long, command) = (flags & 1 != 0, flags & 2 != 0, flags & 4 != 0);
        if flags & !7 != 0 || command && more {
            return Err(FrameError::BadFlags);
        }
        let Some(header) = stream.get(at..at + if long { 9 } else { 2 }) else {
            break;
        };
        let length = number(&header[1..]);
        let (before, limit) = match command {
            true => (0, 64 << 10),
            false => (message.len() + header.len(), LIMITS.message_bytes),
        };
        let too_large = before as u128 + length > limit as u128;
        frames += u32::from(!command);
        if !passing && !command && lenient && (too_large || frames as usize > LIMITS.frames) {
            passing = true;
            found.excess += 1;
            message.clear();
        }
        let body = at + header.len();
        if passing && !command {
            let end = (body as u128 + length).min(stream.len() as u128 + 1) as usize;
            at = end.min(stream.len());
            if end > at {
                break;
            }
            passing = more;
            (frames, inner) = if more { (frames, inner) } else { (0, 0) };
            continue;
        }
        if too_large {
            return Err(FrameError::TooLarge);
        }
        if frames as usize > LIMITS.frames && !passing {
            return Err(FrameError::TooManyFrames);
        }
        let end = body + length as usize;
        let Some(body) = stream.get(body..end) else {
            break;
        };
        if command {
            inner += usize::from(frames > 0 && !passing);
            if inner > MOST_INNER + (message.len() >> 16) {
                return Err(FrameError::BadFlags);
            }
            found.commands.push(body.to_vec());
        } else {
            if frames == 1 {
                topic = body.to_vec();
            }
            message.extend_from_slice(&stream[at..end]);
        }
        at = end;
        if !command && !more {
            found.messages.push(std::mem::take(&mut message));
            found.topics.push((std::mem::take(&mut topic), frames));
            (frames, inner) = (0, 0);
        }
    }
    found.left = message.len() + stream.len() - at;
    Ok(found)
}

fn number(bytes: &[u8]) -> u128 {
    bytes
        .iter()
        .fold(0, |sum, byte| sum << 8 | u128::from(*byte))
}

/// Checks that the items are equal after encoding and decoding.
fn again(found: &Found) {
    let mut stream = Vec::new();
    for message in &found.messages {
        let frames = frames(message);
        for (index, frame) in frames.iter().enumerate() {
            put_header(&mut stream, index + 1 < frames.len(), frame.len());
            stream.extend_from_slice(frame);
        }
    }
    for command in &found.commands {
        // Names of commands are text of at most 255 bytes.
        if let Some((name, data)) = command_parts(command)
            && let Ok(name) = std::str::from_utf8(name)
        {
            put_command(&mut stream, name, data);
        }
    }
    let second = decode(std::iter::once(&stream[..]), false).expect("written by the rules");
    assert_eq!(second.topics, found.topics);
    assert_eq!(second.left, 0);
    assert!(
        second
            .commands
            .iter()
            .all(|command| found.commands.contains(command))
    );
}

/// The bodies of the frames of a message.
pub(crate) fn frames(mut message: &[u8]) -> Vec<&[u8]> {
    let mut frames = Vec::new();
    while !message.is_empty() {
        let header = if message[0] & 2 != 0 { 9 } else { 2 };
        let length = number(&message[1..header]) as usize;
        frames.push(&message[header..header + length]);
        message = &message[header + length..];
    }
    frames
}

impl Found {
    fn add(&mut self, chunk: &[u8], span: &Span) {
        self.messages.push(chunk[span.range()].to_vec());
        self.topics.push((span.topic(chunk).to_vec(), span.frames));
    }
}

/// Streams with messages and commands, and with truncated and oversized messages.
pub fn examples() -> Vec<Vec<u8>> {
    let mut several = vec![6, 0];
    put_message(&mut several, b"topic", 0, 0);
    put_message(&mut several, b"a 1", 2, 300);
    put_command(&mut several, "SUBSCRIBE", b"prefix");
    put_message(&mut several, b"", 7, 1);
    put_command(&mut several, "PING", &[0, 100, b'x']);
    let mut cut = vec![255, 1];
    put_message(&mut cut, b"cut", 1, 1000);
    cut.truncate(700);
    let mut large = vec![200, 200];
    put_message(&mut large, b"large", 1, 3000);
    put_header(&mut large, false, 150_000);
    large.extend_from_slice(&[7; 600]);
    let mut too_large = vec![3, 3];
    put_message(&mut too_large, b"fits", 1, 9);
    put_header(&mut too_large, false, 200_001);
    too_large.extend([0; 200_001]);
    put_message(&mut too_large, b"after", 1, 9);
    let endless = [vec![1, 1], [1, 0].repeat(9), vec![0, 0, 0, 1, b'x']].concat();
    vec![several, cut, large, too_large, endless]
}
