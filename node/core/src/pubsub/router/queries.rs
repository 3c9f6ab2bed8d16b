//! The read-only methods of the [`Router`], such as its statistics and the conditions for joining
//! and stopping.

use std::collections::{BTreeMap, BTreeSet};

use super::Router;
use super::announcements::ANNOUNCED;
use crate::memory::Usage;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::groups::GROUP;
use crate::names::{SYSTEM, is_reserved};
use crate::peers::Sessions;
use crate::pubsub::system::EVENT_TOPIC;
use crate::pubsub::{ClientStats, PeerStats, Stats, TopicStats};
use crate::stats::Amount;

/// The amounts of published messages that this node has yet to get to the subscribers' nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Left {
    /// The messages of this node's publishers that have not reached all subscribers' nodes yet. The
    /// key is the node that routes them: the owner for a topic with one order, and this node for
    /// other topics.
    pub undone: BTreeMap<Instance, Amount>,
    /// For each peer, the published messages that this node has routed to it, and that the peer has
    /// not acked yet. A message counts once for each such peer.
    pub unacked: BTreeMap<Instance, Amount>,
}

/// A prefix, the number of connections that subscribe to it, and whether all other nodes know of
/// that subscription.
pub type Subscribed<'a> = (&'a [u8], u32, bool);

impl Router {
    /// When [`Router::handle_timeout`] is to be called.
    pub fn next_deadline(&self) -> Time {
        self.context.next_tick
    }

    /// Whether all living members have answered this node's greeting, so that this node may join.
    pub fn may_join(&self, now: Time) -> bool {
        self.members.joining.may_join(&self.context, now)
    }

    /// The prefixes of a disconnected client that the driver may unsubscribe in small steps before
    /// it removes the client, in no order.
    ///
    /// Empty for a named client. After an unsubscription, this node would report messages as
    /// received that the client never got, and the client's other nodes would skip them.
    pub fn separable_prefixes(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        let clients = &self.context.clients;
        let state = clients.get(client).filter(|_| !clients.is_named(client));
        state
            .into_iter()
            .flat_map(|it| it.subscribed().prefixes())
            .map(|it| &it[..])
            .filter(|it| !is_reserved(it))
    }

    /// This node's counters of publish/subscribe, and the current amounts of waiting messages.
    pub fn stats(&self) -> Stats {
        let clients = &self.context.clients;
        let publishers = &self.context.publishers;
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

    /// The number of records that this node has formed from its publishers' messages on topics with
    /// one order. A message that was held back to form a larger record counts as a record of its
    /// own.
    pub fn ordered_records(&self) -> u64 {
        self.origin.ordered_records()
    }

    /// Whether this node or `peer` is overloaded, which means that its data thread is hardly ever
    /// idle.
    pub fn is_either_busy(&self, peer: Instance) -> bool {
        let own = &self.context.slow_links;
        let peers = &self.context.peers;
        let remote = peers
            .by_instance(peer)
            .and_then(|it| it.traffic.reports.remote());
        own.is_busy() || remote.is_some_and(|it| it.is_busy)
    }

    /// The approximate memory, in bytes, of the published messages that are in flight to other
    /// nodes or wait in subscribers' queues.
    pub(crate) fn held_bytes(&self) -> usize {
        let context = &self.context;
        context.publishers.undone() + context.clients.memory().bytes()
    }

    pub(crate) fn tables(&self) -> [Usage; 3] {
        let budgets = self.context.budgets;
        let moving = self.context.gates.held_bytes();
        let prefixes = self.subscriptions.interest().bytes();
        [
            Usage::new("prefixes", prefixes, budgets.prefix_bytes()),
            Usage::new("moving_subscribers", moving, budgets.moving_bytes()),
            Usage::new("replay", self.origin.replay.bytes(), budgets.replay_bytes()),
        ]
    }

    /// For how long the oldest acked message has waited for its ack.
    pub fn longest_ack(&self, now: Time) -> Time {
        let since = self.origin.in_flight.acked.oldest();
        now.saturating_sub(since.unwrap_or(now))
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

    /// The prefixes that a client subscribes to, in no order. System topics other than
    /// `$zmesh.event.…` are left out, because client libraries subscribe to them without the user
    /// asking.
    pub fn prefixes_of(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        self.context
            .clients
            .get(client)
            .into_iter()
            .flat_map(|it| it.subscribed().prefixes())
            .map(Vec::as_slice)
            .filter(|it| !it.starts_with(SYSTEM) || it.starts_with(EVENT_TOPIC))
    }

    /// The number and the bytes of the messages that wait in one subscriber's queue.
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

    /// Whether a stopping node may disconnect a subscriber without waiting for a takeover. That is
    /// so if the subscriber is not a named client, or if another of its nodes has taken it over for
    /// good.
    pub fn is_free(&self, client: ClientId) -> bool {
        let progress = self.context.clients.progress(client);
        progress.is_none_or(|progress| progress.is_over())
    }

    /// Whether any publisher is paused because the queue of this subscriber is full.
    pub fn holds_back(&self, client: ClientId) -> bool {
        self.receiver.blocked.lanes().any(|(id, _)| id == client)
    }

    /// Whether a client has no published message in flight to the subscribers' nodes, and waits for
    /// no ack of a published message.
    pub fn has_published_all(&self, client: ClientId) -> bool {
        let acked = &self.origin.in_flight.acked;
        self.context.publishers.of(client).undone == 0
            && !acked.is_awaited_by(client)
            && !self.members.joining.is_asking(client)
    }

    /// The traffic counters of the link to each peer that is alive, or may be.
    pub fn peer_stats(&self, sessions: &Sessions) -> impl Iterator<Item = PeerStats> {
        self.context
            .peers
            .iter()
            .filter_map(|it| it.stats(sessions))
    }

    /// Whether the driver may read a published message of this size now. A large message must wait
    /// while the node is far over its budget for messages in flight. The budgets of single
    /// publishers are not enough: many publishers could exhaust the memory with one large message
    /// each.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        let publishers = &self.context.publishers;
        bytes <= publishers.reserve() || !publishers.is_overfull()
    }

    /// How many bytes the driver may read in one large read from a publisher's socket that has much
    /// data waiting. Returns 0 if the node's budget for messages in flight leaves no room for large
    /// reads.
    pub fn wide_read(&self) -> usize {
        self.context.publishers.wide_read()
    }

    /// This node's subscriptions.
    pub fn subscriptions(&self) -> impl Iterator<Item = Subscribed<'_>> {
        let interest = self.subscriptions.interest();
        let prefixes = interest
            .prefixes()
            .filter(|(prefix, _)| !prefix.starts_with(ANNOUNCED));
        prefixes.map(|(prefix, connections)| (prefix, connections, interest.is_ready(prefix)))
    }

