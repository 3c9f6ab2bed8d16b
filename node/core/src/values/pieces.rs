//! Copies of partitions travel in pieces. This splits them, and joins those that arrive.

use std::collections::BTreeMap;

use super::context::Context;
use crate::mesh::Instance;
use crate::wire::values::{Contents, End, Part, Stamped};

/// A piece of a copy has about this many bytes.
const PIECE_BYTES: usize = 256 << 10;

/// About the bytes of an entry, a record, a range or a key in a piece, without any message.
const ITEM_BYTES: usize = 48;

/// A whole copy from another node.
#[derive(Debug)]
pub(super) struct Whole {
    pub(super) from: Instance,
    pub(super) partition: u16,
    pub(super) contents: Contents,
    pub(super) records: Vec<Stamped>,
    pub(super) end: End,
    /// Whether it is for the replica. The ack then lets the owner publish its records.
    pub(super) is_replica: bool,
}

impl Whole {
    /// See [`Log::rank`](super::log::Log::rank).
    pub(super) fn rank(&self) -> (u64, bool, u64) {
        (self.end.term, self.end.was_owner, self.end.last)
    }
}

/// Splits a copy into pieces.
pub(super) struct Splitter {
    full: Vec<Part>,
    next: Part,
    bytes: usize,
}

impl Splitter {
    pub(super) fn new(partition: u16, offer: Option<u64>) -> Self {
        let next = Part {
            partition,
            index: 0,
            offer,
            contents: Contents::default(),
            unfinished: Vec::new(),
            end: None,
        };
        Self {
            full: Vec::new(),
            next,
            bytes: 0,
        }
    }

    pub(super) fn add(&mut self, contents: Contents, records: impl Iterator<Item = Stamped>) {
        self.next.contents.forgotten = contents.forgotten;
        for topic in contents.topics {
            let entries = topic.entries.iter().map(|it| it.message.len() + ITEM_BYTES);
            let bytes = topic.name.len() + entries.sum::<usize>();
            self.piece_for(bytes).contents.topics.push(topic);
        }
        for range in contents.finished {
            self.piece_for(0).contents.finished.push(range);
        }
        for key in contents.keys {
            self.piece_for(0).contents.keys.push(key);
        }
        for record in records {
            let bytes = record.logged.record.body.len();
            self.piece_for(bytes).unfinished.push(record);
        }
    }

    /// The piece for the next item.
    fn piece_for(&mut self, bytes: usize) -> &mut Part {
        if self.bytes >= PIECE_BYTES {
            let mut next = Self::new(self.next.partition, self.next.offer).next;
            next.index = self.next.index + 1;
            self.full.push(std::mem::replace(&mut self.next, next));
            self.bytes = 0;
        }
        self.bytes += bytes + ITEM_BYTES;
        &mut self.next
    }

    pub(super) fn end(mut self, end: End) -> Vec<Part> {
        self.next.end = Some(end);
        self.full.push(self.next);
        self.full
    }
}

/// Copies whose last piece has not arrived. Each piece could be merged alone, but readers would
/// then see a resend as the current value, until its key arrives.
///
/// Invariant: each has all pieces from the first one on, without a gap.
#[derive(Debug, Default)]
pub(super) struct Incoming(BTreeMap<(Instance, u16), Part>);

impl Incoming {
    fn next_index(&self, from: Instance, partition: u16) -> u32 {
        let all = self.0.get(&(from, partition));
        all.map_or(u32::MAX, |it| it.index.saturating_add(1))
    }

    /// Adds a piece. If one before it is missing, the copy is dropped, and its sender repeats it.
    pub(super) fn add(&mut self, from: Instance, piece: Part) {
        let key = (from, piece.partition);
        let is_next = piece.index == self.next_index(from, piece.partition);
        let before = self.0.remove(&key);
        if piece.index == 0 {
            self.0.insert(key, piece);
        } else if let Some(mut all) = before.filter(|_| is_next) {
            all.index = piece.index;
            all.contents.append(piece.contents);
            all.unfinished.extend(piece.unfinished);
            self.0.insert(key, all);
        }
    }

    /// Ends a copy. Returns it if it is complete and sound.
    pub(super) fn finish(
        &mut self,
        from: Instance,
        partition: u16,
        end: End,
        offer: Option<u64>,
    ) -> Option<Whole> {
        let all = self.0.remove(&(from, partition));
        all.filter(|it| is_sound(it, &end)).map(|all| Whole {
            from,
            partition,
            contents: all.contents,
            records: all.unfinished,
            end,
            is_replica: offer.is_none(),
        })
    }

    pub(super) fn forget_gone(&mut self, context: &mut Context) {
        self.0.retain(|(node, _), _| !context.is_long_gone(*node));
    }
}

/// Whether the numbers in a copy are consistent. Another node sent them, so they can be anything.
fn is_sound(all: &Part, end: &End) -> bool {
    let mut records = all.unfinished.iter().map(|it| &it.logged);
    let is_partition = zmesh_partition::Partition::new(all.partition).is_some();
    let are_sound = records.all(|it| it.is_sound() && it.record.partition() == all.partition);
    is_partition && are_sound && end.is_sound()
}
