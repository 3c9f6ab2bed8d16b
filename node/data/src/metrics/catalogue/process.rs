//! Metrics of the process: the memory of its tables, dropped log lines and missing file
//! descriptors.

use crate::metrics::metric::{Metric, counter, gauge};

pub const TABLE_BYTES: Metric = gauge(
    "zmesh_table_bytes",
    &["table"],
    "Estimated memory of each table or buffer that has no setting of its own, such as keys \
     (idempotency keys) or replies (that clients have yet to read).",
);
pub const TABLE_BUDGET: Metric = gauge(
    "zmesh_table_budget_bytes",
    &["table"],
    "Memory that these tables may take. It follows the node's memory limit.",
);
pub const LOG_LINES_DROPPED: Metric = counter(
    "zmesh_log_lines_dropped_total",
    &[],
    "Log lines that were dropped because stderr was not read in time.",
);
pub(crate) const SHORTAGES: Metric = counter(
    "zmesh_descriptor_shortages_total",
    &["wanted_for"],
    "Connections that failed because no file descriptor was free. For an incoming connection, the \
     label names the port (clients, workers, links, gossip), and the node retries ten times a \
     second. For an outgoing connection to another node, the label is dial.",
);
