//! Tasks whose worker reports progress. If the worker is lost, such a task waits for it, because it
//! may only have lost its connection.

use bytes::Bytes;

use super::OwnedQueue;
use crate::mesh::{Time, WorkerId};
use crate::queues::context::Context;
use crate::queues::copy::task::State;
use crate::queues::failure::Failure;
use crate::queues::worker::client::progress::MIN_REPORTED_TIME;
use crate::wire::queues::{Change, FailureKind, Note, Piece, ReportedTask, TaskId};

/// How long a task waits for its worker. The worker needs up to 4 s to notice a lost host, and must
/// then send its next report.
pub(in crate::queues) const CLAIM_TIME: Time = Time::from_secs(15);

impl OwnedQueue {
    /// A worker has reported progress on some tasks, and the others wait behind them.
    pub(in crate::queues) fn handle_working(
        &mut self,
        context: &mut Context,
        worker_id: WorkerId,
        reported: &[ReportedTask],
        waiting: &[TaskId],
    ) {
        self.workers.note_late(&worker_id, false);
        for task in reported {
            let store = &self.copy.store;
            let is_inherited = matches!(store.state(task.id), Some(State::Given(None, _)));
            let is_first = is_inherited && store.notes().of(task.id).progress.is_none();
            self.workers.change(&worker_id, |it| it.note_mark(*task));
            if is_first || self.is_free_for(*task, worker_id) {
                self.assign(context, *task, worker_id);
            }
        }
        for id in waiting {
            let state = self.copy.store.state(*id);
            if matches!(state, Some(State::Given(Some(by), _)) if by == worker_id) {
                self.restart_time(context, *id, worker_id);
            }
        }
    }

    /// A worker has these tasks. It gets those that wait for their marks.
    pub(in crate::queues) fn handle_holding(
        &mut self,
        context: &mut Context,
        worker_id: WorkerId,
        tasks: &[ReportedTask],
        is_relayed: bool,
    ) {
        // A former owner must not wait for the worker, and a relayed message can outlive it.
        let is_registered = self.workers.get(&worker_id).is_some();
        let assigns = is_registered || !is_relayed && context.owns(&self.name);
        for task in tasks {
            // The task may still be on its way from the former owner.
            self.workers.change(&worker_id, |it| it.note_mark(*task));
            let state = self.copy.store.state(task.id);
            if assigns && matches!(state, Some(State::Reserved(..) | State::Given(None, _))) {
                self.claim(context, *task, worker_id);
            }
        }
    }

    fn restart_time(&mut self, context: &Context, id: TaskId, worker_id: WorkerId) {
        let extra = match self.copy.store.notes().of(id).progress {
            Some(_) => MIN_REPORTED_TIME.saturating_sub(context.rule(&self.name).time),
            None => Time::ZERO,
        };
        let state = State::Given(Some(worker_id), context.now + extra);
        self.copy.store.set(id, state);
    }

    /// A worker claims a task that it has received over another connection. Returns whether it gets
    /// the task.
    pub(in crate::queues) fn claim(
        &mut self,
        context: &mut Context,
        task: ReportedTask,
        worker_id: WorkerId,
    ) -> bool {
        let is_free = self.is_free_for(task, worker_id);
        if is_free {
            self.assign(context, task, worker_id);
        }
        is_free
    }

    /// A claim can be the first report that arrives, if the worker has lost its node at once. The
    /// task must then wait for it when that loss is found, or at the next owner.
    pub(in crate::queues) fn note_early_claim(
        &mut self,
        context: &mut Context,
        task: ReportedTask,
    ) {
        let store = &self.copy.store;
        let is_open = matches!(store.state(task.id), Some(State::Given(..) | State::Ready));
        if is_open && store.notes().of(task.id).is_first_report(task.mark) {
            self.note_progress(context, task.id, Some(task.mark));
        }
    }

    /// Whether a task was delivered, and no other worker has it or may return to it.
    fn is_free_for(&self, task: ReportedTask, worker_id: WorkerId) -> bool {
        let store = &self.copy.store;
        store.get(task.id).is_some_and(|it| match it.state() {
            State::Given(Some(by), _) => by == worker_id,
            State::Given(None, _) | State::Reserved(..) => {
                store.notes().of(task.id).progress == Some(task.mark)
            }
            State::Ready => it.attempt > 0,
            State::Uncommitted | State::Delayed(_) | State::Later(_) | State::Dead => false,
        })
    }

    /// A worker has a task from now on, and reports its progress.
    fn assign(&mut self, context: &mut Context, task: ReportedTask, worker_id: WorkerId) {
        let (id, store) = (task.id, &mut self.copy.store);
        store.set(id, State::Given(Some(worker_id), context.now));
        let load = store.load(id);
        match self.workers.get(&worker_id).map(|it| it.number(id)) {
            Some(Some(_)) => {}
            Some(None) => self.workers.change(&worker_id, |it| it.give(id, 0, load)),
            None => self.leaving.give(worker_id, id),
        }
        self.note_progress(context, id, Some(task.mark));
        self.reserve_mark(context, id, task.mark);
        self.restart_time(context, id, worker_id);
    }

    /// Notes the mark with which a task's worker reports progress, if it does.
    pub(super) fn note_progress(&mut self, context: &mut Context, id: TaskId, mark: Option<u8>) {
        if self.copy.store.notes().of(id).progress != mark {
            self.note(context, id, Note::Progress(mark));
        }
    }

    pub(super) fn note(&mut self, context: &mut Context, id: TaskId, note: Note) {
        self.change(context, Change::Merge(Piece::of_notes(vec![(id, note)])));
    }

    /// The state of a task that waits for its lost worker, if that has reported progress.
    pub(super) fn reservation(&self, id: TaskId, why: FailureKind, now: Time) -> Option<State> {
        let is_reported = self.copy.store.notes().of(id).progress.is_some();
        is_reported.then_some(State::Reserved(now + CLAIM_TIME, why))
    }

    /// Redelivers the tasks whose workers have not returned.
    pub(super) fn end_reservations(&mut self, context: &mut Context) {
        while let Some((id, why)) = self.copy.store.reserved_until(context.now) {
            self.note_progress(context, id, None);
            self.copy.store.set(id, State::Given(None, context.now));
            let reason = Bytes::from_static(b"its worker was lost");
            self.redeliver(context, id, None, &Failure { why, reason });
        }
    }
}
