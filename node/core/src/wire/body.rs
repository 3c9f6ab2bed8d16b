//! The second frame of messages about requests and work queues. It contains clients' messages,
//! unchanged.
//!
//! Message types derive their encoding where they are defined. For a [`Body`], this only includes
//! the length, so that large bodies are never copied.

use std::ops::Deref;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use bytes::Bytes;
use zmesh_zmtp::frames::{header_bytes, put_header};

use super::{WireError, encode_head, encode_with_spare};

/// Bodies up to this size are copied after the bytes before them, so that one write has fewer
/// slices.
const COPIED_BYTES: usize = 4 << 10;

/// The error if a body is not in the second frame.
const MISSING: &str = "the second frame is missing or too short";

/// The second frame of a link message, if any. During decoding, only its unread part.
pub type Frame = Option<Bytes>;

/// A client's message: its frames with their headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Body(pub Bytes);

impl Deref for Body {
    type Target = Bytes;

    fn deref(&self) -> &Bytes {
        &self.0
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

impl Encode for Body {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        (self.len() as u32).encode(encoder)
    }
}

impl Decode<Frame> for Body {
    fn decode<D: Decoder<Context = Frame>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let length = u32::decode(decoder)? as usize;
        let rest = decoder.context().as_mut();
        let rest = rest.filter(|rest| rest.len() >= length);
        let rest = rest.ok_or(DecodeError::Other(MISSING))?;
        Ok(Self(rest.split_to(length)))
    }
}

bincode::impl_borrow_decode_with_context!(Body, Frame);

/// Converts a decoding error. A missing body becomes [`WireError::Frames`].
pub(super) fn error(error: DecodeError) -> WireError {
    match error {
        DecodeError::Other(MISSING) => WireError::Frames,
        error => error.into(),
    }
}

/// Whether these bodies make up the whole second frame. Without bodies, there is no second frame.
pub(super) fn fill<'a>(bodies: impl Iterator<Item = &'a Body>, frame: &Frame) -> bool {
    let whole = bodies.map(|body| body.len()).reduce(|sum, it| sum + it);
    whole == frame.as_ref().map(Bytes::len)
}

/// Encodes a message with these bodies, and passes its slices to `put` in order. Returns the number
/// of bodies.
pub(super) fn encode<'a>(
    head: &impl Encode,
    bodies: impl Iterator<Item = &'a Body> + Clone,
    mut put: impl FnMut(Bytes),
) -> usize {
    // Skips the empty slices that arise between two large bodies and after the last body.
    let mut put = |slice: Bytes| {
        if !slice.is_empty() {
            put(slice);
        }
    };
    let count = bodies.clone().count();
    if count == 0 {
        put(encode_head(head, false).into());
        return 0;
    }
    let lengths = bodies.clone().map(|body| body.len());
    let length = lengths.clone().sum();
    let copied: usize = lengths.take_while(|it| *it <= COPIED_BYTES).sum();
    let mut slice = encode_with_spare(head, true, header_bytes(length) + copied);
    put_header(&mut slice, false, length);
    for body in bodies {
        if body.len() <= COPIED_BYTES {
            slice.extend_from_slice(body);
        } else {
            put(std::mem::take(&mut slice).into());
            put(body.0.clone());
        }
    }
    put(slice.into());
    count
}

#[cfg(test)]
mod tests;
