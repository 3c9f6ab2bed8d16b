//! Measures the time until all nodes report a lost one as dead.

use super::cases::Case;
use super::limits::{FOUND, FOUND_SILENT, REPORTED_DEAD};
use super::plans::idle;
use crate::live::site::{Plan, Site};
use crate::live::wait;
use std::time::{Duration, Instant};

/// For about ten seconds after the end of a network partition, nodes wait longer, because responses
/// were late.
const FORGOTTEN: Duration = Duration::from_secs(12);

/// Number of lost nodes in one run.
const TIMES: usize = 20;

/// Measurements that run only if they are named, or with `--messages`.
pub const FIGURES: [Case; 6] = [
    kill("detect-kill-3", "one of 3 nodes is killed", |_| idle(3)),
    kill("detect-kill-5", "one of 5 nodes is killed", |_| idle(5)),
    kill("detect-kill-16", "one of 16 nodes is killed", |_| idle(16)),
    lose("detect-cut-3", "one of 3 nodes is cut off", |_| idle(3)),
    lose("detect-cut-5", "one of 5 nodes is cut off", |_| idle(5)),
    lose("detect-cut-16", "one of 16 nodes is cut off", |_| idle(16)),
];

const fn kill(name: &'static str, what: &'static str, plan: fn(u32) -> Plan) -> Case {
    Case {
        name,
        what,
        plan,
        limits: FOUND,
        fault: |site| {
            each_time(site, |site, victim, watch| {
                site.kill(victim);
                watch.wait_until_dead(site);
                site.settle();
                site.start_again(victim);
            });
        },
    }
}

const fn lose(name: &'static str, what: &'static str, plan: fn(u32) -> Plan) -> Case {
    Case {
        name,
        what,
        plan,
        limits: FOUND_SILENT,
        fault: |site| {
            each_time(site, |site, victim, watch| {
                site.note_owner_separated();
                site.network.isolate(&[victim]);
                watch.wait_until_dead(site);
                let mut others = site.up();
                others.retain(|other| *other != victim);
                site.settle_among(&others);
                site.network.heal();
                site.settle();
                site.hold(FORGOTTEN);
            });
        },
    }
}

/// Stops each node in turn, but never a seed, because restarted nodes need one.
fn each_time(site: &mut Site, fault: impl Fn(&mut Site, usize, Watch)) {
    let victims: Vec<usize> = site.up().into_iter().skip(2).collect();
    for victim in victims.into_iter().cycle().take(TIMES) {
        let watch = Watch::start(site, victim);
        fault(site, victim, watch);
        site.settle();
        // Without a clean restart, the node would count as flapping, and wait 30 s in each round.
        site.leave(victim);
        site.start_again(victim);
        site.settle();
    }
}

/// Waits until other nodes log a change of a member.
struct Watch {
    begin: Instant,
    line: String,
    /// The other nodes, with the previous length of their logs.
    others: Vec<(usize, usize)>,
}

impl Watch {
    fn start(site: &Site, victim: usize) -> Self {
        let others = site.up().into_iter().filter(|it| *it != victim);
        Self {
            others: others.map(|it| (it, site.nodes[it].log().len())).collect(),
            line: format!(
                "event=\"member.dead\" subject=\"{}\"",
                site.nodes[victim].options.name
            ),
            begin: Instant::now(),
        }
    }

    fn wait_until_dead(self, site: &mut Site) {
        for (host, begin) in &self.others {
            let node = &site.nodes[*host];
            wait::until_true(&format!("{} at n{}", self.line, host + 1), || {
                node.log()[*begin..].contains(&self.line)
            });
        }
        site.measure(REPORTED_DEAD, self.begin.elapsed());
    }
}
