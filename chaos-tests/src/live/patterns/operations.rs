//! The record of all operations, and its check.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// What an operation does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Ordered,
    Acked,
    Value,
    Get,
    Subscription,
    Request,
    Push,
    Group,
}

/// Which operations must succeed.
#[derive(Clone, Copy, Debug)]
pub struct Check {
    /// The beginning of the fault. Times in texts count from here.
    pub fault: Instant,
    /// Operations that begin earlier may fail, but must lose nothing.
    pub from: Instant,
    /// An operation that takes longer has failed.
    pub limit: Duration,
}

/// The result of a [`Check`]. Each text describes one operation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// Number of operations that had to succeed.
    pub checked: usize,
    /// The slowest of them that finished, and its kind.
    pub slowest: (Duration, String),
    /// Those of them that failed.
    pub failed: Vec<String>,
    /// Earlier operations that failed.
    pub failed_earlier: Vec<String>,
    /// How long after the fault the last failed operation began.
    pub last_failure: Duration,
    /// Messages and tasks that did not arrive, although their sender got no error.
    pub lost: Vec<String>,
    /// Messages that a subscriber received twice, or after a later one.
    pub out_of_order: Vec<String>,
}

/// Invariant: an operation's id is its index, and it is in at most one summary.
pub(super) struct Operations {
    all: Vec<Operation>,
    summarized: usize,
    hosts: Vec<usize>,
    acked_values: BTreeMap<String, usize>,
    /// The latest id of each subscriber, publisher and topic.
    latest: BTreeMap<(usize, usize, String), usize>,
    out_of_order: Vec<(usize, usize)>,
}

struct Operation {
    kind: Kind,
    host: usize,
    name: String,
    began: Instant,
    answer: Option<Result<Instant, String>>,
    arrivals: BTreeMap<usize, Instant>,
}

enum Outcome<'a> {
    Finished(Duration),
    Error(&'a str),
    Unanswered,
    Undelivered,
    /// Its own node was killed before an ack.
    Abandoned,
}

impl Operations {
    pub(super) fn new(hosts: usize) -> Self {
        Self {
            all: Vec::new(),
            summarized: 0,
            hosts: (0..hosts).collect(),
            acked_values: BTreeMap::new(),
            latest: BTreeMap::new(),
            out_of_order: Vec::new(),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.all.len()
    }

    /// The hosts in use.
    pub(super) fn hosts(&self) -> &[usize] {
        &self.hosts
    }

    /// The latest acked value of each topic. A value is the id of its operation.
    pub(super) fn acked_values(&self) -> &BTreeMap<String, usize> {
        &self.acked_values
    }

    pub(super) fn abandon(&mut self, host: usize) {
        self.hosts.retain(|it| *it != host);
    }

    /// Returns the id of the new operation.
    pub(super) fn begin(&mut self, kind: Kind, host: usize, name: &str, now: Instant) -> usize {
        self.all.push(Operation {
            kind,
            host,
            name: name.into(),
            began: now,
            answer: None,
            arrivals: BTreeMap::new(),
        });
        self.all.len() - 1
    }

    pub(super) fn handle_answer(&mut self, id: usize, answer: Result<Instant, String>) {
        let operation = &mut self.all[id];
        if operation.kind == Kind::Value && answer.is_ok() {
            let acked = self.acked_values.entry(operation.name.clone()).or_default();
            *acked = id.max(*acked);
        }
        operation.answer = Some(answer);
    }

    pub(super) fn handle_arrival(&mut self, id: usize, host: usize, now: Instant) {
        let operation = &mut self.all[id];
        operation.arrivals.entry(host).or_insert(now);
        let is_task = matches!(operation.kind, Kind::Push | Kind::Group);
        let stream = (host, operation.host, operation.name.clone());
        if !is_task && self.latest.insert(stream, id) >= Some(id) {
            self.out_of_order.push((id, host));
        }
    }

    /// Whether the next summary up to this id would have no open operation.
    pub(super) fn have_ended(&self, end: usize) -> bool {
        let operations = self.all[self.summarized..end].iter();
        let mut outcomes = operations.map(|it| it.outcome(&self.hosts));
        !outcomes.any(|it| matches!(it, Outcome::Unanswered | Outcome::Undelivered))
    }

    pub(super) fn summarize(&mut self, end: usize, check: Check) -> Summary {
        let mut summary = Summary::default();
        for operation in &self.all[self.summarized..end] {
            summary.add(operation, &operation.outcome(&self.hosts), check);
        }
        for (id, host) in self.out_of_order.drain(..) {
            let text = self.all[id].describe(check, &format!("at n{}", host + 1));
            summary.out_of_order.push(text);
        }
        self.summarized = end;
        summary
    }
}

impl Operation {
    fn outcome(&self, hosts: &[usize]) -> Outcome<'_> {
        let answered = match &self.answer {
            Some(Ok(time)) => *time,
            Some(Err(error)) => return Outcome::Error(error),
            None if !hosts.contains(&self.host) => return Outcome::Abandoned,
            None if matches!(self.kind, Kind::Plain | Kind::Ordered) => self.began,
            None => return Outcome::Unanswered,
        };
        let arrived = match self.kind {
            Kind::Get | Kind::Subscription | Kind::Request => Some(answered),
            Kind::Push | Kind::Group => self.arrivals.values().min().copied(),
            Kind::Plain | Kind::Ordered | Kind::Acked | Kind::Value => {
                let mut times = hosts.iter().map(|host| self.arrivals.get(host));
                times.try_fold(answered, |last, time| Some(last.max(*time?)))
            }
        };
        arrived.map_or(Outcome::Undelivered, |it| {
            Outcome::Finished(it.max(answered) - self.began)
        })
    }

