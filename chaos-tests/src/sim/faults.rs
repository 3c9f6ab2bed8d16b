//! The faults, and how they end.

mod bad_nodes;

use std::time::Duration;

pub use self::bad_nodes::Absence;
use super::Time;
use super::agenda::Event;
use super::clocks::CORRECT;
use super::data::Phase;
use super::network::HostId;
use super::plan::Fault;
use super::process::{Ended, ProcessId};
use super::world::World;
use crate::oracle::Effect;

/// The end of a fault, or its next step.
#[derive(Clone, Debug)]
pub enum Undo {
    /// These directions work again.
    Open(Vec<(HostId, HostId)>),
    /// These directions get their original loss, latency and bandwidth back.
    RestorePaths(Vec<(HostId, HostId)>),
    /// The node of this host restarts. The flag says whether its wall clock is a day behind.
    Restart(HostId, bool),
    /// The process runs at normal speed again.
    RestoreSpeed(ProcessId),
    /// The node begins to drain.
    Drain(ProcessId),
    /// The process is killed, or its host is lost.
    Kill(ProcessId, Fault),
    /// The link port of this host is open again.
    OpenPort(HostId),
    /// The node of this host is away again, this many times.
    Flap(HostId, Absence, u64),
    /// The disk of this host has enough room again.
    FreeDisk(HostId),
    /// The wall clock of this host is right again.
    CorrectClock(HostId),
}

impl World {
    /// Starts the phase with faults.
    pub fn begin_trouble(&mut self) {
        let faults = self.plan.faults.clone();
        self.next_faults = faults
            .iter()
            .map(|(_, mean)| self.now + self.dice.wait(*mean))
            .collect();
        if self.plan.may_block() && self.plan.slow_subscribers > 0.0 {
            self.watch.fault(Effect::Delay, &[], false);
        }
        self.begin_key_rotation();
        self.enter_script();
    }

    /// Puts the next beginning or end of a fault on the agenda.
    pub fn enter_script(&mut self) {
        let undo = self.undo.keys().next().map(|(at, _)| *at);
        let faults = self.next_faults.iter().min().copied();
        if let Some(at) = undo.into_iter().chain(faults).min() {
            self.agenda.add(at.max(self.now), Event::Script);
        }
    }

    /// Ends all faults that are over, and starts those that are due.
    pub(super) fn script(&mut self) {
        while let Some(entry) = self.undo.first_entry()
            && entry.key().0 <= self.now
        {
            let undo = entry.remove();
            self.undo(undo);
        }
        for index in 0..self.next_faults.len() {
            let (fault, mean) = self.plan.faults[index];
            if self.next_faults[index] <= self.now {
                self.next_faults[index] = self.now + self.dice.wait(mean);
                self.inject(fault);
            }
        }
        self.enter_script();
    }

    /// Ends all faults. Some of the stopped nodes restart.
    pub fn end_trouble(&mut self) {
        self.next_faults.clear();
        let undo = std::mem::take(&mut self.undo);
        for undo in undo.into_values() {
            let comes_back = self.dice.chance(0.5);
            match undo {
                Undo::Restart(..) if !comes_back => {}
                Undo::Drain(_) | Undo::Kill(..) | Undo::Flap(..) => {}
                undo => self.undo(undo),
            }
        }
        let path = self.plan.path();
        for (from, to) in self.pairs() {
            *self.net.path(from, to) = path.clone();
        }
        self.undo.clear();
        self.net.all_run();
        let now = self.now;
        for (id, process) in &mut self.processes {
            process.frozen_until = process.frozen_until.min(now);
            process.slowness = Time::ZERO;
            let disk = process.data.as_mut().and_then(|it| it.disk.as_mut());
            disk.into_iter()
                .for_each(|it| it.stalled_until = Time::ZERO);
            self.agenda.add(now, Event::Wake(*id));
        }
    }

