//! Faults that leave a node running, but unfit to own data or hard to reach.

use super::Undo;
use crate::oracle::Effect;
use crate::sim::Time;
use crate::sim::network::{Firewall, HostId};
use crate::sim::plan::Fault;
use crate::sim::process::ProcessId;
use crate::sim::world::World;

/// How a node is away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// Its process is paused.
    Pause,
    /// Its host is cut off.
    Cut,
    /// Its process is killed, and then restarted.
    Crash,
}

impl World {
    pub(super) fn inject_bad_node(&mut self, fault: Fault) -> Option<()> {
        let id = self.some_process()?;
        let mut host = self.processes[&id].host;
        // Most last long enough to be detected.
        let time = self.dice.time(Time::from_secs(2), Time::from_secs(40));
        match fault {
            Fault::ClosePort => {
                let free = self.free_hosts();
                if let Some(new) = self.dice.pick(&free).filter(|_| self.dice.chance(0.3)) {
                    host = new;
                    self.restart(host, false);
                }
                let how = self.dice.pick(&[Firewall::Drop, Firewall::Reject])?;
                self.watch.trace(|| format!("{host:?}: {how:?}"));
                match self.plan.has_partial_faults {
                    true => self.net.drop_new(host, true),
                    false => self.net.close_port(host, how, self.now, &mut self.agenda),
                }
                self.schedule(time, Undo::OpenPort(host));
                self.watch.fault(Effect::Cut, &[], true);
            }
            Fault::Star => self.cut_for(self.paths_without(host), time),
            Fault::Flap => {
                let how = [Absence::Pause, Absence::Cut, Absence::Crash];
                let (how, times) = (self.dice.pick(&how)?, self.dice.between(2, 5));
                self.flap(host, how, times);
            }
            Fault::NewAddress => {
                // Nobody could find a seed that is known only by its old address.
                (self.plan.named_seeds || usize::from(host.0) >= self.plan.seeds).then_some(())?;
                self.watch.trace(|| format!("{host:?} gets a new address"));
                self.net.change_address(host);
                self.watch.fault(Effect::Cut, &[], true);
            }
            _ => self.stall_disk(id, time + Time::from_secs(10))?,
        }
        Some(())
    }

    /// Takes a node away for some seconds, and schedules its further absences.
    pub(super) fn flap(&mut self, host: HostId, how: Absence, times: u64) {
        let [away, back] = [(); 2].map(|()| self.dice.time(Time::from_secs(1), Time::from_secs(7)));
        self.take_away(host, how, away);
        if times > 1 {
            self.schedule(away + back, Undo::Flap(host, how, times - 1));
        }
    }

    /// Takes the node of a host away for this time.
    pub fn take_away(&mut self, host: HostId, how: Absence, time: Time) {
        match (how, self.process_at(host)) {
            (Absence::Pause, Some(id)) => drop(self.stall(id, time)),
            (Absence::Cut, _) => self.cut_for(self.paths_of(host), time),
            (Absence::Crash, Some(id)) if self.may_crash(id) => {
                self.kill(id);
                self.schedule(time, Undo::Restart(host, false));
            }
            _ => {}
        }
    }

    /// The process on a host.
    pub fn process_at(&self, host: HostId) -> Option<ProcessId> {
        let mut processes = self.processes.values();
        processes.find(|it| it.host == host).map(|it| it.id)
    }

    /// The directions from and to a host.
    pub fn paths_of(&self, host: HostId) -> Vec<(HostId, HostId)> {
        let pairs = self.pairs().into_iter();
        pairs.filter(|it| it.0 == host || it.1 == host).collect()
    }

    /// The directions between all other hosts.
    pub fn paths_without(&self, host: HostId) -> Vec<(HostId, HostId)> {
        let pairs = self.pairs().into_iter();
        pairs.filter(|it| it.0 != host && it.1 != host).collect()
    }

    /// Interrupts these directions for this time.
    pub fn cut_for(&mut self, paths: Vec<(HostId, HostId)>, time: Time) {
        for (from, to) in &paths {
            match self.plan.has_partial_faults {
                true => self.net.path(*from, *to).is_narrow = true,
                false => self.net.path(*from, *to).open = false,
            }
        }
        self.schedule(time, Undo::Open(paths));
        self.record_apart(Effect::Cut, &[]);
    }
}
