//! A task in a queue, and its state.

use bytes::Bytes;
use smallvec::SmallVec;

use super::order::{Order, Part, Position};
use crate::mesh::{Awake, Time, WorkerId};
use crate::wire::queues::{Attempts, Carried, Entry, FailureKind, Standing, TaskId};

/// The memory that a task takes in addition to its body.
pub(in crate::queues) const OVERHEAD_BYTES: usize = 128;

/// The state of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queues) enum State {
    /// The task is not committed yet, so no worker gets it.
    Uncommitted,
    Ready,
    /// A worker has failed the task, which becomes [`State::Ready`] again at this time.
    Later(Time),
    /// The task is not delivered before this time. Its pusher, the worker that last had it, or the
    /// queue's rule has asked for the delay.
    Delayed(Time),
    /// The task's worker was lost, in the way that the [`FailureKind`] tells. Until this time, the
    /// task waits for that worker to return and continue it.
    Reserved(Awake, FailureKind),
    /// A worker has the task. The fields are that worker, if known, and when the task's timeout was
    /// last started.
    Given(Option<WorkerId>, Awake),
    Dead,
}

/// The history of a task's failed deliveries: which workers had it, when it first failed, and why
/// it last failed.
#[derive(Debug, Default)]
pub(in crate::queues) struct FailureHistory {
    /// The last workers that have failed the task, in order. A retry prefers other workers.
    pub(super) by: SmallVec<WorkerId, 1>,
    /// When a worker first failed the task.
    pub(in crate::queues) since: Time,
    /// Why the task has last failed.
    pub(super) reason: Bytes,
}

/// The moment from which a task's age counts: its push, or the end of its initial delay. It is in
/// milliseconds on this node's clock, and negative if it lies before that clock began.
#[derive(Clone, Copy, Debug)]
pub(in crate::queues) struct Entered(i64);

impl Entered {
    /// Makes `time` the moment from which a task's age counts. It is rounded up to milliseconds, so
    /// that no task seems older than it is.
    pub(in crate::queues) fn at(time: Time) -> Self {
        Self(i64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX))
    }

    pub(super) fn ago(ms: u64, now: Time) -> Self {
        Self(Self::at(now).0.saturating_sub_unsigned(ms))
    }

    /// The task's age in milliseconds, or `None` if its initial delay has not ended yet.
    pub(in crate::queues) fn age_ms(self, now: Time) -> Option<u64> {
        u64::try_from(Self::at(now).0.saturating_sub(self.0)).ok()
    }

    /// Converts this moment to another clock, which shows `clock_ms` milliseconds at `now`.
    pub(in crate::queues) fn on_clock(self, clock_ms: u64, now: Time) -> u64 {
        clock_ms.saturating_add_signed(self.0.saturating_sub(Self::at(now).0))
    }
}

/// A task in a queue. A backlog has millions of them, so fields that few tasks need are boxed.
#[derive(Debug)]
pub(in crate::queues) struct Task {
    pub(super) id: TaskId,
    pub(in crate::queues) order: Order,
    /// How many task numbers directly before this task's number its origin has used for other
    /// queues. This queue records them as finished together with this task, so that its finished
    /// ids form few ranges. The count is capped at `u32::MAX`, which at worst leaves a gap between
    /// ranges.
    earlier: u32,
    pub(in crate::queues) attempt: Attempts,
    is_ready: bool,
    /// The task's state, and since when it has been in flight or ready again. To save memory, most
    /// ready and uncommitted tasks have `None`, and `is_ready` tells these two apart.
    state: Option<Box<RareState>>,
    /// The history of the task's failed deliveries, if there were any.
    pub(in crate::queues) tried: Option<Box<FailureHistory>>,
    pub(in crate::queues) entered: Entered,
    pub(in crate::queues) body: Bytes,
}

/// The part of a task's state that most tasks of a backlog do not need.
#[derive(Debug)]
struct RareState {
    state: State,
    since: Option<Since>,
}

#[derive(Clone, Copy, Debug)]
enum Since {
    Given(Awake),
    Due(Time),
}

impl Task {
    /// Creates a task in the state [`State::Uncommitted`].
    pub(super) fn new(entry: &Entry, order: Order, entered: Entered) -> Self {
        Self {
            id: entry.task.id,
            order,
            earlier: u32::try_from(entry.task.id.number - entry.first()).unwrap_or(u32::MAX),
            attempt: entry.task.attempt,
            is_ready: false,
            state: None,
            tried: None,
            entered,
            body: entry.task.body.0.clone(),
        }
    }

