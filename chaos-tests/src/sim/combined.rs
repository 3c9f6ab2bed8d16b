//! Faults that consist of several steps, which chance would rarely combine.

use std::time::Duration;

use super::Time;
use super::agenda::Event;
use super::data::VIEW_DELAY;
use super::faults::Undo;
use super::plan::Fault;
use super::process::ProcessId;
use super::world::World;

impl World {
    /// Injects the first step of a fault, and schedules the others.
    pub(super) fn inject_combined(&mut self, fault: Fault) -> Option<()> {
        match fault {
            Fault::DrainDuringJoin => self.drain_during_join(),
            Fault::PauseThenKill => self.pause_then_kill(),
            Fault::CutThenLose => self.cut_then_lose(),
            _ => self.lose_zone(),
        }
    }

    fn drain_during_join(&mut self) -> Option<()> {
        let (id, free) = (self.some_owner()?, self.free_hosts());
        let host = self.dice.pick(&free)?;
        let joiner = self.restart(host, false);
        self.processes.get_mut(&joiner)?.replaces = Some(id);
        Some(())
    }

    /// Starts a planned drain while the nodes learn that a new one is ready, so that their rings
    /// differ.
    pub(super) fn drain_replaced(&mut self, joiner: ProcessId) {
        let process = self.processes.get_mut(&joiner);
        let ready = process.filter(|it| it.replaces.is_some() && it.gossiper.machine.me().ready);
        if let Some(id) = ready.and_then(|it| it.replaces.take())
            && !self.quiet
        {
            let most = self.plan.latency.0 + self.plan.latency.1 + VIEW_DELAY;
            let time = self.dice.time(Time::ZERO, most);
            self.schedule(time, Undo::Drain(id));
            self.agenda.add(self.now + time, Event::Script);
        }
    }

    /// The owner of a queue, or any process if there is none.
    fn some_owner(&mut self) -> Option<ProcessId> {
        let owns = |id: &ProcessId| {
            let data = self.processes[id].data.as_ref();
            data.is_some_and(|it| it.core.queues().stats().queues > 0)
        };
        let owners: Vec<ProcessId> = self.ready().into_iter().filter(owns).collect();
        self.dice.pick(&owners).or_else(|| self.some_process())
    }

    /// Pauses the owner of a queue until publishers resend, and kills it after it has continued.
    fn pause_then_kill(&mut self) -> Option<()> {
        let id = self.some_owner()?;
        let seconds = Duration::from_secs;
        let pause =
            self.plan.acked.patience.min(seconds(5)) + self.dice.time(seconds(0), seconds(3));
        self.stall(id, pause)?;
        self.watch.targets.extend(self.targets_at(&[id]));
        let time = pause + self.dice.time(Time::ZERO, seconds(10));
        self.schedule(time, Undo::Kill(id, Fault::Kill));
        Some(())
    }

    /// Whatever the node acks meanwhile can have no other copy.
    fn cut_then_lose(&mut self) -> Option<()> {
        let id = self
            .some_owner()
            .filter(|it| self.may_crash(*it) && self.ready().contains(it))?;
        // It must die before the round ends.
        let rest = self
            .round
            .end
            .checked_sub(self.now + Duration::from_secs(1))?;
        let time = self.dice.time(rest / 2, rest);
        self.open_last_words(id, time);
        self.schedule(time, Undo::Kill(id, Fault::LoseHost));
        self.cut_for(self.paths_of(self.processes[&id].host), time);
        Some(())
    }

    fn lose_zone(&mut self) -> Option<()> {
        let (id, site) = (self.some_process()?, &self.plan.site);
        let zone = site.zone_of(self.processes[&id].host);
        let lost = self.processes.values();
        let lost = lost.filter(|it| site.zone_of(it.host) == zone);
        let lost: Vec<ProcessId> = lost.map(|it| it.id).collect();
        let fault = self.dice.pick(&[Fault::Kill, Fault::LoseHost])?;
        if lost.len() == self.processes.len() {
            return None;
        }
        let targets = self.targets_at(&lost);
        self.lose_together(&lost, |world, id| world.crash_now(id, fault))?;
        self.watch.targets.extend(targets);
        Some(())
    }
}
