//! Rules for services and work queues.

use std::time::Duration;

use super::RuleSubject;
use super::timers::{
    DEFAULT_DEADLINE, DEFAULT_TASK_TIME, MAX_ABSENCE, MAX_AGE, MAX_DEADLINE, MAX_RETRY_DELAY,
    MAX_TASK_TIME, OUTAGE, RETRY_DELAY, WARN_AFTER,
};
use crate::names::groups::ABSENCE;

/// The default of a work queue's setting `attempts`: a task becomes a dead letter after this many
/// failures.
const ATTEMPTS: u8 = 5;

/// A rule for the requests of one service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceRule {
    /// The name of the service. A rule for all services with a prefix encodes the prefix here, with
    /// [`RuleSubject::rule_name`].
    pub name: String,
    /// A requester gets a reply or an error within this time.
    pub deadline: Duration,
    /// The longest deadline that a requester may choose; `deadline` if unset.
    pub max_deadline: Option<Duration>,
    /// How many requests may wait for a worker or be in flight, in the whole mesh.
    pub in_flight: u32,
    /// Whether the configuration sets the limit `in_flight` explicitly, even if to its default
    /// value.
    pub sets_in_flight: bool,
    /// Whether a request may be done twice. If so, it is retried when a worker is lost.
    pub idempotent: bool,
    /// After this many failures in a row, the circuit breaker opens and requests are refused for a
    /// while; 0 for never.
    pub breaker: u32,
    /// A port on which the node listens for REP sockets, which become workers for this service.
    /// With 0, the system chooses a free port.
    pub rep_port: Option<u16>,
}

impl ServiceRule {
    /// The defaults, for a service of this name.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            deadline: DEFAULT_DEADLINE,
            max_deadline: None,
            in_flight: 10_000,
            sets_in_flight: false,
            idempotent: false,
            breaker: 20,
            rep_port: None,
        }
    }

    /// Whether the rule explicitly limits the service's requests in flight, rather than using the
    /// default of `in_flight`.
    pub fn has_limit(&self) -> bool {
        self.sets_in_flight || self.in_flight != Self::named("").in_flight
    }

    /// An error text if the `deadline` that a requester has chosen exceeds the service's maximum.
    pub(crate) fn refuses_deadline(&self, deadline: Duration) -> Option<String> {
        let max = self.max_deadline.unwrap_or(self.deadline);
        (deadline > max).then(|| {
            format!(
                "a deadline of {deadline:?} is above this service's maximum of {max:?}: choose a \
                 shorter one, or raise `max-deadline` in the [[service]] rule of the nodes"
            )
        })
    }

    /// Why the rule is not valid, if it is not.
    pub fn problem(&self) -> Option<String> {
        let subject = RuleSubject::of(&self.name);
        let wrong = if let Some(wrong) = subject.problem() {
            wrong
        } else if matches!(subject, RuleSubject::Group(_)) {
            "the rule of a group is a [[work-queue]]"
        } else if self.rep_port.is_some() && !matches!(subject, RuleSubject::Name(_)) {
            "a rep-port is for one service: give the rule a name"
        } else if self.deadline.is_zero() || self.deadline > MAX_DEADLINE {
            "a deadline is longer than 0 and at most 1h"
        } else if self
            .max_deadline
            .is_some_and(|it| it < self.deadline || it > MAX_DEADLINE)
        {
            "max-deadline is at least the deadline (5s by default), and at most 1h"
        } else if self.in_flight == 0 {
            "at least 1 request is in flight"
        } else {
            return None;
        };
        Some(format!("{subject}: {wrong}"))
    }
}

/// A rule for the tasks of one work queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkQueueRule {
    /// The name of the queue. A rule for a prefix or a group encodes that prefix or group here,
    /// with [`RuleSubject::rule_name`].
    pub name: String,
    /// Another worker gets a task that is not done within this time.
    pub time: Duration,
    /// After this many failures, a task becomes a dead letter.
    pub attempts: u8,
    /// How many tasks the queue can have, without dead letters; a million if unset. Beyond this,
    /// pushers have to wait.
    pub tasks: Option<usize>,
    /// The limit for the total size of the queue's tasks, including 128 bytes of overhead per task;
    /// 512 MiB if unset.
    pub bytes: Option<usize>,
    /// A port on which the node listens for PULL sockets, which become workers for this queue. With
    /// 0, the system chooses a free port.
    pub pull_port: Option<u16>,
    /// For how long a consumer group's queue still collects new messages after the group's last
    /// client has gone; 30 s if unset.
    pub absence: Option<Duration>,
    /// The same for a group whose clients do not ack. If unset, such a group takes `absence` only
    /// from a rule for its exact name.
    pub absence_without_acks: Option<Duration>,
    /// The time limits and retry delays of the queue's tasks.
    pub jobs: JobRule,
}

/// The time limits and retry delays of a work queue's tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobRule {
    /// An attempt at a task fails after this time, even if the worker keeps reporting that it is
    /// still running.
    pub time_limit: Option<Duration>,
    /// How long a task waits for its retry after its first failure. The delay doubles with each
    /// further failure.
    pub retry_delay: Option<Duration>,
    /// The longest delay between two attempts of a task.
    pub max_retry_delay: Option<Duration>,
    /// While all tasks of the queue fail, failures do not count towards a task's `attempts`, for up
    /// to this long. The cause is then probably an outage, and not the tasks themselves.
    pub outage: Option<Duration>,
    /// The node reports a finding if tasks have waited this long for a worker, or if all attempts
    /// in the queue have failed for this long.
    pub warn_after: Option<Duration>,
    /// A task that still waits is dropped at this age. The age counts from when the task could
    /// first be delivered.
    pub max_age: Option<Duration>,
    /// Whether the configuration sets the queue's `attempts` explicitly, even if to the default
    /// value.
    pub has_attempts: bool,
}

