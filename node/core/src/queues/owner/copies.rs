//! Handles the messages that an owner of queues exchanges with their replicas, and with their
//! former and next owners during hand-offs.

use bytes::Bytes;

use super::QueueOwner;
use super::queue::Source;
use crate::copies::Amount;
use crate::decisions::Wait;
use crate::mesh::Instance;
use crate::queues::context::Context;
use crate::queues::copy::Held;
use crate::queues::disk::Stored;
use crate::queues::replica::Replicas;
use crate::queues::sequences::{ChangeSeq, PieceSeq};
use crate::wire::queues::{FinishedIds, IdRange, Message, Piece};

/// On each tick, an owner looks for one queue whose workers wait for more tasks from a hand-off. It
/// examines at most this many of the queues that it is receiving.
const MAX_SEARCHED: usize = 4096;

impl QueueOwner {
    /// Notes that more pieces of a queue's copy will come from node `from`, which is this node for
    /// its own disk or replicas. Reserves room in the queue for that copy's unfinished tasks, whose
    /// number and size `amount` estimates.
    pub(in crate::queues) fn expect_copy(
        &self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        amount: Amount,
    ) {
        if !context.mesh.is_live(from) {
            return;
        }

        if !context.incoming.is_from(queue, from) {
            context.decisions.note_queue(queue, || {
                let name = context.mesh.name_of(from);
                format!("begins to merge a copy from {name}")
            });
        }

        let precedes = from == context.me
            || context.mesh.is_peer_draining(from)
            || !context.owns(queue)
            || context.awaits_tasks(queue);
        let open = self
            .copy_of(queue)
            .map_or(Amount::default(), |it| it.store.open());
        let progress = context.incoming.open(queue, from, context.awake_time());
        progress.precedes |= precedes;
        if amount.items > 0 {
            progress.reserved = amount.less(open);
        }
        context.start_ticking();
    }

    /// Merges a piece of a queue that its former owner `from` hands off to this node.
    pub(in crate::queues) fn handle_piece(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: PieceSeq,
        last: bool,
        mut piece: Piece,
    ) {
        if context.mesh.is_apart_from(from) {
            piece.mark();
        }

        let tasks = Vec::from_iter(piece.ids());
        let now = context.awake_time();
        if !last {
            self.expect_copy(context, from, queue, Amount::default());
            context.incoming.note_arrived(queue, from, &tasks);
        }

        self.merge(context, queue, |context, owned| {
            owned.note_sender(from, &piece);
            owned.merge(context, piece, Source::Paced);
            owned.note_piece(context, from, seq, tasks);
        });
        if last {
            context.incoming.close(queue, from, now);
            self.note_merged(context, from, queue);
        }
        self.advance(context, queue);
    }

    /// Keeps a received `piece` from bringing finished tasks back. If a replica of the queue at
    /// this node knows one of the piece's tasks as finished, merges that replica's finished ids
    /// into the queue. The replica's owner hands these ids off, too, but a worker could get the
    /// task again before they arrive.
    pub(in crate::queues) fn adopt_finished(
        &mut self,
        context: &mut Context,
        replicas: &Replicas,
        queue: &Bytes,
        piece: &Piece,
    ) {
        for (replica, _) in replicas.of_queue(queue) {
            let own = self.copy_of(queue);
            let is_finished_only_in_replica = |id| {
                replica.finished.contains(id) && own.is_none_or(|it| !it.finished.contains(id))
            };
            if piece
                .tasks
                .iter()
                .map(|it| it.task.id)
                .any(is_finished_only_in_replica)
            {
                for ids in replica.finished.export(context.now) {
                    self.merge_finished(context, queue, ids);
                }
            }
        }
    }

    /// The next owner acks a piece of a hand-off: that node and its replica have the piece.
    pub(in crate::queues) fn handle_moved(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: PieceSeq,
    ) {
        let owned = self.queues.get_mut(queue);
        if owned.is_some_and(|it| it.handle_moved(context, from, seq)) {
            self.advance(context, queue);
            self.queues.drop_moved(context, queue);
        }
    }

