//! Spares are copies of queues that no owner updates any more, such as the replicas of a dead
//! owner. Step by step, they are either merged into this node's own queues or dropped.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::copies::Amount;
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::queues::context::{Context, Line, PeerQueue};
use crate::queues::copy::{Former, QueueCopy, Reader, Store};
use crate::wire::queues::{Change, Piece};

/// The spares: copies of queues that no owner updates any more, and that wait to be merged into
/// this node's own queues or to be dropped.
///
/// **Invariant:** each entry of `queues` has at least one spare, and is in the round-robin `turns`.
/// A task stays on the disk for as long as it is in a spare.
#[derive(Debug, Default)]
pub(in crate::queues) struct Spares {
    queues: BTreeMap<Bytes, Vec<Spare>>,
    turns: Line,
    /// For each copy that was just scheduled for a merge: the queue's name, and the count and size
    /// of its unfinished tasks. The owner's code fetches this list, to know which tasks to expect.
    promoted: Vec<(Bytes, Amount)>,
}

#[derive(Debug)]
struct Spare {
    copy: QueueCopy,
    former: Former,
    disposition: Disposition,
}

#[derive(Debug)]
enum Disposition {
    /// The copy is merged into this node's own queue. It is either the replica of a dead owner, or
    /// a parked copy that is needed again.
    Merge(Reader),
    /// The copy is dropped, because `owner` no longer needs this replica. With `parks`, its tasks
    /// are parked on the disk instead of erased.
    Drop { owner: Instance, parks: bool },
}

impl Spares {
    pub(in crate::queues) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Schedules `copy` to be merged, step by step, into this node's own queue. So are the tasks in
    /// `former`, which the replica had before its owner last restarted the replication.
    pub(in crate::queues) fn promote(&mut self, queue: Bytes, copy: QueueCopy, former: Former) {
        let spare = Spare {
            copy,
            former,
            disposition: Disposition::Merge(Reader::new()),
        };
        self.promoted.push((queue.clone(), spare.open()));
        self.add(queue, spare);
    }

    /// Schedules a replica that its owner no longer needs to be dropped, step by step. Its tasks do
    /// not count as finished, because they may have moved to other nodes.
    pub(super) fn release(
        &mut self,
        context: &Context,
        PeerQueue { node: owner, queue }: PeerQueue,
        copy: QueueCopy,
        former: Former,
    ) {
        let parks = context.journal.is_some() && context.parked.is_needed(&context.mesh);
        let mut spare = Spare {
            copy,
            former,
            disposition: Disposition::Drop { owner, parks },
        };
        spare.clear_held();
        self.add(queue, spare);
    }

    fn add(&mut self, queue: Bytes, spare: Spare) {
        self.turns.push(&queue);
        self.queues
            .entry(queue)
            .or_insert_with(|| Vec::with_capacity(1))
            .push(spare);
    }

    /// Schedules the replicas that were waiting to be parked for a merge into this node's own
    /// queues instead. Called when a node has gone, which may have had the other copies of their
    /// tasks.
    pub(in crate::queues) fn promote_parked(&mut self) {
        for (queue, spares) in &mut self.queues {
            for spare in spares {
                if let Disposition::Drop { parks: true, .. } = spare.disposition {
                    spare.disposition = Disposition::Merge(Reader::new());
                    self.promoted.push((queue.clone(), spare.open()));
                }
            }
        }
    }

    /// Returns the copies that were scheduled for a merge since the last call: for each, the
    /// queue's name, and the count and size of its unfinished tasks.
    pub(in crate::queues) fn take_promoted(&mut self) -> Vec<(Bytes, Amount)> {
        std::mem::take(&mut self.promoted)
    }

