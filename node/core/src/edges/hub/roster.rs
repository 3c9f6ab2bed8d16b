//! The list of all edges that the hub knows. Every node of the hub has the whole list. So an
//! offline edge is still reported after the node to which it was connected has gone.

use std::collections::{BTreeMap, BTreeSet};

use super::Connection;
use super::leaving::Departure;
use super::presence::Presence;
use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::pings::Pings;
use crate::edges::timers::{EDGE_REMEMBERED_FOR, OFFLINE_REPORT_TOLERANCE};
use crate::mesh::{ClientId, Instance, Time};
use crate::output::{EdgeChange, Output};
use crate::wire::edges::{Contact, KnownEdge, Notice};

/// The most edges that a hub remembers. Beyond that, it picks the client rule with the most edges,
/// and forgets that rule's edge that has been silent longest.
pub(super) const MAX_EDGES: usize = 20_000;

/// The most edges for which one tick outputs an event, such as going online or offline. The driver
/// can buffer only a few hundred events.
const REPORTS: usize = 128;

/// The name of an edge, and the name of its client rule. The rule keeps an edge from posing as an
/// edge with other rights. Notices between the hub's nodes carry the key as this pair.
pub(super) type Key = (String, String);

/// All edges that the hub knows, online or not.
///
/// Invariant: if the hub's nodes disagree about an edge, the one that has heard from it last wins.
/// The driver's events for an edge alternate between online and offline.
#[derive(Debug, Default)]
pub(crate) struct Roster {
    edges: BTreeMap<Key, Row>,
    /// The edges whose state has yet to be sent to the other members.
    changed: BTreeSet<Key>,
    presence: Presence,
    /// A counter that tells when the list of edges must be stored again. It rises when an edge is
    /// added or removed, or runs another version of the program.
    revision: u64,
}

#[derive(Debug, Default)]
struct Row {
    edge: KnownEdge,
    /// When the hub forgets the edge: a fixed time after the last contact. The time of that contact
    /// is not stored itself, because it can precede the start of this process, which `Time` cannot
    /// express.
    until: Time,
    /// Whether the edge was last reported to the driver as online.
    was_online: bool,
    was_shared: bool,
}

impl Roster {
    pub(crate) fn list(&self, base: &Base) -> Vec<KnownEdge> {
        let describe = |(key, row): (&Key, &Row)| KnownEdge {
            is_online: row.is_heard(base) || self.presence.is_connected(key),
            ..row.current(base)
        };
        self.edges.iter().map(describe).collect()
    }

    /// The names that several edges use at the same time.
    pub(crate) fn shared_names(&self) -> Vec<String> {
        self.edges
            .values()
            .filter(|it| it.was_shared)
            .map(|it| it.edge.name.clone())
            .collect()
    }