    /// Merges a piece from this node's disk, or from a local replica whose owner has gone. The
    /// piece's tasks are marked as redelivered, because replicas and disks do not know which were
    /// delivered.
    pub(in crate::queues) fn merge_own(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        mut piece: Piece,
    ) {
        piece.mark();
        let mut tasks = Vec::from_iter(piece.ids());
        let bytes: usize = piece.tasks.iter().map(|it| it.task.body.len()).sum();
        let mean_bytes = bytes / tasks.len().max(1);
        let stored = context
            .journal
            .as_ref()
            .map(|_| Stored::all(&piece))
            .unwrap_or_default();
        let owned = self.merge(context, queue, |context, owned| {
            context.with_stored(stored, |it| owned.merge(it, piece, Source::Own));
        });
        if let Some(journal) = &mut context.journal {
            tasks.retain(|id| !owned.store().contains(*id));
            journal.note_removed(queue, &tasks, |_| mean_bytes);
        }
    }

    /// Notes that a queue has merged all pieces from this node's own replicas and disk. Schedules a
    /// step that replicates the queue, or hands it off.
    pub(in crate::queues) fn end_own_merge(&mut self, context: &mut Context, queue: &Bytes) {
        context
            .incoming
            .close(queue, context.me, context.awake_time());
        context.steps.defer(queue, context.now);
        self.note_merged(context, context.me, queue);
    }

    fn note_merged(&self, context: &mut Context, from: Instance, queue: &Bytes) {
        context.decisions.note_queue(queue, || {
            let name = context.mesh.name_of(from);
            let tasks = self.copy_of(queue).map_or(0, |it| it.store.len());
            format!("has merged the last piece from {name}, and has {tasks} tasks")
        });
    }

    /// Adds what the queues wait for, and the nodes that have yet to remove their replicas.
    pub(in crate::queues) fn list_waits(&self, context: &Context, waits: &mut Vec<Wait>) {
        for owned in self.queues.all().values() {
            owned.list_waits(context, waits);
        }
        for key in self.queues.unreleased() {
            let name = context.mesh.describe(key.node);
            let wait = Wait::new(format!("waits for {name} to remove its former replica"));
            waits.push(wait.of_queue(&key.queue));
        }
    }

    pub(in crate::queues) fn merge_finished(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        ids: Vec<FinishedIds>,
    ) {
        self.merge(context, queue, |context, owned| {
            owned.merge(context, Piece::of_finished(ids), Source::Paced)
        });
    }

