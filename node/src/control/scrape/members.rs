//! Copies the view and the counters of gossip into the metrics.

use zmesh_gossip::{Kind, Standby};
use zmesh_partition::PARTITIONS;

use super::{flag, upper_bits};
use crate::control::Shared;
use crate::control::api::state_name;
use crate::gossip::view::View;
use crate::metrics::{self as catalogue, Metrics};

/// Copies the view, this node's share of the ring, and the number of members in each state.
pub(super) fn copy_view(metrics: &Metrics, view: &View, shared: &Shared) {
    metrics.set(
        &catalogue::VIEW_HASH,
        &[],
        upper_bits(view.membership.view_hash),
    );
    let members = view.membership.view.len() as f64;
    metrics.set(&catalogue::VIEW_MEMBERS, &[], members);

    let owned = f64::from(view.ring.table().partitions_of(shared.id.0));
    metrics.set(&catalogue::PARTITIONS_OWNED, &[], owned);
    let share = owned / f64::from(PARTITIONS);
    metrics.set(&catalogue::RING_SHARE, &[], share);

    let reason = view.member(shared.id.0).and_then(|it| it.role().reason);
    for standby in Standby::ALL {
        metrics.set(
            &catalogue::STANDBY,
            &[standby.name()],
            flag(reason == Some(*standby)),
        );
    }

    for state in ["alive", "suspect", "dead", "left"] {
        let in_state = view
            .membership
            .members
            .iter()
            .filter(|it| state_name(it.member.state) == state);
        metrics.set(&catalogue::MEMBERS, &[state], in_state.count() as f64);
    }
}

/// Copies the counters of failure detection and of gossip packets.
pub(super) fn copy_gossip(metrics: &Metrics, gossip: &zmesh_gossip::Stats) {
    let raise = |metric, count: u64| metrics.raise(metric, &[], count as f64);
    raise(&catalogue::SUSPICIONS, gossip.suspicions);
    raise(&catalogue::REFUTATIONS, gossip.refutations);
    raise(&catalogue::DEATHS, gossip.deaths);
    raise(&catalogue::LEAVES, gossip.leaves);
    raise(&catalogue::JOINS, gossip.joins);
    raise(&catalogue::FLAPS, gossip.flaps);
    raise(&catalogue::STALLS, gossip.stalls);
    raise(&catalogue::SYNCS, gossip.syncs);
    metrics.set(&catalogue::HEALTH, &[], gossip.health as f64);
    metrics.copy(&catalogue::PROBE_RTT, &gossip.rtt_counts, gossip.rtt_sum);

    let probes = |stage, count: u64| metrics.raise(&catalogue::PROBES, &[stage], count as f64);
    probes("started", gossip.probes);
    probes("indirect", gossip.probes_indirect);
    probes("failed", gossip.probes_failed);
    probes("spared", gossip.probes_spared);
    probes("wrong_target", gossip.wrong_targets);
    probes("refused", gossip.refused_connections);
    probes("reset", gossip.reset_connections);

    for (kind, name) in Kind::ALL {
        let packets = |direction, count: u64| {
            metrics.raise(&catalogue::GOSSIP_PACKETS, &[name, direction], count as f64);
        };
        packets("sent", gossip.sent_of(kind));
        packets("received", gossip.received_of(kind));
        let bytes = |direction, count: u64| {
            metrics.raise(&catalogue::GOSSIP_BYTES, &[name, direction], count as f64);
        };
        bytes("sent", gossip.sent_bytes_by[kind as usize]);
        bytes("received", gossip.received_bytes_by[kind as usize]);
    }

    let read: u64 = gossip.received_bytes_by.iter().sum();
    let unreadable = gossip.received_bytes.saturating_sub(read) as f64;
    metrics.raise(
        &catalogue::GOSSIP_BYTES,
        &["unreadable", "received"],
        unreadable,
    );

    let rejected = |reason, count: u64| {
        metrics.raise(&catalogue::GOSSIP_REJECTED, &[reason], count as f64);
    };
    rejected("malformed", gossip.malformed);
    rejected("foreign", gossip.foreign);
}
