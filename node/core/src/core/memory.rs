//! Keeps the tables without a setting within their budgets, and reports their memory.

use super::Core;
use crate::copies::MAX_KEYS;
use crate::memory::{Budgets, KEY_BYTES, Usage};
use crate::mesh::Time;
use crate::output::Output;

/// Tasks, values and delivered messages each have a limit on their number of keys.
const MAX_KEY_BYTES: usize = 3 * MAX_KEYS * KEY_BYTES;

impl Core {
    /// The memory of the tables whose budgets no setting names.
    pub fn tables(&self) -> Vec<Usage> {
        let budgets = self.budgets;
        let values = self.values();
        let keys = values.key_bytes() + self.other_key_bytes();
        let tombstones = values.tombstones();
        let partitions = values.partition_bytes();
        let key_budget = budgets.key_bytes(self.queues().held_bytes());
        let mut tables = vec![
            Usage::new("keys", keys, key_budget.min(MAX_KEY_BYTES)),
            Usage::new("tombstones", tombstones.bytes, tombstones.budget),
            Usage::new("partitions", partitions, budgets.partition_bytes()),
        ];
        tables.extend(self.queues().tables());
        tables.extend(self.services().tables(self.base.clients.replies().bytes()));
        tables.extend(self.router().tables());
        tables.extend(self.edges.table());
        tables
    }

    /// The bytes that the driver may read ahead from the programs at its tunnels.
    pub fn tunnel_budget(&self) -> usize {
        self.tunnels.budget()
    }

    /// Whether this node slows the acked writes of the mesh, because their idempotency keys nearly
    /// fill their budget.
    pub fn slows_writes(&self) -> bool {
        self.base.clients.pacing.is_short()
    }

    /// How long a client that connects for one acked write must wait before it sends that write.
    /// That is zero unless some member [slows writes](Self::slows_writes).
    pub fn take_write_turn(&mut self, now: Time) -> Time {
        self.base.clients.pacing.take_turn(now)
    }

    pub(super) fn handle_memory_limit(&mut self, limit: Option<usize>) {
        self.budgets = Budgets::of(limit);
        let patterns = &mut self.base.patterns;
        patterns.values.handle_memory(limit);
        let held = self.budgets.held_key_bytes(0);
        patterns.values.limit_held_keys(held);
        patterns.router.handle_budgets(self.budgets);
        patterns.queues.handle_budgets(self.budgets);
        patterns.services.handle_budgets(self.budgets);
        self.tunnels.handle_memory(limit);
    }

    /// Gives up expired idempotency keys if they do not fit, and slows acked writes if the others
    /// do not.
    pub(super) fn review_keys(&mut self) {
        let now = self.base.context.now;
        self.base.patterns.router.receiver_mut().expire_keys(now);
        let budgets = self.budgets;
        let others = self.other_key_bytes();
        let tasks = self.queues().held_bytes();
        let patterns = &mut self.base.patterns;
        let pacing = &mut self.base.clients.pacing;
        let room = budgets.held_key_bytes(tasks).saturating_sub(others);
        patterns.values.limit_held_keys(room);

        let bytes = patterns.values.key_bytes() + others;
        pacing.announce(&mut patterns.router, bytes, budgets.key_bytes(tasks));
        let context = &mut self.base.context;
        let resumed = pacing.review(&patterns.router, &context.mesh, now);
        let outputs = resumed.into_iter().map(Output::Client);
        context.outputs.extend(outputs);
    }

    /// Disconnects stalled clients if the unread replies fill their budget.
    pub(super) fn review_replies(&mut self) {
        let replies = self.base.clients.replies_mut();
        replies.make_room(self.budgets.reply_bytes(), self.base.context.now);
    }

    fn other_key_bytes(&self) -> usize {
        self.queues().key_bytes() + self.router().receiver().key_bytes()
    }
}
