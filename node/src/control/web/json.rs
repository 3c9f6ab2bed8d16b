//! Messages as JSON. A frame is a string if it is UTF-8, and otherwise `{"base64":"…"}`.
//!
//! Large frames are encoded in pieces, because many clients may receive the same frame at once.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use zmesh_core::text;

use crate::zmtp::local::unread::holding;

/// The size of one write, if enough data is waiting.
pub(super) const WRITE_BYTES: usize = 24 << 10;

/// The bytes of a frame that are encoded at a time: a multiple of 3, for Base64.
const PIECE: usize = 3 << 10;

/// The parts of JSON that are still to be written.
#[derive(Debug, Default)]
pub(in crate::control) struct Encoder(VecDeque<Part>);

#[derive(Debug)]
enum Part {
    Raw(Bytes),
    Text(Bytes),
    Binary(Bytes),
    Escaped(Bytes),
}

impl Encoder {
    /// Adds text that needs no encoding.
    pub(in crate::control) fn raw(&mut self, text: impl Into<Bytes>) -> &mut Self {
        self.0.push_back(Part::Raw(text.into()));
        self
    }

    pub(in crate::control) fn frame(&mut self, frame: Bytes) -> &mut Self {
        let (start, part, end) = match str::from_utf8(&frame) {
            Ok(_) => ("\"", Part::Text(frame), "\""),
            Err(_) => ("{\"base64\":\"", Part::Binary(frame), "\"}"),
        };
        self.raw(start).0.push_back(part);
        self.raw(end)
    }

    /// Adds an array of frames.
    pub(in crate::control) fn frames(
        &mut self,
        frames: impl IntoIterator<Item = Bytes>,
    ) -> &mut Self {
        self.list(frames, Self::frame)
    }

    /// Adds a string that is escaped like a name, with `\xff` for bytes that are not text.
    pub(in crate::control) fn escaped(&mut self, bytes: Bytes) -> &mut Self {
        self.raw("\"").0.push_back(Part::Escaped(bytes));
        self.raw("\"")
    }

    /// Adds an array.
    pub(in crate::control) fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        add: impl Fn(&mut Self, T) -> &mut Self,
    ) -> &mut Self {
        self.raw("[");
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 {
                self.raw(",");
            }
            add(self, item);
        }
        self.raw("]")
    }

    /// A body that is encoded as its client reads. It ends when `refill` adds nothing. `guard`
    /// lives until all is written.
    pub(in crate::control) fn into_body(
        mut self,
        guard: impl Send + Sync + 'static,
        mut refill: impl FnMut(&mut Self) + Send + 'static,
    ) -> Body {
        let guard = Arc::new(guard);
        let chunks = std::iter::from_fn(move || {
            let mut out = Vec::new();
            while out.len() < WRITE_BYTES && !self.0.is_empty() {
                self.write(&mut out, WRITE_BYTES);
                if self.0.is_empty() {
                    refill(&mut self);
                }
            }
            (!out.is_empty()).then(|| holding(out.into(), Arc::clone(&guard)))
        });
        Body::from_stream(futures_util::stream::iter(chunks.map(Ok::<_, Infallible>)))
    }

    /// Writes until nothing is left, or `out` has at least this many bytes.
    pub(in crate::control) fn write(&mut self, out: &mut Vec<u8>, target_len: usize) {
        while out.len() < target_len
            && let Some(part) = self.0.front_mut()
        {
            let rest = match part {
                Part::Raw(bytes) => {
                    out.extend_from_slice(&bytes.split_to(bytes.len().min(PIECE)));
                    bytes
                }
                Part::Text(bytes) => {
                    let piece = &bytes[..bytes.len().min(PIECE)];
                    // The piece may end within a character.
                    let text = piece.utf8_chunks().next().map_or("", |it| it.valid());
                    put_unquoted(out, text);
                    drop(bytes.split_to(text.len()));
                    bytes
                }
                Part::Escaped(bytes) => {
                    let piece = bytes.split_to(text::boundary(bytes, PIECE));
                    put_unquoted(out, &text::of(&piece));
                    bytes
                }
                Part::Binary(bytes) => {
                    let piece = bytes.split_to(bytes.len().min(PIECE));
                    out.extend_from_slice(BASE64_STANDARD.encode(piece).as_bytes());
                    bytes
                }
            };
            if rest.is_empty() {
                self.0.pop_front();
            }
        }
    }
}

fn put_unquoted(out: &mut Vec<u8>, text: &str) {
    let quoted = serde_json::to_string(text).expect("a string is valid JSON");
    out.extend_from_slice(&quoted.as_bytes()[1..quoted.len() - 1]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;

    proptest! {
        #[test]
        fn all_frames_survive_in_one_line(
            text in "(?s).{0,9}",
            binary: Vec<u8>,
            times in prop::sample::select(vec![1, 5000]),
        ) {
            let frames = [text.repeat(times).into_bytes(), binary.repeat(1 + times / 20)];
            let (mut encoder, mut line) = (Encoder::default(), Vec::new());
            encoder.frames(frames.clone().map(Bytes::from));
            while !encoder.0.is_empty() {
                let mut piece = Vec::new();
                encoder.write(&mut piece, 1);
                prop_assert!(piece.len() <= 6 * PIECE);
                line.append(&mut piece);
            }
            prop_assert!(!line.contains(&b'\n') && !line.contains(&b'\r'));
            let decoded = serde_json::from_slice::<[Value; 2]>(&line)?.map(|it| match it {
                Value::String(text) => text.into_bytes(),
                other => BASE64_STANDARD.decode(other["base64"].as_str().unwrap()).unwrap(),
            });
            prop_assert_eq!(decoded, frames);
        }
    }
}
