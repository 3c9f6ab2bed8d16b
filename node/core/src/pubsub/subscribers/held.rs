//! Messages that wait in subscribers' queues. A message that waits in several queues is stored
//! once, and counts once towards the memory budget.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

use bytes::Bytes;

use super::queue::Segment;
use crate::memory::compact;
use crate::pubsub::catch_up::latest::{Before, Replaced};
use crate::wire::PartitionId;

/// The estimated memory overhead of a queued segment, in addition to the bytes of its messages.
/// Each subscriber's queue that contains the segment adds `REFERENCE_BYTES`.
const SEGMENT_BYTES: usize = 128;
pub(super) const REFERENCE_BYTES: usize = 48;

/// A shared counter of the bytes that the messages in all subscribers' queues take.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memory(Rc<Cell<usize>>);

impl Memory {
    pub(crate) fn bytes(&self) -> usize {
        self.0.get()
    }

    fn add(&self, bytes: usize) {
        self.0.set(self.0.get() + bytes);
    }

    fn subtract(&self, bytes: usize) {
        self.0.set(self.0.get() - bytes);
    }
}

/// Describes a queued segment of last values: their partition, and which values the subscribers had
/// for these topics before.
#[derive(Debug)]
pub(crate) struct ValuesInfo {
    pub(crate) partition: PartitionId,
    pub(crate) replaced: Replaced,
}

impl ValuesInfo {
    /// Describes last values that this node has fetched from their owner, instead of receiving them
    /// as they were published. It is then unknown which values the subscriber had before.
    pub(crate) fn unknown(partition: PartitionId) -> Self {
        let replaced = Replaced::default();
        Self {
            partition,
            replaced,
        }
    }
}

/// A shared reference to a segment that waits for subscribers. Each subscriber's queue that
/// contains the segment has its own clone.
#[derive(Debug)]
pub(crate) struct Held(Rc<Shared>);

#[derive(Debug)]
struct Shared {
    bytes: RefCell<Bytes>,
    length: usize,
    messages: u32,
    values: OnceCell<ValuesInfo>,
    memory: Memory,
    /// Whether the segment was copied out of its read buffer.
    is_compact: Cell<bool>,
    /// Whether the segment's size is currently added to `memory`, the counter for the budget of all
    /// subscribers' queues.
    is_counted: Cell<bool>,
}

impl Held {
    pub(crate) fn new(segment: Segment, memory: &Memory, is_counted: bool) -> Self {
        let held = Self(Rc::new(Shared {
            length: segment.bytes.len(),
            bytes: RefCell::new(segment.bytes),
            messages: segment.messages,
            values: OnceCell::new(),
            memory: memory.clone(),
            is_compact: Cell::new(false),
            is_counted: Cell::new(false),
        }));
        held.count(is_counted);
        held
    }

    /// Attaches `values`, which describes a segment of last values. Pass `None` for a segment of
    /// ordinary messages.
    pub(crate) fn of(self, values: Option<ValuesInfo>) -> Self {
        if let Some(values) = values {
            self.0.values.get_or_init(|| values);
        }
        self
    }

    /// The partition of the segment's messages if they are last values; `None` for ordinary
    /// messages.
    pub(crate) fn values_partition(&self) -> Option<PartitionId> {
        self.0.values.get().map(|it| it.partition)
    }

    /// For each run of consecutive messages on one topic in the segment: the last value that
    /// subscribers had for that topic before the run, if known.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = Before> {
        (0..).map(|run| self.0.values.get()?.replaced.of_run(run))
    }

    pub(crate) fn segment(&self) -> Segment {
        Segment {
            bytes: self.0.bytes.borrow().clone(),
            messages: self.0.messages,
        }
    }

    /// Turns this shared reference into the segment. If no other subscriber's queue refers to the
    /// segment, its bytes are moved instead of cloned.
    pub(crate) fn take(self) -> Segment {
        if Rc::strong_count(&self.0) > 1 {
            return self.segment();
        }
        self.count(false);
        Segment {
            bytes: self.0.bytes.take(),
            messages: self.0.messages,
        }
    }

    /// The number of messages in the segment, and their total size in bytes.
    pub(crate) fn size(&self) -> (u64, usize) {
        (self.0.messages.into(), self.0.length)
    }

    /// Copies the segment out of its read buffer, so that a long wait in a subscriber's queue does
    /// not keep that large buffer alive. All queues that contain the segment share the copy.
    pub(crate) fn compact(&self) {
        if !self.0.is_compact.replace(true) {
            let mut bytes = self.0.bytes.borrow_mut();
            *bytes = compact(&bytes);
        }
    }

    /// Sets whether the segment counts towards the memory budget of all subscribers' queues, and
    /// updates the counter of that memory.
    pub(crate) fn count(&self, is_counted: bool) {
        let Shared { memory, length, .. } = &*self.0;
        if self.0.is_counted.replace(is_counted) == is_counted {
            return;
        }
        let bytes = length + SEGMENT_BYTES + Rc::strong_count(&self.0) * REFERENCE_BYTES;
        if is_counted {
            memory.add(bytes);
        } else {
            memory.subtract(bytes);
        }
    }
}

impl Clone for Held {
    fn clone(&self) -> Self {
        if self.0.is_counted.get() {
            self.0.memory.add(REFERENCE_BYTES);
        }
        Self(Rc::clone(&self.0))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if Rc::strong_count(&self.0) == 1 {
            self.count(false);
        } else if self.0.is_counted.get() {
            self.0.memory.subtract(REFERENCE_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_segment_counts_once_plus_an_overhead_for_each_queue() {
        let buffer = Bytes::from(vec![7; 1000]);
        let segment = Segment {
            bytes: buffer.slice(100..200),
            messages: 3,
        };
        let memory = Memory::default();
        let held = Held::new(segment.clone(), &memory, true);
        let alone = memory.bytes();
        let others = [held.clone(), held.clone()];
        assert_eq!(memory.bytes(), alone + 2 * REFERENCE_BYTES);
        others[0].count(false);
        assert_eq!(memory.bytes(), 0);
        drop(held);
        others[1].count(true);
        assert_eq!(memory.bytes(), alone + REFERENCE_BYTES);
        others[1].compact();
        let copies = others.each_ref().map(Held::segment);
        assert_eq!(copies, [segment.clone(), segment.clone()]);
        assert_eq!(copies[0].bytes.as_ptr(), copies[1].bytes.as_ptr());
        assert_ne!(copies[0].bytes.as_ptr(), segment.bytes.as_ptr());
        drop(others);
        assert_eq!(memory.bytes(), 0);
    }
}
