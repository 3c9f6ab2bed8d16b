//! Defines every finding: its name, level, remedy and alert.
//!
//! `chaos-tests alerts` generates the alerts from this catalogue. Each alert needs a section in
//! docs/runbook.md.

#![allow(missing_docs, reason = "the title of each finding documents it")]

mod data;
mod edges;
mod members;
mod programs;
mod queues;
mod settings;

pub use self::data::*;
pub use self::edges::*;
pub use self::members::*;
pub use self::programs::*;
pub use self::queues::*;
pub use self::settings::*;
use super::Kind;

/// The parts of `zmesh check`, in the order of its output. Only minor findings may name a check
/// that is not listed here.
pub const CHECKS: [&str; 16] = [
    "node",
    "members",
    "views",
    "answers",
    "links",
    "slow",
    "drops",
    "disks",
    "workers",
    "copies",
    "dead_tasks",
    "drains",
    "settings",
    "endpoints",
    "certificates",
    "edges",
];

/// Every finding. Within a level, findings are in the order in which their remedies should be
/// applied.
pub const KINDS: &[Kind] = &[
    DATA_MISSING,
    MEMBER_DEAD,
    DISK_FAILING,
    NODE_SILENT,
    NODE_NOT_READY,
    NODE_JOINING,
    NODE_ALONE,
    ACKS_WAIT,
    SEEDS_GONE,
    MEMBER_SUSPECT,
    MEMBERS_TOO_FEW,
    MEMBERS_TOO_MANY,
    MESH_TOO_LARGE,
    MEMBER_UNREACHABLE,
    MEMBER_DISK_FAILING,
    MEMBER_FLAPPING,
    VIEWS_DIFFER,
    DRAIN_SLOW,
    LINK_DOWN,
    LINK_RELAYED,
    LINK_BACKLOG,
    LINK_LOSSY,
    VALUES_NEARLY_FULL,
    VALUES_OVER_LIMIT,
    VALUES_LACK_MEMORY,
    WRITES_SLOWED,
    TOMBSTONES_DROPPED,
    NO_ROOM_AFTER_LOSS,
    DATA_AT_RISK,
    MOVE_STUCK,
    DATA_MOVING,
    SINGLE_COPY,
    DISK_SLOW,
    DISK_NEARLY_FULL,
    FILE_SET_ASIDE,
    NO_DATA_DIR,
    MAX_CONNECTIONS,
    CLIENTS_REFUSED,
    WRONG_SERVER_KEY,
    CLIENTS_DENIED,
    SUBSCRIBER_DUPLICATE,
    SUBSCRIBER_WILDCARD,
    SUBSCRIBER_SLOW,
    PUBLISHERS_THROTTLED,
    MESSAGES_LOST,
    MESSAGES_DROPPED,
    DATA_DROPPED,
    SERVICE_DOWN,
    SERVICE_UNKNOWN,
    REQUEST_STUCK,
    REQUESTS_FAIL,
    ENDPOINT_DOWN,
    DELIVERIES_WAIT,
    QUEUE_PAUSED,
    QUEUE_OUTAGE,
    QUEUE_FAILING,
    WORKER_BROKEN,
    TASK_STUCK,
    TASK_FAILING,
    PUSHES_WAIT,
    CONSUMER_RESTARTING,
    STRAY_QUEUES,
    GROUP_EXPIRED,
    QUEUE_WITHOUT_WORKERS,
    QUEUE_WITHOUT_REPLICA,
    QUEUE_FULL,
    GROUP_OVERRUN,
    QUEUE_BEHIND,
    DEAD_LETTERS,
    DEAD_LETTERS_DROPPED,
    TASKS_DIED,
    TASKS_TOO_OLD,
    TASKS_OVER_BUDGET,
    SETTINGS_DIFFER,
    EDITIONS_DIFFER,
    RULE_INCOMPLETE,
    RULE_ENDING,
    RULE_REMOVED,
    RULE_WITHOUT_KEY,
    RELOAD_REFUSED,
    SCRAPE_PASSWORD,
    CERTIFICATE_EXPIRING,
    CERTIFICATE_EXPIRED,
    EDGE_AWAY,
    EDGE_DUPLICATE,
    UPLINK_OFFLINE,
    UPLINK_ROUTE_BROKEN,
    UPLINK_BEHIND,
    UPLINK_DENIED,
    UPLINK_REFUSED,
    OUTBOX_FULL,
    UPLINK_MISSING,
];

/// The finding with this name, or `None` if it comes from a later version.
pub fn named(name: &str) -> Option<&'static Kind> {
    KINDS.iter().find(|it| it.name == name)
}
