//! What waits for the uplink of each edge, in both directions. Every member knows it.

use std::collections::BTreeMap;

use super::Hub;
use crate::edges::context::Context;
use crate::edges::timers::{WAIT_SAMPLE_EVERY, WAIT_SWEEP_EVERY};
use crate::edges::waits::{Report, merged};
use crate::mesh::{ClientId, Instance, Time};
use crate::wire::edges::waits::{Item, Reason, Wait};
use crate::wire::edges::{EdgeWaits, KnownEdge, Notice, Packet};

/// Invariant: an edge for which nothing waits has no report in `edges`.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// For each uplink, the waits that its edge has reported, and the waits that the edge was told
    /// of.
    connections: BTreeMap<ClientId, (Report, Report)>,
    /// The waits of each edge, by its name and client rule, with the hub's node that has reported
    /// them.
    edges: BTreeMap<(String, String), (u64, Report)>,
    next_sample: Time,
    next_sweep: Time,
}

impl Waits {
    pub(crate) fn of(&self, edge: &KnownEdge, now: Time) -> Vec<Wait> {
        let report = self.edges.get(&(edge.name.clone(), edge.client.clone()));
        let all = report.filter(|it| it.0 == edge.instance).into_iter();
        let all = all.flat_map(|it| it.1.read(now));
        if edge.is_online {
            return all.collect();
        }
        let reason = Reason::Offline;
        let stored = all.filter(|it| !it.is_to_edge && it.item != Item::Requests);
        merged(stored.map(|it| Wait { reason, ..it }))
    }

    pub(super) fn handle_edge(&mut self, connection: ClientId, waits: Vec<Wait>, now: Time) {
        let own = waits.into_iter().filter(|it| !it.is_to_edge);
        self.connections.entry(connection).or_default().0 = Report::new(own, now);
    }

    pub(super) fn handle_member(&mut self, all: Vec<EdgeWaits>, now: Time) {
        for (key, node, waits) in all {
            match waits.is_empty() {
                true => _ = self.edges.remove(&key),
                false => _ = self.edges.insert(key, (node, Report::new(waits, now))),
            }
        }
    }

    /// Sends a member the reports that this node has made.
    pub(super) fn send_all(&self, context: &mut Context<'_>, peer: Instance) {
        let (me, now) = (context.base.mesh().me().0, context.now);
        let own = self.edges.iter().filter(|it| it.1.0 == me);
        let own = Vec::from_iter(own.map(|(key, it)| (key.clone(), me, it.1.read(now).collect())));
        if !own.is_empty() {
            let notice = Notice::EdgeWaits(own);
            context.common.members.send(context.base, peer, notice);
        }
    }

    /// Records the waits of an edge of this node. Returns them if the other members need an update.
    fn update(&mut self, edge: &KnownEdge, waits: Vec<Wait>, now: Time) -> Option<EdgeWaits> {
        let key = (edge.name.clone(), edge.client.clone());
        let known = self.edges.remove(&key).filter(|it| it.0 == edge.instance);
        let mut report = known.map(|it| it.1).unwrap_or_default();
        let news = report.update(waits, now);
        if !report.is_empty() {
            self.edges.insert(key.clone(), (edge.instance, report));
        }
        Some((key, edge.instance, news?))
    }
}

impl Hub {
    pub(crate) fn waits(&self) -> &Waits {
        &self.waits
    }

    /// Measures how long data has waited for each uplink, and tells the edges and the members what
    /// has changed.
    pub(super) fn watch_waits(&mut self, context: &mut Context<'_>) {
        let (waits, now) = (&mut self.waits, context.now);
        if now < waits.next_sample {
            return;
        }
        waits.next_sample = now + WAIT_SAMPLE_EVERY;
        waits
            .connections
            .retain(|it, _| self.connections.contains_key(it));
        if waits.next_sweep <= now && !waits.edges.is_empty() {
            waits.next_sweep = now + WAIT_SWEEP_EVERY;
            waits.edges.retain(|key, _| self.roster.has(key));
        }
        let mut news = Vec::new();
        for (client, connection) in &self.connections {
            let Some(edge) = &connection.edge else {
                continue;
            };
            let sample = |id| self.sessions.get_mut(id)?.sample(context.base, now);
            let mut all = Vec::from_iter(connection.sessions.iter().filter_map(sample));
            let (theirs, told) = waits.connections.entry(*client).or_default();
            if connection.protocol >= 2
                && let Some(news) = told.update(all.clone(), now)
            {
                context.write(*client, &Packet::Waits(news));
            }
            all.extend(theirs.read(now));
            if !all.is_empty() || !waits.edges.is_empty() {
                news.extend(waits.update(edge, all, now));
            }
        }
        if !news.is_empty() {
            context.broadcast(&Notice::EdgeWaits(news));
        }
    }
}
