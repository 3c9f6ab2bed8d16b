//! Tells the tasks that have waited for a new worker from those that were pushed after it came.

use super::Workers;
use crate::mesh::{ClientId, Time};
use crate::wire::queues::{Carried, TaskId};

#[derive(Debug, Default)]
pub(super) struct Starting {
    /// When the worker first registered.
    since: Option<Time>,
    /// The last task that the worker has got from the backlog that existed when it registered.
    last_old: Option<TaskId>,
}

impl Starting {
    pub(super) fn note_registered(&mut self, now: Time) {
        self.since.get_or_insert(now);
    }
}

impl Workers {
    /// Notes tasks for a worker. Without an age, as from an owner of 0.2.2, they count as old.
    pub(in crate::queues) fn note_age(
        &mut self,
        client: ClientId,
        tasks: &[Carried],
        age_ms: Option<u64>,
        now: Time,
    ) {
        let pushed_at = age_ms.and_then(|it| now.checked_sub(Time::from_millis(it)));
        if let Some(worker) = self.clients.get_mut(&client)
            && pushed_at < worker.starting.since
        {
            worker.starting.last_old = tasks.last().map(|it| it.id);
        }
    }

    /// Whether a worker has tasks, and all were pushed after it came.
    pub(crate) fn has_only_new_tasks(&self, client: ClientId) -> bool {
        self.clients.get(&client).is_some_and(|worker| {
            let last_old = worker.starting.last_old;
            worker.busy() > 0 && last_old.is_none_or(|id| worker.queue_of(id).is_none())
        })
    }
}
