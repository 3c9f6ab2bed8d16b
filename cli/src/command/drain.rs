//! `zmesh drain`: drains a node, and shows the progress until it has ended.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use zmesh_node::report::current::{Amount, Drain};

use super::ask::AskArgs;
use crate::address::Address;
use crate::exit::Outcome;
use crate::http::Answer;
use crate::output::{bytes, counted, printable, thousands};
use crate::{http, output, stderr};

/// Seconds for which the node delays its answer if nothing has changed.
const LONG_POLL_SECONDS: &str = "2";
/// Timeout until a drained node has ended.
const END_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which this is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const UNFINISHED_MOVE: &str = "\
If it has a data-dir, its acked tasks and values stay there. Start it again with a longer
drain-timeout, and stop no other node until `zmesh check` is OK.";

const UNSYNCED: &str =
    "  its disk had changes left to sync: check the disk, or raise the node's drain-timeout";

const KEEP_FOLDER: &str = "\
keep its data folder until it has run again, and has handed them to another node";

const EXAMPLES: &str = "\
Examples:
  zmesh drain                          the node at 127.0.0.1:5555
  zmesh drain --node 10.0.0.7:5555     another
  zmesh drain --json | jq .state       drained or cut_short

The node drains as after SIGTERM or Ctrl-C: it hands its data to other nodes, and waits for running
jobs and slow subscribers. Only then does it disconnect its clients, and exit. The node's setting
--drain-timeout limits the time. Exit code 0: nothing was dropped or left. 1: something was,
or members keep running that could not take the data on its disk. Then keep its data folder.
Abandoned jobs, requests and edges are listed, and do not change the exit code.";

/// `zmesh drain`
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    ask: AskArgs,
}

/// Drains one node, and prints its progress until it ends.
pub(crate) fn run(args: &DrainArgs) -> Result<Outcome> {
    if args.ask.target.has_several() {
        bail!("this stops one node: name exactly one with --node");
    }

    let node = args.ask.target.node();
    let (mut body, mut report) = read(node, http::post(node, "drain", &[])?)?;
    stderr::print(&format!("{} is leaving", printable(&report.node)));
    while !is_over(&report) {
        let answer = http::get(node, "drain", &[("wait", LONG_POLL_SECONDS)]);
        let answer = answer.with_context(|| {
            format!("{node} has gone without a word of how its drain ended: its log says why")
        })?;
        (body, report) = read(node, answer)?;
        if !is_over(&report) {
            stderr::print(&progress_line(&report));
        }
    }

    wait_for_end(node);
    output::print(&if args.ask.json {
        body
    } else {
        summary(&report) + &describe_disk(&report) + &describe_abandoned(&report)
    })?;

    Ok(if has_succeeded(&report) {
        Outcome::Done
    } else {
        Outcome::Negative
    })
}

/// Whether the drain is complete, has lost no data, and has left none that running members lack.
fn has_succeeded(report: &Drain) -> bool {
    let nothing_lost = report.topics == 0 && report.dropped_messages.is_empty();
    report.state == "drained" && nothing_lost && report.running_members == 0
}

fn read(node: &Address, answer: Answer) -> Result<(String, Drain)> {
    let body = match answer {
        Answer::Body(body) => body,
        Answer::Refused(reason) => bail!("{node} does not drain: {}", printable(&reason)),
    };
    let report = serde_json::from_str(&body).with_context(|| {
        format!("{node} answers otherwise than a zmesh node of this version would: is it one?")
    })?;
    Ok((body, report))
}

fn is_over(report: &Drain) -> bool {
    ["drained", "cut_short"].contains(&report.state.as_str())
}

