//! `zmesh pull --command`: runs a command for each task.

use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::FutureExt;
use zmesh_client::{Ack, Failure, Worker};

use super::PullArgs;
use crate::exit::Outcome;
use crate::output::printable_bytes;
use crate::shell::Running;
use crate::{signals, worker};

/// The exit code that rejects a task: `EX_DATAERR` of sysexits.h.
const REJECT: i32 = 65;

/// How soon a worker notices a signal or a time limit.
const STOP_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn run(args: &PullArgs, command: &str, worker: &Worker) -> Result<Outcome> {
    let is_stopped = Arc::new(AtomicBool::new(false));
    let stop = Arc::clone(&is_stopped);
    signals::on_stop(move || stop.store(true, Ordering::Relaxed))?;
    let (mut count, mut idle_since) = (0, Instant::now());
    let is_last = |count| args.count == Some(count) || is_stopped.load(Ordering::Relaxed);
    while !is_last(count) {
        let Some((task, ack)) = worker::next(worker, Some(STOP_INTERVAL))? else {
            if args.timeout.is_some_and(|it| idle_since.elapsed() >= it) {
                return Ok(Outcome::Negative);
            }
            continue;
        };
        let (id, body) = (printable_bytes(ack.id()), task.body.to_vec());
        let input = match args.raw {
            true => body.concat(),
            false => [body.join(&b'\n'), b"\n".into()].concat(),
        };
        let status = execute(command, &id, input, &ack).inspect_err(|_| worker.stop())?;
        count += 1;
        if is_last(count) {
            // Without this, the outcome would bring the next task.
            worker.stop();
        }
        let reason = match status {
            Some(status) => format!("the command has ended with {status}"),
            None => "the command was ended at the `time-limit` of the queue".into(),
        };
        let code = status.and_then(|it| it.code());
        match code {
            Some(0) => ack.done(),
            Some(REJECT) => ack.fail(Failure::reject(&reason)),
            _ => ack.fail(&reason),
        }
        if code != Some(0) {
            eprintln!("task {id}: {reason}");
        }
        idle_since = Instant::now();
    }
    Ok(Outcome::Done)
}

/// Runs the command until it has ended. `None` if its time limit ends it.
fn execute(command: &str, id: &str, input: Vec<u8>, ack: &Ack) -> Result<Option<ExitStatus>> {
    let running = Running::start(command, input, |it| it.env("TASK_ID", id))?;
    loop {
        if let Some(output) = running.wait(STOP_INTERVAL)? {
            return Ok(Some(output.status));
        }
        if ack.expired().now_or_never().is_some() {
            return Ok(None);
        }
    }
}
