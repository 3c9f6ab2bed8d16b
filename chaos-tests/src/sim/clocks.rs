//! Wall clocks that are set to a wrong time, and back.
//!
//! That must not move a delay. Only a node that restarts and meets nobody who has kept running
//! needs wall clocks, to tell how long it was down.

use std::collections::BTreeMap;

use zmesh_core::mesh::Instance;

use super::Time;
use super::data::Data;
use super::faults::Undo;
use super::network::HostId;
use super::process::{EPOCH, Process, ProcessId};
use super::watch::{Planted, Strain, Watch};
use super::world::World;

/// What a correct wall clock shows at the world's time zero.
pub const CORRECT: Time = Time::from_millis(EPOCH);

/// The largest errors in seconds: less than a delay, more than the memory of an id, a day, and back
/// to 1970.
const ERRORS: [u64; 4] = [5, 600, 86_400, EPOCH / 1000];

/// What has happened to the clocks of the processes.
#[derive(Debug, Default)]
pub struct Walls {
    /// The lowest and highest setting that the wall clock of each process has had.
    settings: BTreeMap<ProcessId, (Time, Time)>,
    /// The length of each jump, oldest first. It moves the monotonic clock, too.
    jumps: Vec<(ProcessId, Time)>,
}

impl Watch {
    /// Notes what the wall clock of a process would show at the world's time zero.
    pub(super) fn note_wall(&mut self, process: ProcessId, wall: Time) {
        let (low, high) = self.walls.settings.entry(process).or_insert((wall, wall));
        (*low, *high) = (wall.min(*low), wall.max(*high));
    }

    /// Notes that both clocks of a process jump ahead.
    pub(super) fn note_clock_jump(&mut self, process: ProcessId, by: Time, now: Time) {
        self.trace(|| format!("the clocks of {process:?} jump by {by:?}"));
        self.walls.jumps.push((process, by));
        self.contacts.note_jump(process, by, now);
    }

    /// How many jumps there have been.
    pub(super) fn jump_count(&self) -> usize {
        self.walls.jumps.len()
    }
}

impl Data {
    /// Notes by how much this node may overestimate its downtime, as it merges its disk.
    pub(super) fn note_downtime(&self, now: Time, watch: &mut Watch) {
        let Some(disk) = &self.disk else {
            return;
        };
        let Some((writer, witnesses)) = disk.last_writer() else {
            return;
        };
        let walls = &watch.walls.settings;
        let (stored, own) = (walls[writer].0, walls[&self.process].1);
        let live = self.core.mesh().live().iter();
        let met = Vec::from_iter(live.filter(|it| self.links.works(**it, now)));
        let process = |it: &Instance| watch.process_of(*it);
        let others = met
            .iter()
            .filter_map(|it| process(it))
            .map(|it| walls[&it].1);
        let host = |it: &Instance| process(it).map(|it| watch.contacts.host_of(it));
        let is_known = |one: &&Instance| witnesses.iter().any(|it| host(it) == host(one));
        let believed = match others.max() {
            // A node whose clock is behind its disk keeps quiet about it.
            Some(others) if others >= CORRECT && met.iter().all(is_known) => own.min(others),
            // Another mesh has run for longer, which counts as far as any wall clock supports it.
            others => own.max(others.unwrap_or(own)),
        };
        // The node adopts the time that its members have counted, including their jumps.
        let members = Vec::from_iter(met.iter().copied().chain(witnesses).filter_map(process));
        let jumps = watch.walls.jumps.iter().skip(disk.stored_jumps());
        let jumps = jumps.filter(|it| !met.is_empty() && members.contains(&it.0));
        let mut gain: Time = jumps.map(|it| it.1).sum();
        if !met.iter().any(|it| witnesses.contains(it)) {
            gain += believed.saturating_sub(stored);
        }
        if own != stored {
            watch.counts.note(Strain::ClockChanged);
        }
        if !gain.is_zero() {
            watch.trace(|| format!("{:?} may gain {gain:?}", self.process));
            let at = watch.health.observed_at();
            watch.contacts.note_jump(self.process, gain, at);
        }
    }
}

impl World {
    pub(super) fn inject_wrong_clock(&mut self) -> Option<()> {
        let id = self.some_process()?;
        let (host, most) = (self.processes[&id].host, self.dice.pick(&ERRORS)?);
        let error = Time::from_secs(self.dice.between(most / 2, most));
        let wall = self.dice.pick(&[CORRECT + error, CORRECT - error])?;
        if self.processes.len() > 1 && self.dice.chance(0.4) {
            // It returns while its delayed tasks still wait.
            self.kill(id);
            let time = self.dice.time(Time::ZERO, Time::from_secs(3));
            self.schedule(time, Undo::Restart(host, false));
        }
        self.set_clock(host, wall);
        if self.dice.chance(0.5) {
            let time = self.dice.time(Time::ZERO, Time::from_secs(30));
            self.schedule(time, Undo::CorrectClock(host));
        }
        Some(())
    }

    /// Sets the wall clock of a host, by what it would show at the world's time zero.
    pub fn set_clock(&mut self, host: HostId, wall: Time) {
        let error = wall.as_secs_f64() - CORRECT.as_secs_f64();
        self.watch
            .trace(|| format!("the clock of {host:?} is off by {error} s"));
        let before = self.plan.site.wall(host);
        self.plan.site.walls.insert(host, wall);
        let Some(process) = self.processes.values_mut().find(|it| it.host == host) else {
            return;
        };
        process.set_wall(wall);
        if self.plan.planted == Some(Planted::WallDelays) {
            process.jump(wall.saturating_sub(before).min(Time::from_secs(5)));
        }
        self.watch.note_wall(process.id, wall);
        if is_new(process, self.now) {
            (self.watch.writes).note_clock(process.id, process.wall(), self.now);
        }
    }
}

/// Whether its stamps may still follow its wall clock: until a second after it has joined.
fn is_new(process: &Process, now: Time) -> bool {
    let joined_at = process.data.as_ref().and_then(|it| it.joined_at);
    joined_at.is_none_or(|at| process.clock(now) < at + Time::from_secs(2))
}
