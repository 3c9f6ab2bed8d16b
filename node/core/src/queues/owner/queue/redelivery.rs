//! Redelivery: tasks that a worker has not done go to other workers. After too many failures they
//! become dead letters.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::claims::reservation;
use super::consumers::{Consumers, Lost};
use super::marks;
use super::replicated::ReplicatedCopy;
use super::worker_pool::Worker;
use crate::mesh::{Instance, Time, WorkerId};
use crate::output::Output;
use crate::queues::Counts;
use crate::queues::context::Context;
use crate::queues::copy::State;
use crate::queues::failure::Failure;
use crate::wire::queues::{AGAIN, Change, FailureKind, Note, TaskId, failures};

/// How long a task pauses after its first failure. The pause doubles with each further one.
const PAUSE: Time = Time::from_millis(100);
const MAX_PAUSE: Time = Time::from_secs(10);

/// How many failed tasks of one queue are remembered until the former owner hands them off.
const MAX_FAILED_EARLY: usize = 100_000;

/// Decides what becomes of the tasks of a queue that workers have not done.
///
/// **Invariant:** a task that a worker may have seen becomes ready again only with a mark. Each
/// dead letter that it makes or drops is counted.
#[derive(Debug, Default)]
pub(super) struct Redelivery {
    /// Tasks that workers have failed while a hand-off was on its way.
    /// Each has the mark with which this worker had reported it, if it gave the task back.
    failed_early: HashMap<TaskId, Option<u8>, FixedState>,
    /// A task has timed out here.
    has_timed_out: bool,
    /// See [`Counts::dead`] and [`Counts::dead_dropped`].
    dead: u64,
    dead_dropped: u64,
}

/// A node's report that a worker has not done some tasks.
#[derive(Debug)]
pub(in crate::queues::owner) struct FailureReport<'a> {
    pub(in crate::queues::owner) from: Instance,
    pub(in crate::queues::owner) worker_id: WorkerId,
    pub(in crate::queues::owner) tasks: Vec<TaskId>,
    pub(in crate::queues::owner) failure: &'a Failure,
    /// The next owner got the report, too.
    pub(in crate::queues::owner) is_passed_on: bool,
}

impl Redelivery {
    /// These counts, with those of the dead letters.
    pub(super) fn add_to(&self, mut counts: Counts) -> Counts {
        counts.dead += self.dead;
        counts.dead_dropped += self.dead_dropped;
        counts
    }

    /// Whether a worker has failed this task before it arrived here.
    pub(super) fn has_failed_early(&self, id: TaskId) -> bool {
        self.failed_early.contains_key(&id)
    }

    /// A task has arrived. If a worker has failed it before, returns the mark that it had.
    pub(super) fn take_early_failure(&mut self, id: TaskId) -> Option<Option<u8>> {
        self.failed_early.remove(&id)
    }

    /// A node reports that a worker has not done some tasks.
    pub(super) fn handle_failed(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        consumers: &mut Consumers,
        report: FailureReport<'_>,
    ) {
        let (worker_id, tasks, failure) = (report.worker_id, report.tasks, report.failure);
        let is_unseen = failure.why == FailureKind::Unseen;
        let is_given_back = matches!(failure.why, FailureKind::Failed | FailureKind::Rejected);
        let worker = consumers.pool().get(&worker_id).filter(|_| is_given_back);
        let marks = Vec::from_iter(tasks.iter().map(|id| worker.and_then(|it| it.mark(*id))));
        consumers.take_from(&worker_id, &tasks);
        if is_unseen && report.from == worker_id.0 {
            // The worker's other tasks will be sent back, too. A relayed report does not show this,
            // because it can be older than the worker's registration.
            consumers.suspend(&worker_id);
        }
        for (id, mark) in tasks.into_iter().zip(marks) {
            let state = copy.store().state(id);
            let is_early = report.is_passed_on || state.is_none_or(|it| it == State::Uncommitted);
            if is_early && self.failed_early.len() < MAX_FAILED_EARLY {
                let known = self.failed_early.entry(id).or_default();
                *known = mark.max(*known);
            }
            // If a former owner gave the task, it may have gone to other workers, too.
            let is_inherited = matches!(state, Some(State::Given(None, _)));
            if !is_unseen || is_inherited {
                self.redeliver(context, copy, id, Some(worker_id), failure);
            } else if matches!(state, Some(State::Given(Some(by), _)) if by == worker_id) {
                // The task did not reach its worker, so it does not count as delivered.
                copy.states().set(id, State::Ready);
                marks::release(context, copy, id);
            }
        }
    }

