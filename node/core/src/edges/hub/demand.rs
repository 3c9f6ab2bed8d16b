//! Which topics the hub wants from each edge.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;

use super::aggregates::Aggregates;
use super::messages::EdgeDemand;
use super::{Hub, subscribers};
use crate::edges::context::Context;
use crate::edges::terms::{HubRules, allowed};
use crate::edges::usage::Usage;
use crate::mesh::ClientId;
use crate::names::{Prefixes, groups, is_reserved};
use crate::pubsub::Router;
use crate::settings::{ClientRule, Right};
use crate::wire::edges::MAX_GROUPS;

/// The hub asks an edge for the messages of at most this many prefixes, and shortens prefixes to
/// fit. Without a limit, each edge would be sent the subscriptions of all other edges.
pub(super) const MAX_PREFIXES: usize = 256;

impl Hub {
    /// Recomputes from the hub's subscriptions which messages each edge must send. Passes the
    /// result to the edge's uplink sessions for topics and for the outbox of acked messages.
    pub(super) fn review_demand(&mut self, context: &mut Context<'_>) {
        self.subscribers.share(context, &self.rules);
        let subscribers = self.subscribers.all_prefixes(context.base, &self.rules);
        let mut demand = Demand::of(context.base.router(), &self.rules, subscribers);
        self.aggregates
            .update_subscribed(&demand.subscribers, context.now);
        let offers = self.offer_aggregates(&mut demand);
        let is_steady = |prefix: &[u8]| self.aggregates.is_steady(prefix, context.now);

        let no_offer = Offer::default();
        let mut by_connection = BTreeMap::new();
        for (id, session) in &mut self.sessions {
            let Some(client) = session.subscriber() else {
                continue;
            };

            let offer = session
                .connection()
                .and_then(|it| offers.get(&it))
                .unwrap_or(&no_offer);
            let mut wanted = demand.for_edge(client, session.owner().rule.as_deref());
            if !offer.aggregates.is_empty() {
                wanted = Rc::new(wanted.or(&offer.aggregates));
            }
            if let Some(usage) = session.usage() {
                usage.watch(offer.aggregates.iter().cloned().collect());
            }
            if session.set_wanted(wanted) {
                self.due.insert(*id);
            }

            if let (Some(connection), Some((client, wanted))) =
                (session.connection(), session.wanted())
                && !self.connections[&connection].holds_outbox(context.now)
            {
                let mut all = demand.with_receivers(wanted, &offer.aggregates, is_steady);
                all.extend(offer.markers.iter().cloned());
                let own = EdgeDemand {
                    subscriber: client,
                    entries: all,
                };
                by_connection.insert(connection, own);
            }
        }
        for (id, session) in self
            .sessions
            .iter_mut()
            .filter(|(_, session)| session.carries_messages())
        {
            let own = session.connection().and_then(|it| by_connection.get(&it));
            if session.set_demand(own.cloned()) {
                self.due.insert(*id);
            }
        }
        self.review.finish(demand.work, context.now);
    }

    /// Chooses the aggregates for each connection: those that the edge may publish to, and under
    /// which it has neither published nor subscribed.
    fn offer_aggregates(&mut self, demand: &mut Demand<'_>) -> BTreeMap<ClientId, Offer> {
        let mut used: BTreeMap<ClientId, Vec<Bytes>> = BTreeMap::new();
        for session in self.sessions.values_mut() {
            let (Some(connection), Some(client)) = (session.connection(), session.subscriber())
            else {
                continue;
            };
            let used = used.entry(connection).or_default();
            used.extend(session.usage().map(Usage::take_used).unwrap_or_default());
            used.extend(demand.subscribed_by(client, &self.aggregates));
        }

        let mut offers = BTreeMap::new();
        for session in self
            .sessions
            .values_mut()
            .filter(|it| it.carries_messages())
        {
            let rule = session.owner().rule.clone();
            let (Some(connection), Some(usage)) = (session.connection(), session.usage()) else {
                continue;
            };

            for aggregate in used.remove(&connection).unwrap_or_default() {
                usage.note_used(aggregate);
            }
            let permitted = self.aggregates.iter().filter(|aggregate| {
                (rule.as_ref()).is_none_or(|it| it.allows(Right::Publish, aggregate))
            });
            usage.watch(permitted.cloned().collect());

            let offer = Offer {
                aggregates: usage.watched().iter().cloned().collect(),
                markers: usage.markers().collect(),
            };
            offers.insert(connection, offer);
        }
        offers
    }
}

