//! Tight budgets. They may refuse new data, and excuse no loss.

use zmesh_core::core::Input;
use zmesh_core::queues::Limits;
use zmesh_core::settings::TopicRule;

use super::Time;
use super::dice::Dice;
use super::patterns::values::KEPT;
use super::patterns::{Node, Program, Socket};
use super::plan::Plan;
use super::process::ProcessId;
use super::swarm::CONVERGENCE;
use super::world::World;
use crate::oracle::Kind;

/// The prefix of topics that may be evicted.
pub(super) const CACHE: &str = "w.";

/// Room for one value, for a part of them, and for about all.
const KEPT_SIZES: [usize; 4] = [500, 2000, 5000, 12_000];

/// The tight budgets of a run.
#[derive(Clone, Debug, Default)]
pub struct BudgetPlan {
    /// The `kept-size` of a new node. The checked values then have `when-full = "refuse"`, and
    /// others compete for their room.
    pub kept_size: Option<usize>,
    /// The memory for the tasks of a node.
    pub task_bytes: Option<usize>,
    /// Whether the values must move between overfull nodes after the last write.
    pub squeezes: bool,
}

impl BudgetPlan {
    /// Random budgets for the patterns of a run.
    pub fn draw(dice: &mut Dice, plan: &Plan) -> Self {
        let has_values = plan.writes.writers > 0;
        // A group would need minutes for the messages of all publishers.
        let has_tasks = plan.tasks.pushers > 0 && plan.groups.members == 0;
        Self {
            kept_size: (dice.pick(&KEPT_SIZES)).filter(|_| has_values && dice.chance(0.3)),
            task_bytes: (dice.pick(&[3000, 20_000])).filter(|_| has_tasks && dice.chance(0.4)),
            squeezes: has_values && dice.chance(0.3),
        }
    }

    pub(super) fn tighten(&self, mut limits: Limits) -> Limits {
        if let Some(bytes) = self.task_bytes {
            (limits.all_bytes, limits.queue_bytes) = (bytes, bytes);
            (limits.uncommitted_bytes, limits.pusher_bytes) = (bytes, bytes / 3);
        }
        limits
    }

    pub(super) fn add_rules(&self, rules: &mut Vec<TopicRule>) {
        let kept = rules.iter_mut().find(|it| it.prefix == KEPT);
        if let Some(kept) = kept.filter(|_| self.kept_size.is_some()) {
            let mut cache = kept.clone();
            cache.prefix = CACHE.into();
            kept.is_protected = true;
            rules.push(cache);
        }
    }
}

/// Publishes values that nobody reads, so that nodes evict.
struct Filler(Option<Time>);

impl Program for Filler {
    fn socket(&self) -> Socket {
        Socket::Pub
    }

    fn begin(&mut self, _: &mut Node<'_, '_>) {}

    fn deadline(&self) -> Option<Time> {
        self.0
    }

    fn wake(&mut self, _: Time) {}

    fn run(&mut self, node: &mut Node<'_, '_>) {
        let topic = format!("{CACHE}{}", node.outside.dice.below(100));
        if node.core.may_read(node.client) {
            node.send(&[topic.as_bytes(), b"filler"]);
        }
        self.0 = Some(node.now + node.outside.dice.wait(Time::from_secs(1)));
    }

    fn wind_down(&mut self, _: Time) {
        self.0 = None;
    }

    fn send_final_round(&mut self, _: &mut Node<'_, '_>) {}
}

impl World {
    pub(super) fn open_filler(&mut self, at: ProcessId) {
        if self.plan.budgets.kept_size.is_some() {
            self.open_program(at, Box::new(Filler(Some(Time::ZERO))));
        }
    }

    pub(super) fn change_budget(&mut self) -> Option<()> {
        let (id, size) = (self.some_process()?, self.dice.pick(&KEPT_SIZES)?);
        (self.processes[&id].may_run_at() <= self.now).then(|| self.set_kept_size(id, size))
    }

    fn set_kept_size(&mut self, id: ProcessId, size: usize) {
        let (plan, host) = (self.plan.clone(), self.processes[&id].host);
        self.watch.trace(|| format!("{id:?} has kept-size {size}"));
        self.with_data(id, |data, now, _| {
            plan.load_rules(&mut data.core, host, Some(size), now)
        });
    }

    fn set_memory(&mut self, id: ProcessId, limit: Option<usize>) {
        self.with_data(id, |data, now, _| {
            data.core.handle(Input::Memory(limit), now)
        });
    }

    /// Lowers `kept-size` everywhere, lets a node join that lacks memory at first, and drains
    /// another. None of that may evict a value.
    pub(super) fn squeeze(&mut self) {
        if !self.plan.budgets.squeezes {
            return;
        }
        let mut old = self.ready();
        old.retain(|it| !self.plan.site.needs(self.processes[it].host));
        let new = self.free_hosts().pop().map(|it| self.start(it, false));
        for id in self.ids() {
            self.set_kept_size(id, KEPT_SIZES[0]);
        }
        if let Some(new) = new {
            self.set_memory(new, Some(KEPT_SIZES[1]));
            self.run(Time::from_secs(5));
            self.set_memory(new, None);
            self.await_rest();
        }
        self.end_round();
        if let Some(old) = self
            .dice
            .pick(&old)
            .filter(|_| self.owners() > 2 || self.plan.min_copies < 2)
        {
            self.leave(old);
            self.undo.clear();
            self.await_rest();
        }
        self.end_round();
    }

    fn await_rest(&mut self) {
        let lacks_values = |world: &Self| {
            let mut nodes = world.processes.values().flat_map(|it| &it.data);
            nodes.any(|it| it.core.values().skipped_bytes() > 0)
        };
        if !self.run_until(CONVERGENCE, |it| {
            it.pending_work().is_none() && !lacks_values(it)
        }) {
            let why = self
                .pending_work()
                .unwrap_or("values have not moved".into());
            self.watch
                .report(Kind::NotConverged, format!("among full nodes: {why}"));
        }
    }
}
