//! The parameters of a run with edges.

use std::ops::Range;

use zmesh_core::core::{Core, EdgeSettings};
use zmesh_core::names::Prefixes;

use crate::oracle::HUB;
use crate::sim::Time;
use crate::sim::clients::FRAMES;
use crate::sim::clocks::CORRECT;
use crate::sim::dice::Dice;
use crate::sim::disk::DiskPlan;
use crate::sim::network::HostId;
use crate::sim::plan::{Fault, Plan};

/// The setting `local` of all edges.
pub(super) const LOCAL: [&str; 2] = ["local.", "v.local."];

/// The kinds of faults. The first five hit an uplink, and the others the nodes of one mesh.
pub const FAULTS: [Fault; 13] = [
    Fault::Reset,
    Fault::Split,
    Fault::CutOneWay,
    Fault::FarAway,
    Fault::Lossy,
    Fault::Kill,
    Fault::LoseHost,
    Fault::Stall,
    Fault::Leave,
    Fault::PowerFailure,
    Fault::StallDisk,
    Fault::WrongClock,
    Fault::Isolate,
];

/// The meshes of a run. Their hosts are numbered in a row.
#[derive(Clone, Debug, Default)]
pub struct EdgePlan {
    /// The number of nodes of the hub, and of each edge. It is empty in a run with one mesh.
    pub sizes: Vec<usize>,
    /// The latency of the lines to the hub.
    pub latency: Time,
    /// The setting `link-compression`.
    pub compresses: Option<bool>,
    /// The chance that a node which crashes loses its disk.
    pub wipes: f64,
    /// Whether a fault can hit a mesh that has not recovered from the last one.
    pub overlaps: bool,
}

/// The run with edges that has the seed and the tracing of another run.
pub fn plan_of(run: &Plan) -> Plan {
    let (dice, seconds) = (&mut Dice::new(run.seed ^ 0xed6e_0000), Time::from_secs);
    let edges = EdgePlan {
        sizes: (0..dice.between(2, 3)).map(|_| 1 + dice.below(3)).collect(),
        latency: Time::from_millis(dice.pick(&[1, 20, 75, 150]).unwrap_or(1)),
        compresses: dice.pick(&[None, None, Some(true), Some(false)]).flatten(),
        wipes: dice.pick(&[0.0, 0.5]).unwrap_or(0.0),
        overlaps: dice.chance(0.2),
    };
    let mut plan = Plan::calm(run.seed, edges.sizes.iter().sum());
    (plan.is_traced, plan.traces_links) = (run.is_traced, run.traces_links);
    (plan.connection_budget, plan.node_budget) = (1 << 22, 1 << 24);
    (plan.hosts, plan.latency) = (plan.nodes, (Time::ZERO, Time::from_millis(2)));
    plan.disks = DiskPlan::everywhere(plan.hosts);
    // The longest outages outlast the 120 s for which a mesh remembers the ids of clients.
    plan.longest_fault = seconds(dice.pick(&[4, 4, 10, 10, 25, 25, 60, 60, 180]).unwrap_or(4));
    plan.trouble = plan.longest_fault + dice.time(seconds(15), seconds(30));
    plan.publish_every = plan.trouble / 80;
    let share = dice.pick(&[0.15, 0.3, 0.5]).unwrap_or(0.3);
    for fault in FAULTS {
        if dice.chance(if fault == Fault::Split { 0.7 } else { share }) {
            plan.faults
                .push((fault, dice.time(plan.trouble / 6, plan.trouble / 2)));
        }
    }
    let skew = seconds(dice.pick(&[0, 0, 0, 10]).unwrap_or(0));
    for mesh in edges.meshes() {
        let wall = wrong_wall(dice);
        for host in edges.hosts(mesh) {
            plan.site
                .walls
                .insert(host, wall + dice.time(Time::ZERO, skew));
            // An edge learns its topic rules from the hub.
            plan.site
                .rules
                .extend((mesh != HUB).then_some((host, None)));
        }
    }
    Plan { edges, ..plan }
}

/// A wall clock that is wrong by up to seconds, minutes or a day.
pub(super) fn wrong_wall(dice: &mut Dice) -> Time {
    let most = Time::from_secs(dice.pick(&[5, 600, 86_400]).unwrap_or(5));
    dice.time(CORRECT - most, CORRECT + most)
}

impl EdgePlan {
    pub(super) fn meshes(&self) -> Range<usize> {
        0..self.sizes.len()
    }

    pub(super) fn edges(&self) -> Range<usize> {
        1..self.sizes.len()
    }

    pub(super) fn hosts(&self, mesh: usize) -> impl Iterator<Item = HostId> + use<> {
        let first: usize = self.sizes[..mesh].iter().sum();
        (first..first + self.sizes[mesh]).map(|it| HostId(it as u16))
    }

    pub(super) fn mesh_of(&self, host: HostId) -> usize {
        let ends = self.sizes.iter().scan(0, |end, size| {
            *end += size;
            Some(*end)
        });
        ends.filter(|end| *end <= usize::from(host.0)).count()
    }

    /// The seeds of a host's node, if the run has edges.
    pub fn seeds(&self, host: HostId) -> Option<Vec<HostId>> {
        (!self.sizes.is_empty()).then(|| self.hosts(self.mesh_of(host)).collect())
    }

    /// Makes a new core a part of the hub or of an edge, if the run has edges.
    pub fn configure(&self, core: &mut Core, host: HostId) {
        if self.sizes.is_empty() {
            return;
        }
        let is_edge = self.mesh_of(host) != HUB;
        core.configure_edges(EdgeSettings {
            local: is_edge.then(|| Prefixes::of(&LOCAL.map(String::from))),
            name: format!("n{}", host.0),
            version: "1".into(),
            limits: FRAMES,
            budget: 8 << 20,
            refuses_overflow: false,
            compresses: self.compresses,
        });
    }
}
