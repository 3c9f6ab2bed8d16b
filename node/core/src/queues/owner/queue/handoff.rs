//! How a queue moves to another owner: in a hand-off from the former owner, or from the replica
//! after its death. Both end in a merge.
//!
//! Only a node that owns the queue acks a piece, and only when its replica has the piece, too. So
//! two nodes that take each other for the owner both keep their tasks.

use super::arrival::Arrival;
use super::replicated::ReplicatedCopy;
use super::transfer::Transfer;
use crate::copies::Amount;
use crate::mesh::Instance;
use crate::queues::context::Context;
use crate::queues::copy::Reader;

/// How far a queue has moved to another owner.
///
/// **Invariant:** tasks are only forgotten when the next owner has acked all pieces. So a hand-off
/// that ends early leaves the whole queue here, in its order.
#[derive(Debug, Default)]
pub(super) struct Handoff {
    phase: Phase,
    /// The count of [`ReplicatedCopy::merges`] when the hand-off began. If the count rises, the
    /// copy has gained data that needs another hand-off.
    merges: u64,
}

#[derive(Debug, Default)]
enum Phase {
    /// No hand-off has begun.
    #[default]
    Staying,
    Moving(Box<Transfer>),
    /// The next owner has acked all pieces, and their tasks are forgotten.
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

    /// Whether pieces of a hand-off to `node` are still to be sent.
    pub(super) fn is_sending_to(&self, node: Instance) -> bool {
        matches!(&self.phase, Phase::Moving(it) if it.to() == node && !it.is_sent())
    }

    /// The transfer to `node`, if one is under way.
    pub(super) fn transfer_to(&mut self, node: Instance) -> Option<&mut Transfer> {
        match &mut self.phase {
            Phase::Moving(transfer) if transfer.to() == node => Some(transfer),
            _ => None,
        }
    }

    /// The tasks that are still here, although the next owner has acked them.
    pub(super) fn acked(&self) -> Amount {
        match &self.phase {
            Phase::Moving(transfer) => transfer.acked(),
            _ => Amount::default(),
        }
    }

    /// Whether the next owner has the whole copy.
    pub(super) fn is_complete(&self, copy: &ReplicatedCopy) -> bool {
        matches!(self.phase, Phase::Acked(_))
            && self.merges == copy.merges()
            && copy.store().len() == 0
    }

    /// Begins or continues the hand-off, if the queue now belongs to another node. Until the copy
    /// `is_ready` to be sent, that node is only told that tasks will follow.
    pub(super) fn advance(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        arrival: &mut Arrival,
        is_ready: bool,
    ) {
        let (to, now) = (context.cached_owner_of(copy.name()), context.now);
        if let Some(transfer) = self.transfer_to(to).filter(|it| it.is_acked()) {
            arrival.abandon();
            if !transfer.forget_some(context, copy) {
                return context.steps.defer(copy.name(), now);
            }
            self.phase = Phase::Acked(to);
        }
        let has_ids =
            matches!(self.phase, Phase::Acked(it) if it == to) && self.merges == copy.merges();
        if self.transfer_to(to).is_none() && !(has_ids && self.is_complete(copy)) {
            self.stop(context);
            if to != context.me && !arrival.may_be_ahead(to, now) {
                let reader = if has_ids {
                    Reader::of_tasks()
                } else {
                    Reader::new()
                };
                self.phase = Phase::Moving(Box::new(Transfer::new(to, reader, now)));
                self.merges = copy.merges();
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

    /// Repeats pieces whose acks are late.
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

    /// Ends a hand-off.
    pub(super) fn stop(&mut self, context: &mut Context) {
        if let Phase::Moving(mut transfer) = std::mem::take(&mut self.phase) {
            transfer.rewind(context);
        }
    }
}
