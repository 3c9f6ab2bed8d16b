//! Sends copies of partitions in pieces, and merges those that arrive.

use std::collections::BTreeMap;

use super::context::Context;
use super::log::Log;
use super::older::Lineage;
use super::{Kept, older};
use crate::mesh::Instance;
use crate::wire::values::{Contents, End, Message, Part, Stamped, State};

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
    /// Whether an older node has sent it.
    pub(super) is_converted: bool,
    /// Whether it is for the replica. The ack then lets the owner publish its records.
    is_replica: bool,
}

impl Kept {
    /// Sends this node's copy of a partition: as an offer with this number, or else to the replica.
    pub(super) fn send_copy(&mut self, partition: u16, to: Instance, offer: Option<u64>) {
        let log = &self.logs[&partition];
        let end = End {
            term: match offer {
                None => self.terms[&partition],
                Some(_) => log.written,
            },
            was_owner: offer.is_some() && log.is_of_owner,
            last: log.last,
            stored: log.stored,
            last_records: log.last_records(),
        };
        let contents = self.values.export(partition, self.context.now);
        let records = log.unfinished.iter().map(|entry| entry.stamped());
        let mut pieces = Splitter::new(partition, offer);
        pieces.add(contents, records);
        for piece in pieces.end(end) {
            let message = match self.context.mesh.merges(to) {
                true => Message::Merge(piece),
                false => Message::State(older::state_of(piece)),
            };
            self.context.send(to, message);
        }
    }

    /// An older node sends a piece of a partition's state.
    pub(super) fn handle_state(&mut self, from: Instance, state: State) {
        let next = self.incoming.next_index(from, state.partition);
        let index = if state.begins { 0 } else { next };
        let piece = older::piece_of(state, index, self.values.wall(self.context.now));
        self.handle_piece(from, piece, true);
    }

    /// A node sends a piece of a copy.
    pub(super) fn handle_piece(&mut self, from: Instance, mut piece: Part, is_converted: bool) {
        let (partition, offer, end) = (piece.partition, piece.offer, piece.end.take());
        match offer {
            Some(_) => self.claims.note_piece(from, self.context.now),
            None => self.offers.note_piece(from, self.context.now),
        }
        self.incoming.add(from, piece);
        let Some(end) = end else { return };
        let all = self.incoming.take(from, partition);
        let whole = all.filter(|it| is_sound(it, &end)).map(|all| Whole {
            from,
            partition,
            contents: all.contents,
            records: all.unfinished,
            end,
            is_converted,
            is_replica: offer.is_none(),
        });
        if let Some(whole) = &whole {
            self.claims.term = self.claims.term.max(whole.end.term);
        }
        match (whole, offer) {
            (Some(whole), Some(offer)) => self.handle_offer(whole, offer),
            (None, Some(_)) => {}
            (whole, None) => self.handle_replica_copy(from, partition, whole),
        }
    }

    /// Merges a copy into this node's. With `takes_log`, its log replaces this node's, too. Returns
    /// whether the values have changed.
    pub(super) fn merge(&mut self, mut whole: Whole, takes_log: bool) -> bool {
        let (partition, now) = (whole.partition, self.context.now);
        let known = self.logs.get(&partition);
        let lineage = known.map(|log| Lineage::of(&whole.end, log, &self.context));
        let (latest, converted) = self.values.stamps_of(partition);
        let contents = &mut whole.contents;
        if whole.is_converted {
            contents.converted = contents.converted.max(latest);
        }
        let mut stored = whole.end.stored;
        match lineage {
            Some(Lineage::Behind | Lineage::Same) if whole.is_converted => {
                (*contents, stored) = (Contents::default(), whole.end.last);
            }
            Some(Lineage::Behind) if converted > 0 => {
                for topic in &mut contents.topics {
                    topic.entries.retain(|it| it.stamp > converted);
                }
            }
            Some(Lineage::Ahead) if takes_log && contents.converted > 0 => {
                self.values.give_way(partition, contents);
            }
            _ => {}
        }
        let is_changed = self.values.merge(partition, whole.contents, now);
        let is_all = known.is_none() && whole.is_replica;
        self.offers.note_source(partition, whole.from, is_all);
        // Origins send unpublished records again, so they need not survive a log that has lost.
        if !takes_log && !whole.is_replica {
            return is_changed;
        }
        for Stamped { stamp, logged } in &mut whole.records {
            if whole.is_converted {
                *stamp = self.values.stamp(&logged.record, now);
            }
            if logged.first > stored {
                self.values.store(&logged.record, *stamp, now);
            }
        }
        if takes_log {
            let mut log = Log::of_copy(whole.records, whole.end);
            log.owner = Some(whole.from);
            self.logs.insert(partition, log);
            self.busy.insert(partition);
        }
        is_changed
    }
}

/// Whether the numbers in a copy are consistent. Another node sent them, so they can be anything.
fn is_sound(all: &Part, end: &End) -> bool {
    let mut records = all.unfinished.iter().map(|it| &it.logged);
    let is_partition = zmesh_partition::Partition::new(all.partition).is_some();
    let are_sound = records.all(|it| it.is_sound() && it.record.partition() == all.partition);
    is_partition && are_sound && end.is_sound()
}

/// Splits a copy into pieces.
struct Splitter {
    full: Vec<Part>,
    next: Part,
    bytes: usize,
}

impl Splitter {
    fn new(partition: u16, offer: Option<u64>) -> Self {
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

    fn add(&mut self, contents: Contents, records: impl Iterator<Item = Stamped>) {
        self.next.contents.forgotten = contents.forgotten;
        self.next.contents.converted = contents.converted;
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

    fn end(mut self, end: End) -> Vec<Part> {
        self.next.end = Some(end);
        self.full.push(self.next);
        self.full
    }
}

/// Copies whose last piece has not arrived. Each piece could be merged alone, but readers would
/// then see a topic without a value between its finished ids and its new entries.
#[derive(Debug, Default)]
pub(super) struct Incoming(BTreeMap<(Instance, u16), Part>);

impl Incoming {
    fn next_index(&self, from: Instance, partition: u16) -> u32 {
        let all = self.0.get(&(from, partition));
        all.map_or(u32::MAX, |it| it.index.saturating_add(1))
    }

    /// Adds a piece. If one before it is missing, the copy is dropped, and its sender repeats it.
    fn add(&mut self, from: Instance, piece: Part) {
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

    fn take(&mut self, from: Instance, partition: u16) -> Option<Part> {
        self.0.remove(&(from, partition))
    }

    pub(super) fn forget_gone(&mut self, context: &mut Context) {
        self.0.retain(|(node, _), _| !context.has_gone(*node));
    }
}
