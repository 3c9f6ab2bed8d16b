//! Rules for services.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use zmesh_node::settings::{MAX_DEADLINE, MIN_DEADLINE, ServiceRule};

use super::given::{Given, Refusal};
use super::named::{Named, Written};
use super::units;

const DEADLINES: RangeInclusive<Duration> = MIN_DEADLINE..=MAX_DEADLINE;
const IN_FLIGHT: RangeInclusive<u64> = 1..=1_000_000;
const FAILURES: RangeInclusive<u64> = 0..=1_000_000;

impl Named for ServiceRule {
    const NAME: &'static str = "service";
    const THING: &'static str = "a service";
    const EXAMPLE: &'static str = "prices:deadline=2s:idempotent=yes";
    const SUBJECTS: &'static [&'static str] = &["name", "prefix"];
    const KEYS: &'static [&'static str] = &[
        "deadline",
        "in-flight",
        "idempotent",
        "breaker",
        "rep-port",
        "max-deadline",
    ];
    const INHERITED: &'static [&'static str] =
        &["deadline", "in-flight", "breaker", "max-deadline"];

    fn of_file(given: &Given) -> Option<&Vec<Written<Self>>> {
        match given {
            Given::Services(rules) => Some(rules),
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
        Some(match key {
            "deadline" => given.duration(DEADLINES).map(|it| self.deadline = it),
            "max-deadline" => given
                .duration(DEADLINES)
                .map(|it| self.max_deadline = Some(it)),
            "in-flight" => given.number(IN_FLIGHT).map(|count| {
                self.in_flight = count as u32;
                self.sets_in_flight = true;
            }),
            "idempotent" => given.boolean().map(|it| self.idempotent = it),
            "breaker" => given.number(FAILURES).map(|it| self.breaker = it as u32),
            "rep-port" => given.port().map(|it| self.rep_port = Some(it)),
            _ => return None,
        })
    }

    fn yield_to(&mut self, own: &BTreeSet<&str>) -> Vec<&'static str> {
        let Some(max_deadline) = self.max_deadline.filter(|it| *it < self.deadline) else {
            return Vec::new();
        };
        if !own.contains("max-deadline") {
            self.max_deadline = Some(self.deadline);
            vec!["max-deadline"]
        } else if !own.contains("deadline") {
            self.deadline = max_deadline;
            vec!["deadline"]
        } else {
            Vec::new()
        }
    }

    fn values(&self) -> Vec<Option<String>> {
        vec![
            Some(units::show_duration(self.deadline)),
            self.has_limit().then(|| self.in_flight.to_string()),
            Some(if self.idempotent { "yes" } else { "no" }.into()),
            Some(self.breaker.to_string()),
            self.rep_port.map(|port| port.to_string()),
            self.max_deadline.map(units::show_duration),
        ]
    }
}
