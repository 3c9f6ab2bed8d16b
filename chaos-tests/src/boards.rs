//! Reads and checks the Grafana boards of `dashboards/grafana`.

pub mod check;
pub mod expression;
pub mod metrics_page;
pub mod model;

use std::fs;

use anyhow::{Context, Result};

use crate::root;
use model::Board;

/// The boards, in the order in which an operator needs them.
pub const BOARDS: [&str; 5] = ["mesh", "work", "node", "messages", "gossip"];

/// Metrics that no board shows, with the reason.
pub const NOT_ON_A_BOARD: &[(&str, &str)] = &[
    (
        "zmesh_view_hash",
        "the hash is useful only for checking that all nodes see the same members. The \
         dashboards Mesh and Gossip show the number of different hashes, which should be 1. \
         The Prometheus recording rule `zmesh:views` computes this number",
    ),
    (
        "process_virtual_memory_bytes",
        "this memory is only reserved. The dashboards show the memory in use, \
         `process_resident_memory_bytes`",
    ),
    (
        "zmesh_tasks_bytes",
        "the dashboards show the similar `zmesh_tasks_open_bytes`, which includes only the tasks \
         that count against the memory limit `tasks-budget`",
    ),
    (
        "zmesh_queue_memory_bytes",
        "you need this metric only to tune `queue-budget`, the memory limit for subscribers' \
         buffers",
    ),
    (
        "zmesh_config_reloads_total",
        "the console warns you if a node has refused to reload its settings",
    ),
    (
        "zmesh_config_hash",
        "the value is useful only for comparing nodes, and an alert fires if their \
         settings differ",
    ),
    (
        "zmesh_certificate_valid_seconds",
        "only nodes with a TLS certificate have this metric, and the console warns you before a \
         certificate expires",
    ),
    (
        "zmesh_uplink_up",
        "only edges have this metric, and the console warns you if an edge is offline",
    ),
    (
        "zmesh_key_last_used_timestamp_seconds",
        "you need this metric only when you replace the mesh's key, to see whether the old key is \
         still in use",
    ),
    (
        "zmesh_denied_total",
        "this count of refused operations is 0 unless you restrict the permissions of clients. \
         `zmesh connections` shows the count for each client",
    ),
    (
        "zmesh_log_lines_dropped_total",
        "the log itself shows where lines are missing, and how many",
    ),
    (
        "zmesh_descriptor_shortages_total",
        "the alert ZmeshNoDescriptors warns you if a node runs out of file descriptors, and the \
         dashboard Node shows the number of open files",
    ),
];

/// Metrics of the process from the `prometheus` crate, on Linux: name, type and description.
pub const PROCESS_METRICS: &[(&str, &str, &str)] = &[
    (
        "process_cpu_seconds_total",
        "counter",
        "CPU time used, in user and system mode.",
    ),
    ("process_max_fds", "gauge", "Maximum number of open files."),
    ("process_open_fds", "gauge", "Number of open files."),
    (
        "process_resident_memory_bytes",
        "gauge",
        "Memory that the process uses.",
    ),
    (
        "process_start_time_seconds",
        "gauge",
        "Start time of the process, in seconds since 1970.",
    ),
    ("process_threads", "gauge", "Threads of the process."),
    (
        "process_virtual_memory_bytes",
        "gauge",
        "Virtual memory that the process has reserved.",
    ),
];

/// Reads one board.
pub fn read(name: &str) -> Result<Board> {
    let path = root().join(format!("dashboards/grafana/{name}.json"));
    let text = fs::read_to_string(&path)
        .with_context(|| format!("cannot read the board {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} is not a valid board", path.display()))
}

/// Reads all boards, with the names of their files.
pub fn read_all() -> Result<Vec<(&'static str, Board)>> {
    BOARDS.iter().map(|name| Ok((*name, read(name)?))).collect()
}
