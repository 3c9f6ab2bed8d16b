//! Counts connections that fail because no file descriptor is free, and logs the remedy now and
//! then.

use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::Metrics;
use crate::metrics::SHORTAGES;

/// How often a shortage is logged. A shortage lasts until an operator acts, and meanwhile each port
/// fails ten times a second.
const LOG_AGAIN: Duration = Duration::from_secs(300);

/// When a shortage was last logged. This is global, because the limit applies to the whole process.
static LOGGED: Mutex<Option<Instant>> = Mutex::new(None);

/// The values of the label `wanted_for`: the ports that accept connections, and `dial` for
/// connections to other nodes.
pub(crate) const WANTED_FOR: [&str; 5] = ["clients", "workers", "links", "gossip", "dial"];

/// Counts and logs a connection that failed. `wanted_for` is one of [`WANTED_FOR`].
pub(crate) fn report(metrics: &Metrics, wanted_for: &'static str, error: &io::Error) {
    metrics.add(&SHORTAGES, &[wanted_for], 1);
    let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
    if logged.is_some_and(|at| at.elapsed() < LOG_AGAIN) {
        return;
    }
    *logged = Some(Instant::now());
    let remedy = if is_shortage(error) {
        "raise the limit of open files: `ulimit -n`, LimitNOFILE= of systemd, `--ulimit \
             nofile=` of Docker"
    } else {
        "see what the error says about this host"
    };
    tracing::warn!(%error, wanted_for, remedy, "no new connections: the node keeps trying");
}

/// Whether this process, or the whole host, has too many files open.
#[cfg(unix)]
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let errno = Errno::from_io_error(error);
    matches!(errno, Some(Errno::MFILE | Errno::NFILE))
}

/// Other systems have no such limit.
#[cfg(not(unix))]
pub(crate) fn is_shortage(_: &io::Error) -> bool {
    false
}
