//! Defines every metric of a node: its name, type, labels and help text.
//!
//! Each label has a bounded set of values: a fixed list in this code, the names of members, or at
//! most twenty topics, services or queues. Every series also has the labels `cluster` and `node`.

mod disk;
mod edges;
mod findings;
mod gossip;
mod kept;
mod process;
mod queues;
mod relays;
mod requests;
mod tunnels;

use zmesh_core::stats::Times;

pub use self::disk::*;
pub use self::edges::*;
pub use self::findings::*;
pub use self::gossip::*;
pub use self::kept::*;
pub use self::process::*;
pub use self::queues::*;
pub use self::relays::*;
pub use self::requests::*;
pub use self::tunnels::*;
use super::metric::{Metric, counter, gauge, histogram};

/// Every metric of a node, except those of its process (`process_*`).
pub const METRICS: &[Metric] = &[
    FINDING,
    FINDING_MUTED,
    BUILD_INFO,
    READY,
    STATE,
    STANDBY,
    DRAIN_SECONDS,
    DRAIN_TIMEOUT,
    CONFIG_HASH,
    CONFIG_RELOADS,
    CERTIFICATE_VALID,
    LOG_LINES_DROPPED,
    SHORTAGES,
    KEPT_TOPICS,
    KEPT_BYTES,
    KEPT_LIMIT,
    KEPT_EVICTED,
    KEPT_TRIMMED,
    KEPT_REFUSED,
    KEPT_SUPERSEDED,
    FOLLOWER_GAPS,
    TOMBSTONES_DROPPED,
    TABLE_BYTES,
    TABLE_BUDGET,
    MOVE_LEFT,
    DISK_SYNC,
    DISK_WAIT,
    DISK_FAILURES,
    DISK_FILE,
    DISK_FREE,
    DISK_SET_ASIDE,
    MEMBERS,
    VIEW_HASH,
    VIEW_MEMBERS,
    VIEW_CHANGES,
    SUSPICIONS,
    REFUTATIONS,
    DEATHS,
    LEAVES,
    JOINS,
    FLAPS,
    STALLS,
    HEALTH,
    SYNCS,
    JOINS_REFUSED,
    DENIED,
    KEY_USED,
    PROBE_RTT,
    PROBES,
    GOSSIP_PACKETS,
    GOSSIP_BYTES,
    GOSSIP_REJECTED,
    GOSSIP_CLOSED,
    GOSSIP_LAG,
    LINKS,
    LINK_UP,
    LINK_MESSAGES,
    LINK_BYTES,
    LINK_PENDING,
    LINK_RTT,
    LINK_SESSIONS,
    LINK_RELAYED,
    RELAY_CONNECTIONS,
    RELAY_BYTES,
    LINKS_REFUSED,
    COMPRESSION_INPUT,
    COMPRESSION_OUTPUT,
    CONNECTIONS,
    CONNECTIONS_OPENED,
    CONNECTIONS_CLOSED,
    ENDPOINTS,
    TUNNEL_CONNECTIONS,
    TUNNEL_BYTES,
    EDGES,
    EDGES_OTHER_VERSION,
    EDGE_SILENCE,
    EDGE_BACKLOG,
    EDGE_INFO,
    UPLINK_UP,
    UPLINK_WAIT,
    UPLINK_OVERFLOW,
    UPLINK_FORBIDDEN,
    SUBSCRIPTIONS,
    SUBSCRIPTION_READY,
    QUEUED_BYTES,
    QUEUE_MEMORY,
    QUEUED_MESSAGES,
    QUEUES_FULL,
    SUBSCRIBERS_SLOW,
    SLOW_CONSUMERS,
    PUBLISHERS_THROTTLED,
    THROTTLED_SECONDS,
    TAKEN,
    TAKEN_BYTES,
    DONE,
    DONE_SECONDS,
    ROUTED,
    ACKED,
    REQUESTS,
    SERVICE_REQUESTS,
    REQUEST_SECONDS,
    REQUESTS_IN_FLIGHT,
    REQUESTS_WAITING,
    REQUEST_RETRIES,
    BREAKERS_OPEN,
    WORKERS,
    TASKS_TAKEN,
    TASKS_UNCOMMITTED,
    TASKS_GIVEN,
    TASKS_ENDED,
    TASKS,
    QUEUE_TASKS,
    WORKERS_BY_QUEUE,
    QUEUE_USAGE,
    QUEUES_USAGE,
    QUEUE_OLDEST,
    TASKS_OLDEST,
    OLDEST,
    GROUP_MESSAGES,
    TASKS_UNATTENDED,
    JOBS_EXPIRED,
    QUEUES_STOPPED,
    TASK_BYTES,
    TASK_OPEN_BYTES,
    TASK_BUDGET,
    QUEUES,
    STRAY_QUEUES,
    QUEUE_WORKERS,
    FORWARDED,
    FORWARDED_BYTES,
    MATCHED,
    DELIVERED,
    DELIVERED_BYTES,
    DROPPED,
    MESSAGES_UNWANTED,
    DROPPED_BYTES,
    DUPLICATE_RECORDS,
    UNDONE_BYTES,
    UNDONE_MESSAGES,
    UNACKED_BYTES,
    UNACKED_MESSAGES,
    TOPIC_MESSAGES,
    PARTITIONS_OWNED,
    RING_SHARE,
    PARTITION_MOVES,
    PARTITION_MOVE_WAIT,
    MOVING_PARTITIONS,
    DATA_LAG,
    EVENTS,
];

