//! Sends the tasks that are pushed at an edge to the hub. Each queue outside the setting `local` is
//! an outbox. Workers for such a queue are registered at the hub, so at the edge only this module
//! takes its tasks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::sessions::{Sessions, Slot};
use crate::base::Base;
use crate::edges::Broken;
use crate::edges::context::{Context, fits};
use crate::edges::stream::{PIECE_BYTES, Stream};
use crate::edges::terms::TOO_LARGE;
use crate::invariants::invariant;
use crate::names::{MESSAGES_OUTBOX, Prefixes, VALUES_OUTBOX, is_reserved};
use crate::queues::{OutboxEntry, QueueSize};
use crate::settings::Right;
use crate::wire::edges::{Backlog, Frame, Kind, OutboxId, OutboxTask, Terms};

/// The most bytes of one queue's tasks that are sent but not yet committed by the hub. The hub
/// buffers more than this before it stops reading the uplink session. So a queue that is full at
/// the hub does not block the other queues.
const WINDOW_BYTES: usize = 512 << 10;
const TASK_BYTES: usize = 128;

/// The uplink session that sends the tasks of this node's queues to the hub.
///
/// Invariant: a task stays in its queue until the hub has committed it. Each session sends a
/// queue's tasks in order, from the first one on.
#[derive(Debug, Default)]
pub(super) struct Outboxes {
    slot: Slot,
    /// The sent tasks that the hub has not committed yet, each with its queue and the bytes that it
    /// occupies in that queue's send window.
    sent: BTreeMap<OutboxId, (Bytes, usize)>,
    windows: BTreeMap<Bytes, Window>,
    /// The queues that may have tasks to send to the hub, in round-robin order.
    turns: VecDeque<Bytes>,
    due: BTreeSet<Bytes>,
}

#[derive(Debug, Default)]
struct Window {
    bytes: usize,
    /// The position in the queue after which sending continues.
    after: u64,
    /// How often the queue had been reordered when it was last read. If that count changes,
    /// positions are invalid, and reading restarts at the first task.
    moves: u64,
}

/// The outcome of a queue's turn to send tasks to the hub.
enum Turn {
    Used,
    /// The uplink session has no room for the queue's next task. The queue gets the first turn when
    /// there is room.
    Blocked,
    Over,
}

impl Outboxes {
    pub(super) fn slot(&self) -> Slot {
        self.slot
    }

    /// Makes the next send scan each queue from its start. A dead letter that is retried can
    /// reenter its queue in front of tasks that were already sent.
    pub(super) fn handle_tick(&mut self) {
        invariant("each due outbox has one turn", || {
            self.due.len() == self.turns.len()
        });
        invariant("the windows count exactly the unanswered tasks", || {
            let sent: usize = self.sent.values().map(|(_, bytes)| bytes).sum();
            sent == self.windows.values().map(|it| it.bytes).sum::<usize>()
        });
        self.windows.retain(|_, it| it.bytes > 0);
        for window in self.windows.values_mut() {
            window.after = 0;
        }
    }

