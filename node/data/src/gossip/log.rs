//! Logs the refusals and events that the membership protocol reports.

use zmesh_core::wire::UPGRADE_REMEDY;
use zmesh_gossip::{Event, Refusal};

use crate::events::Events;
use crate::report::EventKind;

/// Logs that a seed has refused this node.
pub(super) fn log_refused(by: &str, reason: &Refusal) {
    let Mismatch {
        joiner,
        seed,
        remedy,
    } = describe_mismatch(reason);
    tracing::warn!(
        by,
        ours = joiner,
        theirs = seed,
        "refused by a seed: {remedy}"
    );
}

/// Logs that this node has refused another one.
pub(super) fn log_refused_other(name: &str, address: &str, reason: &Refusal) {
    let Mismatch {
        joiner,
        seed,
        remedy,
    } = describe_mismatch(reason);
    tracing::warn!(
        name,
        address,
        ours = seed,
        theirs = joiner,
        "refused a node: {remedy}"
    );
}

/// A setting in which a joining node and its seed differ.
struct Mismatch {
    joiner: String,
    seed: String,
    remedy: &'static str,
}

fn describe_mismatch(reason: &Refusal) -> Mismatch {
    match reason {
        Refusal::Cluster { joiner, seed } => Mismatch {
            joiner: joiner.clone(),
            seed: seed.clone(),
            remedy: "all nodes of a mesh need the same `cluster`",
        },
        Refusal::Version { joiner, seed } => Mismatch {
            joiner: joiner.to_string(),
            seed: seed.to_string(),
            remedy: UPGRADE_REMEDY,
        },
        Refusal::Partitions { joiner, seed } => Mismatch {
            joiner: joiner.to_string(),
            seed: seed.to_string(),
            remedy: "all nodes of a mesh need the same number of partitions",
        },
    }
}

/// Reports a gossip event: as an event of the node if it concerns a member's state, and otherwise
/// in the log.
pub(super) fn emit_event(events: &Events, event: &Event) {
    let emit = |kind, name: &str, what: &str| {
        events.emit(kind, name, &format!("member {name} {what}"), &[]);
    };
    let emit_at = |kind, name: &str, address: &str, what: &str| {
        let fields = [("address", address.to_string())];
        let text = format!("member {name} {what} at {address}");
        events.emit(kind, name, &text, &fields);
    };
    match event {
        Event::Discovered { name, address } => {
            emit_at(EventKind::MemberDiscovered, name, address, "is new");
        }
        Event::Restarted { name, address } => {
            emit_at(EventKind::MemberRestarted, name, address, "has restarted");
        }
        Event::Suspected { name } => emit(EventKind::MemberSuspected, name, "does not answer"),
        Event::Recovered { name } => emit(EventKind::MemberAlive, name, "is alive again"),
        Event::Died { name } => emit(EventKind::MemberDead, name, "is dead"),
        Event::Left { name } => emit(EventKind::MemberLeft, name, "has left"),
        Event::Refuted { incarnation } => tracing::info!(incarnation, "refuted a suspicion"),
        Event::NameContested { address } => {
            tracing::warn!(address, "another process has this node's name");
        }
        Event::Stalled { gap } => {
            tracing::warn!(gap_ms = gap.as_millis() as u64, "this process stood still");
        }
        Event::Lagging { name, lag } => {
            tracing::warn!(
                name,
                lag_ms = lag.as_millis() as u64,
                "data thread of a member lags"
            );
        }
        Event::TableFull => tracing::warn!("no room for more members"),
    }
}
