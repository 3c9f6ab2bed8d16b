//! Requires a decision for each counter: either a finding reports what it counts, or it counts no
//! loss.

use super::Kind;
use super::catalogue::*;
use crate::metrics::{Kind as Type, METRICS};

/// The counters of losses and refusals, with their findings.
const REPORTED: &[(&str, &[Kind])] = &[
    ("bytes_dropped", &[DATA_DROPPED]),
    ("config_reloads", &[RELOAD_REFUSED]),
    ("denied", &[CLIENTS_DENIED]),
    ("disk_failures", &[DISK_FAILING]),
    ("follower_gaps", &[DATA_DROPPED]),
    ("kept_evicted", &[DATA_DROPPED]),
    ("kept_refused", &[DATA_DROPPED]),
    ("kept_tombstones_dropped", &[TOMBSTONES_DROPPED]),
    ("kept_trimmed", &[DATA_DROPPED]),
    (
        "messages_dropped",
        &[MESSAGES_LOST, MESSAGES_DROPPED, DATA_DROPPED],
    ),
    ("messages_unwanted", &[DATA_DROPPED]),
    ("requests", &[SERVICE_DOWN, REQUESTS_FAIL]),
    ("service_requests", &[SERVICE_DOWN, REQUESTS_FAIL]),
    ("slow_consumers", &[SUBSCRIBER_SLOW, DATA_DROPPED]),
    (
        "tasks_ended",
        &[
            DEAD_LETTERS,
            DEAD_LETTERS_DROPPED,
            GROUP_OVERRUN,
            TASKS_TOO_OLD,
        ],
    ),
    ("uplink_forbidden", &[UPLINK_DENIED, DATA_DROPPED]),
    ("uplink_overflow", &[OUTBOX_FULL]),
];

/// The other counters, grouped by the reason why they need no finding.
const EXCUSED: &[(&str, &str)] = &[
    (
        "it counts work that was done",
        "bytes_delivered bytes_forwarded bytes_taken connections_opened events gossip_bytes \
         gossip_packets link_bytes link_compression_input_bytes link_compression_output_bytes \
         link_messages messages_acked messages_delivered messages_done messages_forwarded \
         messages_matched messages_routed messages_taken relay_bytes tasks_given tasks_taken \
         topic_messages tunnel_bytes",
    ),
    (
        "it counts changes of members and links, whose losses other counters have",
        "gossip_deaths gossip_flaps gossip_joins gossip_leaves gossip_probes gossip_refutations \
         gossip_stalls gossip_suspicions gossip_syncs link_sessions partition_moves view_changes",
    ),
    (
        "it counts connections and packets, whose senders try again",
        "connections_closed descriptor_shortages gossip_connections_closed \
         gossip_packets_rejected joins_refused links_refused",
    ),
    (
        "the data is only repeated or delayed",
        "publisher_throttled_seconds records_duplicate request_retries",
    ),
    ("the subscribers have a newer value", "kept_superseded"),
    (
        "the user has set the `time-limit`, and the task is retried",
        "jobs_expired",
    ),
    ("log lines are no data of programs", "log_lines_dropped"),
];

#[test]
fn each_counter_has_a_finding_or_a_reason_for_having_none() {
    let counters = METRICS.iter().filter(|it| it.kind == Type::Counter);
    let short = |name: &'static str| name.strip_prefix("zmesh_")?.strip_suffix("_total");
    let mut counters: Vec<_> = counters.map(|it| short(it.name).unwrap()).collect();
    let excused = EXCUSED.iter().flat_map(|(_, names)| names.split(' '));
    let mut decided: Vec<_> = REPORTED
        .iter()
        .map(|(name, _)| *name)
        .chain(excused)
        .collect();
    counters.sort_unstable();
    decided.sort_unstable();
    assert_eq!(counters, decided);

    for kind in REPORTED.iter().flat_map(|(_, kinds)| *kinds) {
        assert!(named(kind.name).is_some(), "{}", kind.name);
    }
}
