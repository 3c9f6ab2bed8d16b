//! What users run: applications with a library, the settings of `zmesh init`, and nodes that are
//! not upgraded yet.

use std::sync::LazyLock;

use zmesh_core::settings::WorkQueueRule;
use zmesh_node::NodeConfig;

use super::{Fault, Plan};
use crate::sim::budgets::BudgetPlan;
use crate::sim::dice::Dice;
use crate::sim::disk::DiskPlan;
use crate::sim::keys::KeyPlan;
use crate::sim::library::ApplicationPlan;
use crate::sim::network::HostId;
use crate::sim::rounds::OWNERS;

/// The configuration that `zmesh init` writes for three or more hosts.
static INIT: LazyLock<NodeConfig> = LazyLock::new(|| {
    let hosts = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
    zmesh::config_of_init(&hosts).expect("`zmesh init` writes valid settings")
});

impl Plan {
    /// Adds applications. Some runs also get the settings of `zmesh init`, or older nodes.
    pub(super) fn with_users(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x11b_4a41);
        self.applications = ApplicationPlan::draw(dice, self.nodes);
        if dice.chance(0.3) {
            let hosts = (0..self.hosts as u16).map(HostId);
            self.site.older = hosts.filter(|_| dice.chance(0.5)).collect();
        }
        let has_init = self.nodes >= OWNERS && dice.chance(0.25);
        self.groups.is_serial = dice.chance(0.25);
        self.requests.timeout = dice.chance(0.25).then_some(self.requests.deadline / 4);
        if has_init { self.with_init() } else { self }
    }

    /// Gives all nodes the settings of `zmesh init`: a key, a disk, its rules for queues and
    /// groups, and the default limits. The rules for topics and services stay.
    pub fn with_init(mut self) -> Self {
        self.has_init_rules = true;
        self.min_copies = INIT.min_copies;
        self.keys = KeyPlan::constant();
        self.seeds = self.nodes.min(5);
        self.site.weightless.clear();
        self.site.rules.clear();
        self.disks = DiskPlan {
            rate: self.disks.rate,
            damage: self.disks.damage,
            ..DiskPlan::everywhere(self.hosts)
        };

        self.queue = INIT.queue;
        self.queue_rules.clear();
        self.queue_budget = INIT.limits.queue_budget_bytes;
        self.connection_budget = INIT.limits.connection_budget_bytes;
        self.node_budget = INIT.limits.node_budget_bytes;
        self.budgets = BudgetPlan::default();
        self.faults.retain(|it| it.0 != Fault::ChangeBudget);

        let rules = &INIT.work_queue_rules;
        self.groups.absence = rules.iter().find_map(|it| it.absence);
        self.tasks.time = rules[0].time;
        self.tasks.is_small = false;
        self.tasks.window_bytes = None;
        self.tasks.keep_default_rule();
        self
    }

    /// The rules of all queues and groups.
    pub(super) fn work_queue_rules(&self) -> Vec<WorkQueueRule> {
        if self.has_init_rules {
            return INIT.work_queue_rules.clone();
        }
        let mut rules = self.tasks.rules();
        rules.extend(self.groups.rule());
        rules
    }
}
