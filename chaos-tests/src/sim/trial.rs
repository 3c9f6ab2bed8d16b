//! Checks that one bad node or link harms nobody else.
//!
//! Among overlapping faults, hardly any node is certain to be healthy. So each seed also has a
//! trial: a new mesh with a single fault. The mesh must detect it within [`Defect::bound`]. From
//! then on, each operation among the other nodes must succeed in its usual time.

mod defect;
mod probes;

use zmesh_gossip::{Member, Standby};

pub use self::defect::Defect;
use self::probes::Probes;
pub use self::probes::{GROUP, Operation};
use super::Time;
use super::dice::Dice;
use super::disk::{Disk, DiskPlan};
use super::faults::Undo;
use super::network::HostId;
use super::plan::Plan;
use super::process::ProcessId;
use super::site::Site;
use super::swarm::Outcome;
use super::tables::Tables;
use super::watch::Planted;
use super::world::World;
use crate::oracle::Kind;

/// The hosts with lower numbers are seeds.
const SEEDS: usize = 2;

/// The hosts with lower numbers have a weight, so that a bad node can yield to two others.
const WEIGHTED: usize = 3;

/// A fault lasts for up to this long after its detection, so that some outlast a session.
const LONGEST: Time = Time::from_secs(28);

/// Within this time, each node has got something to store.
const FIRST_WRITE: Time = Time::from_secs(5);

/// The mesh for the trial of a run. It has the network, the disks and the zones of that run.
fn plan_of(run: &Plan, defect: Defect) -> Plan {
    let dice = &mut Dice::new(run.seed ^ 0x0071_21a1);
    let least = if defect == Defect::LostRelay { 4 } else { 3 };
    let most = if run.is_large() { run.nodes } else { 10 };
    let mut plan = Plan::calm(run.seed, run.nodes.clamp(least, most));
    (plan.latency, plan.window, plan.seeds) = (run.latency, run.window, SEEDS);
    (plan.connection_budget, plan.node_budget) = (1 << 22, 1 << 24);
    (plan.is_traced, plan.traces_links) = (run.is_traced, run.traces_links);
    plan.planted = run.planted;
    plan.site = Site {
        zones: run.site.zones,
        weightless: (WEIGHTED as u16..plan.hosts as u16).map(HostId).collect(),
        ..Site::default()
    };
    plan.site.weightless.retain(|_| dice.chance(0.2));
    if matches!(defect, Defect::FailingDisk | Defect::FullDisk) || !run.disks.hosts.is_empty() {
        plan.disks = DiskPlan::everywhere(plan.hosts);
    }
    plan
}

/// Executes the trial of a run, if it has one.
pub fn run(run: Plan, tables: &mut Tables) -> Outcome {
    let Some(defect) = run.trial else {
        return Outcome::default();
    };
    let mut world = World::new(plan_of(&run, defect), std::mem::take(tables));
    world.has_programs = false;
    world.watch.trace(|| format!("trial: {defect:?}"));
    if world.start_mesh() {
        Trial::new(&mut world, defect).run();
    }
    for (_, text) in &mut world.watch.verdict.violations {
        text.insert_str(0, &format!("in the trial of {defect:?}: "));
    }
    world.outcome(Time::ZERO, tables)
}

struct Trial<'a> {
    world: &'a mut World,
    defect: Defect,
    /// The host of the bad node, one end of the bad link, or the only bridge.
    host: HostId,
    /// The nodes whose operations are judged.
    healthy: Vec<ProcessId>,
    probes: Probes,
}

impl<'a> Trial<'a> {
    fn new(world: &'a mut World, defect: Defect) -> Self {
        let nodes = world.plan.nodes;
        let host = HostId(match defect {
            Defect::JoinsClosed(_) => nodes,
            Defect::NewAddress => SEEDS + world.dice.below(nodes - SEEDS),
            // A new node must reach a seed.
            Defect::OnlyBridge => world.dice.below(SEEDS),
            // A node with weight 0 writes nothing.
            Defect::FailingDisk | Defect::FullDisk => world.dice.below(WEIGHTED),
            _ => world.dice.below(nodes),
        } as u16);
        let bad = world.process_at(host).filter(|_| defect.has_bad_node());
        let mut healthy = world.ids();
        healthy.retain(|it| Some(*it) != bad);
        // The clients of a node that keeps returning would take part in the operations.
        let bystander = bad.filter(|_| !matches!(defect, Defect::Flaps(_)));
        let mut probed = healthy.clone();
        probed.retain(|it| world.has_clients(*it) || world.processes[it].host == host);
        let probes = Probes::connect(world, &probed, bystander);
        Self {
            world,
            defect,
            host,
            healthy,
            probes,
        }
    }

    fn run(&mut self) -> Option<()> {
        self.pass(Time::from_secs(3), &Operation::ALL);
        // Operations before the fault only show that the usual time is right.
        self.world.watch.counts.judged.clear();
        let held = self.world.dice.time(Time::from_secs(5), LONGEST);
        if let Defect::Flaps(_) = self.defect {
            return self.flap();
        }
        if self.defect == Defect::LostRelay {
            self.relay_through_host();
        }
        let length = self.bound() + held;
        let end = self.world.now + length;
        self.inject(length)?;
        self.await_write();
        if self.world.plan.planted != Some(Planted::IgnoredFault) {
            self.detect(&[])?;
        }
        let before_join = self.world.dice.time(Time::ZERO, held / 2);
        self.pass(before_join, &Operation::ALL);
        self.probes.join(self.world);
        self.pass(end.saturating_sub(self.world.now), &Operation::ALL);
        // The direct link must return unnoticed. A node that returns takes part again.
        if !self.defect.has_bad_node() {
            self.pass(Time::from_secs(15), &Operation::ALL);
        }
        Some(())
    }