    pub(in crate::edges) fn send_all(&self, context: &mut Context<'_>, peer: Instance) {
        if !self.edges.is_empty() {
            let edges = self.edges.values().map(|it| it.current(context.base));
            let contacts = self.presence.own_contacts(context.base);
            for notice in [Notice::Contacts(contacts), Notice::Edges(edges.collect())] {
                context.common.members.send(context.base, peer, notice);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.edges.is_empty()
    }

    pub(super) fn is_shared(&self, key: &Key) -> bool {
        self.presence.is_shared(key)
    }

    pub(super) fn has(&self, key: &Key) -> bool {
        self.edges.contains_key(key)
    }

    pub(super) fn uplinks_by_node(&self) -> BTreeMap<Instance, usize> {
        self.presence.count_by_node()
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Each edge with the version of its program.
    pub(super) fn versions(&self) -> impl Iterator<Item = (&Key, &str)> {
        self.edges
            .iter()
            .map(|(key, row)| (key, &*row.edge.version))
    }

    /// Adds an edge that this node's disk remembers. The hub's other nodes are told on the next
    /// tick.
    pub(super) fn restore(&mut self, context: &mut Context<'_>, edge: KnownEdge) {
        self.changed.insert(key_of(&edge));
        self.merge(context, edge);
    }

    /// Records that the edge on this connection is online. The hub's other nodes are told on the
    /// next tick.
    pub(super) fn note_online(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        connection: &Connection,
    ) {
        self.record_uplink(context, client, connection, true);
    }

    /// Like [`Self::note_online`], for an edge that has disconnected.
    pub(super) fn note_offline(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        connection: &Connection,
    ) {
        self.record_uplink(context, client, connection, false);
    }

    /// Records the state of a connection's uplink, and updates its edge's row unless the edge has
    /// moved to another node.
    fn record_uplink(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        connection: &Connection,
        is_online: bool,
    ) {
        let Some(edge) = &connection.edge else {
            return;
        };

        let rule_name = &edge.client;

        // Record the uplink under each alias of the edge, and last under its real name. The real
        // name can also be among the aliases, and must not end up marked as an alias.
        for name in edge.aliases.iter().chain([&edge.name]) {
            let contact = Contact {
                name: name.clone(),
                client: rule_name.clone(),
                is_alias: *name != edge.name,
                uplink: (edge.instance, client.0),
                edge: connection.edge_id,
                namesake: None,
                lasts: if is_online {
                    contact_lifetime(connection.pings)
                } else {
                    Time::ZERO
                },
            };
            self.presence.record_own_contact(contact, context.now);
        }

        // The edge's next node keeps its row from now on.
        if connection.departure == Departure::Moved {
            return;
        }

        self.changed.insert(key_of(edge));
        let edge = KnownEdge {
            is_online,
            silence: context.now.saturating_sub(connection.heard_at),
            ..edge.clone()
        };
        self.merge(context, edge);
    }

    pub(super) fn merge_contact(&mut self, contact: Contact, now: Time) {
        self.presence.merge(contact, now);
    }

    /// Adds an edge, or updates it unless a later contact is known. Removes the rows under its
    /// aliases that have no uplink of their own.
    pub(super) fn merge(&mut self, context: &mut Context<'_>, edge: KnownEdge) {
        let key = key_of(&edge);
        let until = context.now + EDGE_REMEMBERED_FOR.saturating_sub(edge.silence);
        // Accept the update if its last contact with the edge is not older than the known one. If
        // the same hub node now says that the edge is offline, tolerate a slightly older contact,
        // because different delays in transit distort the times.
        let is_newer = |known: &Row| {
            let is_end = known.edge.instance == edge.instance && !edge.is_online;
            let tolerance = if is_end {
                OFFLINE_REPORT_TOLERANCE
            } else {
                Time::ZERO
            };
            known.until <= until + tolerance
        };
        if self.edges.get(&key).is_none_or(is_newer) {
            for alias in edge.aliases.iter().filter(|it| **it != edge.name) {
                let alias = (alias.clone(), edge.client.clone());
                if !self.presence.is_connected(&alias) {
                    self.remove(context, &alias);
                }
            }
            let row = self.edges.entry(key).or_default();
            let is_new = row.until.is_zero();
            if is_new || row.edge.version != edge.version {
                self.revision += 1;
            }
            row.edge = edge;
            row.until = until;
        }

        if self.edges.len() > MAX_EDGES {
            self.evict(context);
        }
    }

    /// Forgets the edge that has been silent longest among those of the client rule with the most
    /// edges.
    fn evict(&mut self, context: &mut Context<'_>) {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for (_, rule) in self.edges.keys() {
            *counts.entry(rule).or_default() += 1;
        }
        let Some((largest, _)) = counts.into_iter().max_by_key(|(_, count)| *count) else {
            return;
        };

        let of_rule = self.edges.iter().filter(|((_, rule), _)| rule == largest);
        if let Some((oldest, _)) = of_rule.min_by_key(|(_, row)| row.until) {
            let oldest = oldest.clone();
            self.remove(context, &oldest);
        }
    }

    /// Removes the offline edges with this name, under all client rules. Returns how many there
    /// were.
    pub(super) fn forget(&mut self, context: &mut Context<'_>, name: &str) -> usize {
        let offline: Vec<_> = self
            .edges
            .iter()
            .filter(|(key, row)| {
                let (edge_name, _) = key;
                edge_name == name && !row.is_heard(context.base) && !self.presence.is_connected(key)
            })
            .map(|(key, _)| key.clone())
            .collect();
        for key in &offline {
            self.remove(context, key);
        }
        offline.len()
    }

    fn remove(&mut self, context: &mut Context<'_>, key: &Key) {
        let Some(row) = self.edges.remove(key) else {
            return;
        };
        self.revision += 1;
        if row.was_online {
            row.report(context, EdgeChange::Offline);
        }
    }

    /// Reports edges that have gone online or offline, forgets the expired ones, and sends this
    /// node's changes to the hub's other nodes.
    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        let contacts = self.presence.handle_tick(context.base);
        if !contacts.is_empty() {
            context.broadcast(&Notice::Contacts(contacts));
        }
        self.report_changes(context);
        if self.edges.values().any(|row| row.until <= context.now) {
            self.revision += 1;
        }
        self.edges.retain(|_, row| context.now < row.until);
        let changed: Vec<_> = std::mem::take(&mut self.changed)
            .into_iter()
            .filter_map(|key| self.edges.get(&key))
            .map(|row| row.current(context.base))
            .collect();
        if !changed.is_empty() {
            context.broadcast(&Notice::Edges(changed));
        }
    }

    fn report_changes(&mut self, context: &mut Context<'_>) {
        let mut reported = 0;
        for (key, row) in &mut self.edges {
            let is_online = row.is_heard(context.base) || self.presence.is_connected(key);
            let is_shared = is_online && self.presence.is_shared(key);
            match (row.was_online, is_online) {
                (false, true) => row.report(context, EdgeChange::Online),
                (true, false) => row.report(context, EdgeChange::Offline),
                _ => {}
            }

            if is_shared && !row.was_shared {
                row.report(context, EdgeChange::Duplicate);
            }
            if row.was_online != is_online || row.was_shared != is_shared {
                reported += 1;
            }
            row.was_online = is_online;
            row.was_shared = is_shared;
            if reported == REPORTS {
                break;
            }
        }
    }
}

impl Row {
    fn silence(&self, base: &Base) -> Time {
        (base.context.now + EDGE_REMEMBERED_FOR).saturating_sub(self.until)
    }

    /// Whether the edge is online according to the latest update, which must be recent and from a
    /// live node of the hub. The table of open uplinks (`Presence`) is more exact, but lacks the
    /// uplinks at nodes of older releases.
    fn is_heard(&self, base: &Base) -> bool {
        self.edge.is_online
            && base.mesh().is_live(Instance(self.edge.instance))
            && self.silence(base) < contact_lifetime(Pings::default())
    }

    fn current(&self, base: &Base) -> KnownEdge {
        KnownEdge {
            is_online: self.is_heard(base),
            silence: self.silence(base),
            ..self.edge.clone()
        }
    }

    fn report(&self, context: &mut Context<'_>, change: EdgeChange) {
        context.output(Output::Edge(change, Box::new(self.edge.clone())));
    }
}

fn key_of(edge: &KnownEdge) -> Key {
    (edge.name.clone(), edge.client.clone())
}

/// How long an edge counts as online without further news: twice the silence after which its hub
/// node closes the connection.
fn contact_lifetime(pings: Pings) -> Time {
    2 * pings.silence()
}
