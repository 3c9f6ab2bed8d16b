//! The tasks that a replica had before its owner began to rebuild it.

use super::{QueueCopy, Store};
use crate::wire::queues::TaskId;

/// The tasks that a replica had before the owner reset it to send the whole queue again. Each reset
/// sets one store of tasks aside. Even a store from an interrupted transfer stays, because it has
/// committed tasks.
///
/// **Invariant:** no store is empty, and a task is removed from here when the owner sends it again.
/// So a replica has each task once.
#[derive(Debug, Default)]
pub(in crate::queues) struct Former(Vec<Store>);

impl Former {
    pub(in crate::queues) fn stores(&self) -> &[Store] {
        &self.0
    }

    /// Takes all tasks out of a replica's `copy` and sets them aside, because the owner begins to
    /// send the whole queue again.
    pub(in crate::queues) fn take_from(&mut self, copy: &mut QueueCopy) {
        let store = std::mem::take(&mut copy.store);
        if store.len() > 0 {
            self.0.push(store);
        }
    }

    /// If a replica's `copy` has no tasks, gives it back the tasks that were last set aside at a
    /// reset of the replica. Returns whether any tasks were moved.
    pub(in crate::queues) fn restore_if_empty(&mut self, copy: &mut QueueCopy) -> bool {
        if copy.store.len() == 0
            && let Some(store) = self.0.pop()
        {
            copy.store = store;
            return true;
        }
        false
    }

    pub(in crate::queues) fn remove(&mut self, tasks: impl Iterator<Item = TaskId> + Clone) {
        self.0.retain_mut(|store| {
            for id in tasks.clone() {
                drop(store.remove(id));
            }
            store.len() > 0
        });
    }

    pub(in crate::queues) fn clear_held(&mut self) {
        self.0.iter_mut().for_each(Store::clear_held);
    }
}
