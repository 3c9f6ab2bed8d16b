//! `zmesh reply`: a worker of a service on the command line.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Serialize;

use crate::args::Target;
use crate::exit::Outcome;
use crate::frames::Frame;
use crate::output::{Output, printable, printable_bytes};
use crate::shell::Running;
use crate::{client, worker};

/// Credit of a worker that only echoes.
const ECHO_CREDIT: usize = 100;

const EXAMPLES: &str = "\
Examples:
  zmesh reply echo --echo                         replies with the body of the request
  zmesh reply upper --command 'tr a-z A-Z'        replies with the output of a command

The shell runs the command for each request, one at a time. To run several at a time, start several
`zmesh reply`. The command reads the frames of the body from stdin, one per line, and each line of
its output is a frame of the reply. If its exit code is not 0, the requester gets the error `failed`
instead. A running command ends with the worker.";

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

pub(crate) fn run(args: &ReplyArgs) -> Result<Outcome> {
    let credit = if args.echo { ECHO_CREDIT } else { 1 };
    let server = worker::connect(&args.target, None, async |it| {
        it.server(&args.service, credit).await
    })?;
    eprintln!("serving {}", printable(&args.service));
    let outcome = serve(args, &server);
    drop(client::within(Some(worker::LINGER), server.close()));
    outcome
}

fn serve(args: &ReplyArgs, server: &zmesh_client::Server) -> Result<Outcome> {
    let mut output = Output::stdout();
    while let Some((request, reply)) = client::wait(server.receive()).map_err(client::refusal)? {
        let (id, request) = (printable_bytes(reply.id()), request.to_vec());
        let (answer, status) = match &args.command {
            Some(command) => output_of(command, &request)?,
            None => (request.clone(), ExitStatus::default()),
        };
        let error = (!status.success()).then(|| format!("the command has ended with {status}"));
        if let Some(reason) = &error {
            eprintln!("request {id}: {reason}");
            reply.fail(reason);
        } else {
            reply.send(&answer);
        }
        if args.json {
            output.line(&serde_json::to_string(&Answered {
                id,
                request: request.iter().map(|frame| Frame::of(frame)).collect(),
                answer: answer.iter().map(|frame| Frame::of(frame)).collect(),
                error,
            })?)?;
            output.flush()?;
        }
    }
    Ok(Outcome::Done)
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
