//! One simulated process: its clock, its two threads, and how faults delay it.

use std::sync::Arc;

use zmesh_core::life::Life;
use zmesh_core::mesh::Coverage;
use zmesh_core::mesh::Instance;
use zmesh_core::wire::{Hello, OLDEST, PROTOCOL};
use zmesh_gossip::{Config, Gossip, Me, NodeId};
use zmesh_node::auth::Guard;

use super::Time;
use super::clocks::CORRECT;
use super::data::Data;
use super::gossiper::Gossiper;
use super::network::{HostId, Service};
use super::outside::Outside;
use super::plan::Plan;

/// The cluster of every simulated node.
pub const CLUSTER: &str = "sim";

/// Wall clock at the beginning, in milliseconds since 1970.
pub const EPOCH: u64 = 1_700_000_000_000;

/// The id of a process, unique in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProcessId(pub u32);

/// The parameters of a new process.
#[derive(Clone, Debug)]
pub struct Start {
    /// Its id.
    pub id: ProcessId,
    /// The node's name.
    pub name: String,
    /// Its host.
    pub host: HostId,
    /// The wall clock, in milliseconds since 1970.
    pub epoch: u64,
    /// A random number that identifies this process.
    pub nonce: u64,
    /// Seed of the membership's random decisions.
    pub seed: u64,
    /// Gossip addresses of the seeds.
    pub seeds: Vec<String>,
    /// Settings of the membership.
    pub config: Config,
    /// Security settings.
    pub guard: Arc<Guard>,
    /// Parameters of the core. Without them, the process has no data thread.
    pub plan: Option<Plan>,
}

/// A simulated process.
pub struct Process {
    /// Its id.
    pub id: ProcessId,
    /// The node's name.
    pub name: String,
    /// The id of the node.
    pub node: NodeId,
    /// Its host.
    pub host: HostId,
    /// The gossip thread.
    pub gossiper: Gossiper,
    /// The data thread.
    pub data: Option<Data>,
    born: Time,
    /// How far its clock is ahead of the world's time.
    ahead: Time,
    /// The end of its current pause.
    pub frozen_until: Time,
    /// Security settings that it has not loaded yet.
    pub new_guard: Option<Arc<Guard>>,
    /// Whether its clients connect as soon as the node is ready.
    pub programs_wait: bool,
    /// A process that drains as soon as this one is ready.
    pub replaces: Option<ProcessId>,
    /// Maximum delay of each run, if the process is slow.
    pub slowness: Time,
    busy_until: Time,
    /// The time of the one event that stands for all those during a pause.
    pub resumes_at: Time,
    /// The time of its next event in the agenda. The agenda may contain later events of this
    /// process, which have no effect.
    wake_at: Time,
}

/// How a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ended {
    /// It was killed, or its host was lost.
    Crashed,
    /// It left gracefully.
    Departed,
}

/// The result of a run of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It continues.
    Lives,
    /// It has left gracefully.
    Departed,
    /// It has stopped: an older process has its name, or its drain timed out.
    Failed,
}

impl Process {
    /// A new process.
    ///
    /// # Panics
    /// If the name or an address is invalid.
    pub fn new(start: Start, outside: &mut Outside<'_>) -> Self {
        let Start { id, name, host, .. } = start.clone();
        let site = start.plan.as_ref().map(|plan| &plan.site);
        let wall = site.map_or(CORRECT, |site| site.wall(host));
        let zone = site.map(|site| site.zone_name(host));
        let is_older = site.is_some_and(|site| site.older.contains(&host));
        let version = if is_older { OLDEST } else { PROTOCOL };
        let me = Me {
            cluster: CLUSTER.into(),
            name: name.clone(),
            epoch: start.epoch,
            nonce: start.nonce,
            client: "10.9.9.9:5555".into(),
            gossip: outside.net.address(host, Service::Gossip),
            link: outside.net.address(host, Service::Link),
            zone: zone.unwrap_or_default(),
            weight: 1,
            versions: (OLDEST, version),
        };
        let now = Time::ZERO;
        let machine = Gossip::new(start.config, me, start.seeds, start.seed, now);
        let machine = machine.expect("simulated nodes have valid names and addresses");
        let node = machine.id();
        outside.net.listen(host, Service::Gossip, id);
        let data = start.plan.map(|plan| {
            outside.net.listen(host, Service::Link, id);
            outside.net.listen(host, Service::Client, id);
            outside.net.listen(host, Service::Library, id);
            let instance = Instance(start.nonce);
            let mut hello = Hello::new(CLUSTER.into(), name.clone(), node.0, instance);
            hello.protocol = version;
            let wall = wall + outside.now;
            let mut data = Data::new((id, host), hello, Arc::clone(&start.guard), &plan, wall);
            data.links.knows_rest = !is_older;
            data.life = Life::new(plan.site.weightless.contains(&host));
            data
        });
        let mut gossiper = Gossiper::new(machine, id, host, start.guard, now);
        gossiper.publishes = data.is_some();
        Self {
            id,
            name,
            node,
            host,
            gossiper,
            data,
            born: outside.now,
            ahead: Time::ZERO,
            frozen_until: Time::ZERO,
            programs_wait: false,
            replaces: None,
            new_guard: None,
            slowness: Time::ZERO,
            busy_until: Time::ZERO,
            resumes_at: Time::ZERO,
            wake_at: Time::MAX,
        }
    }