    fn undo(&mut self, undo: Undo) {
        self.note(&format!("{undo:?}"));
        self.watch.trace(|| format!("{undo:?}"));
        match undo {
            Undo::Open(paths) => {
                for (from, to) in paths {
                    let path = self.net.path(from, to);
                    (path.open, path.is_narrow) = (true, false);
                }
            }
            Undo::RestorePaths(paths) => {
                let path = self.plan.path();
                for (from, to) in paths {
                    let open = self.net.path(from, to).open;
                    *self.net.path(from, to) = path.clone();
                    self.net.path(from, to).open = open;
                }
            }
            Undo::Restart(host, lost_clock) => {
                if self.free_hosts().contains(&host) {
                    self.restart(host, lost_clock);
                } else if self.plan.site.needs(host) && self.is_draining(host) {
                    self.schedule(Duration::from_secs(1), undo);
                }
            }
            Undo::RestoreSpeed(process) => {
                if let Some(process) = self.processes.get_mut(&process) {
                    process.slowness = Time::ZERO;
                }
            }
            Undo::Drain(id) => {
                let ready = self.ready();
                if ready.contains(&id) && ready.len() > 1 {
                    self.leave(id);
                }
            }
            Undo::Kill(id, how) => drop(self.crash(id, how)),
            Undo::FreeDisk(host) => self.limit_disk(host, None),
            Undo::CorrectClock(host) => self.set_clock(host, CORRECT),
            Undo::OpenPort(host) => self.net.open_port(host),
            Undo::Flap(host, how, times) => self.flap(host, how, times),
        }
    }

    fn is_draining(&self, host: HostId) -> bool {
        let mut leaving = self.in_phase(Phase::Leaving).into_iter();
        leaving.any(|id| self.processes[&id].host == host)
    }

    /// Starts the node of a host. Its clients connect when it is ready.
    pub fn restart(&mut self, host: HostId, lost_clock: bool) -> ProcessId {
        let id = self.start(host, lost_clock);
        if let Some(process) = self.processes.get_mut(&id) {
            process.programs_wait = self.has_programs && self.plan.has_clients(host);
        }
        id
    }

    /// Connects a random number of clients to a node.
    pub fn open_programs(&mut self, id: ProcessId) {
        for _ in 0..self.dice.between(1, self.plan.publishers as u64) {
            self.open_publisher(id);
        }
        for _ in 0..self.dice.between(1, self.plan.subscribers as u64) {
            self.open_subscriber(id);
        }
        self.open_patterns(id);
        if self.quiet {
            self.open_finishers(id);
        }
    }

    fn later(&mut self, undo: Undo) {
        let longest = self.plan.longest_fault;
        let time = self.dice.time(Duration::from_millis(100), longest);
        self.schedule(time, undo);
    }

    /// Schedules the end of a fault, or its next step.
    pub(super) fn schedule(&mut self, time: Time, undo: Undo) {
        self.watch.trace(|| format!("in {time:.3?}: {undo:?}"));
        let key = (self.now + time, self.fresh());
        self.undo.insert(key, undo);
    }

