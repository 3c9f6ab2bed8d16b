//! How a queue moves to another owner: in a hand-off from the former owner, or from the replica
//! after its death. Both end in a merge.
//!
//! Only a node that owns the queue acks a part, and only when its replica has the part, too. So two
//! nodes that take each other for the owner both keep their tasks.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::context::{Context, HANDOFF_TIMEOUT};
use super::owned::OwnedQueue;
use super::owner::QueueOwner;
use super::replicas::Replica;
use crate::mesh::{Instance, Time};
use crate::wire::queues::{AGAIN, Message, Piece, TaskId};

/// A hand-off is repeated after this time without an ack. The time doubles with each repetition,
/// because the links may be slow.
const REPEAT_AFTER: Time = Time::from_secs(5);
const MAX_REPEAT_AFTER: Time = Time::from_secs(80);

/// The number of a part that needs no ack.
pub(super) const UNACKED: u64 = 0;

/// A hand-off to another owner.
#[derive(Debug)]
pub(super) struct Handoff {
    pub(super) to: Instance,
    /// The tasks of each part that the new owner has not acked.
    parts: BTreeMap<u64, Vec<TaskId>>,
    /// The queue has grown since, so another hand-off must follow.
    pub(super) is_outdated: bool,
    /// When the last part was sent or acked, and for how long the next ack may be missing.
    progress_at: Time,
    patience: Time,
}

/// A part of another node's hand-off, which is merged but not acked yet.
#[derive(Debug)]
pub(super) struct UnackedPiece {
    from: Instance,
    seq: u64,
    at: Time,
    /// The change that the replica must include.
    pub(super) change: u64,
}

impl OwnedQueue {
    /// Whether a hand-off to this node waits for acks.
    pub(super) fn is_moving_to(&self, node: Instance) -> bool {
        let handoff = self.handoff.as_ref();
        handoff.is_some_and(|it| it.to == node && !it.parts.is_empty())
    }

    /// Whether another owner has the whole copy.
    pub(super) fn has_moved(&self) -> bool {
        let handoff = self.handoff.as_ref();
        handoff.is_some_and(|it| it.parts.is_empty() && !it.is_outdated)
    }

    /// Ends a hand-off. The other owner may have received its tasks, and given them to workers.
    pub(super) fn stop_handoff(&mut self) {
        let (parts, store) = (self.handoff.take().map(|it| it.parts), &mut self.copy.store);
        for id in parts.into_iter().flat_map(BTreeMap::into_values).flatten() {
            let attempt = store.get(id).map_or(0, |task| task.attempt);
            store.set_attempt(id, attempt | AGAIN);
        }
    }

    /// Hands the queue off if it has another owner, unless that is under way or done.
    pub(super) fn hand_off(&mut self, context: &mut Context) {
        let (to, now, mut patience) = (context.owner_of(&self.name), context.now, REPEAT_AFTER);
        if let Some(handoff) = self.handoff.as_mut().filter(|it| it.to == to) {
            if context.is_handing_off(to) {
                handoff.progress_at = now;
            }
            match handoff.parts.is_empty() {
                true if handoff.is_outdated => {}
                false if now >= handoff.progress_at + handoff.patience => {
                    patience = MAX_REPEAT_AFTER.min(2 * handoff.patience);
                }
                _ => return,
            }
        }
        self.stop_handoff();
        // A node that has just handed the queue over probably has the newer ring.
        let is_newer = |part: &UnackedPiece| part.from == to && now < part.at + HANDOFF_TIMEOUT;
        if to != context.me && !self.parts.iter().any(is_newer) {
            self.handoff = Some(Handoff {
                to,
                parts: self.send_parts(context, to),
                is_outdated: false,
                progress_at: now,
                patience,
            });
        }
    }

