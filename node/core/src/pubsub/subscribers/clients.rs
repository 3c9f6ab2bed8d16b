//! This node's clients: their budgets, queues and subscriptions.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use foldhash::fast::FixedState;

use super::client::Client;
use super::held::{Held, Memory};
use super::lane::{Lane, LaneId, Pushed, Waiting};
use super::queue::{Popped, PushOptions, Queue, Segment};
use super::receiver::ClientLane;
use super::rules::Rules;
use super::slow::Episode;
use super::stalled::is_large;
use crate::mesh::{ClientId, Time};
use crate::names::SYSTEM;
use crate::names::groups::GROUP;
use crate::peers::Slot;
use crate::pubsub::interest::prefixes::{PrefixIndex, SetId};
use crate::pubsub::last_values::missed::Count;
use crate::pubsub::named::progress::Record;
use crate::pubsub::publish::budgets::{Budgets, Publishing};
use crate::pubsub::{ClientStats, DropReason, LaneStats, Stats, system};
use crate::settings::{QueueConfig, QueuePolicy, QueueRule};

/// The highest number of a client. Higher numbers belong to queue rules.
pub const LAST_CLIENT: u32 = i32::MAX as u32;

/// All clients of the node.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) clients: HashMap<ClientId, Client, FixedState>,
    /// Matches topics with clients. It also contains the queue rules, with numbers above those of
    /// clients. So the memo of a topic includes its rule, and messages under different rules are
    /// never in one run.
    pub(crate) index: PrefixIndex,
    pub(crate) rules: Rules,
    /// Subscribers that do not keep up.
    pub(crate) slow: BTreeSet<ClientId>,
    withdrawn: bool,
    /// Clients that are connected to several nodes.
    pub(crate) named: BTreeSet<ClientId>,
    /// The record that is being delivered. Messages of the node itself have none.
    pub(crate) record: Option<Record>,
    /// Memory of all queues, except those with the policy `block`.
    pub(crate) memory: Memory,
    missed: Count,
    pub(crate) publishing: Publishing,
    /// Publishers that wait for subscribers, by the node of the subscribers.
    pub(crate) held: BTreeMap<Slot, BTreeSet<ClientId>>,
}

/// What the caller of a push has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    Nothing,
    /// The queue was empty: the connection must be woken.
    Wake,
    /// The queue is full and its policy is `block`: the publisher has to wait.
    Hold,
    /// The connection must be closed.
    Close,
}

/// Messages that were taken out of a queue.
#[derive(Debug)]
pub(crate) struct Taken {
    pub(crate) segment: Segment,
    /// The lane for which publishers no longer need to wait.
    pub(crate) freed: Option<LaneId>,
    /// The queue is empty now, and its subscriber has missed last values.
    pub(crate) lacks_values: bool,
}

impl Clients {
    pub(crate) fn new(budgets: Budgets, queue: QueueConfig) -> Self {
        Self {
            clients: HashMap::default(),
            index: PrefixIndex::default(),
            rules: Rules::new(queue),
            slow: BTreeSet::new(),
            withdrawn: false,
            named: BTreeSet::new(),
            record: None,
            memory: Memory::default(),
            missed: Count::default(),
            publishing: Publishing::new(budgets),
            held: BTreeMap::new(),
        }
    }

    /// Replaces the queue rules. Messages that wait keep their order.
    pub(crate) fn set_rules(&mut self, queue: QueueConfig, rules: &[QueueRule]) {
        self.rules.replace(queue, rules, &mut self.index);
        let mut used = HashSet::new();
        for client in self.clients.values_mut() {
            let queue = &mut client.queue;
            queue.set_configs(|lane| self.rules.config_in_force(lane));
            used.extend(queue.lanes().iter().map(|lane| lane.id()));
            used.extend(client.slow.as_ref().map(Episode::lane));
        }
        self.rules.free_unused(&used);
    }

    /// Whether publishers wait for this lane. Nobody waits for the lane of a deleted rule.
    pub(crate) fn is_blocking(&self, id: ClientId, lane: LaneId) -> bool {
        let is_in_force = self.rules.config_in_force(lane).is_some();
        let lanes = self.clients.get(&id).map(|client| client.queue.lanes());
        let lane = lanes.and_then(|lanes| lanes.iter().find(|it| it.id() == lane));
        is_in_force && lane.is_some_and(Lane::is_blocking)
    }

    /// By how many bytes a lane exceeds its limit.
    pub(crate) fn excess_of(&self, (id, lane): &ClientLane) -> usize {
        let lanes = self.clients.get(id).map(|client| client.queue.lanes());
        let lane = lanes.and_then(|lanes| lanes.iter().find(|it| it.id() == *lane));
        lane.map_or(0, |it| it.bytes().saturating_sub(it.config().bytes))
    }

