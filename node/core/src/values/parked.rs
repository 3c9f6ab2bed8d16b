//! Copies that this node has handed off, but must keep on its disk: see `Mesh::parks`.
//!
//! Their owners tell which entries are finished. Like any copy, they are offered again when the
//! members change.

use std::collections::BTreeMap;

use super::context::Context;
use super::store::Values;
use crate::mesh::{Instance, Time};
use crate::wire::PartitionSet;
use crate::wire::values::{Contents, FinishedIds, Message};

/// How often owners are asked for their finished ids. It must be much less than the week for which
/// they remember these.
const ASK_EVERY: Time = Time::from_secs(60);

/// Owners report only ids that have not changed for this long. The answer lacks the values that
/// have replaced them, so a topic would be empty if such a value were then lost.
const SETTLED: Time = Time::from_secs(600);

/// The partitions whose copies are parked.
///
/// Invariant: once an owner has required parking, it stays required until this node recovers from
/// a failure.
#[derive(Debug, Default)]
pub(super) struct Parked {
    partitions: PartitionSet,
    /// An owner has asked for it. Its view of the members can be ahead of this node's.
    is_required: bool,
    ask_at: Time,
}

impl Parked {
    pub(super) fn contains(&self, partition: u16) -> bool {
        self.partitions.contains(partition)
    }

    pub(super) fn set_required(&mut self, is_required: bool) {
        self.is_required = is_required;
    }

    fn is_needed(&self, context: &Context) -> bool {
        self.is_required || context.mesh.parks()
    }

    /// Parks a copy that its owner has confirmed. Returns `false` if it may be erased instead.
    pub(super) fn try_park(&mut self, context: &Context, partition: u16) -> bool {
        let is_needed = self.is_needed(context);
        if is_needed {
            self.partitions.insert(partition);
        }
        is_needed
    }

    pub(super) fn remove(&mut self, partition: u16) {
        self.partitions.remove(partition);
    }

    /// Releases all copies if they may be erased by now, and returns their partitions.
    pub(super) fn take_needless(&mut self, context: &Context) -> PartitionSet {
        match self.partitions.is_empty() || self.is_needed(context) {
            true => PartitionSet::default(),
            false => std::mem::take(&mut self.partitions),
        }
    }

    /// Asks the owners what is finished, if that is due.
    pub(super) fn ask_owners(&mut self, context: &mut Context) {
        if self.partitions.is_empty() || context.now < self.ask_at {
            return;
        }
        self.ask_at = context.now + ASK_EVERY;
        let mut owners: BTreeMap<Instance, PartitionSet> = BTreeMap::new();
        for partition in self.partitions.iter() {
            if let Some(owner) = context.heir_of(partition) {
                owners.entry(owner).or_default().insert(partition);
            }
        }
        for (owner, partitions) in owners {
            context.send(owner, Message::AskFinished(partitions));
        }
    }

    /// An owner has answered.
    pub(super) fn handle_finished(
        &self,
        values: &mut Values,
        partition: u16,
        finished: Vec<FinishedIds>,
        now: Time,
    ) {
        if self.contains(partition) {
            let contents = Contents {
                finished,
                ..Contents::default()
            };
            values.merge(partition, contents, now);
        }
    }
}

/// Tells a node with parked copies what is finished in these partitions.
pub(super) fn tell_finished(
    context: &mut Context,
    values: &Values,
    to: Instance,
    partitions: &PartitionSet,
) {
    for partition in partitions.iter() {
        let mut ids = values.finished_of(partition, context.now);
        ids.retain(|it| Time::from_millis(it.age_ms) >= SETTLED);
        if !ids.is_empty() {
            context.send(to, Message::FinishedIds(partition, ids));
        }
    }
}
