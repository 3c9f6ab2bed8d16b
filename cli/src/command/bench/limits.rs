//! Checks that the system allows the open files and threads of a load. Without them, libzmq aborts
//! the process or silently fails to connect.

use std::sync::RwLock;
use std::thread;

use anyhow::{Result, anyhow};

use super::plan::Plan;

/// Maximum number of libzmq contexts of the publishers, and of the subscribers. A context costs two
/// threads and eight files. With this many, each stays far below libzmq's limit of 1023 sockets.
pub(super) const MAX_CONTEXTS: usize = 64;

/// Raises the limit of open files, and fails if a plan needs more files or threads than allowed.
pub(super) fn check(plans: &[Plan]) -> Result<()> {
    crate::descriptors::raise_limit();
    #[cfg(unix)]
    check_files(plans.iter().map(files_needed).max().unwrap_or(0))?;
    check_threads(plans.iter().map(threads).max().unwrap_or(0))
}

fn contexts(plan: &Plan) -> usize {
    plan.publishers.min(MAX_CONTEXTS) + plan.subscribers.min(MAX_CONTEXTS)
}

/// Each client has a thread, and each context has an I/O thread and a reaper.
fn threads(plan: &Plan) -> usize {
    plan.publishers + plan.subscribers + 2 * contexts(plan)
}

/// The open files of a run, without those that are open before it.
#[cfg(unix)]
fn files_needed(plan: &Plan) -> usize {
    use super::plan::Path;
    /// The bundled libzmq uses a pair of sockets for each mailbox.
    const MAILBOX: usize = 2;
    let clients = plan.publishers + plan.subscribers;
    // A context has three mailboxes and two pollers, and a socket has one mailbox.
    let libzmq = contexts(plan) * (3 * MAILBOX + 2) + clients * MAILBOX;
    match plan.path {
        // Each publisher listens, and both ends of each connection are in this process.
        Path::Direct => libzmq + plan.publishers * (1 + 2 * plan.subscribers),
        Path::Mesh { .. } => libzmq + clients,
        // A runtime has up to four files.
        Path::Rust { .. } => 5 * clients,
        Path::Bare { .. } | Path::Nats { .. } => clients,
    }
}

#[cfg(unix)]
fn check_files(of_run: usize) -> Result<()> {
    use rustix::process::{Resource, getrlimit};
    /// For files that are open only briefly, or if the system does not list the open ones.
    const RESERVE: usize = 16;
    let open = std::fs::read_dir("/dev/fd").map_or(0, Iterator::count);
    let needed = (open + of_run + RESERVE) as u64;
    // The next run may inherit a few more files.
    let enough = needed + RESERVE as u64;
    let allowed = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    anyhow::ensure!(
        needed <= allowed,
        "this load needs {needed} open files, and the limit is {allowed}: \
         raise it with `ulimit -n {enough}`, or give fewer --publishers or --subscribers"
    );
    Ok(())
}

/// Starts the threads as a trial, because the limits of the user, of the control group and of
/// memory all apply.
fn check_threads(needed: usize) -> Result<()> {
    let gate = RwLock::new(());
    thread::scope(|scope| {
        let closed = gate.write();
        let start = |_| thread::Builder::new().spawn_scoped(scope, || drop(gate.read()));
        let started: std::io::Result<Vec<_>> = (0..needed).map(start).collect();
        drop(closed);
        started.map(drop).map_err(|error| {
            anyhow!(
                "cannot start the {needed} threads of this load ({error}): raise `ulimit -u` or \
                 the container's limit of processes, or give fewer --publishers or --subscribers"
            )
        })
    })
}
