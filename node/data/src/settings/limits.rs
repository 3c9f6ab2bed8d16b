//! The limits of a node, and how their defaults depend on the memory that the node may use.

use std::time::Duration;

use super::NodeConfig;

/// The tasks and replicas of a node may take its memory divided by this number. After the loss of a
/// node, they grow by half.
pub(crate) const TASKS_DIVISOR: usize = 7;

/// Limits that keep one client from harming the node or its other clients.
// This type is released and exhaustive, so a new limit must be a field of `NodeConfig`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Largest message (all frames with their headers) taken from a client or a link, in bytes.
    pub max_message_bytes: usize,
    /// The maximum number of frames in one message.
    pub max_frames: usize,
    /// The maximum number of client connections, including HTTP.
    pub max_connections: usize,
    /// The maximum number of subscriptions of one client connection.
    pub max_subscriptions: usize,
    /// How long a client's handshake may take.
    pub handshake_timeout: Duration,
    /// How many bytes of one publisher may be in flight before the node stops reading from it.
    pub connection_budget_bytes: usize,
    /// How many bytes of all publishers together may be in flight before the node stops reading
    /// from them.
    pub node_budget_bytes: usize,
    /// How much memory the queues of all subscribers may take together. Beyond this, subscribers
    /// that do not read lose messages. A message in several queues counts once. Queues with the
    /// policy `block` do not count.
    pub queue_budget_bytes: usize,
    /// How much memory the messages that are kept for new subscribers may take. Beyond this, the
    /// topics that have been silent longest lose their messages.
    pub kept_bytes: usize,
    /// How many bytes the tasks in all work queues of a node may take before pushers have to wait.
    /// Each task counts 128 extra bytes. Beyond the limit, each queue may still fill an equal
    /// share.
    pub tasks_budget_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_message_bytes: 64 << 20,
            max_frames: 1024,
            max_connections: 10_000,
            max_subscriptions: 100_000,
            handshake_timeout: Duration::from_secs(5),
            connection_budget_bytes: 4 << 20,
            node_budget_bytes: 256 << 20,
            queue_budget_bytes: 1 << 30,
            kept_bytes: 256 << 20,
            tasks_budget_bytes: 1 << 30,
        }
    }
}

impl NodeConfig {
    /// Sets the memory that the node may use, and lowers the budgets that do not fit into it.
    pub fn fit_to_memory(&mut self, bytes: usize) {
        self.memory_limit = Some(bytes);
        for (budget, divisor) in self.budgets() {
            *budget = (*budget).min(part(bytes, divisor));
        }
    }

    /// The budgets that depend on the memory, each with the number by which the memory is divided.
    /// They leave room for replicas, for messages that are being copied, and for the kernel's
    /// buffers.
    fn budgets(&mut self) -> [(&mut usize, usize); 6] {
        let limits = &mut self.limits;
        [
            (&mut limits.queue_budget_bytes, 16),
            (&mut limits.kept_bytes, 16),
            (&mut self.queue.bytes, 16),
            (&mut limits.tasks_budget_bytes, TASKS_DIVISOR),
            (&mut limits.max_message_bytes, 16),
            (&mut limits.node_budget_bytes, 32),
        ]
    }

    /// An internal budget: `default`, but at most the memory divided by `divisor`.
    pub(crate) fn fitted(&self, default: usize, divisor: usize) -> usize {
        match self.memory_limit {
            Some(bytes) => default.min(part(bytes, divisor)),
            None => default,
        }
    }

    /// These settings as they would be on a host without a memory limit.
    pub(super) fn without_memory_limit(&self) -> Self {
        let mut config = self.clone();
        let mut defaults = Self::named("");
        for ((budget, divisor), (default, _)) in
            config.budgets().into_iter().zip(defaults.budgets())
        {
            if *budget == self.fitted(*default, divisor) {
                *budget = *default;
            }
        }
        config
    }
}

/// `bytes / divisor`, rounded down to whole MiB, but at least 1 MiB.
fn part(bytes: usize, divisor: usize) -> usize {
    ((bytes / divisor) >> 20).max(1) << 20
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_different_memory_have_the_same_settings_unless_one_is_set() {
        let (mut small, large) = (NodeConfig::named("a"), NodeConfig::named("b"));
        small.fit_to_memory(512 << 20);
        assert_eq!(small.limits.queue_budget_bytes, 32 << 20);
        assert_eq!(small.digest(), large.digest());
        small.limits.queue_budget_bytes = 16 << 20;
        assert_ne!(small.digest(), large.digest());
    }
}