    pub(in crate::queues) fn of_queue(
        &self,
        queue: &Bytes,
    ) -> impl Iterator<Item = (&QueueCopy, &Former)> + use<'_> {
        self.queues
            .get(queue)
            .into_iter()
            .flatten()
            .map(|it| (&it.copy, &it.former))
    }

    pub(in crate::queues) fn is_merging(&self, queue: &Bytes) -> bool {
        self.queues
            .get(queue)
            .into_iter()
            .flatten()
            .any(Spare::is_merged)
    }

    /// For each copy that is being merged into this node's own queues: the queue's name, and the
    /// count and size of the tasks that are not merged yet.
    pub(in crate::queues) fn unmerged_amounts(&self) -> impl Iterator<Item = (&Bytes, Amount)> {
        self.queues.iter().flat_map(|(queue, spares)| {
            spares
                .iter()
                .filter(|it| it.is_merged())
                .map(move |it| (queue, it.stores().map(Store::amount).sum()))
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.queues
            .values()
            .flatten()
            .flat_map(Spare::stores)
            .map(Store::bytes)
            .sum()
    }

    pub(super) fn clear_held(&mut self, queue: &Bytes) {
        self.queues
            .get_mut(queue)
            .into_iter()
            .flatten()
            .for_each(Spare::clear_held);
    }

    /// Continues the stepwise work of dropping unneeded replicas and reading promoted ones. Returns
    /// a queue's name and the next piece for the caller to merge into that queue, or `None` if the
    /// work or the current step is over. `replica_of` finds this node's current replica of an
    /// owner's queue.
    pub(super) fn advance<'a>(
        &mut self,
        context: &mut Context,
        replica_of: impl Fn(Instance, &Bytes) -> Option<&'a QueueCopy>,
    ) -> Option<(Bytes, Piece)> {
        invariant("spare copies wait for their turns", || {
            self.turns.is_empty() == self.queues.is_empty()
        });

        while !context.steps.is_spent() {
            let queue = self.turns.pop()?;
            let spares = self.queues.get_mut(&queue)?;
            context.steps.spend_visit();
            let (piece, is_over) = spares[0].advance(context, &queue, &replica_of);
            if is_over {
                spares.remove(0);
            }
            if spares.is_empty() {
                self.queues.remove(&queue);
            } else {
                self.turns.push(&queue)
            }
            if let Some(piece) = piece {
                return Some((queue, piece));
            }
        }

        if !self.is_empty() {
            context.steps.ask(context.now);
        }
        None
    }
}

impl Spare {
    fn is_merged(&self) -> bool {
        matches!(self.disposition, Disposition::Merge(_))
    }

    fn stores(&self) -> impl Iterator<Item = &Store> {
        self.former.stores().iter().chain([&self.copy.store])
    }

    /// The count and size of the tasks that are left in this copy, without dead letters.
    fn open(&self) -> Amount {
        let dead = |store: &Store| Amount {
            items: store.dead(),
            bytes: store.dead_bytes(),
        };
        self.stores().map(|it| it.amount().less(dead(it))).sum()
    }

    fn clear_held(&mut self) {
        self.copy.store.clear_held();
        self.former.clear_held();
    }

    /// Removes the next batch of tasks from this copy. Returns them as a piece if the copy is being
    /// merged, or `None` if it is being dropped. The flag says whether the copy is now empty.
    fn advance<'a>(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        replica_of: impl Fn(Instance, &Bytes) -> Option<&'a QueueCopy>,
    ) -> (Option<Piece>, bool) {
        let Self {
            copy,
            former,
            disposition,
        } = self;
        let is_refilled = former.restore_if_empty(copy);
        match disposition {
            Disposition::Merge(reader) => {
                if is_refilled {
                    *reader = Reader::new();
                }
                let read = reader.read(copy, context.limits.piece_bytes(), context.now);
                context
                    .steps
                    .spend(read.piece.tasks.len() + read.piece.message_ids.len() / 2);
                copy.apply(&Change::Gone(read.piece.ids().collect()), context.now);
                (Some(read.piece), read.is_last && former.stores().is_empty())
            }
            Disposition::Drop { owner, parks } => {
                let tasks: Vec<_> = copy
                    .store
                    .iter()
                    .take(context.steps.allowance())
                    .map(|(id, _)| id)
                    .collect();
                context.steps.spend(tasks.len());

                // If this copy has no idempotency keys, look up the keys and finished ids of its
                // tasks in the queue's current replica. When an owner restarts the replication,
                // only the old tasks move to this copy, while their keys and ids stay in the
                // replica.
                let ids = match replica_of(*owner, queue) {
                    Some(replica) if copy.deduplication.is_empty() => replica,
                    _ => &*copy,
                };
                let moved: Vec<_> = tasks
                    .iter()
                    .filter(|id| !ids.finished.contains(**id))
                    .copied()
                    .collect();
                if let Some(journal) = &mut context.journal {
                    journal.note_gone(*owner, queue, ids, &moved);
                    journal.note_removed(queue, &tasks, |id| copy.store.cost(id));
                }

                if *parks {
                    context.park(queue, &copy.store, &ids.deduplication, &moved);
                }
                copy.apply(&Change::Gone(tasks), context.now);

                let is_over = copy.store.len() == 0 && former.stores().is_empty();
                if is_over {
                    context.note_dropped(queue);
                }
                (None, is_over)
            }
        }
    }
}
