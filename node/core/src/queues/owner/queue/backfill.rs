//! A backfill sends a replica the existing tasks of a queue that it lacks. The pieces of the
//! backfill are interleaved with the queue's new changes, and a window limits how many of their
//! bytes are unacked.

use std::collections::VecDeque;

use crate::copies::Amount;
use crate::queues::context::{Context, Permit};
use crate::queues::copy::{Reader, Task};
use crate::queues::sequences::ChangeSeq;

/// Tracks the transfer of a queue's existing tasks to a replica that lacks them.
///
/// **Invariant:** each task of the queue was either sent to the replica, or is still ahead of the
/// cursor `reader`.
#[derive(Debug, Default)]
pub(super) struct Backfill {
    /// Reads the pieces that the replica still lacks. `None` when all pieces are sent.
    pub(super) reader: Option<Reader>,
    unacked: VecDeque<UnackedPiece>,
    /// The number and bytes of all tasks that this backfill must bring to the replica. `acked` is
    /// the part that the replica has acked.
    total: Amount,
    acked: Amount,
}

#[derive(Debug)]
struct UnackedPiece {
    change: ChangeSeq,
    amount: Amount,
    permit: Permit,
}

impl Backfill {
    pub(super) fn lacks(&self, task: &Task) -> bool {
        self.reader.as_ref().is_some_and(|it| it.will_read(task))
    }

    pub(super) fn is_over(&self) -> bool {
        self.reader.is_none() && self.unacked.is_empty()
    }

    /// Adds `amount` to the total of the tasks that this backfill must bring to the replica.
    pub(super) fn add(&mut self, amount: Amount) {
        self.total = self.total + amount;
    }

    /// Estimates the number and bytes of the backfill's tasks that the replica has not acked yet.
    /// Unless the backfill never had tasks, the number is at least 1, so that it does not look
    /// complete too early.
    pub(super) fn left(&self) -> Amount {
        let left = self.total.less(self.acked);
        Amount {
            items: left.items.max(self.total.items.min(1)),
            ..left
        }
    }

    /// Notes that some tasks were sent to the replica ahead of the backfill's pieces. They count as
    /// acked, so that the estimate of the remaining backfill leaves them out.
    pub(super) fn note_early(&mut self, amount: Amount) {
        self.acked = self.acked + amount;
    }

    pub(super) fn note_sent(&mut self, change: ChangeSeq, amount: Amount, permit: Permit) {
        self.unacked.push_back(UnackedPiece {
            change,
            amount,
            permit,
        });
    }

    pub(super) fn handle_ack(&mut self, context: &mut Context, change: ChangeSeq) {
        let count = self.unacked.partition_point(|it| it.change <= change);
        for piece in self.unacked.drain(..count) {
            self.acked = self.acked + piece.amount;
            context.windows.ack(piece.permit, context.now);
        }
    }

    pub(super) fn abandon(self, context: &mut Context) {
        self.unacked
            .into_iter()
            .for_each(|it| context.windows.release(it.permit));
    }
}
