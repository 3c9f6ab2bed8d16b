//! The report of a draining node: which messages are left, and for whom.

use std::cmp::Reverse;

use zmesh_core::core::Core;
use zmesh_core::mesh::ClientId;
use zmesh_core::pubsub::{DropReason, Left};
use zmesh_core::stats::Amount;

use crate::driver::{ClientInfo, Driver};
use crate::gossip::view::View;
use crate::report::current as report;

/// How many clients a report lists at most.
const CLIENTS_LISTED: usize = 100;

/// How many clients, and how many nodes, the log names at most.
const NAMED: usize = 10;

/// Dropped messages, in the order of [`DropReason::ALL`].
type Dropped = [u64; DropReason::ALL.len()];

/// What is left at a node, according to its data thread.
pub(super) struct Remaining {
    dropped: Dropped,
    left: Left,
    queued: Amount,
    requests: usize,
    tasks: usize,
    topics: usize,
    is_synced: bool,
    clients: Vec<report::DrainClient>,
}

impl Remaining {
    pub(super) fn of(driver: &Driver) -> Self {
        let (queued, clients) = waiting_clients(driver);
        Self {
            dropped: driver.read(|core| core.router().stats()).dropped,
            left: driver.read(|core| core.router().left()),
            queued,
            requests: driver.read(|core| core.services().unfinished()),
            tasks: driver.read(|core| core.queues().tasks_left()),
            topics: driver.read(|core| core.values().topics_left()),
            is_synced: driver.read(Core::is_disk_drained),
            clients,
        }
    }

    /// Builds a report, with the messages that were dropped since the count `before`.
    pub(super) fn report(self, before: Option<Dropped>, view: &View) -> report::Drain {
        let before = before.unwrap_or(self.dropped);
        let dropped = DropReason::ALL.into_iter().filter_map(|(name, reason)| {
            let count = self.dropped[reason as usize] - before[reason as usize];
            // Messages that would have been refused anyway are not a result of the drain.
            let refused = matches!(reason, DropReason::Reserved | DropReason::OverLimit);
            (count > 0 && !refused).then(|| (name.to_string(), count))
        });
        report::Drain {
            dropped_messages: dropped.collect(),
            undone: Amount::sum(self.left.undone.values()),
            unacked: Amount::sum(self.left.unacked.values()),
            queued: self.queued,
            requests: self.requests as u64,
            tasks: self.tasks as u64,
            topics: self.topics as u64,
            unsynced: !self.is_synced,
            nodes: waiting_nodes(&self.left, view),
            clients: self.clients,
            ..report::Drain::default()
        }
    }
}

/// What the clients have not received when their node ends.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unread {
    messages: u64,
    /// How many senders still have messages that the node has not read.
    senders: usize,
    /// Whether some of the unread data has waited since before the drain.
    pub(super) has_backlog: bool,
}

impl Unread {
    pub(super) fn of(driver: &Driver) -> Self {
        let mut unread = Self::default();
        for (id, info) in driver.clients.borrow().iter() {
            let connection = info.connection.borrow();
            unread.senders += usize::from(connection.is_throttled_sender());
            unread.has_backlog |= connection.is_behind();
            if !driver.read(|core| core.router().is_served_elsewhere(*id)) {
                unread.messages +=
                    waiting_for(driver, *id, info).messages + connection.unconfirmed();
            }
        }
        unread
    }

    pub(super) fn count_as_dropped(self, report: &mut report::Drain) {
        if self.senders > 0 {
            tracing::warn!(
                senders = self.senders,
                "throttled PUB or PUSH sockets were not read to the end: their last messages \
                 are lost, and in no count. Make room in full queues before a stop"
            );
        }
        if self.messages > 0 {
            let (reason, _) = DropReason::ALL[DropReason::SubscriberGone as usize];
            *report.dropped_messages.entry(reason.into()).or_default() += self.messages;
        }
    }
}

fn waiting_for(driver: &Driver, id: ClientId, info: &ClientInfo) -> Amount {
    let queue = driver.read(|core| core.router().client_waiting(id));
    Amount::sum(&[queue, info.connection.borrow().unwritten()])
}

