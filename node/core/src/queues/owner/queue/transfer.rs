//! The pieces of one hand-off, on their way to the next owner.

use std::collections::BTreeMap;

use zmesh_partition::Partition;

use super::pieces::{Pieces, Place};
use super::replicated::ReplicatedCopy;
use crate::copies::Amount;
use crate::decisions::Wait;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::queues::context::{Context, Permit, Route};
use crate::queues::copy::{Held, Reader};
use crate::queues::sequences::PieceSeq;
use crate::queues::timers::{
    HANDOFF_ANNOUNCE_EVERY, HANDOFF_ASK_FINISHED_EVERY, HANDOFF_REPEAT_AFTER,
    MAX_HANDOFF_REPEAT_AFTER,
};
use crate::wire::Trailing;
use crate::wire::queues::{Change, Message, Standing};

/// How many pieces of a hand-off are sent in spite of a full send window, each time the next owner
/// asks for more.
const ASKED_PIECES: usize = 4;

/// One hand-off of a queue to its next owner.
///
/// **Invariant:** each sent task is marked as redelivered in this node's copy. Either the next
/// owner has acked the task, or its piece is in `unacked`.
#[derive(Debug)]
pub(super) struct Transfer {
    to: Instance,
    pieces: Pieces,
    /// Whether all pieces of the hand-off have been sent, though not necessarily acked.
    is_sent: bool,
    /// A piece has had a task, so the next owner knows that it has all finished ids.
    has_sent_task: bool,
    /// How many pieces were sent before, and have yet to be repeated.
    repeats: usize,
    is_announced: bool,
    announced_at: Time,
    unacked: BTreeMap<PieceSeq, UnackedPiece>,
    /// The count and size of the tasks that the next owner has acked, but that this node has not
    /// yet removed from its copy.
    acked: Amount,
    /// The tasks whose bodies the next owner already has, so that pieces can omit these bodies.
    held: Held,
    /// Whether the handed-off tasks must be parked on this node's disk instead of erased. It is set
    /// if a piece is acked at a time when the next owner and its replica may not both have disks.
    must_park: bool,
    /// When a piece was last sent or acked, and how long to wait from then before unacked pieces
    /// are repeated.
    progress_at: Time,
    resend_timeout: Time,
    asked_at: Time,
}

#[derive(Debug)]
struct UnackedPiece {
    start: Place,
    amount: Amount,
    /// It has tasks other than dead letters.
    has_open: bool,
    permit: Permit,
}

impl Transfer {
    pub(super) fn new(to: Instance, reader: Reader, now: Time) -> Self {
        Self {
            to,
            pieces: Pieces::new(reader),
            is_sent: false,
            has_sent_task: false,
            repeats: 0,
            is_announced: false,
            announced_at: now,
            unacked: BTreeMap::new(),
            acked: Amount::default(),
            held: Held::default(),
            must_park: false,
            progress_at: now,
            resend_timeout: HANDOFF_REPEAT_AFTER,
            asked_at: now,
        }
    }

    pub(super) fn to(&self) -> Instance {
        self.to
    }

    pub(super) fn acked(&self) -> Amount {
        self.acked
    }

    pub(super) fn pieces(&self) -> &Pieces {
        &self.pieces
    }

    pub(super) fn has_unacked_open(&self) -> bool {
        self.unacked.values().any(|it| it.has_open)
    }

    pub(super) fn is_repeating(&self) -> bool {
        self.repeats > 0 && !self.is_sent
    }

    pub(super) fn is_acked(&self) -> bool {
        self.is_sent && self.unacked.is_empty()
    }

    /// Whether the hand-off is still at the start of the queue, so that all its pieces have yet to
    /// be sent.
    pub(super) fn is_unread(&self) -> bool {
        self.pieces.reader().is_at_start()
    }

    pub(super) fn set_held(&mut self, held: Held) {
        self.held = held;
    }

    /// Sends as many pieces as the window admits.
    pub(super) fn send(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        while !self.is_sent
            && !self.would_fill_disk(context, copy)
            && context.windows.admits(Route::Owner(self.to), copy.name())
        {
            self.send_piece(context, copy);
        }
    }

    fn would_fill_disk(&self, context: &Context, copy: &ReplicatedCopy) -> bool {
        self.node_without_room(context, copy).is_some()
    }

