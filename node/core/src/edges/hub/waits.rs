//! Collects statistics on the data that waits to cross each edge's uplink, in both directions, and
//! shares them with all nodes of the hub.

use std::collections::BTreeMap;

use super::Hub;
use crate::edges::context::Context;
use crate::edges::timers::{WAIT_SAMPLE_EVERY, WAIT_SWEEP_EVERY};
use crate::edges::waits::{Report, merged};
use crate::mesh::{ClientId, Instance, Time};
use crate::wire::edges::waits::{Item, Reason, Wait};
use crate::wire::edges::{EdgeWaits, KnownEdge, Notice, Packet};

/// Statistics on the data that waits to cross the uplink of each edge of the hub.
///
/// Invariant: an edge for which no data waits has no entry in `edges`.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    /// The statistics that this node has exchanged with the edge on each of its uplinks.
    connections: BTreeMap<ClientId, Exchanged>,
    /// Statistics on the data that waits for each edge's uplink, by the edge's name and client
    /// rule.
    edges: BTreeMap<(String, String), NodeReport>,
    next_sample: Time,
    next_sweep: Time,
}

#[derive(Debug, Default)]
struct Exchanged {
    /// What the edge has reported about its side.
    from_edge: Report,
    /// What this node has last told the edge about the hub's side.
    to_edge: Report,
}

#[derive(Debug)]
struct NodeReport {
    /// The instance of the hub's node that has made the report.
    node: u64,
    report: Report,
}

impl Waits {
    pub(crate) fn of(&self, edge: &KnownEdge, now: Time) -> Vec<Wait> {
        let report = self.edges.get(&(edge.name.clone(), edge.client.clone()));
        let all = report
            .filter(|it| it.node == edge.instance)
            .into_iter()
            .flat_map(|it| it.report.read(now));
        if edge.is_online {
            return all.collect();
        }
        let reason = Reason::Offline;
        let stored = all.filter(|it| !it.is_to_edge && it.item != Item::Requests);
        merged(stored.map(|it| Wait { reason, ..it }))
    }

    pub(super) fn handle_edge(&mut self, connection: ClientId, waits: Vec<Wait>, now: Time) {
        let own = waits.into_iter().filter(|it| !it.is_to_edge);
        self.connections.entry(connection).or_default().from_edge = Report::new(own, now);
    }

    pub(super) fn handle_member(&mut self, all: Vec<EdgeWaits>, now: Time) {
        for EdgeWaits { key, node, waits } in all {
            if waits.is_empty() {
                self.edges.remove(&key);
            } else {
                let report = Report::new(waits, now);
                self.edges.insert(key, NodeReport { node, report });
            }
        }
    }

    /// Sends `peer` this node's statistics on the data that waits for the uplinks of its edges.
    pub(super) fn send_all(&self, context: &mut Context<'_>, peer: Instance) {
        let me = context.base.mesh().me().0;
        let now = context.now;
        let own: Vec<_> = self
            .edges
            .iter()
            .filter(|(_, known)| known.node == me)
            .map(|(key, known)| EdgeWaits {
                key: key.clone(),
                node: me,
                waits: known.report.read(now).collect(),
            })
            .collect();
        if !own.is_empty() {
            let notice = Notice::EdgeWaits(own);
            context.common.members.send(context.base, peer, notice);
        }
    }

    /// Records statistics on the data that waits for the uplink of an edge at this node. Returns
    /// them if the hub's other nodes need an update.
    fn update(&mut self, edge: &KnownEdge, waits: Vec<Wait>, now: Time) -> Option<EdgeWaits> {
        let key = (edge.name.clone(), edge.client.clone());
        let known = self
            .edges
            .remove(&key)
            .filter(|it| it.node == edge.instance);
        let mut report = known.map(|it| it.report).unwrap_or_default();
        let updates = report.update(waits, now);
        if !report.is_empty() {
            let node = edge.instance;
            self.edges.insert(key.clone(), NodeReport { node, report });
        }
        Some(EdgeWaits {
            key,
            node: edge.instance,
            waits: updates?,
        })
    }
}

impl Hub {
    pub(crate) fn waits(&self) -> &Waits {
        &self.waits
    }

    /// Measures how much data waits for each uplink of this node, and for how long. Sends changed
    /// statistics to the edges and to the hub's other nodes.
    pub(super) fn watch_waits(&mut self, context: &mut Context<'_>) {
        let waits = &mut self.waits;
        let now = context.now;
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

        let mut updates = Vec::new();
        for (client, connection) in &self.connections {
            let Some(edge) = &connection.edge else {
                continue;
            };
            let sample = |id| self.sessions.get_mut(id)?.sample(context.base, now);
            let mut all: Vec<_> = connection.sessions.iter().filter_map(sample).collect();
            let Exchanged { from_edge, to_edge } = waits.connections.entry(*client).or_default();
            if connection.protocol >= 2
                && let Some(changed) = to_edge.update(all.clone(), now)
            {
                context.write(*client, &Packet::Waits(changed));
            }
            all.extend(from_edge.read(now));
            if !all.is_empty() || !waits.edges.is_empty() {
                updates.extend(waits.update(edge, all, now));
            }
        }

        if !updates.is_empty() {
            context.broadcast(&Notice::EdgeWaits(updates));
        }
    }
}
