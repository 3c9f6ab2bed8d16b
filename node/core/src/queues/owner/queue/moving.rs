//! The methods of an owned queue that move its tasks between nodes: merging arriving pieces,
//! filling the replica, and handing the queue off to its next owner.

use super::merge::{merge_finished, merge_piece};
use super::{OwnedQueue, Source};
use crate::copies::{Amount, Moving};
use crate::mesh::Instance;
use crate::names::groups::GROUP;
use crate::queues::context::Context;
use crate::queues::copy::Held;
use crate::queues::owner::releases::Releases;
use crate::queues::replica::NO_REPLICA;
use crate::queues::sequences::{ChangeSeq, PieceSeq};
use crate::wire::queues::{Change, FinishedIds, Piece, TaskId};

impl OwnedQueue {
    /// Whether the queue has background work left: marking tasks as redelivered, removing tasks
    /// that another copy has finished, or sorting merged tasks.
    pub(in crate::queues::owner) fn has_chores(&self, context: &Context) -> bool {
        self.chores.are_due(context, self.name())
    }

    /// Whether the queue's content is complete: no tasks are still expected from another copy, and
    /// no background work is left to mark tasks as redelivered, remove them or sort them.
    pub(in crate::queues::owner) fn is_whole(&self, context: &Context) -> bool {
        !context.awaits_tasks(self.name()) && !self.has_chores(context)
    }

