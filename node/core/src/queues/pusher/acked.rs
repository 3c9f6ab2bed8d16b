//! Pushes that ask for an ack, which the client gets when its task is committed. The client may
//! repeat a push with the same id through any node, because the owner deduplicates the tasks.

use bytes::Bytes;
use smallvec::SmallVec;

use crate::mesh::{ClientId, Time};
use crate::output::PushId;

/// How many repeated pushes with one idempotency key can wait for the ack of the same task. Beyond
/// this, the oldest waiting push gets a timeout error.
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
    /// For a task that an edge forwards: how long it has already waited at the edge, not counting a
    /// delay that its pusher has asked for.
    pub(crate) age: Time,
    pub(crate) body: Bytes,
    /// Set only for a task that an edge forwards: the sequence number that the edge gave the task
    /// before it. A push from an edge never times out.
    pub(crate) previous: Option<u64>,
    /// Whether the pusher wants the id of the task with the ack.
    pub(crate) is_tracked: bool,
}

/// The state that the pusher's node keeps for an acked push until the task is committed.
#[derive(Debug)]
pub(super) struct Acked {
    /// The connections that wait for the task's ack. A resend may come over another connection.
    pub(super) waiters: SmallVec<Waiter, 1>,
    pub(super) key: u128,
    pub(super) due_at: Time,
    /// How long the task had already waited at an edge, as of `due_at`. It is zero for a task that
    /// is not from an edge.
    pub(super) age: Time,
    pub(super) previous: Option<u64>,
    /// The task takes the reserve for small pushes, beyond the node's hard limit.
    pub(super) is_reserved: bool,
}

impl Acked {
    /// Adds a client that has pushed the task again to those that wait for its ack. Returns the
    /// waiter that is removed for it, if any.
    pub(super) fn add_waiter(&mut self, waiter: Waiter) -> Option<RemovedWaiter> {
        let is_same = |it: &Waiter| it.client == waiter.client && it.id.id == waiter.id.id;
        let removed = match self.waiters.iter().position(is_same) {
            Some(at) => Some(RemovedWaiter::Superseded(self.waiters.remove(at))),
            None if self.waiters.len() >= MAX_WAITERS => {
                Some(RemovedWaiter::Evicted(self.waiters.remove(0)))
            }
            None => None,
        };
        self.waiters.push(waiter);
        removed
    }
}

/// A waiter that has made way for a repeated push.
pub(super) enum RemovedWaiter {
    /// The same client's earlier try, which needs no answer.
    Superseded(Waiter),
    /// The oldest waiter of a full list, which must get an error.
    Evicted(Waiter),
}

/// A client that waits for the ack of a task that it has pushed.
#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) client: ClientId,
    pub(super) id: PushId,
    pub(super) since: Time,
    pub(super) is_tracked: bool,
}
