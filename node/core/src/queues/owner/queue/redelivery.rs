//! Redelivery: tasks that a worker has not done go to other workers. After too many failures they
//! become dead letters.

use std::collections::HashMap;

use super::OwnedQueue;
use super::worker_pool::Worker;
use crate::mesh::{Instance, Time, WorkerId};
use crate::output::Output;
use crate::queues::context::Context;
use crate::queues::copy::task::State;
use crate::queues::failure::Failure;
use crate::wire::queues::{AGAIN, Change, FailureKind, Note, TaskId, failures};

/// How long a task pauses after its first failure. The pause doubles with each further one.
const PAUSE: Time = Time::from_millis(100);
const MAX_PAUSE: Time = Time::from_secs(10);

/// How many failed tasks of one queue are remembered until the former owner hands them off.
const MAX_FAILED_EARLY: usize = 100_000;

impl OwnedQueue {
    /// Whether a worker has failed this task before it arrived here.
    pub(in crate::queues) fn has_failed_early(&self, id: TaskId) -> bool {
        self.failed_early.contains_key(&id)
    }

    /// A node reports that a worker has not done some tasks. `is_passed_on` says that the next
    /// owner got the report, too.
    pub(in crate::queues) fn handle_failed(
        &mut self,
        context: &mut Context,
        from: Instance,
        worker_id: WorkerId,
        tasks: Vec<TaskId>,
        failure: &Failure,
        is_passed_on: bool,
    ) {
        let is_unseen = failure.why == FailureKind::Unseen;
        let is_given_back = matches!(failure.why, FailureKind::Failed | FailureKind::Rejected);
        let worker = self.workers.get(&worker_id).filter(|_| is_given_back);
        let marks = Vec::from_iter(tasks.iter().map(|id| worker.and_then(|it| it.mark(*id))));
        self.take_from_worker(&worker_id, &tasks);
        if is_unseen && from == worker_id.0 {
            // The worker's other tasks will be sent back, too. A relayed report does not show this,
            // because it can be older than the worker's registration.
            self.workers.remove(&worker_id);
        }
        for (id, mark) in tasks.into_iter().zip(marks) {
            let state = self.copy.store.state(id);
            let is_early = is_passed_on || state.is_none_or(|it| it == State::Uncommitted);
            if is_early && self.failed_early.len() < MAX_FAILED_EARLY {
                let known = self.failed_early.entry(id).or_default();
                *known = mark.max(*known);
            }
            // If a former owner gave the task, it may have gone to other workers, too.
            let is_inherited = matches!(state, Some(State::Given(None, _)));
            if !is_unseen || is_inherited {
                self.redeliver(context, id, Some(worker_id), failure);
            } else if matches!(state, Some(State::Given(Some(by), _)) if by == worker_id) {
                // The task did not reach its worker, so it does not count as delivered.
                self.copy.store.set(id, State::Ready);
                self.release_mark(context, id);
            }
        }
        self.give(context);
    }

    /// Gives the dead letters to workers again. Returns their number.
    pub(in crate::queues) fn retry(&mut self, context: &mut Context) -> usize {
        let dead: Vec<TaskId> = self.copy.store.dead_tasks().map(|(id, _)| id).collect();
        self.revive(context, &dead);
        dead.len()
    }

    /// Gives these dead letters to workers again.
    pub(super) fn revive(&mut self, context: &mut Context, dead: &[TaskId]) {
        for id in dead {
            // A group without members keeps them for a while, like new messages.
            self.attended_at = context.now;
            let (id, attempt, dead) = (*id, 1, false);
            self.change(context, Change::Attempt { id, attempt, dead });
            let notes = self.copy.store.notes().of(id);
            self.note(context, id, Note::Retries(notes.retries.saturating_add(1)));
            if notes.free_mark > 0 {
                self.note(context, id, Note::FreeMark(0));
            }
        }
        self.give(context);
    }

