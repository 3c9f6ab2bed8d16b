//! Lets an edge read and finish the tasks of its queues directly, without registering as a worker,
//! to forward them to its hub.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Queues;
use super::copy::{Order, State, millis_until};
use super::failure::Failure;
use crate::mesh::{ClientId, Time, mix};
use crate::names::Prefixes;
use crate::output::Grouped;
use crate::wire::edges::{OutboxId, OutboxTask};
use crate::wire::queues::{Attempts, Carried, Entry, FailureKind, Note, Piece, Standing, TaskId};

/// A task of a queue, in the form that an edge sends to its hub.
pub(crate) struct OutboxEntry {
    pub(crate) position: u64,
    pub(crate) is_committed: bool,
    pub(crate) task: OutboxTask,
}

/// How many tasks a queue has.
pub(crate) struct QueueSize<'a> {
    pub(crate) queue: &'a Bytes,
    /// The number of tasks without dead letters.
    pub(crate) waiting: usize,
    pub(crate) dead: usize,
}

/// For how long a queue's oldest ready task has waited.
pub(crate) struct LongestWait<'a> {
    pub(crate) queue: &'a Bytes,
    /// The number of tasks without dead letters.
    pub(crate) count: u64,
    pub(crate) age: Time,
}

impl Queues {
    /// From now on, wakes the uplink's client [`ClientId::INTERNAL`] whenever a queue may have new
    /// tasks for this edge's hub. Queues whose names match `local` stay at the edge.
    pub(crate) fn watch_outboxes(&mut self, local: Prefixes) {
        self.context.local = Some(local);
        self.context.advanced = Some(BTreeSet::new());
    }

    /// The queues that may have got new tasks for the hub since the last call.
    pub(crate) fn take_advanced(&mut self) -> BTreeSet<Bytes> {
        self.context
            .advanced
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    /// Whether this node may forward a queue's tasks to the hub now. It must own the queue, and
    /// expect no earlier tasks from other copies. The queue must not be paused or busy with bulk
    /// work.
    pub(crate) fn may_deliver(&self, queue: &Bytes) -> bool {
        self.owner.may_deliver(&self.context, queue)
    }

    /// Updates the queues' current time, on which [`Self::may_deliver`] depends. A node without
    /// queues runs no tick for them, so that time could be outdated.
    pub(crate) fn note_time(&mut self, now: Time) {
        self.enter(now);
    }

    /// Reads a queue's tasks behind the position `after`, except dead letters.
    pub(crate) fn outbox<'a>(
        &'a self,
        queue: &[u8],
        after: u64,
    ) -> impl Iterator<Item = OutboxEntry> + use<'a> {
        let tasks = self
            .owner
            .copy_of(queue)
            .into_iter()
            .flat_map(move |it| it.store.after(Order::from_key(after)));
        tasks
            .filter(|(_, task)| task.state() != State::Dead)
            .map(|(id, task)| {
                let delay_ms = match task.state() {
                    State::Delayed(at) => millis_until(at, self.context.now),
                    _ => 0,
                };
                let id = (id.origin, id.number);
                let previous = task.first().saturating_sub(1);
                OutboxEntry {
                    position: task.order.key(),
                    is_committed: task.state() != State::Uncommitted,
                    task: OutboxTask {
                        id,
                        previous,
                        delay_ms,
                        age_ms: task.entered.age_ms(self.context.now).unwrap_or(0),
                        body: task.body.clone(),
                    },
                }
            })
    }

    /// How full a queue of this node is, from 0 to 1.
    pub(crate) fn usage_of(&self, queue: &Bytes) -> f64 {
        self.owner.usage_of(&self.context, queue)
    }

    /// Whether a group is so full that it would refuse a message whose publisher asks for an ack.
    pub(crate) fn is_group_full(&self, queue: &[u8]) -> bool {
        let is_acked = true;
        self.pushes.is_group_full(&self.context, queue, is_acked)
    }

    /// Adds messages from an edge's outbox to their groups. Unlike with [`Self::handle_grouped`], a
    /// full group does not drop them: they wait for room.
    pub(crate) fn handle_from_outbox(&mut self, messages: &[Grouped], now: Time) {
        self.enter(now);
        let waits_for_room = true;
        self.pushes
            .handle_grouped(&mut self.context, messages, waits_for_room);
        self.dispatch_local();
    }

    /// Finishes these tasks of an edge's outbox. With a `refusal`, they become dead letters
    /// instead, with that text as the reason.
    pub(crate) fn end_in_outbox(
        &mut self,
        queue: &Bytes,
        tasks: &[OutboxId],
        refusal: Option<&str>,
        now: Time,
    ) {
        if tasks.is_empty() {
            return;
        }

        self.enter(now);
        let tasks: Vec<_> = tasks
            .iter()
            .map(|&(origin, number)| TaskId { origin, number })
            .collect();
        let me = self.context.me;
        let context = &mut self.context;
        match refusal {
            None => self
                .owner
                .handle_done(context, me, queue, (me, ClientId::INTERNAL), tasks),
            Some(text) => {
                let reason = Bytes::copy_from_slice(text.as_bytes());
                self.owner.reject(
                    context,
                    queue,
                    tasks,
                    &Failure {
                        why: FailureKind::Rejected,
                        reason,
                    },
                );
            }
        }

        self.dispatch_local();
    }

    /// Appends a task to a queue on behalf of the edge itself instead of a client, such as a last
    /// value for the hub. The limits of the queue do not apply.
    pub(crate) fn append_to_outbox(&mut self, queue: &Bytes, body: Bytes, delay: Time, now: Time) {
        self.enter(now);
        let id = TaskId {
            origin: mix(self.context.me.0),
            number: self.context.next_seq(),
        };
        let mut piece = Piece::of_tasks(vec![Entry::alone(Carried {
            id,
            attempt: Attempts::NONE,
            standing: Standing::Ready,
            body: body.into(),
        })]);
        if !delay.is_zero() {
            let note = Note::Delay(delay.as_millis() as u64);
            piece.notes.push((id, note));
        }
        self.owner.add_own(&mut self.context, queue, piece);
        self.dispatch_local();
    }
}
