//! `zmesh pull --command`: runs a command for each task.

use std::process::ExitStatus;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::FutureExt;
use zmesh_client::{Ack, Failure, Task, Worker};

use super::PullArgs;
use super::last_line::LastLine;
use crate::exit::Outcome;
use crate::output::{printable, printable_bytes};
use crate::shell::Running;
use crate::{client, stderr, worker};

/// The exit code that rejects a task: `EX_DATAERR` of sysexits.h.
const REJECT: i32 = 65;

/// How soon a worker notices its timeout or a time limit.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How a command has ended by itself.
struct Ended {
    status: ExitStatus,
    last_line: Option<String>,
}

/// Runs the command for each task, until `--count` is reached or the worker stops. The outcome is
/// negative if the worker is idle for `--timeout`.
pub(super) fn run(args: &PullArgs, command: &str, worker: &Worker) -> Result<Outcome> {
    let mut received = 0;
    let ended = AtomicU64::new(0);
    let mut outcome = Outcome::Done;
    let next = || {
        let mut idle_since = Instant::now();
        while args.count != Some(received) {
            let is_idle = ended.load(Ordering::Relaxed) == received;
            if let Some(job) = client::within(Some(POLL_INTERVAL), worker.receive()) {
                received += 1;
                if args.count == Some(received) {
                    // Without this, the outcome would bring the next task.
                    worker.stop();
                }
                return job.map_err(client::refusal);
            } else if !is_idle {
                idle_since = Instant::now();
            } else if args.timeout.is_some_and(|it| idle_since.elapsed() >= it) {
                outcome = Outcome::Negative;
                break;
            }
        }
        Ok(None)
    };
    worker::run_each(args.concurrency(), next, |(task, ack)| {
        let done = run_task(args, command, &task, &ack).inspect_err(|_| worker.stop());
        ended.fetch_add(1, Ordering::Relaxed);
        done.map(|ended| report_outcome(ended, ack))
    })?;
    Ok(outcome)
}

/// Runs the command until it has ended. `None` if its time limit ends it.
fn run_task(args: &PullArgs, command: &str, task: &Task, ack: &Ack) -> Result<Option<Ended>> {
    let body = task.body.to_vec();
    let input = if args.raw {
        body.concat()
    } else {
        [body.join(&b'\n'), b"\n".into()].concat()
    };
    let variables = [
        ("TASK_ID", printable_bytes(ack.id())),
        ("TASK_DELIVERY", task.delivery().to_string()),
    ];
    let (errors, pipe) = LastLine::start().context("cannot open a pipe: lower --concurrency")?;
    let running = Running::start(command, input, |it| it.envs(variables).stderr(pipe))?;
    loop {
        if let Some(output) = running.wait(POLL_INTERVAL)? {
            let status = output.status;
            let last_line = errors.finish();
            return Ok(Some(Ended { status, last_line }));
        }
        if ack.expired().now_or_never().is_some() {
            return Ok(None);
        }
    }
}

fn report_outcome(ended: Option<Ended>, ack: Ack) {
    let id = printable_bytes(ack.id());
    let code = ended.as_ref().and_then(|it| it.status.code());
    let reason = match ended {
        Some(Ended { status, last_line }) => {
            let line = last_line.map_or(String::new(), |it| format!(" ({it})"));
            format!("the command has ended with {status}{line}")
        }
        None => "the command was ended at the `time-limit` of the queue".into(),
    };
    match code {
        Some(0) => return ack.done(),
        Some(REJECT) => ack.fail(Failure::reject(&reason)),
        _ => ack.fail(&reason),
    }
    stderr::print(&format!("task {id}: {}", printable(&reason)));
}
