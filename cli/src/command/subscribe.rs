//! `zmesh sub`: prints messages as they arrive.

mod cursor_file;
mod follow;
mod group;
mod last;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::FutureExt;
use serde::Serialize;
use zmesh_client::{Event, Subscription};

use crate::client;
use crate::exit::Outcome;
use crate::flags::duration;
use crate::frames::{Frame, as_text};
use crate::output::{Output, printable_bytes};
use crate::stderr;
use crate::target::Target;

/// Timeout of the connection to the node.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// The topic on which a node reports to a client that all nodes know a subscription.
const READY_TOPIC: &[u8] = b"$zmesh.ready";
/// The topic on which a node reports to a client that the client's full queue has dropped messages.
const DROPPED_TOPIC: &[u8] = b"$zmesh.dropped";
/// The topic on which a node reports the subscriptions that a client has no permission for.
const DENIED_TOPIC: &[u8] = b"$zmesh.denied";
/// Messages printed before the output is handed over although more wait.
const BATCH: usize = 1000;

const EXAMPLES: &str = "\
Examples:
  zmesh sub                          everything
  zmesh sub STOCK. FX.               topics that begin with STOCK. or FX.
  zmesh sub STOCK. --count 10        the next ten messages
  zmesh sub --json | jq .topic       one JSON object a message
  zmesh sub IMAGE. --count 1 --raw > door.jpg
  zmesh sub STATE. --last            the last values only, if a [[topic]] rule keeps them
  zmesh sub ORDER. --group billing   shares the messages with the other consumers of the group
  zmesh sub CHAT.lobby --cursor-file lobby.cursor
                                     resumes where the last run has ended

