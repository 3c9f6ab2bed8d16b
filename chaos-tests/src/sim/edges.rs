//! Runs with a hub and its edges: several meshes in one world, and faulty lines between them.
//!
//! The clients record their operations in a `ledger`, whose history the oracle judges. Each pattern
//! has one file with its clients.

mod clients;
mod faults;
mod ledger;
mod meshes;
mod plan;
mod requests;
mod tasks;
mod topics;
mod uplinks;
mod values;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use self::clients::{Role, Running};
use self::ledger::{Ledger, Stage};
pub use self::plan::{EdgePlan, FAULTS, plan_of};
pub use self::uplinks::Uplinks;
use super::Time;
use super::data::{Data, Phase};
use super::network::HostId;
use super::plan::Plan;
use super::process::ProcessId;
use super::swarm::{CONVERGENCE, Outcome};
use super::tables::Tables;
use super::world::World;
use crate::oracle::{HUB, Kind};

/// The time between two looks at the meshes.
const TICK: Time = Time::from_millis(100);

/// Without faults, an operation has had all its effects after this time.
const SETTLING: Time = Time::from_secs(6);

/// Executes the run with edges that has the seed of this plan.
pub fn run(plan: Plan, tables: &mut Tables) -> Outcome {
    execute(plan_of(&plan), tables)
}

/// Executes a plan of [`plan_of`].
pub fn execute(plan: Plan, tables: &mut Tables) -> Outcome {
    let mut run = Run {
        ledger: Rc::new(RefCell::new(Ledger::new(&plan))),
        edges: plan.edges.clone(),
        world: World::new(plan, std::mem::take(tables)),
        served: BTreeSet::new(),
        slow_lines: Vec::new(),
    };
    run.world.has_programs = false;
    let recovery = run.execute().unwrap_or_default();
    run.world.outcome(recovery, tables)
}

struct Run {
    world: World,
    edges: EdgePlan,
    ledger: Rc<RefCell<Ledger>>,
    /// The nodes that have got their clients.
    served: BTreeSet<ProcessId>,
    /// The edges with a slow or lossy line, and when that ends.
    slow_lines: Vec<(usize, Time)>,
}

impl Run {
    /// Returns how long the recovery from the faults has taken.
    fn execute(&mut self) -> Option<Time> {
        self.edges.edges().for_each(|it| self.restore_line(it));
        for host in 0..self.world.plan.hosts as u16 {
            self.world.start(HostId(host), false);
            self.pass(TICK * 2);
        }
        self.converge()?;
        self.enter(Stage::Faults);
        let end = self.world.now + self.world.plan.trouble;
        while self.world.now < end {
            self.disturb();
            self.pass(TICK);
        }
        self.end_faults();
        self.enter(Stage::Quiet);
        self.converge()?;
        let recovery = self.world.now - end;
        self.pass(SETTLING);
        self.converge()?;
        self.final_round()?;
        Some(recovery)
    }

    /// Each client uses each of its names once more. Now nothing may fail.
    fn final_round(&mut self) -> Option<()> {
        self.enter(Stage::Final);
        self.ledger.borrow_mut().history.quiet_from = Some(self.world.now);
        if let Some(id) = self.world.process_at(HostId(0)) {
            self.open(id, tasks::Worker::of_backlog());
        }
        for id in self.world.ids() {
            self.world.with_data(id, |data, now, outside| {
                data.each_program(now, outside, |it, node| it.send_final_round(node));
            });
        }
        self.pass(SETTLING / 2);
        // The workers of a lost session keep their tasks for a while.
        self.converge()?;
        self.pass(SETTLING / 2);
        self.enter(Stage::Verdict);
        self.pass(SETTLING);
        let (mut ledger, running) = (self.ledger.borrow_mut(), self.world.ids());
        let watch = &mut self.world.watch;
        if ledger.finished_readers != 2 * running.len() {
            watch.report(Kind::Unanswered, "a last get has not ended".into());
        }
        ledger.take_history(&running).check(&mut watch.verdict);
        Some(())
    }

    fn enter(&mut self, stage: Stage) {
        self.world.watch.trace(|| format!("stage: {stage:?}"));
        self.ledger.borrow_mut().stage = stage;
    }

    fn pass(&mut self, time: Time) {
        let end = self.world.now + time;
        while self.world.now < end {
            // The regular checks of `World::run` are about one mesh.
            let next = self.world.now + TICK;
            while self.world.step(next) {}
            self.edges.meshes().for_each(|it| self.observe(it));
            for id in self.world.ready() {
                if self.served.insert(id) {
                    self.open_clients(id);
                }
            }
        }
    }

