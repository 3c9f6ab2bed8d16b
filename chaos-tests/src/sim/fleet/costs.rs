//! Measures what an idle node sends, and what it receives when the members change.

use std::collections::BTreeMap;

use anyhow::Result;

use super::{settle, start_all, world};
use crate::sim::Time;
use crate::sim::network::HostId;
use crate::sim::process::{Process, ProcessId};
use crate::sim::world::World;

/// By then, gossip has opened as many connections as it keeps.
const WARM_UP: Time = Time::from_secs(40);

/// A multiple of the time between two pings of a resting link, and longer than any change takes.
const WINDOW: Time = Time::from_secs(20);

/// The mean costs of a node.
#[derive(Clone, Copy, Debug)]
pub struct Costs {
    /// The IP bytes that an idle node sends in a second.
    pub idle_bytes: f64,
    /// The link messages and gossip packets that a node receives because another one joins.
    pub join: f64,
    /// The same for a drain.
    pub drain: f64,
    /// The same for a host that loses its power.
    pub death: f64,
}

impl Costs {
    /// Whether no change costs more than 2.2 times as much as in a mesh of `half` the size.
    pub fn is_about_twice(self, half: Self) -> bool {
        let ratios = [
            self.join / half.join,
            self.drain / half.drain,
            self.death / half.death,
        ];
        ratios.iter().all(|it| *it <= 2.2)
    }

    /// Simulates a mesh without clients.
    ///
    /// # Errors
    /// If the nodes do not agree on the members in time.
    pub fn measure(seed: u64, members: usize) -> Result<Self> {
        let world = &mut world(seed, members);
        world.has_programs = false;
        start_all(world);
        settle(world, members)?;
        world.run(WARM_UP);

        let before = world.net.traffic.ip_bytes();
        let idle = messages(world, |_| {});
        let bytes = (world.net.traffic.ip_bytes() - before) as f64;

        let host = HostId(members as u16);
        let join = messages(world, |it| _ = it.start(host, false));
        settle(world, members + 1)?;
        let drain = messages(world, |it| _ = it.drain(newest(it)));
        settle(world, members)?;
        let death = messages(world, |it| it.lose_host(newest(it)));
        settle(world, members - 1)?;

        Ok(Self {
            idle_bytes: bytes / WINDOW.as_secs_f64() / members as f64,
            join: join - idle,
            drain: drain - idle,
            death: death - idle,
        })
    }
}

fn newest(world: &World) -> ProcessId {
    *world.ids().last().expect("the mesh has nodes")
}

/// The mean number of messages that the nodes receive in a window, which `action` begins.
fn messages(world: &mut World, action: impl FnOnce(&mut World)) -> f64 {
    let before = BTreeMap::from_iter(world.processes.values().map(|it| (it.id, received(it))));
    action(world);
    world.run(WINDOW);

    let added = |it: &Process| Some(received(it) - before.get(&it.id)?);
    let counts = Vec::from_iter(world.processes.values().filter_map(added));
    counts.iter().sum::<u64>() as f64 / counts.len() as f64
}

fn received(process: &Process) -> u64 {
    let packets: u64 = process.gossiper.machine.stats().received.iter().sum();
    let messages = process.data.as_ref().map(|it| it.links.received_messages);
    packets + messages.unwrap_or_default()
}
