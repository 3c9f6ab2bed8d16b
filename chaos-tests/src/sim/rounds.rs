//! A round: overlapping faults, and then the time to repair. The harness tells the oracle what it
//! has done, and limits the losses of a run that stays within the manual's promise.

use std::collections::BTreeSet;

use super::Time;
use super::backlog::REST;
use super::data::{Data, Phase};
use super::deaths::Copies;
use super::network::HostId;
use super::process::{Ended, Process, ProcessId};
use super::world::World;
use crate::oracle::{APART, Effect, Kind, SHORT_CUT};

/// The time that a whole mesh gets to make new replicas. It gets more while copies still move.
pub const REPAIR: Time = Time::from_secs(10);

/// With `min-copies = 2`, this many owners can lose one and still ack.
pub(super) const OWNERS: usize = 3;

/// What the harness remembers about the current round.
#[derive(Debug, Default)]
pub struct Round {
    /// When its faults end.
    pub(super) end: Time,
    /// The members at its beginning.
    pub(super) established: BTreeSet<ProcessId>,
    /// How often a node's data has been destroyed in it.
    losses: usize,
    /// The number of deaths before the zone that dies now, if that counts as one loss.
    zone_from: Option<usize>,
    /// Whether a clock has jumped, in any round. It stays ahead.
    pub(super) has_jumped: bool,
}

impl World {
    /// Runs a round. Returns the time until the mesh was whole again, if that was in time.
    pub fn run_round(&mut self, is_last: bool) -> Option<Time> {
        self.round.end = self.now + self.plan.trouble;
        if let Some(fault) = self.plan.last_fault.filter(|_| is_last) {
            self.plan.faults = vec![(fault, self.plan.trouble)];
            self.plan.longest_fault = self.plan.trouble;
            self.inject(fault);
        }
        self.begin_trouble();
        self.run(self.plan.trouble);
        self.end_trouble();
        self.repair()
    }

    /// Runs a round in which one node or a minority is cut off, without any other fault.
    pub fn run_long_cut(&mut self, time: Time) -> Option<Time> {
        let mut side = self.ids();
        let size = 1 + self.dice.below((side.len().saturating_sub(1) / 2).max(1));
        while side.len() > size {
            side.remove(self.dice.below(side.len()));
        }
        let hosts = Vec::from_iter(side.iter().map(|it| self.processes[it].host));
        let mut paths = Vec::from_iter(hosts.iter().flat_map(|it| self.paths_of(*it)));
        paths.retain(|(from, to)| hosts.contains(from) != hosts.contains(to));
        self.watch
            .trace(|| format!("{side:?} are cut off for {time:.0?}"));
        self.round.end = self.now + time;
        self.cut_for(paths, time);
        let history = &mut self.watch.history;
        let from = history.faults.last().map_or(self.now, |it| it.from);
        history
            .minorities
            .push((from, side.iter().map(|it| it.0).collect()));
        self.run(time);
        self.end_trouble();
        self.repair()
    }

    /// Ends a round whose faults are over.
    pub fn repair(&mut self) -> Option<Time> {
        self.watch.is_repairing = true;
        let stopped = self.now;
        if !self.run_until(self.plan.backlog.convergence(), |it| it.mend().is_none()) {
            let why = self.mend().unwrap_or_default();
            self.watch.report(Kind::NotConverged, why);
            return None;
        }
        let recovery = self.now - stopped;
        self.run(REPAIR - REST);
        self.await_move();
        self.accept_losses();
        self.end_round();
        self.run(Time::from_millis(1));
        self.get_values();
        self.watch.is_repairing = false;
        Some(recovery)
    }

    /// Records that the mesh is whole, and has all its replicas.
    pub(super) fn end_round(&mut self) {
        self.watch.repaired();
        (self.round.established, self.round.losses) = (self.ids().into_iter().collect(), 0);
    }

    /// The number of running nodes with a weight.
    pub(super) fn owners(&self) -> usize {
        let hosts = self.processes.values().map(|it| it.host);
        hosts
            .filter(|it| !self.plan.site.weightless.contains(it))
            .count()
    }