/// What one edge is told of the hub's aggregates.
#[derive(Default)]
struct Offer {
    /// The edge is asked for these prefixes, and not told of the short subscriptions under them.
    aggregates: Prefixes,
    /// The entries of the demand that name the aggregates which the edge has, or has used.
    markers: Vec<Bytes>,
}

/// A snapshot of the subscriptions at all nodes of the hub, from which the demand for each edge is
/// computed.
struct Demand<'a> {
    router: &'a Router,
    /// Each subscribed prefix, and whether its only subscriber is a single client of this node. If
    /// that client represents an edge, the edge need not send these messages.
    prefixes: BTreeMap<Bytes, bool>,
    /// The prefix and the name of each group.
    groups: BTreeSet<(&'a [u8], &'a [u8])>,
    /// For each group whose clients have no credit, and so do not ack: an extra entry for the
    /// demand, which tells the edges so.
    marks: BTreeMap<&'a [u8], Bytes>,
    /// The prefixes that the hub's own programs subscribe to, without the subscriptions of edges.
    subscribers: BTreeSet<&'a [u8]>,
    /// A cache that maps the prefixes wanted from an edge, and its aggregates, to the demand
    /// entries for the hub's subscribers of those topics. Many edges get the same prefixes.
    names: BTreeMap<[Vec<Bytes>; 2], Vec<Bytes>>,
    /// A cache of the prefixes to ask edges for, by the name of their client rule. It has only the
    /// rules for which the hub has too many prefixes, so that they had to be shortened.
    shortened: BTreeMap<Option<String>, Rc<Prefixes>>,
    /// Roughly how many prefixes were examined to compute the demand. The more there were, the
    /// longer the hub waits before it computes the demand again.
    work: usize,
}

impl<'a> Demand<'a> {
    /// Collects the hub's demand from its subscriptions, groups and feeds. Leaves out subscriptions
    /// to system topics, and to prefixes that have only last values.
    fn of(router: &'a Router, rules: &HubRules, subscribers: Vec<&'a [u8]>) -> Self {
        let mut prefixes = BTreeMap::new();
        let mut groups = BTreeSet::<(&[u8], &[u8])>::new();
        for (name, is_single) in router.all_subscriptions() {
            let (prefix, is_single) = match groups::parts(name) {
                Some((_, prefix)) => {
                    groups.insert((prefix, name));
                    (prefix, false)
                }
                None => (name, is_single),
            };
            if !is_reserved(prefix) && !rules.keeps_all(prefix) {
                prefixes
                    .entry(Bytes::copy_from_slice(prefix))
                    .and_modify(|it| *it = false)
                    .or_insert(is_single);
            }
        }

        for feed in rules.feeds() {
            prefixes.insert(Bytes::copy_from_slice(feed), false);
        }
        let marks = groups
            .iter()
            .filter_map(|&(_, name)| Some((name, router.groups().mark_of(name)?.into())));
        Self {
            router,
            marks: marks.collect(),
            work: prefixes.len() + subscribers.len(),
            subscribers: subscribers.into_iter().collect(),
            names: BTreeMap::new(),
            prefixes,
            groups,
            shortened: BTreeMap::new(),
        }
    }

