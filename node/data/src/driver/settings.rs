//! Turns the settings into the limits and rules of the core.

use zmesh_core::core::{self, Core, Input, Rules};
use zmesh_core::mesh::Time;
use zmesh_core::names::Prefixes;
use zmesh_core::{pubsub, queues, services};

use crate::settings::{Limits, LinkCompression, NodeConfig, TASKS_DIVISOR};
use crate::zmtp::frames::{FrameLimits, WIDEST};

/// How much may be read ahead from all clients together. This is enough for fifty clients that send
/// at full speed from the start, and have a heartbeat interval of 5 s.
pub(super) const AHEAD_BYTES: usize = 512 << 20;

/// The budget of large messages that have not arrived completely.
pub(super) const INCOMPLETE_BYTES: usize = 128 << 20;

/// The budget of the encrypted copies of large frames for clients.
pub(super) const SEALED_BYTES: usize = 512 << 20;

/// The budget of the data on its way to and from edges.
const UPLINK_BYTES: usize = 512 << 20;

// Each budget may take the node's memory divided by its number here.
const CONNECTION_DIVISOR: usize = 16;
const QUEUES_DIVISOR: usize = 4;
const UNUSED_QUEUES_DIVISOR: usize = 16;
const SHARED_DIVISOR: usize = 32;
const DEAD_DIVISOR: usize = 32;
const UNCOMMITTED_DIVISOR: usize = 32;

/// Derives the core's limits from the settings, and fits the defaults to the node's memory.
pub(super) fn core_limits(config: &NodeConfig) -> core::Limits {
    let limits = &config.limits;
    let requests = services::Limits::default();
    let tasks = queues::Limits::default();
    // The budget of one client or link must have room for the largest message.
    let one_message = |default: usize| {
        let fitted = config.fitted(default, CONNECTION_DIVISOR);
        default.min(fitted.max(limits.max_message_bytes))
    };
    let queue_bytes = queues::Limits::EMPTY_QUEUE_BYTES;
    let has_fitted_budget = config.memory_limit.is_some()
        && limits.tasks_budget_bytes == config.fitted(tasks.all_bytes, TASKS_DIVISOR);
    core::Limits {
        router: pubsub::Limits {
            frames: WIDEST,
            connection_budget: limits.connection_budget_bytes,
            node_budget: limits.node_budget_bytes,
            subscriptions: limits.max_subscriptions,
            queue: config.queue,
            queue_budget: limits.queue_budget_bytes,
        },
        services: services::Limits {
            bytes: one_message(requests.bytes),
            ..requests
        },
        queues: queues::Limits {
            queues: config.fitted(tasks.queues * queue_bytes, QUEUES_DIVISOR) / queue_bytes,
            unused_queues: config.fitted(usize::MAX, UNUSED_QUEUES_DIVISOR) / queue_bytes,
            all_bytes: limits.tasks_budget_bytes,
            shared_bytes: if has_fitted_budget {
                config.fitted(tasks.all_bytes, SHARED_DIVISOR)
            } else {
                tasks.shared_bytes
            },
            all_dead_bytes: config.fitted(tasks.all_dead_bytes, DEAD_DIVISOR),
            uncommitted_bytes: config.fitted(tasks.uncommitted_bytes, UNCOMMITTED_DIVISOR),
            client_bytes: one_message(tasks.client_bytes),
            ..tasks
        },
    }
}

/// Passes the settings that can change while the core runs.
pub fn apply(config: &NodeConfig, core: &mut Core, now: Time) {
    let rules = Rules {
        queue: config.queue,
        queue_budget: config.limits.queue_budget_bytes,
        queue_rules: &config.queue_rules,
        topics: &config.topic_rules,
        kept_size: config.limits.kept_bytes,
        services: &config.service_rules,
        queues: &config.work_queue_rules,
    };
    core.configure_edges(edge_settings(config));
    core.set_uplink_ping(config.uplink.ping_every());
    core.set_doubts_disk(config.doubts_disk);
    core.handle(Input::Memory(config.memory_limit), now);
    core.handle(Input::MinCopies(config.min_copies), now);
    core.handle(Input::ClientRules(&config.security.expanded_rules()), now);
    core.handle(Input::Rules(rules), now);
}

fn edge_settings(config: &NodeConfig) -> core::EdgeSettings {
    let uplink = &config.uplink;
    let is_named = uplink.is_edge()
        && config.cluster != NodeConfig::named("").cluster
        && config.cluster != config.name;
    core::EdgeSettings {
        local: uplink.is_edge().then(|| Prefixes::of(&uplink.local)),
        name: if is_named {
            format!("{}/{}", config.cluster, config.name)
        } else {
            config.name.clone()
        },
        version: env!("CARGO_PKG_VERSION").into(),
        limits: frame_limits(&config.limits),
        budget: config
            .fitted(UPLINK_BYTES, 16)
            .max(2 * config.limits.max_message_bytes),
        refuses_overflow: uplink.refuses_overflow,
        compresses: match config.link_compression {
            LinkCompression::Auto => None,
            choice => Some(choice == LinkCompression::On),
        },
    }
}

/// Limits of one message on a client connection.
pub fn frame_limits(limits: &Limits) -> FrameLimits {
    FrameLimits {
        message_bytes: limits.max_message_bytes,
        frames: limits.max_frames,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_gibibyte_holds_60_000_tasks_of_a_kibibyte_and_all_queues() {
        let mut config = NodeConfig::named("a");
        config.fit_to_memory(512 << 20);
        let queues = core_limits(&config).queues;
        assert!(queues.all_bytes >= 60_000 * (1024 + 9 + 128));
        let others = (queues.shared_bytes, queues.queues, queues.unused_queues);
        assert_eq!(others, (16 << 20, 10_000, 4096));
    }
}
