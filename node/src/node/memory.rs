//! Logs the budgets of a node whose memory is limited.

use crate::settings::NodeConfig;
use crate::settings::units::show_size;

/// Logs the budgets if there is a memory limit, and warns if their sum exceeds it.
pub(super) fn log_memory(config: &NodeConfig) {
    let Some(memory) = config.memory_limit else {
        return;
    };

    let limits = &config.limits;
    let size = |bytes: usize| show_size(bytes as u64);
    tracing::info!(
        memory_limit = size(memory),
        queue_budget = size(limits.queue_budget_bytes),
        queue_size = size(config.queue.bytes),
        kept_size = size(limits.kept_bytes),
        tasks_budget = size(limits.tasks_budget_bytes),
        node_budget = size(limits.node_budget_bytes),
        max_message = size(limits.max_message_bytes),
        "budgets that are not set follow the limit of memory"
    );

    let budgets = [
        limits.queue_budget_bytes,
        limits.kept_bytes,
        limits.tasks_budget_bytes,
        limits.node_budget_bytes,
    ];
    if budgets.into_iter().fold(0, usize::saturating_add) > memory {
        tracing::warn!(
            "queue-budget, kept-size, tasks-budget and node-budget together exceed the limit of \
             memory, so the system may end this node: lower them, or remove them from the settings"
        );
    }
}
