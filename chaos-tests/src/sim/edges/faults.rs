//! The faults of uplinks, and of the nodes on both sides.

use super::plan::wrong_wall;
use super::{Run, TICK};
use crate::oracle::HUB;
use crate::sim::Time;
use crate::sim::faults::Undo;
use crate::sim::network::{HostId, Path};
use crate::sim::plan::Fault;
use crate::sim::process::ProcessId;

/// A node is away for at most this long. Only lines have longer outages.
const LONGEST_ABSENCE: Time = Time::from_secs(10);

/// The bytes per second of a line without a fault: 2 Mbit/s.
const BANDWIDTH: u64 = 250_000;

impl Run {
    /// Injects the faults of one tick.
    pub(super) fn disturb(&mut self) {
        let now = self.world.now;
        for (edge, _) in Vec::from_iter(self.slow_lines.extract_if(.., |it| it.1 <= now)) {
            self.restore_line(edge);
        }
        for (fault, mean) in self.world.plan.faults.clone() {
            if self.world.dice.chance(TICK.div_duration_f64(mean))
                && let Some(mesh) = self.inject(fault)
            {
                *self.world.watch.counts.faults.entry(fault).or_default() += 1;
                self.world
                    .watch
                    .trace(|| format!("fault: {fault:?} in mesh {mesh}"));
                self.world.enter_script();
            }
        }
    }

    /// Repairs the lines. The faults of nodes soon end by themselves.
    pub(super) fn end_faults(&mut self) {
        for edge in self.edges.edges() {
            self.restore_line(edge);
            self.change_line(edge, |it| it.open = true);
        }
    }

    pub(super) fn restore_line(&mut self, edge: usize) {
        let latency = self.edges.latency;
        self.change_line(edge, |it| {
            (it.latency, it.bandwidth, it.loss) = (latency, BANDWIDTH, 0.0)
        });
    }

    /// Lets the nodes return that have left.
    pub(super) fn restart_drained(&mut self, mesh: usize) {
        let world = &mut self.world;
        for host in self.edges.hosts(mesh) {
            let restarts = |it: &Undo| matches!(it, Undo::Restart(other, _) if *other == host);
            if world.disks.contains_key(&host) && !world.undo.values().any(restarts) {
                let time = world.dice.time(Time::ZERO, LONGEST_ABSENCE / 2);
                world.schedule(time, Undo::Restart(host, false));
                world.enter_script();
            }
        }
    }

    /// The directions between an edge and the hub.
    fn line(&self, edge: usize) -> Vec<(HostId, HostId)> {
        let ways = |one| {
            self.edges
                .hosts(HUB)
                .flat_map(move |it| [(one, it), (it, one)])
        };
        self.edges.hosts(edge).flat_map(ways).collect()
    }

    /// Whether the line of an edge is cut, slow or lossy.
    pub(super) fn has_bad_line(&mut self, edge: usize) -> bool {
        self.line(edge).into_iter().any(|(from, to)| {
            let path = self.world.net.path(from, to);
            !path.open || path.bandwidth < BANDWIDTH || path.loss > 0.0
        })
    }

    fn change_line(&mut self, edge: usize, change: impl Fn(&mut Path)) {
        for (from, to) in self.line(edge) {
            change(self.world.net.path(from, to));
        }
    }

    /// Returns the mesh that the fault has hit, if it is possible now.
    fn inject(&mut self, fault: Fault) -> Option<usize> {
        let edge = 1 + self.world.dice.below(self.edges.edges().len());
        let (mut line, world) = (self.line(edge), &mut self.world);
        let time = world
            .dice
            .time(world.plan.longest_fault / 4, world.plan.longest_fault);
        match fault {
            Fault::Reset => {
                let mut open = world.net.open_connections().into_iter();
                let uplink = open.rfind(|it| line.contains(&world.net.hosts_of(*it).into()))?;
                world.net.reset(uplink, world.now, &mut world.agenda);
            }
            Fault::Split | Fault::CutOneWay => {
                line.iter()
                    .all(|it| world.net.path(it.0, it.1).open)
                    .then_some(())?;
                let is_down = world.dice.chance(0.5);
                line.retain(|(from, to)| fault == Fault::Split || (from < to) == is_down);
                world.cut_for(line, time);
            }
            Fault::FarAway | Fault::Lossy => {
                let latency = world.dice.time(self.edges.latency, Time::from_millis(300));
                let (bandwidth, loss) =
                    (world.dice.between(5000, 30_000), world.dice.between(2, 20));
                self.slow_lines.push((edge, world.now + time));
                self.change_line(edge, |it| match fault {
                    Fault::Lossy => it.loss = loss as f64 / 100.0,
                    _ => (it.latency, it.bandwidth) = (latency, bandwidth),
                });
            }
            _ => {
                let mesh = world.dice.pick(&[HUB, edge])?;
                return self.hit_node(mesh, fault).map(|()| mesh);
            }
        }

        self.ledger.borrow_mut().meshes[edge].note_break(self.world.now);
        Some(edge)
    }

