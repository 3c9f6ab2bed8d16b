//! A worker's commands about tasks, relayed between the nodes that it is connected to.

use std::sync::Arc;

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::TaskId;
use crate::mesh::{ClientId, WorkerId};
use crate::settings::Scope;

/// A worker's command, relayed from the node that received it to the node that it concerns.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Relayed {
    /// The outcomes of tasks.
    Ended {
        /// The connection over which the worker reported the outcomes.
        at: WorkerId,
        /// The receiver's connection that probably has the tasks. The receiver passes on reports
        /// for tasks that it does not have. `None` if this message goes to all nodes.
        worker: Option<ClientId>,
        /// Each task with its reported outcome.
        tasks: Vec<(ReportedTask, Outcome)>,
    },
    /// Answers [`Relayed::Ended`]: the connection that got the tasks and the one that reported them
    /// belong to the same socket.
    Sibling {
        /// The connection over which the worker reported the tasks.
        client: ClientId,
        /// The connection to the sender of this answer.
        sibling: ClientId,
    },
    /// A worker stops working for a queue.
    Unwork {
        /// The worker's connection to the receiver of this message.
        worker: ClientId,
        /// The name of the queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Like [`Relayed::Ended`], from a restricted client.
    EndedWithin {
        /// The queues whose tasks the client may finish.
        scope: Arc<Scope>,
        /// The connection over which the worker reported the outcomes.
        at: WorkerId,
        /// The receiver's connection that probably has the tasks. `None` if this message goes to
        /// all nodes.
        worker: Option<ClientId>,
        /// Each task with its reported outcome.
        tasks: Vec<(ReportedTask, Outcome)>,
    },
}

/// A worker's report about a task.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Outcome {
    /// The worker has done the task.
    Done,
    /// The worker has failed the task, for this reason.
    Failed(#[bincode(with_serde)] Bytes),
    /// The worker has rejected the task, for this reason.
    Rejected(#[bincode(with_serde)] Bytes),
    /// The worker is still working on the task.
    Working,
    /// Like [`Outcome::Failed`], with a delay in milliseconds.
    Deferred(u64, #[bincode(with_serde)] Bytes),
}

/// A task id from a worker, with its redelivery mark. Another worker may have the task by now, with
/// another mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ReportedTask {
    /// The task.
    pub id: TaskId,
    /// The redelivery mark with which the worker has got the task.
    pub mark: u8,
}
