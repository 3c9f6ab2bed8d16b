//! The ids of tasks whose bodies a node already has. Other nodes omit these bodies when they send
//! that node pieces of a queue's copy.
//!
//! The ids are only a hint. If the node lacks an omitted body after all, it refuses the piece and
//! revokes its hint.

use bytes::Bytes;

use crate::copies::Ids;
use crate::mesh::{Instance, Time};
use crate::wire::queues::{Entry, IdRange, Piece, TaskId};

/// The most ranges of ids in a list of the tasks whose bodies a node already has. Beyond this, the
/// older half is forgotten.
pub(in crate::queues) const MAX_HELD: usize = 4096;

/// The ids of the tasks that a node has, or knows to be finished. Other nodes need not send it the
/// bodies of these tasks.
#[derive(Clone, Debug, Default)]
pub(in crate::queues) struct Held {
    ids: Ids,
    /// Counts the insertions of task ids. It serves as a logical clock, so that the ids of the
    /// least recently used origins are forgotten first.
    inserted: u64,
}

impl Held {
    pub(in crate::queues) fn of(ranges: impl IntoIterator<Item = IdRange>) -> Self {
        let mut held = Self::default();
        for range in ranges {
            held.insert(range);
        }
        held
    }

    pub(in crate::queues) fn add(&mut self, entry: &Entry) {
        self.insert(IdRange::up_to(entry.first(), entry.task.id));
    }

    fn insert(&mut self, range: IdRange) {
        self.inserted += 1;
        let at = Time::from_secs(self.inserted);
        self.ids
            .insert(Instance(range.origin), range.first..=range.last, at);
        if self.ids.len() > MAX_HELD {
            self.ids.forget_oldest(MAX_HELD / 2);
        }
    }

    pub(in crate::queues) fn ranges(&self) -> impl Iterator<Item = IdRange> {
        ranges_of(&self.ids)
    }

    pub(super) fn contains(&self, id: TaskId) -> bool {
        self.ids.contains((Instance(id.origin), id.number))
    }

    /// Removes from a piece the bodies of the tasks that its receiver already has.
    pub(in crate::queues) fn omit(&self, piece: &mut Piece) {
        for (at, Entry { task, .. }) in (0..=u16::MAX).zip(&mut piece.tasks) {
            if !task.body.is_empty() && self.contains(task.id) {
                task.body = Bytes::new().into();
                piece.omitted.push(at);
            }
        }
    }
}

pub(super) fn ranges_of(ids: &Ids) -> impl Iterator<Item = IdRange> {
    ids.iter().map(|range| {
        let origin = range.origin.0;
        let (first, last) = range.numbers.into_inner();
        IdRange {
            origin,
            first,
            last,
        }
    })
}
