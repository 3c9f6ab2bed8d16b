//! The inputs with which a queue arrives, gets a replica, and goes to another owner.

use super::merge::merge_piece;
use super::{OwnedQueue, Source};
use crate::copies::{Amount, Moving};
use crate::mesh::Instance;
use crate::queues::context::Context;
use crate::queues::copy::Held;
use crate::queues::owner::releases::Releases;
use crate::queues::replica::NO_REPLICA;
use crate::queues::sequences::{ChangeSeq, PieceSeq};
use crate::wire::queues::{Change, Piece, TaskId};

impl OwnedQueue {
    /// Whether some tasks must still be marked as redelivered, dropped or put in order.
    pub(in crate::queues::owner) fn has_chores(&self, context: &Context) -> bool {
        self.chores.are_due(context, self.name())
    }

    /// Whether no earlier tasks are on their way to the queue, and none of its tasks must still be
    /// marked as redelivered, dropped or put in order.
    pub(in crate::queues::owner) fn is_whole(&self, context: &Context) -> bool {
        !context.awaits_tasks(self.name()) && !self.has_chores(context)
    }

    /// Whether the queue's tasks can be sent to another node, with their final redelivery flags and
    /// in their final order.
    pub(super) fn may_send(&self, context: &Context) -> bool {
        !context.is_merging(self.name()) && !self.has_chores(context)
    }

    /// How many tasks of the queue the next owner has acked in the current hand-off.
    pub(in crate::queues::owner) fn moved_tasks(&self) -> usize {
        self.handoff.acked().items
    }

    /// Adds to `moving` the tasks that the next owner or the replica has yet to ack.
    pub(in crate::queues::owner) fn add_moving(&self, moving: &mut Moving) {
        let all = self.store().amount();
        if !self.handoff.is_staying() {
            let left = all.less(self.handoff.acked());
            let items = left.items.max(all.items.min(1));
            moving.handing_off = moving.handing_off + Amount { items, ..left };
        } else if let Some(left) = self.feeds().backfill().map(|it| it.left()) {
            moving.unreplicated =
                moving.unreplicated + if left.items < all.items { left } else { all };
        }
    }

    /// Merges a piece of another copy.
    pub(in crate::queues::owner) fn merge(
        &mut self,
        context: &mut Context,
        piece: Piece,
        source: Source,
    ) {
        let (copy, workers) = (&mut self.copy, self.consumers.pool());
        merge_piece(
            context,
            copy,
            workers,
            &mut self.redelivery,
            &mut self.chores,
            (piece, source),
        );
        // Restart the time without workers, because a group's members may not have registered here
        // yet.
        self.activity.attend(context.awake_time());
    }

    /// If the sender of a piece also has the queue's replica, notes that it has the bodies of these
    /// tasks. Replication then does not send them back.
    pub(in crate::queues::owner) fn note_sender(&mut self, from: Instance, piece: &Piece) {
        if let Some(held) = self.copy.held_by(from) {
            piece.tasks.iter().for_each(|it| held.add(it));
        }
    }

    /// A piece of a hand-off was just merged. Its ack now waits for the replica and the disk.
    pub(in crate::queues::owner) fn note_piece(
        &mut self,
        context: &Context,
        from: Instance,
        seq: PieceSeq,
        tasks: Vec<TaskId>,
    ) {
        let change = self.feeds().last_change();
        self.arrival
            .note_piece(from, seq, tasks, change, context.now);
    }

    /// Whether the queue's workers or an operator wait for pieces that the sender's window holds
    /// back.
    pub(in crate::queues::owner) fn wants_pieces(&self, context: &Context) -> bool {
        match self.arrival.has_unacked() {
            true => self.arrival.is_starving(self.store(), context.now),
            false => self.workers().free().next().is_some(),
        }
    }

    /// A node reports that it has the bodies of these tasks, so pieces for that node can omit them.
    pub(in crate::queues::owner) fn handle_has(&mut self, from: Instance, held: Held) {
        if let Some(transfer) = self.handoff.transfer_to(from) {
            transfer.set_held(held.clone());
        }
        if let Some(known) = self.copy.held_by(from) {
            *known = held;
        }
    }

    pub(in crate::queues::owner) fn clear_held(&mut self) {
        self.copy.states().clear_held();
    }

    /// The next owner asks for pieces.
    pub(in crate::queues::owner) fn handle_ask(&mut self, context: &mut Context, from: Instance) {
        if self.may_send(context)
            && let Some(transfer) = self.handoff.transfer_to(from)
        {
            transfer.send_asked(context, &mut self.copy);
        }
    }

    /// Hands the queue off if it has another owner, and else fills its replica.
    pub(in crate::queues::owner) fn send_pieces(&mut self, context: &mut Context) {
        let is_ready = self.may_send(context);
        self.handoff
            .advance(context, &mut self.copy, &mut self.arrival, is_ready);
        self.fill_replica(context);
    }

    /// Sends the replica more of the tasks that it lacks, unless the queue is being handed off. In
    /// that case the next owner replicates the tasks, and the former replica keeps them until then.
    pub(super) fn fill_replica(&mut self, context: &mut Context) {
        if !self.feeds().is_filling() {
            return;
        }
        if self.handoff.is_complete(&self.copy) && !context.owns(self.name()) {
            self.copy.end_backfill(context);
        } else if (self.store().len() == 0 || context.owns(self.name())) && self.may_send(context) {
            self.copy.fill_replica(context);
        }
    }

