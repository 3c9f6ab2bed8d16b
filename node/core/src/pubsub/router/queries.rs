//! Questions about a [`Router`] that change nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::Router;
use super::announcements::ANNOUNCED;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::groups::GROUP;
use crate::names::{SYSTEM, is_reserved};
use crate::peers::Sessions;
use crate::pubsub::system::EVENT_TOPIC;
use crate::pubsub::{ClientStats, PeerStats, Stats, TopicStats};
use crate::stats::Amount;

/// Messages that this node still has to hand over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Left {
    /// Messages from this node's clients that are not done, by the node that matches them.
    pub undone: BTreeMap<Instance, Amount>,
    /// Messages that this node matched and sent, by the node that has not acked them. A message
    /// counts once for each such node.
    pub unacked: BTreeMap<Instance, Amount>,
}

impl Router {
    /// When [`Router::handle_timeout`] is to be called.
    pub fn next_deadline(&self) -> Time {
        self.context.next_tick
    }

    /// Whether all living members have answered this node's greeting, so that this node may join.
    pub fn may_join(&self, now: Time) -> bool {
        self.members.joining.may_join(&self.context, now)
    }

    /// The subscriptions that can be removed ahead of closing a client, in no order. A named client
    /// has none: this node would report the messages that no longer match as received, and the
    /// client's other nodes would skip them.
    pub fn separable_prefixes(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        let clients = &self.context.clients;
        let state = clients.get(client).filter(|_| !clients.is_named(client));
        let prefixes = state.into_iter().flat_map(|it| it.subscribed().prefixes());
        prefixes.map(|it| &it[..]).filter(|it| !is_reserved(it))
    }

    /// Counters and sizes.
    pub fn stats(&self) -> Stats {
        let (clients, publishers) = (&self.context.clients, &self.context.publishers);
        let in_flight = &self.origin.in_flight;
        Stats {
            undone_messages: in_flight.undone_messages(),
            undone_bytes: publishers.undone(),
            queued_messages: clients.queued_messages(),
            queued_bytes: clients.queued(),
            queue_memory_bytes: clients.memory().bytes(),
            full_queues: clients.full_queues(),
            slow: clients.slow_count(),
            throttled: publishers.throttled(),
            other_topics: self.owner.topics().others(),
            moving_partitions: in_flight.moving(),
            prefixes: self.subscriptions.interest().len(),
            origins: self.receiver.origins(),
            ..self.context.stats.clone()
        }
    }

    /// [`Stats::matched_bytes`], without the cost of [`Router::stats`].
    pub fn matched_bytes(&self) -> u64 {
        self.context.stats.matched_bytes
    }

    /// How many records the publishers' messages on topics with one order have formed. Each
    /// accumulated message counts as one.
    pub fn ordered_records(&self) -> u64 {
        self.origin.ordered_records()
    }

    /// Whether the data thread of this node or of a peer is hardly ever idle.
    pub fn is_either_busy(&self, peer: Instance) -> bool {
        let (own, peers) = (&self.context.slow_links, &self.context.peers);
        let theirs = peers.by_instance(peer);
        let theirs = theirs.and_then(|it| it.traffic.told.theirs());
        own.is_busy() || theirs.is_some_and(|it| it.is_busy)
    }

    /// The approximate memory of the messages that wait for nodes and subscribers.
    pub(crate) fn held_bytes(&self) -> usize {
        let context = &self.context;
        context.publishers.undone() + context.clients.memory().bytes()
    }

    /// The busiest topics of this node's publishers, the busiest first; at most 20.
    pub fn topics(&self) -> Vec<TopicStats> {
        self.owner.topics().listed()
    }

    /// Counters and sizes of one client.
    pub fn client_stats(&self, client: ClientId) -> Option<ClientStats> {
        let publisher = self.context.publishers.of(client);
        self.context.clients.stats(client, publisher)
    }

    /// The prefixes that a client subscribes to, in no order. Of the system topics, only events
    /// count: libraries subscribe to the others by themselves.
    pub fn prefixes_of(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        let client = self.context.clients.get(client).into_iter();
        let all = client.flat_map(|it| it.subscribed().prefixes());
        all.map(Vec::as_slice)
            .filter(|it| !it.starts_with(SYSTEM) || it.starts_with(EVENT_TOPIC))
    }

    /// The messages in the queue of one client.
    pub fn client_waiting(&self, client: ClientId) -> Amount {
        let (messages, bytes) = self.context.clients.waiting(client);
        Amount {
            messages,
            bytes: bytes as u64,
        }
    }

    /// Whether some topics with this prefix can have last values.
    pub fn may_keep(&self, prefix: &[u8]) -> bool {
        self.context.orders.may_keep(prefix)
    }

