//! Sorts the tasks that were read from a disk into queue order, so that a starting node can load
//! them a few at a time.

use super::{QueueRows, Rows, TaskRow};

impl Rows {
    /// Sorts each queue's stored tasks into queue order. That takes long if there are many, so the
    /// driver calls this before the node starts.
    pub fn put_in_order(&mut self) {
        self.queues.values_mut().for_each(QueueRows::put_in_order);
    }
}

impl QueueRows {
    fn put_in_order(&mut self) {
        if !self.is_in_order {
            self.is_in_order = true;
            self.tasks = self.take_tasks().map(|(id, row)| (id, Some(row))).collect();
            self.tasks.reverse();
        }
    }

    /// Takes up to `most` tasks from the front of the queue.
    pub(crate) fn take_next(
        &mut self,
        most: usize,
    ) -> impl Iterator<Item = ((u64, u64), TaskRow)> + use<> {
        self.put_in_order();
        let next = self.tasks.split_off(self.tasks.len().saturating_sub(most));
        if self.tasks.len() < self.tasks.capacity() / 2 {
            self.tasks.shrink_to_fit();
        }
        next.into_iter()
            .rev()
            .filter_map(|(id, row)| Some((id, row?)))
    }
}
