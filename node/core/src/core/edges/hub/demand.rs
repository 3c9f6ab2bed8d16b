//! Which topics the hub wants from each edge.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;

use crate::core::edges::terms::{HubRules, allowed};
use crate::mesh::ClientId;
use crate::names::{Prefixes, groups, is_reserved};
use crate::pubsub::Router;
use crate::settings::{ClientRule, Right};

/// An edge learns at most so many prefixes. Otherwise, each edge would learn those of all others.
const MAX_PREFIXES: usize = 256;

/// The subscriptions of all members at one moment.
pub(super) struct Demand<'a> {
    router: &'a Router,
    /// Each prefix, and whether only one client of this node has it.
    prefixes: BTreeMap<Bytes, bool>,
    /// What all edges with one rule get, if that has too many prefixes.
    shortened: BTreeMap<Option<String>, Rc<Prefixes>>,
    work: usize,
}

impl<'a> Demand<'a> {
    pub(super) fn of(router: &'a Router, rules: &HubRules) -> Self {
        let mut prefixes = BTreeMap::new();
        for (name, is_single) in router.all_subscriptions() {
            let (prefix, is_single) =
                groups::parts(name).map_or((name, is_single), |it| (it.1, false));
            if !is_reserved(prefix) && !rules.keeps_all(prefix) {
                prefixes
                    .entry(Bytes::copy_from_slice(prefix))
                    .and_modify(|it| *it = false)
                    .or_insert(is_single);
            }
        }
        Self {
            router,
            work: prefixes.len(),
            prefixes,
            shortened: BTreeMap::new(),
        }
    }

    /// About how many prefixes were looked at.
    pub(super) fn work(&self) -> usize {
        self.work
    }

    /// What others than this client subscribe to, as far as the rule lets its edge publish it.
    pub(super) fn for_edge(&mut self, client: ClientId, rule: Option<&ClientRule>) -> Rc<Prefixes> {
        let name = rule.map(|it| it.name.clone());
        self.work += 10;
        if let Some(shortened) = self.shortened.get(&name) {
            return Rc::clone(shortened);
        }
        let (allowed, mut found) = (allowed(rule, Right::Publish), Vec::new());
        for right in allowed.iter() {
            found.extend(
                (0..right.len()).filter_map(|end| self.prefixes.get_key_value(&right[..end])),
            );
            found.extend(
                self.prefixes
                    .range(right.clone()..)
                    .take_while(|it| it.0.starts_with(right)),
            );
        }
        self.work += found.len();
        let is_shared = found.len() > MAX_PREFIXES;
        found.retain(|(prefix, is_single)| {
            is_shared || !**is_single || !self.router.subscribes(client, prefix)
        });
        let wanted = Prefixes::from_iter(found.into_iter().map(|it| it.0.clone()));
        let wanted = Rc::new(wanted.limited(MAX_PREFIXES).and(&allowed));
        self.shortened
            .extend(is_shared.then(|| (name, Rc::clone(&wanted))));
        wanted
    }
}
