//! Lets new subscribers share a large value. Each subscriber reads the value in a page of its own,
//! and a stalled subscriber would pin that copy.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use zmesh_zmtp::intake::ARENA_BYTES;

/// How many values are remembered. A new one is compared with each of them.
const MOST: usize = 256;

/// The large values that still wait for a subscriber.
///
/// Invariant: this list keeps no value in memory.
#[derive(Debug, Default)]
pub(crate) struct LargeValues(Vec<Weak<Bytes>>);

struct Shared(Arc<Bytes>);

impl LargeValues {
    /// Returns `message`, sharing the memory of an equal large message that still waits, if there
    /// is any.
    pub(crate) fn share(&mut self, message: Bytes) -> Bytes {
        if message.len() <= ARENA_BYTES {
            return message;
        }
        self.0.retain(|it| it.strong_count() > 0);
        let equal = self
            .0
            .iter()
            .filter_map(Weak::upgrade)
            .find(|it| **it == message);
        Bytes::from_owner(Shared(equal.unwrap_or_else(|| {
            let new = Arc::new(message);
            self.0.truncate(MOST - 1);
            self.0.insert(0, Arc::downgrade(&new));
            new
        })))
    }
}

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
