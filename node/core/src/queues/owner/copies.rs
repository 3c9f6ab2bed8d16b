//! What the owner exchanges with the other copies of its queues: hand-offs and replicas.

use bincode::serde::Compat;
use bytes::Bytes;

use super::QueueOwner;
use super::queue::OwnedQueue;
use crate::mesh::Instance;
use crate::queues::context::Context;
use crate::queues::replica::Replica;
use crate::wire::queues::{Message, Piece};

impl QueueOwner {
    /// A former owner hands off a piece of a queue.
    pub(in crate::queues) fn handle_piece(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: u64,
        last: bool,
        mut piece: Piece,
    ) {
        if context.is_in_doubt(from) {
            piece.mark();
        }
        let owned = self.merge(context, queue, [piece]);
        owned.note_piece(from, seq, last, context.now);
        self.advance(context, queue);
    }

    /// The next owner and its replica have a piece.
    pub(in crate::queues) fn handle_moved(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: u64,
    ) {
        let owned = self.queues.get_mut(queue);
        if owned.is_some_and(|it| it.handle_moved(context, from, seq)) {
            self.advance(context, queue);
            self.drop_moved(context, queue);
        }
    }

    /// Forgets a queue that was handed off, once no worker's node reports its tasks here any more.
    pub(super) fn drop_moved(&mut self, context: &mut Context, queue: &Bytes) {
        if self.queues.get(queue).is_some_and(|it| it.is_vacated()) {
            self.drop_queue(context, queue);
        }
    }

    /// Continues with the replica of an owner that has died.
    pub(super) fn promote(&mut self, context: &mut Context, queue: &Bytes, replica: Replica) {
        replica.note_dropped(context, queue);
        let owned = self.merge_marked(context, queue, replica.into_pieces(context.now));
        owned.note_promoted(context.now);
    }

    /// Merges a copy that does not know whether workers have had its tasks.
    pub(in crate::queues) fn merge_marked(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        mut pieces: Vec<Piece>,
    ) -> &mut OwnedQueue {
        pieces.iter_mut().for_each(Piece::mark);
        self.merge(context, queue, pieces)
    }

    /// Adds tasks of a backup that a queue lacks.
    pub(in crate::queues) fn append(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        pieces: Vec<Piece>,
    ) {
        let owned = self.open(context, queue);
        let before = owned.copy().store.bytes();
        pieces.into_iter().for_each(|it| owned.append(context, it));
        let added = owned.copy().store.bytes() - before;
        self.free_bytes = self.free_bytes.saturating_sub(added);
        self.advance(context, queue);
    }

    /// A replica includes all changes up to this one.
    pub(in crate::queues) fn handle_ack(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: u64,
    ) {
        self.replication.note_forgotten(from, queue, seq);
        if let Some(owned) = self.queues.get_mut(queue)
            && self.replication.handle_ack(context, owned, from, seq)
        {
            self.advance(context, queue);
        }
    }

    /// Sends a node the list of the replicas that belong there. One of the nodes may have
    /// considered the other dead by mistake. Then the other one has continued with its replicas, or
    /// has missed a request to remove one.
    pub(super) fn list_replicas(&self, context: &mut Context, to: Instance) {
        let queues = self.queues.values().filter(|it| it.has_replica_at(to));
        let queues = queues.map(|it| Compat(it.name().clone())).collect();
        context.send(to, Message::Replicas(queues));
    }
}
