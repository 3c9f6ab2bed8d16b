//! All subscribers of this node with their queues, and the index that finds the subscribers of a
//! topic.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use foldhash::fast::FixedState;

use super::client::{Client, QueueAction, Taken};
use super::held::{Held, Memory};
use super::lane::{Lane, LaneId};
use super::matcher::{LAST_CLIENT, Matcher};
use super::queue::{Queue, Segment};
use super::receiver::ClientLane;
use super::slow::SlowSubscribers;
use super::stalled;
use super::subscribed::is_matched;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Slow;
use crate::pubsub::catch_up::missed::Count;
use crate::pubsub::interest::prefixes::SetId;
use crate::pubsub::named::progress::{Progress, Record};
use crate::pubsub::publish::budgets::Publisher;
use crate::pubsub::{ClientStats, DropReason, Stats};
use crate::settings::{QueueConfig, QueuePolicy, QueueRule};

/// The subscriptions and message queues of all clients of this node.
///
/// Invariant: `matcher` has exactly the prefixes that the clients subscribe to, except those of
/// system topics and groups. `named` has exactly the named clients.
#[derive(Debug)]
pub(crate) struct Clients {
    clients: HashMap<ClientId, Client, FixedState>,
    pub(crate) matcher: Matcher,
    slow: SlowSubscribers,
    withdrawn: bool,
    /// For each client, the prefixes that this stopping node has unsubscribed at the other nodes.
    /// They still match here, so that the client gets the messages that were already on their way.
    lingering: BTreeMap<ClientId, Vec<Vec<u8>>>,
    /// Clients that are connected to several nodes.
    named: BTreeSet<ClientId>,
    record: Option<Record>,
    memory: Memory,
    missed: Count,
}

impl Clients {
    pub(crate) fn new(queue: QueueConfig) -> Self {
        Self {
            clients: HashMap::default(),
            matcher: Matcher::new(queue),
            slow: SlowSubscribers::default(),
            withdrawn: false,
            lingering: BTreeMap::new(),
            named: BTreeSet::new(),
            record: None,
            memory: Memory::default(),
            missed: Count::default(),
        }
    }

