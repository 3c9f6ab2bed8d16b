//! Counts the partitions that this node gains and loses with a new view.

use std::collections::BTreeMap;

use zmesh_gossip::{NodeId, State};
use zmesh_partition::moves;

use crate::events::Events;
use crate::gossip::view::View;
use crate::metrics::{PARTITION_MOVES, VIEW_CHANGES};
use crate::report::EventKind;

/// Why a partition moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Join,
    Leave,
    Death,
    Balance,
}

impl Cause {
    fn name(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Leave => "leave",
            Self::Death => "death",
            Self::Balance => "balance",
        }
    }
}

/// Gained and lost partitions, by cause.
#[derive(Debug, Default, PartialEq, Eq)]
struct Moved {
    gained: BTreeMap<Cause, u64>,
    lost: BTreeMap<Cause, u64>,
}

/// Counts the moved partitions, and reports the new view as an event.
pub(super) fn report_view_change(events: &Events, old: &View, new: &View, me: NodeId) {
    let moved = count_moves(old, new, me);
    let metrics = events.metrics();
    metrics.add(&VIEW_CHANGES, &[], 1);
    for (direction, by_cause) in [("gained", &moved.gained), ("lost", &moved.lost)] {
        for (cause, count) in by_cause {
            metrics.add(&PARTITION_MOVES, &[direction, cause.name()], *count);
        }
    }

    let gained: u64 = moved.gained.values().sum();
    let lost: u64 = moved.lost.values().sum();
    let mut causes: Vec<&str> = moved
        .gained
        .keys()
        .chain(moved.lost.keys())
        .map(|cause| cause.name())
        .collect();
    causes.sort_unstable();
    causes.dedup();

    let members = new.membership.view.len();
    let owned = new.ring.table().partitions_of(me.0);
    let node = events.node();
    let text = format!(
        "a view of {members}: {node} gained {gained} partitions and lost {lost}, it owns {owned}"
    );
    let fields = [
        ("members", members.to_string()),
        ("hash", format!("{:016x}", new.ring_hash)),
        ("gained", gained.to_string()),
        ("lost", lost.to_string()),
        ("owned", owned.to_string()),
        ("cause", causes.join(",")),
    ];
    events.emit(EventKind::OwnerMoved, node, &text, &fields);
}

fn count_moves(old: &View, new: &View, me: NodeId) -> Moved {
    let mut moved = Moved::default();
    let before = old.ring.table();
    let after = new.ring.table();
    if before.is_empty() {
        let owned = after.partitions_of(me.0).into();
        moved.gained.insert(Cause::Join, owned);
    }

    for partition in moves(before, after).partitions {
        let (Some(from), Some(to)) = (before.owner(partition), after.owner(partition)) else {
            continue;
        };
        let by_cause = if to == me.0 {
            &mut moved.gained
        } else if from == me.0 {
            &mut moved.lost
        } else {
            continue;
        };
        *by_cause
            .entry(cause_of_move(old, new, from, to))
            .or_default() += 1;
    }

    moved
}

fn cause_of_move(old: &View, new: &View, from: [u8; 16], to: [u8; 16]) -> Cause {
    if !new.ring.table().members().contains(&from) {
        return match new.member(from) {
            Some(member) if member.state == State::Dead => Cause::Death,
            _ => Cause::Leave,
        };
    }
    if old.ring.table().members().contains(&to) {
        Cause::Balance
    } else {
        Cause::Join
    }
}
