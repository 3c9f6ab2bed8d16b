//! What the workers of a service, a work queue and a consumer group have in common.

use std::time::Duration;

use anyhow::{Result, anyhow};
use zmesh_client::{Ack, Client, ErrorKind, Task, Worker};

use crate::args::Target;
use crate::client;
use crate::exit::Outcome;

/// Timeout of the connection to the node.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for the handshake with a node, even if the timeout for messages is shorter.
const HANDSHAKE: Duration = Duration::from_secs(1);

/// Time for the last acks of a worker that ends after an error or its timeout.
pub(crate) const LINGER: Duration = Duration::from_secs(1);

/// Connects a worker. Without a timeout, it waits 10 s for a node, and for ever until the node has
/// joined the mesh.
pub(crate) fn connect<T>(
    target: &Target,
    timeout: Option<Duration>,
    open: impl AsyncFnOnce(Client) -> zmesh_client::Result<T>,
) -> Result<T> {
    let node = target.node();
    node.reach_node(timeout.unwrap_or(NODE_TIMEOUT))?;
    let patience = timeout.map_or(Duration::MAX, |it| it.max(HANDSHAKE));
    let client = client::build(client::options(target).timeout(patience))?;
    client::wait(open(client)).map_err(|error| match error.kind() {
        ErrorKind::Timeout => anyhow!(
            "{node} accepts no clients yet: is it joining or leaving the mesh? Use a longer \
             --timeout, or another --node"
        ),
        _ => client::reason(error),
    })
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
                eprintln!("warning: the last ack may be lost: {error}");
            }
        }
        _ => drop(client::within(Some(LINGER), worker.close())),
    }
    outcome
}

/// The next task; `None` if none arrives within this time.
pub(crate) fn next(worker: &Worker, patience: Option<Duration>) -> Result<Option<(Task, Ack)>> {
    let received = client::within(patience, worker.receive());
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
