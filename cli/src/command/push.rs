//! `zmesh push`: sends tasks to a work queue.

use std::iter;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use zmesh_core::names::{RESERVED_RULE, is_reserved};

use crate::args::{Target, duration};
use crate::exit::Outcome;
use crate::output;
use crate::zmtp::Sender;

const EXAMPLES: &str = "\
Examples:
  zmesh push thumbs cat.jpg 200x200     one task, with a body of two frames
  find . -name '*.jpg' | zmesh push thumbs
                                        one task a line

It exits when the node has received the tasks. `zmesh queue thumbs` shows how many are not committed
yet at the queue's owner and its replica.";

/// `zmesh push`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PushArgs {
    #[command(flatten)]
    target: Target,
    /// Name of the queue
    queue: String,
    /// Frames of one task [default: one task per line of stdin]
    #[arg(allow_negative_numbers = true)]
    body: Vec<String>,
    /// Print the number of sent tasks as JSON
    #[arg(long)]
    json: bool,
    /// Maximum time to wait for the node, or for a full queue (default: 10s, or 60s if the node
    /// restarts)
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
}

pub(crate) fn run(args: &PushArgs) -> Result<Outcome> {
    if args.queue.is_empty() || args.queue.len() > 255 {
        bail!("a queue has a name of 1 to 255 bytes");
    }
    if is_reserved(args.queue.as_bytes()) {
        bail!("{RESERVED_RULE}: choose another queue");
    }
    let timeout = args.timeout.unwrap_or(Duration::from_secs(10));
    let node = &args.target.node;
    let queue = args.queue.as_bytes();
    let open = || {
        let stream = node.connect(timeout)?;
        Sender::pushing(stream, queue, timeout).with_context(|| format!("cannot push to {node}"))
    };
    let mut sender = open()?;
    let done = match args.body.as_slice() {
        [] => sender.send_lines(queue, open, args.timeout),
        body => {
            let body = body.iter().map(String::as_bytes);
            let frames: Vec<&[u8]> = iter::once(queue).chain(body).collect();
            sender.send(&frames).map_err(Into::into)
        }
    };
    let (sent, refused) = (sender.sent, sender.refused);
    sender.end(done, timeout, || {
        let sent = output::counted(sent, "task");
        format!(
            "{node} has not taken all that was sent ({sent}): is the queue full? \
                 `zmesh queue {}` shows the waiting tasks",
            args.queue
        )
    })?;
    if args.json {
        output::print(&serde_json::json!({ "sent": sent }).to_string())?;
    }
    Ok(match refused {
        0 => Outcome::Done,
        _ => Outcome::Negative,
    })
}
