//! How the owner cancels tasks, and tells a pusher which task id its push has got.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::QueueOwner;
use super::queue::{Cancellation, OwnedQueue};
use crate::invariants::invariant;
use crate::mesh::{Coverage, Instance};
use crate::queues::context::Context;
use crate::queues::sequences::Ticket;
use crate::wire::queues::{Inquiry, Message, Verdict};

/// How many answers may wait for replicas and disks. Further cancellations are put off.
const MAX_UNCONFIRMED: usize = 10_000;

/// The node that has sent an inquiry, and the ticket that the answer must name.
#[derive(Clone, Copy, Debug)]
pub(in crate::queues) struct Asker {
    node: Instance,
    ticket: Ticket,
}

/// The answers to cancellations that wait until the replica and the disks have their changes.
///
/// **Invariant:** the answers of a queue are in the order of their changes, and `len` counts all
/// answers.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    queues: BTreeMap<Bytes, VecDeque<(Asker, Cancellation)>>,
    len: usize,
}

impl QueueOwner {
    pub(in crate::queues) fn handle_inquiry(
        &mut self,
        context: &mut Context,
        asker: Asker,
        queue: &Bytes,
        inquiry: Inquiry,
    ) {
        let owned = self.queues.get_mut(queue);
        // Answer `Later` while the queue is moving between nodes, because another copy may have the
        // task, or know that it has run.
        let is_unsure =
            !context.owns(queue) || context.mesh.expects_copies() || context.is_arriving(queue);
        let verdict = match (inquiry, owned) {
            (Inquiry::Leftovers, Some(owned)) if !owned.has_handed_off() => Verdict::Later,
            (Inquiry::Leftovers, _) => Verdict::Unknown,
            _ if is_unsure => Verdict::Later,
            (_, None) => Verdict::Unknown,
            (Inquiry::Identify { key, task }, Some(owned)) => owned.identify(key, task),
            _ if self.unconfirmed.len >= MAX_UNCONFIRMED => Verdict::Later,
            (_, Some(owned)) if owned.has_chores(context) || context.incoming.lacks_ids(queue) => {
                Verdict::Later
            }
            (Inquiry::Cancel(task), Some(owned)) => match owned.cancel(context, task) {
                Ok(cancellation) => {
                    self.unconfirmed.add(queue, asker, cancellation);
                    return self.advance(context, queue);
                }
                Err(verdict) => verdict,
            },
        };
        // Answer `Later` instead of `Unknown` while data may be missing, because the task may be on
        // the disk of an absent member.
        let is_absent = context.mesh.coverage() != Coverage::Complete;
        match verdict {
            Verdict::Unknown if is_absent => asker.answer(context, Verdict::Later),
            verdict => asker.answer(context, verdict),
        }
    }

    /// Sends the waiting answers to cancellations that no ack will trigger, such as those of a
    /// queue that has moved away.
    pub(super) fn check_unconfirmed(&mut self, context: &mut Context) {
        for queue in Vec::from_iter(self.unconfirmed.queues.keys().cloned()) {
            let owned = self.queues.get_mut(&queue);
            self.unconfirmed.release(context, &queue, owned);
        }
    }
}

impl Unconfirmed {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn add(&mut self, queue: &Bytes, asker: Asker, mut new: Cancellation) {
        let waiting = self.queues.entry(queue.clone()).or_default();
        new.repeat(waiting.iter().map(|it| &it.1));
        waiting.push_back((asker, new));
        self.len += 1;
    }

    /// Sends the answers whose changes have reached the replica and the disks. If the queue has
    /// gone, its next owner must answer.
    pub(super) fn release(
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

    pub(in crate::queues) fn answer(self, context: &mut Context, verdict: Verdict) {
        let Ticket(ticket) = self.ticket;
        context.send(self.node, Message::Verdict { ticket, verdict });
    }
}
