//! Overlapping faults in a mesh with tasks, groups and last values.

mod random;
pub(super) mod table;

use super::plans::idle;
use crate::live::site::{Plan, Site};
use crate::live::state::{Outcome, State};
use crate::live::{Node, wait};
use crate::oracle::Effect;
use std::path::Path;
use std::time::Duration;

/// The host whose node has the clients. No fault ends this node.
const CLIENTS: usize = 0;

/// A bandwidth at which a hand-off takes more than a second, in kilobits per second.
const SLOW: u32 = 1000;

/// The time from the start of a slow hand-off to its middle.
const MIDWAY: Duration = Duration::from_millis(400);

/// A fault that lasts this long makes the other nodes declare a node dead.
const UNTIL_DEAD: Duration = Duration::from_secs(6);

/// A fault with its name.
pub(crate) struct Case {
    /// Its name on the command line.
    pub(super) name: &'static str,
    /// A short description for tables.
    pub(super) what: &'static str,
    /// The zone of each node. Empty means none.
    zones: &'static [&'static str],
    fault: fn(&mut Run),
}

/// All faults, in the order of the table.
pub(super) const CASES: [Case; 7] = [
    Case {
        name: "drain-during-join",
        what: "a node drains while another joins, 8 times",
        zones: &[""; 5],
        fault: drain_during_join,
    },
    Case {
        name: "cut-during-join",
        what: "a joining node is cut off during its hand-off",
        zones: &[""; 4],
        fault: cut_during_join,
    },
    Case {
        name: "split-during-drain",
        what: "two nodes are cut off from two others while one of them drains",
        zones: &[""; 4],
        fault: split_during_drain,
    },
    Case {
        name: "cut-stale-owner",
        what: "an owner is cut off for 30 s while its values change and its tasks are finished",
        zones: &[""; 3],
        fault: cut_stale_owner,
    },
    Case {
        name: "stop-resend-kill",
        what: "SIGSTOP of an owner while a publisher resends at all nodes; later kill -9",
        zones: &[""; 3],
        fault: stop_resend_kill,
    },
    Case {
        name: "kill-zone",
        what: "kill -9 of both nodes of one of two zones",
        zones: &["east", "east", "west", "west"],
        fault: kill_zone,
    },
    Case {
        name: random::NAME,
        what: "15 minutes of random, overlapping cuts, kills and drains, with disks",
        zones: &[""; random::HOSTS],
        fault: random::run,
    },
];

/// A mesh with its load. The clients end first, because they use the network of the site.
struct Run {
    state: State,
    site: Site,
    /// Number of the site's faults that the load knows.
    noted: usize,
}

impl Case {
    /// Runs the fault, and writes logs and events into a folder.
    pub(super) fn run(&self, folder: &Path) -> Outcome {
        // Hand-offs over a slow network must last long enough to be interrupted.
        let uncompressed = vec!["--link-compression=off".into()];
        let plan = Plan {
            flags: [State::flags(), State::flags_of_long_runs(), uncompressed].concat(),
            ..idle(self.zones.len())
        };
        let disks = tempfile::tempdir().expect("room for folders");
        let site = Site::start_each(plan, folder, |host, options| match self.zones[host] {
            _ if self.name == random::NAME => {
                let disk = disks.path().join(&options.name);
                options.flags(&[&format!("--data-dir={}", disk.display())])
            }
            "" => options,
            zone => options.flags(&["--zone", zone]),
        });
        let state = State::start(&site.network, &site.nodes[CLIENTS]);
        let mut run = Run {
            state,
            site,
            noted: 0,
        };
        run.check("before the fault");
        run.state.flow();
        (self.fault)(&mut run);
        run.site.settle();
        run.check("after the fault");
        run.site.log_event("the workers finish all tasks");
        run.state.finish(&nodes(&run.site, &run.site.up()))
    }
}

impl Run {
    fn check(&mut self, when: &str) {
        self.check_among(when, &self.site.up());
    }

    fn check_among(&mut self, when: &str, hosts: &[usize]) {
        self.site.log_event(format!("the check {when} begins"));
        for fault in &self.site.faults()[self.noted..] {
            self.state.note_fault(fault.effect);
        }
        self.noted = self.site.faults().len();
        let last = self.state.check(when, &nodes(&self.site, hosts));
        self.site
            .log_event(format!("the check ends; it waited for: {last}"));
    }

    /// Separates these hosts from the others for a time. The caller ends the network partition.
    fn isolate(&mut self, side: &[usize], time: Duration) {
        self.site.log_event("the network partition begins");
        self.site.note_fault(Effect::Cut);
        self.site.network.isolate(side);
        self.site.hold(time);
    }

    fn heal(&mut self) {
        self.site.network.heal();
        self.site.log_event("the network partition ends");
    }
}

fn nodes<'a>(site: &'a Site, hosts: &[usize]) -> Vec<&'a Node> {
    hosts.iter().map(|host| &site.nodes[*host]).collect()
}

/// The drain begins later in each round, so that it meets each stage of the join. In every second
/// round, a slow network prolongs these stages.
fn drain_during_join(run: &mut Run) {
    let mut joining = 1;
    run.site.leave(joining);
    for round in 0..8 {
        let draining = joining % 4 + 1;
        run.site.log_event(format!("n{} joins", joining + 1));
        if round % 2 == 1 {
            run.site.network.slow(joining, SLOW);
        }
        run.site.spawn_again(joining);
        run.site.hold(Duration::from_millis(50 * round));
        run.site.begin_leaving(draining);
        run.site.hold(2 * MIDWAY);
        run.site.network.heal();
        assert_eq!(
            run.site.wait_left(draining),
            Some(0),
            "the drain is complete"
        );
        run.site.nodes[joining].wait_ready();
        run.site.settle();
        run.state.flow();
        joining = draining;
    }
}

fn cut_during_join(run: &mut Run) {
    let joining = 3;
    run.site.leave(joining);
    run.site.settle();
    run.site.network.slow(joining, SLOW);
    run.site.spawn_again(joining);
    wait::until_true("the node to join", || {
        run.site.nodes[CLIENTS].status().view_size == 4
    });
    run.site.hold(MIDWAY);
    run.isolate(&[joining], UNTIL_DEAD);
    run.heal();
    run.site.nodes[joining].wait_ready();
    run.site.settle();
    run.state.flow();
}

fn split_during_drain(run: &mut Run) {
    let draining = 3;
    run.site.network.slow(draining, SLOW);
    run.site.begin_leaving(draining);
    run.site.hold(MIDWAY);
    run.isolate(&[2, draining], UNTIL_DEAD);
    run.heal();
    // It may report messages that it could not hand over. Their replicas must make up for them.
    run.site.wait_left(draining);
    run.site.settle();
    run.state.flow();
}

/// After 30 s, the node has given up on the others, and owns everything with its stale copies.
fn cut_stale_owner(run: &mut Run) {
    run.isolate(&[2], Duration::from_secs(30));
    run.check_among("during the network partition", &[0, 1]);
    run.state.hold_acks();
    run.heal();
}

fn stop_resend_kill(run: &mut Run) {
    let owner = 2;
    run.state.publish_at(&nodes(&run.site, &run.site.up()));
    run.state.flow();
    run.site.stop(owner, UNTIL_DEAD);
    run.site.settle();
    run.check("after the pause");
    run.state.flow();
    run.site.kill(owner);
    run.site.settle();
    run.state.flow();
}

fn kill_zone(run: &mut Run) {
    run.site.kill(2);
    run.site.kill(3);
    run.site.settle();
    run.state.flow();
}