    pub(crate) fn get(&self, id: ClientId) -> Option<&Client> {
        self.clients.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: ClientId) -> Option<&mut Client> {
        self.clients.get_mut(&id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Client> {
        self.clients.values()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ClientId, &Client)> {
        self.clients.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&ClientId, &mut Client)> {
        self.clients.iter_mut()
    }

    /// The counter of the memory that the messages in all subscribers' queues take. Lanes with the
    /// policy `block` are not included.
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Replaces the rules that set the limits and policies of subscribers' queues. `queue` applies
    /// to topics without a rule. Messages that are already queued keep their order.
    pub(crate) fn set_rules(&mut self, queue: QueueConfig, rules: &[QueueRule]) {
        self.matcher.set_rules(queue, rules);
        let mut used: HashSet<LaneId> = self.slow.lanes().collect();
        for (id, client) in &mut self.clients {
            client.handle_rules(*id, self.matcher.rules());
            used.extend(client.queue().lanes().iter().map(Lane::id));
        }
        self.matcher.free_unused(&used);
    }

    /// Whether publishers must pause because this lane of a subscriber's queue has filled up.
    /// Always false if the lane's queue rule has been deleted.
    pub(crate) fn is_blocking(&self, id: ClientId, lane: LaneId) -> bool {
        let is_in_force = self.matcher.rules().config_in_force(lane).is_some();
        let lanes = self.clients.get(&id).map(|client| client.queue().lanes());
        let lane = lanes.and_then(|lanes| lanes.iter().find(|it| it.id() == lane));
        is_in_force && lane.is_some_and(Lane::is_blocking)
    }

    /// By how many bytes a lane of a client's queue exceeds its limit.
    pub(crate) fn excess_of(&self, (id, lane): &ClientLane) -> usize {
        let lanes = self.clients.get(id).map(|client| client.queue().lanes());
        let lane = lanes.and_then(|lanes| lanes.iter().find(|it| it.id() == *lane));
        lane.map_or(0, |it| it.bytes().saturating_sub(it.config().bytes))
    }

    pub(crate) fn open(&mut self, id: ClientId) {
        assert!(id.0 <= LAST_CLIENT, "numbers above it are of rules");
        let queue = Queue::new(
            self.matcher.rules().config(LaneId::default()).of(id),
            &self.missed,
        );
        self.clients.insert(id, Client::new(queue));
    }

    /// Removes the clients' subscriptions because this node is stopping, and makes it ignore new
    /// ones. Queued messages stay. Returns the removed prefixes with their clients, sorted.
    ///
    /// Subscriptions to system topics and groups stay. A group's messages go into a work queue, not
    /// to this node, so the group can keep collecting them while its clients connect to another
    /// node.
    pub(crate) fn withdraw(&mut self) -> Vec<(ClientId, Vec<u8>)> {
        self.withdrawn = true;
        let mut removed = Vec::new();
        for (id, client) in &mut self.clients {
            removed.extend(client.withdraw().map(|prefix| (*id, prefix)));
        }
        removed.sort_unstable();
        for (id, prefix) in &removed {
            self.matcher.remove(prefix, *id);
        }
        removed
    }

    /// Keeps matching a prefix for a client after this stopping node has removed the subscription.
    /// Messages that are already on their way here would otherwise be lost, although their origins
    /// count them as delivered.
    ///
    /// Does nothing for named clients and edges, which get those messages from their next node.
    pub(crate) fn linger(&mut self, id: ClientId, prefix: Vec<u8>) {
        if !id.is_internal() && self.get(id).is_some_and(|it| it.progress().is_none()) {
            self.matcher.insert(&prefix, id);
            self.lingering.entry(id).or_default().push(prefix);
        }
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.withdrawn
    }

    /// Forgets a client and drops its queue. Returns the prefixes that the client subscribed to,
    /// sorted.
    pub(crate) fn close(&mut self, id: ClientId, stats: &mut Stats) -> Vec<Vec<u8>> {
        let Some(client) = self.clients.remove(&id) else {
            return Vec::new();
        };
        self.named.remove(&id);
        self.slow.close(id);
        let prefixes = client.close(stats);
        let lingering = self.lingering.remove(&id).unwrap_or_default();
        for prefix in prefixes.iter().chain(&lingering) {
            self.matcher.remove(prefix, id);
        }
        prefixes
    }

    /// Whether a client subscribes to exactly this prefix.
    pub(crate) fn subscribes(&self, id: ClientId, prefix: &[u8]) -> bool {
        let client = self.clients.get(&id);
        client.is_some_and(|client| client.subscribed().prefixes().contains(prefix))
    }

    /// Adds a subscription. Returns whether it is new.
    pub(crate) fn subscribe(&mut self, id: ClientId, prefix: &[u8]) -> bool {
        let is_new = self.get_mut(id).is_some_and(|it| it.subscribe(prefix));
        if is_new && is_matched(prefix) {
            self.matcher.insert(prefix, id);
        }
        is_new
    }

    /// Removes a subscription. Returns whether the client had it.
    pub(crate) fn unsubscribe(&mut self, id: ClientId, prefix: &[u8]) -> bool {
        let was_subscribed = self.get_mut(id).is_some_and(|it| it.unsubscribe(prefix));
        if was_subscribed {
            self.matcher.remove(prefix, id);
        }
        was_subscribed
    }

    /// Sets the origin, stream and sequence number of the messages that are pushed next, in order
    /// to track what named clients have received. Pass `None` for messages that this node generates
    /// itself.
    pub(crate) fn set_record(&mut self, record: Option<Record>) {
        self.record = record;
    }

    /// Wraps a segment so that several subscribers' queues can share it. Its bytes count towards
    /// the memory budget of these queues, unless the lane has the policy `block`.
    pub(crate) fn hold(&self, segment: Segment, lane: LaneId) -> Held {
        let is_droppable = self.matcher.policy(lane) != QueuePolicy::Block;
        Held::new(segment, &self.memory, is_droppable)
    }

    /// Puts messages into a client's queue.
    pub(crate) fn push(
        &mut self,
        id: ClientId,
        held: &Held,
        lane: LaneId,
        stats: &mut Stats,
        now: Time,
    ) -> QueueAction {
        let Some(client) = self.clients.get_mut(&id) else {
            return QueueAction::Nothing;
        };
        let config = self.matcher.rules().config(lane).of(id);
        let (action, lost) = client.push(held, self.record, lane, config, stats, now);
        if let Some(lost) = lost
            && self.slow.note_full(id, lane, client.queue(), lost, now)
        {
            stats.became_slow[config.policy as usize] += 1;
        }
        action
    }

    /// Takes the next messages out of a client's queue.
    pub(crate) fn pop(&mut self, id: ClientId, stats: &mut Stats, now: Time) -> Option<Taken> {
        let client = self.clients.get_mut(&id)?;
        client.pop(self.matcher.rules(), stats, now)
    }

    /// Drops the older half of the messages in one lane of a subscriber's queue, and counts the
    /// subscriber as slow.
    pub(super) fn halve(&mut self, (id, lane): ClientLane, stats: &mut Stats, now: Time) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        let policy = self.matcher.policy(lane);
        let lost = client.halve(lane, DropReason::of_policy(policy), stats, now);
        if lost > 0 && self.slow.note_full(id, lane, client.queue(), lost, now) {
            stats.became_slow[policy as usize] += 1;
        }
    }

    /// Drops the queues of subscribers that have stopped reading, until the large messages that
    /// wait for such subscribers fit into `budget` bytes. Returns the affected clients, which the
    /// caller must disconnect.
    pub(crate) fn close_stalled(
        &mut self,
        budget: usize,
        stats: &mut Stats,
        now: Time,
    ) -> Vec<ClientId> {
        let ids = stalled::over_budget(self.clients.iter(), budget, now);
        for id in &ids {
            if let Some(client) = self.get_mut(*id) {
                client.give_up(stats);
            }
        }
        ids
    }

    /// Copies the messages that have been queued since before the last call out of their read
    /// buffers, so that these large buffers can be freed.
    pub(crate) fn compact(&mut self) {
        self.clients.values_mut().for_each(Client::compact);
    }

    pub(crate) fn slow_count(&self) -> usize {
        self.slow.len()
    }

    /// The subscribers that have become slow since the last call, because their queue has filled
    /// up, and those that have caught up again.
    pub(crate) fn slow_changes(&mut self, now: Time) -> Vec<(ClientId, Slow)> {
        let queue_of = |id| self.clients.get(&id).map(Client::queue);
        self.slow.take_changes(queue_of, self.matcher.rules(), now)
    }

    /// The clients that subscribe to this `$zmesh.event.…` topic, sorted by id.
    pub(crate) fn watchers_of(&self, topic: &[u8]) -> Vec<ClientId> {
        let asks = |client: &Client| client.subscribed().wants_event(topic);
        let mut ids: Vec<ClientId> = self
            .clients
            .iter()
            .filter(|(_, client)| asks(client))
            .map(|(id, _)| *id)
            .collect();
        ids.sort_unstable();
        ids
    }

    /// The number of subscribers whose queue has at least one full lane.
    pub(crate) fn full_queues(&self) -> usize {
        let full = |client: &&Client| {
            client
                .queue()
                .lanes()
                .iter()
                .any(|lane| lane.full_since().is_some())
        };
        self.clients.values().filter(full).count()
    }

    /// The number of messages that wait in the queues of all subscribers.
    pub(crate) fn queued_messages(&self) -> u64 {
        self.clients
            .values()
            .map(|client| client.queue().messages())
            .sum()
    }

    /// The bytes that wait in the queues of all subscribers.
    pub(crate) fn queued(&self) -> usize {
        self.clients
            .values()
            .map(|client| client.queue().bytes())
            .sum()
    }

    /// The lanes of subscribers' queues from which messages may be dropped to free memory, each
    /// with a weight. The weight is the lane's size times the time since its subscriber last read.
    /// The heaviest lane should lose messages first.
    pub(crate) fn droppable(&self, now: Time) -> impl Iterator<Item = (u128, ClientLane)> {
        self.clients.iter().flat_map(move |(id, client)| {
            let idle = now.saturating_sub(client.read_at()).as_millis() + 1;
            client
                .queue()
                .lanes()
                .iter()
                .filter(|lane| lane.is_droppable() && lane.messages() > 0)
                .map(move |lane| (idle * lane.bytes() as u128, (*id, lane.id())))
        })
    }

    /// The number of messages in a client's queue, and their total size in bytes.
    pub(crate) fn waiting(&self, id: ClientId) -> (u64, usize) {
        let queue = self.clients.get(&id).map(|client| client.queue());
        queue.map_or((0, 0), |it| (it.messages(), it.payload_bytes()))
    }

    pub(crate) fn positions(&self, id: ClientId) -> std::ops::Range<u64> {
        let queue = self.clients.get(&id).map(|client| client.queue());
        queue.map_or(0..0, |it| it.start()..it.end())
    }

    pub(crate) fn stats(&self, id: ClientId, publisher: Publisher) -> Option<ClientStats> {
        Some(self.get(id)?.stats(self.matcher.rules(), publisher))
    }

    /// Turns a client into a named client, and begins to track which messages it has received.
    /// Returns `false` if the client is unknown, or has a name already.
    pub(crate) fn set_name(&mut self, id: ClientId, name: &[u8]) -> bool {
        let client = self.clients.get_mut(&id);
        let Some(client) = client.filter(|it| it.progress().is_none()) else {
            return false;
        };
        client.set_name(Some(name));
        self.named.insert(id);
        true
    }

    /// Turns a named client into an ordinary client.
    pub(crate) fn remove_name(&mut self, id: ClientId) {
        self.named.remove(&id);
        if let Some(client) = self.clients.get_mut(&id) {
            client.set_name(None);
        }
    }

    pub(crate) fn is_named(&self, id: ClientId) -> bool {
        self.named.contains(&id)
    }

    /// Whether any named client is among the subscribers in `set`, which is the result of matching
    /// a topic.
    pub(crate) fn has_named(&self, set: SetId) -> bool {
        if self.named.is_empty() {
            return false;
        }
        let (ids, _) = self.matcher.wanted_by(set);
        if ids.len() < self.named.len() {
            return ids.iter().any(|id| self.named.contains(&ClientId(*id)));
        }
        self.named.iter().any(|id| ids.binary_search(&id.0).is_ok())
    }

    /// The name of a named client, in the prefixed form in which this node tells it to other nodes.
    /// `None` for other clients.
    pub(crate) fn name_of(&self, id: ClientId) -> Option<&[u8]> {
        self.progress(id)?.name()
    }

    /// Whether `id` is a named client for which this node is only a standby: it queues the client's
    /// messages, but does not currently deliver them.
    pub(crate) fn stands_by(&self, id: ClientId) -> bool {
        self.get(id).is_some_and(Client::stands_by)
    }

    /// Whether `id` is a named client whose tenure is with another node, so that the other node
    /// delivers its messages.
    pub(crate) fn is_elsewhere(&self, id: ClientId) -> bool {
        self.progress(id).is_some_and(Progress::is_elsewhere)
    }

    /// For each named client, forgets the received sequence numbers of origins that have gone.
    /// `is_here` tells whether an origin is still in the mesh. See [`Progress::forget_old`].
    pub(crate) fn forget_old(&mut self, is_here: impl Fn(Instance) -> bool) {
        for id in self.named.clone() {
            if let Some(progress) = self.progress_mut(id) {
                progress.forget_old(&is_here);
            }
        }
    }

    /// Advances the stream position of each named client among the subscribers in `set` by one
    /// message. That message is not queued, because it is a duplicate or an outdated last value.
    pub(crate) fn skip_message(&mut self, set: SetId) {
        if self.has_named(set) {
            let (ids, _) = self.matcher.wanted_by(set);
            let ids = ids.to_vec();
            for id in ids.into_iter().map(ClientId) {
                let record = self.record;
                if let Some(progress) = self.progress_mut(id) {
                    progress.admit(record, 1);
                    progress.skip();
                }
            }
        }
    }

    /// Which messages a named client has received; `None` for a client without a name.
    pub(crate) fn progress(&self, id: ClientId) -> Option<&Progress> {
        self.clients.get(&id)?.progress()
    }

    pub(crate) fn progress_mut(&mut self, id: ClientId) -> Option<&mut Progress> {
        self.clients.get_mut(&id)?.progress_mut()
    }
}
