//! `zmesh reply`: a worker of a service on the command line.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Serialize;
use zmesh_client::{Frames, Reply, Server};

use crate::exit::Outcome;
use crate::flags::concurrency;
use crate::frames::Frame;
use crate::output::{self, printable, printable_bytes};
use crate::shell::Running;
use crate::target::Target;
use crate::worker::Jobs;
use crate::{client, stderr, worker};

/// Credit of a worker that only echoes.
const ECHO_CREDIT: usize = 100;

const EXAMPLES: &str = "\
Examples:
  zmesh reply echo --echo                         replies with the body of the request
  zmesh reply upper --command 'tr a-z A-Z'        replies with the output of a command

The shell runs the command for each request. It reads the frames of the body from stdin, one per
line, and each line of its output is a frame of the reply. If its exit code is not 0, the requester
gets the error `failed` instead. After SIGTERM or Ctrl-C, the worker finishes the requests that it
has. A second signal ends the commands and their children.";

/// `zmesh reply`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(group = clap::ArgGroup::new("answer").required(true).args(["echo", "command"]))]
pub(crate) struct ReplyArgs {
    #[command(flatten)]
    target: Target,
    /// Name of the service
    service: String,
    /// Reply with the body of the request
    #[arg(long)]
    echo: bool,
    /// Reply with the output of this shell command
    #[arg(long, value_name = "COMMAND")]
    command: Option<String>,
    /// Run up to this number of commands at a time [default: 1]
    #[arg(long, value_name = "N", value_parser = concurrency, conflicts_with = "echo")]
    concurrency: Option<usize>,
    /// Print one JSON object per request
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Answered<'a> {
    id: String,
    request: Vec<Frame<'a>>,
    answer: Vec<Frame<'a>>,
    /// Why the request has failed. Then the answer was not sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Registers as a worker of the service, and answers its requests.
pub(crate) fn run(args: &ReplyArgs) -> Result<Outcome> {
    let (jobs, credit) = if args.echo {
        (Jobs::Printed, ECHO_CREDIT)
    } else {
        (Jobs::Commands, args.concurrency.unwrap_or(1))
    };
    let server = worker::connect(&args.target, jobs, None, async |client| {
        client.server(&args.service, credit).await
    })?;
    stderr::print(&format!("serving {}", printable(&args.service)));
    if let Err(error) = serve(args, &server, credit) {
        drop(client::within(Some(worker::LINGER), server.close()));
        return Err(error);
    }

    if let Err(error) = client::wait(server.close()) {
        stderr::print(&format!("warning: the last reply may be lost: {error}"));
    }
    Ok(Outcome::Done)
}

fn serve(args: &ReplyArgs, server: &Server, credit: usize) -> Result<()> {
    let next = || client::wait(server.receive()).map_err(client::refusal);
    let work =
        |(request, reply)| answer_request(args, &request, reply).inspect_err(|_| server.stop());
    if args.echo {
        std::iter::from_fn(|| next().transpose()).try_for_each(|it| work(it?))
    } else {
        worker::run_each(credit, next, work)
    }
}

fn answer_request(args: &ReplyArgs, request: &Frames, reply: Reply) -> Result<()> {
    let id = printable_bytes(reply.id());
    let request = request.to_vec();
    let (answer, status) = match &args.command {
        Some(command) => output_of(command, &request)?,
        None => (request.clone(), ExitStatus::default()),
    };
    let error = (!status.success()).then(|| format!("the command has ended with {status}"));
    if let Some(reason) = &error {
        stderr::print(&format!("request {id}: {reason}"));
        reply.fail(reason);
    } else {
        reply.send(&answer);
    }

    if !args.json {
        return Ok(());
    }
    output::print(&serde_json::to_string(&Answered {
        id,
        request: request.iter().map(|frame| Frame::of(frame)).collect(),
        answer: answer.iter().map(|frame| Frame::of(frame)).collect(),
        error,
    })?)
}

/// Runs a command with these lines as its stdin, and returns the lines that it prints.
fn output_of(command: &str, lines: &[Vec<u8>]) -> Result<(Vec<Vec<u8>>, ExitStatus)> {
    let mut input = lines.join(&b'\n');
    input.push(b'\n');
    let running = Running::start(command, input, |it| it.stdout(Stdio::piped()))?;
    let output = running
        .wait(Duration::MAX)?
        .context("the command is lost")?;
    let text = output.stdout.strip_suffix(b"\n").unwrap_or(&output.stdout);
    let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::to_vec);
    Ok((lines.collect(), output.status))
}
