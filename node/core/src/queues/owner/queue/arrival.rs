//! How a queue arrives at a new owner, and the acks for the pieces of its hand-off.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use crate::mesh::{Instance, Time};
use crate::queues::context::{Context, HANDOFF_TIMEOUT, REGISTRATION_TIMEOUT};
use crate::wire::queues::Message;

/// The delay before a queue is handed back to its sender. It must be shorter than
/// [`HANDOFF_TIMEOUT`], or the sender starts delivery without this node's finished ids.
const RETURN_DELAY: Time = Time::from_secs(1);

/// What has arrived from former owners and from replicas.
///
/// **Invariant:** pieces are acked in their order, and only when the replica and the disk have
/// them, because the sender then forgets their tasks.
#[derive(Debug, Default)]
pub(super) struct Arrival {
    /// Unacked pieces of hand-offs to this node, in order.
    unacked: VecDeque<UnackedPiece>,
    /// The live nodes that have handed off everything. Not only former owners do so, but also nodes
    /// that return with an outdated copy.
    handed_off: BTreeSet<Instance>,
    /// When a whole copy last arrived, from a former owner or from a replica.
    arrived_at: Option<Time>,
}

/// A piece of another node's hand-off, which is merged but not acked yet.
#[derive(Debug)]
struct UnackedPiece {
    from: Instance,
    seq: u64,
    at: Time,
    /// The change that the replica must include.
    change: u64,
}

impl Arrival {
    pub(super) fn has_unacked(&self) -> bool {
        !self.unacked.is_empty()
    }

    /// Whether an unacked piece has just arrived from this node.
    pub(super) fn is_recent_from(&self, node: Instance, now: Time) -> bool {
        let mut pieces = self.unacked.iter();
        pieces.any(|it| it.from == node && now < it.at + RETURN_DELAY)
    }

    /// Whether a new owner still waits for the former owner's tasks, or for registrations.
    pub(super) fn is_awaited(&self, context: &Context, queue: &Bytes) -> bool {
        // Without a ring, a node takes itself for the owner of all that it has restored. Workers of
        // nodes that know the ring already must not get it before finished ids can arrive.
        if context.journal.is_some() && context.mesh.ring().members().next().is_none() {
            return true;
        }
        let (live, now) = (context.mesh.live(), context.now);
        let mut owners = context.former_rings.other_owners_of(context.me, queue, now);
        let Some((last, since)) = owners.next() else {
            return false;
        };
        let is_due = |node| live.contains(&node) && !self.handed_off.contains(&node);
        let is_missing = match last {
            _ if live.is_empty() => false,
            Some(node) if live.contains(&node) => is_due(node),
            // The replica of a dead owner can be at a third node.
            Some(_) => (self.arrived_at).is_none_or(|at| at + HANDOFF_TIMEOUT <= since),
            // A node that has just started does not know who owned the queue before.
            None => self.handed_off.is_empty(),
        };
        // The last owner may have passed the queue on before it had that of an earlier one.
        is_missing || now < since + REGISTRATION_TIMEOUT || owners.filter_map(|it| it.0).any(is_due)
    }

    /// This node has passed tasks on, so it can no longer vouch for the pieces that it has
    /// received. Their senders repeat them, to whichever node owns the queue by then.
    pub(super) fn abandon(&mut self) {
        self.unacked.clear();
    }

    /// A piece of a hand-off was just merged, with this `change`.
    pub(super) fn note_piece(
        &mut self,
        from: Instance,
        seq: u64,
        last: bool,
        change: u64,
        now: Time,
    ) {
        if last {
            self.handed_off.insert(from);
            self.arrived_at = Some(now);
        }
        self.unacked.push_back(UnackedPiece {
            from,
            seq,
            at: now,
            change,
        });
    }

    /// The replica of a dead owner was just merged.
    pub(super) fn note_promoted(&mut self, now: Time) {
        self.arrived_at = Some(now);
    }

    /// The ring has changed. A completed hand-off to this node stays complete, whichever nodes have
    /// joined or left since. It can also arrive just before the ring that has caused it.
    pub(super) fn handle_ring(&mut self, context: &Context, queue: &Bytes) {
        let (former, now) = (context.former_rings.owner_of(queue), context.now);
        let is_new = self.arrived_at.is_some_and(|at| now < at + RETURN_DELAY);
        let stays =
            former.is_some_and(|it| it == context.me || is_new && self.is_recent_from(it, now));
        self.handed_off
            .retain(|it| stays && context.mesh.is_live(*it));
    }

    /// A new replica has all pieces when it includes this change.
    pub(super) fn wait_for(&mut self, change: u64) {
        self.unacked.iter_mut().for_each(|it| it.change = change);
    }

    /// Acks the pieces up to the change that the replica has acked.
    pub(super) fn ack(&mut self, context: &mut Context, queue: &Bytes, acked: u64, is_alone: bool) {
        let is_due = |it: &UnackedPiece, context: &Context| {
            it.change <= acked && (!is_alone || context.mesh.may_ack_alone(it.from))
        };
        while self.unacked.front().is_some_and(|it| is_due(it, context))
            && let Some(UnackedPiece { from, seq, .. }) = self.unacked.pop_front()
        {
            if is_alone && context.mesh.must_park(from) {
                context.send(from, Message::Park);
            }
            let queue = queue.clone();
            context.send(from, Message::Moved { queue, seq });
        }
    }
}

/// Whether a queue that is not here yet may still arrive from its former owner.
pub(in crate::queues::owner) fn is_arriving(context: &Context, queue: &Bytes) -> bool {
    Arrival::default().is_awaited(context, queue)
}