    fn converge(&mut self) -> Option<()> {
        let end = self.world.now + CONVERGENCE;
        while let Some(why) = self.edges.meshes().find_map(|it| self.pending_work(it)) {
            if self.world.now >= end {
                self.world
                    .watch
                    .trace(|| self.world.describe() + &self.world.describe_tasks());
                self.world.watch.report(Kind::NotConverged, why);
                return None;
            }
            self.pass(TICK * 5);
        }
        Some(())
    }

    fn pending_work(&self, mesh: usize) -> Option<String> {
        if !self.is_whole(mesh) || !self.is_synced(mesh) {
            let uplinks = Vec::from_iter(self.nodes(mesh).map(|it| it.core.uplink()));
            return Some(format!("mesh {mesh} has not recovered: {uplinks:?}"));
        }
        let busy = self.nodes(mesh).find(|it| tasks::has_work(&it.core));
        busy.map(|it| format!("{:?} has tasks", it.process))
    }

    fn nodes(&self, mesh: usize) -> impl Iterator<Item = &Data> {
        let all = self.world.processes.values();
        all.filter(move |it| self.edges.mesh_of(it.host) == mesh)
            .flat_map(|it| &it.data)
    }

    /// Whether all nodes of a mesh run, and reach each other.
    fn is_whole(&self, mesh: usize) -> bool {
        let works = |data: &&Data| {
            let process = &self.world.processes[&data.process];
            let now = process.clock(self.world.now);
            let reaches = |it: &Data| {
                data.core.mesh().is_live(it.me)
                    && data.links.works(it.me, now)
                    && it.view.ring_hash == data.view.ring_hash
            };
            data.phase == Phase::Ready
                && process.frozen_until <= self.world.now
                && data.disk.as_ref().is_none_or(|it| !it.is_slow(now))
                && self.nodes(mesh).filter(|it| it.me != data.me).all(reaches)
        };
        self.nodes(mesh).filter(works).count() == self.edges.sizes[mesh]
    }

    /// Whether an edge is online, knows what the hub wants, and has nothing for it.
    fn is_synced(&self, mesh: usize) -> bool {
        let mut uplinks = self.nodes(mesh).filter_map(|it| it.core.uplink());
        let has_queue = |name: &str| {
            let mut all = (self.nodes(mesh)).flat_map(|it| it.core.queues().list(usize::MAX));
            all.any(|it| it.name == name && it.ready + it.delayed + it.uncommitted > 0)
        };
        uplinks.all(|it| it.route.is_some() && it.backlog == Default::default())
            && (mesh == HUB || has_queue("$zmesh.uplink demand"))
            && !has_queue("$zmesh.uplink messages")
    }

    fn observe(&mut self, mesh: usize) {
        self.restart_drained(mesh);
        let is_whole = self.is_whole(mesh);
        let is_broken =
            mesh != HUB && (self.has_bad_line(mesh) || !is_whole || !self.is_whole(HUB));

        let mut ledger = self.ledger.borrow_mut();
        let state = &mut ledger.meshes[mesh];
        state.observe(is_whole, self.world.now);
        if is_broken {
            state.note_break(self.world.now);
        }
        if is_whole && state.is_sync_due(self.world.now) && self.is_synced(mesh) {
            state.note_synced(self.world.now);
        }
    }

    fn open_clients(&mut self, id: ProcessId) {
        let mesh = self.edges.mesh_of(self.world.processes[&id].host);
        self.ledger.borrow_mut().edges.nodes.insert(id.0, mesh);
        self.open(id, topics::Subscriber::default());
        self.open(id, topics::Publisher);
        self.open(id, values::Subscriber::default());
        self.open(id, values::Getter::default());
        self.open(id, values::Writer);
        self.open(id, requests::Worker);
        self.open(id, requests::Requester);
        self.open(id, tasks::Worker::new(mesh == HUB));
        self.open(id, tasks::Pusher);
        if mesh != HUB {
            self.open(id, tasks::Seller);
        }
    }

    fn open(&mut self, id: ProcessId, role: impl Role + 'static) {
        let mesh = self.edges.mesh_of(self.world.processes[&id].host);
        let program = Running::new(
            role,
            mesh,
            Rc::clone(&self.ledger),
            self.world.plan.publish_every,
        );
        self.world.open_program(id, Box::new(program));
    }
}