impl JobRule {
    /// Whether the rule has `outage = "0s"`. Users set that if their workers routinely postpone
    /// tasks with `$zmesh.retry`, so a postponed task is then no sign of a failing queue.
    pub(crate) fn expects_postponing(&self) -> bool {
        self.outage == Some(Duration::ZERO)
    }

    /// Whether the rule sets the delays between attempts.
    pub(crate) fn has_delays(&self) -> bool {
        self.retry_delay.or(self.max_retry_delay).is_some()
    }

    /// The longest delay between two attempts of a task.
    pub fn longest_delay(&self) -> Duration {
        let default = match self.retry_delay {
            Some(_) => MAX_TASK_TIME,
            None => MAX_RETRY_DELAY,
        };
        self.max_retry_delay.unwrap_or(default)
    }

    /// How long a task waits for its retry after this number of failures. `random` lengthens the
    /// wait by up to 25 %, as jitter. The result lies between `retry-delay` and `max-retry-delay`.
    pub(crate) fn delay_after(&self, failures: u8, random: u16) -> Duration {
        let first = self.retry_delay.unwrap_or(RETRY_DELAY);
        let factor = 2u32.saturating_pow(failures.saturating_sub(1).into());
        let doubled = first.saturating_mul(factor);
        let longest = (doubled / 4 * 5).min(self.longest_delay());
        let shortest = (longest / 5 * 4).max(first).min(longest);
        shortest + (longest - shortest) * random.into() / u16::MAX.into()
    }

    fn problem(&self) -> Option<&'static str> {
        let times = [
            self.time_limit,
            self.retry_delay,
            self.max_retry_delay,
            self.outage,
        ];
        if times.into_iter().flatten().any(|it| it > MAX_TASK_TIME) {
            Some("time-limit, retry-delay, max-retry-delay and outage are at most 24h")
        } else if self.warn_after > Some(MAX_AGE) {
            Some("warn-after is at most 366 days")
        } else if self.time_limit == Some(Duration::ZERO) {
            Some("a time-limit is longer than 0")
        } else if self.max_age.is_some_and(|it| it.is_zero() || it > MAX_AGE) {
            Some("a max-age is longer than 0 and at most 366 days")
        } else if self.max_retry_delay.is_some() && self.max_retry_delay < self.retry_delay {
            Some("max-retry-delay is at least as long as retry-delay")
        } else {
            None
        }
    }
}

impl WorkQueueRule {
    /// The defaults, for a queue of this name.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            time: DEFAULT_TASK_TIME,
            attempts: ATTEMPTS,
            tasks: None,
            bytes: None,
            pull_port: None,
            absence: None,
            absence_without_acks: None,
            jobs: JobRule::default(),
        }
    }

    /// After how many failures a task becomes a dead letter, or `None` if the rule leaves
    /// `attempts` unset.
    pub fn own_attempts(&self) -> Option<u8> {
        (self.jobs.has_attempts || self.attempts != ATTEMPTS).then_some(self.attempts)
    }

    /// For how long failures do not use up a task's `attempts` while all tasks of the queue fail
    /// (the setting `outage`). It defaults to zero if the rule sets `attempts`, because the user
    /// may rely on that exact number of attempts.
    pub fn max_outage(&self) -> Duration {
        let default = match self.own_attempts() {
            Some(_) => Duration::ZERO,
            None => OUTAGE,
        };
        self.jobs.outage.unwrap_or(default)
    }

    /// For how long a consumer group still collects messages after its last client has gone, if
    /// this rule sets that. `has_credit` says whether the clients joined with a credit, and so ack
    /// their messages. If they did not, the `absence` of a rule for a prefix does not apply. Such a
    /// group tolerates missed messages, and would fill up for days unnoticed.
    pub fn absence_for(&self, has_credit: bool) -> Option<Duration> {
        if has_credit {
            return self.absence;
        }
        let is_for_one_group = matches!(RuleSubject::of(&self.name), RuleSubject::Group(_));
        match self.absence_without_acks {
            None if is_for_one_group => self.absence,
            absence => absence,
        }
    }

    /// How long tasks may wait or keep failing before a finding reports it.
    pub fn warn_after(&self) -> Duration {
        self.jobs.warn_after.unwrap_or(WARN_AFTER)
    }

    /// Why the rule is not valid, if it is not.
    pub fn problem(&self) -> Option<String> {
        let subject = RuleSubject::of(&self.name);
        let wrong = if let Some(wrong) = subject.problem_for_queues() {
            wrong
        } else if self.pull_port.is_some() && !matches!(subject, RuleSubject::Name(_)) {
            "a pull-port is for one queue: give the rule a name"
        } else if self.time.is_zero() || self.time > MAX_TASK_TIME {
            "a time is longer than 0 and at most 24h"
        } else if self.absence.is_some() && !subject.is_for_groups() {
            "an absence is for a group: a work queue keeps its tasks without workers"
        } else if self
            .absence
            .is_some_and(|it| it < ABSENCE || it > MAX_ABSENCE)
        {
            "an absence is at least 30s and at most 7d"
        } else if self.attempts == 0 {
            "a task is given at least once"
        } else if self.tasks == Some(0) || self.bytes == Some(0) {
            "it holds at least 1 task, of at least 1 byte"
        } else {
            self.jobs.problem()?
        };
        Some(format!("{subject}: {wrong}"))
    }
}