    fn inject(&mut self, length: Time) -> Option<()> {
        let (world, host) = (&mut *self.world, self.host);
        let (id, nodes) = (world.process_at(host), world.plan.nodes);
        let other = HostId((host.0 + 1 + world.dice.below(nodes - 1) as u16) % nodes as u16);
        let defect = self.defect;
        world.watch.trace(|| format!("{defect:?} at {host:?}"));
        match defect {
            _ if world.plan.planted == Some(Planted::UnnoticedFault) => {}
            Defect::Away(how) | Defect::Flaps(how) => world.take_away(host, how, length),
            Defect::LostHost => world.lose_host(id?),
            Defect::LostRelay => world.kill(id?),
            Defect::Closed(how) | Defect::JoinsClosed(how) => {
                (world.net).close_port(host, how, world.now, &mut world.agenda);
                world.schedule(length, Undo::OpenPort(host));
                id.unwrap_or_else(|| world.start(host, false));
            }
            Defect::FailingDisk => world.stall_disk(id?, length + FIRST_WRITE)?,
            Defect::FullDisk => world.limit_disk(host, Some(isize::MIN)),
            Defect::CutPair => world.cut_for(vec![(host, other), (other, host)], length),
            Defect::CutOneWay => world.cut_for(vec![(host, other)], length),
            Defect::OnlyBridge => world.cut_for(world.paths_without(host), length),
            Defect::NewAddress => world.net.change_address(host),
        }
        world.enter_script();
        Some(())
    }

    /// A bad disk harms nobody, and cannot be noticed, until its node has something to store.
    fn await_write(&mut self) {
        if !matches!(self.defect, Defect::FailingDisk | Defect::FullDisk) {
            return;
        }
        self.probes.judge_only(&[]);
        self.probes.write_to(self.world, self.host);
        self.world.run_until(FIRST_WRITE, |world| {
            self.probes.run(world);
            let mut nodes = world.processes.values().flat_map(|it| &it.data);
            nodes.any(|it| it.disk.as_ref().is_some_and(Disk::is_stuck))
        });
    }

    /// Cuts two healthy nodes apart. Until the bad node relays their links, no other one can.
    fn relay_through_host(&mut self) {
        let hosts = Vec::from_iter(self.healthy.iter().map(|it| self.world.processes[it].host));
        for other in &hosts[1..] {
            let seconds = if *other == hosts[1] { 3600 } else { 8 };
            let paths = vec![(hosts[0], *other), (*other, hosts[0])];
            self.world.cut_for(paths, Time::from_secs(seconds));
        }
        self.world.enter_script();
        self.pass(Time::from_secs(25), &[]);
    }

    /// After its second return, a node owns nothing. So its next absence delays only those
    /// operations that ask all members, and only until it is detected.
    fn flap(&mut self) -> Option<()> {
        for round in 0..4 {
            let unharmed: &[_] = if round < 2 {
                &[]
            } else {
                &Operation::OF_OWNERS
            };
            let length = self.bound() + Time::from_secs(2);
            let end = self.world.now + length;
            self.inject(length)?;
            self.detect(unharmed)?;
            self.pass(end.saturating_sub(self.world.now), &Operation::ALL);
            self.pass(Time::from_secs(8), unharmed);
        }
        Some(())
    }

    fn bound(&self) -> Time {
        self.defect.bound() + self.world.plan.longest_trip() * 12
    }

    /// Waits until the fault is detected, and judges only these operations meanwhile.
    fn detect(&mut self, judged: &'static [Operation]) -> Option<()> {
        let (since, bound) = (self.world.now, self.bound());
        if !self.defect.has_bad_node() || self.defect == Defect::LostRelay {
            // No record shows the state of a link. Only the operations do.
            self.pass(bound, judged);
            return Some(());
        }
        while let Some(id) = self.healthy.iter().find(|it| !self.knows(**it)) {
            if self.world.now >= since + bound {
                let text = format!("{id:?} has not noticed it after {bound:.1?}");
                self.world.watch.report(Kind::Undetected, text);
                return None;
            }
            self.pass(Time::from_millis(50), judged);
        }
        let time = self.world.now - since;
        self.world.watch.trace(|| format!("detected in {time:.2?}"));
        Some(())
    }

    /// Whether a node has the bad one as dead, or as withdrawn because of a failure.
    fn knows(&self, id: ProcessId) -> bool {
        let is_out = |it: &Member| !it.is_live() || it.standby().is_some_and(Standby::is_failure);
        let data = self
            .world
            .processes
            .get(&id)
            .and_then(|it| it.data.as_ref());
        let mut members = data.into_iter().flat_map(|it| &it.view.membership.members);
        let name = format!("n{}", self.host.0);
        members.any(|it| it.member.name == name && is_out(&it.member))
    }

    /// Lets the clients work for this time.
    fn pass(&mut self, time: Time, judged: &'static [Operation]) {
        self.probes.judge_only(judged);
        self.world.run_until(time, |world| {
            self.probes.run(world);
            false
        });
    }
}
