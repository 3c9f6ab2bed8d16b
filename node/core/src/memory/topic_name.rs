//! The name of a topic as a key in large tables.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::rc::Rc;

use bytes::Bytes;

/// The longest name that fits into three words, beside its length and the enum's tag.
const INLINE_BYTES: usize = 22;

/// The name of a topic. A short name is stored inline, so that a comparison follows no pointer. The
/// clones of a longer name share one allocation. Names compare and hash like their bytes.
#[derive(Clone, Debug)]
pub(crate) struct TopicName(Storage);

#[derive(Clone, Debug)]
enum Storage {
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES],
    },
    Shared(Rc<[u8]>),
}

impl TopicName {
    pub(crate) fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }
}

impl Default for TopicName {
    fn default() -> Self {
        Self::from(&[][..])
    }
}

impl From<&[u8]> for TopicName {
    fn from(name: &[u8]) -> Self {
        if name.len() > INLINE_BYTES {
            return Self(Storage::Shared(name.into()));
        }
        let mut bytes = [0; INLINE_BYTES];
        bytes[..name.len()].copy_from_slice(name);
        Self(Storage::Inline {
            length: name.len() as u8,
            bytes,
        })
    }
}

impl Deref for TopicName {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Storage::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Storage::Shared(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for TopicName {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Hash for TopicName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self[..].hash(state);
    }
}

impl PartialEq for TopicName {
    fn eq(&self, other: &Self) -> bool {
        self[..] == other[..]
    }
}

impl Eq for TopicName {}

impl Ord for TopicName {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self[..].cmp(&other[..])
    }
}

impl PartialOrd for TopicName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashSet};

    use super::*;

    #[test]
    fn short_and_long_names_sort_and_hash_like_their_bytes() {
        let of_length = |length| [vec![0; length], vec![1; length]];
        let all: BTreeSet<_> = (0..2 * INLINE_BYTES).flat_map(of_length).collect();
        let names: BTreeSet<_> = all.iter().map(|it| TopicName::from(&it[..])).collect();
        assert!(names.iter().map(|it| &it[..]).eq(&all));
        let names: HashSet<TopicName> = names.into_iter().collect();
        assert!(all.iter().all(|it| names.contains(&it[..])));
    }
}
