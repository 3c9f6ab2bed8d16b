//! A client of this node that is a worker: its credits, and the tasks that it has.

pub(crate) mod isolation;
pub(crate) mod progress;
pub(crate) mod silent;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use self::isolation::Isolation;
use self::progress::{MIN_REPORTED_TIME, Progress};
use self::silent::Silent;
use crate::memory::Shrink;
use crate::mesh::{Instance, Time};
use crate::names::groups::GROUP;
use crate::pubsub::plain;
use crate::wire::queues::{Carried, ReportedTask, TaskId, mark};
use crate::workers::{Outbound, OutboundStats, Siblings};

/// Queues of one worker. Further ones are refused.
pub(in crate::queues) const MAX_QUEUES: usize = 1000;

/// How many owners of a queue are remembered.
const MAX_OWNERS: usize = 8;

/// How many bytes of waiting tasks are encoded for one write.
const WRITE_BYTES: usize = 32 << 10;

#[derive(Debug, Default)]
pub(in crate::queues) struct Worker {
    /// Credit by queue.
    pub(in crate::queues) credits: BTreeMap<Bytes, u32>,
    /// Groups whose messages of a topic it wants together.
    pub(in crate::queues) sticky: BTreeSet<Bytes>,
    pub(in crate::queues) in_flight: HashMap<TaskId, InFlight, FixedState>,
    /// The number of tasks that it was given.
    given: u64,
    /// For each queue, the last owners that gave it tasks, and the last sequence number from each.
    /// An owner that was declared dead by mistake returns, and must learn what has arrived.
    last_seqs: BTreeMap<Bytes, Vec<(Instance, u64)>>,
    /// Tasks that are not encoded yet, so that they can still be marked, each with the owner that
    /// gave it.
    waiting: VecDeque<(Carried, Instance)>,
    waiting_bytes: usize,
    pub(in crate::queues) out: Outbound,
    /// Too many bytes wait for it, so it gets no tasks until it has read most of them.
    pub(in crate::queues) is_backlogged: bool,
    pub(in crate::queues) silent: Silent,
    /// Other connections of its socket.
    pub(in crate::queues) siblings: Siblings,
    pub(in crate::queues) progress: Progress,
    pub(in crate::queues) isolation: Isolation,
}

/// A task that a client has.
#[derive(Debug)]
pub(in crate::queues) struct InFlight {
    pub(in crate::queues) queue: Bytes,
    /// Increases with each task.
    pub(in crate::queues) number: u64,
    /// How often the client has received it, without a delivery that is held.
    pub(in crate::queues) times: u32,
    /// The redelivery marks that its id had, one bit for each.
    marks: u128,
    /// When its time began.
    pub(in crate::queues) at: Time,
    /// When it came from the owner, or when it was no longer held.
    pub(in crate::queues) given_at: Time,
    /// The client has had it for too long and has asked for other tasks, so it no longer uses
    /// credit.
    pub(in crate::queues) is_late: bool,
    /// A delivery to the client is held back: see [`Isolation`].
    pub(in crate::queues) is_held: bool,
    /// The mark in the client's last report of progress.
    pub(in crate::queues) reported: Option<u8>,
    /// The owner has yet to learn of this report.
    pub(in crate::queues) is_unsent: bool,
}

impl InFlight {
    fn new(queue: &Bytes, number: u64, now: Time) -> Self {
        Self {
            queue: queue.clone(),
            number,
            times: 0,
            marks: 0,
            at: now,
            given_at: now,
            is_late: false,
            is_held: false,
            reported: None,
            is_unsent: false,
        }
    }

    /// When it has exceeded the `time` of its queue.
    pub(in crate::queues) fn late_at(&self, time: Time) -> Time {
        self.at + self.reported.map_or(time, |_| time.max(MIN_REPORTED_TIME))
    }
}

impl Worker {
    pub(in crate::queues) fn works_for(&self, queue: &Bytes) -> bool {
        self.credits.contains_key(queue)
    }

    /// Notes the sequence number of the last tasks from an owner.
    pub(in crate::queues) fn note_seq(&mut self, queue: &Bytes, owner: Instance, seq: u64) {
        let last_seqs = self.last_seqs.entry(queue.clone()).or_default();
        last_seqs.retain(|(of, _)| *of != owner);
        if last_seqs.len() >= MAX_OWNERS {
            last_seqs.remove(0);
        }
        last_seqs.push((owner, seq));
    }

    /// The last sequence number from an owner, or 0 if it gave no tasks.
    pub(in crate::queues) fn last_seq(&self, queue: &Bytes, owner: Instance) -> u64 {
        let mut last_seqs = self.last_seqs.get(queue).into_iter().flatten();
        let last = last_seqs.find(|(of, _)| *of == owner);
        last.map_or(0, |(_, seq)| *seq)
    }

    /// Unregisters from a queue. Returns whether it was registered.
    pub(in crate::queues) fn leave(&mut self, queue: &Bytes) -> bool {
        self.sticky.remove(queue);
        self.silent.end(queue);
        if self.last_seqs.len() > 2 * MAX_QUEUES {
            let busy: HashSet<&Bytes> = self.in_flight.values().map(|it| &it.queue).collect();
            let credits = &self.credits;
            self.last_seqs
                .retain(|queue, _| credits.contains_key(queue) || busy.contains(queue));
        }
        self.credits.remove(queue).is_some()
    }