/// What a draining node waits for, with the amount of data that must still move.
pub(super) fn waits_for(driver: &Driver) -> String {
    let step = driver.drain_waits_for();
    let own = driver.review_move().map_or(0, |it| it.bytes);
    match own + driver.read(Core::replica_bytes) as u64 {
        left @ 1.. if !step.is_empty() => format!("{step}, with {} of data to move", size(left)),
        _ => step.into(),
    }
}

/// The messages that wait for clients: the total, and the amount per client, largest first. A
/// client whose last data is still in the kernel's buffer is listed with no messages.
fn waiting_clients(driver: &Driver) -> (Amount, Vec<report::DrainClient>) {
    let clients = driver.clients.borrow();
    let waiting = clients.iter().filter_map(|(id, info)| {
        let amount = waiting_for(driver, *id, info);
        let connection = info.connection.borrow();
        let is_arriving = connection.awaits_last_data() || connection.is_behind();
        (amount.messages > 0 || is_arriving).then_some((amount, info))
    });

    let mut waiting: Vec<(Amount, &ClientInfo)> = waiting.collect();
    waiting.sort_by_key(|(amount, _)| Reverse(amount.bytes));
    let sum = Amount::sum(waiting.iter().map(|(amount, _)| amount));
    let client = |(amount, info): &(Amount, &ClientInfo)| report::DrainClient {
        peer: info.peer.to_string(),
        socket_type: info.socket_type.clone(),
        queued: *amount,
    };
    (
        sum,
        waiting.iter().take(CLIENTS_LISTED).map(client).collect(),
    )
}

fn waiting_nodes(left: &Left, view: &View) -> Vec<report::DrainNode> {
    let mut instances: Vec<_> = left.undone.keys().chain(left.unacked.keys()).collect();
    instances.sort_unstable();
    instances.dedup();
    let name = |nonce: u64| {
        let member = view
            .membership
            .members
            .iter()
            .map(|known| &known.member)
            .find(|member| member.nonce == nonce);
        member.map_or_else(|| format!("{nonce:016x}"), |member| member.name.clone())
    };
    let amount = |amount: Option<&Amount>| amount.copied().unwrap_or_default();
    instances
        .into_iter()
        .map(|instance| report::DrainNode {
            name: name(instance.0),
            undone: amount(left.undone.get(instance)),
            unacked: amount(left.unacked.get(instance)),
        })
        .collect()
}

pub(super) fn abandoned(driver: &Driver) -> report::Abandoned {
    let abandoned = driver.abandoned();
    report::Abandoned {
        jobs: abandoned.jobs as u64,
        requests: abandoned.requests as u64,
        edges: abandoned.edges as u64,
    }
}

/// Logs the result, and what was left.
pub(super) fn log_result(report: &report::Drain) {
    let dropped: u64 = report.dropped_messages.values().sum();
    let seconds = report.seconds;
    log_waiting(report, true);

    if report.abandoned != report::Abandoned::default() {
        tracing::warn!(
            jobs = report.abandoned.jobs,
            requests = report.abandoned.requests,
            edges = report.abandoned.edges,
            "the drain has abandoned work: jobs may run twice, requests get no reply, and edges \
             must reconnect. If the time has run out, raise drain-timeout"
        );
    }

    if report.running_members > 0 {
        tracing::warn!(
            running_members = report.running_members,
            "its tasks and values were not handed off, and the mesh runs without them: keep its \
             data folder, repair its links, and start it again"
        );
    } else if report.on_disk {
        tracing::info!("no other node took its tasks and values: keep its data folder");
    }

    if report.state == "cut_short" {
        let reasons = by_reason(report);
        tracing::warn!(
            dropped_messages = dropped,
            reasons,
            seconds,
            "the drain is incomplete"
        );
    } else if report.topics > 0 {
        tracing::warn!(
            topics = report.topics,
            dropped_messages = dropped,
            seconds,
            "drained, but its last values are lost: no other node stays, and it has no --data-dir"
        );
    } else if dropped == 0 {
        tracing::info!(dropped_messages = 0, seconds, "drained");
    } else {
        let reasons = by_reason(report);
        tracing::warn!(dropped_messages = dropped, reasons, seconds, "drained");
    }
}