Each line contains the topic and the other frames, separated by tabs. Bytes that are not text are
escaped. With --json, a line is
{\"topic\": T, \"frames\": [the other frames], \"size\": bytes of all frames},
where a frame that is not UTF-8 is {\"base64\": \"…\"}. With --cursor-file, each line also has
\"cursor\", and a line with \"gap\": true says that messages may be missing.";

/// `zmesh sub`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SubArgs {
    #[command(flatten)]
    target: Target,
    /// Prefixes of topics [default: all messages]
    prefix: Vec<String>,
    /// Exit after this number of messages
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Print one JSON object per message
    #[arg(long)]
    json: bool,
    /// Write the frames after the topic unchanged, with nothing between or after them
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// Exit after the last values of the topics, or the stored messages of a feed; with code 1 if
    /// there are none
    #[arg(long, conflicts_with = "group")]
    last: bool,
    /// Join this group: each message goes to only one of its consumers. The group collects messages
    /// after the command has ended, until its absence is over or `zmesh queue delete` ends it
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// With --group: messages of one topic go to the same consumer, in order
    #[arg(long, requires = "group")]
    sticky: bool,
    /// Follow one topic with `keep`, and save the position in this file. The next run resumes
    /// there. The first run begins with the oldest stored message
    #[arg(long, value_name = "FILE", conflicts_with_all = ["group", "last"])]
    cursor_file: Option<PathBuf>,
    /// With --cursor-file: the first run begins with the next new message
    #[arg(long, requires = "cursor_file")]
    from_now: bool,
    /// Exit with code 1 if no message arrives within this time
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
}

/// Prints messages until `--count` is reached. The outcome is negative if none arrives within
/// `--timeout`.
pub(crate) fn run(args: &SubArgs) -> Result<Outcome> {
    for prefix in &args.prefix {
        crate::text::hint_at_wildcard(prefix);
    }
    if let Some(group) = &args.group {
        return group::run(args, group);
    }
    if let Some(path) = &args.cursor_file {
        return follow::run(args, path);
    }
    if args.last {
        return last::run(args);
    }

    let mut subscription = subscribe(args)?;
    let mut readiness = Readiness::of(&prefixes(args));
    let mut output = Output::stdout();
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 {
        let Some(first) = client::within(args.timeout, client::receive(&mut subscription)) else {
            return Ok(Outcome::Negative);
        };

        // An error is ignored here, because the next `receive` returns it again.
        let waiting = std::iter::from_fn(|| subscription.receive().now_or_never()?.ok()?);
        for message in std::iter::once(first?).chain(waiting).take(BATCH) {
            let frames = message.frames().to_vec();
            if readiness.handle_ready(&frames)
                || readiness.handle_denied(&frames)?
                || is_drop_notice(args, &frames)
            {
                continue;
            }
            print(args, &mut output, &frames)?;
            left -= 1;
            if left == 0 {
                break;
            }
        }

        output.flush()?;
    }

    Ok(Outcome::Done)
}

fn print(args: &SubArgs, output: &mut Output, frames: &[Vec<u8>]) -> Result<()> {
    match frames {
        [_, rest @ ..] if args.raw && !rest.is_empty() => output.raw(rest),
        // A message of one frame has its payload in that frame.
        _ if args.raw => output.raw(frames),
        _ if args.json => output.line(&as_json(frames)?),
        _ => output.line(&as_text(frames)),
    }
}

/// Subscribes to the prefixes, and reports changes of the connection on stderr.
fn subscribe(args: &SubArgs) -> Result<Subscription> {
    let timeout = args
        .timeout
        .map_or(NODE_TIMEOUT, |timeout| timeout.min(NODE_TIMEOUT));
    client::reach_or(&args.target, timeout, |it, time| it.reach(time).map(drop))?;

    let report = client::event_reporter(&args.target);
    let has_several = args.target.has_several();
    let open = AtomicUsize::new(0);
    let options = client::options(&args.target).on_event(move |event| {
        // While another connection stays, its node takes over.
        match &event {
            Event::Connected(_) if open.fetch_add(1, Ordering::Relaxed) > 0 => return,
            Event::Lost(_) if open.fetch_sub(1, Ordering::Relaxed) > 1 => return,
            Event::Lost(node) if has_several => {
                stderr::print(&format!(
                    "the connection to {node} is lost: messages may be missing"
                ));
            }
            _ => {}
        }
        report(event);
    });

    let client = client::build(options)?;
    let prefixes: Vec<_> = prefixes(args).into_iter().map(str::as_bytes).collect();
    // Each node has its own system topics, and the user means those of the first.
    Ok(if asks_for_system_topics(args) {
        let notices = [DENIED_TOPIC, DROPPED_TOPIC, READY_TOPIC];
        client.subscribe_raw(notices.into_iter().chain(prefixes))?
    } else {
        client::wait(client.subscribe_all(&prefixes))?
    })
}

fn asks_for_system_topics(args: &SubArgs) -> bool {
    args.prefix.iter().any(|it| it.starts_with("$zmesh."))
}

fn prefixes(args: &SubArgs) -> BTreeSet<&str> {
    if args.prefix.is_empty() {
        BTreeSet::from([""])
    } else {
        args.prefix.iter().map(String::as_str).collect()
    }
}

/// Whether a message is the node's report of dropped messages, and the user has not subscribed to
/// these reports. Such a report goes to stderr.
fn is_drop_notice(args: &SubArgs, frames: &[Vec<u8>]) -> bool {
    let [topic, count, reason, total, ..] = frames else {
        return false;
    };
    if topic != DROPPED_TOPIC || asks_for_system_topics(args) {
        return false;
    }
    let [count, reason, total] = [count, reason, total].map(|frame| printable_bytes(frame));
    if reason == "uplink" {
        stderr::print("messages may be missing here, because an uplink was new, down or too slow");
        return true;
    }

    let what = match &*count {
        "1" => "message is",
        _ => "messages are",
    };
    stderr::print(&format!(
        "{count} {what} missing here ({reason}), {total} in all: read faster"
    ));
    true
}

/// Reports when every node knows the subscriptions, and again after a reconnection. Also reports
/// the subscriptions that the node refuses.
struct Readiness {
    /// Prefixes that were asked for, or the parts of them that are allowed.
    wanted: BTreeSet<Vec<u8>>,
    ready: BTreeSet<Vec<u8>>,
}

impl Readiness {
    fn of(prefixes: &BTreeSet<&str>) -> Self {
        Self {
            wanted: prefixes.iter().map(|it| it.as_bytes().to_vec()).collect(),
            ready: BTreeSet::new(),
        }
    }

    /// Whether a message is the node's report about a subscription, which is not printed.
    fn handle_ready(&mut self, frames: &[Vec<u8>]) -> bool {
        let [topic, prefix] = frames else {
            return false;
        };
        if topic != READY_TOPIC {
            return false;
        }
        self.ready.insert(prefix.clone());
        self.report_when_complete();
        true
    }

    fn report_when_complete(&mut self) {
        if self.wanted.is_subset(&self.ready) {
            stderr::print(crate::client::SUBSCRIBED);
            self.ready.clear();
        }
    }

    /// Whether a message is the node's own, about a subscription without permission. It is an error
    /// if nothing is left to wait for.
    fn handle_denied(&mut self, frames: &[Vec<u8>]) -> Result<bool> {
        let [topic, prefix, allowed @ ..] = frames else {
            return Ok(false);
        };
        if topic != DENIED_TOPIC {
            return Ok(false);
        }
        // The system topics that this program adds may be denied too, and are not reported.
        if self.wanted.remove(prefix) {
            self.wanted.extend(allowed.iter().cloned());
            let refusal = denial_message(prefix, allowed);
            ensure!(!self.wanted.is_empty(), refusal);
            stderr::print(&format!("warning: {refusal}"));
            self.report_when_complete();
        }
        Ok(true)
    }
}

/// The message for a subscription that is denied, or allowed only for these prefixes.
fn denial_message(prefix: &[u8], allowed: &[Vec<u8>]) -> String {
    let topics = match prefix {
        b"" => "all topics".into(),
        _ => printable_bytes(prefix),
    };
    let allowed: Vec<String> = allowed.iter().map(|it| printable_bytes(it)).collect();
    let except = match &allowed[..] {
        [] => String::new(),
        _ => format!(", only to {}", allowed.join(" ")),
    };
    format!(
        "this client may not subscribe to {topics}{except}: to allow it, change `subscribe` in its \
         [[client]] rule at the nodes"
    )
}

/// A message as JSON.
#[derive(Serialize)]
struct Message<'a> {
    topic: Frame<'a>,
    frames: Vec<Frame<'a>>,
    size: usize,
}

