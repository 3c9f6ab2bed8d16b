//! Acked pushes: the pusher is notified when its task is committed. It may push the task again with
//! the same id, through any node, and the owner keeps one of them (`deduplication`).

use bytes::Bytes;
use smallvec::SmallVec;

use crate::mesh::{ClientId, Time};
use crate::output::PushId;
use crate::queues::Queues;

/// A task that is not committed by then is reported as late. It may still be committed.
pub(in crate::queues) const TIMEOUT: Time = Time::from_secs(30);

/// A task whose pusher wants an ack.
#[derive(Debug)]
pub(crate) struct AckedPush {
    pub(crate) id: PushId,
    /// A hash of the pusher and its id.
    pub(crate) key: u128,
    pub(crate) queue: Bytes,
    pub(crate) delay: Time,
    pub(crate) body: Bytes,
}

/// What the pusher's node keeps with such a task.
#[derive(Debug)]
pub(in crate::queues) struct Acked {
    /// The connections that wait for its ack. A resend may come over another one.
    pub(in crate::queues) waiters: SmallVec<[Waiter; 1]>,
    pub(in crate::queues) key: u128,
    pub(in crate::queues) due_at: Time,
}

/// A client that waits for an ack.
#[derive(Debug)]
pub(in crate::queues) struct Waiter {
    pub(in crate::queues) client: ClientId,
    pub(in crate::queues) id: PushId,
    pub(in crate::queues) since: Time,
}

impl Queues {
    /// A client has sent acked pushes.
    pub(crate) fn handle_acked_pushes(&mut self, client: ClientId, all: Vec<AckedPush>, now: Time) {
        if all.is_empty() {
            return;
        }
        self.enter(now);
        self.pushes.handle_acked(&mut self.context, client, all);
        self.dispatch_local();
    }

    /// Whether a client waits for the ack of a push.
    pub(crate) fn is_awaited_by(&self, client: ClientId) -> bool {
        self.pushes.is_awaited_by(client)
    }
}