    /// Starts the nodes that the mesh needs. Returns why it is not whole yet.
    pub(super) fn mend(&mut self) -> Option<String> {
        for host in self.free_hosts() {
            let running = || self.processes.values().map(|it| it.host);
            let is_seed = |it: HostId| usize::from(it.0) < self.plan.seeds.min(self.plan.nodes);
            let has_weight = |it: &HostId| !self.plan.site.weightless.contains(it);
            let lacks_owner = self.plan.min_copies > 1 && self.owners() < OWNERS;
            if self.disks.contains_key(&host)
                || self.plan.site.needs(host)
                || is_seed(host) && !running().any(is_seed)
                || has_weight(&host) && lacks_owner
            {
                self.restart(host, false);
            }
        }
        let is_linked = |process: &Process| {
            let mut others = self.processes.values().filter(|it| it.id != process.id);
            let now = process.clock(self.now);
            let reaches = |it: &Data| {
                others.all(|other| other.data.iter().all(|other| it.links.works(other.me, now)))
            };
            (process.data.as_ref().filter(|it| it.phase == Phase::Ready)).is_some_and(reaches)
        };
        let unlinked = self.processes.values().find(|it| !is_linked(it));
        (self.is_one_mesh())
            .or(unlinked.map(|it| format!("{} is not ready, or lacks a link", it.name)))
            .or((self.key_rotation.is_under_way()).then(|| "keys still change".into()))
    }

    /// Does what an operator does when nodes wait for hosts, and all that will return are back.
    fn accept_losses(&mut self) {
        for id in self.ids() {
            if self.processes[&id].awaits_lost_hosts() {
                let is_allowed = self.has_had(APART) || self.round.losses > 1;
                let text = || format!("{id:?} waits for data, although a copy has always run");
                self.watch.reject(Kind::NotConverged, is_allowed, text);
                self.with_data(id, |data, now, _| data.core.accept_loss(now));
            }
        }
    }

    /// Whether the round has had a fault of these classes.
    fn has_had(&self, effects: &[Effect]) -> bool {
        self.watch.history.had(effects, self.now, self.now)
    }

    fn has_disk(&self, id: ProcessId) -> bool {
        self.plan.disks.hosts.contains(&self.processes[&id].host)
    }

    /// Whether a drain may not hand everything off.
    fn are_drains_at_risk(&self) -> bool {
        self.has_had(APART) || self.ready().len() < OWNERS || self.plan.may_hold_drains()
    }

    /// Whether these processes may crash now, and this many disks be damaged.
    pub(super) fn may_lose(&self, ids: &[ProcessId], disks: usize) -> bool {
        let mut ending = BTreeSet::from_iter(ids.iter().copied());
        if self.are_drains_at_risk() {
            ending.extend(self.in_phase(Phase::Leaving));
        }
        let losses = ending.into_iter().filter(|it| !self.has_disk(*it)).count() + disks;
        !self.plan.keeps_promise || losses == 0 || self.round.losses + losses <= 1
    }

    /// Whether a process may begin to drain now.
    pub(super) fn may_drain(&self, id: ProcessId) -> bool {
        !self.are_drains_at_risk() || self.may_lose(&[id], 0)
    }

    /// Lets `crash` end the processes of a zone. In a calm mesh, that is one loss.
    pub(super) fn lose_together(
        &mut self,
        ids: &[ProcessId],
        crash: impl Fn(&mut Self, ProcessId),
    ) -> Option<()> {
        let mut others = self.processes.values().filter(|it| !ids.contains(&it.id));
        let has_replicas = others.any(|it| !self.plan.site.weightless.contains(&it.host));
        let is_calm = self
            .watch
            .history
            .faults
            .iter()
            .all(|it| it.until < Time::MAX);
        if is_calm && has_replicas {
            self.round.zone_from = Some(self.watch.history.deaths.len());
        } else if !self.may_lose(ids, 0) {
            return None;
        }
        ids.iter().for_each(|id| crash(self, *id));
        self.round.zone_from = None;
        Some(())
    }

    /// Records a fault that keeps these processes from all others, or any process from any other.
    pub(super) fn record_apart(&mut self, effect: Effect, ids: &[ProcessId]) {
        // Nodes that pause in turn never meet, like the sides of a cut.
        if effect == Effect::Pause && self.has_had(&[Effect::Pause]) {
            self.record_apart(Effect::Cut, &[]);
        }
        // Other faults can prolong this one until the end of the round.
        let is_long = self.now + SHORT_CUT < self.round.end || !self.plan.has_ample_budgets();
        self.watch.fault(effect, ids, is_long);
    }

