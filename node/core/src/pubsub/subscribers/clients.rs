//! The table of this node's subscribers, and its indexes.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use foldhash::fast::FixedState;

use super::client::{Asked, Client, Taken};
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

/// All clients of the node.
///
/// Invariant: the matcher has exactly the clients' prefixes, without system topics and groups, and
/// `named` has exactly the clients with a name.
#[derive(Debug)]
pub(crate) struct Clients {
    clients: HashMap<ClientId, Client, FixedState>,
    pub(crate) matcher: Matcher,
    slow: SlowSubscribers,
    withdrawn: bool,
    /// Each client's prefixes that this stopping node no longer announces, but still matches
    /// against the messages in transit.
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

    /// Memory of all queues, except those with the policy `block`.
    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Replaces the queue rules. Messages that wait keep their order.
    pub(crate) fn set_rules(&mut self, queue: QueueConfig, rules: &[QueueRule]) {
        self.matcher.set_rules(queue, rules);
        let mut used: HashSet<LaneId> = self.slow.lanes().collect();
        for (id, client) in &mut self.clients {
            client.handle_rules(*id, self.matcher.rules());
            used.extend(client.queue().lanes().iter().map(Lane::id));
        }
        self.matcher.free_unused(&used);
    }

    /// Whether publishers wait for this lane. Nobody waits for the lane of a deleted rule.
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

    /// Removes all subscriptions, and ignores new ones. Messages in the queues stay. Returns the
    /// removed prefixes of each client, sorted.
    ///
    /// Groups stay: their messages go into a work queue, not to this node. So members have time to
    /// connect to another node.
    pub(crate) fn withdraw(&mut self) -> Vec<(ClientId, Vec<u8>)> {
        self.withdrawn = true;
        let mut held = Vec::new();
        for (id, client) in &mut self.clients {
            held.extend(client.withdraw().map(|prefix| (*id, prefix)));
        }
        held.sort_unstable();
        for (id, prefix) in &held {
            self.matcher.remove(prefix, *id);
        }
        held
    }

    /// Lets a prefix that this stopping node has removed still match the messages in transit,
    /// because their origins count them as received. Named clients and edges get those messages
    /// from their next node instead.
    pub(crate) fn linger(&mut self, id: ClientId, prefix: Vec<u8>) {
        if !id.is_internal() && self.get(id).is_some_and(|it| it.progress().is_none()) {
            self.matcher.insert(&prefix, id);
            self.lingering.entry(id).or_default().push(prefix);
        }
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.withdrawn
    }