    fn send_parts(&self, context: &mut Context, to: Instance) -> BTreeMap<u64, Vec<TaskId>> {
        let pieces = self.copy.pieces(context.now);
        let (mut parts, count) = (BTreeMap::new(), pieces.len());
        for (number, piece) in (1..).zip(pieces) {
            let seq = context.next_seq();
            parts.insert(seq, piece.tasks.iter().map(|it| it.task.id).collect());
            let message = Message::Handoff {
                queue: self.name.clone(),
                seq,
                last: number == count,
                piece,
            };
            context.send(to, message);
        }
        parts
    }

    /// Acks the parts that the replica has, if this node is the owner.
    pub(super) fn ack_parts(&mut self, context: &mut Context) {
        if self.parts.is_empty() || !context.owns(&self.name) {
            return;
        }
        self.stop_handoff();
        let acked = self.acked_change();
        while self.parts.front().is_some_and(|it| it.change <= acked)
            && let Some(UnackedPiece { from, seq, .. }) = self.parts.pop_front()
        {
            let queue = self.name.clone();
            context.send(from, Message::Moved { queue, seq });
        }
    }

    /// This node has passed tasks on, so it can no longer vouch for the parts that it has received.
    /// Their senders repeat them, to whichever node owns the queue by then.
    fn abandon_parts(&mut self, context: &mut Context) {
        let mut senders: Vec<Instance> = self.parts.drain(..).map(|it| it.from).collect();
        senders.sort_unstable();
        senders.dedup();
        for node in senders {
            if !context.mesh.merges(node) {
                // Only this makes an older node repeat a hand-off.
                context.send(node, Message::TellRegistrations);
            }
        }
    }
}

impl QueueOwner {
    /// A former owner hands off a part of a queue.
    pub(super) fn handle_part(
        &mut self,
        context: &mut Context,
        from: Instance,
        (queue, seq, last): (&Bytes, u64, bool),
        mut piece: Piece,
    ) {
        if context.is_in_doubt(from) {
            piece.mark();
        }
        let owned = self.merge(context, queue, [piece]);
        if last {
            (owned.is_handed_off, owned.arrived_at) = (true, Some(context.now));
        }
        if seq != UNACKED {
            let (at, change) = (context.now, owned.last_change());
            owned.parts.push_back(UnackedPiece {
                from,
                seq,
                at,
                change,
            });
        }
        self.advance(context, queue);
    }

    /// The next owner and its replica have a part.
    pub(super) fn handle_moved(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: u64,
    ) {
        let Some(owned) = self.queues.get_mut(queue) else {
            return;
        };
        let Some(handoff) = owned.handoff.as_mut().filter(|it| it.to == from) else {
            return;
        };
        let Some(tasks) = handoff.parts.remove(&seq) else {
            return;
        };
        assert!(!context.owns(queue), "an owner forgets no task");
        handoff.progress_at = context.now;
        owned.forget(context, &tasks);
        owned.abandon_parts(context);
        owned.hand_off(context);
        self.advance(context, queue);
        self.drop_moved(context, queue);
    }

    /// Forgets a queue that was handed off, once no worker's node reports its tasks here any more.
    pub(super) fn drop_moved(&mut self, context: &mut Context, queue: &Bytes) {
        let Some(owned) = self.queues.get(queue).filter(|it| it.has_moved()) else {
            return;
        };
        assert_eq!(owned.copy.store.len(), 0, "all tasks were handed off");
        if owned.workers.is_empty() && owned.commits.len() == 0 {
            self.drop_queue(context, queue);
        }
    }

    /// Continues with the replica of an owner that has died.
    pub(super) fn promote(&mut self, context: &mut Context, queue: &Bytes, replica: Replica) {
        let mut pieces = replica.into_pieces(context.now);
        // The dead owner alone knew whether a worker has a task.
        pieces.iter_mut().for_each(Piece::mark);
        let owned = self.merge(context, queue, pieces);
        owned.set_replica_begun();
        owned.arrived_at = Some(context.now);
    }
}
