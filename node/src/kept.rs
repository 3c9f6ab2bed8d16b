//! Kept messages: the last messages of a topic, for new subscribers.
//!
//! [`Kept`] is a pure state machine like the forwarding core: pass one input (`handle_*`), drain
//! [`Kept::poll_output`], then wait for the next input or [`Kept::next_deadline`].
//!
//! Origins send the messages of these topics to the owner of their partition. The owner gives each
//! record a number in the partition's log (`log`) and sends it to a replica (`replication`). When
//! the replica has acked it, the owner publishes it and stores its last messages (`values`). So a
//! replica that becomes the owner can publish unfinished records again in the same order, and all
//! subscribers end with the same last message.
//!
//! A node that becomes the owner of a partition first claims it from all other nodes (`claims`).

mod claims;
mod context;
mod handoff;
mod log;
pub mod message;
mod pages;
mod partitions;
mod reader;
mod replication;
mod topic;
mod values;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use foldhash::fast::FixedState;

use self::claims::Claims;
use self::context::Context;
use self::handoff::Incoming;
use self::log::{Added, Log};
pub use self::message::{Fetch, Message, Record};
pub use self::partitions::PartitionSet;
pub(crate) use self::reader::{FIRST_GET, Reader, TICK as READ_TICK};
use self::replication::Replication;
pub(crate) use self::topic::stem;
use self::values::Values;
use crate::config::TopicRule;
use crate::forward::{Instance, Ring, Time};
use crate::output::Inner;
pub use crate::output::Output;

/// Set in the number of a partition to mark the messages of topics with kept messages. They have
/// streams of their own.
pub const KEPT: u16 = 1 << 14;

/// The error for those who read other topics.
pub(crate) const NOT_KEPT: &str = "no messages of these topics are kept: set `keep` for them in a \
                                   [[topic]] rule of all nodes";

/// Whether this is the number of a partition with that mark.
pub(crate) fn is_kept(partition: u16) -> bool {
    (KEPT..2 * KEPT).contains(&partition)
}

/// How often the state is checked.
const TICK: Time = Time::from_millis(250);

/// If this node has not run for this long, others can consider it dead and own its partitions.
const PAUSE: Time = Time::from_secs(1);

/// After such a pause, it learns this within this time. Until then, it may have old messages.
const UNSURE: Time = Time::from_secs(2);

/// Refused partitions are claimed again after this time, because other nodes can learn about a
/// change a moment later.
const CLAIM_PAUSE: Time = Time::from_millis(50);

/// In one check, this fraction of all partitions is searched for old topics.
const SLICES: u16 = 64;

/// The kept messages of one node.
#[derive(Debug)]
pub struct Kept {
    context: Context,
    values: Values,
    logs: HashMap<u16, Log, FixedState>,
    /// The partitions that this node owns, and since which terms.
    owned: PartitionSet,
    terms: HashMap<u16, u64, FixedState>,
    claims: Claims,
    incoming: Incoming,
    replication: Replication,
    /// Partitions with unfinished records, or whose replica does not know yet that they are
    /// finished.
    busy: BTreeSet<u16>,
    /// The number of the last refused record of each origin in a partition. If the origin sends
    /// more before it knows this, they are refused, too.
    refused: BTreeMap<(Instance, u16), u64>,
    /// Whether there are rules or records for kept messages, here or at another node.
    is_active: bool,
    has_joined: bool,
    next_tick: Option<Time>,
    /// When refused partitions are claimed again.
    claim_at: Option<Time>,
    /// Until when others may own its partitions without its knowledge.
    unsure_until: Time,
    /// The slice of the partitions that is searched next.
    slice: u16,
}

/// Counters of a node, and sizes of what it stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Topics with kept messages, as owner or replica.
    pub topics: usize,
    /// Their messages.
    pub messages: usize,
    /// Their memory.
    pub bytes: usize,
    /// The memory that they may take.
    pub limit: usize,
    /// Topics that were removed to stay within `kept-size`.
    pub evicted: u64,
}

