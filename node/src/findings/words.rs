//! Numbers and names in the sentences of findings and commands.

pub use zmesh_data::text::printable;

use zmesh_core::core::Move;

use crate::report::current::{EdgeWait, Uplink};

/// A whole number with thousands separators.
pub fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A number with a noun: `1 message`, `2,345 messages`.
pub fn counted(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", thousands(number))
}

/// A number of bytes in three or four digits, such as `4.2 MiB`.
pub fn bytes(bytes: u64) -> String {
    let mut value = bytes as f64;
    let mut unit = "B";
    for next in ["KiB", "MiB", "GiB", "TiB"] {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        unit = next;
    }
    match unit {
        "B" => format!("{bytes} B"),
        _ => format!("{value:.1} {unit}"),
    }
}

/// Says that data may be missing, and names the remedy.
pub fn missing_data(members: &str) -> String {
    format!(
        "data may be missing without {members} (bring them back with their disks. Only if these \
         are gone for good, restore a backup and run `zmesh accept-loss`)"
    )
}

/// A number of tasks with a verb: `1 task waits`, `2 tasks wait`.
pub(super) fn tasks(count: u64, one: &str, more: &str) -> String {
    format!(
        "{} {}",
        counted(count, "task"),
        if count == 1 { one } else { more }
    )
}

/// A time in whole seconds, minutes or hours.
pub(super) fn duration(seconds: f64) -> String {
    match seconds as u64 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} minutes", seconds / 60),
        seconds => format!("{} hours", seconds / 3600),
    }
}

/// A list of names, shortened to fit on a line.
pub(super) fn some_of(names: &[impl AsRef<str>]) -> String {
    const SHOWN: usize = 5;
    let shown = names
        .iter()
        .take(SHOWN)
        .map(AsRef::as_ref)
        .collect::<Vec<_>>()
        .join(" ");
    match names.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// The state of an uplink in one line.
pub fn uplink_state(uplink: &Uplink) -> String {
    let online = uplink.hub_node.as_ref().map(|it| format!("online at {it}"));
    let error = uplink.last_error.as_ref().map(|it| format!(" ({it})"));
    let messages = match uplink.backlog.messages {
        0 => String::new(),
        count => format!("{}, ", counted(count, "message")),
    };
    let oldest = uplink.waiting.first().map(|it| format!("; {}", waited(it)));
    format!(
        "{} for {:.0} s, {}{} and {} wait{}{}",
        online.as_deref().unwrap_or("offline"),
        uplink.state_seconds,
        messages,
        counted(uplink.backlog.tasks, "task"),
        counted(uplink.backlog.values, "value"),
        error.unwrap_or_default(),
        oldest.unwrap_or_default()
    )
}

/// What waits for an uplink, since when, and why.
pub fn waited(wait: &EdgeWait) -> String {
    let why = match &*wait.reason {
        "offline" => "the uplink is down",
        "line" => "the line or the receiver is too slow",
        "hub" => "the hub has not committed them",
        "refused" => "the hub refuses them",
        "paused" => "their queue is paused or moves",
        other => other,
    };
    let EdgeWait {
        kind, to, seconds, ..
    } = wait;
    format!("{kind} for the {to} have waited up to {seconds:.0} s, because {why}")
}

/// What is left of a move, such as `1,200 tasks and 5 topics (1.3 MiB)`, once that is known.
pub(super) fn left_of(moving: Move) -> Option<String> {
    let counts: Vec<_> = [(moving.tasks, "task"), (moving.topics, "topic")]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, noun)| counted(count, noun))
        .collect();
    (!counts.is_empty()).then(|| format!("{} ({})", counts.join(" and "), bytes(moving.bytes)))
}
