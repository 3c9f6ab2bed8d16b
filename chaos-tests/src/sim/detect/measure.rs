//! The individual measurements.

use std::time::Duration;

use zmesh_gossip::{NodeId, State};

use super::mesh::{Death, Mesh};
use crate::sim::Time;
use crate::sim::network::HostId;

/// Maximum time from a crash until a survivor declares the death. After it, the death counts as
/// missed.
const FOUND_BY: Time = Duration::from_secs(120);
/// Maximum duration of all other waits.
const TIMEOUT: Time = Duration::from_secs(300);

/// The kind of a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Crash {
    /// The host is lost without closing its connections.
    HostLost,
    /// The process is killed, and its host refuses connections.
    Killed,
}

/// How a mesh detected crashes.
#[derive(Clone, Debug, Default)]
pub struct Detection {
    /// Time from each crash until each survivor declared the death, sorted.
    pub times: Vec<Time>,
    /// Number of survivors that did not declare a death within two minutes.
    pub missed: usize,
    /// Number of live members that were declared dead, counted at each node that did so.
    pub false_deaths: usize,
    /// The simulated time of all members together.
    pub watched: Time,
}

/// Traffic per second and node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// Bytes of gossip packets.
    pub packets: f64,
    /// All bytes written to sockets, including frames and heartbeats.
    pub written: f64,
    /// New connections.
    pub connections: f64,
}

/// How a mesh recovered from a network partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Heal {
    /// Time from the end of the partition until all members had the same view, or `None` if this
    /// did not happen.
    pub took: Option<Time>,
    /// Members that their own half declared dead after the partition, counted at each node that did
    /// so.
    pub deaths_inside: usize,
}

/// Deaths in a mesh with paused members, counted at each node that declared them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Starved {
    /// Deaths of members that were not paused.
    pub healthy: usize,
    /// Deaths of paused members.
    pub starved: usize,
}

/// A percentile of sorted times.
pub fn percentile(times: &[Time], percent: usize) -> Time {
    let at = (times.len() * percent).div_ceil(100).saturating_sub(1);
    times.get(at).copied().unwrap_or_default()
}

/// Crashes members one after another. In a small mesh, each one restarts before the next crash. In
/// a large mesh, all restart at the end.
pub fn detection(mesh: &mut Mesh, crash: Crash, crashes: usize) -> Detection {
    let mut found = Detection::default();
    let (begun, mut gone) = (mesh.now, Vec::new());
    for _ in 0..crashes {
        let pause = mesh
            .dice
            .time(Duration::from_secs(2), Duration::from_secs(4));
        mesh.run(pause);
        found.false_deaths += lives(&mesh.deaths());
        let running = mesh.running();
        let victim = mesh.dice.pick(&running).expect("some member is running");
        match crash {
            Crash::HostLost => mesh.lose_host(victim),
            Crash::Killed => mesh.kill(victim),
        }
        let (crashed, survivors) = (mesh.now, running.len() - 1);
        mesh.run_until(FOUND_BY, |mesh| mesh.declared() >= survivors);
        let deaths = mesh.deaths();
        found.false_deaths += lives(&deaths);
        let of_victim = deaths.iter().filter(|it| it.of == victim && !it.lives);
        let before = found.times.len();
        found
            .times
            .extend(of_victim.map(|death| death.at - crashed));
        found.missed += survivors.saturating_sub(found.times.len() - before);
        gone.push(victim);
        if mesh.size() < 200 {
            come_back(mesh, &mut gone);
        }
    }
    come_back(mesh, &mut gone);
    found.false_deaths += lives(&mesh.deaths());
    found.watched = (mesh.now - begun) * mesh.size() as u32;
    found.times.sort_unstable();
    found
}

fn come_back(mesh: &mut Mesh, gone: &mut Vec<HostId>) {
    for host in gone.drain(..) {
        mesh.start(host);
    }
    mesh.run_until(Duration::from_secs(60), Mesh::is_one);
}

fn lives(deaths: &[Death]) -> usize {
    deaths.iter().filter(|death| death.lives).count()
}

/// Counts the live members that are declared dead within this time.
pub fn false_deaths(mesh: &mut Mesh, time: Time) -> usize {
    mesh.deaths();
    mesh.run(time);
    lives(&mesh.deaths())
}

