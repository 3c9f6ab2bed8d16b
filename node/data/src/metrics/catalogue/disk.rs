//! Metrics of the disk. A node without a `data-dir` has only the histogram, which stays empty.

use zmesh_core::stats::Times;

use crate::metrics::metric::{Metric, counter, gauge, histogram};

pub(crate) const DISK_SYNC: Metric = histogram(
    "zmesh_disk_sync_seconds",
    &Times::BOUNDS,
    "Time to write and sync one batch of changes.",
);
pub const DISK_WAIT: Metric = gauge(
    "zmesh_disk_wait_seconds",
    &[],
    "How long the current batch of changes has waited for the disk without progress. The acks for \
     these changes wait, too.",
);
pub const DISK_FAILURES: Metric = counter(
    "zmesh_disk_failures_total",
    &[],
    "Failed writes to the disk. The node retries a failed write every second.",
);
pub const DISK_FILE: Metric = gauge(
    "zmesh_disk_file_bytes",
    &[],
    "Size of the database. Only nodes with a `data-dir` have this metric.",
);
pub const DISK_FREE: Metric = gauge(
    "zmesh_disk_free_bytes",
    &[],
    "Free space in the file system of `data-dir`.",
);
pub const DISK_SET_ASIDE: Metric = gauge(
    "zmesh_disk_set_aside_files",
    &[],
    "Damaged or outdated database files that the node has set aside in `data-dir`. They count \
     until you remove them.",
);
