//! `zmesh pub`: publishes payloads from arguments or from the lines of stdin.

mod acked;
mod blank_lines;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use zmesh_core::names::{RESERVED_RULE, is_reserved};

use self::acked::Acked;
use self::blank_lines::BlankLines;
use crate::exit::Outcome;
use crate::flags::{duration, idempotency_key};
use crate::lines::Lines;
use crate::output::counted;
use crate::payload;
use crate::sender::{Destination, Sender};
use crate::target::Target;

const EXAMPLES: &str = "\
Examples:
  zmesh pub STOCK.AAPL 187.32                one message
  zmesh pub STOCK.AAPL 187.32 187.35         two messages
  tail -f prices | zmesh pub STOCK.AAPL      one message a line
  zmesh pub T -- --flag                      a payload that begins with a dash
  zmesh pub IMAGE.door --file door.jpg       one message with the bytes of a file
  zmesh pub fills 17 --ack                   prints the number of nodes that have it
  zmesh pub fills 17 --ack --id fill-17      can be repeated within two minutes without duplicates

Each message has two frames: the topic and the payload. The command exits when the node has received
all messages. If the node restarts, it continues with the next line. With --ack, it sends each
message after the one before it was acked by all subscribers' nodes. If a message is not acked, the
exit code is 1.

An empty payload deletes the stored messages of a topic with `keep`. So does a blank line, with a
warning. For a feed, blank lines are skipped.";

/// `zmesh pub`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(group = clap::ArgGroup::new("acked").multiple(true).args(["ack", "idempotency_key"]))]
pub(crate) struct PubArgs {
    #[command(flatten)]
    target: Target,
    /// Topic of the messages
    topic: String,
    /// Payload of one message each [default: one message per line of stdin]
    #[arg(allow_negative_numbers = true)]
    payload: Vec<String>,
    /// Send this file as the payload of one message; - for stdin
    #[arg(long, value_name = "FILE", conflicts_with = "payload")]
    file: Option<PathBuf>,
    /// Wait until all nodes with matching subscribers have acked each message
    #[arg(long)]
    ack: bool,
    /// Id of the message. If it is sent again with this id, it is not delivered twice
    #[arg(long, value_name = "ID", requires = "ack")]
    id: Option<String>,
    /// Like --id, but shared with other programs and with HTTP's Idempotency-Key. Implies --ack
    #[arg(long, value_name = "KEY", value_parser = idempotency_key, conflicts_with = "id")]
    idempotency_key: Option<String>,
    /// With --ack: print one JSON object per message
    #[arg(long, requires = "acked")]
    json: bool,
    /// Maximum time to wait for the node (default: 10s, or 60s if it restarts), and with --ack for
    /// each ack (default: until the node reports an error, after 30s)
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
}

/// Publishes the payloads, or else the lines of stdin. The outcome is negative if a message is
/// refused.
pub(crate) fn run(args: &PubArgs) -> Result<Outcome> {
    if is_reserved(args.topic.as_bytes()) {
        bail!("{RESERVED_RULE}: choose another topic");
    }
    let payloads = payload::frames(&args.payload, args.file.as_deref())?;
    if args.ack || args.idempotency_key.is_some() {
        return publish_acked(args, &payloads);
    }

    let mut sender = Sender::open(&args.target, Destination::Topic(&args.topic), args.timeout)?;
    let mut blank_lines = BlankLines::new(args);
    let done = match payloads.as_slice() {
        [] => sender.send_lines(|line| blank_lines.admits(line)),
        payloads => payloads.iter().try_for_each(|it| sender.send(it)),
    };
    let node = crate::client::node(&args.target);
    let sent = sender.sent;
    let refused = sender.refused;
    sender.end(done, || {
        let sent = counted(sent, "message");
        format!("{node} has not received all that was sent ({sent}): is it still running?")
    })?;
    Ok(match refused {
        0 => Outcome::Done,
        _ => Outcome::Negative,
    })
}

/// Publishes the payloads, or else the lines of stdin, and asks for an ack of each.
fn publish_acked(args: &PubArgs, payloads: &[Vec<u8>]) -> Result<Outcome> {
    if let Some(id) = &args.id {
        ensure!((1..=255).contains(&id.len()), "an --id has 1 to 255 bytes");
        ensure!(
            payloads.len() == 1,
            "an --id is the name of one message: give one payload"
        );
    }

    ensure!(
        args.idempotency_key.is_none() || payloads.len() == 1,
        "an --idempotency-key is the name of one message: give one payload"
    );

    let mut acked = Acked::open(args)?;
    if payloads.is_empty() {
        let mut lines = Lines::stdin();
        let mut blank_lines = BlankLines::new(args);
        while let Some(line) = lines.next()? {
            if blank_lines.admits(line)? {
                acked.send(line)?;
            }
        }
    }

    for payload in payloads {
        acked.send(payload)?;
    }
    Ok(if acked.failed {
        Outcome::Negative
    } else {
        Outcome::Done
    })
}
