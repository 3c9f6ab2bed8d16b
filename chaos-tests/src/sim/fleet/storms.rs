//! Events that hit many nodes at once, while clients store tasks and values.

use std::collections::BTreeMap;
use std::fmt;

use super::{settle, start_all, world};
use crate::oracle::{Effect, Kind};
use crate::sim::Time;
use crate::sim::process::ProcessId;
use crate::sim::swarm::{CONVERGENCE, Outcome};
use crate::sim::tables::Tables;
use crate::sim::world::World;

/// How long all nodes are slow, and the longest time for which each then handles no input. That is
/// more than links wait for a ping.
const SLOW_FOR: Time = Time::from_secs(60);
const SLOWNESS: Time = Time::from_secs(2);

/// An event that hits many nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storm {
    /// All hosts lose their power, and all nodes start at the same moment.
    AllStart,
    /// A third of the nodes drain at the same moment, and each starts again when it has ended.
    ThirdRestarts,
    /// All nodes are overloaded for a minute.
    AllSlow,
}

/// How a mesh has come through a storm.
#[derive(Clone, Copy, Debug)]
pub struct Recovery {
    /// The time until all nodes were ready, linked and of one view. For slow nodes, it counts from
    /// the end of their minute.
    pub time: Time,
    /// The most connections that one node has begun in one second of the storm.
    pub dials: u64,
}

impl Storm {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::AllStart, Self::ThirdRestarts, Self::AllSlow];

    /// Lets this storm hit a mesh, and judges what its clients have seen.
    pub fn hit(self, seed: u64, members: usize) -> (Outcome, Option<Recovery>) {
        let mut recovery = None;
        let outcome = run(seed, members, &[self], |_, it| recovery = Some(it));
        (outcome, recovery)
    }
}

impl fmt::Display for Storm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AllStart => "all start at once",
            Self::ThirdRestarts => "a third restart at once",
            Self::AllSlow => "all are slow for a minute",
        })
    }
}

/// Lets the storms hit one mesh in turn, and reports each recovery.
pub(super) fn run(
    seed: u64,
    members: usize,
    storms: &[Storm],
    mut report: impl FnMut(Storm, Recovery),
) -> Outcome {
    let mut world = world(seed, members);
    world.has_programs = false;
    start_all(&mut world);
    match settle(&mut world, members) {
        Ok(()) => {
            world.has_programs = true;
            world.end_round();
            world.open_all_programs();
            world.run(Time::from_secs(5));
            let weather = |storm: &Storm| weather(&mut world, *storm).map(|it| report(*storm, it));
            if storms.iter().map(weather).all(|it| it.is_some()) {
                world.finish();
            }
        }
        Err(error) => world.watch.report(Kind::NotConverged, error.to_string()),
    }
    world.outcome(Time::ZERO, &mut Tables::default())
}

fn weather(world: &mut World, storm: Storm) -> Option<Recovery> {
    let mut dials = Dials::of(world);
    let mut began = world.now;
    world.round.end = began + SLOW_FOR;
    match storm {
        Storm::AllStart => {
            world.ids().into_iter().for_each(|it| world.lose_host(it));
            start_all(world);
        }
        Storm::ThirdRestarts => restart_third(world, &mut dials),
        Storm::AllSlow => {
            for id in world.ids() {
                world.processes.get_mut(&id)?.slowness = SLOWNESS;
                world.record_apart(Effect::Pause, &[id]);
            }
            dials.run(world, SLOW_FOR, |_| false);
            world.end_trouble();
            began = world.now;
        }
    }

    dials.run(world, CONVERGENCE, |it| it.mend().is_none());
    let lasted = world.now - began;
    let time = lasted + world.repair()?;
    if time > CONVERGENCE {
        let text = format!("{storm}: one view only after {time:.1?}");
        world.watch.report(Kind::NotConverged, text);
    }
    let dials = dials.most;
    Some(Recovery { time, dials })
}

fn restart_third(world: &mut World, dials: &mut Dials) {
    let third = world.ids().into_iter().step_by(3);
    let mut draining = Vec::from_iter(third.map(|id| (id, world.processes[&id].host)));
    for (id, _) in &draining {
        world.drain(*id);
    }
    dials.run(world, CONVERGENCE, |world| {
        let ended = draining.extract_if(.., |(id, _)| !world.processes.contains_key(id));
        for (_, host) in Vec::from_iter(ended) {
            world.restart(host, false);
        }
        draining.is_empty()
    });
}

/// Finds the most connections that a node begins in a second.
struct Dials {
    totals: BTreeMap<ProcessId, u64>,
    most: u64,
}

impl Dials {
    fn of(world: &World) -> Self {
        let all = world.processes.values();
        let totals = all.filter_map(|it| Some((it.id, it.data.as_ref()?.links.dials)));
        Self {
            totals: totals.collect(),
            most: 0,
        }
    }

    fn run(&mut self, world: &mut World, limit: Time, mut done: impl FnMut(&mut World) -> bool) {
        for _ in 0..limit.as_secs() {
            let is_done = world.run_until(Time::from_secs(1), &mut done);
            let before = std::mem::replace(&mut self.totals, Self::of(world).totals);
            for (id, total) in &self.totals {
                self.most = self.most.max(total - before.get(id).unwrap_or(&0));
            }
            if is_done {
                return;
            }
        }
    }
}