    pub(super) fn record_start(&mut self, id: ProcessId) {
        self.watch.fault(Effect::Join, &[id], false);
        let site = &self.plan.site;
        if self.round.has_jumped || !site.skews.is_empty() || !site.walls.is_empty() {
            self.watch.fault(Effect::Clock, &[id], false);
        }
        self.record_lone_nodes();
    }

    pub(super) fn record_drain(&mut self, id: ProcessId) {
        self.watch.fault(Effect::Drain, &[id], false);
        self.record_lone_nodes();
    }

    /// Records that a node may have no other one: few run, or a new one has no seed in the mesh.
    fn record_lone_nodes(&mut self) {
        let ready = self.ready();
        let is_owner = |id: &&ProcessId| {
            let host = self.processes[id].host;
            self.round.established.contains(id) && !self.plan.site.weightless.contains(&host)
        };
        if ready.iter().filter(is_owner).count() < 2 {
            self.record_apart(Effect::Outage, &[]);
        }
        let members = ready
            .iter()
            .filter(|it| self.round.established.contains(it));
        let mut hosts = members.map(|it| usize::from(self.processes[it].host.0));
        if hosts.any(|it| it < self.plan.seeds.min(self.plan.nodes)) {
            return;
        }
        for id in self.in_phase(Phase::Joining) {
            let disk = self.processes[&id]
                .data
                .as_ref()
                .and_then(|it| it.disk.as_ref());
            // A disk names the members, so its node knows that they are missing.
            match disk.is_some_and(|it| it.has_returned) {
                true => self.record_apart(Effect::Outage, &[]),
                false => self.record_apart(Effect::Cut, &[]),
            }
        }
    }

    /// Takes the disk of a process that has ended, and records what has ended with it.
    pub(super) fn record_end(&mut self, mut process: Process, how: Ended) {
        let (id, mut own) = (process.id, Copies::default());
        let is_overdue = process.data.as_ref().is_some_and(|it| it.overdue);
        let is_abrupt = how == Ended::Crashed || is_overdue;
        let is_death = is_abrupt || self.has_had(APART);
        let unacked = self.watch.ended(id);
        if let Some(data) = process.data.as_ref().filter(|_| is_death) {
            own.add_node(data, &self.watch);
        }
        let had_disk = process.data.as_ref().is_some_and(|it| it.disk.is_some());
        let loses_data = !self.unmount(&mut process, is_death);
        if is_abrupt {
            if self.has_had(&[Effect::Crash]) {
                self.record_apart(Effect::Outage, &[]);
            }
            self.watch.fault(Effect::Crash, &[id], false);
        }
        self.record_lone_nodes();
        if !is_death {
            return;
        }
        let mut death = self.death(own, unacked, loses_data);
        death
            .lost_disks
            .extend((had_disk && loses_data).then_some(id.0));
        let deaths = &mut self.watch.history.deaths;
        for earlier in deaths.drain(self.round.zone_from.unwrap_or(deaths.len())..) {
            self.round.losses -= usize::from(earlier.loses_data);
            death.loses_data |= earlier.loses_data;
            death.is_silent |= earlier.is_silent;
            death.lost_disks.extend(earlier.lost_disks);
            death.tasks.extend(earlier.tasks);
            death.writes.extend(earlier.writes);
        }
        self.round.losses += usize::from(death.loses_data);
        self.watch.trace(|| format!("{id:?}: {death:?}"));
        self.watch.history.deaths.push(death);
    }

    /// Judges a drain that has just timed out.
    pub(super) fn check_overdue(&mut self, id: ProcessId) {
        let Some(data) = self.processes.get(&id).and_then(|it| it.data.as_ref()) else {
            return;
        };
        let is_hindered = self.has_had(APART) || self.has_had(&[Effect::Delay, Effect::Crash]);
        let is_allowed = is_hindered || self.plan.may_hold_drains();
        let (step, work) = (data.waits_for(), data.pending_work());
        let text = || format!("{id:?} could not drain in time, waiting for {step}: {work:?}");
        self.watch.trace(text);
        self.watch.reject(Kind::Undrained, is_allowed, text);
    }
}
