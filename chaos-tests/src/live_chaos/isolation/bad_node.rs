//! A sixth node that goes bad, and is then repaired.

use super::HEALTHY;
use super::run::{POLL, Phase, Run, SMALL_DISK};
use crate::live::patterns::{FLAGS, owned_by};
use crate::live::socket;
use crate::live::wait::TIMEOUT;
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

/// The host of the bad node.
const BAD: usize = HEALTHY;

/// The host of a seventh node, which has no checked clients either.
const SEVENTH: usize = BAD + 1;

/// An address in the network of the hosts that none of them has.
const NOWHERE: &str = "--advertise=10.77.254.1";

/// The other nodes must work again after this time.
const WORKS_WITHIN: Duration = Duration::from_secs(15);

/// After the repair, the mesh must be whole within this time. A node that has flapped waits for as
/// long by design, and then rejoins.
const WHOLE_WITHIN: Duration = Duration::from_secs(30);
const REJOIN: Duration = Duration::from_secs(5);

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
    Stutters,
    AcceptsNobody,
    SitesMtu,
    NeverLinked,
}

impl Defect {
    pub(super) const ALL: [Self; 12] = [
        Self::Hangs,
        Self::ProcessFlaps,
        Self::NetworkFlaps,
        Self::PortDrops,
        Self::PortRejects,
        Self::CannotDial,
        Self::WrongMtu,
        Self::DiskFull,
        Self::Stutters,
        Self::AcceptsNobody,
        Self::SitesMtu,
        Self::NeverLinked,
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
            Self::Stutters => ("stutters", "stopped for 3 s of every 4"),
            Self::AcceptsNobody => (
                "accepts-nobody",
                "it drops new connections, and n7 restarts",
            ),
            Self::SitesMtu => (
                "sites-mtu",
                "no large packets between its site of two and the rest",
            ),
            Self::NeverLinked => ("never-linked", "it starts with a wrong `advertise`"),
        }
    }

    /// The number of nodes beside the healthy ones, before the fault.
    pub(super) fn hosts(self) -> usize {
        match self {
            Self::NeverLinked => 0,
            Self::AcceptsNobody | Self::SitesMtu => 2,
            _ => 1,
        }
    }

    /// What the node of a host needs for this fault.
    pub(super) fn flags(self, host: usize) -> &'static [&'static str] {
        match self {
            Self::SitesMtu if host < HEALTHY => &["--zone=near"],
            Self::SitesMtu => &["--zone=far"],
            // They learn of a node with a wrong address only if it is their seed.
            Self::NeverLinked => &["--seed=10.77.0.6:5556"],
            _ => &[],
        }
    }

    pub(super) fn run(self, run: &mut Run) {
        let owned = if self.hosts() > 0 {
            count_owned(run)
        } else {
            0
        };
        let fault = Instant::now();
        self.begin(run);
        let (mut detected, mut state) = (None, "healthy".to_string());
        let mut is_away = true;
        // The last absence of a flapping node must end on time, too, and not only after the check.
        while fault.elapsed() < detected.map_or(TIMEOUT, |it| it + OBSERVED)
            || is_away && self.rhythm().is_some()
        {
            run.site.hold(POLL);
            if let Some((away, period)) = self.rhythm()
                && is_away != (fault.elapsed().as_secs() % period < away)
            {
                is_away = !is_away;
                if is_away {
                    self.begin(run)
                } else {
                    end_absence(run)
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
        let whole = self.repair(run);
        let limit = WHOLE_WITHIN + self.rhythm().map_or(Duration::ZERO, |_| REJOIN);
        if run.is_timed() && (summary.last_failure > WORKS_WITHIN || whole > limit) {
            run.complain("the mesh has recovered too late".into());
        }
        run.record(Phase {
            evidence: format!("{owned}, {state}"),
            detected,
            summary,
            whole: Some(whole),
        });
    }

    /// For how many seconds of how many a flapping node is away. It is declared dead sooner.
    fn rhythm(self) -> Option<(u64, u64)> {
        match self {
            Self::ProcessFlaps | Self::NetworkFlaps => Some((5, 10)),
            Self::Stutters => Some((3, 4)),
            _ => None,
        }
    }

    /// Returns the time until the mesh is whole.
    fn repair(self, run: &mut Run) -> Duration {
        let begin = Instant::now();
        end_absence(run);
        run.site.network.open_firewalls();
        if self == Self::DiskFull {
            fs::remove_file(run.disk(BAD).join("ballast")).expect("it was written");
        } else if self == Self::NeverLinked {
            run.site.leave(BAD);
            run.site.nodes[BAD].options.flags.pop();
            run.site.start_again(BAD);
        }
        run.site.settle();
        begin.elapsed()
    }

    fn begin(self, run: &mut Run) {
        if self == Self::NeverLinked {
            let key = run.site.nodes[0].options.key_flag().cloned();
            let flags = [
                &key.expect("the mesh has a key"),
                "--plain-clients=allow",
                NOWHERE,
            ];
            run.site.join_with(|it| it.flags(&FLAGS).flags(&flags));
        }
        let (node, network) = (&run.site.nodes[BAD], &mut run.site.network);
        let [.., link_port] = node.options.ports;
        match self {
            Self::Hangs | Self::ProcessFlaps | Self::Stutters => node.signal("STOP"),
            Self::NetworkFlaps => network.isolate(&[BAD]),
            Self::PortDrops => network.close_port(BAD, link_port, "drop"),
            Self::PortRejects => network.close_port(BAD, link_port, "reject with tcp reset"),
            Self::CannotDial => network.drop_sent(BAD, &format!("tcp dport {link_port}")),
            Self::WrongMtu => network.drop_sent(BAD, "meta length > 1200"),
            Self::DiskFull => fill_disk(run),
            Self::AcceptsNobody => {
                for host in (0..HEALTHY).chain([SEVENTH]) {
                    let from = &network.host(host).address;
                    let rule = format!("ip saddr {from} tcp flags & (syn | ack) == syn drop");
                    network.filter_received(BAD, &rule);
                }
                run.site.leave(SEVENTH);
                run.site.spawn_again(SEVENTH);
            }
            Self::SitesMtu => {
                for (near, far) in (0..HEALTHY).flat_map(|it| [(it, BAD), (it, SEVENTH)]) {
                    for (from, to) in [(near, far), (far, near)] {
                        let to = &network.host(to).address;
                        network.drop_sent(from, &format!("ip daddr {to} meta length > 1400"));
                    }
                }
            }
            Self::NeverLinked => {}
        }
        run.site.log_event("the fault of n6 begins");
    }

    /// Why the node owns nothing, once all healthy nodes have taken it out of their rings.
    fn reported(self, run: &Run) -> Option<String> {
        let reason = |host| {
            let member = run.entry(host, "members", "name", BAD)?;
            let reason = member["standby"].as_str().or(member["state"].as_str())?;
            // A single death does not show that a node flaps.
            let is_detected =
                member["partitions"] == 0 && (self.rhythm().is_none() || reason == "flapping");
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
