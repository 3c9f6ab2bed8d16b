//! The owner's side of the replication of one queue: sends changes to the replica, and tracks its
//! acks.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::backfill::Backfill;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::queues::context::{Context, Route};
use crate::queues::copy::{Held, QueueCopy, Reader, Store};
use crate::queues::sequences::ChangeSeq;
use crate::wire::queues::{Change, Message, Piece};

/// The owner's state of the replication of one queue: the progress of the current replica, and the
/// nodes that still have an earlier replica.
///
/// **Invariant:** the node of the current replica is not in `former`.
#[derive(Debug, Default)]
pub(in crate::queues::owner) struct Feeds {
    current: Option<Feed>,
    /// The nodes that have an earlier replica of the queue. They keep their replicas until the
    /// current replica has all tasks.
    former: BTreeSet<Instance>,
    /// Since when the queue has lacked a complete replica, although another live node could store
    /// one.
    missing_since: Option<Time>,
    /// The sequence number of the owner's latest change to this queue.
    last: ChangeSeq,
    /// The last change that has begun a replica, or passed it the finished ids of another copy.
    last_inherited: ChangeSeq,
}

/// The stream of changes from the owner to the current replica.
#[derive(Debug)]
struct Feed {
    to: Instance,
    /// The sequence numbers of three changes: the first for this replica (`first`), the last that
    /// was sent to it (`seq`), and the last that it has acked (`acked`).
    first: ChangeSeq,
    seq: ChangeSeq,
    acked: ChangeSeq,
    /// The sequence number of the change that ends the backfill. Once the replica has acked it, the
    /// replica is complete. `MAX` until that change is sent.
    complete_at: ChangeSeq,
    backfill: Option<Box<Backfill>>,
    /// The tasks whose bodies the replica's node already has.
    held: Held,
}

impl Feeds {
    /// The node with the current replica.
    pub(super) fn replica(&self) -> Option<Instance> {
        self.current.as_ref().map(|feed| feed.to)
    }

    /// The nodes with the current replica or a former one.
    pub(in crate::queues::owner) fn nodes(&self) -> impl Iterator<Item = Instance> {
        let former = self.former.iter().copied();
        self.replica().into_iter().chain(former)
    }

    /// Starts to replicate the queue to node `to`, which gets all changes from now on. The existing
    /// tasks must be sent separately.
    pub(super) fn begin(&mut self, context: &Context, to: Instance) {
        invariant("a queue has one current replica", || self.current.is_none());
        self.former.remove(&to);
        self.current = Some(Feed {
            to,
            first: context.last_seq().next(),
            seq: ChangeSeq::ZERO,
            acked: ChangeSeq::ZERO,
            complete_at: ChangeSeq::MAX,
            backfill: None,
            held: Held::default(),
        });
    }

    /// Stops sending changes to the current replica. Its node is remembered, so that it can later
    /// be told to remove the replica.
    pub(super) fn end(&mut self, context: &mut Context) {
        if let Some(feed) = self.current.take() {
            self.former.insert(feed.to);
            if let Some(backfill) = feed.backfill {
                backfill.abandon(context);
            }
        }
    }

    pub(super) fn take_former(&mut self) -> BTreeSet<Instance> {
        invariant("former replicas stay until the next is complete", || {
            self.current.is_none() || self.is_complete()
        });
        invariant("the current replica is never released", || {
            self.replica().is_none_or(|it| !self.former.contains(&it))
        });
        std::mem::take(&mut self.former)
    }

    /// Sends a change to the current replica.
    pub(super) fn send(&mut self, context: &mut Context, queue: &Bytes, change: Change) {
        let seq = ChangeSeq(context.next_seq());
        self.last = seq;
        let has_ids = matches!(&change, Change::Backlog(piece) if !piece.finished.is_empty());
        if has_ids || change == Change::Reset {
            self.last_inherited = seq;
        }

        if let Some(feed) = &mut self.current {
            let change = feed.omit_held(change);
            let message = Message::Replicate {
                queue: queue.clone(),
                after: std::mem::replace(&mut feed.seq, seq).0,
                seq: seq.0,
                change,
            };
            context.send(feed.to, message);
        }
    }

    /// Notes that node `from` has stored the queue's changes up to `seq`. Returns `false`, and
    /// ignores the ack, if it is not from the current replica.
    pub(super) fn handle_ack(
        &mut self,
        context: &mut Context,
        from: Instance,
        seq: ChangeSeq,
    ) -> bool {
        match &mut self.current {
            Some(feed) if feed.to == from && (feed.first..=feed.seq).contains(&seq) => {
                feed.acked = feed.acked.max(seq);
                if let Some(backfill) = &mut feed.backfill {
                    backfill.handle_ack(context, seq);
                }
                feed.backfill.take_if(|it| it.is_over());
                true
            }
            _ => false,
        }
    }

    pub(super) fn backfill(&self) -> Option<&Backfill> {
        self.current.as_ref()?.backfill.as_deref()
    }

    pub(super) fn backfill_mut(&mut self) -> Option<&mut Backfill> {
        self.current.as_mut()?.backfill.as_deref_mut()
    }

    /// Whether the replica's backfill still has pieces to send.
    pub(in crate::queues::owner) fn is_filling(&self) -> bool {
        self.backfill().is_some_and(|it| it.reader.is_some())
    }

    /// Starts to send the replica the existing tasks, which `reader` reads. The replica counts as
    /// incomplete until it has them all.
    pub(super) fn fill_from(&mut self, reader: Reader) {
        if let Some(feed) = &mut self.current {
            feed.backfill.get_or_insert_default().reader = Some(reader);
            feed.complete_at = ChangeSeq::MAX;
        }
    }