    /// The start of the range of task numbers that is recorded as finished when this task is. The
    /// range includes the directly preceding numbers that the origin has used for other queues: see
    /// [`Entry::previous`].
    pub(in crate::queues) fn first(&self) -> u64 {
        self.id.number - u64::from(self.earlier)
    }

    pub(in crate::queues) fn state(&self) -> State {
        match &self.state {
            Some(rare) => rare.state,
            None if self.is_ready => State::Ready,
            None => State::Uncommitted,
        }
    }

    pub(super) fn set_state(&mut self, state: State) {
        self.is_ready = state == State::Ready;
        let is_rare = !self.is_ready && state != State::Uncommitted;
        let given_at = match state {
            State::Given(_, since) => self.given_at().or(Some(since)),
            State::Reserved(..) => self.given_at(),
            _ => None,
        };
        let since = given_at.map(Since::Given);
        self.state = is_rare.then(|| Box::new(RareState { state, since }));
    }

    /// Since when the task has been in flight. A worker's reports of progress do not change this
    /// time.
    pub(in crate::queues) fn given_at(&self) -> Option<Awake> {
        match self.state.as_ref()?.since? {
            Since::Given(at) => Some(at),
            Since::Due(_) => None,
        }
    }

    /// Since when the task is ready, if it was delayed, failed or dead before.
    fn due_since(&self) -> Option<Time> {
        match self.state.as_ref()?.since? {
            Since::Due(at) => Some(at),
            Since::Given(_) => None,
        }
    }

    pub(super) fn set_due_since(&mut self, time: Time) {
        if self.is_ready {
            self.state = Some(Box::new(RareState {
                state: State::Ready,
                since: Some(Since::Due(time)),
            }));
        }
    }

    /// The time since the task was pushed, or since its initial delay ended. It includes the time
    /// at former owners of the queue.
    pub(in crate::queues) fn age(&self, now: Time) -> Time {
        Time::from_millis(self.entered.age_ms(now).unwrap_or(0))
    }

    /// For how long a ready task has waited for a worker.
    pub(in crate::queues) fn waited(&self, now: Time) -> Time {
        let since_due = self.due_since().map(|it| now.saturating_sub(it));
        since_due.unwrap_or(self.age(now))
    }

    /// The task's position among the queue's merged tasks or among its pushed tasks, whichever it
    /// belongs to. A task that is added or reordered later gets a higher position.
    pub(in crate::queues) fn position(&self) -> Position {
        self.order.position()
    }

    /// Whether the task comes from another copy, and so precedes the tasks that were pushed here.
    pub(in crate::queues) fn is_merged(&self) -> bool {
        self.order.part() == Part::Merged
    }

    /// The last workers that got the task but did not complete it.
    pub(in crate::queues) fn tried_by(&self) -> &[WorkerId] {
        self.tried.as_ref().map_or(&[], |tried| &tried.by)
    }

    /// Why the task has last failed.
    pub(in crate::queues) fn reason(&self) -> Bytes {
        let tried = self.tried.as_ref();
        tried.map(|tried| tried.reason.clone()).unwrap_or_default()
    }

    pub(in crate::queues) fn cost(&self) -> usize {
        OVERHEAD_BYTES + self.body.len()
    }

    /// Whether a worker has the task, or may have had it.
    pub(in crate::queues) fn may_be_delivered(&self) -> bool {
        self.attempt.is_any() || matches!(self.state(), State::Given(..) | State::Reserved(..))
    }

    pub(super) fn entry(&self, id: TaskId) -> Entry {
        Entry {
            previous: self.first().saturating_sub(1),
            task: self.to_carried(id),
        }
    }

    /// Converts the task to the form in which it is sent. Its state is reduced to ready, given or
    /// dead.
    pub(in crate::queues) fn to_carried(&self, id: TaskId) -> Carried {
        let standing = match self.state() {
            State::Uncommitted | State::Ready | State::Later(_) | State::Delayed(_) => {
                Standing::Ready
            }
            State::Given(..) | State::Reserved(..) => Standing::Given,
            State::Dead => Standing::Dead,
        };
        Carried {
            id,
            attempt: self.attempt,
            standing,
            body: self.body.clone().into(),
        }
    }
}