    /// Sends pieces of a queue to its next owner or its replica, as far as the limits on unacked
    /// pieces allow.
    pub(in crate::queues) fn send_pieces(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.send_pieces(context);
        }
    }

    /// Notes that `peer` now has the same ring as this node. So if it has handed off queues to this
    /// node that it owns itself, they can be handed back without further delay.
    pub(in crate::queues) fn note_same_ring(&mut self, context: &Context, peer: Instance) {
        let delayed = self
            .queues
            .all()
            .iter()
            .filter(|(_, owned)| owned.delays_handoff(context, peer));
        for queue in delayed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            if let Some(owned) = self.queues.get_mut(&queue) {
                owned.note_same_ring(peer);
            }
        }
    }

    /// A node reports that it has the bodies of these tasks, so pieces for that node can omit them.
    pub(in crate::queues) fn handle_has(
        &mut self,
        from: Instance,
        queue: &Bytes,
        ids: Vec<IdRange>,
    ) {
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.handle_has(from, Held::of(ids));
        }
    }

    pub(in crate::queues) fn clear_held(&mut self, queue: &Bytes) {
        if let Some(owned) = self.queues.get_mut(queue) {
            owned.clear_held();
        }
    }

    /// Finds a queue whose workers wait for tasks that are still being handed off to this node, and
    /// asks the former owner for more pieces. Requested pieces bypass the limit on unacked pieces,
    /// so each tick asks for only one queue.
    pub(super) fn ask_for_pieces(&mut self, context: &mut Context) {
        let wanted = context
            .incoming
            .in_turn(&self.last_asked_queue)
            .take(MAX_SEARCHED)
            .find(|(queue, from)| {
                let is_wanted = self
                    .queues
                    .get(queue)
                    .is_some_and(|it| it.wants_pieces(context));
                is_wanted
                    && *from != context.me
                    && context.mesh.is_live(*from)
                    && context.owns(queue)
            });
        if let Some((queue, from)) = wanted {
            let queue = queue.clone();
            self.last_asked_queue = queue.clone();
            context.send(from, Message::AskPieces { queue });
        }
    }

    /// Handles a request from a queue's next owner for more pieces of the hand-off. If this node
    /// has nothing left of the queue, it sends an empty last piece, so that the next owner stops
    /// waiting.
    pub(in crate::queues) fn handle_ask(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
    ) {
        match self.queues.get_mut(queue).filter(|it| !it.has_handed_off()) {
            Some(owned) => owned.handle_ask(context, from),
            None => {
                let queue = queue.clone();
                let seq = context.next_seq();
                context.send(
                    from,
                    Message::Handoff {
                        queue,
                        seq,
                        last: true,
                        piece: Piece::default(),
                    },
                );
            }
        }
    }

    /// A replica acks all changes of a queue up to `seq`.
    pub(in crate::queues) fn handle_ack(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: ChangeSeq,
    ) {
        if self.queues.handle_ack(context, from, queue, seq) {
            self.advance(context, queue);
        }
    }

    /// Handles a new session from this node to `peer`. The queues resend the messages that may have
    /// been lost with the previous session.
    pub(in crate::queues) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        self.queues.handle_link_up(context, peer);
    }

    /// Handles a new session from `peer` to this node. The peer's earlier acks may be lost. So this
    /// node resends the list of the queues that the peer should replicate, the requests to remove
    /// replicas, and the unacked pieces of hand-offs.
    pub(in crate::queues) fn handle_linked_back(&mut self, context: &mut Context, peer: Instance) {
        self.queues.handle_linked_back(context, peer);
    }

    /// Handles the finished ids that a queue's current owner has sent. If this node is still
    /// handing the queue off, it drops the finished tasks from its copy, without waiting for their
    /// pieces to be acked.
    pub(in crate::queues) fn handle_finished(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        ids: Vec<FinishedIds>,
    ) {
        let Some(copy) = self.copy_of(queue) else {
            return;
        };
        if context.owns(queue) {
            return;
        }

        let has_finished_task = ids
            .iter()
            .flat_map(FinishedIds::id_ranges)
            .any(|range| copy.store.within(range).next().is_some());
        if has_finished_task {
            self.merge_finished(context, queue, ids);
            self.advance(context, queue);
        }
    }

    /// Applies the ids that a command has finished at another node to this node's copy of a queue.
    pub(in crate::queues) fn handle_notice(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        ids: Vec<FinishedIds>,
    ) {
        let is_switch = ids.iter().any(FinishedIds::is_switch);
        if context.owns(queue) || is_switch && self.queues.get_active(queue).is_some() {
            self.merge_finished(context, queue, ids);
            self.advance(context, queue);
        } else {
            self.handle_finished(context, queue, ids);
        }
    }

    /// Sends a queue's finished ids to node `to`. That node has asked for them, so that it can drop
    /// finished tasks that it has parked or has yet to hand off.
    pub(in crate::queues) fn send_finished(
        &self,
        context: &mut Context,
        to: Instance,
        queue: &Bytes,
    ) {
        let Some(owned) = self.queues.get(queue) else {
            return;
        };

        for ids in owned.copy().finished.export(context.now) {
            let queue = queue.clone();
            context.send(to, Message::FinishedIds { queue, ids });
        }
    }
}