    /// Reads the hub's acks, and sends the tasks that wait in this node's outboxes. The queues take
    /// turns while the uplink session has room.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        local: &Prefixes,
    ) {
        // Take the list of queues that have tasks to send. While the edge is offline, the list is
        // dropped. That is safe, because each queue with tasks is listed again periodically.
        let advanced = context.base.patterns.queues.take_advanced();
        if sessions.open(&mut self.slot, &Kind::Outboxes, context.now) {
            *self = Self {
                slot: self.slot,
                ..Self::default()
            };
        }

        let (Some(terms), Some(stream)) = (sessions.terms().cloned(), sessions.stream(self.slot))
        else {
            return;
        };

        for queue in advanced {
            if is_outbox(&queue, local) && terms.allowed(Right::Push).covers(&queue) {
                self.schedule(queue);
            }
        }

        if self.receive(context, stream).is_err() {
            return sessions.close(self.slot);
        }
        let mut waiting = VecDeque::new();
        while stream.has_room()
            && let Some(queue) = self.turns.pop_front()
        {
            match self.send(context, stream, &queue, &terms) {
                Turn::Used => self.turns.push_back(queue),
                Turn::Blocked => waiting.push_back(queue),
                Turn::Over => {
                    self.due.remove(&queue);
                }
            }
        }

        for queue in waiting.into_iter().rev() {
            self.turns.push_front(queue);
        }
    }

    fn schedule(&mut self, queue: Bytes) {
        if self.due.insert(queue.clone()) {
            self.turns.push_back(queue);
        }
    }

    fn receive(&mut self, context: &mut Context<'_>, stream: &mut Stream) -> Result<(), Broken> {
        while let Some(frame) = stream.take()? {
            let Frame::Pushed(ids) = frame else {
                return Err(Broken);
            };

            let mut moved: BTreeMap<Bytes, Vec<OutboxId>> = BTreeMap::new();
            for id in ids {
                let (queue, bytes) = self.sent.remove(&id).ok_or(Broken)?;
                self.windows.get_mut(&queue).expect("it has bytes").bytes -= bytes;
                moved.entry(queue).or_default().push(id);
            }

            for (queue, ids) in moved {
                context
                    .base
                    .patterns
                    .queues
                    .end_in_outbox(&queue, &ids, None, context.now);
            }
        }
        Ok(())
    }

    /// Sends the hub the next committed tasks of `queue`, as many as fit into one turn. A task that
    /// is too large for the hub becomes a dead letter.
    fn send(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        queue: &Bytes,
        terms: &Terms,
    ) -> Turn {
        let sent = context.hub_time();
        let queues = &mut context.base.patterns.queues;
        let window = self.windows.entry(queue.clone()).or_default();
        if !queues.may_deliver(queue) {
            return Turn::Over;
        }

        let moves = queues.owner().moves_in(queue);
        if moves != window.moves {
            window.moves = moves;
            window.after = 0;
        }
        let mut turn = Turn::Over;
        let mut tasks = Vec::new();
        let mut refused = Vec::new();
        let end = WINDOW_BYTES.min(window.bytes + PIECE_BYTES);
        for OutboxEntry {
            position,
            is_committed,
            task,
        } in queues.outbox(queue, window.after)
        {
            if !is_committed || window.bytes >= end {
                break;
            }
            if !self.sent.contains_key(&task.id) && !stream.has_room_in(queue, task.body.len()) {
                turn = Turn::Blocked;
                break;
            }

            window.after = position;
            if self.sent.contains_key(&task.id) {
                continue;
            }

            if fits(&task.body, terms.limits()) {
                window.bytes += TASK_BYTES + task.body.len();
                self.sent
                    .insert(task.id, (queue.clone(), TASK_BYTES + task.body.len()));
                tasks.push(task);
            } else {
                refused.push(task.id);
            }
        }

        queues.end_in_outbox(queue, &refused, Some(TOO_LARGE), context.now);
        if tasks.is_empty() {
            return turn;
        }
        stream.send_in(queue, &push(stream, queue, tasks, sent));
        Turn::Used
    }
}

fn push(stream: &Stream, queue: &Bytes, tasks: Vec<OutboxTask>, sent: Option<u64>) -> Frame {
    if !stream.speaks(2) {
        return Frame::Push(queue.clone(), tasks);
    }
    let with_age = |task: OutboxTask| {
        let age_ms = task.age_ms;
        (task, age_ms)
    };
    Frame::AgedPush(
        queue.clone(),
        sent,
        tasks.into_iter().map(with_age).collect(),
    )
}

pub(super) fn is_outbox(queue: &[u8], local: &Prefixes) -> bool {
    !is_reserved(queue) && !local.covers(queue)
}

/// Counts the tasks and values in the outboxes that this node owns.
pub(super) fn backlog(base: &Base, local: &Prefixes, terms: Option<&Terms>) -> Backlog {
    let mut backlog = Backlog::default();
    for QueueSize {
        queue,
        waiting,
        dead,
    } in base.queues().owner().sizes()
    {
        if queue == MESSAGES_OUTBOX {
            backlog.refused += dead as u64;
        }
        let counter = match terms {
            _ if queue == VALUES_OUTBOX => &mut backlog.values,
            _ if !is_outbox(queue, local) => continue,
            Some(terms) if !terms.allowed(Right::Push).covers(queue) => &mut backlog.refused,
            _ => &mut backlog.tasks,
        };
        *counter += waiting as u64;
        backlog.refused += dead as u64;
    }
    backlog
}
