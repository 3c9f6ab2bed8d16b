//! Remembers the time limits of jobs that the owner no longer waits for. A worker that was cut off
//! may report such a job when its task is gone, and the id alone names neither queue nor limit.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::mesh::Time;
use crate::wire::queues::ReportedTask;

const MAX_JOBS: usize = 1000;

/// The jobs with a `time-limit` that the owner no longer waits for, oldest first.
///
/// **Invariant:** only the last [`MAX_JOBS`] jobs are remembered.
#[derive(Debug, Default)]
pub(in crate::queues) struct AbandonedJobs(VecDeque<AbandonedJob>);

#[derive(Debug)]
struct AbandonedJob {
    task: ReportedTask,
    queue: Bytes,
    /// When the job exceeds its `time-limit`.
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
        let overdue = self.0.iter().filter(move |it| it.deadline <= now);
        overdue.map(|it| (it.task, &it.queue))
    }
}
