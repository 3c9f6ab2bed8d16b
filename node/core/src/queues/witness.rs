//! This node as a witness of the commands for all queues. See [`Witnessed`].
//!
//! [`Witnessed`]: super::context::Witnessed

use bytes::Bytes;
use zmesh_partition::Partition;

use super::Queues;
use super::disk::copies_of;
use super::owner::Asker;
use crate::mesh::Ring;
use crate::wire::queues::{Change, FinishedIds, Message, Piece, Verdict};

impl Queues {
    /// A node tells of a command for a queue.
    pub(super) fn handle_notice(&mut self, asker: Asker, queue: &Bytes, ids: Vec<FinishedIds>) {
        let context = &mut self.context;
        let from = asker.node();
        let (_, stores) = copies_of(queue, &self.owner, &self.replicas, &context.parked);
        let has_tasks = stores.iter().any(|it| it.len() > 0);
        let rows = context.witnessed.record_command(queue, &ids, context.now);
        context.start_ticking();

        let change = Change::Merge(Piece::of_finished(rows));
        context.note_change(from, queue, &change, &Default::default());
        // Without tasks of the queue, a failing disk must not hold the command up.
        let journal = context.journal.as_ref();
        if journal.is_some_and(|it| has_tasks || it.is_erasing(queue)) {
            context.journal_mut().defer_answer(asker);
        } else {
            asker.answer(context, Verdict::Unknown);
        }

        if let Some(journal) = &mut context.journal {
            context
                .parked
                .handle_finished(journal, queue, &ids, context.now);
        }
        if from != context.me {
            self.owner.handle_notice(context, queue, ids);
        }
    }

    /// Passes the commands on to the queues that have another owner than in the `former` ring. This
    /// is an ordinary hand-off, so an owner that was away waits for it.
    pub(super) fn hand_off_witnessed(&mut self, former: &Ring) {
        let context = &mut self.context;
        if context.mesh.is_draining() {
            return;
        }
        let has_moved = |queue: &Bytes| {
            let owner = former.owner(Partition::of_topic(queue));
            owner != Some(context.me) && owner != Some(context.owner_of(queue))
        };
        let moved = context
            .witnessed
            .copies()
            .filter(|(queue, _)| has_moved(queue));
        let ids = moved.map(|(queue, it)| (queue.clone(), it.finished.export(context.now)));
        for (queue, lists) in Vec::from_iter(ids) {
            self.owner.merge_finished(context, &queue, lists.concat());
        }
    }

    /// Forgets old commands, and asks the owners of paused queues whether that still holds.
    pub(super) fn review_witnessed(&mut self) {
        let context = &mut self.context;
        if context.witnessed.is_empty() {
            return;
        }
        let max_ranges = context.budgets.witnessed_ranges();
        for queue in context.witnessed.forget_old(max_ranges, context.now) {
            context.note_dropped(&queue);
        }
        for queue in context.witnessed.take_checks(context.now) {
            context.send(context.owner_of(&queue), Message::AskFinished { queue });
        }
    }
}