    /// A worker no longer has some tasks, and has not reported them.
    pub(super) fn handle_lost(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        lost: Lost,
    ) {
        let (worker_id, first, now) = (lost.worker_id, lost.first, context.now);
        // A worker's node gives up a late task when the worker asks for more, which can be just
        // before its time ends here.
        let almost = context.rule(copy.name()).time * 3 / 4;
        for id in lost.tasks {
            if let Some(State::Given(Some(by), since)) = copy.store().state(id)
                && (by, Some(id)) == (worker_id, first)
                && since + almost <= now
            {
                self.time_out(context, copy, id, Some(by), FailureKind::Stuck);
                continue;
            }
            let failure = Failure::new(FailureKind::Unlucky, "");
            self.redeliver(context, copy, id, Some(worker_id), &failure);
        }
    }

    /// Redelivers the tasks whose time has passed.
    pub(super) fn check(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        consumers: &mut Consumers,
    ) {
        if !context.former_rings.is_recent(context.now) {
            // Unlike `HashMap::clear`, this frees its memory.
            self.failed_early = HashMap::default();
        }
        self.redeliver_late(context, copy, consumers);
        self.end_reservations(context, copy);
        copy.states().end_pauses(context.now);
    }

    /// Redelivers tasks that workers have had for too long.
    fn redeliver_late(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        consumers: &mut Consumers,
    ) {
        let now = context.now;
        let Some(time) = now.checked_sub(context.rule(copy.name()).time) else {
            return;
        };
        // The first task of each late worker. It stays the same, since the worker keeps its tasks.
        let mut first = HashMap::new();
        let mut slow = BTreeSet::new();
        while let Some(id) = copy.store().given_before(time)
            && let Some(State::Given(by, _)) = copy.store().state(id)
        {
            let worker = by.and_then(|by| consumers.pool().get(&by));
            // An unwritten task, or one in transit, could arrive without a mark after its
            // redelivery.
            let silent = by.filter(|by| consumers.is_unwritten(by, id));
            slow.extend(silent);
            if silent.is_some() || context.outbox.is_in_transit(id) {
                copy.states().set(id, State::Given(by, now));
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
                consumers.note_late(&by, id);
            }
            self.time_out(context, copy, id, by, why);
        }
        consumers.recall(context, copy.name(), slow);
    }

    /// Redelivers the tasks whose workers have not returned.
    fn end_reservations(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) {
        while let Some((id, why)) = copy.store().reserved_until(context.now) {
            copy.note_progress(context, id, None);
            copy.states().set(id, State::Given(None, context.now));
            let reason = Bytes::from_static(b"its worker was lost");
            self.redeliver(context, copy, id, None, &Failure { why, reason });
        }
    }

    /// Redelivers a task that has exceeded its time.
    fn time_out(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        id: TaskId,
        by: Option<WorkerId>,
        why: FailureKind,
    ) {
        if !std::mem::replace(&mut self.has_timed_out, true) {
            let timeout = Output::TaskTimeout(copy.name().clone(), context.rule(copy.name()).time);
            context.outputs.push_back(timeout);
        }
        copy.note_progress(context, id, None);
        // The task uses the worker's credit until the worker reports something.
        let failure = Failure::new(why, "it was not done in time");
        self.redeliver(context, copy, id, by, &failure);
    }

