//! Remembers the queue and the `time-limit` of each job, one run of a task at a worker, that the
//! owner has stopped waiting for.
//!
//! A worker that was cut off may still report on such a job after the task has left its queue. The
//! report has only the task's id, so the owner could not otherwise tell that the job has exceeded
//! its limit.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::mesh::Time;
use crate::wire::queues::ReportedTask;

const MAX_JOBS: usize = 1000;

/// The jobs (runs of a task at a worker) that have a `time-limit` and may still be running,
/// although the queue's owner has stopped waiting for their outcome. The oldest comes first.
///
/// **Invariant:** only the last [`MAX_JOBS`] jobs are remembered.
#[derive(Debug, Default)]
pub(in crate::queues) struct AbandonedJobs(VecDeque<AbandonedJob>);

#[derive(Debug)]
struct AbandonedJob {
    task: ReportedTask,
    queue: Bytes,
    /// The time at which the worker's run of the task exceeds the queue's `time-limit`.
    deadline: Time,
}

impl AbandonedJobs {
    pub(in crate::queues) fn add(&mut self, task: ReportedTask, queue: Bytes, deadline: Time) {
        if self.0.len() >= MAX_JOBS {
            self.0.pop_front();
        }
        self.0.push_back(AbandonedJob {
            task,
            queue,
            deadline,
        });
    }

    pub(in crate::queues) fn overdue(
        &self,
        now: Time,
    ) -> impl Iterator<Item = (ReportedTask, &Bytes)> {
        self.0
            .iter()
            .filter(move |it| it.deadline <= now)
            .map(|it| (it.task, &it.queue))
    }
}
