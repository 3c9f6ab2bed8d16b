//! How the owner cancels tasks, and tells a pusher which task id its push has got.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::QueueOwner;
use super::queue::{Cancellation, OwnedQueue};
use crate::invariants::invariant;
use crate::mesh::{Coverage, Instance};
use crate::queues::context::Context;
use crate::queues::sequences::Ticket;
use crate::wire::queues::{Inquiry, Message, TaskId, Verdict};

/// How many cancellations of tasks may wait to be replicated and synced before they are answered.
/// Beyond this, the owner tells the asking node to try again later.
const MAX_UNCONFIRMED: usize = 10_000;

/// The node that has sent an inquiry about a task, and the ticket number by which that node matches
/// the answer to its inquiry.
#[derive(Clone, Copy, Debug)]
pub(in crate::queues) struct Asker {
    node: Instance,
    ticket: Ticket,
}

/// The answers to cancellations of tasks. Each is held back until the task's removal has reached
/// the queue's replica, the disks and the witnesses.
///
/// **Invariant:** the answers of a queue are in the order of their cancellations, and `len` counts
/// the answers of all queues.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    queues: BTreeMap<Bytes, VecDeque<(Asker, Cancellation)>>,
    len: usize,
}

impl QueueOwner {
    /// What a cancellation would answer for a task that this former owner has yet to hand off.
    pub(in crate::queues) fn find_leftover(
        &self,
        context: &Context,
        queue: &Bytes,
        task: TaskId,
    ) -> Option<Verdict> {
        let owned = self.queues.get(queue)?;
        if context.owns(queue) {
            return None;
        }

        owned.find_leftover(task, context.now)
    }

    /// Answers an inquiry. `found` is the verdict of a former owner that has the task to cancel.
    pub(in crate::queues) fn handle_inquiry(
        &mut self,
        context: &mut Context,
        asker: Asker,
        queue: &Bytes,
        inquiry: Inquiry,
        found: Option<Verdict>,
    ) {
        let owned = self.queues.get_mut(queue);
        // Tell the asker to try again later while the queue is moving between nodes. Another copy
        // of the queue may have the task in question, or know that it has run.
        let is_moving =
            !context.owns(queue) || context.mesh.expects_copies() || context.is_arriving(queue);
        let verdict = match (inquiry, owned) {
            (Inquiry::Leftovers, Some(owned)) if !owned.has_handed_off() => Verdict::Later,
            (Inquiry::Leftovers, _) => Verdict::Unknown,
            _ if is_moving => Verdict::Later,
            (_, None) => Verdict::Unknown,
            (Inquiry::Identify { key, task }, Some(owned)) => owned.identify_push(key, task),
            _ if self.unconfirmed.len >= MAX_UNCONFIRMED => Verdict::Later,
            (_, Some(owned)) if owned.has_chores(context) || context.incoming.awaits_ids(queue) => {
                Verdict::Later
            }
            (Inquiry::Cancel(task), Some(owned)) => match owned.cancel(context, task, found) {
                Ok(cancellation) => {
                    self.unconfirmed.add(queue, asker, cancellation);
                    return self.advance(context, queue);
                }
                Err(verdict) => verdict,
            },
        };

        // While the mesh may be missing data, tell the asker to try again later instead of calling
        // the task unknown. The task may be on the disk of an absent node.
        let may_miss_data = context.mesh.coverage() != Coverage::Complete;
        match verdict {
            Verdict::Unknown if may_miss_data => asker.answer(context, Verdict::Later),
            verdict => asker.answer(context, verdict),
        }
    }

    /// Sends the held-back answers to cancellations that are due, for all queues. A replica's ack
    /// usually triggers such an answer, but no ack comes if, for example, the queue has moved to
    /// another node.
    pub(super) fn check_unconfirmed(&mut self, context: &mut Context) {
        for queue in self.unconfirmed.queues.keys().cloned().collect::<Vec<_>>() {
            let owned = self.queues.get_mut(&queue);
            self.unconfirmed.answer_confirmed(context, &queue, owned);
        }
    }
}

impl Unconfirmed {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn add(&mut self, queue: &Bytes, asker: Asker, mut new: Cancellation) {
        let waiting = self.queues.entry(queue.clone()).or_default();
        new.copy_earlier_answer(waiting.iter().map(|(_, cancellation)| cancellation));
        waiting.push_back((asker, new));
        self.len += 1;
    }

    /// Answers those cancellations of a queue's tasks that have reached the replica and the disks.
    /// If this node no longer has the queue, tells the askers to try again, so that the next owner
    /// answers.
    pub(super) fn answer_confirmed(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        mut owned: Option<&mut OwnedQueue>,
    ) {
        let Some(waiting) = self.queues.get_mut(queue) else {
            return;
        };

        while let Some((asker, cancellation)) = waiting.front() {
            let verdict = match &mut owned {
                Some(owned) => owned.confirm(context, cancellation),
                None => Some(Verdict::Later),
            };
            let Some(verdict) = verdict else {
                return;
            };
            asker.answer(context, verdict);
            waiting.pop_front();
            self.len -= 1;
        }

        self.queues.remove(queue);
        invariant("the unconfirmed answers are counted", || {
            self.queues.is_empty() == (self.len == 0)
        });
    }
}

impl Asker {
    pub(in crate::queues) fn new(node: Instance, ticket: u64) -> Self {
        let ticket = Ticket(ticket);
        Self { node, ticket }
    }

    pub(in crate::queues) fn node(self) -> Instance {
        self.node
    }

    pub(in crate::queues) fn answer(self, context: &mut Context, verdict: Verdict) {
        let Ticket(ticket) = self.ticket;
        context.send(self.node, Message::Verdict { ticket, verdict });
    }
}