    /// The time that its own clock shows.
    pub fn clock(&self, now: Time) -> Time {
        now.saturating_sub(self.born) + self.ahead
    }

    /// Whether its node waits for values that only lost hosts can have.
    pub fn awaits_lost_hosts(&self) -> bool {
        self.data.as_ref().is_some_and(|data| {
            let (mesh, router) = (data.core.mesh(), data.core.router());
            mesh.coverage() != Coverage::Complete || mesh.is_split() && router.awaits_values()
        })
    }

    /// Sets its wall clock, by what that would show at the world's time zero.
    pub fn set_wall(&mut self, wall: Time) {
        if let Some(data) = &mut self.data {
            data.started_at = wall + self.born;
        }
    }

    /// Moves its clocks forward.
    pub fn jump(&mut self, by: Time) {
        self.ahead += by;
    }

    /// Pauses the process until this time.
    pub fn freeze(&mut self, until: Time) {
        self.frozen_until = self.frozen_until.max(until);
    }

    /// The earliest time at which it can run.
    pub fn may_run_at(&self) -> Time {
        self.frozen_until.max(self.busy_until)
    }

    /// Handles the input that has arrived and everything that is due.
    pub fn run(&mut self, outside: &mut Outside<'_>) -> Fate {
        let now = self.clock(outside.now);
        if outside.now >= self.wake_at {
            self.wake_at = Time::MAX;
        }
        if let Some(guard) = self.new_guard.take() {
            if let Some(data) = &mut self.data {
                let guard = Arc::clone(&guard);
                data.links.set_guard(guard, &mut data.core, now, outside);
            }
            self.gossiper.guard = guard;
        }
        for (end, service) in outside.net.take_accepted(self.id) {
            match (service, &mut self.data) {
                (Service::Gossip, _) => self.gossiper.accepted(end),
                (Service::Link, Some(data)) => data.links.accept(end, now),
                (Service::Client, Some(data)) => data.accept_uplink(end, now, outside),
                (Service::Library, Some(data)) => data.sessions.accept(end, outside.now),
                (_, None) => outside.close(end),
            }
        }
        for end in outside.net.take_ready(self.id) {
            let known = self.gossiper.ready(end, now, outside);
            if let Some(data) = self.data.as_mut().filter(|_| !known) {
                data.ready(end, now, outside);
            }
        }
        self.gossiper.run(now, outside);
        if let Some(data) = &mut self.data {
            data.run(now, &mut self.gossiper, outside);
            self.gossiper.run(now, outside);
        } else if self.membership_only(now) {
            self.gossiper.run(now, outside);
        }
        if self.slowness > Time::ZERO {
            self.busy_until = outside.now + outside.dice.time(Time::ZERO, self.slowness);
        }
        let gave_up = self.data.as_ref().is_some_and(Data::gave_up);
        match (self.gossiper.conflict, self.gossiper.departed) {
            (true, _) => Fate::Failed,
            (false, true) if gave_up => Fate::Failed,
            (false, true) => Fate::Departed,
            (false, false) => Fate::Lives,
        }
    }

    /// The time of its next run, unless the agenda already contains it.
    pub fn next_wake(&mut self) -> Option<Time> {
        let data = self.data.as_ref().map_or(Time::MAX, Data::deadline);
        let due = self.gossiper.deadline().min(data);
        if due == Time::MAX {
            return None;
        }
        let due = (self.born + due.saturating_sub(self.ahead)).max(self.may_run_at());
        (due < self.wake_at).then(|| {
            self.wake_at = due;
            due
        })
    }

    /// Sets a process without a data thread ready as soon as it has joined.
    fn membership_only(&mut self, now: Time) -> bool {
        if self.gossiper.joined && !self.gossiper.machine.me().ready {
            self.gossiper.machine.set_ready(now);
            return true;
        }
        false
    }
}