    /// Whether this node has yet to read some partition from its owner again, because this node's
    /// subscribers may have missed a last value in it.
    pub fn awaits_values(&self) -> bool {
        self.context.refresh.is_waiting()
    }

    /// Whether every peer to which the link is up has acked the current subscriptions of this node.
    pub fn is_interest_known(&self) -> bool {
        let version = self.subscriptions.interest().version();
        let mut linked = self
            .context
            .peers
            .members()
            .filter(|peer| peer.state().is_up());
        linked.all(|peer| peer.traffic.answers.acked() >= Some(version))
    }

    /// Whether this stopping node has removed its subscriptions, and no message for them is still
    /// on its way here. Each living peer with a link must have sent its last such message, and this
    /// node must have acked it.
    pub fn is_withdrawn(&self, sessions: &Sessions) -> bool {
        let context = &self.context;
        let version = self.subscriptions.interest().version();
        let mut linked = context.peers.awaited().filter(|it| it.is_linked());
        context.clients.is_withdrawn() && linked.all(|it| it.is_flushed(sessions, version))
    }

    /// Whether this node knows a peer's subscriptions.
    pub fn knows_interest_of(&self, peer: Instance) -> bool {
        let peer = self.context.peers.by_instance(peer);
        peer.is_some_and(|peer| peer.traffic.interest.is_known())
    }

    /// The prefixes that a client subscribes to, without the subscriptions by which it joins
    /// groups.
    pub(crate) fn subscriptions_of(&self, client: ClientId) -> BTreeSet<Vec<u8>> {
        let state = self.context.clients.get(client);
        state.map_or_else(BTreeSet::new, |client| {
            client
                .subscribed()
                .prefixes()
                .iter()
                .filter(|it| !it.starts_with(GROUP))
                .cloned()
                .collect()
        })
    }

    /// The amounts of published messages that this node has yet to get to the subscribers' nodes.
    /// The call scans all messages in flight, so it must not be made often.
    pub fn left(&self) -> Left {
        let unacked = self
            .context
            .peers
            .iter()
            .map(|it| (it.instance(), it.unacked_amount()));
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

    /// Whether a drain has no published message left to wait for: the messages of this node's
    /// publishers have reached the subscribers' nodes, and peers have acked all that this node has
    /// routed to them.
    ///
    /// Two kinds of messages are ignored until the drain disconnects the clients. One kind asks for
    /// an ack, and its publishers keep sending until then. The other kind is for dead nodes, and is
    /// dropped only then.
    pub fn is_drained(&self) -> bool {
        let ignores_acked = !self.context.clients.is_withdrawn();
        let is_acked = ignores_acked || self.context.stats.unacked_messages == 0;
        let is_sent = self.origin.accumulated().messages == 0;
        is_acked && is_sent && self.origin.in_flight.is_drained(ignores_acked)
    }
}