    /// Whether the queue belongs to a node that does not know of this copy yet.
    pub(in crate::queues::owner) fn delays_handoff(&self, context: &Context, to: Instance) -> bool {
        let is_waiting = (self.arrival.has_unacked() || self.store().len() > 0)
            && self.handoff.is_staying()
            && context.owner_of(self.name()) == to;
        is_waiting || self.handoff.is_sending_to(to) && !context.knows_backlogs(to)
    }

    pub(in crate::queues::owner) fn note_same_ring(&mut self, node: Instance) {
        self.arrival.note_same_ring(node);
    }

    /// Repeats the unacked pieces of a hand-off to the node `to`.
    pub(in crate::queues::owner) fn repeat_handoff(&mut self, context: &mut Context, to: Instance) {
        if let Some(transfer) = self.handoff.transfer_to(to) {
            transfer.rewind(context);
            self.send_pieces(context);
        }
    }

    /// The next owner and its replica have a piece. Returns whether the hand-off waited for it.
    pub(in crate::queues::owner) fn handle_moved(
        &mut self,
        context: &mut Context,
        from: Instance,
        seq: PieceSeq,
    ) -> bool {
        let was_awaited = self
            .handoff
            .transfer_to(from)
            .is_some_and(|it| it.handle_ack(context, seq));
        if was_awaited {
            self.send_pieces(context);
        }
        was_awaited
    }

    /// Begins a new replica. The tasks that wait for acks are sent ahead of the backlog.
    fn begin_replica(&mut self, context: &mut Context, releases: &mut Releases) {
        self.copy.begin_replica(context, releases);
        self.fill_replica(context);
        self.copy
            .send_early(context, self.arrival.tasks(), Change::Merge);
        self.copy
            .send_early(context, self.commits.tasks(), Change::Merge);
        if self.feeds().replica().is_some() {
            self.commits.wait_for(self.feeds().last_change());
            self.arrival.wait_for(self.feeds().last_change());
        }
    }

    /// Begins a new replica if the replica now belongs to another node.
    pub(in crate::queues::owner) fn choose_replica(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
    ) {
        if !self.is_replica_in_place(context) {
            self.begin_replica(context, releases);
        }
    }

    /// Whether the replica is at the right node. A queue that is being handed off keeps its
    /// replica, as long as that node stays in the mesh.
    pub(super) fn is_replica_in_place(&self, context: &Context) -> bool {
        let (mesh, replica) = (&context.mesh, self.feeds().replica());
        let stays = |node| mesh.is_reachable(node) && mesh.ring().members().any(|it| it == node);
        replica == context.replica_of(self.name())
            || replica.is_some_and(stays) && !context.owns(self.name())
    }

    /// A node acks the changes of a queue up to `seq`. Returns whether the ack is from the current
    /// replica.
    pub(in crate::queues::owner) fn handle_ack(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
        from: Instance,
        seq: ChangeSeq,
    ) -> bool {
        if seq == NO_REPLICA && self.feeds().replica() == Some(from) {
            // The replica's node no longer has the replica: it may have taken over the queue and
            // delivered the tasks. So mark them all as redelivered, and replicate them anew.
            self.mark_all(context);
            self.begin_replica(context, releases);
            return false;
        }
        self.copy.handle_ack(context, releases, from, seq)
    }

    /// Moves the replica and the queue to where they belong, and removes the workers of nodes that
    /// have gone.
    pub(in crate::queues::owner) fn rebalance(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
    ) {
        self.chores.advance(context, &mut self.copy);
        self.choose_replica(context, releases);
        for lost in self.consumers.remove_lost(context) {
            self.handle_lost(context, lost);
        }
        self.give(context);
        self.send_pieces(context);
    }

    /// A new session to a peer begins. Repeats the messages that may have been lost with the old
    /// session.
    pub(in crate::queues::owner) fn handle_link_up(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
        peer: Instance,
    ) {
        self.commits.answer_again(context, peer, self.copy.name());
        self.consumers.handle_link_up(peer);
        if let Some(transfer) = self.handoff.transfer_to(peer) {
            transfer.rewind(context);
        }
        if self.feeds().replica() == Some(peer) {
            self.begin_replica(context, releases);
        }
        self.send_pieces(context);
    }

    /// Marks tasks as redelivered if another owner may have got them, from a replica or a pusher's
    /// node that is cut off from this node.
    pub(in crate::queues::owner) fn mark_cut_off(&mut self, context: &mut Context) {
        let is_cut_off = |node| context.mesh.was_away() || context.mesh.is_cut_off_from(node);
        if self.feeds().nodes().any(is_cut_off) {
            self.mark_all(context);
        } else if context.mesh.is_split() {
            self.commits
                .unconfirmed(context)
                .for_each(|it| self.chores.mark(it));
            self.chores.advance(context, &mut self.copy);
        }
    }

    pub(in crate::queues::owner) fn mark_all(&mut self, context: &mut Context) {
        self.chores.mark_all(self.copy.store());
        self.chores.advance(context, &mut self.copy);
    }
}
