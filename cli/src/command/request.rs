//! `zmesh request`: sends requests to a service, and prints the replies.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use serde::Serialize;
use serde_json::json;
use zmesh_client::{CallOptions, Client, ErrorKind, Frames};

use crate::exit::Outcome;
use crate::flags::duration;
use crate::frames::{Frame, as_text};
use crate::lines::Lines;
use crate::output::{Output, printable};
use crate::target::Target;
use crate::{client, payload, stderr};

const EXAMPLES: &str = "\
Examples:
  zmesh request prices AAPL             one request, with a body of one frame
  zmesh request orders buy 100          with a body of two frames
  zmesh request prices < symbols        one request a line, one after the other
  zmesh request ocr --file scan.png     with the bytes of a file
  zmesh request version '' --all        asks every worker
  zmesh request prices AAPL --json | jq .frames

It prints the frames of the reply, separated by tabs. If the request fails (no_worker, timeout,
worker_lost, failed, busy, bad_request), it reports the error on stderr, and the exit code is 1.
With --json, a line is {\"frames\": […]} or {\"error\": CODE, \"text\": …, \"id\": …}.";

/// `zmesh request`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RequestArgs {
    #[command(flatten)]
    target: Target,
    /// Name of the service
    service: String,
    /// Frames of one request [default: one request per line of stdin]
    #[arg(allow_negative_numbers = true)]
    body: Vec<String>,
    /// Send this file as the last frame of one request; - for stdin
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Ask every worker of the service. The exit code is 1 unless there is one, and all reply
    #[arg(long)]
    all: bool,
    /// Print one JSON object per reply
    #[arg(long)]
    json: bool,
    /// Maximum time to wait for the node, and for each reply. A request also fails at the deadline
    /// of its service, 5 s by default
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    timeout: Duration,
    /// Deadline of each request, up to the max-deadline of the service. It extends --timeout
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "all")]
    deadline: Option<Duration>,
    /// Repeat a request until --timeout after a lost node or worker, no_worker, busy and timeout.
    /// It must be idempotent
    #[arg(long, conflicts_with = "all")]
    retry: bool,
}

/// A reply or an error, as JSON.
#[derive(Serialize)]
#[serde(untagged)]
enum Answer<'a> {
    Answered {
        frames: Vec<Frame<'a>>,
    },
    Failed {
        error: &'a str,
        text: &'a str,
        id: &'a str,
    },
}

/// Sends the body, or else each line of stdin, as a request. The outcome is negative if a request
/// fails.
pub(crate) fn run(args: &RequestArgs) -> Result<Outcome> {
    let body = payload::frames(&args.body, args.file.as_deref())?;
    client::reach(&args.target, args.timeout)?;
    let mut requester = Requester {
        args,
        client: client::build(client::options(&args.target).timeout(args.timeout))?,
        output: Output::stdout(),
        failed: false,
    };
    if body.is_empty() {
        let mut lines = Lines::stdin();
        while let Some(line) = lines.next()? {
            requester.send_request(&[line])?;
        }
    } else {
        let body: Vec<&[u8]> = body.iter().map(Vec::as_slice).collect();
        requester.send_request(&body)?;
    }

    Ok(if requester.failed {
        Outcome::Negative
    } else {
        Outcome::Done
    })
}

struct Requester<'a> {
    args: &'a RequestArgs,
    client: Client,
    output: Output,
    /// Whether a request failed.
    failed: bool,
}

impl Requester<'_> {
    fn send_request(&mut self, body: &[&[u8]]) -> Result<()> {
        if self.args.all {
            return self.ask_all(body);
        }
        let mut options = CallOptions::default();
        if let Some(deadline) = self.args.deadline {
            options = options.deadline(deadline);
        }
        if self.args.retry {
            options = options.retry();
        }
        let call = self.client.call_with(&self.args.service, body, &options);
        self.print_reply(client::wait(call))
    }

    /// Prints each reply, and then how many workers have replied.
    fn ask_all(&mut self, body: &[&[u8]]) -> Result<()> {
        let mut replies = self.client.call_all(&self.args.service, body)?;
        let mut replied = 0;
        while let Some(reply) = client::wait(replies.next()) {
            if reply.is_ok() {
                replied += 1;
            }
            self.print_reply(reply)?;
        }

        let Some(asked) = replies.asked() else {
            return Ok(());
        };
        self.failed |= asked == 0;
        if !self.args.json {
            stderr::print(&format!("{replied} of {asked} workers have replied"));
            return Ok(());
        }

        self.output
            .line(&json!({ "replied": replied, "asked": asked }).to_string())?;
        self.output.flush()
    }

    /// Prints a reply, or the error that the mesh answered with. Other errors end the command.
    fn print_reply(&mut self, reply: zmesh_client::Result<Frames>) -> Result<()> {
        self.failed |= reply.is_err();
        let line = match reply {
            Ok(frames) if self.args.json => {
                let frames = frames.iter().map(Frame::of).collect();
                serde_json::to_string(&Answer::Answered { frames })?
            }
            Ok(frames) => as_text(&frames.to_vec()),
            Err(error) if client::is_answer(&error) => {
                let text = error.text();
                let id = error.id().unwrap_or("");
                let error = error.code();
                if !self.args.json {
                    match id {
                        "" => stderr::print(&format!("{error}: {}", printable(text))),
                        _ => stderr::print(&format!("{error}: {} (request {id})", printable(text))),
                    }
                    return Ok(());
                }
                serde_json::to_string(&Answer::Failed { error, text, id })?
            }
            Err(error) if error.kind() == ErrorKind::Timeout => bail!(
                "{} has not answered within {:?}: it may still be done, and asking again may do it \
                 twice; --timeout waits longer",
                client::node(&self.args.target),
                self.args
                    .timeout
                    .max(self.args.deadline.unwrap_or_default())
            ),
            Err(error) => return Err(client::reason(error)),
        };
        self.output.line(&line)?;
        self.output.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_and_errors_are_distinguished() {
        let json = |answer: Answer<'_>| serde_json::to_string(&answer).expect("JSON");
        let frames = vec![Frame::of(b"187.3"), Frame::of(b"")];
        let (error, text, id) = ("timeout", "no answer", "0a-1");
        assert_eq!(
            json(Answer::Answered { frames }),
            r#"{"frames":["187.3",""]}"#
        );
        assert_eq!(
            json(Answer::Failed { error, text, id }),
            r#"{"error":"timeout","text":"no answer","id":"0a-1"}"#
        );
    }
}