/// Measures the traffic of this period, while `during` runs.
pub fn traffic(mesh: &mut Mesh, time: Time, during: impl FnOnce(&mut Mesh, Time)) -> Traffic {
    let sum = |mesh: &Mesh| {
        let written = (mesh.net.traffic.bytes, mesh.net.traffic.connections);
        (mesh.sent_bytes(), written)
    };
    let before = sum(mesh);
    during(mesh, time);
    let after = sum(mesh);
    let rate = |after: u64, before: u64| {
        (after - before) as f64 / time.as_secs_f64() / mesh.running().len() as f64
    };
    Traffic {
        packets: rate(after.0, before.0),
        written: rate(after.1.0, before.1.0),
        connections: rate(after.1.1, before.1.1),
    }
}

/// Loses a host every twenty seconds, and restarts it ten seconds later.
pub fn churn(mesh: &mut Mesh, time: Time) {
    let end = mesh.now + time;
    while mesh.now < end {
        let running = mesh.running();
        let victim = mesh.dice.pick(&running).expect("some member is running");
        mesh.lose_host(victim);
        mesh.run(Duration::from_secs(10));
        mesh.start(victim);
        mesh.run(Duration::from_secs(10));
    }
}

/// Updates the records of members. Returns the time until each update had reached all members,
/// sorted.
pub fn spread(mesh: &mut Mesh, updates: usize) -> Vec<Time> {
    let mut times = Vec::new();
    for _ in 0..updates {
        let pause = mesh
            .dice
            .time(Duration::from_secs(3), Duration::from_secs(5));
        mesh.run(pause);
        let running = mesh.running();
        let host = mesh.dice.pick(&running).expect("some member is running");
        let changed = mesh.with(host, |process, now| {
            // The smallest possible update: the member must refute a report.
            let machine = &mut process.gossiper.machine;
            let mut claim = machine.me().clone();
            claim.state = State::Suspect;
            claim.accusers = [NodeId([0xff; 16])].into();
            machine.handle_record(claim, now);
            (machine.id(), machine.me().incarnation)
        });
        let (id, incarnation) = changed.expect("the member is running");
        let took = mesh.run_until(TIMEOUT, |mesh| {
            mesh.machines().all(|machine| {
                let record = machine.member(id);
                record.is_some_and(|record| record.incarnation >= incarnation)
            })
        });
        times.extend(took);
    }
    times.sort_unstable();
    times
}

/// Separates the lower half of the hosts, or three of five, from the others for a time.
pub fn heal(mesh: &mut Mesh, cut: Time) -> Heal {
    let below = mesh.size().div_ceil(2) as u16;
    let settle = mesh
        .dice
        .time(Duration::from_secs(20), Duration::from_secs(25));
    mesh.run(settle);
    mesh.cut(below);
    mesh.run(cut);
    mesh.deaths();
    mesh.heal();
    let took = mesh.run_until(TIMEOUT, Mesh::is_one);
    let inside = |death: &&Death| (death.by.0 < below) == (death.of.0 < below);
    let deaths_inside = mesh.deaths().iter().filter(inside).count();
    Heal {
        took,
        deaths_inside,
    }
}

/// Alternates between pauses of seconds and short periods of work, at this number of members.
pub fn starved(mesh: &mut Mesh, count: usize, time: Time) -> Starved {
    let mut running = mesh.running();
    let mut next: Vec<(Time, HostId)> = Vec::new();
    for _ in 0..count {
        let which = mesh.dice.below(running.len());
        next.push((mesh.now, running.swap_remove(which)));
    }
    mesh.deaths();
    let end = mesh.now + time;
    loop {
        next.sort_unstable();
        let Some((at, host)) = next.first_mut().filter(|(at, _)| *at < end) else {
            break;
        };
        let (at, host, entry) = (*at, *host, at);
        let still = mesh
            .dice
            .time(Duration::from_millis(500), Duration::from_secs(6));
        let runs = mesh
            .dice
            .time(Duration::from_millis(5), Duration::from_millis(100));
        *entry = at + still + runs;
        mesh.run(at.saturating_sub(mesh.now));
        mesh.freeze(host, at + still);
    }
    mesh.run(end.saturating_sub(mesh.now));
    let deaths = mesh.deaths();
    let is_starved = |death: &&Death| next.iter().any(|(_, host)| *host == death.of);
    let starved = deaths.iter().filter(is_starved).count();
    Starved {
        healthy: deaths.len() - starved,
        starved,
    }
}