    fn hit_node(&mut self, mesh: usize, fault: Fault) -> Option<()> {
        let all = Vec::from_iter(self.nodes(mesh).map(|it| it.process));
        let id = self.world.dice.pick(&all)?;
        let host = self.world.processes[&id].host;
        if fault == Fault::WrongClock {
            let state = &mut self.ledger.borrow_mut().meshes[mesh];
            state.has_wrong_clocks = true;
            if state.is_restarting {
                state.faults.lost_time_at.get_or_insert(self.world.now);
            }
            let wall = wrong_wall(&mut self.world.dice);
            self.world.set_clock(host, wall);
            return Some(());
        }
        let time = self.world.dice.time(TICK, LONGEST_ABSENCE);
        let was_calm = self.admit(mesh, fault, time)?;
        match fault {
            Fault::Stall => {
                self.world.stall(id, time)?;
                self.ledger.borrow_mut().note_pause(id, time);
            }
            Fault::StallDisk => self.world.stall_disk(id, time / 2)?,
            Fault::Isolate => {
                let others = self.edges.hosts(mesh).filter(|it| *it != host);
                self.world.cut_for(
                    others.flat_map(|it| [(host, it), (it, host)]).collect(),
                    time,
                );
            }
            Fault::Leave => {
                self.world.leave(id)?;
                self.world
                    .undo
                    .retain(|_, it| !matches!(it, Undo::Restart(other, _) if *other == host));
            }
            Fault::PowerFailure => {
                for id in all {
                    let time = self.world.dice.time(time, time + Time::from_secs(1));
                    self.crash(id, fault, time);
                }
            }
            _ => {
                let are_owners = all
                    .iter()
                    .all(|it| self.world.processes[it].gossiper.machine.me().in_view());
                self.crash(id, fault, time);
                if was_calm && are_owners && self.world.dice.chance(self.edges.wipes) {
                    self.wipe(mesh, host);
                }
            }
        }
        Some(())
    }

    /// Records a fault of a node, unless it has to wait. Returns whether the mesh was calm.
    fn admit(&mut self, mesh: usize, fault: Fault, time: Time) -> Option<bool> {
        let (state, now) = (&mut self.ledger.borrow_mut().meshes[mesh], self.world.now);
        let (is_calm, is_single) = (state.is_calm_since(now), self.edges.sizes[mesh] == 1);
        let is_possible = match is_single {
            true => fault != Fault::Isolate,
            false => is_calm || self.edges.overlaps && !state.lacks_disk,
        };
        is_possible.then_some(())?;
        let is_cut = fault == Fault::Isolate;
        state.disturb(now, if is_cut { now + time } else { now });
        // With two faults at once, nodes can serve in turn without meeting.
        if !is_single && (is_cut || !is_calm) {
            state.note_split(now);
        }
        let walls = Vec::from_iter(
            self.edges
                .hosts(mesh)
                .map(|it| self.world.plan.site.wall(it)),
        );
        state.has_wrong_clocks |= walls.iter().any(|it| *it != walls[0]);
        let ends_node = matches!(fault, Fault::Kill | Fault::LoseHost | Fault::Leave);
        let may_end_all =
            fault == Fault::PowerFailure || is_single && ends_node || !is_single && !is_calm;
        if ends_node || may_end_all {
            state.faults.restarts.push(now);
        }
        state.is_restarting |= may_end_all;
        state.faults.outages.extend(may_end_all.then_some(now));
        if state.has_wrong_clocks && may_end_all {
            state.faults.lost_time_at.get_or_insert(now);
        }
        Some(is_calm)
    }

    fn crash(&mut self, id: ProcessId, fault: Fault, time: Time) {
        let host = self.world.processes[&id].host;
        match fault {
            Fault::Kill => self.world.kill(id),
            _ => self.world.lose_host(id),
        }
        let crashes = &mut self.ledger.borrow_mut().edges.crashes;
        crashes.insert(id.0, self.world.now);
        self.world.schedule(time, Undo::Restart(host, false));
    }

    /// Empties a disk, unless it is the only one of the hub.
    fn wipe(&mut self, mesh: usize, host: HostId) {
        let state = &mut self.ledger.borrow_mut().meshes[mesh];
        match (self.edges.sizes[mesh], mesh) {
            (1, HUB) => return,
            (1, _) => state.note_wiped(self.world.now),
            _ => state.lacks_disk = true,
        }
        self.world
            .watch
            .trace(|| format!("the disk of {host:?} is wiped"));
        self.world.disks.remove(&host);
    }
}
