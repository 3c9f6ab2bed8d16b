//! Acked pushes: the pusher is notified when its task is committed. It may push the task again with
//! the same id, through any node, and the owner keeps one of them (`deduplication`).

use bytes::Bytes;
use smallvec::SmallVec;

use crate::mesh::{ClientId, Time};
use crate::output::PushId;

/// A task that is not committed by then is reported as late. It may still be committed.
pub(super) const TIMEOUT: Time = Time::from_secs(30);

/// A task whose pusher wants an ack.
#[derive(Debug)]
pub(crate) struct AckedPush {
    pub(crate) id: PushId,
    /// A hash of the pusher and its id.
    pub(crate) key: u128,
    pub(crate) queue: Bytes,
    pub(crate) delay: Time,
    pub(crate) body: Bytes,
    /// Set for the task of an edge: see `AckedTask::OF_EDGE`. It waits without a time limit.
    pub(crate) previous: Option<u64>,
}

/// What the pusher's node keeps with such a task.
#[derive(Debug)]
pub(super) struct Acked {
    /// The connections that wait for its ack. A resend may come over another one.
    pub(super) waiters: SmallVec<[Waiter; 1]>,
    pub(super) key: u128,
    pub(super) due_at: Time,
    pub(super) previous: Option<u64>,
}

/// A client that waits for an ack.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) client: ClientId,
    pub(super) id: PushId,
    pub(super) since: Time,
}
