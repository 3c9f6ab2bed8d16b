//! When a former owner hands off a queue to this node, acks each piece once it is replicated and
//! synced.

use std::collections::VecDeque;

use bytes::Bytes;

use super::operations::is_waiting;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::queues::context::Context;
use crate::queues::copy::{State, Store};
use crate::queues::sequences::{ChangeSeq, PieceSeq};
use crate::queues::timers::{HANDOFF_RETURN_DELAY, HANDOFF_STALLED_AFTER};
use crate::wire::queues::{Message, TaskId};

/// The pieces of a queue that former owners have handed off to this node, and that it has yet to
/// ack.
///
/// **Invariant:** pieces are acked in their order, and only when this node's disk and the queue's
/// replica have them, because the sender then forgets their tasks.
#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// Unacked pieces of hand-offs to this node, in order.
    unacked: VecDeque<UnackedPiece>,
    /// When the first message of a group arrived although this node did not own the group.
    early_at: Option<Time>,
    /// Whether the owner has stated since then that it has the same ring as this node.
    has_same_ring: bool,
}

/// A piece of another node's hand-off, which is merged but not acked yet.
#[derive(Debug)]
struct UnackedPiece {
    from: Instance,
    seq: PieceSeq,
    at: Time,
    /// Whether the piece's sender has stated, after sending it, that it has the same ring as this
    /// node.
    has_same_ring: bool,
    tasks: Vec<TaskId>,
    /// The number of the queue's change that replicates the piece's tasks. The piece is acked when
    /// the replica and the disk have that change.
    change: ChangeSeq,
}

impl Arrival {
    pub(super) fn has_unacked(&self) -> bool {
        !self.unacked.is_empty()
    }

    /// The sender of the oldest unacked piece, and the change for which its ack waits.
    pub(super) fn first_unacked(&self) -> Option<(Instance, ChangeSeq)> {
        self.unacked.front().map(|it| (it.from, it.change))
    }

    /// The tasks in the pieces of hand-offs that this node has received, but not acked yet.
    pub(super) fn tasks(&self) -> impl Iterator<Item = TaskId> {
        self.unacked.iter().flat_map(|it| &it.tasks).copied()
    }

    /// Whether the queue's workers will soon run out of tasks, because its hand-off to this node
    /// has stalled. That is so if this node has been unable to ack pieces for a while, and workers
    /// have taken at least half the tasks of the last piece.
    pub(super) fn is_starving(&self, store: &Store, now: Time) -> bool {
        let (Some(first), Some(last)) = (self.unacked.front(), self.unacked.back()) else {
            return false;
        };
        let waiting = last.tasks.iter().filter(|id| {
            store
                .state(**id)
                .is_some_and(|it| is_waiting(it) || it == State::Dead)
        });
        now >= first.at + HANDOFF_STALLED_AFTER && waiting.count() <= last.tasks.len() / 2
    }

    /// Notes a message from a publisher's node whose ring may be newer than this node's. The owner
    /// in the older ring would get the group's queues one by one, and deliver them out of order.
    pub(super) fn note_early_message(&mut self, now: Time) {
        self.early_at.get_or_insert(now);
    }

    /// Whether this node may be about to learn that it owns the queue instead of `owner`. That is
    /// so if `owner` has just handed off a piece, or a group's message has just arrived, and
    /// `owner` has not stated since that their rings are equal.
    pub(super) fn may_be_behind(&self, owner: Instance, now: Time) -> bool {
        let pieces = self
            .unacked
            .iter()
            .filter(|it| it.from == owner && !it.has_same_ring);
        let early_at = self.early_at.filter(|_| !self.has_same_ring);
        pieces
            .map(|it| it.at)
            .chain(early_at)
            .any(|at| now < at + HANDOFF_RETURN_DELAY)
    }

    pub(super) fn note_same_ring(&mut self, node: Instance) {
        self.has_same_ring = self.early_at.is_some();
        for piece in &mut self.unacked {
            if piece.from == node {
                piece.has_same_ring = true;
            }
        }
    }

    /// Drops the pending acks for pieces from former owners, because this node has in turn handed
    /// the queue off, and forgets its tasks. The former owners resend their pieces to whichever
    /// node owns the queue by then.
    pub(super) fn abandon(&mut self) {
        self.unacked.clear();
    }

    /// Notes that a piece of a hand-off was merged, and must be acked to `from`. The ack waits
    /// until the replica and the disk have the queue's changes up to `change`.
    pub(super) fn note_piece(
        &mut self,
        from: Instance,
        seq: PieceSeq,
        tasks: Vec<TaskId>,
        change: ChangeSeq,
        now: Time,
    ) {
        self.unacked.push_back(UnackedPiece {
            from,
            seq,
            at: now,
            has_same_ring: false,
            tasks,
            change,
        });
    }

    /// Makes the pending acks for all pieces of hand-offs wait until the queue's new replica has
    /// `change`. With that change, the new replica has the pieces' tasks.
    pub(super) fn wait_for(&mut self, change: ChangeSeq) {
        self.unacked.iter_mut().for_each(|it| it.change = change);
    }

    /// Acks to the former owners those pieces of their hand-offs that are now safely stored.
    /// `acked` is the queue's last change that the replica and the disk have. `is_alone` says that
    /// the queue has no replica.
    pub(super) fn ack(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        acked: ChangeSeq,
        is_alone: bool,
    ) {
        invariant("only the owner acks a piece, and after its sync", || {
            context.owns(queue) && acked <= context.synced()
        });
        let is_due = |unacked: &UnackedPiece, context: &Context| {
            unacked.change <= acked && (!is_alone || context.mesh.may_ack_alone(unacked.from))
        };
        while self.unacked.front().is_some_and(|it| is_due(it, context))
            && let Some(UnackedPiece { from, seq, .. }) = self.unacked.pop_front()
        {
            if is_alone && context.mesh.must_park(from) {
                context.send(from, Message::Park);
            }
            let queue = queue.clone();
            context.send(from, Message::Moved { queue, seq: seq.0 });
        }
    }
}
