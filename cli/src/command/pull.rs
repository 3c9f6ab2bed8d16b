//! `zmesh pull`: receives the tasks of a work queue, and prints them.

use std::time::Duration;

use anyhow::Result;
use serde::Serialize;

use crate::args::{Target, duration};
use crate::exit::Outcome;
use crate::frames::{Frame, as_text};
use crate::output::{Output, printable, printable_bytes};
use crate::worker::{Worker, registration};

const EXAMPLES: &str = "\
Examples:
  zmesh pull thumbs                    prints tasks; each is acked when it arrives
  zmesh pull thumbs --ack              each is acked after it is printed, so none is lost
  zmesh pull thumbs --count 10 --json | jq .frames

Each line contains the frames of a task, separated by tabs, or {\"id\": …, \"frames\": […]}. If
a task may have been delivered before, its id ends with .1, .2 and so on.";

/// `zmesh pull`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PullArgs {
    #[command(flatten)]
    target: Target,
    /// Name of the queue
    queue: String,
    /// Ack each task when it is printed, instead of when it arrives
    #[arg(long)]
    ack: bool,
    /// Exit after this number of tasks
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Exit if no task arrives within this time
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// Print one JSON object per task
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Task<'a> {
    id: String,
    frames: Vec<Frame<'a>>,
}

pub(crate) fn run(args: &PullArgs) -> Result<Outcome> {
    let come = registration(&["$zmesh.work", &args.queue, "1"]);
    let mut worker = Worker::connect(&args.target, vec![come], args.timeout)?;
    eprintln!("waiting for tasks of {}", printable(&args.queue));
    let mut output = Output::stdout();
    let mut count = 0;
    while args.count.is_none_or(|most| count < most) {
        let Some(frames) = worker.next(args.timeout)? else {
            return Ok(Outcome::Negative);
        };
        let [id, body @ ..] = &frames[..] else {
            continue;
        };
        count += 1;
        let done = || {
            if args.count == Some(count) {
                // Without this, `done` would bring the next task.
                worker.send(&["$zmesh.unwork", &args.queue])?;
            }
            worker.send(&[&b"$zmesh.done"[..], id])
        };
        if !args.ack {
            done()?;
        }
        output.line(&match args.json {
            true => serde_json::to_string(&Task {
                id: printable_bytes(id),
                frames: body.iter().map(|frame| Frame::of(frame)).collect(),
            })?,
            false => as_text(body),
        })?;
        output.flush()?;
        if args.ack {
            done()?;
        }
    }
    Ok(Outcome::Done)
}
