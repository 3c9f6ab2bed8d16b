//! Updates to spread: the ids of changed records, each of which is sent a limited number of times.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::id::NodeId;

/// The ids of changed records, those that were sent least often first. There is at most one for
/// each record of the table.
///
/// A packet from a member with the same table counts like sending every update once more. So
/// updates that have reached all members end soon, and the start of a large mesh does not send each
/// record of each member many times.
#[derive(Debug, Default)]
pub(crate) struct Rumors {
    /// How often an update was sent, minus the value of `matching_digests` when it was new.
    order: BTreeSet<(i64, NodeId)>,
    sent: BTreeMap<NodeId, i64>,
    /// Number of packets from members with the same table.
    matching_digests: i64,
}

impl Rumors {
    /// The record of `id` has changed, so it must be sent again.
    pub(crate) fn add(&mut self, id: NodeId) {
        self.remove(id);
        self.sent.insert(id, -self.matching_digests);
        self.order.insert((-self.matching_digests, id));
    }

    /// A packet has arrived from a member with the same table.
    pub(crate) fn note_matching_digest(&mut self, limit: u32) {
        if self.order.is_empty() {
            return;
        }
        self.matching_digests += 1;
        while let Some(&(sent, id)) = self.order.last()
            && sent + self.matching_digests >= i64::from(limit)
        {
            self.remove(id);
        }
    }

    pub(crate) fn remove(&mut self, id: NodeId) {
        if let Some(sent) = self.sent.remove(&id) {
            self.order.remove(&(sent, id));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(crate) fn is_waiting(&self, id: NodeId) -> bool {
        self.sent.contains_key(&id)
    }

    /// Ids in the order in which they should be sent.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.order.iter().map(|&(_, id)| id)
    }

    /// The record of `id` was sent once more. After `limit` times, it is removed.
    pub(crate) fn note_sent(&mut self, id: NodeId, limit: u32) {
        let Some(sent) = self.sent.get(&id).copied() else {
            return;
        };
        self.remove(id);
        if sent + 1 + self.matching_digests < i64::from(limit) {
            self.sent.insert(id, sent + 1);
            self.order.insert((sent + 1, id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_sent_update_comes_first_and_old_updates_expire() {
        let [a, b] = [NodeId([1; 16]), NodeId([2; 16])];
        let mut rumors = Rumors::default();
        rumors.add(a);
        rumors.note_sent(a, 2);
        rumors.add(b);
        assert!(rumors.waiting().eq([b, a]));
        rumors.note_sent(a, 2);
        assert!(rumors.waiting().eq([b]));
        rumors.add(a);
        assert!(rumors.waiting().eq([a, b]));
    }

    #[test]
    fn a_matching_digest_counts_as_a_transmission() {
        let [a, b] = [NodeId([1; 16]), NodeId([2; 16])];
        let mut rumors = Rumors::default();
        rumors.add(a);
        rumors.note_matching_digest(3);
        rumors.add(b);
        rumors.note_sent(a, 3);
        assert!(rumors.waiting().eq([b, a]));
        rumors.note_matching_digest(3);
        assert!(rumors.waiting().eq([b]));
        rumors.note_sent(b, 3);
        rumors.note_matching_digest(3);
        assert!(rumors.is_empty());
    }
}