/// Waits until the node has closed its port, or another process listens there.
fn wait_for_end(node: &Address) {
    let deadline = Instant::now() + END_TIMEOUT;
    while Instant::now() < deadline && node.is_there() {
        let state = match http::get(node, "drain", &[]) {
            Ok(Answer::Body(body)) => serde_json::from_str::<Drain>(&body).ok(),
            _ => None,
        };
        if state.is_some_and(|report| !is_over(&report)) {
            return;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// The remaining work, in one line.
fn progress_line(report: &Drain) -> String {
    let seconds = report.seconds;
    let waits_for = printable(&report.waits_for);
    match describe_remaining(report) {
        left if left.is_empty() => format!("{seconds:.0} s: waits for {waits_for}"),
        left => format!("{seconds:.0} s: waits for {waits_for}; left: {left}"),
    }
}

/// How the drain ended, with what it dropped or left behind.
fn summary(report: &Drain) -> String {
    let name = printable(&report.node);
    let seconds = report.seconds;
    let dropped = report.dropped_messages.iter();
    let reasons: Vec<String> = dropped
        .map(|(reason, count)| format!("{} {}", printable(reason), thousands(*count)))
        .collect();
    let sum = report
        .dropped_messages
        .values()
        .fold(0u64, |sum, count| sum.saturating_add(*count));
    let dropped = if reasons.is_empty() {
        "0 messages dropped".into()
    } else {
        format!(
            "{} dropped ({})",
            counted(sum, "message"),
            reasons.join(", ")
        )
    };
    if report.state == "drained" && report.topics > 0 {
        let topics = counted(report.topics, "topic");
        return format!(
            "{name} drained in {seconds:.1} s: {dropped}, but the last values of {topics} are \
             lost, because no other node stays and it has no --data-dir"
        );
    }
    if report.state == "drained" {
        return format!("{name} drained in {seconds:.1} s: {dropped}");
    }

    let left = describe_remaining(report);
    let mut lines = vec![if left.is_empty() {
        format!("{name} ended after {seconds:.0} s, before its last step: {dropped}")
    } else {
        format!(
            "{name} ended after {seconds:.0} s, before everything was delivered: {dropped}, \
             left were {left}"
        )
    }];
    if report.unsynced {
        lines.push(UNSYNCED.into());
    }

    for client in &report.clients {
        let peer = printable(&client.peer);
        let kind = printable(&client.socket_type);
        let unread = match client.queued.messages {
            0 => "the last data that it was sent".into(),
            _ => amount(client.queued),
        };
        lines.push(format!("  {kind} {peer} has not read {unread}"));
    }

    for node in &report.nodes {
        let name = printable(&node.name);
        if node.undone.messages > 0 {
            lines.push(format!("  {name} has not done {}", amount(node.undone)));
        }
        if node.unacked.messages > 0 {
            lines.push(format!(
                "  {name} has not acknowledged {}",
                amount(node.unacked)
            ));
        }
    }

    if report.tasks + report.topics > 0 && seconds >= report.timeout_seconds {
        lines.push(UNFINISHED_MOVE.into());
    }
    lines.join("\n")
}

/// Two lines about the data that no other node has taken, if it stays on the node's disk.
fn describe_disk(report: &Drain) -> String {
    if !report.on_disk {
        return String::new();
    }

    let reason = match report.running_members {
        0 => "no other node took them".into(),
        count => format!("{} could not take them", counted(count, "running member")),
    };
    format!("\n  its tasks and values stay on its disk, because {reason}\n  {KEEP_FOLDER}")
}

/// A line for each kind of work that the drain has given up.
fn describe_abandoned(report: &Drain) -> String {
    let counts = [
        (
            report.abandoned.jobs,
            "job",
            "may run twice: raise drain-timeout",
        ),
        (report.abandoned.requests, "request", "must be sent again"),
        (report.abandoned.edges, "edge", "must reconnect"),
    ];
    let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
    let line =
        |(count, noun, effect)| format!("\n  abandoned {}, which {effect}", counted(count, noun));
    counts.map(line).collect()
}

/// The work that was left when the drain ended, as a list with commas.
fn describe_remaining(report: &Drain) -> String {
    let parts = [
        ("for its clients", report.queued),
        ("not done", report.undone),
        ("not acknowledged", report.unacked),
    ];
    let mut parts: Vec<String> = parts
        .into_iter()
        .filter(|(_, it)| it.messages > 0)
        .map(|(what, it)| format!("{} {what}", amount(it)))
        .collect();
    let counts = [
        (report.requests, "request", "without an answer"),
        (report.tasks, "task", "of work queues"),
        (
            report.topics,
            "topic",
            "whose last values are not handed off",
        ),
    ];

    let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
    parts.extend(counts.map(|(count, noun, which)| format!("{} {which}", counted(count, noun))));
    if parts.is_empty() && !report.clients.is_empty() {
        parts.push("sent data that clients have not read".into());
    }
    parts.join(", ")
}

fn amount(amount: Amount) -> String {
    format!(
        "{} ({})",
        counted(amount.messages, "message"),
        bytes(amount.bytes)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::report::current::{DrainClient, DrainNode};

    #[test]
    fn a_successful_drain_prints_one_line() {
        let report = Drain {
            node: "n1".into(),
            state: "drained".into(),
            seconds: 0.42,
            ..Drain::default()
        };
        assert_eq!(summary(&report), "n1 drained in 0.4 s: 0 messages dropped");
    }

    #[test]
    fn data_on_the_disk_is_named_and_fails_the_drain_only_beside_running_members() {
        for (running_members, reason) in [
            (0, "because no other node took them"),
            (2, "because 2 running members could not take them"),
        ] {
            let report = Drain {
                state: "drained".into(),
                on_disk: true,
                running_members,
                ..Drain::default()
            };
            let text = describe_disk(&report);
            assert!(text.contains(reason), "{text}");
            assert!(text.contains("keep its data folder"), "{text}");
            assert_eq!(has_succeeded(&report), running_members == 0);
        }
        assert_eq!(describe_disk(&Drain::default()), "");
    }

    #[test]
    fn a_drain_that_only_its_disk_has_delayed_says_so() {
        let report = Drain {
            node: "n1".into(),
            state: "cut_short".into(),
            seconds: 30.0,
            unsynced: true,
            ..Drain::default()
        };
        let first = "n1 ended after 30 s, before its last step: 0 messages dropped";
        assert_eq!(summary(&report), format!("{first}\n{UNSYNCED}"));
    }

    #[test]
    fn remaining_messages_are_listed_by_client_and_node() {
        let messages = |messages| Amount {
            messages,
            bytes: 1024 * messages,
        };
        let report = Drain {
            node: "n1".into(),
            state: "cut_short".into(),
            seconds: 30.0,
            dropped_messages: [("unreachable".to_string(), 1200)].into(),
            queued: messages(5),
            unacked: messages(7),
            clients: vec![DrainClient {
                peer: "10.0.0.9:4711".into(),
                socket_type: "SUB".into(),
                queued: messages(5),
            }],
            nodes: vec![DrainNode {
                name: "n2".into(),
                unacked: messages(7),
                ..DrainNode::default()
            }],
            ..Drain::default()
        };
        assert_eq!(
            summary(&report),
            "n1 ended after 30 s, before everything was delivered: 1,200 messages dropped \
             (unreachable 1,200), left were 5 messages (5.0 KiB) for its clients, 7 messages \
             (7.0 KiB) not acknowledged\n  SUB 10.0.0.9:4711 has not read 5 messages (5.0 KiB)\n  \
             n2 has not acknowledged 7 messages (7.0 KiB)"
        );
    }
}