pub(crate) const BUILD_INFO: Metric = gauge(
    "zmesh_build_info",
    &["version"],
    "Always 1; the label contains the version.",
);
pub const READY: Metric = gauge(
    "zmesh_ready",
    &[],
    "1 while the node accepts messages, otherwise 0.",
);
pub const STATE: Metric = gauge(
    "zmesh_state",
    &["state"],
    "1 for the current state of the node (joining, ready, leaving), 0 for the others.",
);
pub const DRAIN_SECONDS: Metric = gauge(
    "zmesh_drain_seconds",
    &[],
    "Time since the node started to drain; 0 if it is not draining.",
);
pub const DRAIN_TIMEOUT: Metric = gauge(
    "zmesh_drain_timeout_seconds",
    &[],
    "Maximum time for draining (drain-timeout).",
);
pub const CONFIG_HASH: Metric = gauge(
    "zmesh_config_hash",
    &[],
    "Upper 48 bits of a hash of the settings that should be equal on all nodes. The hash excludes \
     name, zone, weight, addresses, seeds, drain-timeout and logging.",
);

pub const KEY_USED: Metric = gauge(
    "zmesh_key_last_used_timestamp_seconds",
    &["key"],
    "When a client or another node last used this key of the mesh; 0 if the key has not been used \
     since this node started. The label is the beginning of the public key. An old key can be \
     removed when it is no longer used.",
);
pub const DENIED: Metric = counter(
    "zmesh_denied_total",
    &["right"],
    "Messages, subscriptions and requests that were refused because the client has no permission, \
     by the missing right.",
);
pub const CONFIG_RELOADS: Metric = counter(
    "zmesh_config_reloads_total",
    &["result"],
    "Reloads of the settings (SIGHUP), by result (applied, unchanged, refused).",
);

pub const LINKS: Metric = gauge(
    "zmesh_links",
    &["state"],
    "Links to other nodes, by state (up, down).",
);
pub const LINK_UP: Metric = gauge(
    "zmesh_link_up",
    &["peer"],
    "1 while the link to this member is up.",
);
pub const LINK_MESSAGES: Metric = counter(
    "zmesh_link_messages_total",
    &["peer"],
    "Client messages sent over the link to this member: published messages, requests, replies and \
     tasks. Resent messages count again.",
);
pub const LINK_BYTES: Metric = counter(
    "zmesh_link_bytes_total",
    &["peer"],
    "Bytes of the client messages sent over the link to this member, and of control messages for \
     requests and tasks.",
);
pub const LINK_PENDING: Metric = gauge(
    "zmesh_link_pending_bytes",
    &["peer"],
    "Bytes of published messages that wait for the link to this member.",
);
pub const LINK_RTT: Metric = gauge(
    "zmesh_link_rtt_seconds",
    &["peer"],
    "Round-trip time of the last ping over the link to this member, including the time that the \
     ping waited behind other messages.",
);
pub const LINK_SESSIONS: Metric = counter(
    "zmesh_link_sessions_total",
    &["peer"],
    "Times that the link to this member came up.",
);
pub(crate) const COMPRESSION_INPUT: Metric = counter(
    "zmesh_link_compression_input_bytes_total",
    &[],
    "Bytes that links have tried to compress.",
);
pub(crate) const COMPRESSION_OUTPUT: Metric = counter(
    "zmesh_link_compression_output_bytes_total",
    &[],
    "Size after compression of the bytes that links have tried to compress.",
);
pub(crate) const LINKS_REFUSED: Metric = counter(
    "zmesh_links_refused_total",
    &["reason"],
    "Connections to the link port that were refused, or closed because of invalid data, by reason.",
);