impl<'a> Message<'a> {
    fn of(frames: &'a [Vec<u8>]) -> Result<Self> {
        let (topic, others) = frames.split_first().context("a message without frames")?;
        Ok(Self {
            topic: Frame::of(topic),
            frames: others.iter().map(|frame| Frame::of(frame)).collect(),
            size: frames.iter().map(Vec::len).sum(),
        })
    }
}

/// The message as one JSON object.
fn as_json(frames: &[Vec<u8>]) -> Result<String> {
    Ok(serde_json::to_string(&Message::of(frames)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(frames: &[&[u8]]) -> Vec<Vec<u8>> {
        frames.iter().map(|frame| frame.to_vec()).collect()
    }

    fn json(frames: &[&[u8]]) -> String {
        as_json(&message(frames)).expect("a message")
    }

    #[test]
    fn readiness_does_not_wait_for_denied_subscriptions() {
        let mut readiness = Readiness::of(&BTreeSet::from(["", "ORDER."]));
        assert!(readiness.handle_ready(&message(&[READY_TOPIC, b"FX."])));
        for denied in [&[&b"$zmesh.dropped"[..]][..], &[b"", b"FX."], &[b"ORDER."]] {
            let frames = [&[DENIED_TOPIC], denied].concat();
            assert!(readiness.handle_denied(&message(&frames)).unwrap());
        }
        assert!(readiness.ready.is_empty(), "it is complete");
        let refused = readiness.handle_denied(&message(&[DENIED_TOPIC, b"FX."]));
        assert!(refused.unwrap_err().to_string().contains("FX."));
    }

    #[test]
    fn a_message_is_one_line_of_text() {
        for (frames, line) in [
            (
                &[&b"topic"[..], b"a\nb", b"\xff"][..],
                "topic\ta\\nb\t\\xff",
            ),
            (&[b"topic"], "topic"),
            (&[b"topic", b""], "topic\t"),
        ] {
            assert_eq!(as_text(&message(frames)), line);
        }
    }

    #[test]
    fn a_message_as_json_has_topic_frames_and_size() {
        assert_eq!(
            json(&[b"t", "grö".as_bytes(), b"\xff\x00", b""]),
            r#"{"topic":"t","frames":["grö",{"base64":"/wA="},""],"size":7}"#
        );
    }

    #[test]
    fn a_binary_topic_is_encoded_as_base64() {
        assert_eq!(
            json(&[b"\xff"]),
            r#"{"topic":{"base64":"/w=="},"frames":[],"size":1}"#
        );
    }

    #[test]
    fn a_message_as_json_stays_on_its_line() {
        assert!(!json(&[b"t\n", b"a\r\n\x1b[2J"]).contains(['\n', '\r', '\u{1b}']));
    }
}
