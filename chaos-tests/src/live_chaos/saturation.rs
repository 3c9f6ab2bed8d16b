//! Tests the membership while messages use all processor time. Slow nodes must not be reported
//! dead.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use zmesh_node::report;

use crate::live::process::Node;
use crate::live::site::Site;

/// Interval at which the members of all nodes are read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Minimum load of the processors, in percent. Below this, the test is not valid.
const BUSY: u64 = 90;

/// Lets clients publish without a rate limit, and checks that no node is reported dead.
pub fn saturate(site: &mut Site, time: Duration) {
    let changes = |site: &Site| -> Vec<u64> {
        let nodes = site.nodes.iter();
        nodes
            .map(|node| node.metric("zmesh_view_changes_total", ""))
            .collect()
    };
    let (before, start) = (changes(site), Instant::now());
    let busy = Busy::now();
    let mut observations = Observations::default();
    while start.elapsed() < time {
        site.hold(POLL_INTERVAL);
        observations.take(&site.nodes);
    }
    let percent = busy.since(&Busy::now());
    site.log_event(format!(
        "the processors were busy {percent} %; members were suspect {} times",
        observations.suspects
    ));
    let complaints = observations.complaints().into_iter().chain(idle(percent));
    complaints.for_each(|it| site.complain(it));
    let after = changes(site);
    if before != after {
        site.complain(format!("views changed: {before:?} before, {after:?} after"));
    }
    // Suspect members still have time to refute.
    site.settle();
    for host in site.up() {
        let log = site.nodes[host].log();
        if let Some(line) = log.lines().find(|line| line.contains("member.dead")) {
            site.complain(format!("n{}: {line}", host + 1));
        }
    }
}

fn idle(percent: u64) -> Option<String> {
    let complaint =
        || format!("the processors were busy {percent} % of the time, not {BUSY}: no saturation");
    (percent < BUSY).then(complaint)
}

/// The members that the nodes have reported.
#[derive(Debug, Default)]
struct Observations {
    times: usize,
    /// Number of responses of each node.
    answers: BTreeMap<String, usize>,
    /// Number of suspect members, over all reports.
    suspects: usize,
    wrong: BTreeSet<String>,
}

impl Observations {
    fn take(&mut self, nodes: &[Node]) {
        self.times += 1;
        for node in nodes {
            self.note(&node.options.name, members(node));
        }
    }

    fn note(&mut self, node: &str, members: Option<Vec<report::Member>>) {
        *self.answers.entry(node.into()).or_default() += usize::from(members.is_some());
        for member in members.into_iter().flatten() {
            match member.state.as_str() {
                "alive" => {}
                "suspect" => self.suspects += 1,
                state => drop(
                    self.wrong
                        .insert(format!("{node} reports {} as {state}", member.name)),
                ),
            }
        }
    }

    /// Describes members that were reported dead or left, and nodes that did not respond to half of
    /// the requests.
    fn complaints(&self) -> Vec<String> {
        let seldom = self.answers.iter().filter(|it| it.1 * 2 <= self.times);
        let unseen = seldom.map(|(node, answers)| {
            format!("{node} responded to {answers} of {} requests", self.times)
        });
        self.wrong.iter().cloned().chain(unseen).collect()
    }
}

/// The members that a node reports, or `None` if it does not respond.
fn members(node: &Node) -> Option<Vec<report::Member>> {
    let members = node.ask::<report::Members>("/api/v1/members");
    members.map(|it| it.members)
}

/// Processor time so far: idle time and total time.
struct Busy {
    idle: u64,
    all: u64,
}

impl Busy {
    fn now() -> Self {
        let text = fs::read_to_string("/proc/stat").unwrap_or_default();
        let first = text.lines().next().unwrap_or_default();
        let ticks: Vec<u64> = first.split(' ').filter_map(|it| it.parse().ok()).collect();
        Self {
            idle: ticks.iter().skip(3).take(2).sum(),
            all: ticks.iter().sum(),
        }
    }

    /// The load of the processors since then, in percent.
    fn since(&self, then: &Self) -> u64 {
        let all = (then.all - self.all).max(1);
        let busy = all - (then.idle - self.idle).min(all);
        busy * 100 / all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, state: &str) -> report::Member {
        report::Member {
            name: name.into(),
            state: state.into(),
            ..report::Member::default()
        }
    }

    #[test]
    fn a_member_reported_dead_is_listed_once() {
        let mut observations = Observations {
            times: 2,
            ..Observations::default()
        };
        for state in ["suspect", "dead", "dead"] {
            observations.note("n1", Some(vec![member("n2", state), member("n3", "alive")]));
        }
        assert_eq!(observations.suspects, 1);
        assert_eq!(observations.complaints(), ["n1 reports n2 as dead"]);
    }

    #[test]
    fn nodes_that_do_not_respond_are_listed() {
        let mut observations = Observations {
            times: 3,
            ..Observations::default()
        };
        for answer in [true, false, true] {
            observations.note("n1", answer.then(Vec::new));
            observations.note("n2", (!answer).then(Vec::new));
        }
        assert_eq!(
            observations.complaints(),
            ["n2 responded to 1 of 3 requests"]
        );
    }

    #[test]
    fn processors_that_were_idle_were_not_saturated() {
        let (then, now) = (Busy { idle: 10, all: 100 }, Busy { idle: 50, all: 200 });
        assert_eq!(then.since(&now), 60);
        assert!(idle(60).is_some() && idle(BUSY).is_none());
    }
}
