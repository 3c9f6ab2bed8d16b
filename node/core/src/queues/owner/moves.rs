//! Finishes the old ids of messages that have moved to another queue of their group. Otherwise, a
//! node that was absent during the move would bring the messages back.

use std::collections::VecDeque;

use bytes::Bytes;

use super::registry::Registry;
use crate::queues::context::Context;
use crate::queues::copy::{Finished, Store};
use crate::wire::queues::{BATCH_IDS, Piece, TaskId};

/// The moved messages that are not finished yet. There is one entry for each such task.
///
/// **Invariant:** an old id is finished only after its new id. Any earlier, it could remove the
/// last copy of a message, or one that has moved back under the same idempotency key.
#[derive(Debug, Default)]
pub(super) struct Moves(VecDeque<Move>);

#[derive(Debug)]
struct Move {
    from: Bytes,
    to: Bytes,
    messages: Vec<Moved>,
}

#[derive(Debug)]
struct Moved {
    /// The start of the range of numbers that is finished with `old`.
    first: u64,
    old: TaskId,
    new: TaskId,
}

impl Moves {
    /// Notes that `pieces` carry the `tasks` of `store`, in the same order and under new ids.
    pub(super) fn note(
        &mut self,
        from: &Bytes,
        to: &Bytes,
        store: &Store,
        tasks: &[TaskId],
        pieces: &[Piece],
    ) {
        let old = tasks
            .iter()
            .filter_map(|id| Some((store.get(*id)?.first(), *id)));
        let messages = old
            .zip(pieces.iter().flat_map(Piece::ids))
            .map(|((first, old), new)| Moved { first, old, new });
        self.0.push_back(Move {
            from: from.clone(),
            to: to.clone(),
            messages: messages.collect(),
        });
    }

    /// Runs on each tick. The moves of a long backlog take turns.
    pub(super) fn check(&mut self, context: &mut Context, queues: &mut Registry) {
        let mut unfinished = 0;
        for _ in 0..self.0.len() {
            if unfinished < BATCH_IDS
                && let Some(mut next) = self.0.pop_front()
            {
                next.finish(context, queues);
                unfinished += next.messages.len();
                if !next.messages.is_empty() {
                    self.0.push_back(next);
                }
            }
        }
    }
}

impl Move {
    /// Finishes the old ids of the finished messages, and keeps only those that are still here.
    fn finish(&mut self, context: &mut Context, queues: &mut Registry) {
        let Some(target) = queues.get(&self.to).filter(|_| context.owns(&self.from)) else {
            return self.messages.clear();
        };
        let mut finished = Finished::default();
        self.messages.retain(|message| {
            if target.copy().finished.contains(message.new) {
                finished.insert(message.first, message.old, context.now);
            }
            target.store().contains(message.new)
        });
        self.messages.shrink_to_fit();

        for ids in finished.export(context.now) {
            queues.add_finished(context, &self.from, ids);
        }
    }
}
