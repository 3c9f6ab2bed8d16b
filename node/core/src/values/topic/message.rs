//! The bytes of a stored message, with little overhead.

use std::ops::Deref;

use bytes::Bytes;

use super::DETACHED_BYTES;

/// A message in the store. It takes half the room of `Bytes`, which also allocates a reference
/// count when it is first cloned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredMessage(Storage);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Storage {
    /// A message of up to [`DETACHED_BYTES`], which readers copy.
    Short(Box<[u8]>),
    /// A longer message, which readers share.
    Long(Box<Bytes>),
}

impl StoredMessage {
    pub(crate) fn copy_of(message: &[u8]) -> Self {
        Self(if message.len() > DETACHED_BYTES {
            Storage::Long(Box::new(Bytes::copy_from_slice(message)))
        } else {
            Storage::Short(message.into())
        })
    }

    /// Copies a short message, and shares a long message, which must have its own buffer.
    pub(super) fn of_detached(message: &Bytes) -> Self {
        if message.len() > DETACHED_BYTES {
            Self(Storage::Long(Box::new(message.clone())))
        } else {
            Self::copy_of(message)
        }
    }

    pub(crate) fn to_bytes(&self) -> Bytes {
        match &self.0 {
            Storage::Short(message) => Bytes::copy_from_slice(message),
            Storage::Long(message) => Bytes::clone(message),
        }
    }
}

impl Deref for StoredMessage {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Storage::Short(message) => message,
            Storage::Long(message) => message,
        }
    }
}
