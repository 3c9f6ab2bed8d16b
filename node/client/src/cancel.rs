//! Cancels tasks.

use crate::requests::Question;
use crate::{Client, Result};

/// The answer to [`Client::cancel`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Cancellation {
    /// In time: no worker has had the task, and none will get it.
    Cancelled,
    /// The task gets no further attempt. But a worker may have had it, and may still run it.
    Removed,
    /// Too late: the task is in flight. If it fails, it is redelivered.
    Running,
    /// Too late: the task is a dead letter, and stays one.
    Dead,
    /// The task was done or removed before.
    Finished,
    /// The queue does not know this id.
    Unknown,
}

impl Cancellation {
    /// Whether the task has not run, and never will.
    pub fn is_in_time(self) -> bool {
        self == Self::Cancelled
    }
}

impl Client {
    /// Cancels a waiting or delayed task, by its id from [`Self::push_tracked`] or from a worker.
    pub async fn cancel(
        &self,
        queue: impl AsRef<[u8]>,
        task_id: impl AsRef<[u8]>,
    ) -> Result<Cancellation> {
        let rest = (queue.as_ref(), task_id.as_ref());
        let question = Question::with_id("$zmesh.cancel", self.session.new_id(), rest);
        let question = question.needing("a cancellation");
        Ok(match self.send_acked(question).await?.at(2) {
            b"cancelled" => Cancellation::Cancelled,
            b"removed" => Cancellation::Removed,
            b"running" => Cancellation::Running,
            b"dead" => Cancellation::Dead,
            b"finished" => Cancellation::Finished,
            _ => Cancellation::Unknown,
        })
    }
}
