//! The hand-off of a queue to its next owner, which merges the pieces into its own copy. If an
//! owner dies, its replica is merged in the same way.
//!
//! A node acks a piece only if it owns the queue, and only when its replica has the piece, too. So
//! if two nodes each believe that the other is the owner, neither acks, and both keep their tasks.

use super::arrival::Arrival;
use super::replicated::ReplicatedCopy;
use super::transfer::Transfer;
use crate::copies::Amount;
use crate::decisions::Wait;
use crate::mesh::Instance;
use crate::queues::context::Context;
use crate::queues::copy::{Reader, Store, Task};
use crate::wire::queues::TaskId;

/// The progress of a queue's hand-off from this node to its next owner.
///
/// **Invariant:** this node forgets tasks only when the next owner has acked all pieces. So an
/// aborted hand-off leaves the whole queue here, in its order.
#[derive(Debug, Default)]
pub(super) struct Handoff {
    phase: Phase,
    /// How many merges this node's copy of the queue had seen when the hand-off began. After a
    /// further merge, the copy has new data that needs another hand-off.
    merges: u64,
    /// This node has served the whole queue. Since then, it has neither merged a new task nor
    /// given up a hand-off.
    has_served: bool,
}

#[derive(Debug, Default)]
enum Phase {
    /// No hand-off has begun.
    #[default]
    Staying,
    Moving(Box<Transfer>),
    /// This next owner has acked all pieces, and the handed-off tasks have been removed from the
    /// local copy.
    Acked(Instance),
}

impl Handoff {
    /// The node that the last hand-off went to.
    pub(super) fn next_owner(&self) -> Option<Instance> {
        match &self.phase {
            Phase::Staying => None,
            Phase::Moving(transfer) => Some(transfer.to()),
            Phase::Acked(to) => Some(*to),
        }
    }

    pub(super) fn is_staying(&self) -> bool {
        matches!(&self.phase, Phase::Staying)
    }

    /// The transfer to `node`, if one is under way.
    pub(super) fn transfer_to(&mut self, node: Instance) -> Option<&mut Transfer> {
        match &mut self.phase {
            Phase::Moving(transfer) if transfer.to() == node => Some(transfer),
            _ => None,
        }
    }

    /// What the hand-off waits for, if one is under way.
    pub(super) fn wait(&self, context: &Context, copy: &ReplicatedCopy) -> Option<Wait> {
        match &self.phase {
            Phase::Moving(transfer) => transfer.wait(context, copy),
            _ => None,
        }
    }

    /// The count and size of the tasks that the next owner has acked, but that this node has not
    /// yet removed from its copy.
    pub(super) fn acked(&self) -> Amount {
        match &self.phase {
            Phase::Moving(transfer) => transfer.acked(),
            _ => Amount::default(),
        }
    }

    pub(super) fn set_served(&mut self, has_served: bool) {
        self.has_served = has_served;
    }

    /// Whether this node knows the states of the [unsent](Self::unsent) tasks, because no other
    /// owner can have changed them.
    pub(super) fn knows_unsent(&self) -> bool {
        self.has_served && !matches!(&self.phase, Phase::Moving(it) if it.is_repeating())
    }

    /// The tasks that no piece of the present hand-off has carried.
    pub(super) fn unsent<'a>(
        &'a self,
        store: &'a Store,
    ) -> Box<dyn Iterator<Item = (TaskId, &'a Task)> + 'a> {
        match &self.phase {
            Phase::Moving(transfer) => Box::new(transfer.pieces().unread(store)),
            _ => Box::new(store.iter()),
        }
    }

    /// Whether tasks other than dead letters are on their way to the next owner.
    pub(super) fn has_unacked_open(&self) -> bool {
        matches!(&self.phase, Phase::Moving(transfer) if transfer.has_unacked_open())
    }

    /// Whether the next owner has the whole copy.
    pub(super) fn is_complete(&self, copy: &ReplicatedCopy) -> bool {
        matches!(self.phase, Phase::Acked(_))
            && self.merges == copy.merges()
            && copy.store().len() == 0
    }

    /// Begins or continues the hand-off, if the queue now belongs to another node. While `is_ready`
    /// is false, no pieces are sent, and the next owner is only told that tasks will follow.
    pub(super) fn advance(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        arrival: &mut Arrival,
        is_ready: bool,
    ) {
        let to = context.cached_owner_of(copy.name());
        let now = context.now;
        if let Some(transfer) = self.transfer_to(to).filter(|it| it.is_acked()) {
            arrival.abandon();
            if !transfer.forget_some(context, copy) {
                return context.steps.defer(copy.name(), now);
            }
            self.phase = Phase::Acked(to);
            context.decisions.note_queue(copy.name(), || {
                let name = context.mesh.name_of(to);
                format!("{name} has acked the whole hand-off")
            });
        }

        let owner_has_ids =
            matches!(self.phase, Phase::Acked(it) if it == to) && self.merges == copy.merges();
        let is_done = owner_has_ids && self.is_complete(copy);
        if self.transfer_to(to).is_none() && !is_done {
            self.stop(context, copy.name());
            if to != context.me && !arrival.may_be_behind(to, now) {
                let reader = if owner_has_ids {
                    Reader::of_tasks()
                } else {
                    Reader::new()
                };
                self.phase = Phase::Moving(Box::new(Transfer::new(to, reader, now)));
                self.merges = copy.merges();
                context.decisions.note_queue(copy.name(), || {
                    let tasks = copy.store().len();
                    let name = context.mesh.describe(to);
                    format!("begins to hand off {tasks} tasks to {name}")
                });
            }
        }

        if let Phase::Moving(transfer) = &mut self.phase {
            if transfer.is_unread() {
                self.merges = copy.merges();
            }
            if is_ready {
                transfer.send(context, copy);
            }
            transfer.announce(context, copy);
        }
    }

    /// Runs on each tick, and schedules a resend of the hand-off's pieces if their acks are
    /// overdue. If no ack can reach this node, sends further pieces anyway, provided that the copy
    /// `is_ready` to be sent.
    pub(super) fn check(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        is_ready: bool,
    ) {
        if let Phase::Moving(transfer) = &mut self.phase {
            transfer.check(context, copy);
            if is_ready && context.mesh.is_unreachable() {
                transfer.send_blindly(context, copy);
            }
        }
    }

    /// Aborts the hand-off, if one is under way, and frees the room that its unacked pieces take in
    /// the send window.
    pub(super) fn stop(&mut self, context: &mut Context, queue: &[u8]) {
        if let Phase::Moving(mut transfer) = std::mem::take(&mut self.phase) {
            context.decisions.note_queue(queue, || {
                let name = context.mesh.describe(transfer.to());
                format!("gives up the hand-off to {name}, and keeps its tasks")
            });
            transfer.rewind(context);
            self.has_served = false;
        }
    }
}
