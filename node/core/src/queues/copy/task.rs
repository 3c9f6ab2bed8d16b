//! A task in a queue, and its state.

use bytes::Bytes;
use smallvec::SmallVec;

use super::order::{Order, Part, Position};
use crate::mesh::{Awake, Time, WorkerId};
use crate::wire::queues::{Attempts, Carried, Entry, FailureKind, Standing, TaskId};

/// Memory that a task takes in addition to its bytes.
pub(in crate::queues) const OVERHEAD_BYTES: usize = 128;

/// The state of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queues) enum State {
    /// The task is not committed yet, so no worker gets it.
    Uncommitted,
    Ready,
    /// A worker has failed the task, which becomes [`State::Ready`] again at this time.
    Later(Time),
    /// The pusher, the last worker or a rule has delayed the task until this time.
    Delayed(Time),
    /// The task's worker was lost for this reason, and can reclaim the task until this time.
    Reserved(Awake, FailureKind),
    /// A worker has the task: which worker, if known, and when the task's `time` last started.
    Given(Option<WorkerId>, Awake),
    Dead,
}

/// Workers that had a task and have not done it.
#[derive(Debug, Default)]
pub(in crate::queues) struct Tried {
    /// The last workers that have failed the task, in order. A retry prefers other workers.
    pub(super) by: SmallVec<[WorkerId; 1]>,
    /// When a worker first failed the task.
    pub(in crate::queues) since: Time,
    /// Why the task has last failed.
    pub(super) reason: Bytes,
}

/// When a task was first due, in milliseconds. That can be before the start of this node.
#[derive(Clone, Copy, Debug)]
pub(in crate::queues) struct Entered(i64);

impl Entered {
    /// Converts a time to milliseconds. It rounds up, so that no task seems too old.
    pub(in crate::queues) fn at(time: Time) -> Self {
        Self(i64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX))
    }

    pub(super) fn ago(ms: u64, now: Time) -> Self {
        Self(Self::at(now).0.saturating_sub_unsigned(ms))
    }

    /// The milliseconds since the task was first due, or `None` if it is not due yet.
    pub(in crate::queues) fn age_ms(self, now: Time) -> Option<u64> {
        u64::try_from(Self::at(now).0.saturating_sub(self.0)).ok()
    }

    /// Converts this moment to another clock, which shows `shown` milliseconds at `now`.
    pub(in crate::queues) fn on_clock(self, shown: u64, now: Time) -> u64 {
        shown.saturating_add_signed(self.0.saturating_sub(Self::at(now).0))
    }
}

/// A task in a queue. A backlog has millions of them, so fields that few tasks need are boxed.
#[derive(Debug)]
pub(in crate::queues) struct Task {
    pub(super) id: TaskId,
    pub(in crate::queues) order: Order,
    /// How many task numbers directly before this one the origin has used for other queues. They
    /// count as finished with this task, so that finished ids form few ranges. Capping the count is
    /// safe, because that only leaves a gap between ranges.
    earlier: u32,
    pub(in crate::queues) attempt: Attempts,
    is_ready: bool,
    /// The task's state, with [`Task::given_at`] or [`Task::due_since`]. Most ready and uncommitted
    /// tasks have `None`, which saves memory.
    state: Option<Box<(State, Option<Since>)>>,
    /// The workers that had the task and have not done it, if any.
    pub(in crate::queues) tried: Option<Box<Tried>>,
    pub(in crate::queues) entered: Entered,
    pub(in crate::queues) body: Bytes,
}

#[derive(Clone, Copy, Debug)]
enum Since {
    Given(Awake),
    Due(Time),
}

impl Task {
    /// An uncommitted task.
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

    /// The first number of the range that counts as finished with this task: see
    /// [`Entry::previous`].
    pub(in crate::queues) fn first(&self) -> u64 {
        self.id.number - u64::from(self.earlier)
    }

    pub(in crate::queues) fn state(&self) -> State {
        match &self.state {
            Some(state) => state.0,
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
        self.state = is_rare.then(|| Box::new((state, given_at.map(Since::Given))));
    }

    /// Since when the task is in flight. Reports do not restart this time.
    pub(in crate::queues) fn given_at(&self) -> Option<Awake> {
        match self.state.as_ref()?.1? {
            Since::Given(at) => Some(at),
            Since::Due(_) => None,
        }
    }

    /// Since when the task is ready, if it was delayed, failed or dead before.
    fn due_since(&self) -> Option<Time> {
        match self.state.as_ref()?.1? {
            Since::Due(at) => Some(at),
            Since::Given(_) => None,
        }
    }

    pub(super) fn set_due_since(&mut self, time: Time) {
        if self.is_ready {
            self.state = Some(Box::new((State::Ready, Some(Since::Due(time)))));
        }
    }

    /// The time since the task was first due, at any owner.
    pub(in crate::queues) fn age(&self, now: Time) -> Time {
        Time::from_millis(self.entered.age_ms(now).unwrap_or(0))
    }

    /// For how long a ready task has waited for a worker.
    pub(in crate::queues) fn waited(&self, now: Time) -> Time {
        let since_due = self.due_since().map(|it| now.saturating_sub(it));
        since_due.unwrap_or(self.age(now))
    }

    /// The task's position within its part of the queue. A task that arrives or moves later gets a
    /// higher position.
    pub(in crate::queues) fn position(&self) -> Position {
        self.order.position()
    }

    /// Whether the task comes from another copy, and so precedes the tasks that were pushed here.
    pub(in crate::queues) fn is_merged(&self) -> bool {
        self.order.part() == Part::Merged
    }

    /// Workers that had the task and have not done it.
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
            task: self.carried(id),
        }
    }

    pub(in crate::queues) fn carried(&self, id: TaskId) -> Carried {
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