    /// Builds the demand for an edge's outbox: the `wanted` prefixes, plus an entry for each group
    /// and subscriber of the hub whose prefix overlaps them. Under the edge's `aggregates`, only
    /// steady subscribers get an entry.
    fn with_receivers(
        &mut self,
        wanted: &Prefixes,
        aggregates: &Prefixes,
        is_steady: impl Fn(&[u8]) -> bool,
    ) -> BTreeSet<Bytes> {
        let within = wanted.iter().flat_map(|prefix| {
            self.groups
                .range((&prefix[..], &b""[..])..)
                .take_while(move |(of_group, _)| of_group.starts_with(prefix))
        });
        let around = wanted
            .iter()
            .flat_map(|it| (0..it.len()).map(|end| &it[..end]))
            .flat_map(|prefix| {
                self.groups
                    .range((prefix, &b""[..])..)
                    .take_while(move |(of_group, _)| *of_group == prefix)
            });
        let mut all: BTreeSet<_> = within
            .chain(around)
            .take(MAX_GROUPS)
            .flat_map(|(_, name)| {
                let mark = self.marks.get(name).cloned();
                mark.into_iter().chain([Bytes::copy_from_slice(name)])
            })
            .chain(wanted.iter().cloned())
            .collect();
        all.extend(self.subscribers_of(wanted, aggregates, is_steady).to_vec());
        self.work += all.len();
        all
    }

    fn subscribers_of(
        &mut self,
        wanted: &Prefixes,
        aggregates: &Prefixes,
        is_steady: impl Fn(&[u8]) -> bool,
    ) -> &[Bytes] {
        let all = &self.subscribers;
        let key = [wanted, aggregates].map(|it| it.iter().cloned().collect());
        self.names.entry(key).or_insert_with(|| {
            let found = wanted
                .iter()
                .flat_map(|prefix| {
                    let around = (0..prefix.len()).filter_map(|end| all.get(&prefix[..end]));
                    let within = all
                        .range(&prefix[..]..)
                        .take_while(|it| it.starts_with(prefix));
                    around.chain(within).copied()
                })
                .inspect(|_| self.work += 1);
            let listed = found.filter(|it| !aggregates.covers(it) || is_steady(it));
            subscribers::names(listed).collect()
        })
    }

    /// The aggregates under which an edge has subscriptions, through its internal `client`. Its
    /// programs may publish there for each other.
    fn subscribed_by(&mut self, client: ClientId, aggregates: &Aggregates) -> Vec<Bytes> {
        if aggregates.iter().next().is_none() {
            return Vec::new();
        }
        let own = self.router.subscriptions_of(client);
        self.work += own.len();
        let is_used = |aggregate: &&Bytes| own.iter().any(|it| it.starts_with(aggregate));
        aggregates.iter().filter(is_used).cloned().collect()
    }

    /// The prefixes whose messages an edge must send to the hub: all subscriptions at the hub, as
    /// far as `rule` lets the edge publish. Those that only the edge's own internal `client` has
    /// are left out.
    fn for_edge(&mut self, client: ClientId, rule: Option<&ClientRule>) -> Rc<Prefixes> {
        let name = rule.map(|it| it.name.clone());
        self.work += 10;
        if let Some(shortened) = self.shortened.get(&name) {
            return Rc::clone(shortened);
        }

        let allowed = allowed(rule, Right::Publish);
        let mut found = Vec::new();
        for permitted in allowed.iter() {
            found.extend(
                (0..permitted.len())
                    .filter_map(|end| self.prefixes.get_key_value(&permitted[..end])),
            );
            found.extend(
                self.prefixes
                    .range(permitted.clone()..)
                    .take_while(|(prefix, _)| prefix.starts_with(permitted)),
            );
        }

        self.work += found.len();
        let is_shared = found.len() > MAX_PREFIXES;
        found.retain(|(prefix, is_single)| {
            let is_only_own = || **is_single && self.router.subscribes(client, prefix);
            is_shared || !is_only_own()
        });

        let wanted = Prefixes::from_iter(found.into_iter().map(|(prefix, _)| prefix.clone()));
        let wanted = Rc::new(wanted.limited(MAX_PREFIXES).and(&allowed));
        if is_shared {
            self.shortened.insert(name, Rc::clone(&wanted));
        }
        wanted
    }
}
