//! Lists and flags that may be absent at the end of an encoded message between nodes.

use std::ops::{Deref, DerefMut};

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

/// A list whose encoding takes no bytes if the list is empty. The decoder recognises that case by
/// the end of its input. So the list must be the last field of its message, or be encoded with
/// `Trailing::encode_before`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trailing<T>(pub Vec<T>);

impl<T> Default for Trailing<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Deref for Trailing<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.0
    }
}

impl<T> DerefMut for Trailing<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        &mut self.0
    }
}

impl<T: Encode> Trailing<T> {
    /// Encodes this list followed by `next`. An empty list is normally left out. But if `next` has
    /// items, an empty first list is written as one byte, so that the decoder does not take `next`
    /// for the first list.
    pub(in crate::wire) fn encode_before<E: Encoder>(
        &self,
        next: &Trailing<impl Encode>,
        encoder: &mut E,
    ) -> Result<(), EncodeError> {
        if self.is_empty() && !next.is_empty() {
            (false, next).encode(encoder)
        } else {
            (self, next).encode(encoder)
        }
    }
}

impl<T: Encode> Encode for Trailing<T> {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        if self.is_empty() {
            Ok(())
        } else {
            Some(&self.0).encode(encoder)
        }
    }
}

impl<Context, T: Decode<Context>> Decode<Context> for Trailing<T> {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        // Read the tag that says whether a list follows, as in an `Option`. If the input ends
        // before the tag, the list is empty. If it ends within the list, the message is truncated,
        // which is an error.
        match bool::decode(decoder) {
            Ok(false) | Err(DecodeError::UnexpectedEnd { .. }) => Ok(Self::default()),
            Ok(true) => Vec::decode(decoder).map(Self),
            Err(error) => Err(error),
        }
    }
}

impl<'de, Context, T: Decode<Context>> bincode::BorrowDecode<'de, Context> for Trailing<T> {
    fn borrow_decode<D: bincode::de::BorrowDecoder<'de, Context = Context>>(
        decoder: &mut D,
    ) -> Result<Self, DecodeError> {
        Self::decode(decoder)
    }
}

/// A boolean that may be left out as the last field of a message. It then decodes as `false`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flag(pub bool);

impl<Context> Decode<Context> for Flag {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        match bool::decode(decoder) {
            Err(DecodeError::UnexpectedEnd { .. }) => Ok(Self(false)),
            flag => flag.map(Self),
        }
    }
}

bincode::impl_borrow_decode!(Flag);
