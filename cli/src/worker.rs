//! What the workers of a service, a work queue and a consumer group have in common.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use zmesh_client::{Ack, Client, ErrorKind, Task, Worker};

use crate::exit::Outcome;
use crate::target::Target;
use crate::{client, shell, signals, stderr};

/// Timeout of the connection to the node.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for the handshake with a node, even if the timeout for messages is shorter.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

/// Time for the last acks of a worker that ends after an error or its timeout.
pub(crate) const LINGER: Duration = Duration::from_secs(1);

/// How long a worker that only prints may take after a signal. It could block for ever if nobody
/// reads its output.
pub(crate) const PRINT_TIMEOUT: Duration = Duration::from_secs(3);

static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// What a worker does with its jobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Jobs {
    Printed,
    Commands,
}

/// Connects a worker, which the first signal stops. Without a timeout, it waits 10 s for a node,
/// and for ever until the node has joined the mesh.
pub(crate) fn connect<T>(
    target: &Target,
    jobs: Jobs,
    timeout: Option<Duration>,
    open: impl AsyncFnOnce(Client) -> zmesh_client::Result<T>,
) -> Result<T> {
    let node = target.node();
    client::reach(target, timeout.unwrap_or(NODE_TIMEOUT))?;
    let client_timeout = timeout.map_or(Duration::MAX, |it| it.max(HANDSHAKE_TIMEOUT));
    let client = client::build(client::options(target).timeout(client_timeout))?;
    let worker = client::wait(open(client.clone())).map_err(|error| match error.kind() {
        ErrorKind::Timeout => anyhow!(
            "{node} accepts no clients yet: is it joining or leaving the mesh? Use a longer \
             --timeout, or another --node"
        ),
        _ => client::reason(error),
    })?;
    signals::on_stop(move || {
        IS_STOPPED.store(true, Ordering::Relaxed);
        client.stop();
        if jobs == Jobs::Printed {
            std::thread::sleep(PRINT_TIMEOUT);
            shell::exit(2);
        }
    })?;
    Ok(worker)
}

/// The outcome of a worker that has got no further task, although it has waited for `count`.
pub(crate) fn outcome_without_task(count: Option<u64>) -> Outcome {
    if IS_STOPPED.load(Ordering::Relaxed) && count.is_none() {
        Outcome::Done
    } else {
        Outcome::Negative
    }
}

/// Runs each job in a thread, `concurrency` at a time. After an error, `work` must stop the worker.
pub(crate) fn run_each<J: Send>(
    concurrency: usize,
    mut next: impl FnMut() -> Result<Option<J>>,
    work: impl Fn(J) -> Result<()> + Sync,
) -> Result<()> {
    let (ended, ends) = mpsc::channel();
    std::thread::scope(|scope| {
        let mut running = 0;
        loop {
            if running == concurrency {
                ends.recv()??;
                running -= 1;
            }
            let Some(job) = next()? else {
                return anyhow::Ok(());
            };
            let work = &work;
            let ended = ended.clone();
            let thread =
                std::thread::Builder::new().spawn_scoped(scope, move || ended.send(work(job)));
            thread.context("cannot start a thread: lower --concurrency")?;
            running += 1;
        }
    })?;
    ends.try_iter().collect()
}

/// Runs the loop of a worker, and then waits until a node has its acks.
pub(crate) fn run(
    worker: Worker,
    work: impl FnOnce(&Worker) -> Result<Outcome>,
) -> Result<Outcome> {
    let outcome = work(&worker);
    match outcome {
        Ok(Outcome::Done) => {
            client::wait(worker.sent());
            if let Err(error) = client::wait(worker.close()) {
                stderr::print(&format!("warning: the last ack may be lost: {error}"));
            }
        }
        _ => {
            client::within(Some(LINGER), worker.close());
        }
    }
    outcome
}

/// The next task; `None` after a signal, or if none arrives within this time.
pub(crate) fn next(worker: &Worker, timeout: Option<Duration>) -> Result<Option<(Task, Ack)>> {
    let received = client::within(timeout, worker.receive());
    received.unwrap_or(Ok(None)).map_err(client::refusal)
}

/// Acks a task if it was printed. A closed pipe is not the task's failure, so it stays in flight
/// until the program has ended.
pub(crate) fn ack_printed(ack: Ack, printed: Result<()>) -> Result<()> {
    match printed {
        Ok(()) => ack.done(),
        Err(_) => std::mem::forget(ack),
    }
    printed
}
