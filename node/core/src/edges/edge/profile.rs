//! The *profile* is what an edge remembers in order to work offline: the hub's rules and clock, and
//! the prefixes of the values that the edge has read or written. It is stored as the last task of
//! an internal queue, which has the same owner as the outbox of values.

use bytes::Bytes;

use super::record;
use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::timers::{HUB_CLOCK_STEP, STORED_OFFSET_STEP_NANOS};
use crate::names::Prefixes;
use crate::wire::edges::clocks::Era;
use crate::wire::edges::{Profile, encode};

pub(super) const QUEUE: Bytes = Bytes::from_static(b"$zmesh.uplink rules");

/// The most bytes in the list of topics that an edge has written, but not yet read back from the
/// hub. An offline edge can answer gets for the listed topics.
const MAX_UNCONFIRMED: usize = 32 << 10;

/// The most measurements of the hub's clock that an edge stores. It needs one for each of its
/// processes and each *era*, which is a period between jumps of that clock. The limit allows
/// several jumps for each process that a node remembers.
const MAX_ERAS: usize = 256;

impl Profile {
    /// Loads the newest stored profile: what the edge remembers of its hub. Several can be stored,
    /// if a node has created one before the existing one reached it.
    pub(super) fn load(base: &Base) -> Option<Self> {
        // Append a zero byte before decoding, because earlier releases stored no `eras`, the last
        // field. The zero decodes as an empty list.
        record::all(base, &QUEUE)
            .map(|it| [it, vec![0]].concat())
            .filter_map(|it| postcard::from_bytes::<Self>(&it).ok())
            .max_by_key(Self::version)
    }

    /// A sort key that tells which of two profiles is newer. The edge's nodes can have different
    /// profiles after a network partition, or if their disks are of different ages.
    pub(super) fn version(&self) -> (bool, u64) {
        (self.has_contributed, self.mirrored_at)
    }

    /// Copies from an older profile which prefixes the edge has written, and the history of the
    /// hub's clock. So the edge still subscribes to these topics, and its older writes get the
    /// right stamps.
    pub(super) fn inherit(&mut self, older: &Self) {
        self.add_written(older.written.iter());
        let missing: Vec<_> = older
            .eras
            .iter()
            .filter(|it| self.position_of(it).is_none())
            .copied()
            .collect();
        self.eras.splice(..0, missing);
        self.note_eras(Vec::new());
    }

    /// Records measurements of the hub's clock, each for one process and one era (a period between
    /// jumps of that clock). Returns whether anything has changed. A small correction of a known
    /// measurement is ignored, so that a resent write keeps its stamp.
    pub(super) fn note_eras(&mut self, eras: Vec<Era>) -> bool {
        let mut has_changed = false;
        for era in eras {
            match self.position_of(&era) {
                Some(at) if (self.eras[at].start - era.start).abs() <= HUB_CLOCK_STEP => continue,
                Some(at) => self.eras[at] = era,
                None => self.eras.push(era),
            }
            has_changed = true;
        }
        self.eras.drain(..self.eras.len().saturating_sub(MAX_ERAS));
        has_changed
    }

    fn position_of(&self, era: &Era) -> Option<usize> {
        let is_same = |it: &Era| it.node == era.node && it.since == era.since;
        self.eras.iter().position(is_same)
    }

    pub(super) fn store(&self, context: &mut Context<'_>) {
        record::store(context, &QUEUE, &encode(self));
    }

    /// Records by how many nanoseconds the hub's clock is ahead of the edge's, unless the change is
    /// small. Returns whether it was recorded.
    pub(super) fn note_offset(&mut self, offset: i64) -> bool {
        let is_new = self
            .offset
            .is_none_or(|it| it.abs_diff(offset) >= STORED_OFFSET_STEP_NANOS);
        if is_new {
            self.offset = Some(offset);
        }
        is_new
    }

    /// Records topics whose values programs at the edge have written, so that the edge subscribes
    /// to them at the hub. Returns whether `self` may have changed.
    pub(super) fn note_written(&mut self, mut names: Vec<Bytes>, is_online: bool) -> bool {
        if names.is_empty() {
            return false;
        }
        let has_added = self.add_written(names.iter());

        // An online edge lists only the topics that it follows by their names, or each further one
        // would cost a write of the whole profile.
        names.retain(|it| !is_online || self.written.contains(it));
        names.retain(|it| !self.mirrored.covers(it) && !self.unconfirmed.covers(it));
        if names.is_empty() {
            return has_added;
        }
        self.set_unconfirmed(self.unconfirmed.iter().cloned().chain(names).collect());
        true
    }

    pub(super) fn note_mirrored(&mut self, mirrored: &Prefixes, clock: u64) {
        if self.mirrored != *mirrored {
            self.mirrored = mirrored.clone();
            self.mirrored_at = clock.max(self.mirrored_at.saturating_add(1));
        }
        // The hub may never confirm a topic that the edge does not follow by its name.
        let followed = self
            .unconfirmed
            .iter()
            .filter(|it| self.written.contains(it));
        self.set_unconfirmed(followed.cloned().collect());
    }

    fn set_unconfirmed(&mut self, names: Vec<Bytes>) {
        let all = names.into_iter();
        let mut bytes = 0;
        let fitting = all
            .filter(|it| !self.mirrored.covers(it))
            .take_while(|name| {
                bytes += name.len();
                bytes <= MAX_UNCONFIRMED
            });
        self.unconfirmed = fitting.collect();
    }
}