    /// Whether a node that is about to stop may disconnect a client: it has no name, or another
    /// node delivers its messages.
    pub fn is_free(&self, client: ClientId) -> bool {
        let progress = self.context.clients.progress(client);
        progress.is_none_or(|progress| progress.is_over())
    }

    /// Whether publishers wait for a client whose queue is full.
    pub fn holds_back(&self, client: ClientId) -> bool {
        self.receiver.blocked.lanes().any(|(id, _)| id == client)
    }

    /// Whether all messages that a client has published are done.
    pub fn has_published_all(&self, client: ClientId) -> bool {
        let acked = &self.origin.in_flight.acked;
        self.context.publishers.of(client).undone == 0 && !acked.is_awaited_by(client)
    }

    /// Counters and sizes of every peer that is alive, or may be.
    pub fn peer_stats(&self, sessions: &Sessions) -> impl Iterator<Item = PeerStats> {
        self.context
            .peers
            .iter()
            .filter_map(|it| it.stats(sessions))
    }

    /// Whether a message of this size may be read. A publisher with nothing in flight is within its
    /// budget, but many of them must not exhaust the memory with one large message each.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        let publishers = &self.context.publishers;
        bytes <= publishers.reserve() || !publishers.is_overfull()
    }

    /// How many bytes the budgets allow for one read of a publisher's backlog.
    pub fn wide_read(&self) -> usize {
        self.context.publishers.wide_read()
    }

    /// This node's subscriptions: each prefix, the number of connections that subscribe to it, and
    /// whether every member knows it.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&[u8], u32, bool)> {
        let interest = self.subscriptions.interest();
        let prefixes = interest
            .prefixes()
            .filter(|it| !it.0.starts_with(ANNOUNCED));
        prefixes.map(|(prefix, connections)| (prefix, connections, interest.is_ready(prefix)))
    }

    /// Whether subscribers wait for an owner that lacks a message which this node has received.
    pub fn awaits_values(&self) -> bool {
        self.context.refresh.is_waiting()
    }

    /// Whether every linked member knows the current subscriptions of this node.
    pub fn is_interest_known(&self) -> bool {
        let version = self.subscriptions.interest().version();
        let mut linked = self
            .context
            .peers
            .members()
            .filter(|peer| peer.state().is_up());
        linked.all(|peer| peer.traffic.answers.acked() >= Some(version))
    }

    /// Whether this node has removed its subscriptions, and has received and acked the last
    /// messages for them from every living, linked member.
    pub fn is_withdrawn(&self, sessions: &Sessions) -> bool {
        let (context, version) = (&self.context, self.subscriptions.interest().version());
        let mut linked = context.peers.awaited().filter(|it| it.is_linked());
        context.clients.is_withdrawn() && linked.all(|it| it.is_flushed(sessions, version))
    }

    /// Whether this node knows a peer's subscriptions.
    pub fn knows_interest_of(&self, peer: Instance) -> bool {
        let peer = self.context.peers.by_instance(peer);
        peer.is_some_and(|peer| peer.traffic.interest.is_known())
    }

    /// The prefixes of a client, without its groups.
    pub(crate) fn subscriptions_of(&self, client: ClientId) -> BTreeSet<Vec<u8>> {
        let state = self.context.clients.get(client);
        state.map_or_else(BTreeSet::new, |it| {
            let own = it
                .subscribed()
                .prefixes()
                .iter()
                .filter(|it| !it.starts_with(GROUP));
            own.cloned().collect()
        })
    }

    /// The messages that this node still has to hand over. The call looks at every message, so it
    /// must not be called often.
    pub fn left(&self) -> Left {
        let peers = self.context.peers.iter();
        let unacked = peers.map(|it| (it.instance(), it.unacked_amount()));
        let mut undone = self.origin.in_flight.undone_by_owner(self.context.me);
        let Amount { messages, bytes } = self.origin.accumulated();
        if messages > 0 {
            let own = undone.entry(self.context.me).or_default();
            own.add(messages, bytes as usize);
        }
        Left {
            undone,
            unacked: unacked.filter(|(_, it)| it.messages > 0).collect(),
        }
    }

    /// Whether all messages from this node's clients are done, and other nodes have acked
    /// everything.
    ///
    /// Two kinds of messages count only once the drain disconnects the clients: those that ask for
    /// an ack, whose publishers keep sending until then, and those for dead nodes, which are
    /// dropped only then.
    pub fn is_drained(&self) -> bool {
        let ignores_acked = !self.context.clients.is_withdrawn();
        let is_acked = ignores_acked || self.context.stats.unacked_messages == 0;
        let is_sent = self.origin.accumulated().messages == 0;
        is_acked && is_sent && self.origin.in_flight.is_drained(ignores_acked)
    }
}
