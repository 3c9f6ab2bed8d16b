//! Lets new subscribers share one copy of a large last value in memory. The node fetches the value
//! separately for each new subscriber. Without sharing, each subscriber that stops reading would
//! keep a copy of its own alive.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use zmesh_zmtp::intake::ARENA_BYTES;

/// At most this many large last values are tracked so that subscribers can share their memory. The
/// list must stay short, because each new large value is compared with every entry.
const MAX_VALUES: usize = 256;

/// The large last values that have yet to be written to some subscriber. Other subscribers that get
/// an equal value share its memory.
///
/// Invariant: the references are weak, so this list keeps no value in memory.
#[derive(Debug, Default)]
pub(crate) struct LargeValues(Vec<Weak<Bytes>>);

struct Shared(Arc<Bytes>);

impl LargeValues {
    /// Returns the same bytes as `message`. If an equal large message still waits to be written to
    /// some subscriber, the result shares that message's memory.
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
        if let Some(equal) = equal {
            return Bytes::from_owner(Shared(equal));
        }

        let new = Arc::new(message);
        self.0.truncate(MAX_VALUES - 1);
        self.0.insert(0, Arc::downgrade(&new));
        Bytes::from_owner(Shared(new))
    }
}

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
