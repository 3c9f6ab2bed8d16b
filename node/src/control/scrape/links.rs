//! The metrics of links. In a large mesh, only the worst links get series of their own.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

use super::flag;
use super::snapshot::Snapshot;
use crate::control::Shared;
use crate::gossip::view::View;
use crate::metrics as catalogue;

/// Up to this many members, each link has its own series. With 250 members, that would be over
/// 400,000 series in Prometheus.
const ALL_SHOWN_UP_TO: usize = 50;

/// How many links have their own series in a larger mesh.
const WORST_SHOWN: usize = 10;

/// Links are ranked by backlog, round trip and new connections in steps of these sizes. Otherwise
/// small changes would keep replacing the chosen links, and each new series costs Prometheus
/// memory.
const BACKLOG_STEP: usize = 1 << 20;
const ROUND_TRIP_STEP: Duration = Duration::from_millis(50);
const CONNECTIONS_STEP: u64 = 4;

#[derive(Default)]
struct Link<'a> {
    name: &'a str,
    is_down: bool,
    is_relayed: bool,
    pending_bytes: usize,
    round_trip: Option<Duration>,
    connections: u64,
    sent_bytes: u64,
}

/// Copies the totals of the links, and the series of the selected peers.
pub(super) fn copy_links(shared: &Shared, snapshot: &Snapshot, view: &View) {
    let metrics = &shared.metrics;
    let up = snapshot.peers.iter().filter(|peer| peer.up).count();
    metrics.set(&catalogue::LINKS, &["up"], up as f64);
    let down = snapshot.peers.len() - up;
    metrics.set(&catalogue::LINKS, &["down"], down as f64);

    for gauge in [
        &catalogue::LINK_UP,
        &catalogue::LINK_RELAYED,
        &catalogue::LINK_PENDING,
        &catalogue::LINK_RTT,
        &catalogue::LINK_MESSAGES,
        &catalogue::LINK_BYTES,
        &catalogue::LINK_SESSIONS,
    ] {
        metrics.clear(gauge);
    }
    metrics.set(&catalogue::RELAY_CONNECTIONS, &[], snapshot.relaying as f64);
    metrics.raise(&catalogue::RELAY_BYTES, &[], snapshot.relayed_bytes as f64);

    let names = view.names();
    let totals = shared.link_totals.lock();
    let mut totals = totals.unwrap_or_else(PoisonError::into_inner);
    totals.update(&snapshot.peers, &names);

    let mut links = Vec::new();
    for peer in &snapshot.peers {
        let Some(name) = names.get(&peer.instance.0) else {
            continue;
        };
        links.push(Link {
            name,
            is_down: !peer.up,
            is_relayed: snapshot.relayed.contains_key(*name),
            pending_bytes: peer.pending_bytes,
            round_trip: snapshot.rtts.get(&peer.instance).copied(),
            connections: peer.sessions,
            sent_bytes: peer.bytes,
        });
    }
    let chosen = select_reported_peers(&links);
    let is_shown = |name: &str| chosen.as_ref().is_none_or(|it| it.contains(name));

    for (name, total) in totals.iter().filter(|(name, _)| is_shown(name)) {
        metrics.add(&catalogue::LINK_MESSAGES, &[name], total.messages);
        metrics.add(&catalogue::LINK_BYTES, &[name], total.bytes);
        metrics.add(&catalogue::LINK_SESSIONS, &[name], total.sessions);
    }

    for link in links.iter().filter(|it| is_shown(it.name)) {
        // Two processes with the same name share one series while one replaces the other.
        let labels = [link.name];
        metrics.set(&catalogue::LINK_UP, &labels, flag(!link.is_down));
        metrics.set(&catalogue::LINK_RELAYED, &labels, flag(link.is_relayed));
        metrics.set(&catalogue::LINK_PENDING, &labels, link.pending_bytes as f64);
        if let Some(time) = link.round_trip {
            metrics.set(&catalogue::LINK_RTT, &labels, time.as_secs_f64());
        }
    }
}

/// The peers with the worst links, followed by those with the busiest links. `None` stands for all
/// peers.
fn select_reported_peers<'a>(links: &[Link<'a>]) -> Option<BTreeSet<&'a str>> {
    let peers: BTreeSet<_> = links.iter().map(|it| it.name).collect();
    if peers.len() < ALL_SHOWN_UP_TO {
        return None;
    }

    let mut ranked = Vec::from_iter(links);
    ranked.sort_by_key(|link| {
        let round_trip = link.round_trip.unwrap_or_default();
        let badness = (
            link.is_down,
            link.is_relayed,
            link.pending_bytes / BACKLOG_STEP,
            (link.connections / CONNECTIONS_STEP).checked_ilog2(),
            (round_trip.as_millis() / ROUND_TRIP_STEP.as_millis()).checked_ilog2(),
            // The order of magnitude, without the small traffic of an idle link.
            (link.sent_bytes >> 20).checked_ilog2(),
        );
        (Reverse(badness), link.name)
    });
    Some(ranked.iter().take(WORST_SHOWN).map(|it| it.name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn above_50_members_only_the_worst_and_busiest_links_are_chosen() {
        let names: Vec<_> = (10..60).map(|it| it.to_string()).collect();
        let mut links: Vec<_> = names
            .iter()
            .map(|name| Link {
                name,
                ..Link::default()
            })
            .collect();
        assert_eq!(select_reported_peers(&links[..49]), None);

        links[49].is_down = true;
        links[48].is_relayed = true;
        links[47].pending_bytes = 2 << 20;
        links[46].round_trip = Some(Duration::from_millis(200));
        links[43].connections = 10;
        links[44].connections = 2;
        links[45].sent_bytes = 1 << 30;
        links[44].pending_bytes = 5000;
        links[44].round_trip = Some(Duration::from_millis(30));
        links[44].sent_bytes = 50_000;
        let expected = ["10", "11", "12", "13", "53", "55", "56", "57", "58", "59"];
        assert_eq!(select_reported_peers(&links), Some(expected.into()));
    }
}