    /// Forgets a client and drops its queue. Returns its prefixes, sorted.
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
        let had_it = self.get_mut(id).is_some_and(|it| it.unsubscribe(prefix));
        if had_it {
            self.matcher.remove(prefix, id);
        }
        had_it
    }

    /// Sets the record that the next messages belong to. Messages of the node itself have none.
    pub(crate) fn set_record(&mut self, record: Option<Record>) {
        self.record = record;
    }

    /// Wraps messages that will be put into queues, and counts their memory.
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
    ) -> Asked {
        let Some(client) = self.clients.get_mut(&id) else {
            return Asked::Nothing;
        };
        let config = self.matcher.rules().config(lane).of(id);
        let (asked, lost) = client.push(held, self.record, lane, config, stats, now);
        if lost.is_some_and(|it| self.slow.note_full(id, lane, client.queue(), it, now)) {
            stats.became_slow[config.policy as usize] += 1;
        }
        asked
    }

    /// Takes the next messages out of a client's queue.
    pub(crate) fn pop(&mut self, id: ClientId, stats: &mut Stats, now: Time) -> Option<Taken> {
        let client = self.clients.get_mut(&id)?;
        client.pop(self.matcher.rules(), stats, now)
    }

    /// Drops the older half of a lane.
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

    /// Drops the queues of the stalled subscribers that exceed this budget, and returns them.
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

    /// Copies waiting messages out of their read buffers.
    pub(crate) fn compact(&mut self) {
        self.clients.values_mut().for_each(Client::compact);
    }

    pub(crate) fn slow_count(&self) -> usize {
        self.slow.len()
    }

    /// The subscribers that became slow or have recovered since the last call.
    pub(crate) fn slow_changes(&mut self, now: Time) -> Vec<(ClientId, Slow)> {
        let queue_of = |id| self.clients.get(&id).map(Client::queue);
        self.slow.take_changes(queue_of, self.matcher.rules(), now)
    }

    /// Clients that subscribe to an event's topic, sorted.
    pub(crate) fn watchers_of(&self, topic: &[u8]) -> Vec<ClientId> {
        let asks = |client: &Client| client.subscribed().wants_event(topic);
        let watching = self.clients.iter().filter(|(_, client)| asks(client));
        let mut ids: Vec<ClientId> = watching.map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids
    }

    /// Subscribers with at least one full lane.
    pub(crate) fn full_queues(&self) -> usize {
        let full = |client: &&Client| {
            let mut lanes = client.queue().lanes().iter();
            lanes.any(|lane| lane.full_since().is_some())
        };
        self.clients.values().filter(full).count()
    }

    /// Messages that wait in queues.
    pub(crate) fn queued_messages(&self) -> u64 {
        let queues = self
            .clients
            .values()
            .map(|client| client.queue().messages());
        queues.sum()
    }

    /// Bytes that wait in queues.
    pub(crate) fn queued(&self) -> usize {
        let queues = self.clients.values().map(|client| client.queue().bytes());
        queues.sum()
    }

    /// Lanes whose messages may be dropped, each with its weight: the more memory it
    /// takes and the longer its subscriber has not read, the greater the weight.
    pub(crate) fn droppable(&self, now: Time) -> impl Iterator<Item = (u128, ClientLane)> {
        self.clients.iter().flat_map(move |(id, client)| {
            let idle = now.saturating_sub(client.read_at()).as_millis() + 1;
            let lanes = client.queue().lanes().iter();
            let droppable = lanes.filter(|lane| lane.is_droppable() && lane.messages() > 0);
            droppable.map(move |lane| (idle * lane.bytes() as u128, (*id, lane.id())))
        })
    }

    /// Messages that wait for a client, and their bytes.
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

    /// Names a client, and begins to note its progress. Returns `false` if it has a name already.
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

    /// Whether a named client is in a set of matches.
    pub(crate) fn has_named(&self, set: SetId) -> bool {
        if self.named.is_empty() {
            return false;
        }
        let (ids, _) = self.matcher.wanted_by(set);
        if ids.len() < self.named.len() {
            return ids.iter().any(|id| self.named.contains(&ClientId(*id)));
        }
        let mut named = self.named.iter();
        named.any(|id| ids.binary_search(&id.0).is_ok())
    }

    /// The announced name of a client.
    pub(crate) fn name_of(&self, id: ClientId) -> Option<&[u8]> {
        self.progress(id)?.name()
    }

    /// Whether this node does not deliver a client's messages, or not yet.
    pub(crate) fn stands_by(&self, id: ClientId) -> bool {
        self.get(id).is_some_and(Client::stands_by)
    }

    /// Whether another node has the right to deliver a client's messages.
    pub(crate) fn is_elsewhere(&self, id: ClientId) -> bool {
        self.progress(id).is_some_and(Progress::is_elsewhere)
    }

    /// Forgets outdated state on what the named clients have received: see
    /// [`Progress::forget_old`].
    pub(crate) fn forget_old(&mut self, is_here: impl Fn(Instance) -> bool) {
        for id in self.named.clone() {
            if let Some(progress) = self.progress_mut(id) {
                progress.forget_old(&is_here);
            }
        }
    }

    /// Advances the named clients in a set past a message that is skipped as a duplicate or as
    /// outdated.
    pub(crate) fn skip(&mut self, set: SetId) {
        if self.has_named(set) {
            let ids = self.matcher.wanted_by(set).0.to_vec();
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
