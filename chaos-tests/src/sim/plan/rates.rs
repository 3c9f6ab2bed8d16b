//! The rates of disks and links, and the runs whose backlog makes them matter.

use super::{Fault, Plan, WINDOWS};
use crate::sim::Time;
use crate::sim::backlog::{Backlog, RATE};
use crate::sim::budgets::BudgetPlan;
use crate::sim::dice::Dice;
use crate::sim::disk::DiskPlan;

/// In a larger mesh, few faults hit a node with the backlog.
pub const BACKLOG_NODES: usize = 5;

/// With acks in this time, a window of 4 KiB moves several hundred tasks a second.
const FAST_ACK: Time = Time::from_millis(15);

impl Plan {
    /// Limits the rates, and gives some small meshes a backlog.
    pub(super) fn with_rates(mut self) -> Self {
        let dice = &mut Dice::new(self.seed ^ 0x4a7e_5000);
        self.disks.rate = dice.pick(&[RATE, 40 * RATE]);
        self.bandwidth = dice.pick(&[RATE, 10 * RATE, 100 * RATE]);
        // With a small window, even the queues of an ordinary run move in many pieces.
        self.tasks.window_bytes = dice.pick(&[None, Some(4 << 10), Some(32 << 10)]).flatten();
        // Groups make a task of most messages. Over slow paths, the smallest window moves them far
        // more slowly than they come, and each round would take longer than the last.
        if self.groups.members > 0 && self.longest_trip() + self.disks.sync > FAST_ACK {
            self.tasks.window_bytes = self.tasks.window_bytes.map(|it| it.max(32 << 10));
        }
        match self.nodes <= BACKLOG_NODES && dice.chance(0.05) {
            true => self.with_backlog(),
            false => self,
        }
    }

    /// Adds a backlog that takes a minute to move, and faults that interrupt its moves.
    pub fn with_backlog(mut self) -> Self {
        if self.backlog.is_empty() {
            let dice = &mut Dice::new(self.seed ^ 0xbac_c109);
            let values = dice.between(10, 30) as usize;
            self.set_backlog(Backlog::of_seconds(60 - values, values));
            self.tasks.window_bytes = dice.chance(0.5).then_some(512 << 10);
            for fault in [Fault::Kill, Fault::Leave, Fault::PowerFailure] {
                let mean = dice.time(Time::from_secs(15), Time::from_secs(60));
                self.faults.push((fault, mean));
            }
        }
        self
    }

    /// Gives all nodes slow disks, and room for this backlog.
    pub fn set_backlog(&mut self, backlog: Backlog) {
        self.backlog = backlog;
        self.disks = DiskPlan {
            rate: Some(RATE),
            damage: self.disks.damage,
            ..DiskPlan::everywhere(self.hosts)
        };
        self.window = self.window.max(WINDOWS[1]);
        (self.budgets, self.tasks.is_small) = (BudgetPlan::default(), false);
        self.faults.retain(|it| it.0 != Fault::ChangeBudget);
        self.make_budgets_ample();
    }
}
