//! `zmesh events`: prints the events of the mesh, which it receives with a plain SUB socket.

mod follow;

use anyhow::{Context, Result};
use follow::Following;
use zmesh_node::report::current::Event;

use crate::date;
use crate::exit::Outcome;
use crate::output::{Output, printable, printable_bytes};
use crate::stderr;
use crate::target::Target;

/// The prefix of the topics of all events.
const TOPIC: &str = "$zmesh.event.";

const HELP: &str = "\
Examples:
  zmesh events                          events of the node at 127.0.0.1:5555
  zmesh events member. link.down        these kinds only
  zmesh events --mesh slow.             events of all live members, and of those that join later
  zmesh events --json member.dead | while read -r event; do page-me \"$event\"; done

Kinds: member.discovered .restarted .suspected .alive .dead .left, owner.moved, link.up .down,
slow.full .relieved .disconnected, node.ready .reloaded .leaving, edge.online .offline
.duplicate. Times are in UTC, by the clock of the node that reports the event. With --mesh, each
node reports a death.
Any ZeroMQ program can receive events, with a SUB socket that subscribes to \"$zmesh.event.\".";

/// `zmesh events`
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct EventsArgs {
    #[command(flatten)]
    target: Target,
    /// Prefixes of the kinds of events [default: all events]
    prefix: Vec<String>,
    /// Print the events of all live members, instead of one node
    #[arg(long)]
    mesh: bool,
    /// Print one JSON object per event
    #[arg(long)]
    json: bool,
    /// Exit after this number of events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

/// Prints events as they arrive, until `--count` is reached.
pub(crate) fn run(args: &EventsArgs) -> Result<Outcome> {
    let mut following =
        Following::start(args.target.node(), &topic_prefixes(&args.prefix), args.mesh)?;
    stderr::print(&waiting_message(args));
    let mut output = Output::stdout();
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 {
        let frames = following.next()?;
        let [topic, body] = &frames[..] else {
            continue;
        };
        if !topic.starts_with(TOPIC.as_bytes()) {
            continue;
        }
        let line = if args.json {
            json_line(body)
        } else {
            format_event(topic, body)
        };
        output.line(&line)?;
        output.flush()?;
        left -= 1;
    }

    Ok(Outcome::Done)
}

/// A message to show that the command works, because an idle mesh has no events.
fn waiting_message(args: &EventsArgs) -> String {
    let node = args.target.node();
    if args.mesh {
        format!("waiting for events of all members, found at {node}; Ctrl-C ends")
    } else {
        format!("waiting for events of {node}; Ctrl-C ends")
    }
}

/// The topic prefixes for these kinds of events. Users may also give the whole topic.
fn topic_prefixes(prefixes: &[String]) -> Vec<String> {
    if prefixes.is_empty() {
        return vec![TOPIC.into()];
    }
    prefixes
        .iter()
        .map(|prefix| prefix.strip_prefix(TOPIC).unwrap_or(prefix))
        .map(|prefix| format!("{TOPIC}{prefix}"))
        .collect()
}

/// The event as received, on one line and with control characters escaped.
fn json_line(body: &[u8]) -> String {
    let mut line = String::with_capacity(body.len());
    for c in String::from_utf8_lossy(body).chars() {
        if c.is_control() {
            line.push_str(&format!("\\u{:04x}", u32::from(c)))
        } else {
            line.push(c)
        }
    }
    line
}

fn format_event(topic: &[u8], body: &[u8]) -> String {
    let event = serde_json::from_slice::<Event>(body).context("no event");
    match event {
        Ok(event) => format!(
            "{}  {:<8}  {:<17}  {}",
            date::format_utc(event.at_ms),
            printable(&event.node),
            printable(&event.event),
            printable(&event.text)
        ),
        // An event of a later version is printed as it is.
        Err(_) => format!("{}  {}", printable_bytes(topic), printable_bytes(body)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_become_topics() {
        assert_eq!(topic_prefixes(&[]), ["$zmesh.event."]);
        let given = ["member.".to_string(), "$zmesh.event.link.down".to_string()];
        assert_eq!(
            topic_prefixes(&given),
            ["$zmesh.event.member.", "$zmesh.event.link.down"]
        );
    }

    #[test]
    fn an_event_is_one_line_and_cannot_move_the_cursor() {
        let event = Event {
            event: "member.dead".into(),
            node: "n1".into(),
            at_ms: 1_795_729_410_102,
            text: "member \u{1b}[2J\n is dead".into(),
            ..Event::default()
        };
        let body = serde_json::to_vec(&event).expect("JSON");
        assert_eq!(
            format_event(b"$zmesh.event.member.dead", &body),
            "2026-11-26 21:43:30.102  n1        member.dead        member \\u{1b}[2J\\n is dead"
        );
        assert_eq!(json_line(&body).lines().count(), 1);
        assert_eq!(format_event(b"t", b"{\xff"), "t  {\\xff");
    }
}
