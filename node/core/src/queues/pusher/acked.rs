//! Acked pushes: the pusher is notified when its task is committed. It may push the task again with
//! the same id, through any node, and the owner keeps one of them (`deduplication`).

use bytes::Bytes;
use smallvec::SmallVec;

use crate::mesh::{ClientId, Time};
use crate::output::PushId;

/// How many pushes with one key can wait for the same task. Further ones displace the oldest.
const MAX_WAITERS: usize = 1000;

/// A task whose pusher wants an ack.
#[derive(Debug)]
pub(crate) struct AckedPush {
    pub(crate) id: PushId,
    /// The idempotency key: a hash of the pusher's identity and of the id that it chose for this
    /// push.
    pub(crate) key: u128,
    pub(crate) queue: Bytes,
    pub(crate) delay: Time,
    /// For how long the task of an edge has been due.
    pub(crate) age: Time,
    pub(crate) body: Bytes,
    /// For a task from an edge, the number of the edge's previous task: see `AckedTask::OF_EDGE`.
    /// Such a push never times out.
    pub(crate) previous: Option<u64>,
    /// Whether the pusher wants the id of the task with the ack.
    pub(crate) is_tracked: bool,
}

/// The state that the pusher's node keeps for an acked push until the task is committed.
#[derive(Debug)]
pub(super) struct Acked {
    /// The connections that wait for the task's ack. A resend may come over another connection.
    pub(super) waiters: SmallVec<[Waiter; 1]>,
    pub(super) key: u128,
    pub(super) due_at: Time,
    /// The task's age at `due_at`. Only a task that has waited at an edge has an age.
    pub(super) age: Time,
    pub(super) previous: Option<u64>,
}

impl Acked {
    /// Adds a client that has pushed the task again. Returns the waiter that it displaces, if any,
    /// and whether that waiter needs an answer of its own.
    pub(super) fn add_waiter(&mut self, waiter: Waiter) -> Option<(Waiter, bool)> {
        let is_same = |it: &Waiter| it.client == waiter.client && it.id.id == waiter.id.id;
        let replaced = match self.waiters.iter().position(is_same) {
            Some(at) => Some((self.waiters.remove(at), false)),
            None => (self.waiters.len() >= MAX_WAITERS).then(|| (self.waiters.remove(0), true)),
        };
        self.waiters.push(waiter);
        replaced
    }
}

/// A client that waits for an ack.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) client: ClientId,
    pub(super) id: PushId,
    pub(super) since: Time,
    pub(super) is_tracked: bool,
}
