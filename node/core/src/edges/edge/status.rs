//! Reports the state of an edge's uplink to operators, and tells a draining node whether it still
//! has work or data for the hub.

use std::rc::Rc;

use bytes::Bytes;

use super::Edge;
use super::outboxes::{backlog, is_outbox};
use crate::base::Base;
use crate::edges::timers::FORBIDDEN_REPORTED_FOR;
use crate::edges::waits::notable;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::MESSAGES_OUTBOX;
use crate::settings::Right;
use crate::wire::edges::waits::Wait;
use crate::wire::edges::{Backlog, Terms};

/// The uplink's status lists at most this many queues, topics and services for which the hub denies
/// this edge a right.
const MAX_DENIED: usize = 10;

/// The uplink, as one node of an edge sees it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct UplinkStatus {
    /// The name of the edge.
    pub name: String,
    /// While the edge is online: the node that holds the uplink, and the name of the hub's node.
    pub route: Option<(Instance, String)>,
    /// When the edge last went online or offline.
    pub since: Time,
    /// The round trip of the last ping. Only the node that holds the uplink knows it.
    pub round_trip: Option<Time>,
    /// The tasks and values that wait for the hub at all nodes of the edge.
    pub backlog: Backlog,
    /// The number of published messages that wait to go to the hub, summed over the edge's nodes.
    /// It includes messages with and without acks.
    pub messages: u64,
    /// Statistics on the data that has waited some seconds to cross the uplink, in either
    /// direction. The longest wait comes first.
    pub waits: Vec<Wait>,
    /// A sample of the queues, topics and services that this edge uses without the hub's
    /// permission, each with the missing right.
    pub denied: Vec<(Right, Bytes)>,
    /// Why the hub or the edge has refused this node's last uplink connection.
    pub refusal: Option<String>,
    /// Whether the outbox of acked messages is full.
    pub is_outbox_full: bool,
    /// How many acked messages for the hub were published at this node while the outbox was full.
    pub overflowed: u64,
}

impl Edge {
    pub(crate) fn status(&self, base: &Base) -> UplinkStatus {
        let terms = self.sessions.terms();
        let waits = self.waits.all(base.context.now);
        let (is_outbox_full, overflowed) = base.router().overflow();
        UplinkStatus {
            name: self.name.clone(),
            route: self.sessions.holder().zip(terms.map(|it| it.node.clone())),
            since: self.sessions.since(),
            round_trip: self.uplink.round_trip(),
            backlog: self.facts.backlog(base.mesh()),
            messages: Wait::messages_to_hub(&waits),
            waits: notable(waits),
            denied: terms
                .map(|it| self.missing_rights(base, it))
                .unwrap_or_default(),
            refusal: self.uplink.refusal(),
            is_outbox_full,
            overflowed,
        }
    }

    /// The rights that the edge's programs need at the hub but lack, each with its topic, queue or
    /// service. Lists at most [`MAX_DENIED`].
    fn missing_rights(&self, base: &Base, terms: &Terms) -> Vec<(Right, Bytes)> {
        let local = self.rules.local();
        let wanted = self.facts.wanted_prefixes();
        let queues = base
            .queues()
            .owner()
            .sizes()
            .filter(|it| it.waiting > 0)
            .map(|it| (Right::Push, it.queue.clone()));
        let services = base
            .services()
            .offers()
            .into_keys()
            .map(|it| (Right::Serve, it));
        let workers = self.proxies.queues().map(|it| (Right::Work, it.clone()));
        let writes = self
            .keeper
            .held()
            .take(MAX_DENIED)
            .map(|it| (Right::Publish, it.clone()));
        let forbidden = base
            .router()
            .forbidden()
            .filter(|it| base.context.now < it.at + FORBIDDEN_REPORTED_FOR)
            .map(|it| (Right::Publish, it.topic.clone()));
        let names = forbidden
            .into_iter()
            .chain(queues)
            .chain(services)
            .chain(workers)
            .chain(writes)
            .filter(|(right, it)| is_outbox(it, local) && !terms.allowed(*right).covers(it));

        let topics = wanted
            .iter()
            .filter(|it| !terms.allowed(Right::Subscribe).overlaps(it));
        let mut all = Vec::new();
        for denied in names.chain(topics.map(|it| (Right::Subscribe, it.clone()))) {
            if all.len() < MAX_DENIED && !all.contains(&denied) {
                all.push(denied);
            }
        }
        all
    }

    pub(in crate::edges) fn is_busy_with(&self, client: ClientId) -> bool {
        if self.sessions.terms().is_none() {
            return false;
        }
        let is_uplink = self.uplink.connection() == Some(client) || self.moving.is_former(client);
        if !is_uplink {
            return self.proxies.is_busy(client);
        }
        !self.sessions.is_flushed()
            || !self.requests.is_idle()
            || !self.former_requests.is_empty()
            || self.proxies.is_any_busy()
    }

    /// Whether this draining node need not wait for the uplink any longer. Its queued published
    /// messages must be sent, unless the edge is offline. Its outboxes must be empty, unless a disk
    /// preserves them.
    pub(in crate::edges) fn is_drained(&self, base: &Base) -> bool {
        let left = self.own_backlog(base);
        let mesh = base.mesh();
        let messages = base.queues().owner().waiting_in(MESSAGES_OUTBOX) as u64;
        (self.sessions.terms().is_none() || self.topics.is_drained(base))
            && (mesh.has_intact_disk() || left.tasks + left.values + messages == 0)
    }

    /// Whether the edge is online: the hub has accepted an uplink of this node or of another node
    /// of the edge.
    pub(in crate::edges) fn has_terms(&self) -> bool {
        self.sessions.terms().is_some()
    }

    /// Counts the tasks and values in the outboxes that this node owns.
    pub(super) fn own_backlog(&self, base: &Base) -> Backlog {
        let all = backlog(
            base,
            self.rules.local(),
            self.sessions.terms().map(Rc::as_ref),
        );
        let held = all.values.min(self.keeper.held().count() as u64);
        Backlog {
            values: all.values - held,
            refused: all.refused + held,
            ..all
        }
    }
}