pub const CONNECTIONS: Metric = gauge(
    "zmesh_connections",
    &["socket_type"],
    "Clients connected by ZMTP, by their socket type.",
);
pub(crate) const CONNECTIONS_OPENED: Metric = counter(
    "zmesh_connections_opened_total",
    &["socket_type"],
    "Completed ZMTP handshakes, by the socket type of the client.",
);
pub(crate) const CONNECTIONS_CLOSED: Metric = counter(
    "zmesh_connections_closed_total",
    &["reason"],
    "Closed connections to the client port, by reason.",
);
pub const ENDPOINTS: Metric = gauge(
    "zmesh_endpoints",
    &["state"],
    "Endpoints of this node, by state: bound (listening), with a connection (connected), left to \
     another node by `failover` (standby), or unable to bind or connect (down). Includes tunnels.",
);
pub const SUBSCRIPTIONS: Metric = gauge(
    "zmesh_subscriptions",
    &[],
    "Distinct prefixes that this node's clients subscribe to.",
);
pub(crate) const SUBSCRIPTION_READY: Metric = histogram(
    "zmesh_subscription_ready_seconds",
    &Times::BOUNDS,
    "Time from a subscription until all members have acked it.",
);
pub const QUEUED_BYTES: Metric = gauge("zmesh_queued_bytes", &[], "Bytes in subscribers' buffers.");
pub const QUEUE_MEMORY: Metric = gauge(
    "zmesh_queue_memory_bytes",
    &[],
    "Memory of subscribers' buffers, at most `queue-budget`. A message in several buffers counts \
     once. Messages with the policy `block` do not count.",
);
pub const QUEUED_MESSAGES: Metric = gauge(
    "zmesh_queued_messages",
    &[],
    "Messages in subscribers' buffers.",
);
pub const SUBSCRIBERS_SLOW: Metric = gauge(
    "zmesh_subscribers_slow",
    &[],
    "Slow subscribers: their buffer was full, and they have not caught up since.",
);
pub const QUEUES_FULL: Metric = gauge(
    "zmesh_queues_full",
    &[],
    "Subscribers whose buffer is full.",
);
pub const SLOW_CONSUMERS: Metric = counter(
    "zmesh_slow_consumers_total",
    &["action"],
    "Times that a subscriber became slow because its buffer was full, by the buffer's policy \
     (drop_newest, drop_oldest, disconnect, block).",
);
pub const PUBLISHERS_THROTTLED: Metric = gauge(
    "zmesh_publishers_throttled",
    &[],
    "Publishers that the node does not read from, because they have too many bytes in flight.",
);
pub const THROTTLED_SECONDS: Metric = counter(
    "zmesh_publisher_throttled_seconds_total",
    &[],
    "Total time for which publishers were throttled, measured four times a second.",
);

pub const TAKEN: Metric = counter(
    "zmesh_messages_taken_total",
    &[],
    "Messages received from publishers.",
);
pub const TAKEN_BYTES: Metric = counter(
    "zmesh_bytes_taken_total",
    &[],
    "Bytes received from publishers.",
);
pub const DONE: Metric = counter(
    "zmesh_messages_done_total",
    &[],
    "Messages of this node's publishers that all interested nodes have acked.",
);
pub const DONE_SECONDS: Metric = histogram(
    "zmesh_message_done_seconds",
    &Times::BOUNDS,
    "Time from receiving a message from its publisher until all interested nodes have acked it, \
     measured by the clock of this node. If no client waits for an ack, the node may postpone \
     asking for acks. That delay is not counted.",
);
pub const ROUTED: Metric = counter(
    "zmesh_messages_routed_total",
    &[],
    "Messages that this node has sent to interested nodes, counted once for each of these nodes.",
);
pub const ACKED: Metric = counter(
    "zmesh_messages_acked_total",
    &[],
    "Messages that this node has sent to interested nodes, and that these nodes have acked.",
);
pub const FORWARDED: Metric = counter(
    "zmesh_messages_forwarded_total",
    &[],
    "Messages sent over links. Resent messages count again.",
);
pub const FORWARDED_BYTES: Metric =
    counter("zmesh_bytes_forwarded_total", &[], "Bytes sent over links.");
