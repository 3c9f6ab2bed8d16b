//! Receives the pieces of queues that other nodes hand off or replicate to this node. If this node
//! already has a task in another copy, the task's body is not transferred, allocated or written to
//! the disk again.

use bytes::Bytes;

use super::Queues;
use super::context::PeerQueue;
use super::copy::{Held, MAX_HELD};
use super::disk::{Stored, copies_of};
use super::sequences::{ChangeSeq, PieceSeq};
use crate::copies::Amount;
use crate::mesh::Instance;
use crate::wire::queues::{Change, FinishedIds, Message, Piece};

impl Queues {
    /// A former owner announces that it will hand off more of a queue: about this many tasks and
    /// bytes.
    pub(super) fn handle_announce(
        &mut self,
        from: Instance,
        queue: &Bytes,
        tasks: u64,
        bytes: u64,
    ) {
        // Cap the counts that the peer has sent, so that adding up several announcements cannot
        // overflow.
        let [items, bytes] = [tasks, bytes].map(|it| it.min(1 << 40) as usize);
        self.owner
            .expect_copy(&mut self.context, from, queue, Amount { items, bytes });
        self.send_held(from, queue);
    }

    /// A former owner says whether it has sent all due tasks of a queue. The rest of its hand-off
    /// then holds no other task back.
    pub(super) fn handle_due(&mut self, from: Instance, queue: &Bytes, has_sent_due: bool) {
        self.context.incoming.note_due(queue, from, has_sent_due);
        if has_sent_due {
            self.owner.advance(&mut self.context, queue);
        }
    }

    /// Merges a piece of a queue that its former owner `from` hands off. If the piece omits a task
    /// body that this node lacks, it is ignored and gets no ack, so the former owner resends it.
    pub(super) fn handle_piece(
        &mut self,
        from: Instance,
        seq: PieceSeq,
        queue: &Bytes,
        last: bool,
        mut piece: Piece,
    ) {
        let Some(stored) = self.fill_in_bodies(queue, &mut piece) else {
            return;
        };
        let context = &mut self.context;
        let owner = &mut self.owner;
        owner.adopt_finished(context, &self.replicas, queue, &piece);
        context.with_stored(stored, |context| {
            owner.handle_piece(context, from, queue, seq, last, piece)
        });
    }

    /// An owner sends change number `seq` for a replica at this node. `after` is the number of the
    /// previous change.
    pub(super) fn handle_change(
        &mut self,
        key: PeerQueue,
        after: ChangeSeq,
        seq: ChangeSeq,
        mut change: Change,
    ) {
        let stored = match &mut change {
            // Skip the search for these tasks' bodies in this node's other copies of the queue.
            // After its backfill, a replica gets only newly pushed tasks, which no other copy has.
            Change::Merge(piece) if piece.omitted.is_empty() && self.replicas.is_complete(&key) => {
                Some(Stored::default())
            }
            Change::Merge(piece) | Change::Backlog(piece) => self.fill_in_bodies(&key.queue, piece),
            _ => Some(Stored::default()),
        };
        let Some(stored) = stored else {
            return self.replicas.refuse_change(&mut self.context, key);
        };

        if change == Change::Reset {
            self.send_held(key.node, &key.queue);
        }
        let replicas = &mut self.replicas;
        self.context.with_stored(stored, |context| {
            replicas.handle_change(context, key, after, seq, &change)
        });
        if matches!(change, Change::Seen(_) | Change::Forget) {
            self.advance_spares();
        }
    }

    /// Tells node `to`, which is about to send its copy of `queue`, which tasks this node already
    /// has or knows as finished. That node can then omit their bodies.
    fn send_held(&mut self, to: Instance, queue: &Bytes) {
        let (copies, stores) = copies_of(queue, &self.owner, &self.replicas, &self.context.parked);
        let finished = copies
            .iter()
            .flat_map(|it| it.finished.ranges().take(MAX_HELD / 2));
        let held = Held::of(
            stores
                .iter()
                .flat_map(|it| it.held().ranges())
                .chain(finished),
        );
        let ids = Vec::from_iter(held.ranges());
        if !ids.is_empty() && self.context.mesh.is_live(to) {
            let queue = queue.clone();
            self.context.send(to, Message::Has { queue, ids });
        }
    }

    /// Fills in the task bodies that the sender has omitted from `piece`, from this node's copies
    /// of the queue. Returns which parts of the piece are already on the disk, or `None` if this
    /// node lacks an omitted body.
    fn fill_in_bodies(&mut self, queue: &Bytes, piece: &mut Piece) -> Option<Stored> {
        let (copies, stores) = copies_of(queue, &self.owner, &self.replicas, &self.context.parked);
        let mut omitted = std::mem::take(&mut piece.omitted.0).into_iter().peekable();
        for (at, mut entry) in std::mem::take(&mut piece.tasks).into_iter().enumerate() {
            let id = entry.task.id;
            let is_omitted = omitted.next_if(|it| at == usize::from(*it)).is_some();
            match stores.iter().find_map(|it| it.get(id)) {
                Some(own) if is_omitted || own.body == entry.task.body.0 => {
                    entry.task.body = own.body.clone().into();
                }
                _ if !is_omitted => {}
                _ if copies.iter().any(|it| it.finished.contains(id)) => {
                    piece.finished.push(FinishedIds::of_task(entry.first(), id));
                    continue;
                }
                _ => {
                    self.owner.clear_held(queue);
                    self.replicas.clear_held(queue);
                    self.context.parked.clear_held(queue);
                    return None;
                }
            }

            piece.tasks.push(entry);
        }

        if omitted.next().is_some() {
            return None;
        }

        Some(match self.context.journal {
            Some(_) => Stored::of(piece, &copies, &stores, self.context.now),
            None => Stored::default(),
        })
    }

    /// Does one step of the background work on replicas that have ended: merges promoted replicas
    /// into this node's own queues, and drops the replicas that their owners no longer need.
    pub(super) fn advance_spares(&mut self) {
        let context = &mut self.context;
        let owner = &mut self.owner;
        for (queue, amount) in self.replicas.spares_mut().take_promoted() {
            context.decisions.note_queue(&queue, || {
                "promotes a replica or a parked copy, whose other copy may be gone".into()
            });
            owner.expect_copy(context, context.me, &queue, amount);
        }
        while let Some((queue, piece)) = self.replicas.advance_spares(context) {
            owner.merge_own(context, &queue, piece);
            if !self.replicas.spares().is_merging(&queue) {
                owner.end_own_merge(context, &queue);
            }
        }
    }
}
