//! Wall clocks that are set to a wrong time, and back.
//!
//! That must not move a delay. Only a node that restarts and meets nobody who has kept running
//! needs wall clocks, to tell how long it was down.

use super::Time;
use super::faults::Undo;
use super::network::HostId;
use super::process::EPOCH;
use super::world::World;
use crate::oracle::Effect;

/// What a correct wall clock shows at the world's time zero.
pub const CORRECT: Time = Time::from_millis(EPOCH);

/// The largest errors in seconds: less than a delay, more than the memory of an id, a day, and back
/// to 1970.
const ERRORS: [u64; 4] = [5, 600, 86_400, EPOCH / 1000];

impl World {
    pub(super) fn inject_wrong_clock(&mut self) -> Option<()> {
        let id = self.some_process()?;
        let (host, most) = (self.processes[&id].host, self.dice.pick(&ERRORS)?);
        let error = Time::from_secs(self.dice.between(most / 2, most));
        let wall = self.dice.pick(&[CORRECT + error, CORRECT - error])?;
        if self.may_crash(id) && self.dice.chance(0.4) {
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
        self.plan.site.walls.insert(host, wall);
        if let Some(process) = self.processes.values_mut().find(|it| it.host == host) {
            process.set_wall(wall);
        }
        // A node compares its wall clock with others while it joins.
        if self.watch.history.had(&[Effect::Join], self.now, self.now) {
            self.watch.fault(Effect::Clock, &[], false);
        }
    }
}
