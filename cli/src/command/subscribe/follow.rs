//! `zmesh sub --cursor-file`: follows one topic, and resumes where the last run has ended.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use futures_util::FutureExt;
use serde::Serialize;
use serde_json::json;
use zmesh_client::{Entry, Error, ErrorKind, Follower};

use super::cursor_file::CursorFile;
use super::{BATCH, Message, NODE_TIMEOUT, SubArgs, print};
use crate::exit::Outcome;
use crate::output::Output;
use crate::worker::PRINT_TIMEOUT;
use crate::{client, shell, signals, stderr};

/// How often an idle command looks for a signal, its timeout and a new cursor.
const TICK: Duration = Duration::from_millis(100);

static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// A message and its cursor as JSON.
#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    message: Message<'a>,
    cursor: &'a str,
}

/// Saves a cursor only after its message is written, so a crash can repeat messages but skips none.
pub(super) fn run(args: &SubArgs, path: &Path) -> Result<Outcome> {
    let [topic] = &args.prefix[..] else {
        bail!("a cursor belongs to one topic: name exactly one, in full");
    };

    if topic.ends_with(['.', '*']) {
        stderr::print(
            "warning: a cursor belongs to one topic, not to a prefix. To follow another topic, \
             delete the cursor file",
        );
    }

    let (mut file, saved) = CursorFile::open(path)?;
    let mut follower = open_follower(args, topic, &saved)?;
    file.save(follower.cursor())?;
    signals::on_stop(|| {
        IS_STOPPED.store(true, Ordering::Relaxed);
        std::thread::sleep(PRINT_TIMEOUT);
        shell::exit(2);
    })?;
    stderr::print(&format!("subscribed: following exactly the topic {topic}"));

    let mut output = Output::stdout();
    let mut printed_at = Instant::now();
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 && !IS_STOPPED.load(Ordering::Relaxed) {
        let printed = print_batch(args, &mut follower, &mut output, &mut left)?;
        output.flush()?;
        file.save(follower.cursor())?;
        if printed.map_err(|error| explain_error(error, path))? > 0 {
            printed_at = Instant::now();
        } else if args.timeout.is_some_and(|it| printed_at.elapsed() >= it) {
            return Ok(Outcome::Negative);
        }
    }

    Ok(if args.count.is_some() && left > 0 {
        Outcome::Negative
    } else {
        Outcome::Done
    })
}

/// The topic was accepted before, so a refused read is usually due to the saved cursor.
fn explain_error(error: Error, path: &Path) -> anyhow::Error {
    if error.kind() == ErrorKind::BadRequest && error.text().contains("cursor is damaged") {
        anyhow!(
            "the cursor in {} is damaged, or belongs to another topic: name another file, or \
             delete it to begin with the oldest message",
            path.display()
        )
    } else {
        client::reason(error)
    }
}

fn open_follower(args: &SubArgs, topic: &str, saved: &str) -> Result<Follower> {
    let timeout = args.timeout.map_or(NODE_TIMEOUT, |it| it.min(NODE_TIMEOUT));
    client::reach(&args.target, timeout)?;
    let client = client::build(client::options(&args.target).timeout(NODE_TIMEOUT))?;
    if !saved.is_empty() {
        // This read is answered at once. Without it, a failing mesh would look like a quiet topic.
        drop(client::wait(client.follow(topic, Follower::NOW)).map_err(client::reason)?);
    }
    let after = match saved {
        "" if args.from_now => Follower::NOW,
        _ => saved,
    };
    client::wait(client.follow(topic, after)).map_err(client::reason)
}

/// Prints the entries that have arrived. Returns their number, or the error that follows them.
/// Fails if the output does, and the follower's cursor must then not be saved.
fn print_batch(
    args: &SubArgs,
    follower: &mut Follower,
    output: &mut Output,
    left: &mut u64,
) -> Result<zmesh_client::Result<usize>> {
    let mut count = 0;
    while count < BATCH && *left > 0 {
        let received = match count {
            0 => client::within(Some(TICK), follower.receive()),
            _ => follower.receive().now_or_never(),
        };
        let entry = match received {
            Some(Ok(Some(entry))) => entry,
            Some(Ok(None)) => bail!("the client is closed"),
            Some(Err(error)) => return Ok(Err(error)),
            None => break,
        };
        print_entry(args, output, &entry)?;
        if entry.message.is_some() {
            *left -= 1;
        }
        count += 1;
    }
    Ok(Ok(count))
}

fn print_entry(args: &SubArgs, output: &mut Output, entry: &Entry) -> Result<()> {
    let cursor = &entry.cursor;
    match entry.message.as_ref().map(|it| it.frames().to_vec()) {
        Some(frames) if args.json => {
            let message = Message::of(&frames)?;
            output.line(&serde_json::to_string(&Line { message, cursor })?)
        }
        Some(frames) => print(args, output, &frames),
        None => {
            if args.json {
                output.line(&json!({"gap": true, "cursor": cursor}).to_string())?;
            }
            output.flush()?;
            stderr::print("gap: messages may be missing here. All stored messages follow");
            stderr::flush();
            Ok(())
        }
    }
}
