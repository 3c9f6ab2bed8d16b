//! The faults, and how to inject them into a mesh under load.

use super::limits::{ANY_TIME, HEAL, KILLED, Limit, ORDERLY, PAIR_3, PAIR_15, SILENT};
use super::plans::{five_nodes, saturated, three_nodes};
use super::saturation::saturate;
use crate::live::network::Network;
use crate::live::site::{Apart, Plan, Site};
use std::time::{Duration, Instant};

/// A host with a publisher and a subscriber.
const CLIENTS: usize = 2;

/// A host with a publisher only.
const ORIGIN: usize = 0;

/// A host without clients. The runner ensures that messages of the load pass through its node.
const OWNER: usize = 4;

/// Number of messages that each subscriber must receive before, between and after faults: those of
/// one second. It exceeds the number of messages in flight at any time.
pub const SOME: u64 = super::RATE as u64;

/// A fault with its name.
#[derive(Clone, Copy)]
pub struct Case {
    /// Its name on the command line.
    pub name: &'static str,
    /// A short description for tables.
    pub what: &'static str,
    /// The nodes and clients.
    pub plan: fn(rate: u32) -> Plan,
    /// Time limits.
    pub limits: &'static [Limit],
    /// Injects the fault.
    pub fault: fn(&mut Site),
}

/// All faults, in the order of the table.
pub const CASES: [Case; 28] = [
    case("none", "nothing", ORDERLY, |site| site.flow(SOME)),
    Case {
        name: "kill-owner-of-three",
        what: "kill -9 of one of three nodes, an owner",
        plan: three_nodes,
        limits: KILLED,
        fault: |site| kill(site, &[2]),
    },
    case("kill-owner", "kill -9 of an owner", KILLED, |site| {
        kill(site, &[OWNER])
    }),
    case(
        "kill-origin",
        "kill -9 of a publisher's node, which comes back",
        KILLED,
        |site| {
            kill_and_restart(site, ORIGIN);
        },
    ),
    case(
        "kill-clients",
        "kill -9 of a node with publishers and subscribers, which comes back",
        KILLED,
        |site| {
            kill_and_restart(site, CLIENTS);
        },
    ),
    case(
        "stop-owner-1",
        "SIGSTOP of an owner for 1 s",
        SILENT,
        |site| stop(site, OWNER, 1),
    ),
    case(
        "stop-owner-5",
        "SIGSTOP of an owner for 5 s",
        SILENT,
        |site| stop(site, OWNER, 5),
    ),
    case(
        "stop-owner-30",
        "SIGSTOP of an owner for 30 s",
        SILENT,
        |site| stop(site, OWNER, 30),
    ),
    case(
        "stop-clients-1",
        "SIGSTOP of a node with clients for 1 s",
        SILENT,
        |site| {
            stop(site, CLIENTS, 1);
        },
    ),
    case(
        "stop-clients-5",
        "SIGSTOP of a node with clients for 5 s",
        SILENT,
        |site| {
            site.excused(Apart::Subscribers(CLIENTS), |site| stop(site, CLIENTS, 5));
        },
    ),
    case(
        "stop-clients-30",
        "SIGSTOP of a node with clients for 30 s",
        SILENT,
        |site| {
            site.excused(Apart::Subscribers(CLIENTS), |site| stop(site, CLIENTS, 30));
        },
    ),
    case(
        "cut-owner",
        "an owner is cut off for 10 s",
        SILENT,
        |site| {
            cut(site, 10, |network| network.isolate(&[OWNER]));
        },
    ),
    case(
        "cut-clients",
        "a node with clients is cut off for 10 s",
        SILENT,
        |site| {
            site.excused(Apart::Sides(vec![CLIENTS]), |site| {
                // It receives nothing, and declares no node dead, so its own topics stay here.
                site.waiting(CLIENTS, |site| {
                    site.note_owner_separated();
                    site.cut_off(CLIENTS);
                    fault(site, 10, |_| {});
                });
            });
        },
    ),
    case(
        "mute-owner",
        "nothing that an owner sends arrives, for 10 s",
        SILENT,
        |site| {
            cut(site, 10, |network| network.mute(OWNER));
        },
    ),
    case(
        "deafen-owner",
        "nothing arrives at an owner, for 10 s",
        SILENT,
        |site| {
            cut(site, 10, |network| network.deafen(OWNER));
        },
    ),
    case(
        "cut-pair-3",
        "two nodes with clients are cut off from each other for 3 s",
        PAIR_3,
        |site| {
            cut(site, 3, |network| network.cut(ORIGIN, CLIENTS));
        },
    ),
    case("cut-pair-15", "the same for 15 s", PAIR_15, |site| {
        cut(site, 15, |network| network.cut(ORIGIN, CLIENTS));
    }),
    case(
        "split",
        "three nodes and two are cut off from each other for 60 s",
        SILENT,
        split,
    ),
    case(
        "drop-10",
        "10 % of packets are lost for 20 s",
        HEAL,
        |site| {
            bad_network(site, |network| network.drop(10));
        },
    ),
    case(
        "drop-25",
        "25 % of packets are lost for 20 s",
        HEAL,
        |site| {
            bad_network(site, |network| network.drop(25));
        },
    ),
    case(
        "slow",
        "the network of a node carries 4 Mbit/s for 20 s",
        HEAL,
        |site| {
            bad_network(site, |network| network.slow(CLIENTS, 4000));
        },
    ),
    case(
        "reset",
        "all connections between nodes are reset, 20 times",
        ORDERLY,
        reset,
    ),
    case(
        "join-and-leave",
        "a node joins and leaves",
        ORDERLY,
        |site| {
            let host = site.join();
            site.settle_since(Instant::now());
            site.flow(SOME);
            site.leave(host);
            site.settle_since(Instant::now());
        },
    ),
    case(
        "rolling-restart",
        "five nodes are stopped and started, one after the other",
        ORDERLY,
        |site| {
            for host in site.up() {
                site.excused_restart(Apart::Host(host), |site| {
                    site.leave(host);
                    site.start_again(host);
                });
                site.flow(SOME / 4);
            }
        },
    ),
    case(
        "restart-all",
        "kill -9 of all nodes at once; all are started again",
        HEAL,
        |site| {
            site.excused_restart(Apart::All, |site| {
                let all = site.up();
                all.iter().for_each(|host| site.kill(*host));
                let begin = Instant::now();
                all.iter().for_each(|host| site.spawn_again(*host));
                site.nodes.iter_mut().for_each(|node| node.wait_ready());
                site.settle_since(begin);
            });
        },
    ),
    Case {
        name: "seeds-gone",
        what: "kill -9 of both seeds; another node starts; the seeds come back",
        plan: |rate| Plan {
            seeds: vec![3, 4],
            ..five_nodes(rate)
        },
        limits: KILLED,
        fault: seeds_gone,
    },
    Case {
        name: "saturated",
        what: "clients of every node publish as fast as they can, for 60 s",
        plan: |_| saturated(3),
        limits: ANY_TIME,
        fault: |site| saturate(site, Duration::from_secs(60)),
    },
    Case {
        name: "saturated-10",
        what: "the same for 10 s",
        plan: |_| saturated(3),
        limits: ANY_TIME,
        fault: |site| saturate(site, Duration::from_secs(10)),
    },
];

