//! How a queue moves to another owner: in a hand-off from the former owner, or from the replica
//! after its death. Both end in a merge.
//!
//! Only a node that owns the queue acks a piece, and only when its replica has the piece, too. So
//! two nodes that take each other for the owner both keep their tasks.

use std::collections::BTreeMap;

use super::OwnedQueue;
use crate::mesh::{Instance, Time};
use crate::queues::context::Context;
use crate::wire::queues::{AGAIN, Change, Message, TaskId};

/// A hand-off is repeated after this time without an ack. The time doubles with each repetition,
/// because the links may be slow.
const REPEAT_AFTER: Time = Time::from_secs(5);
const MAX_REPEAT_AFTER: Time = Time::from_secs(80);

/// How far a queue has moved to another owner.
#[derive(Debug, Default)]
pub(super) enum Phase {
    /// No hand-off has begun.
    #[default]
    Staying,
    /// A hand-off waits for acks.
    Moving(Handoff),
    /// This owner has the whole copy.
    Moved(Instance),
    /// This owner has acked a hand-off, but the queue has grown since. So another one must follow.
    Grown(Instance),
}

/// A hand-off to another owner.
#[derive(Debug)]
pub(super) struct Handoff {
    to: Instance,
    /// The tasks of each piece that the new owner has not acked. There is at least one piece.
    pieces: BTreeMap<u64, Vec<TaskId>>,
    /// The queue has grown since the pieces were sent.
    has_grown: bool,
    /// When the last piece was sent or acked, and for how long the next ack may be missing.
    progress_at: Time,
    patience: Time,
}

impl Phase {
    /// The node that the last hand-off went to.
    pub(super) fn next_owner(&self) -> Option<Instance> {
        match self {
            Self::Staying => None,
            Self::Moving(Handoff { to, .. }) | Self::Moved(to) | Self::Grown(to) => Some(*to),
        }
    }

    pub(super) fn is_staying(&self) -> bool {
        matches!(self, Self::Staying)
    }

    pub(super) fn is_moving_to(&self, node: Instance) -> bool {
        matches!(self, Self::Moving(handoff) if handoff.to == node)
    }

    pub(super) fn has_moved(&self) -> bool {
        matches!(self, Self::Moved(_))
    }

    /// Something was merged into the queue, which no earlier hand-off includes.
    pub(super) fn grow(&mut self) {
        match self {
            Self::Moving(handoff) => handoff.has_grown = true,
            Self::Moved(to) => *self = Self::Grown(*to),
            Self::Staying | Self::Grown(_) => {}
        }
    }

    /// A node acks a piece. Returns its tasks, if the hand-off has waited for this ack.
    fn handle_ack(&mut self, from: Instance, seq: u64, now: Time) -> Option<Vec<TaskId>> {
        let handoff = match self {
            Self::Moving(handoff) if handoff.to == from => handoff,
            _ => return None,
        };
        let tasks = handoff.pieces.remove(&seq)?;
        handoff.progress_at = now;
        if handoff.pieces.is_empty() {
            *self = match handoff.has_grown {
                true => Self::Grown(from),
                false => Self::Moved(from),
            };
        }
        Some(tasks)
    }
}

impl OwnedQueue {
    /// Hands the queue off if it has another owner, unless that is under way or done.
    pub(in crate::queues) fn hand_off(&mut self, context: &mut Context) {
        let (to, now, mut patience) = (context.owner_of(&self.name), context.now, REPEAT_AFTER);
        match &mut self.phase {
            Phase::Moving(handoff) if handoff.to == to => {
                if context.is_handing_off(to) {
                    handoff.progress_at = now;
                }
                if now < handoff.progress_at + handoff.patience {
                    return;
                }
                patience = MAX_REPEAT_AFTER.min(2 * handoff.patience);
            }
            Phase::Moved(owner) if *owner == to => return,
            _ => {}
        }
        self.stop_handoff();
        // A node that has just handed the queue over probably has the newer ring.
        if to != context.me && !self.arrival.is_recent_from(to, now) {
            self.phase = Phase::Moving(Handoff {
                to,
                pieces: self.send_pieces(context, to),
                has_grown: false,
                progress_at: now,
                patience,
            });
        }
    }

    /// Begins a hand-off to this node again, if one waits for acks.
    pub(in crate::queues) fn repeat_handoff(&mut self, context: &mut Context, to: Instance) {
        if self.phase.is_moving_to(to) {
            self.stop_handoff();
            self.hand_off(context);
        }
    }

    /// The next owner and its replica have a piece. Returns whether the hand-off waited for it.
    pub(in crate::queues) fn handle_moved(
        &mut self,
        context: &mut Context,
        from: Instance,
        seq: u64,
    ) -> bool {
        let Some(tasks) = self.phase.handle_ack(from, seq, context.now) else {
            return false;
        };
        assert!(!context.owns(&self.name), "an owner forgets no task");
        if !tasks.is_empty() {
            self.change(context, Change::HandedOff(tasks));
        }
        self.arrival.abandon(context);
        self.hand_off(context);
        true
    }

    /// Whether it was handed off, and no worker's node reports its tasks here any more.
    pub(in crate::queues) fn is_vacated(&self) -> bool {
        if !self.phase.has_moved() {
            return false;
        }
        assert_eq!(self.copy.store.len(), 0, "all tasks were handed off");
        self.workers.is_empty() && self.commits.len() == 0
    }

    /// Ends a hand-off. The other owner may have received its tasks, and given them to workers.
    pub(super) fn stop_handoff(&mut self) {
        if let Phase::Moving(handoff) = std::mem::take(&mut self.phase) {
            let store = &mut self.copy.store;
            for id in handoff.pieces.into_values().flatten() {
                let attempt = store.get(id).map_or(0, |task| task.attempt);
                store.set_attempt(id, attempt | AGAIN);
            }
        }
    }

    fn send_pieces(&self, context: &mut Context, to: Instance) -> BTreeMap<u64, Vec<TaskId>> {
        let pieces = self.copy.pieces(context.now);
        let (mut unacked, count) = (BTreeMap::new(), pieces.len());
        for (number, piece) in (1..).zip(pieces) {
            let seq = context.next_seq();
            unacked.insert(seq, piece.tasks.iter().map(|it| it.task.id).collect());
            let message = Message::Handoff {
                queue: self.name.clone(),
                seq,
                last: number == count,
                piece,
            };
            context.send(to, message);
        }
        unacked
    }
}