    /// Marks tasks of a queue that it has had for longer than `time`. Returns whether any are new.
    /// A task that is not written yet is not late, because the client will still get it.
    pub(in crate::queues) fn note_late(&mut self, queue: &Bytes, time: Time, now: Time) -> bool {
        let unwritten = self.silent.unwritten();
        let in_flight = self.in_flight.iter_mut();
        let written = in_flight.filter(|(id, _)| !unwritten.contains(id));
        let late = written.map(|(_, it)| it).filter(|it| {
            !it.is_late && !it.is_held && it.queue == *queue && it.late_at(time) <= now
        });
        late.map(|it| it.is_late = true).count() > 0
    }

    /// The tasks of a queue that use its credit, sorted.
    pub(in crate::queues) fn holding(&self, queue: &Bytes) -> Vec<TaskId> {
        let tasks = self.in_flight.iter();
        let tasks = tasks.filter(|(_, it)| it.queue == *queue && !it.is_late);
        let mut holding: Vec<TaskId> = tasks.map(|(id, _)| *id).collect();
        holding.sort_unstable();
        holding
    }

    /// Whether it was given a task with this mark.
    pub(in crate::queues) fn has(&self, task: ReportedTask) -> bool {
        let mark = 1u128 << (task.mark & 127);
        let in_flight = self.in_flight.get(&task.id);
        in_flight.is_some_and(|it| it.marks & mark != 0)
    }

    /// Bytes that wait for it.
    pub(in crate::queues) fn unread(&self) -> usize {
        self.out.bytes() + self.waiting_bytes
    }

    pub(in crate::queues) fn outbound_stats(&self) -> OutboundStats {
        let mut stats = self.out.stats();
        stats.waiting.messages += self.waiting.len() as u64;
        stats.waiting.bytes += self.waiting_bytes as u64;
        stats
    }

    /// The next bytes to write: whole messages.
    pub(in crate::queues) fn take_bytes(&mut self) -> Option<Bytes> {
        self.encode(WRITE_BYTES);
        let segment = self.out.pop()?;
        self.silent.take(segment.len());
        Some(segment)
    }

    /// Encodes waiting tasks until this many bytes are ready.
    fn encode(&mut self, bytes: usize) {
        while self.out.bytes() < bytes
            && let Some((task, _)) = self.waiting.pop_front()
        {
            self.waiting_bytes -= task.body.len();
            let id = task.id.shown(task.attempt);
            self.out.push(&[id.as_bytes()], &task.body);
        }
        self.waiting.shrink();
    }

    /// Marks the waiting tasks from some owners.
    pub(in crate::queues) fn mark_waiting(&mut self, is_in_doubt: impl Fn(Instance) -> bool) {
        let unwritten = self.waiting.iter_mut().chain(&mut self.isolation.held);
        for (task, _) in unwritten.filter(|it| is_in_doubt(it.1)) {
            task.mark();
            if let Some(in_flight) = self.in_flight.get_mut(&task.id) {
                in_flight.marks |= 1u128 << (mark(task.attempt) & 127);
            }
        }
    }

    /// An owner gives it a task. Returns whether the driver must be notified that there is
    /// something to write.
    pub(in crate::queues) fn give(
        &mut self,
        owner: Instance,
        queue: &Bytes,
        mut task: Carried,
        patience: Time,
        now: Time,
    ) -> bool {
        if queue.starts_with(GROUP) {
            task.body = plain(&task.body).into();
        }
        self.given += 1;
        let in_flight = self.in_flight.entry(task.id);
        let in_flight = in_flight.or_insert_with(|| InFlight::new(queue, self.given, now));
        let is_silent = self.silent.is_of(queue);
        in_flight.is_held = !is_silent && self.isolation.holds(&task);
        in_flight.times += u32::from(!in_flight.is_held);
        in_flight.marks |= 1u128 << (mark(task.attempt) & 127);
        (in_flight.at, in_flight.given_at) = (now, now);
        (in_flight.is_late, in_flight.reported) = (false, None);
        if is_silent {
            let wakes = self.waiting.is_empty() && self.out.bytes() == 0;
            self.encode(usize::MAX);
            self.out.push::<&[u8]>(&[], &task.body);
            self.silent.give(task.id, self.out.bytes(), patience, now);
            return wakes;
        }
        if in_flight.is_held {
            self.isolation
                .hold(task, owner, in_flight.number < self.given);
            return false;
        }
        self.enqueue(task, owner)
    }

    /// Adds a task to those that wait to be written. Returns whether none did before.
    pub(in crate::queues) fn enqueue(&mut self, task: Carried, owner: Instance) -> bool {
        let wakes = self.waiting.is_empty() && self.out.bytes() == 0;
        self.waiting_bytes += task.body.len();
        self.waiting.push_back((task, owner));
        wakes
    }

    /// It has a task that it received over an earlier connection, so before all others.
    pub(in crate::queues) fn claim(&mut self, queue: &Bytes, task: ReportedTask, now: Time) {
        self.in_flight.entry(task.id).or_insert_with(|| InFlight {
            times: 1,
            marks: 1u128 << (task.mark & 127),
            reported: Some(task.mark),
            ..InFlight::new(queue, 0, now)
        });
    }

    /// It no longer has a task. Returns the task's queue and number.
    pub(in crate::queues) fn end(&mut self, id: TaskId) -> Option<(Bytes, u64)> {
        let in_flight = self.in_flight.get_mut(&id)?;
        let ended = (in_flight.queue.clone(), in_flight.number);
        in_flight.times = in_flight.times.saturating_sub(1);
        if in_flight.times == 0 {
            self.in_flight.remove(&id);
            // It has reported an earlier delivery of a task that it was about to get again.
            self.isolation.held.retain(|(task, _)| task.id != id);
        }
        Some(ended)
    }
}
