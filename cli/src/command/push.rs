//! `zmesh push`: sends tasks to a work queue.

mod acked;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use zmesh_core::command::MAX_DELAY;
use zmesh_core::names::{RESERVED_RULE, is_reserved};

use self::acked::Pusher;
use crate::exit::Outcome;
use crate::flags::{duration, idempotency_key};
use crate::sender::{Destination, Sender};
use crate::target::Target;
use crate::{output, payload, stderr};

const EXAMPLES: &str = "\
Examples:
  zmesh push thumbs cat.jpg 200x200     one task, with a body of two frames
  find . -name '*.jpg' | zmesh push thumbs
                                        one task a line
  zmesh push thumbs --file cat.jpg --ack
                                        one task with the bytes of a file, with an ack
  zmesh push mails reminder --after 2h  a task that workers get in two hours

It exits when the node has received the tasks. With --ack, it exits when they are committed: the
queue's owner and its replica have them. Until then it resends them, which adds no second task.";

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
    /// Send this file as the last frame of one task; - for stdin
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Wait until each task is committed
    #[arg(long)]
    ack: bool,
    /// Hold the tasks back for this time. Implies --ack
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    after: Option<Duration>,
    /// Id of the task. If it is sent again with this id within two minutes, there is no second
    /// task. Implies --ack
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Like --id, but shared with other programs and with HTTP's Idempotency-Key. Implies --ack
    #[arg(long, value_name = "KEY", value_parser = idempotency_key, conflicts_with = "id")]
    idempotency_key: Option<String>,
    /// Print the id of each task on a line, for `zmesh queue cancel`. Implies --ack
    #[arg(long)]
    track: bool,
    /// Print the number of sent tasks as JSON
    #[arg(long)]
    json: bool,
    /// Maximum time to wait for the node, or for a full queue (default: 10s, or 60s if the node
    /// restarts, and for an ack)
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
}

/// Pushes tasks, with acks if a flag needs them. The outcome is negative if a task is refused.
pub(crate) fn run(args: &PushArgs) -> Result<Outcome> {
    if args.queue.is_empty() || args.queue.len() > 255 {
        bail!("a queue has a name of 1 to 255 bytes");
    }
    if is_reserved(args.queue.as_bytes()) {
        bail!("{RESERVED_RULE}: choose another queue");
    }

    if args.body.len() > 1 && args.body.iter().all(|it| Path::new(it).is_file()) {
        stderr::print(&format!(
            "these {} file names are the frames of one task. For a task each, send one name a \
             line to stdin",
            args.body.len()
        ));
    }

    let body = payload::frames(&args.body, args.file.as_deref())?;
    let is_named = args.id.is_some() || args.idempotency_key.is_some();
    let (sent, refused) = if args.ack || args.track || args.after.is_some() || is_named {
        push_acked(args, body)?
    } else {
        push(args, &body)?
    };
    if args.json {
        output::print(&serde_json::json!({ "sent": sent }).to_string())?;
    }
    Ok(match refused {
        0 => Outcome::Done,
        _ => Outcome::Negative,
    })
}

/// Returns how many tasks are committed, and how many were refused.
fn push_acked(args: &PushArgs, body: Vec<Vec<u8>>) -> Result<(u64, u64)> {
    if let Some(id) = &args.id {
        ensure!((1..=255).contains(&id.len()), "an --id has 1 to 255 bytes");
        ensure!(
            !body.is_empty(),
            "an --id is the name of one task: give its frames or --file"
        );
    }

    ensure!(
        args.idempotency_key.is_none() || !body.is_empty(),
        "an --idempotency-key is the name of one task: give its frames or --file"
    );

    let is_in_range = args.after.is_none_or(|it| it <= MAX_DELAY);
    ensure!(is_in_range, "--after is at most 366 days");
    let mut pusher = Pusher::open(args)?;
    if body.is_empty() {
        pusher.push_lines()?
    } else {
        pusher.add(body)
    }
    pusher.finish()?;
    Ok((pusher.sent - pusher.refused, pusher.refused))
}

/// Returns how many tasks were sent, and how many were too large.
fn push(args: &PushArgs, body: &[Vec<u8>]) -> Result<(u64, u64)> {
    let mut sender = Sender::open(&args.target, Destination::Queue(&args.queue), args.timeout)?;
    let done = match body {
        [] => sender.send_lines(|_| Ok(true)),
        body => sender.send(body),
    };
    let node = crate::client::node(&args.target);
    let sent = sender.sent;
    let refused = sender.refused;
    sender.end(done, || {
        let sent = output::counted(sent, "task");
        format!(
            "{node} has not received all that was sent ({sent}): is the queue full? \
                 `zmesh queue {}` shows the waiting tasks",
            args.queue
        )
    })?;
    Ok((sent, refused))
}