    /// A worker has not done a task. Makes it ready for other workers, unless one of them already
    /// has it.
    fn redeliver(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        id: TaskId,
        from: Option<WorkerId>,
        failure: &Failure,
    ) {
        use FailureKind::{Crashed, CrashedAlone, Failed, Rejected, Stuck, Unlucky, Unseen};
        let (now, why) = (context.now, failure.why);
        let Some(task) = copy.store().get(id) else {
            return;
        };
        let (state, attempt) = (task.state(), task.attempt);
        let is_reported = matches!(why, Failed | Rejected);
        match state {
            State::Given(by, _) if by == from || by.is_none() || from.is_none() => {}
            State::Ready | State::Later(_) if why == Rejected => {}
            _ => return,
        }
        if let Some(reserved) = reservation(copy.store(), id, why, now).filter(|_| !is_reported) {
            return copy.states().set(id, reserved);
        }
        let (attempt, dead) = match why {
            Unseen | Unlucky | Crashed => (attempt | AGAIN, false),
            Failed | Rejected | Stuck | CrashedAlone => {
                let failed = (failures(attempt) + 1).min(failures(u8::MAX));
                let is_last = why == Rejected || failed >= context.rule(copy.name()).attempts;
                (failed | attempt & AGAIN, is_last)
            }
        };
        let pause = PAUSE * 2u32.pow(failures(attempt).clamp(1, 10).into()) / 2;
        let next = match why {
            _ if dead => State::Dead,
            Failed => State::Later(now + pause.min(MAX_PAUSE)),
            _ => State::Ready,
        };
        copy.states().set(id, State::Uncommitted);
        copy.states().note_tried(id, from, &failure.reason, now);
        copy.states().set(id, next);
        self.dead += u64::from(dead);
        copy.change(context, Change::Attempt { id, attempt, dead });
        if is_reported && matches!(state, State::Given(..)) {
            marks::release(context, copy, id);
        }
        copy.note_progress(context, id, None);
        if matches!(why, Crashed | CrashedAlone) && !copy.store().notes().of(id).is_suspect {
            copy.note(context, id, Note::Suspect);
        }
        if dead {
            copy.note(context, id, Note::Reason(failure.reason.clone()));
            let max_bytes = context.limits.dead_bytes;
            self.limit_dead_letters(context, copy, max_bytes);
        }
    }

    /// Removes the oldest dead letters until the others have at most `max_bytes`.
    pub(super) fn limit_dead_letters(
        &mut self,
        context: &mut Context,
        copy: &mut ReplicatedCopy,
        max_bytes: usize,
    ) {
        let max = context.limits.dead_tasks;
        while (copy.store().dead() > max || copy.store().dead_bytes() > max_bytes)
            && let Some(id) = copy.store().first_dead()
        {
            copy.forget(context, &[id]);
            self.dead_dropped += 1;
        }
    }

    /// Drops all dead letters, and takes the counts.
    pub(super) fn clear(&mut self, context: &mut Context, copy: &mut ReplicatedCopy) -> Counts {
        let dead: Vec<TaskId> = copy.store().dead_tasks().map(|(id, _)| id).collect();
        copy.forget(context, &dead);
        Counts {
            dead: std::mem::take(&mut self.dead),
            dead_dropped: std::mem::take(&mut self.dead_dropped) + dead.len() as u64,
            ..Counts::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::command::Command;
    use crate::mesh::{ClientId, Mesh, Peer, Topology};
    use crate::output::Grouped;
    use crate::queues::{Limits, Queues};
    use crate::wire::PROTOCOL;
    use crate::wire::queues::{Message, Registration};

    fn message(queue: &Bytes) -> Grouped {
        Grouped {
            queue: queue.clone(),
            body: Bytes::from_static(b"\0\x01A"),
            receipt: None,
        }
    }

    /// Passes the time between two seconds, with a check at each tick.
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
            let tasks = queues.owner.queues.all()[&queue].store().iter();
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
        let mut mesh = Mesh::new(Instance(1));
        let peer = Peer {
            instance: node,
            record: Bytes::new(),
            protocol: PROTOCOL,
        };
        let topology = Topology {
            record: Bytes::new(),
            peers: vec![peer],
            dead: Default::default(),
            left: Default::default(),
            ring: Arc::clone(mesh.ring()),
        };
        mesh.handle_topology(&topology, Time::ZERO);
        queues.handle_mesh(&mesh, Time::ZERO);
        let busy = |queues: &Queues| {
            let workers = queues.owner.queues.all()[&queue].workers();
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
        queues.handle_grouped(&[message(&queue)], second(0));
        // A new owner waits for hand-offs before it delivers.
        pass(&mut queues, 0, 10);
        assert_eq!(busy(&queues), Some(1));
        // The report that it did not take this task is lost, and that of another one arrives.
        let unseen = Message::Failed {
            queue: queue.clone(),
            worker: (node, client),
            tasks: Vec::new(),
            why: FailureKind::Unseen,
            reason: Bytes::new(),
        };
        queues.handle_message(node, unseen, second(10));
        assert_eq!(register(&mut queues, second(10)), Some(0));
        pass(&mut queues, 10, 50);
        assert_eq!(busy(&queues), Some(1));
    }
}