    /// The node on whose nearly full disk the next piece would take room, if any: the next owner,
    /// or the replica to which that passes it on.
    fn node_without_room(&self, context: &Context, copy: &ReplicatedCopy) -> Option<Instance> {
        let mesh = &context.mesh;
        let has_reached_tasks = self.has_sent_task || self.pieces.has_read_due();
        if !mesh.is_any_disk_short() || !has_reached_tasks {
            return None;
        }

        let next = self.pieces.unread(copy.store()).next().map(|(id, _)| id);
        let brings_new = |held: &Held| self.pieces.reader().brings_new(next, held);
        if mesh.is_disk_short(self.to) && brings_new(&self.held) {
            return Some(self.to);
        }

        let has_copy = |node| copy.feeds().nodes().any(|it| it == node);
        let mut owners = mesh.ring().owners(Partition::of_topic(copy.name()));
        let replica = owners.find(|it| *it != self.to)?;
        let needs_room =
            mesh.is_disk_short(replica) && !has_copy(replica) && brings_new(&Held::default());
        needs_room.then_some(replica)
    }

    /// What keeps the hand-off from going on.
    pub(super) fn wait(&self, context: &Context, copy: &ReplicatedCopy) -> Option<Wait> {
        let mesh = &context.mesh;
        let what = if self.is_acked() {
            return None;
        } else if context.outbox.is_handing_off(self.to) {
            "room on the link".into()
        } else if !self.unacked.is_empty() {
            "an ack, which comes when that node's disk and its replica have the tasks".into()
        } else if let Some(node) = self.node_without_room(context, copy) {
            let name = mesh.name_of(node);
            format!("room on the nearly full disk of {name}, which must store the tasks")
        } else {
            "its turn, behind the unacked pieces of other queues".into()
        };

        let name = mesh.describe(self.to);
        let text = format!("the hand-off to {name} waits for {what}");
        Some(Wait::at(self.acked.items as u64, text))
    }

    /// Sends a few pieces beyond the window, because the next owner has run out of tasks.
    pub(super) fn send_asked(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        if self.unacked.is_empty() && self.would_fill_disk(context, copy) {
            self.pieces.sort_postponed(copy.store());
        }
        for _ in 0..ASKED_PIECES {
            // Workers make room by finishing due tasks, but have no use for the others.
            let must_wait =
                self.would_fill_disk(context, copy) && self.pieces.can_wait(context, copy);
            if !self.is_sent && !must_wait {
                self.send_piece(context, copy);
            }
        }
    }

    /// Sends more pieces of the hand-off without waiting for acks, once the earlier pieces have
    /// left for the link. Used when this node can send, but peers cannot reach it, so that no ack
    /// would arrive.
    pub(super) fn send_blindly(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        if self.unacked.is_empty() || !context.outbox.is_handing_off(self.to) {
            self.send_asked(context, copy);
        }
    }

    /// Sends the next piece to the next owner. The piece takes room in the send window until it is
    /// acked.
    fn send_piece(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        let start = self.pieces.place();
        let seq = context.next_seq();
        let now = context.now;
        let had_sent_due = self.pieces.has_read_due();
        let mut read = self.pieces.read(context, copy);
        if !read.is_last && !self.is_announced {
            self.send_announcement(context, copy, had_sent_due);
        }

        // Mark the sent tasks as redelivered in this node's copy. The next owner may deliver them
        // from now on, so a delivery from here after an aborted hand-off could be a duplicate.
        for id in read.piece.ids() {
            copy.states().mark(id);
        }
        self.has_sent_task |= !read.piece.tasks.is_empty();
        self.repeats = self.repeats.saturating_sub(1);
        self.held.omit(&mut read.piece);

        let permit = context
            .windows
            .reserve_room(Route::Owner(self.to), read.weight, now);
        self.unacked.insert(
            PieceSeq(seq),
            UnackedPiece {
                start,
                amount: read.amount,
                has_open: (read.piece.tasks.iter()).any(|it| it.task.standing != Standing::Dead),
                permit,
            },
        );
        self.is_sent = read.is_last;
        self.progress_at = now;

        let message = Message::Handoff {
            queue: copy.name().clone(),
            seq,
            last: read.is_last,
            piece: read.piece,
        };
        context.send(self.to, message);
        let has_sent_due = self.pieces.has_read_due();
        if has_sent_due && !had_sent_due {
            self.send_announcement(context, copy, has_sent_due);
        }
    }

    /// Tells the next owner how many tasks and bytes this hand-off brings. That owner then reserves
    /// room for them, and keeps newly pushed tasks from overtaking them.
    pub(super) fn announce(&mut self, context: &mut Context, copy: &ReplicatedCopy) {
        if !self.is_sent && !self.is_announced {
            self.send_announcement(context, copy, self.pieces.has_read_due());
        }
    }