    /// A worker has not done a task. Makes it ready for other workers, unless one of them already
    /// has it.
    pub(super) fn redeliver(
        &mut self,
        context: &mut Context,
        id: TaskId,
        from: Option<WorkerId>,
        failure: &Failure,
    ) {
        use FailureKind::{Crashed, CrashedAlone, Failed, Rejected, Stuck, Unlucky, Unseen};
        let (now, why) = (context.now, failure.why);
        let Some(task) = self.copy.store.get(id) else {
            return;
        };
        let (state, attempt) = (task.state(), task.attempt);
        let is_reported = matches!(why, Failed | Rejected);
        match state {
            State::Given(by, _) if by == from || by.is_none() || from.is_none() => {}
            State::Ready | State::Later(_) if why == Rejected => {}
            _ => return,
        }
        if let Some(reserved) = self.reservation(id, why, now).filter(|_| !is_reported) {
            return self.copy.store.set(id, reserved);
        }
        let (attempt, dead) = match why {
            Unseen | Unlucky | Crashed => (attempt | AGAIN, false),
            Failed | Rejected | Stuck | CrashedAlone => {
                let failed = (failures(attempt) + 1).min(failures(u8::MAX));
                let is_last = why == Rejected || failed >= context.rule(&self.name).attempts;
                (failed | attempt & AGAIN, is_last)
            }
        };
        let pause = PAUSE * 2u32.pow(failures(attempt).clamp(1, 10).into()) / 2;
        let next = match why {
            _ if dead => State::Dead,
            Failed => State::Later(now + pause.min(MAX_PAUSE)),
            _ => State::Ready,
        };
        self.copy.store.set(id, State::Uncommitted);
        self.copy.store.note_tried(id, from, &failure.reason, now);
        self.copy.store.set(id, next);
        self.counts.dead += u64::from(dead);
        self.change(context, Change::Attempt { id, attempt, dead });
        if is_reported && matches!(state, State::Given(..)) {
            self.release_mark(context, id);
        }
        self.note_progress(context, id, None);
        if matches!(why, Crashed | CrashedAlone) && !self.copy.store.notes().of(id).is_suspect {
            self.note(context, id, Note::Suspect);
        }
        if dead {
            self.note(context, id, Note::Reason(failure.reason.clone()));
            let max_bytes = context.limits.dead_bytes;
            self.limit_dead_letters(context, max_bytes);
        }
    }

    /// Removes the oldest dead letters until the others have at most `max_bytes`.
    pub(in crate::queues) fn limit_dead_letters(
        &mut self,
        context: &mut Context,
        max_bytes: usize,
    ) {
        let max = context.limits.dead_tasks;
        while (self.copy.store.dead() > max || self.copy.store.dead_bytes() > max_bytes)
            && let Some(id) = self.copy.store.first_dead()
        {
            self.forget(context, &[id]);
            self.counts.dead_dropped += 1;
        }
    }

    /// Redelivers tasks that workers have had for too long.
    pub(super) fn redeliver_late(&mut self, context: &mut Context) {
        let now = context.now;
        let Some(time) = now.checked_sub(context.rule(&self.name).time) else {
            return;
        };
        // The first task of each late worker. It stays the same, since the worker keeps its tasks.
        let mut first = HashMap::new();
        while let Some(id) = self.copy.store.given_before(time)
            && let Some(State::Given(by, _)) = self.copy.store.state(id)
        {
            let worker = by.and_then(|by| self.workers.get(&by));
            // A silent worker is disconnected by its node if it does not read. A task in transit
            // could arrive without a mark after its redelivery.
            let is_silent = worker.is_some_and(|it| it.silent && it.number(id).is_some());
            if is_silent || context.in_transit.contains(&id) {
                self.copy.store.set(id, State::Given(by, now));
                continue;
            }
            let why = by.map_or(FailureKind::Stuck, |by| {
                let first = first.entry(by);
                match *first.or_insert_with(|| worker.and_then(Worker::first)) == Some(id) {
                    true => FailureKind::Stuck,
                    false => FailureKind::Unlucky,
                }
            });
            if let Some(by) = by {
                self.workers.note_late(&by, true);
                self.leaving.take_from(&by, &[id]);
            }
            self.time_out(context, id, by, why);
        }
    }

