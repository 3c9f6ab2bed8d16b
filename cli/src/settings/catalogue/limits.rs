//! Settings that limit connections, messages and memory.

use std::time::Duration;

use zmesh_node::settings::QueuePolicy;

use super::{GIB, KIB, LIMITS, MIB, Setting, count, size, text, units};

pub(super) const MEMORY_LIMIT: Setting = Setting {
    name: "memory-limit",
    value_name: "SIZE",
    help: "Memory that is available to the node (default: cgroup and ulimit)",
    details: "The node lowers the default sizes in this table to fit this limit, but never lowers \
              a size that you have set.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .size(64 * MIB..=1024 * 1024 * GIB)
            .map(|bytes| s.node.memory_limit = Some(bytes))
    },
    show: |s| s.node.memory_limit.and_then(size),
};

pub(super) const MAX_MESSAGE: Setting = Setting {
    name: "max-message",
    value_name: "SIZE",
    help: "Maximum size of a message, all frames together",
    details: "",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .size(KIB..=GIB)
            .map(|bytes| s.node.limits.max_message_bytes = bytes)
    },
    show: |s| size(s.node.limits.max_message_bytes),
};

pub(super) const MAX_FRAMES: Setting = Setting {
    name: "max-frames",
    value_name: "N",
    help: "Maximum number of frames in a message",
    details: "",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .number(1..=1_000_000)
            .map(|most| s.node.limits.max_frames = most as usize)
    },
    show: |s| count(s.node.limits.max_frames),
};

pub(super) const MAX_CONNECTIONS: Setting = Setting {
    name: "max-connections",
    value_name: "N",
    help: "Maximum number of connections, including HTTP",
    details: "A node that has reached this limit still answers health checks.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .number(1..=1_000_000)
            .map(|most| s.node.limits.max_connections = most as usize)
    },
    show: |s| count(s.node.limits.max_connections),
};

pub(super) const MAX_SUBSCRIPTIONS: Setting = Setting {
    name: "max-subscriptions",
    value_name: "N",
    help: "Maximum number of subscriptions of one connection",
    details: "",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .number(1..=10_000_000)
            .map(|most| s.node.limits.max_subscriptions = most as usize)
    },
    show: |s| count(s.node.limits.max_subscriptions),
};

pub(super) const HANDSHAKE_TIMEOUT: Setting = Setting {
    name: "handshake-timeout",
    value_name: "DURATION",
    help: "Maximum time for the handshake of a client",
    details: "A slower client is disconnected.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .duration(Duration::from_millis(100)..=Duration::from_secs(300))
            .map(|duration| s.node.limits.handshake_timeout = duration)
    },
    show: |s| text(&units::show_duration(s.node.limits.handshake_timeout)),
};

pub(super) const CONNECTION_BUDGET: Setting = Setting {
    name: "connection-budget",
    value_name: "SIZE",
    help: "Maximum bytes in flight of one publisher",
    details: "A message is in flight until the nodes of its subscribers have confirmed it. At this \
              limit, the publisher waits. The value cannot be larger than `node-budget`.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .size(64 * KIB..=64 * GIB)
            .map(|bytes| s.node.limits.connection_budget_bytes = bytes)
    },
    show: |s| size(s.node.limits.connection_budget_bytes),
};

pub(super) const NODE_BUDGET: Setting = Setting {
    name: "node-budget",
    value_name: "SIZE",
    help: "Maximum bytes in flight of all publishers together",
    details: "",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .size(MIB..=1024 * GIB)
            .map(|bytes| s.node.limits.node_budget_bytes = bytes)
    },
    show: |s| size(s.node.limits.node_budget_bytes),
};

pub(super) const TASKS_BUDGET: Setting = Setting {
    name: "tasks-budget",
    value_name: "SIZE",
    help: "Memory for all work queues; when it is full, the largest queues accept no tasks",
    details: "The budget covers the queues that the node owns. Copies of other nodes' queues \
              count, too, but only if `memory-limit` has lowered the default of this setting.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .size(MIB..=1024 * GIB)
            .map(|bytes| s.node.limits.tasks_budget_bytes = bytes)
    },
    show: |s| size(s.node.limits.tasks_budget_bytes),
};

pub(super) const QUEUE_SIZE: Setting = Setting {
    name: "queue-size",
    value_name: "SIZE",
    help: "Size of the buffer for one subscriber's unread messages",
    details: "When the buffer is full, `queue-policy` applies.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .size(64 * KIB..=64 * GIB)
            .map(|bytes| s.node.queue.bytes = bytes)
    },
    show: |s| size(s.node.queue.bytes),
};

pub(super) const QUEUE_BUDGET: Setting = Setting {
    name: "queue-budget",
    value_name: "SIZE",
    help: "Memory for the buffers of all subscribers together",
    details: "When this memory is used up, subscribers that are not reading lose messages.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .size(MIB..=1024 * GIB)
            .map(|bytes| s.node.limits.queue_budget_bytes = bytes)
    },
    show: |s| size(s.node.limits.queue_budget_bytes),
};

pub(super) const QUEUE_POLICY: Setting = Setting {
    name: "queue-policy",
    value_name: "POLICY",
    help: "Policy for a full buffer: drop-newest, drop-oldest, disconnect, block",
    details: "The policy applies when the buffer of a slow subscriber is full. The first two \
              policies drop messages, `disconnect` closes the subscriber's connection, and `block` \
              makes the publishers wait.",
    heading: LIMITS,
    repeated: false,
    apply: |s, given| {
        given
            .choice(&QueuePolicy::ALL)
            .map(|policy| s.node.queue.policy = policy)
    },
    show: |s| {
        QueuePolicy::ALL
            .iter()
            .find(|(_, policy)| *policy == s.node.queue.policy)
            .and_then(|(name, _)| text(name))
    },
};