const fn case(
    name: &'static str,
    what: &'static str,
    limits: &'static [Limit],
    fault: fn(&mut Site),
) -> Case {
    Case {
        name,
        what,
        plan: five_nodes,
        limits,
        fault,
    }
}

fn kill(site: &mut Site, hosts: &[usize]) {
    let begin = Instant::now();
    hosts.iter().for_each(|host| site.kill(*host));
    site.settle_since(begin);
}

fn kill_and_restart(site: &mut Site, host: usize) {
    site.excused_restart(Apart::Host(host), |site| {
        kill(site, &[host]);
        site.flow(SOME);
        site.start_again(host);
    });
}

fn stop(site: &mut Site, host: usize, seconds: u64) {
    site.stop(host, Duration::from_secs(seconds));
    site.settle_since(Instant::now());
}

/// Injects a network fault for a time.
fn fault(site: &mut Site, seconds: u64, fault: impl FnOnce(&mut Network)) {
    site.log_event("the fault begins");
    fault(&mut site.network);
    site.hold(Duration::from_secs(seconds));
    site.network.heal();
    site.log_event("the fault ends");
    site.settle_since(Instant::now());
    site.log_event("settled");
}

/// Injects a network fault for 20 s. Because of delays, links reconnect and topics may change their
/// owner.
fn bad_network(site: &mut Site, what: impl FnOnce(&mut Network)) {
    site.note_owner_separated();
    fault(site, 20, what);
}

/// Separates nodes for a time.
fn cut(site: &mut Site, seconds: u64, cut: impl FnOnce(&mut Network)) {
    site.note_owner_separated();
    fault(site, seconds, cut);
}

fn split(site: &mut Site) {
    let (one, other) = ([0, 1, 4], [2, 3]);
    site.excused(Apart::Sides(other.to_vec()), |site| {
        site.log_event("the network partition begins");
        site.note_owner_separated();
        site.network.isolate(&other);
        let begin = Instant::now();
        site.settle_among(&one);
        site.settle_among(&other);
        site.log_event("each side has one view");
        site.flow(SOME);
        site.hold(Duration::from_secs(60).saturating_sub(begin.elapsed()));
        site.network.heal();
        site.log_event("the network partition ends");
        site.settle_since(Instant::now());
    });
}

fn reset(site: &mut Site) {
    let sessions = |site: &Site| site.nodes[ORIGIN].metric("zmesh_link_sessions_total", "");
    let before = sessions(site);
    for _ in 0..4 {
        for host in 0..5 {
            site.network.reset(host);
            site.flow(SOME / 20);
        }
    }
    site.settle();
    // `ss -K` also succeeds if the kernel cannot reset connections.
    assert!(
        sessions(site) > before,
        "no link was reset: this fault needs a kernel with CONFIG_INET_DIAG_DESTROY"
    );
}

fn seeds_gone(site: &mut Site) {
    let seeds = [3, 4];
    site.excused_restart(Apart::Host(seeds[0]), |site| {
        kill(site, &seeds);
        site.flow(SOME);
        // It knows only the seeds, so it is alone until they are back.
        site.join();
        site.flow(SOME);
        seeds.into_iter().for_each(|host| site.start_again(host));
    });
}
