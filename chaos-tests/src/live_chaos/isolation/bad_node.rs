//! A sixth node that owns data, and then goes bad.

use super::HEALTHY;
use super::run::{POLL, Phase, Run, SMALL_DISK};
use crate::live::patterns::owned_by;
use crate::live::socket;
use crate::live::wait::TIMEOUT;
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

/// The host of the bad node.
const BAD: usize = HEALTHY;

/// A flapping node is away for this time, and then back for as long. It is declared dead sooner.
const FLAP: Duration = Duration::from_secs(5);

/// The fault continues for this time after its detection. A silent session ends after 20 s.
const OBSERVED: Duration = Duration::from_secs(25);

/// What is wrong with the node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Defect {
    Hangs,
    ProcessFlaps,
    NetworkFlaps,
    PortDrops,
    PortRejects,
    CannotDial,
    WrongMtu,
    DiskFull,
}

impl Defect {
    pub(super) const ALL: [Self; 8] = [
        Self::Hangs,
        Self::ProcessFlaps,
        Self::NetworkFlaps,
        Self::PortDrops,
        Self::PortRejects,
        Self::CannotDial,
        Self::WrongMtu,
        Self::DiskFull,
    ];

    pub(super) fn name_and_text(self) -> (&'static str, &'static str) {
        match self {
            Self::Hangs => ("hangs", "SIGSTOP"),
            Self::ProcessFlaps => ("process-flaps", "stopped for 5 s of every 10"),
            Self::NetworkFlaps => ("network-flaps", "cut off for 5 s of every 10"),
            Self::PortDrops => ("port-drops", "its link port drops packets"),
            Self::PortRejects => ("port-rejects", "its link port rejects packets"),
            Self::CannotDial => ("cannot-dial", "its firewall drops outgoing links"),
            Self::WrongMtu => ("wrong-mtu", "its packets over 1,200 bytes are dropped"),
            Self::DiskFull => ("disk-full", "its disk is full"),
        }
    }

    pub(super) fn run(self, run: &mut Run) {
        let owned = count_owned(run);
        self.begin(run);
        let fault = Instant::now();
        let (mut detected, mut state, mut flaps) = (None, "healthy".to_string(), 1);
        while fault.elapsed() < detected.map_or(TIMEOUT, |it| it + OBSERVED) {
            run.site.hold(POLL);
            if self.flaps() && fault.elapsed() >= FLAP * flaps {
                flaps += 1;
                if flaps % 2 == 0 {
                    end_absence(run)
                } else {
                    self.begin(run)
                }
            }
            if detected.is_none()
                && let Some(reported) = self.reported(run)
            {
                run.site.log_event(format!("n6 is {reported}"));
                (detected, state) = (Some(fault.elapsed()), reported);
            }
        }
        if detected.is_none() {
            run.complain("the fault was not detected".into());
        }
        let summary = run.check("beside n6", fault, detected.unwrap_or_default());
        let evidence = format!("{owned}, {state}");
        run.record(Phase {
            evidence,
            detected,
            summary,
        });
    }

    fn flaps(self) -> bool {
        matches!(self, Self::ProcessFlaps | Self::NetworkFlaps)
    }

    fn begin(self, run: &mut Run) {
        let (node, network) = (&run.site.nodes[BAD], &mut run.site.network);
        let [.., link_port] = node.options.ports;
        match self {
            Self::Hangs | Self::ProcessFlaps => node.signal("STOP"),
            Self::NetworkFlaps => network.isolate(&[BAD]),
            Self::PortDrops => network.close_port(BAD, link_port, "drop"),
            Self::PortRejects => network.close_port(BAD, link_port, "reject with tcp reset"),
            Self::CannotDial => network.drop_sent(BAD, &format!("tcp dport {link_port}")),
            Self::WrongMtu => network.drop_sent(BAD, "meta length > 1200"),
            Self::DiskFull => fill_disk(run),
        }
        run.site.log_event("the fault of n6 begins");
    }

    /// Why the node owns nothing, once all healthy nodes have taken it out of their rings.
    fn reported(self, run: &Run) -> Option<String> {
        let reason = |host| {
            let member = run.entry(host, "members", "name", BAD)?;
            let reason = member["standby"].as_str().or(member["state"].as_str())?;
            // A single death does not show that a node flaps.
            let is_detected = member["partitions"] == 0 && (!self.flaps() || reason == "flapping");
            is_detected.then(|| format!("`{reason}`"))
        };
        let reasons: BTreeSet<String> = (0..HEALTHY).map(reason).collect::<Option<_>>()?;
        Some(Vec::from_iter(reasons).join(" or "))
    }
}

/// Number of services, queues and groups that the node has served as their owner.
fn count_owned(run: &Run) -> usize {
    let node = &run.site.nodes[BAD];
    let services = node
        .services()
        .into_iter()
        .filter(|it| it.answered_total > 0);
    let queues = node.queues().into_iter().filter(|it| it.given_total > 0);
    let owners = services.map(|it| it.owner).chain(queues.map(|it| it.owner));
    let count = owners.filter(|it| *it == node.options.name).count();
    assert!(count > 0, "n6 owns nothing that is in use");
    count
}

fn end_absence(run: &mut Run) {
    run.site.nodes[BAD].signal("CONT");
    run.site.network.heal();
    run.site.log_event("n6 is back");
}

/// The database has free pages, so only a large task makes its writes fail at once.
fn fill_disk(run: &Run) {
    let node = &run.site.nodes[BAD];
    let queue = owned_by(node, "large.");
    let written = fs::write(run.disk(BAD).join("ballast"), vec![1; SMALL_DISK]);
    assert_eq!(written.map_err(|it| it.kind()), Err(ErrorKind::StorageFull));
    node.options.inside(|| {
        let pusher = socket::connect(&zmq::Context::new(), zmq::PUSH, &[node.endpoint()]);
        socket::send(&pusher, &[&queue, &"x".repeat(2 << 20)]);
        node.logged("No space left");
    });
}
