//! The tasks that a replica had before its owner began to rebuild it.

use super::{QueueCopy, Store};
use crate::wire::queues::TaskId;

/// The earlier tasks of a replica: one store for each time that the owner has reset it. Even an
/// incomplete store stays, because it has committed tasks.
///
/// **Invariant:** no store is empty, and a task leaves when the owner sends it again. So a replica
/// has each task once.
#[derive(Debug, Default)]
pub(in crate::queues) struct Former(Vec<Store>);

impl Former {
    pub(in crate::queues) fn stores(&self) -> &[Store] {
        &self.0
    }

    /// Moves all tasks of a replica's copy here, because the owner resets the replica.
    pub(in crate::queues) fn take_from(&mut self, copy: &mut QueueCopy) {
        self.0
            .extend(Some(std::mem::take(&mut copy.store)).filter(|it| it.len() > 0));
    }

    /// Moves the latest of the former stores into `copy`, if the copy has no tasks. Returns whether
    /// a store was moved.
    pub(in crate::queues) fn refill(&mut self, copy: &mut QueueCopy) -> bool {
        let store = self.0.pop_if(|_| copy.store.len() == 0);
        store.map(|it| copy.store = it).is_some()
    }

    pub(in crate::queues) fn remove(&mut self, tasks: impl Iterator<Item = TaskId> + Clone) {
        self.0.retain_mut(|store| {
            tasks.clone().for_each(|id| drop(store.remove(id)));
            store.len() > 0
        });
    }

    pub(in crate::queues) fn clear_held(&mut self) {
        self.0.iter_mut().for_each(Store::clear_held);
    }
}