pub const MATCHED: Metric = counter(
    "zmesh_messages_matched_total",
    &[],
    "Messages for this node's subscribers, counted once for each subscriber.",
);
pub const DELIVERED: Metric = counter(
    "zmesh_messages_delivered_total",
    &[],
    "Messages written to subscribers' sockets, or delivered by another node that the subscriber is \
     connected to.",
);
pub const DELIVERED_BYTES: Metric = counter(
    "zmesh_bytes_delivered_total",
    &[],
    "Bytes written to subscribers' sockets.",
);
pub const DROPPED: Metric = counter(
    "zmesh_messages_dropped_total",
    &["reason", "place"],
    "Dropped messages, by reason and place: the publisher's node (origin), the node that routes \
     the message to the subscribers' nodes (owner), or the subscriber's node (subscriber).",
);
pub const DROPPED_BYTES: Metric = counter(
    "zmesh_bytes_dropped_total",
    &["reason", "place"],
    "Bytes of dropped messages, by reason and place.",
);
pub const DUPLICATE_RECORDS: Metric = counter(
    "zmesh_records_duplicate_total",
    &[],
    "Records (batches of messages) that arrived twice and were skipped. Nodes resend records after \
     a link or an owner is lost.",
);
pub const UNDONE_BYTES: Metric = gauge(
    "zmesh_undone_bytes",
    &[],
    "Bytes received from publishers that some interested node has not acked yet.",
);
pub const UNDONE_MESSAGES: Metric = gauge(
    "zmesh_undone_messages",
    &[],
    "Messages received from publishers that some interested node has not acked yet.",
);
pub const UNACKED_BYTES: Metric = gauge(
    "zmesh_unacked_bytes",
    &[],
    "Bytes that this node has sent to interested nodes, and that are not acked yet.",
);
pub const UNACKED_MESSAGES: Metric = gauge(
    "zmesh_unacked_messages",
    &[],
    "Messages that this node has sent to interested nodes, and that are not acked yet.",
);
pub const TOPIC_MESSAGES: Metric = counter(
    "zmesh_topic_messages_total",
    &["topic"],
    "Messages of the twenty busiest topics of this node's publishers, counted from the time when \
     the topic entered the top twenty. All other topics are counted together as _other. Above a \
     few thousand messages a second, the count is estimated from a sample of one in sixteen \
     batches of messages.",
);

pub const PARTITIONS_OWNED: Metric = gauge(
    "zmesh_partitions_owned",
    &[],
    "Partitions that this node owns.",
);
pub const RING_SHARE: Metric = gauge(
    "zmesh_ring_share",
    &[],
    "Share of all partitions that this node owns, from 0 to 1.",
);
pub const PARTITION_MOVES: Metric = counter(
    "zmesh_partition_moves_total",
    &["direction", "cause"],
    "Partitions that this node gained or lost, because a member joined (join), left gracefully \
     (leave) or died (death), or to balance the shares (balance).",
);
pub const PARTITION_MOVE_WAIT: Metric = histogram(
    "zmesh_partition_move_wait_seconds",
    &Times::BOUNDS,
    "Time for which messages of a moved partition waited for its old owner.",
);
pub const MOVING_PARTITIONS: Metric = gauge(
    "zmesh_moving_partitions",
    &[],
    "Partitions whose messages wait to go to a new owner, because the old owner has not finished \
     yet.",
);

pub(crate) const DATA_LAG: Metric = histogram(
    "zmesh_data_lag_seconds",
    &Times::BOUNDS,
    "Delay of the thread that handles messages, measured four times a second.",
);
pub(crate) const EVENTS: Metric = counter(
    "zmesh_events_total",
    &["event"],
    "Events that this node has recorded, by kind. GET /api/v1/events lists the latest ones.",
);

#[cfg(test)]
mod tests;