    fn pairs(&self) -> Vec<(HostId, HostId)> {
        let hosts = || (0..self.plan.hosts as u16).map(HostId);
        let pairs = hosts().flat_map(|from| hosts().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    pub(super) fn some_process(&mut self) -> Option<ProcessId> {
        let ids = self.ids();
        self.dice.pick(&ids)
    }

    fn some_host(&mut self) -> Option<HostId> {
        let id = self.some_process()?;
        self.processes.get(&id).map(|process| process.host)
    }

    /// Injects one fault of this kind, if it is possible now.
    pub fn inject(&mut self, fault: Fault) {
        if self.try_inject(fault).is_some() {
            *self.watch.counts.faults.entry(fault).or_default() += 1;
            self.note(&("fault", fault));
            self.watch.trace(|| format!("fault: {fault:?}"));
        }
    }

    fn try_inject(&mut self, fault: Fault) -> Option<()> {
        match fault {
            Fault::Kill | Fault::LoseHost => {
                let id = self.some_process()?;
                self.crash(id, fault)
            }
            Fault::DrainDuringJoin
            | Fault::PauseThenKill
            | Fault::CutThenLose
            | Fault::LoseZone => self.inject_combined(fault),
            Fault::Stall | Fault::Slow | Fault::ClockJump => self.inject_process_fault(fault),
            Fault::PowerFailure | Fault::StopAll | Fault::StallDisk => {
                self.inject_disk_fault(fault)
            }
            Fault::FailDisk | Fault::ClosePort | Fault::Star | Fault::Flap | Fault::NewAddress => {
                self.inject_bad_node(fault)
            }
            Fault::Reset => {
                let open = self.net.open_connections();
                let conn = self.dice.pick(&open)?;
                self.watch.fault(Effect::Delay, &[], false);
                self.net.reset(conn, self.now, &mut self.agenda);
                Some(())
            }
            Fault::CutPair | Fault::CutOneWay => {
                let one = self.some_host()?;
                let other = self.some_host().filter(|it| *it != one)?;
                let both = fault == Fault::CutPair;
                let ways = [(one, other), (other, one)];
                self.cut(ways[..if both { 2 } else { 1 }].to_vec())
            }
            Fault::Isolate => {
                let host = self.some_host()?;
                let targets = self.targets_at(self.process_at(host).as_slice());
                self.watch.targets.extend(targets);
                self.cut(self.paths_of(host))
            }
            Fault::Split | Fault::Bridge => self.split(fault == Fault::Bridge),
            Fault::Lossy | Fault::FarAway => self.degrade_paths(fault),
            Fault::Join => {
                let free = self.free_hosts();
                let host = self.dice.pick(&free)?;
                self.restart(host, false);
                Some(())
            }
            Fault::Leave => {
                let ready = self.ready();
                let id = self.dice.pick(&ready).filter(|_| ready.len() > 1)?;
                self.leave(id)
            }
            Fault::FillDisk => self.fill_disks(),
            Fault::WrongClock => self.inject_wrong_clock(),
            Fault::ChangeBudget => self.change_budget(),
            Fault::Churn => self.churn(),
        }
    }

    /// Starts to drain a node. It may restart later.
    pub fn leave(&mut self, id: ProcessId) -> Option<()> {
        let host = self.processes.get(&id).filter(|_| self.may_drain(id))?.host;
        self.drain(id)?;
        if self.dice.chance(0.7) || self.plan.site.needs(host) {
            self.later(Undo::Restart(host, false));
        }
        Some(())
    }

    pub(super) fn drain(&mut self, id: ProcessId) -> Option<()> {
        self.watch.trace(|| format!("{id:?} drains"));
        let process = self.processes.get_mut(&id)?;
        let now = process.clock(self.now);
        process.data.as_mut()?.leave(now, &mut process.gossiper);
        self.agenda.add(self.now, Event::Wake(id));
        self.record_drain(id);
        Some(())
    }

    /// Kills a process or loses its host, unless it is the last one. It may restart later.
    pub(super) fn crash(&mut self, id: ProcessId, fault: Fault) -> Option<()> {
        self.may_crash(id).then(|| self.crash_now(id, fault))
    }

    /// Whether a process runs beside another one, and the run may lose it.
    pub(super) fn may_crash(&self, id: ProcessId) -> bool {
        self.processes.contains_key(&id) && self.processes.len() > 1 && self.may_lose(&[id], 0)
    }

    pub(super) fn crash_now(&mut self, id: ProcessId, fault: Fault) {
        let host = self.processes[&id].host;
        if fault == Fault::Kill {
            self.end(id, Ended::Crashed);
        } else {
            self.lose_host(id);
        }
        if self.dice.chance(0.8) || self.plan.site.needs(host) {
            let lost_clock = self.dice.chance(0.2);
            self.later(Undo::Restart(host, lost_clock));
        }
    }

    fn inject_process_fault(&mut self, fault: Fault) -> Option<()> {
        let id = self.some_process()?;
        let longest = self.plan.longest_fault;
        let time = self.dice.time(Duration::from_millis(200), longest);
        let slowness = self
            .dice
            .time(Duration::from_millis(20), Duration::from_millis(400));
        let process = self.processes.get_mut(&id)?;
        match fault {
            Fault::Stall => return self.stall(id, time),
            Fault::Slow => {
                process.slowness = slowness;
                self.later(Undo::RestoreSpeed(id));
            }
            _ => {
                process.jump(time);
                self.watch.fault(Effect::Clock, &[id], false);
                self.round.has_jumped = true;
            }
        }
        // A node cannot tell a jump of its clock from a pause.
        self.record_apart(Effect::Pause, &[id]);
        self.agenda.add(self.now, Event::Wake(id));
        Some(())
    }

    /// Pauses a process for this time.
    pub fn stall(&mut self, id: ProcessId, time: Time) -> Option<()> {
        let until = self.now + time;
        self.processes.get_mut(&id)?.freeze(until);
        self.watch
            .trace(|| format!("{id:?} is paused for {time:.3?}"));
        self.net.note_paused(id, until);
        self.record_apart(Effect::Pause, &[id]);
        self.agenda.add(self.now, Event::Wake(id));
        Some(())
    }

    /// Interrupts these directions for a random time.
    pub fn cut(&mut self, paths: Vec<(HostId, HostId)>) -> Option<()> {
        let time = (self.dice).time(Duration::from_millis(100), self.plan.longest_fault);
        self.cut_for(paths, time);
        Some(())
    }

    fn split(&mut self, bridge: bool) -> Option<()> {
        let parts = if bridge { 2 } else { self.dice.between(2, 3) };
        let part: Vec<u64> = (0..self.plan.hosts)
            .map(|_| self.dice.between(1, parts))
            .collect();
        let middle = if bridge { self.some_host() } else { None };
        let mut pairs = self.pairs();
        pairs.retain(|(from, to)| {
            let apart = part[usize::from(from.0)] != part[usize::from(to.0)];
            apart && Some(*from) != middle && Some(*to) != middle
        });
        self.cut(pairs)
    }

    fn degrade_paths(&mut self, fault: Fault) -> Option<()> {
        let mut pairs = self.pairs();
        let host = self.some_host()?;
        match self.dice.below(3) {
            0 => {}
            1 => pairs.retain(|(from, to)| *from == host || *to == host),
            _ => pairs.retain(|(from, _)| *from == host),
        }
        let loss = self.dice.between(5, 40) as f64 / 100.0;
        let latency = self
            .dice
            .time(Duration::from_millis(20), Duration::from_millis(300));
        let bandwidth = self.dice.between(20_000, 2_000_000);
        for (from, to) in &pairs {
            let path = self.net.path(*from, *to);
            if fault == Fault::Lossy {
                path.loss = loss;
            } else {
                (path.latency, path.bandwidth) = (latency, bandwidth);
            }
        }
        self.later(Undo::RestorePaths(pairs));
        self.record_apart(Effect::Cut, &[]);
        Some(())
    }

    fn churn(&mut self) -> Option<()> {
        let ready = self.ready();
        let at = self.dice.pick(&ready)?;
        let data = self.processes.get(&at)?.data.as_ref()?;
        let readers: Vec<_> = data.subscribers.keys().copied().collect();
        let writers: Vec<_> = data.publishers.keys().copied().collect();
        let (reader, writer) = (self.dice.pick(&readers), self.dice.pick(&writers));
        match self.dice.below(10) {
            0 | 1 if readers.len() < 6 => self.open_subscriber(at),
            2 if writers.len() < 4 => self.open_publisher(at),
            3 => {
                let client = reader?;
                self.with_data(at, |data, now, it| data.close_client(client, now, it));
            }
            4 => {
                let client = writer?;
                self.with_data(at, |data, now, it| data.close_client(client, now, it));
            }
            5 => self.unsubscribe(at, reader?),
            6 | 7 => self.churn_patterns(at),
            _ => self.subscribe(at, reader?),
        }
        Some(())
    }
}
