//! Marks in the records of members that have gone: their data is safe, or they are forgotten.
//!
//! A mark changes neither incarnation nor state, so a member that returns replaces it like any
//! other report of its death.

use alloc::vec;
use core::time::Duration;

use super::Gossip;
use crate::id::NodeId;
use crate::member::Member;

/// The entry of [`Member::fields`]. It is the last one, so a marked record wins every merge with
/// the same record, also at nodes that do not know marks.
const FIELD: u16 = u16::MAX;

/// A later mark replaces an earlier one.
#[derive(Clone, Copy, Debug)]
enum Mark {
    Replaced = 1,
    Forgotten = 2,
}

impl Member {
    /// Whether it has gone, and a node has seen that the mesh lacks none of its data.
    pub fn is_replaced(&self) -> bool {
        self.has_mark(Mark::Replaced)
    }

    /// Whether it has gone, and an operator has removed it.
    pub fn is_forgotten(&self) -> bool {
        self.has_mark(Mark::Forgotten)
    }

    fn has_mark(&self, mark: Mark) -> bool {
        let found = self.fields.get(&FIELD).and_then(|it| it.first());
        !self.is_live() && found.is_some_and(|it| *it >= mark as u8)
    }
}

impl Gossip {
    /// Tells all members, also later ones, that the mesh lacks no data of this dead process.
    pub fn mark_replaced(&mut self, nonce: u64, now: Duration) {
        self.advance_clock(now);
        let table = &self.context.table;
        let found = table
            .dead()
            .iter()
            .filter_map(|id| table.get(*id))
            .find(|it| it.member.nonce == nonce);
        if let Some(record) = found.map(|it| it.aged(self.context.now)) {
            self.mark(record, Mark::Replaced);
        }
    }

    /// Removes a member from the lists of all nodes, unless it is alive. It can still return.
    pub fn forget(&mut self, name: &str, now: Duration) {
        self.advance_clock(now);
        let id = NodeId::new(&self.context.cluster, name);
        self.recall.forget(id);
        if let Some(mut record) = self.member(id).cloned() {
            // Nodes that are away must get it for as long as any new tombstone.
            record.age = Duration::ZERO;
            self.mark(record, Mark::Forgotten);
        }
    }

    /// The records that [`Gossip::members`] leaves out, sorted by id.
    pub fn forgotten(&self) -> impl Iterator<Item = &Member> {
        let members = self.context.table.entries().map(|entry| &entry.member);
        members.filter(|it| it.is_forgotten())
    }

    fn mark(&mut self, mut record: Member, mark: Mark) {
        if record.is_live() || record.id == self.context.id || record.has_mark(mark) {
            return;
        }
        record.fields.insert(FIELD, vec![mark as u8]);
        if record.check().is_ok() {
            self.learn(record);
        }
    }
}
