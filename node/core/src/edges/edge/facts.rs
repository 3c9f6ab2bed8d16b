//! What the nodes of an edge know about each other.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;

use bytes::Bytes;

use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::timers::SETTINGS_MISMATCH_TIMEOUT;
use crate::mesh::{Instance, Mesh, Time};
use crate::names::Prefixes;
use crate::wire::edges::{Backlog, Fact, Notice, Terms};

/// The *facts* that each node of the edge has announced about itself, such as its settings and its
/// subscriptions.
///
/// Invariant: a node has at most one fact of each kind. Only a live node can hold the uplink or
/// offer services.
#[derive(Debug, Default)]
pub(super) struct Facts {
    nodes: BTreeMap<Instance, Vec<Fact>>,
    /// The live nodes at the last tick.
    live: BTreeSet<Instance>,
    /// Since when the nodes of the edge have had different settings.
    differing_since: Option<Time>,
}

impl Facts {
    pub(super) fn of(&self, node: Instance) -> impl Iterator<Item = &Fact> {
        self.nodes.get(&node).into_iter().flatten()
    }

    pub(super) fn set(&mut self, node: Instance, fact: Fact) {
        let facts = self.nodes.entry(node).or_default();
        facts.retain(|it| discriminant(it) != discriminant(&fact));
        facts.push(fact);
    }

    /// Records a part of this node's state, such as its subscriptions, and sends it to the edge's
    /// other nodes if it has changed. Returns whether it has changed.
    pub(super) fn share(&mut self, context: &mut Context<'_>, fact: Fact) -> bool {
        let me = context.base.mesh().me();
        let is_new = self.of(me).all(|it| *it != fact);
        if is_new {
            context.broadcast(&Notice::Fact(fact.clone()));
            self.set(me, fact);
        }
        is_new
    }

    /// Forgets the announced state of nodes that have gone, and checks whether the nodes' settings
    /// differ. Returns whether the set of known or live nodes has changed.
    pub(super) fn handle_tick(&mut self, base: &Base) -> bool {
        let known = self.nodes.len();
        self.nodes
            .retain(|it, _| base.mesh().is_live(*it) || base.sessions().has_member(*it));
        if self.agree(base.mesh()) {
            self.differing_since = None;
        } else {
            self.differing_since.get_or_insert(base.context.now);
        }
        let live = base.mesh().live().iter().copied().collect();
        let has_live_changed = live != self.live;
        self.live = live;
        has_live_changed || self.nodes.len() < known
    }

    /// Whether all linked nodes are configured as an edge, with the same `local` prefixes as this
    /// node. Values written at a node with other settings would not enter the outbox, and the hub's
    /// values would replace them.
    pub(super) fn agree(&self, mesh: &Mesh) -> bool {
        let local = |node| self.settings_of(node).map(|(_, local)| local);
        mesh.live()
            .iter()
            .filter(|it| mesh.is_linked(**it))
            .all(|it| local(*it) == local(mesh.me()))
    }

    /// Whether the settings of the edge's nodes have differed for longer than a joining node needs
    /// to announce its settings.
    pub(super) fn differ(&self, now: Time) -> bool {
        self.differing_since
            .is_some_and(|it| it + SETTINGS_MISMATCH_TIMEOUT <= now)
    }

    /// The name for this edge in the settings of each live node. These names can differ.
    pub(super) fn names(&self, mesh: &Mesh) -> impl Iterator<Item = &String> {
        self.nodes
            .keys()
            .filter(move |it| mesh.is_live(**it))
            .filter_map(|it| self.settings_of(*it))
            .map(|(name, _)| name)
    }

    fn settings_of(&self, node: Instance) -> Option<(&String, &Prefixes)> {
        self.of(node).find_map(|fact| match fact {
            Fact::Settings(name, local) => Some((name, local)),
            _ => None,
        })
    }

    fn all<'a>(&'a self, mesh: &Mesh) -> impl Iterator<Item = (Instance, &'a Fact)> {
        self.nodes
            .iter()
            .filter(move |(node, _)| mesh.is_live(**node))
            .flat_map(|(node, facts)| facts.iter().map(move |it| (*node, it)))
    }

    /// The edge's node that is connected to the hub, with the edge's name and the hub's rules and
    /// limits. If two nodes are connected for a moment, all nodes choose the same one.
    pub(super) fn holder(&self, mesh: &Mesh) -> Option<(Instance, &(String, Terms))> {
        self.all(mesh).find_map(|(node, fact)| match fact {
            Fact::Uplink(uplink) => Some((node, uplink.as_deref()?)),
            _ => None,
        })
    }

    /// The prefixes that programs subscribe to at any node of the edge. Nodes that are reported
    /// dead count, because they get their messages if they return.
    pub(super) fn wanted_prefixes(&self) -> Prefixes {
        self.nodes
            .values()
            .flatten()
            .fold(Prefixes::default(), |all, fact| match fact {
                Fact::Wanted(more) => all.or(more),
                _ => all,
            })
    }

    /// The prefixes, groups and subscribers for which the hub wants acked messages, if any node
    /// knows them.
    pub(super) fn any_demand(&self) -> Option<&BTreeSet<Bytes>> {
        self.nodes.values().flatten().find_map(|fact| match fact {
            Fact::Demand(demand) => Some(demand),
            _ => None,
        })
    }

    /// The prefixes for which the hub has confirmed the edge's subscriptions, as a pair: those for
    /// ordinary topics, and those for last values.
    pub(super) fn confirmed_prefixes(&self, mesh: &Mesh) -> (Prefixes, Prefixes) {
        let (mut topics, mut values) = <(Prefixes, Prefixes)>::default();
        for (_, fact) in self.all(mesh) {
            match fact {
                Fact::Topics(more) => topics = topics.or(more),
                Fact::Values(more) => values = values.or(more),
                _ => {}
            }
        }
        (topics, values)
    }

    /// The services that have a worker at another live node of this edge.
    pub(super) fn offered_elsewhere(&self, mesh: &Mesh) -> BTreeSet<Bytes> {
        self.all(mesh)
            .flat_map(|(node, fact)| match fact {
                Fact::Offered(services) if node != mesh.me() => &services[..],
                _ => &[],
            })
            .cloned()
            .collect()
    }

    pub(super) fn backlog(&self, mesh: &Mesh) -> Backlog {
        self.all(mesh)
            .fold(Backlog::default(), |all, (_, fact)| match fact {
                Fact::Backlog(more) => Backlog {
                    tasks: all.tasks.saturating_add(more.tasks),
                    values: all.values.saturating_add(more.values),
                    refused: all.refused.saturating_add(more.refused),
                },
                _ => all,
            })
    }
}
