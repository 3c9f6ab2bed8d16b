//! Workers' reports of failures that have not reached a queue's owner, because it has gone.

use std::collections::HashSet;

use bytes::Bytes;

use crate::wire::queues::{Job, Message, TaskId};

/// The reports that wait for the next owners of their queues. Without them, a rejected or
/// postponed task would be redelivered at once.
///
/// **Invariant:** each change of the mesh takes all reports, so they wait only for the next ring.
#[derive(Debug, Default)]
pub(in crate::queues) struct Stranded {
    reports: Vec<(Bytes, Message)>,
    failed: HashSet<TaskId>,
}

impl Stranded {
    /// Keeps a message for a node that has gone, if it is part of a worker's report of a failure.
    pub(in crate::queues) fn keep_if_failure(&mut self, message: &Message) {
        let queue = match message {
            Message::Failed {
                queue, tasks, why, ..
            } if why.is_reported() => {
                self.failed.extend(tasks);
                queue
            }
            // This message precedes a job's failure, and shows that the job is this worker's.
            Message::Job(Job::Holding { queue, .. }) => queue,
            _ => return,
        };
        self.reports.push((queue.clone(), message.clone()));
    }

    /// Takes the reports in their order, each with its queue.
    pub(in crate::queues) fn take(&mut self) -> Vec<(Bytes, Message)> {
        let mut taken = std::mem::take(self);
        taken.reports.retain_mut(|(_, message)| match message {
            // The other jobs may have lost their worker since. If not, it registers them anew.
            Message::Job(Job::Holding { tasks, .. }) => {
                tasks.retain(|task| taken.failed.contains(&task.id));
                !tasks.is_empty()
            }
            _ => true,
        });
        taken.reports
    }
}