    /// Extends or restarts the replica's backfill, so that it also sends the tasks and finished ids
    /// that the caller is about to merge into `store`.
    pub(super) fn extend_backfill(&mut self, store: &Store) {
        let reader = self.backfill_mut().and_then(|it| it.reader.take());
        if reader.is_none()
            && store.len() > 0
            && let Some(feed) = &mut self.current
        {
            feed.held = store.held().clone();
        }
        let mut reader = reader.unwrap_or_else(|| Reader::after(store));
        reader.lift_limit();
        reader.rewind_ids();
        self.fill_from(reader);
    }

    /// Sends the replica further pieces of the tasks that it lacks, up to the limit of unacked
    /// bytes.
    pub(super) fn send_backfill(&mut self, context: &mut Context, queue: &Bytes, copy: &QueueCopy) {
        while let Some(route) = self.replica().map(Route::Replica)
            && !self.would_fill_disk(context, &copy.store)
            && let Some(reader) = self.backfill_mut().and_then(|it| it.reader.as_mut())
            && context.windows.admits(route, queue)
        {
            // Stop the reader at the current end of the queue, because later tasks are replicated
            // as they are pushed.
            reader.limit(&copy.store);
            let read = reader.read(copy, context.limits.piece_bytes(), context.now);
            self.send(context, queue, Change::Backlog(read.piece));
            if read.is_last {
                self.complete_backfill(context, queue);
            }
            let change = self.last;
            let permit = context
                .windows
                .reserve_room(route, read.weight, context.now);
            let backfill = self.backfill_mut().expect("only an ack ends it");
            backfill.note_sent(change, read.amount, permit);
        }
    }

    /// Whether the next piece of the backfill would take room on a nearly full disk.
    fn would_fill_disk(&self, context: &Context, store: &Store) -> bool {
        if let Some(feed) = &self.current
            && context.mesh.is_disk_short(feed.to)
            && let Some(backfill) = &feed.backfill
            && let Some(reader) = &backfill.reader
        {
            let next = reader.unread_tasks(store).next().map(|(id, _)| id);
            return reader.brings_new(next, &feed.held);
        }
        false
    }

    /// Tells the replica that the backfill has ended, so that it now has the whole queue.
    pub(super) fn complete_backfill(&mut self, context: &mut Context, queue: &Bytes) {
        self.send(context, queue, Change::Seen(Vec::new()));
        if let Some(feed) = &mut self.current {
            feed.complete_at = feed.seq;
            if let Some(backfill) = &mut feed.backfill {
                backfill.reader = None;
            }
        }
    }

    /// The tasks whose bodies `node` already has, or `None` if that node does not have the current
    /// replica.
    pub(super) fn held_by(&mut self, node: Instance) -> Option<&mut Held> {
        let feed = self.current.as_mut().filter(|it| it.to == node)?;
        Some(&mut feed.held)
    }

    pub(in crate::queues::owner) fn is_complete(&self) -> bool {
        self.current
            .as_ref()
            .is_some_and(|feed| feed.acked >= feed.complete_at)
    }

    /// Starts or clears the time for which the queue has lacked a complete replica. That time runs
    /// only while another node is alive.
    pub(super) fn observe(&mut self, context: &Context) {
        let since = self.missing_since.unwrap_or(context.now);
        let is_missing = !context.mesh.live().is_empty() && !self.is_complete();
        self.missing_since = is_missing.then_some(since);
    }

    pub(super) fn missing_since(&self) -> Option<Time> {
        self.missing_since
    }

    /// The sequence number at which the changes for the current replica begin, or `None` without a
    /// replica.
    pub(super) fn first_change(&self) -> Option<ChangeSeq> {
        self.current.as_ref().map(|feed| feed.first)
    }

    /// The sequence number of the owner's latest change to this queue.
    pub(in crate::queues::owner) fn last_change(&self) -> ChangeSeq {
        self.last
    }

    /// The last change that may have brought the replica a command from a former owner.
    pub(super) fn last_inherited(&self) -> ChangeSeq {
        self.last_inherited
    }

    /// Whether the replica is complete and has this change, and the disks of both nodes have it.
    pub(in crate::queues::owner) fn is_replicated(
        &self,
        context: &Context,
        change: ChangeSeq,
    ) -> bool {
        (self.current.is_none() || self.is_complete()) && self.acked_change(context) >= change
    }

    /// The sequence number up to which the replica has acked the queue's changes, or `MAX` without
    /// a replica.
    pub(super) fn replicated_change(&self) -> ChangeSeq {
        self.current.as_ref().map_or(ChangeSeq::MAX, |it| it.acked)
    }

    /// The sequence number up to which the queue's changes are both acked by the replica and synced
    /// to this node's disk. If there is no replica or no disk, only the other counts. With neither,
    /// the result is `MAX`.
    pub(in crate::queues::owner) fn acked_change(&self, context: &Context) -> ChangeSeq {
        self.replicated_change().min(context.synced())
    }
}

impl Feed {
    /// Removes from a change the task bodies that the replica's node already has.
    fn omit_held(&mut self, mut change: Change) -> Change {
        match &mut change {
            Change::Backlog(piece) => {
                self.held.omit(piece);
                self.note_sent(piece);
            }
            Change::Merge(piece) => self.note_sent(piece),
            Change::HandedOff(_) => self.held = Held::default(),
            _ => {}
        }
        change
    }

    /// Notes that the replica has been sent the tasks in `piece`, so that a running backfill does
    /// not send their bodies again.
    fn note_sent(&mut self, piece: &Piece) {
        if self.backfill.is_some() {
            for task in &piece.tasks {
                self.held.add(task);
            }
        }
    }
}
