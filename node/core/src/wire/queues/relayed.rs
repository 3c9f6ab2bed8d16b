//! The messages in which nodes forward a worker's commands about tasks. A worker that is connected
//! to several nodes may send a command to another node than the one that gave it the task.

use std::sync::Arc;

use bincode::{Decode, Encode};
use bytes::Bytes;

use super::TaskId;
use crate::mesh::{ClientId, WorkerId};
use crate::settings::Scope;

/// A worker's command that one node forwards to another. A worker that is connected to several
/// nodes may send a command to another node than the one that gave it the task.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Relayed {
    /// Forwards a worker's reports on tasks that it got over another of its connections.
    Ended {
        /// The connection over which the worker reported the outcomes.
        at: WorkerId,
        /// The connection at the receiving node over which the worker probably got the tasks. If no
        /// client there has a task, that node forwards the report to the other nodes. `None` if
        /// this message already goes to all nodes.
        worker: Option<ClientId>,
        /// Each task with its reported outcome.
        tasks: Vec<(ReportedTask, Outcome)>,
    },
    /// Answers [`Relayed::Ended`]: the connection that got the tasks and the one that reported them
    /// belong to the same socket.
    Sibling {
        /// The connection over which the worker reported the tasks.
        client: ClientId,
        /// The same worker's connection to the node that sends this message.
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
    /// Forwards the reports of a restricted client on its tasks. Unlike [`Relayed::Ended`], it
    /// includes the client's rights, which the receiving node must check.
    EndedWithin {
        /// The queues whose tasks the client may finish.
        scope: Arc<Scope>,
        /// The connection over which the worker reported the outcomes.
        at: WorkerId,
        /// The connection at the receiving node over which the worker probably got the tasks.
        /// `None` if this message goes to all nodes.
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
    /// The worker says that the task can never be done, for this reason. The task is to become a
    /// dead letter without further attempts.
    Rejected(#[bincode(with_serde)] Bytes),
    /// The worker is still working on the task.
    Working,
    /// The worker has failed the task, and asks for a retry after this many milliseconds. The
    /// second field is the reason for the failure.
    Deferred(u64, #[bincode(with_serde)] Bytes),
}

/// A task as a worker names it in a report: its id, and the redelivery mark with which the worker
/// got it. The mark tells this delivery apart from a later one to another worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ReportedTask {
    /// The task.
    pub id: TaskId,
    /// The redelivery mark with which the worker got the task: 0 for a first delivery, and higher
    /// for redeliveries.
    pub mark: u8,
}