fn by_reason(report: &report::Drain) -> String {
    let reasons: Vec<String> = report
        .dropped_messages
        .iter()
        .map(|(name, count)| format!("{name} {count}"))
        .collect();
    reasons.join(", ")
}

/// Logs the clients and nodes that a drain is waiting for. With `gave_up`, warns that the drain has
/// stopped waiting for them.
pub(super) fn log_waiting(report: &report::Drain, gave_up: bool) {
    for client in report.clients.iter().take(NAMED) {
        let Amount { messages, bytes } = client.queued;
        let peer = &client.peer;
        let socket_type = &client.socket_type;
        if gave_up {
            tracing::warn!(
                peer,
                socket_type,
                messages,
                bytes,
                "a client has not read all"
            );
        } else {
            tracing::info!(
                peer,
                socket_type,
                messages,
                bytes,
                "waiting for a client to read its messages"
            );
        }
    }
    for node in report.nodes.iter().take(NAMED) {
        let undone = node.undone.messages;
        let unacked = node.unacked.messages;
        let node = &node.name;
        if gave_up {
            tracing::warn!(node, undone, unacked, "a node has not acked all messages");
        } else {
            tracing::info!(node, undone, unacked, "waiting for a node to ack messages");
        }
    }
}

/// The error of a drain that had no other node to hand off to.
fn alone_text(report: &report::Drain) -> String {
    if report.tasks == 0 {
        return format!(
            "this node was cut off from all others: the last values of {} may be lost; bring \
             the others back before you stop a node",
            counted(report.topics, "topic")
        );
    }
    format!(
        "no other node could take the remaining tasks: {} of work queues lost; start another node \
         before you stop the last one, or give it a --data-dir",
        counted(report.tasks, "task")
    )
}

/// The error of a drain whose data should have stayed on the disk.
pub(super) fn lost_disk_text(report: &report::Drain) -> String {
    format!(
        "the data file is gone or damaged, and no other node took over: {} and the last values \
         of {} are lost, unless other disks have replicas; add your last backup with \
         `zmesh restore`",
        counted(report.tasks, "task"),
        counted(report.topics, "topic")
    )
}

/// The facts that decide what happens to the data that a drain has left behind.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Circumstances {
    has_disk: bool,
    has_successor: bool,
}

impl Circumstances {
    pub(super) fn of(driver: &Driver) -> Self {
        Self {
            has_disk: driver.disk_report().is_some(),
            has_successor: driver.read(|core| core.mesh().has_successor()),
        }
    }

    fn advice(self, report: &report::Drain) -> &'static str {
        match (self.has_disk, self.has_successor) {
            _ if report.tasks + report.topics == 0 => "",
            (true, _) => {
                ". Its acked tasks and values stay on its disk: keep the data folder, start the \
                 node again, and stop no other one until `zmesh check` is OK"
            }
            (false, true) => {
                ". Its tasks and values may have only one copy now: stop no other node until \
                 `zmesh check` is OK"
            }
            (false, false) => "",
        }
    }
}

