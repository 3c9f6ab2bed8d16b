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
        /// The connection over which the worker reported them.
        at: WorkerId,
        /// The connection over which the tasks were probably given. Its node relays tasks that it
        /// has not given. Without a connection, this message goes to all nodes.
        worker: Option<ClientId>,
        /// The tasks.
        tasks: Vec<(ReportedTask, Outcome)>,
    },
    /// The answer to [`Relayed::Ended`]: both connections belong to one socket.
    Sibling {
        /// The connection over which the worker reported the tasks.
        client: ClientId,
        /// The connection to the sender of this answer.
        sibling: ClientId,
    },
    /// A worker stops working for a queue.
    Unwork {
        /// Its connection to the receiver of this message.
        worker: ClientId,
        /// The queue.
        #[bincode(with_serde)]
        queue: Bytes,
    },
    /// Like [`Relayed::Ended`], from a restricted client.
    EndedWithin {
        /// The queues whose tasks it may finish.
        scope: Arc<Scope>,
        /// As there.
        at: WorkerId,
        /// As there.
        worker: Option<ClientId>,
        /// As there.
        tasks: Vec<(ReportedTask, Outcome)>,
    },
}

/// What a worker reports about a task.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Outcome {
    /// The worker has done it.
    Done,
    /// The worker has failed it, for this reason.
    Failed(#[bincode(with_serde)] Bytes),
    /// The worker has rejected it, for this reason.
    Rejected(#[bincode(with_serde)] Bytes),
    /// The worker is still working on it.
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
    /// The mark that follows the id.
    pub mark: u8,
}
