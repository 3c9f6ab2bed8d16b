//! Messages on a link. Valid ones must be equal after encoding and decoding.

use bytes::Bytes;
use zmesh_core::wire::{Carried, Head, decode, decode_head, encode_carried, encode_head};
use zmesh_node::zmtp::frames::{FrameLimits, Item, Span, item_at, put_header};

use super::script::Script;
use super::zmtp_frames::frames;

const LIMITS: FrameLimits = FrameLimits {
    message_bytes: 1 << 20,
    frames: 2,
};

/// Reads the bytes of a connection, or the length and content of two frames.
pub fn run(bytes: &[u8]) {
    let chunk = Bytes::copy_from_slice(bytes);
    if let Some(span) = message(&chunk) {
        read(&chunk, &span);
    }
    let chunk = framed(&mut Script::new(bytes));
    let span = message(&chunk).expect("it was framed by the rules");
    read(&chunk, &span);
}

/// Encodes frames with the content of a script.
pub(crate) fn framed(script: &mut Script) -> Bytes {
    let length = script.byte();
    let head = script.bytes(if length == 255 {
        usize::MAX
    } else {
        length.into()
    });
    let body = script.rest();
    let mut framed = Vec::new();
    let records = length % 2 == 1;
    put_header(&mut framed, records, head.len());
    framed.extend_from_slice(head);
    if records {
        put_header(&mut framed, false, body.len());
        framed.extend_from_slice(body);
    }
    framed.into()
}

/// The first message of a buffer.
pub(crate) fn message(chunk: &[u8]) -> Option<Span> {
    match item_at(chunk, 0, LIMITS) {
        Ok(Item::Message(span)) => Some(span),
        _ => None,
    }
}

fn read(chunk: &Bytes, span: &Span) {
    let Ok(head) = decode_head(chunk, span) else {
        return;
    };
    if matches!(head, Head::Hello(_) | Head::Refused { .. }) {
        let written = Bytes::from(encode_head(&head, false));
        let span = message(&written).expect("a whole message");
        assert_eq!(
            decode_head(&written, &span).expect("it was just written"),
            head
        );
    }
    if let Ok(carried) = decode(chunk, span) {
        again(&carried);
    }
}

/// The bytes can differ from the received ones: a set can arrive in any order, and an empty list at
/// the end can be written or left out.
fn again(read: &Carried) {
    let mut written = Vec::new();
    encode_carried(read, |part| written.extend_from_slice(&part));
    let written = Bytes::from(written);
    let second = message(&written).expect("a whole message");
    assert_eq!(second.range().len(), written.len());
    let second = decode(&written, &second).expect("it was just written");
    assert_eq!(&second, read);
}

/// Valid messages of all types.
pub fn examples() -> Vec<Vec<u8>> {
    super::link_session::messages()
        .into_iter()
        .map(|message| {
            let mut written = Vec::new();
            encode_carried(&message, |part| written.extend_from_slice(&part));
            written
        })
        .chain([encode_head(
            &Head::Refused {
                reason: "no".into(),
            },
            false,
        )])
        .chain(recorded())
        .collect()
}

/// The recorded bytes of every type of message. They are the lines in hexadecimal notation.
fn recorded() -> Vec<Vec<u8>> {
    let texts = super::texts("node/core/tests/simulated/recorded", "txt");
    let lines = texts.iter().flat_map(|text| text.lines());
    let messages: Vec<_> = lines.filter_map(from_hex).collect();
    assert!(!messages.is_empty(), "the recordings have another format");
    messages
}

fn from_hex(line: &str) -> Option<Vec<u8>> {
    let byte = |at| u8::from_str_radix(line.get(at..at + 2)?, 16).ok();
    (0..line.len()).step_by(2).map(byte).collect()
}

/// The recorded messages that `is_wanted` selects and that fit into a step of a script. Each has
/// its length, followed by the input of [`framed`].
pub(super) fn recorded_steps(is_wanted: fn(&Carried) -> bool) -> Vec<Vec<u8>> {
    let step = |bytes: Vec<u8>| {
        let chunk = Bytes::from(bytes);
        decode(&chunk, &message(&chunk)?).ok().filter(is_wanted)?;

        // An odd length announces a body. The decoder ignores the byte that pads the head.
        let frames = frames(&chunk);
        let mut head = frames[0].to_vec();
        if head.len() % 2 != frames.len() - 1 {
            head.push(0);
        }
        let body = frames[1..].concat();
        let length = u8::try_from(1 + head.len() + body.len()).ok()?;
        Some([vec![length, head.len() as u8], head, body].concat())
    };
    recorded().into_iter().filter_map(step).collect()
}