    fn describe(&self, check: Check, problem: &str) -> String {
        // One of the two differences is zero.
        let (after, before) = (self.began - check.fault, check.fault - self.began);
        let seconds = after.as_secs_f64() - before.as_secs_f64();
        let (kind, name, node) = (self.kind, &self.name, self.host + 1);
        format!("{seconds:+.2} s, {kind:?} {name} from n{node}: {problem}")
    }
}

impl Summary {
    fn add(&mut self, operation: &Operation, outcome: &Outcome, check: Check) {
        let is_checked = operation.began >= check.from;
        self.checked += usize::from(is_checked);
        let problem = match *outcome {
            Outcome::Abandoned => return,
            Outcome::Finished(time) => {
                if is_checked && time > self.slowest.0 {
                    self.slowest = (time, format!("{:?}", operation.kind).to_lowercase());
                }
                if time <= check.limit {
                    return;
                }
                format!("took {time:.1?}")
            }
            Outcome::Error(error) => error.into(),
            Outcome::Unanswered => "no answer".into(),
            Outcome::Undelivered => {
                let nodes = Vec::from_iter(operation.arrivals.keys().map(|host| host + 1));
                let problem = format!("arrived only at the nodes {nodes:?}");
                self.lost.push(operation.describe(check, &problem));
                problem
            }
        };
        self.last_failure = self.last_failure.max(operation.began - check.fault);
        let list = if is_checked {
            &mut self.failed
        } else {
            &mut self.failed_earlier
        };
        list.push(operation.describe(check, &problem));
    }

    /// The lists that must be empty, with their names.
    pub fn violations(&self) -> [(&'static str, &[String]); 3] {
        [
            ("failed", &self.failed),
            ("lost", &self.lost),
            ("out of order", &self.out_of_order),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One operation among two hosts, in a check from second 5 with a limit of 5 s. It ends at
    /// second 20. Returns the numbers of failed, lost and reordered operations.
    fn violations(kind: Kind, began: u64, ack: Option<bool>, arrivals: &[usize]) -> [usize; 3] {
        let (fault, limit) = (Instant::now(), Duration::from_secs(5));
        let at = |seconds| fault + Duration::from_secs(seconds);
        let mut operations = Operations::new(2);
        let id = operations.begin(kind, 0, "name", at(began));
        if let Some(ack) = ack {
            operations.handle_answer(id, ack.then_some(at(20)).ok_or("busy".into()));
        }
        for host in arrivals {
            operations.handle_arrival(id, *host, at(20));
        }
        let summary = operations.summarize(
            1,
            Check {
                fault,
                from: at(5),
                limit,
            },
        );
        summary.violations().map(|(_, list)| list.len())
    }

    #[test]
    fn errors_silence_and_delays_are_failures() {
        assert_eq!(violations(Kind::Request, 19, Some(true), &[]), [0, 0, 0]);
        assert_eq!(violations(Kind::Request, 19, Some(false), &[]), [1, 0, 0]);
        assert_eq!(violations(Kind::Acked, 19, None, &[0, 1]), [1, 0, 0]);
        assert_eq!(violations(Kind::Plain, 5, None, &[0, 1]), [1, 0, 0]);
    }

    #[test]
    fn an_early_operation_may_fail_but_not_lose_its_message() {
        assert_eq!(violations(Kind::Push, 4, Some(false), &[]), [0, 0, 0]);
        assert_eq!(violations(Kind::Push, 4, Some(true), &[]), [0, 1, 0]);
        assert_eq!(violations(Kind::Plain, 4, None, &[0]), [0, 1, 0]);
    }

    #[test]
    fn only_tasks_may_arrive_twice() {
        assert_eq!(violations(Kind::Push, 19, Some(true), &[1, 1]), [0, 0, 0]);
        assert_eq!(violations(Kind::Plain, 19, None, &[0, 1, 1]), [0, 0, 1]);
    }
}
