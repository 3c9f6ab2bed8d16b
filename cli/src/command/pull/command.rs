//! `zmesh pull --command`: runs a command for each task.

use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::PullArgs;
use crate::exit::Outcome;
use crate::output::printable_bytes;
use crate::shell::Running;
use crate::signals;
use crate::worker::Worker;

/// The exit code that rejects a task: `EX_DATAERR` of sysexits.h.
const REJECT: i32 = 65;

/// The interval of reports of progress. It is well below the `time` of most queues.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// How soon an idle worker notices a signal.
const STOP_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn run(args: &PullArgs, command: &str, worker: &mut Worker<'_>) -> Result<Outcome> {
    let is_stopped = Arc::new(AtomicBool::new(false));
    let stop = Arc::clone(&is_stopped);
    signals::on_stop(move || stop.store(true, Ordering::Relaxed))?;
    let (mut count, mut idle_since) = (0, Instant::now());
    let is_last = |count| args.count == Some(count) || is_stopped.load(Ordering::Relaxed);
    while !is_last(count) {
        let Some(frames) = worker.next(Some(STOP_INTERVAL))? else {
            if args.timeout.is_some_and(|it| idle_since.elapsed() >= it) {
                return Ok(Outcome::Negative);
            }
            continue;
        };
        let [id, body @ ..] = &frames[..] else {
            continue;
        };
        let input = match args.raw {
            true => body.concat(),
            false => [body.join(&b'\n'), b"\n".into()].concat(),
        };
        let status = execute(command, id, input, worker)?;
        count += 1;
        if is_last(count) {
            // Without this, the outcome would bring the next task.
            worker.send(&["$zmesh.unwork", &args.queue])?;
        }
        let reason = match status {
            Some(status) => format!("the command has ended with {status}"),
            None => "the command was ended at the `time-limit` of the queue".into(),
        };
        let code = status.and_then(|it| it.code());
        match code {
            Some(0) => worker.send(&[&b"$zmesh.done"[..], id])?,
            Some(REJECT) => worker.send(&[&b"$zmesh.reject"[..], id, reason.as_bytes()])?,
            _ => worker.send(&[&b"$zmesh.failed"[..], id, reason.as_bytes()])?,
        }
        if code != Some(0) {
            eprintln!("task {}: {reason}", printable_bytes(id));
        }
        idle_since = Instant::now();
    }
    Ok(Outcome::Done)
}

/// Runs the command, and reports progress until it has ended. `None` if its time limit ends it.
fn execute(
    command: &str,
    id: &[u8],
    input: Vec<u8>,
    worker: &mut Worker<'_>,
) -> Result<Option<ExitStatus>> {
    let running = Running::start(command, input, |it| it.env("TASK_ID", printable_bytes(id)))?;
    loop {
        if let Some(output) = running.wait(REPORT_INTERVAL)? {
            return Ok(Some(output.status));
        }
        if !worker.report_progress(id)? {
            return Ok(None);
        }
    }
}