    /// Redelivers a task that has exceeded its time.
    pub(super) fn time_out(
        &mut self,
        context: &mut Context,
        id: TaskId,
        by: Option<WorkerId>,
        why: FailureKind,
    ) {
        if !std::mem::replace(&mut self.has_timed_out, true) {
            let timeout = Output::TaskTimeout(self.name.clone(), context.rule(&self.name).time);
            context.outputs.push_back(timeout);
        }
        self.note_progress(context, id, None);
        // The task uses the worker's credit until the worker reports something.
        let failure = Failure::new(why, "it was not done in time");
        self.redeliver(context, id, by, &failure);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::command::Command;
    use crate::mesh::ClientId;
    use crate::output::Grouped;
    use crate::queues::{Limits, Queues};
    use crate::wire::queues::{Message, Registration};

    fn message(queue: &Bytes) -> Grouped {
        Grouped {
            queue: queue.clone(),
            body: Bytes::from_static(b"\0\x01A"),
            receipt: None,
        }
    }

    /// Passes the time between two seconds, in steps that are no pause of the node.
    fn pass(queues: &mut Queues, from: u64, to: u64) {
        (10 * from..=10 * to)
            .for_each(|tenth| queues.handle_timeout(Time::from_millis(100 * tenth)));
    }

    #[test]
    fn a_late_task_whose_worker_then_disconnects_counts_as_one_failure() {
        let mut queues = Queues::new(Instance(1), Limits::default());
        let (queue, client) = (Bytes::from_static(b"q"), ClientId(7));
        let second = Time::from_secs;
        let (name, credit) = (queue.clone(), 1);
        queues.handle_command(
            client,
            Command::Work {
                queue: name,
                credit,
            },
            second(0),
        );
        queues.handle_grouped(&[message(&queue)], second(0));
        let attempts = |queues: &Queues| {
            let tasks = queues.owner.queues[&queue].copy.store.iter();
            tasks.map(|(_, task)| task.attempt).collect::<Vec<_>>()
        };
        assert_eq!(attempts(&queues), [0]);
        pass(&mut queues, 0, 31);
        assert_eq!(attempts(&queues), [1]);
        queues.handle_client_closed(client, second(32));
        assert_eq!(attempts(&queues), [1]);
    }

    #[test]
    fn a_silent_worker_that_returns_does_not_keep_tasks_that_it_never_got() {
        let mut queues = Queues::new(Instance(1), Limits::default());
        let (queue, node, client) = (Bytes::from_static(b"$group.g A"), Instance(2), ClientId(7));
        let ring = Arc::clone(queues.context.mesh.ring());
        queues.handle_topology([node].into(), ring, Time::ZERO);
        let busy = |queues: &Queues| {
            let workers = &queues.owner.queues[&queue].workers;
            workers.get(&(node, client)).map(|it| it.busy())
        };
        let register = |queues: &mut Queues, now| {
            let registration = Registration {
                credit: 9,
                silent: true,
                ..Registration::end(queue.clone(), client, Vec::new(), 0)
            };
            queues.handle_message(node, Message::Registration(registration), now);
            busy(queues)
        };
        let second = Time::from_secs;
        assert_eq!(register(&mut queues, second(0)), Some(0));
        queues.handle_grouped(&[message(&queue)], second(1));
        // The report that it did not take this task is lost, and that of another one arrives.
        let unseen = Message::Failed {
            queue: queue.clone(),
            worker: (node, client),
            tasks: Vec::new(),
            why: FailureKind::Unseen,
            reason: Bytes::new(),
        };
        queues.handle_message(node, unseen, second(2));
        assert_eq!(register(&mut queues, second(3)), Some(0));
        pass(&mut queues, 3, 40);
        assert_eq!(busy(&queues), Some(1));
    }
}