/// Why the drain failed, and how to avoid this.
pub(super) fn failure_text(report: &report::Drain, circumstances: Circumstances) -> String {
    let is_stranded = report.tasks + report.topics > 0;
    if report.seconds < report.timeout_seconds && is_stranded {
        return alone_text(report);
    }

    let amount = |it: Amount| format!("{} ({})", counted(it.messages, "message"), size(it.bytes));
    let names = |of: fn(&report::DrainNode) -> Amount| {
        let names: Vec<&str> = report
            .nodes
            .iter()
            .filter(|node| of(node).messages > 0)
            .map(|node| node.name.as_str())
            .take(NAMED)
            .collect();
        names.join(", ")
    };
    let mut left = Vec::new();
    let mut remedies = Vec::new();
    if !report.clients.is_empty() {
        let clients = match report.clients.len() {
            1 => "1 client".into(),
            CLIENTS_LISTED => format!("{CLIENTS_LISTED} clients or more"),
            several => format!("{several} clients"),
        };
        left.push(match report.queued.messages {
            0 => format!("sent data that {clients} did not read"),
            _ => format!("{} for {clients}", amount(report.queued)),
        });
        remedies.push("stop clients that do not read before their node");
    }

    if report.undone.messages > 0 {
        let nodes = names(|node| node.undone);
        left.push(format!("{} not done by {nodes}", amount(report.undone)));
    }

    if report.unacked.messages > 0 {
        let unacked = amount(report.unacked);
        let nodes = names(|node| node.unacked);
        left.push(format!("{unacked} not acknowledged by {nodes}"));
    }

    if report.requests > 0 {
        let requests = counted(report.requests, "request");
        left.push(format!("{requests} without an answer"));
    }

    if report.tasks > 0 {
        left.push(format!("{} of work queues", counted(report.tasks, "task")));
        if !circumstances.has_successor {
            remedies.push("start another node that can take the tasks");
        }
    }

    if report.topics > 0 {
        let topics = counted(report.topics, "topic");
        left.push(format!("{topics} whose last values are not handed off"));
    }

    if report.unsynced {
        left.push("changes that its disk has not synced".into());
        remedies.push("check the disk, which can also be erasing a backlog that has moved");
    }

    if !report.nodes.is_empty() {
        remedies.push("use `zmesh connections` to see why those nodes are slow");
    }
    remedies.push("give it longer with --drain-timeout");

    let dropped = match by_reason(report) {
        reasons if reasons.is_empty() => String::new(),
        reasons => format!("; dropped before: {reasons}"),
    };
    format!(
        "the drain was cut short after {} s; left: {}{dropped}; {}{}",
        report.timeout_seconds.min(report.seconds.ceil()),
        left.join(", "),
        remedies.join(", or "),
        circumstances.advice(report)
    )
}

/// A number with a noun, such as `1 task` or `2 tasks`.
fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

fn size(bytes: u64) -> String {
    const MIB: u64 = 1 << 20;
    match bytes {
        MIB.. => format!("{:.1} MiB", bytes as f64 / MIB as f64),
        _ => format!("{bytes} bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_move_says_where_the_data_is_and_what_to_do() {
        let report = report::Drain {
            tasks: 5,
            ..report::Drain::default()
        };
        for has_disk in [true, false] {
            let text = failure_text(
                &report,
                Circumstances {
                    has_disk,
                    has_successor: true,
                },
            );
            assert_eq!(text.contains("stay on its disk"), has_disk, "{text}");
            assert!(
                text.contains("; give it longer") && text.ends_with("is OK"),
                "{text}"
            );
        }
    }

    #[test]
    fn a_failed_drain_reports_what_was_left_its_receivers_and_the_remedy() {
        let messages = |messages| Amount {
            messages,
            bytes: 10 * messages,
        };
        let node = |name: &str, undone, unacked| report::DrainNode {
            name: name.into(),
            undone: messages(undone),
            unacked: messages(unacked),
        };
        assert_eq!(size(3 << 19), "1.5 MiB");
        let left = report::Drain {
            seconds: 30.0,
            timeout_seconds: 30.0,
            undone: messages(2),
            unacked: messages(3),
            queued: messages(4),
            nodes: vec![node("b", 2, 0), node("c", 0, 3)],
            clients: vec![report::DrainClient::default()],
            dropped_messages: [("unreachable".to_string(), 7)].into(),
            ..report::Drain::default()
        };
        assert_eq!(
            failure_text(&left, Circumstances::default()),
            "the drain was cut short after 30 s; left: 4 messages (40 bytes) for 1 client, \
             2 messages (20 bytes) not done by b, 3 messages (30 bytes) not acknowledged by c; \
             dropped before: unreachable 7; stop clients that do not read before their node, or \
             use `zmesh connections` to see why those nodes are slow, or give it longer with \
             --drain-timeout"
        );
        let sent = report::Drain {
            seconds: 30.0,
            timeout_seconds: 30.0,
            clients: vec![report::DrainClient::default()],
            ..report::Drain::default()
        };
        assert_eq!(
            failure_text(&sent, Circumstances::default()),
            "the drain was cut short after 30 s; left: sent data that 1 client did not read; \
             stop clients that do not read before their node, or give it longer with \
             --drain-timeout"
        );
        let alone = report::Drain {
            timeout_seconds: 30.0,
            tasks: 1,
            ..report::Drain::default()
        };
        assert!(
            failure_text(&alone, Circumstances::default())
                .contains("remaining tasks: 1 task of work queues lost;")
        );
    }
}
