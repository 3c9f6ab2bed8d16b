//! Chooses the worker for a task that other workers have failed.

use super::worker_pool::{Load, Worker, WorkerPool};
use crate::mesh::{Time, WorkerId};
use crate::queues::copy::{Store, Task};

/// How many of the tasks that await a retry are normally examined to find one that a free worker
/// may get. A task avoids the workers at which it has failed.
pub(super) const MAX_EXAMINED: usize = 64;

/// How many of the tasks that await a retry are examined at most, if none of the first
/// [`MAX_EXAMINED`] suits a free worker.
pub(super) const MAX_SEARCHED: usize = 4096;

/// How well a worker suits the retry of a failed task. The worker with the lowest value suits it
/// best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Fit {
    has_tried: bool,
    /// The worker is a risk for this retry: it fails tasks that other workers can do, or this is
    /// the task's last attempt and the worker is not known to be healthy.
    is_doubtful: bool,
}

/// Chooses the worker for the retry of one task. It prefers healthy workers that have not failed
/// the task yet.
///
/// **Invariant:** if the preferred workers are busy, the task waits for them. But it never waits
/// for a worker that seems stuck.
#[derive(Debug)]
pub(super) struct Retry<'a> {
    tried: &'a [WorkerId],
    /// When the task first failed, if it has only one attempt left. A worker that has registered
    /// since then, and has done no task yet, is avoided for that attempt.
    last_attempt_since: Option<Time>,
    /// How well the best worker suits the task, among all workers that are not hung.
    best: Option<Fit>,
    only: Option<WorkerId>,
}

impl<'a> Retry<'a> {
    /// Prepares the choice of a worker for `task`. `attempts` is the queue's limit of attempts.
    pub(super) fn new(store: &Store, task: &'a Task, workers: &WorkerPool, attempts: u8) -> Self {
        let is_last = task.attempt.failures() + 1 >= attempts;
        let mut retry = Self {
            tried: task.tried_by(),
            last_attempt_since: task.tried.as_ref().filter(|_| is_last).map(|it| it.since),
            best: None,
            only: None,
        };
        if task.tried.is_none() {
            return retry;
        }

        for (worker_id, worker) in workers.iter() {
            let fit = retry.fit(worker_id, worker);
            if retry.best.is_none_or(|best| fit < best) && !worker.is_hung(*worker_id, store) {
                retry.best = Some(fit);
            }
            if retry.best == Some(Fit::default()) {
                break;
            }
        }

        retry
    }

    /// Restricts the choice to the worker `only`, if that is set.
    pub(super) fn only_at(self, only: Option<WorkerId>) -> Self {
        Self { only, ..self }
    }

    /// Chooses the free worker that gets the task now, or `None` if the task must wait. Among
    /// workers that have all failed the task, it prefers the worker that did so longest ago.
    pub(super) fn choose_worker(&self, workers: &WorkerPool, load: Load) -> Option<WorkerId> {
        let mut chosen = None;
        for (id, worker) in workers.free() {
            let tried_index = self.tried.iter().position(|it| *it == id);
            let rank = (worker.is_late(), self.fit(&id, worker), tried_index);
            let is_better = chosen.is_none_or(|(best, _)| rank < best);
            if is_better && self.allows(&id, worker) && worker.takes(load) {
                chosen = Some((rank, id));
                if rank == Default::default() {
                    break;
                }
            }
        }
        chosen.map(|(_, worker_id)| worker_id)
    }

    /// Whether some free worker must not get this task, and so could take a later task instead.
    pub(super) fn excludes_free_worker(&self, workers: &WorkerPool) -> bool {
        workers.free().any(|(id, it)| !self.allows(&id, it))
    }

    /// Stops deliveries to one worker until it is idle, so that a task suspected of crashing
    /// workers can run alone. With a backlog, no worker would become idle by itself.
    pub(super) fn drain_one(&self, workers: &mut WorkerPool) {
        let best = workers
            .iter()
            .filter(|(id, it)| self.allows(id, it))
            .filter(|(_, it)| !it.is_late())
            .min_by_key(|(_, it)| (!it.is_for_suspects(), it.busy()));
        if let Some(worker_id) = best.map(|(id, _)| *id) {
            workers.drain(&worker_id);
        }
    }

    fn allows(&self, worker_id: &WorkerId, worker: &Worker) -> bool {
        self.only.is_none_or(|it| it == *worker_id)
            && self.best.is_none_or(|it| self.fit(worker_id, worker) <= it)
    }

    fn fit(&self, worker_id: &WorkerId, worker: &Worker) -> Fit {
        let record = &worker.record;
        let may_be_broken = self
            .last_attempt_since
            .is_some_and(|it| !record.is_trusted(it));
        Fit {
            has_tried: self.tried.contains(worker_id),
            // Avoid a broken worker (one that fails tasks that others can do) only for tasks that
            // have failed before. It still gets new tasks, because only a success can show that it
            // works again.
            is_doubtful: may_be_broken || record.is_broken() && !self.tried.is_empty(),
        }
    }
}
