//! Finds the messages of a topic that followers can read, and a hole among them.
//!
//! A merge with an old copy can bring back messages up to the topic's stamp `forgotten`. Later ones
//! may be missing, so followers get none of them. A restore adds such messages on purpose. It sets
//! `forgotten` to the stamp right after its last message. Followers then get them, after a gap.

use super::has_expired;
use crate::mesh::Time;
use crate::values::topic::{Entry, Topic};
use crate::wire::Stamp;

/// The newest entries of a topic, as far as followers get them.
#[derive(Clone, Copy, Default)]
pub(super) struct Readable<'a> {
    topic: Option<&'a Topic>,
    pub(super) len: usize,
    /// Whether messages may be missing between them.
    pub(super) has_hole: bool,
}

/// The value of `forgotten` that marks a hole after a message with this stamp.
pub(super) fn hole_after(stamp: Stamp) -> Stamp {
    stamp.next()
}

impl<'a> Readable<'a> {
    /// The messages of `topic` that readers may see: at most the newest `keep`, and none if it has
    /// expired.
    pub(super) fn of(
        topic: Option<&'a Topic>,
        keep: usize,
        keep_for: Option<Time>,
        now: Time,
    ) -> Self {
        let Some(topic) = topic.filter(|it| !has_expired(it, keep_for, now)) else {
            return Self::default();
        };
        let entries = topic.entries();
        let mut readable = Self {
            topic: Some(topic),
            len: entries.len().min(keep),
            has_hole: false,
        };

        let older = entries.partition_point(|it| it.stamp <= topic.forgotten);
        let newer = entries.len() - older;
        if (1..readable.len).contains(&newer) {
            let last_older = entries.get(older - 1).expect("not all entries are newer");
            if hole_after(last_older.stamp) == topic.forgotten {
                readable.has_hole = true
            } else {
                readable.len = newer
            }
        }
        readable
    }

    /// The last `count` entries, oldest first.
    pub(super) fn last(self, count: usize) -> impl DoubleEndedIterator<Item = &'a Entry> + Clone {
        let entries = self.topic.map(Topic::entries);
        let end = entries.map_or(0, |it| it.len());
        (end - count..end).filter_map(move |at| entries?.get(at))
    }

    pub(super) fn entries(self) -> impl DoubleEndedIterator<Item = &'a Entry> + Clone {
        self.last(self.len)
    }
}
