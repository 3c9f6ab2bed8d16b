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
    /// A hash of the pusher and its id.
    pub(crate) key: u128,
    pub(crate) queue: Bytes,
    pub(crate) delay: Time,
    /// For how long the task of an edge has been due.
    pub(crate) age: Time,
    pub(crate) body: Bytes,
    /// Set for the task of an edge: see `AckedTask::OF_EDGE`. It waits without a time limit.
    pub(crate) previous: Option<u64>,
    /// Whether its pusher wants the id of the task with the ack.
    pub(crate) is_tracked: bool,
}

/// What the pusher's node keeps with such a task.
#[derive(Debug)]
pub(super) struct Acked {
    /// The connections that wait for its ack. A resend may come over another one.
    pub(super) waiters: SmallVec<[Waiter; 1]>,
    pub(super) key: u128,
    pub(super) due_at: Time,
    /// Its age at `due_at`.
    pub(super) age: Time,
    pub(super) previous: Option<u64>,
}

impl Acked {
    /// Adds a client that has pushed the task again. Returns a waiter that this one replaces, and
    /// whether that one needs an answer of its own.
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