impl Kept {
    /// Creates a core that knows no other node.
    pub fn new(me: Instance) -> Self {
        Self {
            context: Context::new(me),
            values: Values::default(),
            logs: HashMap::default(),
            owned: PartitionSet::default(),
            terms: HashMap::default(),
            claims: Claims::default(),
            incoming: Incoming::default(),
            replication: Replication::default(),
            busy: BTreeSet::new(),
            refused: BTreeMap::new(),
            is_active: false,
            has_joined: false,
            next_tick: None,
            claim_at: None,
            unsure_until: Time::ZERO,
            slice: 0,
        }
    }

    /// Replaces the topic rules, and the memory that kept messages may take.
    pub fn handle_rules(&mut self, rules: &[TopicRule], bytes: usize, now: Time) {
        self.enter(now);
        self.values.set_rules(rules, bytes);
        if rules.iter().any(|rule| rule.keep > 0) {
            self.activate();
        }
    }

    /// The time of an input.
    fn enter(&mut self, now: Time) {
        let pause = now.saturating_sub(self.context.now);
        if self.is_active && pause >= PAUSE {
            self.unsure_until = now + UNSURE;
        }
        self.context.now = now;
    }

    /// The next output, oldest first. The driver must drain all outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.context.outputs.pop_front()
    }

    /// When to call [`Kept::handle_timeout`], if ever.
    pub fn next_deadline(&self) -> Option<Time> {
        self.next_tick.into_iter().chain(self.claim_at).min()
    }

    /// The next message for the link to a node.
    pub fn take_message(&mut self, peer: Instance) -> Option<Message> {
        // An ack also counts refused records. So the refusal must arrive before it.
        let short = self.context.take_urgent(peer);
        let short = short.or_else(|| self.replication.take_ack(peer));
        short.or_else(|| {
            let message = self.context.take_message(peer)?;
            self.replication.note_taken(peer, self.context.now);
            Some(message)
        })
    }

    /// A message has arrived over the link from a node.
    pub fn handle_message(&mut self, from: Instance, message: Message, now: Time) {
        self.enter(now);
        self.activate();
        if self.context.unreachable.remove(&from) {
            self.choose_replicas();
        }
        match message {
            Message::Begin { stream } => self.replication.handle_begin(from, stream),
            Message::Replicate(records) => self.handle_replicate(from, records),
            Message::State(state) => self.handle_state(from, state),
            Message::Finished(records) => self.handle_replica_finished(from, records),
            Message::Replicated { stream, count } => {
                let acked = self.replication.handle_ack(from, (stream, count), now);
                for (partition, last) in acked {
                    if self.owned.contains(partition) {
                        self.publish(partition, last);
                    }
                }
            }
            Message::Incomplete(partition) => {
                let log = self.logs.get(&partition);
                let is_replica = log.is_some_and(|log| log.replica == Some(from));
                if is_replica && self.owned.contains(partition) {
                    self.send_replica(partition, from);
                }
            }
            Message::Superseded(partitions) => self.handle_superseded(from, partitions),
            Message::Claim { term, partitions } => {
                self.handle_claim(from, term, &partitions);
            }
            Message::Claimed { term, refused } => {
                self.claims.handle_answer(from, term, &refused, now);
                self.check_claims();
            }
            Message::Elsewhere(partition) => {
                let outputs = &mut self.context.outputs;
                outputs.push_back(Output::Inner(Inner::Elsewhere(partition | KEPT)));
            }
            Message::Fetch(fetch) => self.handle_fetch(from, &fetch),
        }
    }

    /// Begins to claim and check partitions.
    fn activate(&mut self) {
        if !std::mem::replace(&mut self.is_active, true) {
            self.next_tick = Some(self.context.now + TICK);
            // Their sessions began when nothing was kept yet.
            for peer in self.context.live.clone() {
                self.replicate_all(peer);
            }
            self.review();
        }
    }

    /// The node has joined the mesh.
    pub fn handle_joined(&mut self, now: Time) {
        self.enter(now);
        self.has_joined = true;
        self.review();
    }

    /// The wall clock shows this time since 1970.
    pub fn handle_clock(&mut self, _wall: Time, _now: Time) {}

    /// The mesh has changed.
    pub fn handle_mesh(&mut self, mesh: &crate::mesh::Mesh, now: Time) {
        let keeping = match mesh.all_keep() {
            true => mesh.live().clone(),
            false => HashSet::new(),
        };
        self.handle_topology(keeping, Arc::clone(mesh.ring()), now);
    }

    /// The other nodes or the ring have changed.
    pub fn handle_topology(&mut self, live: HashSet<Instance>, ring: Arc<Ring>, now: Time) {
        self.enter(now);
        let is_new = !live.is_subset(&self.context.live);
        let was_alone = self.context.live.is_empty();
        self.context.set_topology(live, ring);
        self.replication.retain_live(&mut self.context);
        let is_here =
            |node: &Instance| *node == self.context.me || self.context.live.contains(node);
        self.refused.retain(|(origin, _), _| is_here(origin));
        self.incoming.forget_gone(&mut self.context);
        if is_new {
            // The new nodes can have messages of these partitions, too.
            self.claims.partitions = PartitionSet::default();
            if was_alone {
                // It could ask nobody, as a restarted node without seeds. So it claims again all
                // partitions of which it has nothing.
                let logs = self.logs.keys().copied();
                self.owned = self.owned.and(&logs.collect());
            }
        }
        self.choose_replicas();
        self.report_owned();
        self.review();
    }

    /// A session to a node begins. Earlier messages may be lost.
    pub fn handle_session(&mut self, peer: Instance, now: Time) {
        self.enter(now);
        self.context.forget_messages(peer);
        if !self.is_active {
            return;
        }
        self.replicate_all(peer);
        self.claims.ask_one(&mut self.context, peer);
    }

    /// Sends a node all partitions whose replica it has, in a new stream.
    fn replicate_all(&mut self, peer: Instance) {
        self.replication.begin(&mut self.context, peer);
        let mut replicated: Vec<u16> = self.logs_at(peer).collect();
        replicated.sort_unstable();
        for partition in replicated {
            self.send_replica(partition, peer);
        }
    }

    /// The partitions of this node whose replica is at a node.
    fn logs_at(&self, peer: Instance) -> impl Iterator<Item = u16> {
        let logs = self.logs.iter();
        let at = logs.filter(move |(_, log)| log.replica == Some(peer));
        at.map(|(partition, _)| *partition)
    }

    /// An origin has sent messages to this node, as the owner of their partition.
    pub fn handle_record(&mut self, record: Record, now: Time) {
        self.enter(now);
        self.activate();
        self.route(record);
        // While a claim is open, there is nothing to decide before its answers.
        if !self.claims.held.is_empty() && self.claims.partitions.is_empty() {
            self.review();
        }
    }

    /// Asks a node, which can be this one, for kept messages.
    pub fn fetch(&mut self, node: Instance, fetch: Fetch, now: Time) {
        self.enter(now);
        if node == self.context.me {
            self.handle_fetch(node, &fetch);
        } else {
            self.context.send(node, Message::Fetch(fetch));
        }
    }

    /// Notifies an origin that another node owns the partition of a record.
    fn refuse(&mut self, record: &Record) {
        let (origin, partition) = (record.origin, record.partition());
        self.refused
            .insert((origin, partition), record.header.first);
        if origin == self.context.me {
            let outputs = &mut self.context.outputs;
            outputs.push_back(Output::Inner(Inner::Elsewhere(partition | KEPT)));
        } else {
            self.context.reply(origin, Message::Elsewhere(partition));
        }
    }

    /// Adds a record to the log of a partition that this node owns.
    fn add(&mut self, partition: u16, record: Record) {
        let (origin, number) = (record.origin, record.header.last());
        let context = &mut self.context;
        let log = self.logs.entry(partition);
        let log = log.or_insert_with(|| Log::with_replica(context.replica_of(partition)));
        match log.add(record) {
            Added::Unfinished => {}
            Added::Finished(receivers) => {
                let done = (partition | KEPT, number, receivers);
                context
                    .outputs
                    .push_back(Output::Inner(Inner::Done(origin, done)));
            }
            Added::New => {
                self.busy.insert(partition);
                let last = log.last;
                let Some(replica) = log.replica else {
                    return self.publish(partition, last);
                };
                if let Some(entry) = log.unfinished.back() {
                    context.replicate(replica, entry.logged.clone());
                    let now = self.context.now;
                    self.replication.note_sent(replica, (partition, last), now);
                }
            }
        }
    }

    /// Publishes the records of a partition up to a number, and stores their last messages.
    fn publish(&mut self, partition: u16, number: u64) {
        let Some(log) = self.logs.get_mut(&partition) else {
            return;
        };
        for record in log.take_unpublished(number) {
            let (values, now) = (&mut self.values, self.context.now);
            values.store(partition, record, now);
            self.context
                .outputs
                .push_back(Output::Inner(Inner::Publish {
                    origin: record.origin,
                    header: record.header,
                    body: record.body.0.clone(),
                }));
        }
    }

    /// All interested nodes have a record of an origin: its partition, its last number, and how
    /// many nodes these are.
    pub fn handle_finished(&mut self, origin: Instance, record: (u16, u64, u32)) {
        let (partition, number, receivers) = record;
        if let Some(log) = self.logs.get_mut(&(partition & !KEPT)) {
            log.finish(origin, number, receivers);
        }
    }

    /// The deadline has passed.
    pub fn handle_timeout(&mut self, now: Time) {
        self.enter(now);
        if self.claim_at.take_if(|at| *at <= now).is_some() {
            self.review();
        }
        if self.next_tick.is_some_and(|at| at <= now) {
            self.next_tick = Some(now + TICK);
            self.check();
        }
    }

    fn check(&mut self) {
        let now = self.context.now;
        self.report_finished();
        for peer in self.replication.stalled(&self.context) {
            self.replicate_all(peer);
        }
        let unreachable = self.replication.unreachable(now);
        if !unreachable.is_empty() {
            self.context.unreachable.extend(unreachable);
            self.choose_replicas();
        }
        self.report_owned();
        self.claims.ask_again(&mut self.context);
        self.review();
        self.slice = (self.slice + 1) % SLICES;
        let partitions = self.logs.keys().copied();
        let searched = partitions.filter(|partition| partition % SLICES == self.slice);
        for partition in searched.collect::<Vec<u16>>() {
            self.values.expire(partition, now);
            self.forget_if_unneeded(partition);
            if let Some(log) = self.logs.get_mut(&partition) {
                log.forget_origins(|origin| self.context.has_gone(origin));
            }
        }
    }

    /// Tells replicas which records are finished, so that they do not publish them again.
    fn report_finished(&mut self) {
        let mut finished: HashMap<Instance, Vec<(u16, u64)>> = HashMap::new();
        let Self {
            busy, logs, owned, ..
        } = self;
        busy.retain(|partition| {
            let Some(log) = logs.get_mut(partition) else {
                return false;
            };
            log.compact();
            if let Some(replica) = log.replica.filter(|_| owned.contains(*partition)) {
                let up_to = (*partition, log.finished());
                finished.entry(replica).or_default().push(up_to);
            }
            !log.unfinished.is_empty()
        });
        for (replica, records) in finished {
            self.context.send(replica, Message::Finished(records));
        }
    }

    /// Whether replicas have everything that this node owns.
    pub fn is_drained(&self) -> bool {
        let is_replicated = self.replication.is_complete() && !self.context.has_messages();
        is_replicated && self.claims.held.is_empty() || self.context.live.is_empty()
    }

    /// Topics whose last values a replica does not have yet.
    pub fn topics_left(&self) -> usize {
        let partitions = self.replication.unacked();
        let topics = partitions.iter().map(|it| self.values.topics_in(it));
        topics.sum()
    }

    /// Its counters.
    pub fn stats(&self) -> Stats {
        Stats {
            topics: self.values.topics(),
            messages: self.values.messages,
            bytes: self.values.bytes,
            limit: self.values.limit,
            evicted: self.values.evicted,
        }
    }
}

impl Record {
    /// Its partition.
    fn partition(&self) -> u16 {
        self.header.partition & !KEPT
    }
}
