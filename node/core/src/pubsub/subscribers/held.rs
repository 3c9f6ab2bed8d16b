//! Messages that wait in subscribers' queues. They are stored and counted once, in however many
//! queues they wait.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

use bytes::Bytes;

use super::queue::Segment;
use crate::memory::compact;
use crate::pubsub::catch_up::latest::{Before, Replaced};
use crate::wire::PartitionId;

/// Memory that a segment takes in addition to its bytes, and memory for each queue that it is in.
const SEGMENT_BYTES: usize = 128;
const REFERENCE_BYTES: usize = 32;

/// The memory of all waiting messages.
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

/// The partition of a segment of last values, and the values that the segment replaces.
#[derive(Debug)]
pub(crate) struct ValuesInfo {
    pub(crate) partition: PartitionId,
    pub(crate) replaced: Replaced,
}

impl ValuesInfo {
    /// Describes last values that were read from their owner, so the values that they replace are
    /// unknown.
    pub(crate) fn unknown(partition: PartitionId) -> Self {
        let replaced = Replaced::default();
        Self {
            partition,
            replaced,
        }
    }
}

/// A segment in one queue. Each clone is its entry in another queue.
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
    /// Whether `memory` includes the segment.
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

    /// Notes whether the topics have last values.
    pub(crate) fn of(self, values: Option<ValuesInfo>) -> Self {
        if let Some(values) = values {
            self.0.values.get_or_init(|| values);
        }
        self
    }

    /// The partition, if the topics have last values.
    pub(crate) fn values_partition(&self) -> Option<PartitionId> {
        self.0.values.get().map(|it| it.partition)
    }

    /// The previous value for each run of messages on one topic in the segment.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = Before> {
        (0..).map(|run| self.0.values.get()?.replaced.of_run(run))
    }

    pub(crate) fn segment(&self) -> Segment {
        Segment {
            bytes: self.0.bytes.borrow().clone(),
            messages: self.0.messages,
        }
    }

    /// Takes the segment out of this queue. If no other queue has it, its bytes are moved instead
    /// of cloned.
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

    /// The number of messages, and their bytes.
    pub(crate) fn size(&self) -> (u64, usize) {
        (self.0.messages.into(), self.0.length)
    }

    /// Copies the segment out of its read buffer, for all queues, because it will wait long in one
    /// of them.
    pub(crate) fn compact(&self) {
        if !self.0.is_compact.replace(true) {
            let mut bytes = self.0.bytes.borrow_mut();
            *bytes = compact(&bytes);
        }
    }

    /// Sets whether `memory` includes the segment.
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