    fn send_announcement(
        &mut self,
        context: &mut Context,
        copy: &ReplicatedCopy,
        has_sent_due: bool,
    ) {
        self.is_announced = true;
        self.announced_at = context.now;
        let queue = copy.name().clone();
        let all = copy.store().open() + context.incoming.reserved(&queue);
        let tasks = all.items as u64;
        let bytes = all.bytes as u64;
        context.send(
            self.to,
            Message::Announce {
                queue,
                tasks,
                bytes,
                has_sent_due: Trailing(Vec::from_iter(has_sent_due.then_some(true))),
            },
        );
    }

    /// Handles the next owner's ack of piece `seq`, which frees room in the send window. Returns
    /// `false` if no such piece was unacked.
    pub(super) fn handle_ack(&mut self, context: &mut Context, seq: PieceSeq) -> bool {
        let Some(piece) = self.unacked.remove(&seq) else {
            return false;
        };
        context.windows.ack(piece.permit, context.now);
        self.acked = self.acked + piece.amount;
        self.progress_at = context.now;
        self.must_park |= context.parked.is_needed(&context.mesh);
        // If an earlier piece is still unacked, resend from that piece on. Acks come in order, so
        // its ack will never arrive.
        if self.unacked.range(..seq).next().is_some() {
            self.rewind(context);
        }
        true
    }

    /// Schedules a resend of the unacked pieces if their acks are overdue. While pieces are
    /// unacked, also asks the next owner which tasks it has finished, because dropping those makes
    /// room on full disks.
    pub(super) fn check(&mut self, context: &mut Context, copy: &ReplicatedCopy) {
        let to = self.to;
        let now = context.now;
        self.progress_at = self
            .progress_at
            .max(context.windows.acked_at(Route::Owner(to)));

        // Restart the resend timer while a resend would gain nothing: all pieces are acked, pieces
        // still wait for the link, or no ack can reach this node.
        if self.unacked.is_empty()
            || context.outbox.is_handing_off(to)
            || context.mesh.is_unreachable()
        {
            self.progress_at = now;
        }

        let is_waiting = self.unacked.values().next().is_some_and(|unacked| {
            now >= unacked.permit.sent_at().max(self.asked_at) + HANDOFF_ASK_FINISHED_EVERY
        });
        let is_disk_full = now >= self.announced_at + HANDOFF_ANNOUNCE_EVERY
            && self.would_fill_disk(context, copy);
        if is_disk_full {
            self.send_announcement(context, copy, self.pieces.has_read_due());
        }

        if (is_waiting || is_disk_full) && context.mesh.knows_disks() && copy.store().len() > 0 {
            self.asked_at = now;
            let queue = copy.name().clone();
            context.send(to, Message::AskFinished { queue });
        }

        if now >= self.progress_at + self.resend_timeout {
            context.decisions.note_queue(copy.name(), || {
                let pieces = self.unacked.len();
                let name = context.mesh.describe(to);
                format!("repeats {pieces} pieces of the hand-off that {name} has not acked")
            });
            self.resend_timeout = MAX_HANDOFF_REPEAT_AFTER.min(2 * self.resend_timeout);
            self.rewind(context);
        }
    }

    /// Moves the hand-off back to its first unacked piece, so that sending continues from there.
    /// Called when pieces or their acks may have been lost.
    pub(super) fn rewind(&mut self, context: &mut Context) {
        self.is_announced = false;
        self.held = Held::default();
        while let Some((_, piece)) = self.unacked.pop_last() {
            context.windows.release(piece.permit);
            self.pieces.rewind(piece.start);
            self.is_sent = false;
            self.has_sent_task = false;
            self.repeats += 1;
        }
    }

    /// Removes one step's worth of handed-off tasks from this node's copy, after the next owner has
    /// acked all pieces. Returns whether all handed-off tasks are now removed.
    pub(super) fn forget_some(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) -> bool {
        assert!(!context.owns(copy.name()), "an owner forgets no task");
        invariant("tasks stay until all pieces are acked", || self.is_acked());
        let reader = self.pieces.reader();
        let tasks = reader
            .read_tasks(copy.store())
            .take(context.steps.allowance());
        let tasks = Vec::from_iter(tasks);
        let before = copy.store().amount();
        context.steps.spend(tasks.len());

        if self.must_park {
            context.park(
                copy.name(),
                copy.store(),
                &copy.content().deduplication,
                &tasks,
            );
        }

        if !tasks.is_empty() {
            copy.change(context, Change::HandedOff(tasks));
        }
        self.acked = self.acked.less(before.less(copy.store().amount()));
        reader.read_tasks(copy.store()).next().is_none()
    }
}