    /// The clients in a set of matches, and the queue rule of the topic.
    pub(crate) fn wanted_by(&self, set: SetId) -> (&[u32], LaneId) {
        let ids = self.index.ids(set);
        if ids.last().is_none_or(|last| *last <= LAST_CLIENT) {
            return (ids, LaneId::default());
        }
        let (clients, rules) = ids.split_at(ids.partition_point(|id| *id <= LAST_CLIENT));
        (clients, self.rules.longest(rules))
    }

    /// Whether the queue rule of a set of matches has the policy `block`.
    pub(crate) fn may_block(&self, set: SetId) -> bool {
        let (_, lane) = self.wanted_by(set);
        self.policy(lane) == QueuePolicy::Block
    }

    pub(crate) fn open(&mut self, id: ClientId) {
        assert!(id.0 <= LAST_CLIENT, "numbers above it are of rules");
        let queue = Queue::new(self.rules.config(LaneId::default()), &self.missed);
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
            // System topics stay: the node itself sends their messages.
            let all = client
                .subscriptions
                .extract_if(|prefix| !prefix.starts_with(SYSTEM) && !prefix.starts_with(GROUP));
            held.extend(all.map(|prefix| (*id, prefix)));
        }
        held.sort_unstable();
        for (id, prefix) in &held {
            self.index.remove(prefix, id.0);
        }
        held
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.withdrawn
    }

    /// Forgets a client and drops its queue. Returns its prefixes, sorted.
    pub(crate) fn close(&mut self, id: ClientId, stats: &mut Stats) -> Vec<Vec<u8>> {
        let Some(mut client) = self.clients.remove(&id) else {
            return Vec::new();
        };
        self.named.remove(&id);
        self.publishing.leave_behind(&client);
        client.give_up(stats);
        let mut prefixes: Vec<_> = client.subscriptions.into_iter().collect();
        prefixes.sort_unstable();
        for prefix in &prefixes {
            self.index.remove(prefix, id.0);
        }
        prefixes
    }

    /// Whether a client subscribes to exactly this prefix.
    pub(crate) fn subscribes(&self, id: ClientId, prefix: &[u8]) -> bool {
        let client = self.clients.get(&id);
        client.is_some_and(|client| client.subscriptions.contains(prefix))
    }

    pub(crate) fn get_mut(&mut self, id: ClientId) -> Option<&mut Client> {
        self.clients.get_mut(&id)
    }

    /// Wraps messages that will be put into queues, and counts their memory.
    pub(crate) fn hold(&self, segment: Segment, lane: LaneId) -> Held {
        let is_droppable = self.policy(lane) != QueuePolicy::Block;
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
        let (messages, bytes) = held.size();
        stats.matched_messages += messages;
        stats.matched_bytes += bytes as u64;
        if client.closing {
            stats.drop(DropReason::SubscriberGone, messages, bytes);
            return Asked::Nothing;
        }
        if let Some(progress) = &mut client.progress
            && !progress.admit(self.record, messages)
        {
            stats.deliver_elsewhere(messages, bytes);
            return Asked::Nothing;
        }
        let config = self.rules.config(lane);
        let options = PushOptions {
            reports_drops: client.wants_dropped(),
            now,
        };
        let queue = &mut client.queue;
        let was_empty = queue.is_empty();
        let pushed = queue.push(held, lane, config, options);
        if let Some(progress) = &mut client.progress {
            progress.queued(queue.last(), queue.first());
            progress.compact(queue.len(), |at| queue.holds(at));
        }
        let asked = if was_empty && !queue.is_empty() {
            if client.writing.is_none() {
                client.read_at = now;
            }
            Asked::Wake
        } else {
            Asked::Nothing
        };
        self.watch(id, lane, pushed, messages, stats, now);
        match pushed {
            Pushed::Queued { dropped } => {
                stats.drop(DropReason::QueueOldest, dropped.messages, dropped.bytes);
                asked
            }
            Pushed::Blocked => Asked::Hold,
            Pushed::Refused => {
                stats.drop(DropReason::QueueFull, messages, bytes);
                asked
            }
            Pushed::Disconnect => {
                if let Some(client) = self.clients.get_mut(&id) {
                    client.closing = true;
                }
                stats.drop(DropReason::SubscriberGone, messages, bytes);
                Asked::Close
            }
        }
    }

    /// Takes the next messages out of a client's queue. Where messages were dropped, it returns a
    /// `$zmesh.dropped` message instead.
    pub(crate) fn pop(&mut self, id: ClientId, stats: &mut Stats, now: Time) -> Option<Taken> {
        let client = self.clients.get_mut(&id)?;
        client.writing = None;
        if let Some(progress) = &client.progress
            && !progress.may_write(client.queue.first(), client.acks_late)
        {
            return None;
        }
        client.read_at = now;
        let popped = loop {
            match client.queue.pop() {
                // The client has unsubscribed from `$zmesh.dropped` in the meantime.
                Some(Popped {
                    what: Waiting::Gap(messages),
                    ..
                }) if !client.wants_dropped() => client.reported += messages,
                popped => break popped,
            }
        };
        let Popped {
            what,
            at,
            lane,
            freed,
        } = popped?;
        let segment = match what {
            Waiting::Messages(held) => {
                client.queue.missed.note_written(&held);
                held.take()
            }
            Waiting::Gap(messages) => {
                stats.matched_messages += 1;
                client.reported += messages;
                let reason = DropReason::of_policy(self.rules.config(lane).policy);
                system::dropped(messages, reason, client.reported, self.rules.prefix(lane))
            }
        };
        let messages = u64::from(segment.messages);
        client.delivered += messages;
        stats.delivered_messages += messages;
        stats.delivered_bytes += segment.bytes.len() as u64;
        client.segments += 1;
        let segment = match &mut client.progress {
            Some(progress) => progress.send(at, client.segments, segment, now),
            None => segment,
        };
        stats.elsewhere_messages += messages - u64::from(segment.messages);
        client.writing = is_large(&segment.bytes).then(|| segment.bytes.clone());
        Some(Taken {
            segment,
            freed: freed.then_some(lane),
            lacks_values: client.queue.is_empty() && !client.queue.missed.is_empty(),
        })
    }

    /// What happens if this lane is full.
    pub(crate) fn policy(&self, lane: LaneId) -> QueuePolicy {
        self.rules.config(lane).policy
    }

    /// The prefix of this rule.
    pub(crate) fn prefix(&self, lane: LaneId) -> Vec<u8> {
        self.rules.prefix(lane).to_vec()
    }

    /// Clients that subscribe to an event's topic, sorted.
    pub(crate) fn watchers_of(&self, topic: &[u8]) -> Vec<ClientId> {
        let asks = |client: &Client| {
            // The number of look-ups depends on the topic's length, not on the number of prefixes.
            let mut prefixes = (SYSTEM.len()..=topic.len()).map(|end| &topic[..end]);
            !client.event_prefixes.is_empty()
                && prefixes.any(|prefix| client.event_prefixes.contains(prefix))
        };
        let watching = self.clients.iter().filter(|(_, client)| asks(client));
        let mut ids: Vec<ClientId> = watching.map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids
    }

    /// Subscribers with at least one full lane.
    pub(crate) fn full_queues(&self) -> usize {
        let full = |client: &&Client| {
            let mut lanes = client.queue.lanes().iter();
            lanes.any(|lane| lane.full_since().is_some())
        };
        self.clients.values().filter(full).count()
    }

    /// Messages that wait in queues.
    pub(crate) fn queued_messages(&self) -> u64 {
        let queues = self.clients.values().map(|client| client.queue.messages());
        queues.sum()
    }

    /// Bytes that wait in queues.
    pub(crate) fn queued(&self) -> usize {
        let queues = self.clients.values().map(|client| client.queue.bytes());
        queues.sum()
    }

    /// Lanes whose messages may be dropped, each with its weight: the more memory it
    /// takes and the longer its subscriber has not read, the greater the weight.
    pub(crate) fn droppable(&self, now: Time) -> impl Iterator<Item = (u128, ClientLane)> {
        self.clients.iter().flat_map(move |(id, client)| {
            let idle = now.saturating_sub(client.read_at).as_millis() + 1;
            let lanes = client.queue.lanes().iter();
            let droppable = lanes.filter(|lane| lane.is_droppable() && lane.messages() > 0);
            droppable.map(move |lane| (idle * lane.bytes() as u128, (*id, lane.id())))
        })
    }

    /// Messages that wait for a client, and their bytes.
    pub(crate) fn waiting(&self, id: ClientId) -> (u64, usize) {
        let queue = self.clients.get(&id).map(|client| &client.queue);
        queue.map_or((0, 0), |it| (it.messages(), it.payload_bytes()))
    }

    pub(crate) fn stats(&self, id: ClientId) -> Option<ClientStats> {
        let client = self.clients.get(&id)?;
        let lanes = client.queue.lanes().iter().map(|lane| {
            let prefix = self.prefix(lane.id());
            LaneStats {
                prefix,
                policy: lane.config().policy,
                limit_bytes: lane.config().bytes,
                messages: lane.messages(),
                bytes: lane.bytes(),
                dropped_messages: lane.dropped().messages,
                dropped_bytes: lane.dropped().bytes as u64,
                reason: lane.reason(),
                dropped_at: lane.dropped_at(),
                full_since: lane.full_since(),
            }
        });
        let lanes: Vec<LaneStats> = lanes.collect();
        Some(ClientStats {
            subscriptions: client.subscriptions.len(),
            taken_messages: client.taken,
            delivered_messages: client.delivered,
            dropped_messages: client.queue.dropped(),
            queue_messages: client.queue.messages(),
            queue_bytes: client.queue.bytes(),
            full_since: lanes.iter().filter_map(|lane| lane.full_since).min(),
            undone_bytes: client.undone,
            paused: client.paused,
            name: client.progress.as_ref().map(|it| it.shown()),
            lanes,
        })
    }
}
