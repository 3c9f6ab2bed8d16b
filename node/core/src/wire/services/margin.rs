//! How long before its deadline the caller of a request gives up.

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

use crate::mesh::Time;

/// The milliseconds between the timeout of a caller and the deadline of its request. Unlike the
/// time that is left, it stays the same on the request's way.
///
/// It must be the last field of its message. It takes no bytes if it is zero, and older nodes
/// ignore it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Margin(pub u32);

impl Margin {
    /// The caller waits until the deadline.
    pub const NONE: Self = Self(0);

    /// The caller has already given up.
    pub(crate) const ALL: Self = Self(u32::MAX);

    pub(crate) fn between(timeout: Time, deadline: Time) -> Self {
        let milliseconds = deadline.saturating_sub(timeout).as_millis();
        milliseconds.try_into().map_or(Self::ALL, Self)
    }

    /// When the caller gives up a request with this deadline.
    pub(crate) fn before(self, deadline: Time) -> Time {
        deadline.saturating_sub(Time::from_millis(self.0.into()))
    }
}

impl Encode for Margin {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        match *self {
            Self::NONE => Ok(()),
            Self(milliseconds) => milliseconds.encode(encoder),
        }
    }
}

impl<Context> Decode<Context> for Margin {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        match u32::decode(decoder) {
            Err(DecodeError::UnexpectedEnd { .. }) => Ok(Self::NONE),
            milliseconds => milliseconds.map(Self),
        }
    }
}

bincode::impl_borrow_decode!(Margin);
