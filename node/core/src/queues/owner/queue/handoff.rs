//! How a queue moves to another owner: in a hand-off from the former owner, or from the replica
//! after its death. Both end in a merge.
//!
//! Only a node that owns the queue acks a piece, and only when its replica has the piece, too. So
//! two nodes that take each other for the owner both keep their tasks.

use std::collections::BTreeMap;

use super::arrival::Arrival;
use super::replicated::ReplicatedCopy;
use crate::mesh::{Instance, Time};
use crate::queues::context::Context;
use crate::wire::queues::{AGAIN, Change, Message, TaskId};

/// A hand-off is repeated after this time without an ack. The time doubles with each repetition,
/// because the links may be slow.
const REPEAT_AFTER: Time = Time::from_secs(5);
const MAX_REPEAT_AFTER: Time = Time::from_secs(80);

/// How often a hand-off that waits for disks asks which tasks are finished. Full disks can only
/// sync it once all copies have dropped these.
const ASK_EVERY: Time = Time::from_secs(2);

/// How far a queue has moved to another owner.
///
/// **Invariant:** a task is only forgotten when the next owner has acked its piece. If a hand-off
/// ends before, the task is marked, because that owner may have delivered it.
#[derive(Debug, Default)]
pub(super) struct Handoff {
    phase: Phase,
    /// [`ReplicatedCopy::merges`] when the pieces were sent. Later merges need another hand-off.
    merges: u64,
}

#[derive(Debug, Default)]
enum Phase {
    /// No hand-off has begun.
    #[default]
    Staying,
    /// A hand-off waits for acks.
    Moving(Transfer),
    /// This owner has acked all pieces.
    Acked(Instance),
}

/// The pieces on their way to another owner.
#[derive(Debug)]
struct Transfer {
    to: Instance,
    /// The tasks of each piece that the new owner has not acked. There is at least one piece.
    pieces: BTreeMap<u64, Vec<TaskId>>,
    /// When the last piece was sent or acked, and for how long the next ack may be missing.
    progress_at: Time,
    patience: Time,
    asked_at: Time,
}

impl Handoff {
    /// The node that the last hand-off went to.
    pub(super) fn next_owner(&self) -> Option<Instance> {
        match &self.phase {
            Phase::Staying => None,
            Phase::Moving(Transfer { to, .. }) | Phase::Acked(to) => Some(*to),
        }
    }

    pub(super) fn is_staying(&self) -> bool {
        matches!(&self.phase, Phase::Staying)
    }

    pub(super) fn is_moving_to(&self, node: Instance) -> bool {
        matches!(&self.phase, Phase::Moving(transfer) if transfer.to == node)
    }

    /// Whether the next owner has the whole copy.
    pub(super) fn is_complete(&self, copy: &ReplicatedCopy) -> bool {
        matches!(self.phase, Phase::Acked(_)) && self.merges == copy.merges()
    }

    /// Hands the queue off if it has another owner, unless that is under way or done.
    pub(super) fn advance(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        arrival: &Arrival,
    ) {
        let (to, now, mut patience) = (context.owner_of(copy.name()), context.now, REPEAT_AFTER);
        match &mut self.phase {
            Phase::Moving(transfer) if transfer.to == to => {
                // No ack can reach an unreachable node, so a repetition would gain nothing.
                if context.outbox.is_handing_off(to) || context.mesh.is_unreachable() {
                    transfer.progress_at = now;
                }
                let is_waiting = now >= transfer.progress_at.max(transfer.asked_at) + ASK_EVERY;
                if is_waiting && context.mesh.knows_disks() && copy.store().len() > 0 {
                    transfer.asked_at = now;
                    let queue = copy.name().clone();
                    context.send(to, Message::AskFinished { queue });
                }
                if now < transfer.progress_at + transfer.patience {
                    return;
                }
                patience = MAX_REPEAT_AFTER.min(2 * transfer.patience);
            }
            Phase::Acked(owner) if *owner == to && self.merges == copy.merges() => return,
            _ => {}
        }
        self.stop(copy);
        // A node that has just handed the queue over probably has the newer ring.
        if to != context.me && !arrival.is_recent_from(to, now) {
            self.merges = copy.merges();
            self.phase = Phase::Moving(Transfer {
                to,
                pieces: send_pieces(context, copy, to),
                progress_at: now,
                patience,
                asked_at: now,
            });
        }
    }

    /// The next owner and its replica have a piece. Returns whether the hand-off waited for it.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        from: Instance,
        seq: u64,
    ) -> bool {
        let transfer = match &mut self.phase {
            Phase::Moving(transfer) if transfer.to == from => transfer,
            _ => return false,
        };
        let Some(tasks) = transfer.pieces.remove(&seq) else {
            return false;
        };
        transfer.progress_at = context.now;
        if transfer.pieces.is_empty() {
            self.phase = Phase::Acked(from);
        }
        assert!(!context.owns(copy.name()), "an owner forgets no task");
        if !tasks.is_empty() {
            copy.change(context, Change::HandedOff(tasks));
        }
        true
    }

    /// Ends a hand-off. The other owner may have received its tasks, and given them to workers.
    pub(super) fn stop(&mut self, copy: &mut ReplicatedCopy) {
        if let Phase::Moving(transfer) = std::mem::take(&mut self.phase) {
            let store = copy.states();
            for id in transfer.pieces.into_values().flatten() {
                let attempt = store.get(id).map_or(0, |task| task.attempt);
                store.set_attempt(id, attempt | AGAIN);
            }
        }
    }
}

fn send_pieces(
    context: &mut Context,
    copy: &ReplicatedCopy,
    to: Instance,
) -> BTreeMap<u64, Vec<TaskId>> {
    let pieces = copy.content().pieces(context.now);
    let (mut unacked, count) = (BTreeMap::new(), pieces.len());
    for (number, piece) in (1..).zip(pieces) {
        let seq = context.next_seq();
        unacked.insert(seq, piece.tasks.iter().map(|it| it.task.id).collect());
        let message = Message::Handoff {
            queue: copy.name().clone(),
            seq,
            last: number == count,
            piece,
        };
        context.send(to, message);
    }
    unacked
}
