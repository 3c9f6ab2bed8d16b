//! What the owner exchanges with the other copies of its queues: hand-offs and replicas.

use bytes::Bytes;

use super::QueueOwner;
use crate::mesh::Instance;
use crate::queues::context::Context;
use crate::queues::copy::{Finished, Store};
use crate::queues::replica::{Replica, Replicas};
use crate::wire::queues::{FinishedIds, Message, Piece};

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
        if context.mesh.is_apart_from(from) {
            piece.mark();
        }
        let owned = self.merge(context, queue, [piece]);
        if last {
            owned.end_merge();
        }
        owned.note_piece(from, seq, context.now);
        self.advance(context, queue);
    }

    /// Merges the finished ids of each replica at this node that knows better than a piece. The
    /// hand-off of that replica's owner would bring them only after workers have got the tasks.
    pub(in crate::queues) fn adopt_finished(
        &mut self,
        context: &mut Context,
        replicas: &Replicas,
        queue: &Bytes,
        piece: &Piece,
    ) {
        for (replica, _) in replicas.of_queue(queue) {
            let own = self.copy_of(queue);
            let would_return = |id| {
                replica.finished.contains(id) && own.is_none_or(|it| !it.finished.contains(id))
            };
            if piece.tasks.iter().map(|it| it.task.id).any(would_return) {
                let finished = replica.finished.export(context.now).into_iter();
                self.merge(context, queue, finished.map(Piece::of_finished));
            }
        }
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
            self.queues.drop_moved(context, queue);
        }
    }

    /// Continues with replicas that have no owner. The next check hands off those of other owners.
    pub(in crate::queues) fn promote(
        &mut self,
        context: &mut Context,
        orphans: Vec<(Bytes, Replica)>,
    ) {
        for (queue, replica) in orphans {
            replica.note_dropped(context, &queue);
            let pieces = marked(replica.into_pieces(context.now));
            let owned = self.merge(context, &queue, pieces);
            owned.end_merge();
            owned.note_promoted();
        }
    }

    /// Merges a copy from this node's disk. Returns the tasks that the queue has then.
    pub(in crate::queues) fn merge_stored(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        pieces: Vec<Piece>,
    ) -> &Store {
        let owned = self.merge(context, queue, marked(pieces));
        owned.end_merge();
        owned.store()
    }

    /// A replica includes all changes up to this one.
    pub(in crate::queues) fn handle_ack(
        &mut self,
        context: &mut Context,
        from: Instance,
        queue: &Bytes,
        seq: u64,
    ) {
        if self.queues.handle_ack(context, from, queue, seq) {
            self.advance(context, queue);
        }
    }

    /// There is a new link to a node.
    pub(in crate::queues) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        self.queues.handle_link_up(context, peer);
    }

    /// A node has a new link to this one.
    pub(in crate::queues) fn handle_linked_back(&mut self, context: &mut Context, peer: Instance) {
        self.queues.handle_linked_back(context, peer);
    }

    /// The owner of a queue has sent its finished ids. A copy that is being handed off drops these
    /// tasks without waiting for the ack.
    pub(in crate::queues) fn handle_finished(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        ids: Vec<FinishedIds>,
    ) {
        let Some(copy) = self.copy_of(queue).filter(|_| !context.owns(queue)) else {
            return;
        };
        let mut finished = Finished::default();
        ids.iter().for_each(|it| finished.merge(it, context.now));
        if copy.store.iter().any(|(id, _)| finished.contains(id)) {
            self.merge(context, queue, [Piece::of_finished(ids)]);
            self.advance(context, queue);
        }
    }

    /// A node with parked tasks or a waiting hand-off asks which tasks are finished.
    pub(in crate::queues) fn tell_finished(
        &self,
        context: &mut Context,
        to: Instance,
        queue: &Bytes,
    ) {
        let (owned, now) = (self.queues.get(queue).into_iter(), context.now);
        for ids in owned.flat_map(|it| it.copy().finished.export(now)) {
            let queue = queue.clone();
            context.send(to, Message::FinishedIds { queue, ids });
        }
    }
}

/// Marks the tasks of a copy that does not know whether workers have had them.
fn marked(mut pieces: Vec<Piece>) -> Vec<Piece> {
    pieces.iter_mut().for_each(Piece::mark);
    pieces
}
