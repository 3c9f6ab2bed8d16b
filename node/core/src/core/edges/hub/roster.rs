//! The edges of the whole hub. Every member knows all of them, so an edge that stays away is still
//! missed after its node has gone.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Core;
use crate::core::edges::context::Context;
use crate::mesh::{Instance, Time};
use crate::wire::edges::{KnownEdge, Notice};

/// Beyond so many edges, the rule with the most loses the one that has been silent longest.
const MAX_EDGES: usize = 20_000;

/// An edge is forgotten after this time without contact.
const REMEMBERED: Time = Time::from_secs(7 * 24 * 3600);

/// The names of an edge and of its rule, so that it cannot pose as one with other rights.
type Key = (String, String);

/// Invariant: of two reports about an edge, that with the later contact stays.
#[derive(Debug, Default)]
pub(in crate::core::edges) struct Roster {
    /// Each with the time at which it is forgotten, because its contact can precede this process.
    edges: BTreeMap<Key, (KnownEdge, Time)>,
    /// Those that the other members have yet to learn.
    changed: BTreeSet<Key>,
}

impl Roster {
    pub(in crate::core::edges) fn list(&self, core: &Core) -> Vec<KnownEdge> {
        self.edges.values().map(|it| current(it, core)).collect()
    }

    pub(in crate::core::edges) fn send_all(&self, context: &mut Context<'_>, peer: Instance) {
        if !self.edges.is_empty() {
            let notice = Notice::Edges(self.list(context.core));
            context.common.members.send(context.core, peer, notice);
        }
    }

    /// This node has news about one of its edges.
    pub(super) fn note(&mut self, edge: KnownEdge, now: Time) {
        self.changed
            .insert((edge.name.clone(), edge.client.clone()));
        self.merge(edge, now);
    }

    pub(super) fn merge(&mut self, edge: KnownEdge, now: Time) {
        let (key, until) = (
            (edge.name.clone(), edge.client.clone()),
            now + REMEMBERED.saturating_sub(edge.silence),
        );
        // Two reports of one contact differ by their time in transit.
        let is_newer = |(known, at): &(KnownEdge, Time)| {
            let is_end = known.instance == edge.instance && !edge.is_online;
            *at <= until
                + if is_end {
                    Time::from_secs(1)
                } else {
                    Time::ZERO
                }
        };
        if self.edges.get(&key).is_none_or(is_newer) {
            for alias in &edge.aliases {
                self.edges.remove(&(alias.clone(), edge.client.clone()));
            }
            self.edges.insert(key, (edge, until));
        }
        if self.edges.len() > MAX_EDGES {
            let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
            self.edges
                .keys()
                .for_each(|it| *counts.entry(&it.1).or_default() += 1);
            let largest = counts.into_iter().max_by_key(|it| it.1).map(|it| it.0);
            let its = self.edges.iter().filter(|it| Some(&*it.0.1) == largest);
            if let Some(oldest) = its.min_by_key(|it| it.1.1).map(|it| it.0.clone()) {
                self.edges.remove(&oldest);
            }
        }
    }

    pub(super) fn forget(&mut self, context: &Context<'_>, name: &str) -> usize {
        let before = self.edges.len();
        self.edges
            .retain(|key, it| key.0 != name || current(it, context.core).is_online);
        before - self.edges.len()
    }

    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        self.edges.retain(|_, it| context.now < it.1);
        let changed = std::mem::take(&mut self.changed)
            .into_iter()
            .filter_map(|it| self.edges.get(&it));
        let changed = Vec::from_iter(changed.map(|it| current(it, context.core)));
        if !changed.is_empty() {
            context.broadcast(&Notice::Edges(changed));
        }
    }
}

fn current((edge, until): &(KnownEdge, Time), core: &Core) -> KnownEdge {
    let silence = (core.context.now + REMEMBERED).saturating_sub(*until);
    let is_heard = core.mesh().is_live(Instance(edge.instance))
        && silence < 2 * super::Pings::default().silence();
    KnownEdge {
        is_online: edge.is_online && is_heard,
        silence,
        ..edge.clone()
    }
}
