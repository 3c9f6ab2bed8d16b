//! Rules for work queues.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use zmesh_core::names::groups::ABSENCE;
use zmesh_core::settings::{MAX_ABSENCE, MAX_AGE};
use zmesh_node::settings::{MAX_TASK_TIME, WorkQueueRule};

use super::given::{Given, Refusal};
use super::named::{Named, Written};
use super::units;

const TIMES: RangeInclusive<Duration> = Duration::from_millis(100)..=MAX_TASK_TIME;
const ABSENCES: RangeInclusive<Duration> = ABSENCE..=MAX_ABSENCE;
const OUTAGES: RangeInclusive<Duration> = Duration::ZERO..=MAX_TASK_TIME;
const AGES: RangeInclusive<Duration> = Duration::from_millis(100)..=MAX_AGE;
const ATTEMPTS: RangeInclusive<u64> = 1..=100;
const TASKS: RangeInclusive<u64> = 1..=100_000_000;
const SIZES: RangeInclusive<u64> = 1 << 10..=64 << 30;

impl Named for WorkQueueRule {
    const NAME: &'static str = "work-queue";
    const THING: &'static str = "a work queue";
    const EXAMPLE: &'static str = "thumbs:time=2m:attempts=3";
    const SUBJECTS: &'static [&'static str] = &["name", "prefix", "group", "group-prefix"];
    const KEYS: &'static [&'static str] = &[
        "time",
        "attempts",
        "tasks",
        "size",
        "pull-port",
        "absence",
        "time-limit",
        "retry-delay",
        "max-retry-delay",
        "outage",
        "warn-after",
        "max-age",
    ];
    const INHERITED: &'static [&'static str] = &[
        "time",
        "attempts",
        "tasks",
        "size",
        "absence",
        "time-limit",
        "retry-delay",
        "max-retry-delay",
        "outage",
        "warn-after",
    ];

    fn of_file(given: &Given) -> Option<&Vec<Written<Self>>> {
        match given {
            Given::WorkQueues(rules) => Some(rules),
            _ => None,
        }
    }

    fn named(name: String) -> Self {
        Self::named(name)
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn problem(&self) -> Option<String> {
        Self::problem(self)
    }

    fn set(&mut self, key: &str, given: &Given) -> Option<Result<(), Refusal>> {
        let jobs = &mut self.jobs;
        Some(match key {
            "time" => given.duration(TIMES).map(|it| self.time = it),
            "attempts" => given.number(ATTEMPTS).map(|attempts| {
                self.attempts = attempts as u8;
                jobs.has_attempts = true;
            }),
            "tasks" => given.number(TASKS).map(|it| self.tasks = Some(it as usize)),
            "size" => given.size(SIZES).map(|it| self.bytes = Some(it)),
            "pull-port" => given.port().map(|it| self.pull_port = Some(it)),
            "absence" => given.duration(ABSENCES).map(|it| self.absence = Some(it)),
            "time-limit" => given.duration(TIMES).map(|it| jobs.time_limit = Some(it)),
            "retry-delay" => given.duration(TIMES).map(|it| jobs.retry_delay = Some(it)),
            "max-retry-delay" => given
                .duration(TIMES)
                .map(|it| jobs.max_retry_delay = Some(it)),
            "outage" => given.duration(OUTAGES).map(|it| jobs.outage = Some(it)),
            "warn-after" => given.duration(AGES).map(|it| jobs.warn_after = Some(it)),
            "max-age" => given.duration(AGES).map(|it| jobs.max_age = Some(it)),
            _ => return None,
        })
    }

    fn yield_to(&mut self, own: &BTreeSet<&str>) -> Vec<&'static str> {
        let jobs = &mut self.jobs;
        let mut changed = Vec::new();
        if jobs.max_retry_delay.is_some() && jobs.max_retry_delay < jobs.retry_delay {
            if !own.contains("max-retry-delay") {
                jobs.max_retry_delay = jobs.retry_delay;
                changed.push("max-retry-delay");
            } else if !own.contains("retry-delay") {
                jobs.retry_delay = jobs.max_retry_delay;
                changed.push("retry-delay");
            }
        }

        // A time limit also caps `time`.
        let caps_time = jobs.time_limit.is_some_and(|it| it < self.time);
        if caps_time && own.contains("time") && !own.contains("time-limit") {
            jobs.time_limit = Some(self.time);
            changed.push("time-limit");
        }
        changed
    }

    fn values(&self) -> Vec<Option<String>> {
        vec![
            Some(units::show_duration(self.time)),
            self.own_attempts().map(|it| it.to_string()),
            self.tasks.map(|tasks| tasks.to_string()),
            self.bytes.map(|bytes| units::show_size(bytes as u64)),
            self.pull_port.map(|port| port.to_string()),
            self.absence.map(units::show_duration),
            self.jobs.time_limit.map(units::show_duration),
            self.jobs.retry_delay.map(units::show_duration),
            self.jobs.max_retry_delay.map(units::show_duration),
            self.jobs.outage.map(units::show_duration),
            self.jobs.warn_after.map(units::show_duration),
            self.jobs.max_age.map(units::show_duration),
        ]
    }
}
