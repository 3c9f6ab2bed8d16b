//! The second frame of a link message, which carries payloads such as requests and tasks unchanged.
//!
//! Each payload is a [`Body`] field of the message. The derived encoding puts only its length into
//! the first frame, so that large payloads are never copied.

use std::ops::Deref;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use bytes::Bytes;
use zmesh_zmtp::frames::{header_bytes, put_header};

use super::{WireError, encode_head, encode_with_spare};

/// When a link message is encoded, payloads up to this size are copied into one buffer, so that the
/// write to the socket has fewer slices. Each larger payload is a slice of its own.
const COPIED_BYTES: usize = 4 << 10;

/// The decoding error for a link message whose first frame announces more payload than its second
/// frame has.
const MISSING: &str = "the second frame is missing or too short";

/// The second frame of a link message, which has the payloads, or `None` if there is none. The
/// decoder removes each payload from its front.
pub type Frame = Option<Bytes>;

/// A payload in a link message, usually a client's message as ZMTP frames with their headers.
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
        let rest = rest
            .filter(|rest| rest.len() >= length)
            .ok_or(DecodeError::Other(MISSING))?;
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

/// Whether the lengths of `bodies` add up to exactly that of `frame`, the second frame of their
/// link message. If there are no bodies, `frame` must be `None`.
pub(super) fn fill<'a>(bodies: impl Iterator<Item = &'a Body>, frame: &Frame) -> bool {
    let whole = bodies.map(|body| body.len()).reduce(|sum, it| sum + it);
    whole == frame.as_ref().map(Bytes::len)
}

/// Encodes a link message with `head` as its first frame and `bodies` as its second. Passes the
/// bytes to `put` slice by slice, and returns the number of bodies.
pub(super) fn encode<'a>(
    head: &impl Encode,
    bodies: impl Iterator<Item = &'a Body> + Clone,
    mut put: impl FnMut(Bytes),
) -> usize {
    // Wrap `put` so that it gets no empty slices. The code below produces one between two large
    // bodies, and after a large body at the end.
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
