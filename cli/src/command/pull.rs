//! `zmesh pull`: receives the tasks of a work queue, and prints them or runs a command.

mod command;
mod last_line;

use std::time::Duration;

use anyhow::Result;
use serde::Serialize;
use zmesh_client::Worker;

use crate::exit::Outcome;
use crate::flags::{concurrency, duration};
use crate::frames::{Frame, as_text};
use crate::output::{Output, printable, printable_bytes};
use crate::stderr;
use crate::target::Target;
use crate::worker::{self, Jobs};

const EXAMPLES: &str = "\
Examples:
  zmesh pull thumbs                    prints tasks; each is acked when it arrives
  zmesh pull thumbs --ack              each is acked after it is printed
  zmesh pull thumbs --count 10 --json | jq .frames
  zmesh pull thumbs --command './resize \"$(cat)\"'

Each line contains the frames of a task, separated by tabs, or {\"id\": …, \"frames\": […]}. If
a task may have been delivered before, its id ends with .1, .2 and so on. A task that is printed
into a pipe is done, even if the next program never reads it. To lose none, use --command.

With --command, the shell runs the command for each task. It reads the frames from stdin, one per
line, the id from TASK_ID, and the number of the delivery from TASK_DELIVERY. Exit code 0 acks the
task, 65 makes it a dead letter, and any other fails it. The last line on stderr becomes part of the
reason. After SIGTERM or Ctrl-C, the worker finishes the tasks that it has. A second signal ends the
commands and their children, and so does the time limit of the queue.";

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
    /// Run this shell command for each task, and ack the task by its exit code
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["json", "ack"])]
    command: Option<String>,
    /// Write the bytes of the frames unchanged, with nothing between or after them
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Run up to this number of commands at a time [default: 1]
    #[arg(long, value_name = "N", value_parser = concurrency, requires = "command")]
    concurrency: Option<usize>,
}

impl PullArgs {
    fn concurrency(&self) -> usize {
        let count = self.count.and_then(|it| it.try_into().ok());
        (self.concurrency.unwrap_or(1)).min(count.unwrap_or(usize::MAX))
    }
}

#[derive(Serialize)]
struct Task<'a> {
    id: String,
    frames: Vec<Frame<'a>>,
}

/// Works on a queue: runs `--command` for each task, or else prints the tasks.
pub(crate) fn run(args: &PullArgs) -> Result<Outcome> {
    if args.command.is_none() && is_stdout_a_pipe() {
        stderr::print(
            "warning: a task in the pipe is done, even if the next program fails or never reads \
             it. To lose none, use --command",
        );
    }

    let jobs = match args.command {
        Some(_) => Jobs::Commands,
        None => Jobs::Printed,
    };
    let worker = worker::connect(&args.target, jobs, args.timeout, async |client| {
        client.worker(&args.queue, args.concurrency()).await
    })?;
    stderr::print(&format!("waiting for tasks of {}", printable(&args.queue)));

    match &args.command {
        Some(command) => worker::run(worker, |it| command::run(args, command, it)),
        // A pipe that nobody reads must not keep its task.
        None => worker::run(worker.without_progress_reports(), |worker| {
            print_tasks(args, worker)
        }),
    }
}

#[cfg(unix)]
fn is_stdout_a_pipe() -> bool {
    use std::os::unix::fs::FileTypeExt;
    std::fs::metadata("/dev/stdout").is_ok_and(|it| it.file_type().is_fifo())
}

/// The standard library cannot tell a pipe from a file here.
#[cfg(not(unix))]
fn is_stdout_a_pipe() -> bool {
    !std::io::IsTerminal::is_terminal(&std::io::stdout())
}

fn print_tasks(args: &PullArgs, worker: &Worker) -> Result<Outcome> {
    let mut output = Output::stdout();
    for left in (0..args.count.unwrap_or(u64::MAX)).rev() {
        let Some((task, ack)) = worker::next(worker, args.timeout)? else {
            return Ok(worker::outcome_without_task(args.count));
        };
        if left == 0 {
            // Without this, the ack would bring the next task.
            worker.stop();
        }
        let id = printable_bytes(ack.id());
        let body = task.body.to_vec();
        if args.ack {
            worker::ack_printed(ack, print(args, &mut output, id, &body))?;
        } else {
            ack.done();
            print(args, &mut output, id, &body)?;
        }
    }
    Ok(Outcome::Done)
}

fn print(args: &PullArgs, output: &mut Output, id: String, body: &[Vec<u8>]) -> Result<()> {
    if args.raw {
        output.raw(body)?;
    } else if args.json {
        let frames = body.iter().map(|frame| Frame::of(frame)).collect();
        output.line(&serde_json::to_string(&Task { id, frames })?)?;
    } else {
        output.line(&as_text(body))?;
    }
    output.flush()
}
