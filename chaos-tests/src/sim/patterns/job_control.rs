//! Outages of the workers' database, operators who pause queues, and the rules for both and for
//! time limits.

use bytes::Bytes;
use zmesh_core::queues::Operation;
use zmesh_core::settings::JobRule;

use super::tasks::{QUEUES, TaskPlan};
use super::{Node, Program, Socket};
use crate::sim::Time;
use crate::sim::dice::Dice;
use crate::sim::process::ProcessId;
use crate::sim::world::World;

/// The database is away in the second half of each such period.
const OUTAGE_PERIOD: Time = Time::from_secs(30);

/// How often an operator looks at the queues, and the chance that it pauses or resumes one then.
const LOOK_EVERY: Time = Time::from_millis(500);
const SWITCHES: f64 = 0.05;

/// What happens to the jobs of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Control {
    /// At times, workers fail all tasks, and ask to delay some.
    Outages,
    /// Operators pause and resume queues.
    Pauses,
    /// Some jobs hang, and report progress until their time is up. Failed tasks are delayed.
    TimeLimits,
}

impl TaskPlan {
    /// Chooses what happens to jobs.
    pub fn draw_control(&mut self, dice: &mut Dice) {
        let all = [Control::Outages, Control::Pauses, Control::TimeLimits];
        self.control = dice.pick(&all).filter(|_| dice.chance(0.6));
    }

    /// Lets nothing happen to jobs that needs a rule of its own: a time limit, or short retries.
    pub fn keep_default_rule(&mut self) {
        self.control.take_if(|it| *it != Control::Pauses);
    }

    pub(super) fn has(&self, control: Control) -> bool {
        self.has_jobs && self.control == Some(control)
    }

    pub(super) fn job_rule(&self) -> JobRule {
        let has_limits = self.has(Control::TimeLimits);
        JobRule {
            outage: self
                .has(Control::Outages)
                .then_some(Time::from_secs(24 * 3600)),
            time_limit: has_limits.then_some(2 * self.time),
            max_retry_delay: has_limits.then_some(Time::from_secs(2)),
            ..JobRule::default()
        }
    }
}

/// Fails a task if the database is away. Returns whether it is.
pub(super) fn fail_in_outage(node: &mut Node<'_, '_>, id: &[u8], tag: u32) -> bool {
    let period = OUTAGE_PERIOD.as_secs();
    if node.outside.now.as_secs() % period < period / 2 {
        return false;
    }
    match tag.is_multiple_of(4) {
        true => node.send(&[b"$zmesh.retry", id, b"1500", b"no database"]),
        false => node.send(&[b"$zmesh.failed", id, b"no database"]),
    }
    true
}

/// Pauses and resumes the queues of its node. In the end, it only resumes them.
#[derive(Default)]
struct Pauser {
    look_at: Time,
    /// For each queue, the change of a pause that is not confirmed yet, and its time.
    unconfirmed: [Option<(u64, Time)>; QUEUES.len()],
    quiet: bool,
}

impl Pauser {
    fn look(&mut self, queue: usize, node: &mut Node<'_, '_>) {
        let name = Bytes::from_static(QUEUES[queue].as_bytes());
        let change = self.unconfirmed[queue].take();
        let Some(stats) = node.core.queues().queue(&name) else {
            return;
        };
        let (wall, watch) = (node.outside.now, &mut node.outside.watch);
        if let Some((_, at)) = change.filter(|it| node.core.queues().is_replicated(&name, it.0)) {
            watch.paused(QUEUES[queue], at);
        }
        let switches = node.outside.dice.chance(SWITCHES);
        if stats.is_paused && (switches || self.quiet) {
            watch.resumes(QUEUES[queue]);
            node.core.operate(&name, Operation::Resume(wall), node.now);
        } else if switches && !self.quiet {
            let operated = node.core.operate(&name, Operation::Pause(wall), node.now);
            if operated.exists && !operated.is_partial {
                self.unconfirmed[queue] = Some((operated.change, wall));
            }
        }
    }
}

impl Program for Pauser {
    fn socket(&self) -> Socket {
        Socket::Dealer
    }

    fn begin(&mut self, node: &mut Node<'_, '_>) {
        (self.look_at, self.unconfirmed) = (node.now, Default::default());
    }

    fn deadline(&self) -> Option<Time> {
        Some(self.look_at)
    }

    fn wake(&mut self, _: Time) {}

    fn run(&mut self, node: &mut Node<'_, '_>) {
        if self.look_at <= node.now {
            self.look_at = node.now + LOOK_EVERY;
            (0..QUEUES.len()).for_each(|queue| self.look(queue, node));
        }
    }

    fn wind_down(&mut self, _: Time) {
        self.quiet = true;
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}

    fn outlives_connection(&self) -> bool {
        true
    }
}

impl World {
    /// Connects such an operator to a node, if the run has pauses.
    pub(in crate::sim) fn open_pauser(&mut self, at: ProcessId) {
        if self.plan.tasks.has(Control::Pauses) {
            self.open_program(at, Box::new(Pauser::default()));
        }
    }
}
