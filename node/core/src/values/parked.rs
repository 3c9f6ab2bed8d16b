//! Copies that this node has handed off, but must keep on its disk: see `Mesh::parks`.
//!
//! Their owners tell which entries are finished. Like any copy, they are offered again when the
//! members change.

use std::collections::BTreeMap;

use super::Kept;
use super::log::Log;
use crate::mesh::{Instance, Time};
use crate::wire::PartitionSet;
use crate::wire::values::{Contents, FinishedIds, Message};

/// How often owners are asked for their finished ids. It must be much less than the week for which
/// they remember these.
const ASK_EVERY: Time = Time::from_secs(60);

/// Owners report only ids that have not changed for this long. The answer lacks the values that
/// have replaced them, so a topic would be empty if such a value were then lost.
const SETTLED: Time = Time::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct Parked {
    pub(super) partitions: PartitionSet,
    /// An owner has asked for it. Its view of the members can be ahead of this node's.
    pub(super) is_required: bool,
    ask_at: Time,
}

/// The operations of the last values on parked copies.
pub(super) struct Parking<'a>(pub(super) &'a mut Kept);

impl Parking<'_> {
    pub(super) fn parks(&self) -> bool {
        self.0.parked.is_required || self.0.context.mesh.parks()
    }

    /// An owner has confirmed the copy of a partition. Its values stay, but its log ends.
    pub(super) fn park(&mut self, partition: u16) {
        if let Some(log) = self.0.logs.get_mut(&partition) {
            *log = Log::empty(log.owner, log.term);
        }
        self.0.offers.cancel(partition);
        self.0.parked.partitions.insert(partition);
    }

    /// Offers the parked copies if they may be erased by now, or else asks what is finished.
    pub(super) fn check_parked(&mut self) {
        let now = self.0.context.now;
        if self.0.parked.partitions.is_empty() {
            return;
        }
        if !self.parks() {
            let parked = std::mem::take(&mut self.0.parked.partitions);
            return parked.iter().for_each(|it| self.0.offers.check_at(it, now));
        }
        if now < self.0.parked.ask_at {
            return;
        }
        self.0.parked.ask_at = now + ASK_EVERY;
        let mut owners: BTreeMap<Instance, PartitionSet> = BTreeMap::new();
        for partition in self.0.parked.partitions.iter() {
            if let Some(owner) = self.0.context.heir_of(partition) {
                owners.entry(owner).or_default().insert(partition);
            }
        }
        for (owner, partitions) in owners {
            self.0.context.send(owner, Message::AskFinished(partitions));
        }
    }

    /// A node with parked copies asks what is finished.
    pub(super) fn tell_finished(&mut self, to: Instance, partitions: &PartitionSet) {
        for partition in partitions.and(&self.0.readable()).iter() {
            let mut ids = self.0.values.finished_of(partition, self.0.context.now);
            ids.retain(|it| Time::from_millis(it.age_ms) >= SETTLED);
            if !ids.is_empty() {
                self.0
                    .context
                    .send(to, Message::FinishedIds(partition, ids));
            }
        }
    }

    pub(super) fn handle_finished_ids(&mut self, partition: u16, finished: Vec<FinishedIds>) {
        if self.0.parked.partitions.contains(partition) {
            let contents = Contents {
                finished,
                ..Contents::default()
            };
            self.0.values.merge(partition, contents, self.0.context.now);
        }
    }
}