    /// Whether the queue may be sent to its replica or next owner now. It must wait while a local
    /// merge or background work can still change the order or the redelivery flags of its tasks.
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
            let unreplicated = if left.items < all.items { left } else { all };
            moving.unreplicated = moving.unreplicated + unreplicated;
        }
    }

    /// Merges a piece of another copy of this queue, such as a former owner's, into this owner's
    /// copy.
    pub(in crate::queues::owner) fn merge(
        &mut self,
        context: &mut Context,
        piece: Piece,
        source: Source,
    ) {
        let is_known = |id| self.copy().finished.contains(id) || self.store().contains(id);
        if !piece.ids().all(is_known) {
            self.handoff.set_served(false);
        }

        let copy = &mut self.copy;
        let workers = self.consumers.pool();
        merge_piece(
            context,
            copy,
            workers,
            &mut self.redelivery,
            &mut self.chores,
            piece,
            source,
        );

        // Restart the timer after which a group without subscribers drops its messages. The group
        // has just moved here, so its subscribers may not have registered with this owner yet.
        self.activity.attend(context.awake_time());
    }

    /// Records these ids as finished, and removes their tasks.
    pub(in crate::queues::owner) fn add_finished(
        &mut self,
        context: &mut Context,
        ids: Vec<FinishedIds>,
    ) {
        merge_finished(context, &mut self.copy, &mut self.chores, ids);
    }

    /// If node `from`, which has sent `piece`, also has the queue's replica, notes that it has the
    /// bodies of the piece's tasks. Replication then does not send these bodies back to it.
    pub(in crate::queues::owner) fn note_sender(&mut self, from: Instance, piece: &Piece) {
        if let Some(held) = self.copy.held_by(from) {
            for task in &piece.tasks {
                held.add(task);
            }
        }
    }

    /// Remembers a hand-off piece from node `from` that was just merged, so that it is acked once
    /// this owner's replica and disk have its tasks.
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

    /// Whether this new owner should ask the former owner for hand-off pieces beyond the send
    /// window. It should if all received pieces are acked and a worker is free, or if its acks are
    /// stalled and the received tasks are running out.
    pub(in crate::queues::owner) fn wants_pieces(&self, context: &Context) -> bool {
        if self.is_paused() && !context.incoming.awaits_ids(self.name()) {
            return false;
        }

        if self.arrival.has_unacked() {
            self.arrival.is_starving(self.store(), context.now)
        } else {
            self.workers().free().next().is_some()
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

    /// Sends a few more pieces of the hand-off, even if the send window is full, because the next
    /// owner (`from`) has asked for them.
    pub(in crate::queues::owner) fn handle_ask(&mut self, context: &mut Context, from: Instance) {
        if self.may_send(context)
            && let Some(transfer) = self.handoff.transfer_to(from)
        {
            transfer.send_asked(context, &mut self.copy);
        }
    }

    /// Sends the next pieces of the queue: to the next owner if the queue now belongs to another
    /// node, or else to the replica if its backfill is unfinished.
    pub(in crate::queues::owner) fn send_pieces(&mut self, context: &mut Context) {
        let is_ready = self.may_send(context);
        self.handoff
            .advance(context, &mut self.copy, &mut self.arrival, is_ready);
        self.fill_replica(context);
    }

    /// Continues the replica's backfill, unless the queue is being handed off. A hand-off needs no
    /// backfill: the next owner replicates the tasks itself, and the earlier replica keeps them
    /// until then.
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

    /// Whether node `to` owns the queue, but may not know that tasks or finished ids from this node
    /// are still to come, because the hand-off has not begun.
    pub(in crate::queues::owner) fn delays_handoff(&self, context: &Context, to: Instance) -> bool {
        (self.arrival.has_unacked() || !self.copy().is_empty())
            && self.handoff.is_staying()
            && context.owner_of(self.name()) == to
    }

    /// Delays the hand-off of a group's messages that may have reached their next owner early. A
    /// node that drains cannot be that owner.
    pub(super) fn note_push(&mut self, context: &mut Context) {
        if self.name().starts_with(GROUP)
            && context.cached_owner_of(self.name()) != context.me
            && self.handoff.is_staying()
            && !context.mesh.is_draining()
        {
            self.arrival.note_early_message(context.now);
        }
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

    /// Handles the next owner's ack of hand-off piece `seq`, and sends further pieces. Returns
    /// `false` if no such piece was unacked.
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

    /// Starts to replicate the queue from scratch. Tasks for which a pusher or a former owner
    /// awaits an ack are sent ahead of the backfill, so that these acks are not delayed.
    fn begin_replica(&mut self, context: &mut Context, releases: &mut Releases) {
        self.copy.begin_replica(context, releases);
        // An empty queue is left out, because the first task of each new queue gets here.
        if self.store().len() > 0 {
            context.decisions.note_queue(self.name(), || {
                let tasks = self.store().len();
                match self.feeds().replica().map(|it| context.mesh.describe(it)) {
                    Some(name) => format!("begins a replica at {name}, with {tasks} tasks so far"),
                    None => format!("has no node for a replica of its {tasks} tasks"),
                }
            });
        }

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

    /// Whether the replica can stay at its current node. It can if it belongs there, or if the
    /// queue is being handed off and the replica's node is still reachable and in the ring.
    pub(super) fn is_replica_in_place(&self, context: &Context) -> bool {
        let mesh = &context.mesh;
        let replica = self.feeds().replica();
        let is_usable =
            |node| mesh.is_reachable(node) && mesh.ring().members().any(|it| it == node);
        replica == context.replica_of(self.name())
            || replica.is_some_and(is_usable) && !context.owns(self.name())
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

    /// Adapts the queue to the current ring: starts a new replica or a hand-off if one is needed,
    /// and removes the workers of nodes that have died or left.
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

    /// Handles a new session to `peer`. Resends what the old session may have lost: acks of pushed
    /// tasks, unacked hand-off pieces, and the whole replica if `peer` has it.
    pub(in crate::queues::owner) fn handle_link_up(
        &mut self,
        context: &mut Context,
        releases: &mut Releases,
        peer: Instance,
    ) {
        self.commits.resend_ack(context, peer, self.copy.name());
        self.consumers.handle_link_up(peer);
        if let Some(transfer) = self.handoff.transfer_to(peer) {
            transfer.rewind(context);
        }
        if self.feeds().replica() == Some(peer) {
            self.begin_replica(context, releases);
        }
        self.send_pieces(context);
    }

    /// Marks as redelivered the tasks that a second owner behind a network cut may deliver, too. If
    /// a replica's node is cut off, these are all tasks. If only a pusher's node is, they are the
    /// tasks whose acks that node may have missed.
    pub(in crate::queues::owner) fn mark_cut_off(&mut self, context: &mut Context) {
        let is_cut_off = |node| context.mesh.was_away() || context.mesh.is_cut_off_from(node);
        if self.feeds().nodes().any(is_cut_off) {
            self.mark_all(context);
        } else if context.mesh.is_split() {
            self.commits
                .unconfirmed_ranges(context)
                .for_each(|it| self.chores.mark(it));
            self.chores.advance(context, &mut self.copy);
        }
    }

    pub(in crate::queues::owner) fn mark_all(&mut self, context: &mut Context) {
        self.chores.mark_all(self.copy.store());
        self.chores.advance(context, &mut self.copy);
    }
}
