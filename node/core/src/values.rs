//! Last values: the last messages of each topic with `keep`, for new subscribers and for gets.
//!
//! [`LastValues`] is a pure state machine like the router: pass one input (`handle_*`), drain
//! [`LastValues::poll_output`], then wait for the next input or [`LastValues::next_deadline`].
//!
//! Origins stamp the messages of these topics (`clock`, `stamping`), and send them to the owner of
//! their partition (`owner`). The owner numbers each record in a log (`log`), and sends it to a
//! replica (`replicas`). After the replica's ack, the owner publishes the record and stores its
//! last messages (`store`). So a replica that becomes the owner can publish unfinished records
//! again in the same order, and all subscribers end with the same last message.
//!
//! `pubsub` carries the messages, and this module orders and stores them. So at its owner, a record
//! crosses between the two up to four times, each time as an `Inner` output that the core passes
//! on:
//!
//! 1. `AppendToLog`, to values: the record has arrived from its origin, and must be replicated.
//! 2. `SendToSubscribers`, to pubsub: the replica has the record, so subscribers may see it.
//! 3. `MarkDelivered`, to values: all interested nodes have the record, so it can leave the log. If
//!    only dead nodes lack it, `MarkReached` comes first, and already allows the ack.
//! 4. `AckToOrigin`, to pubsub: the record is done, and an acked message is on the disks. Without
//!    disks and `min-copies = 2`, pubsub need not wait for this step, and acks at step 3.
//!
//! A node that becomes the owner of a partition first claims it from all other nodes (`claims`).
//! Copies are merged, never replaced (`copies`), and each copy reaches the owner (`offers`). Copies
//! wait for their turn (`transfers`), and move through a `window` for each node (`sending`). A disk
//! is one more copy (`stored`), and acks wait for it (`syncs`). `timers` lists the effects of time.
//! Followers continue from a cursor (`reads`). At a client's node, `asking` runs its gets and
//! reads.

mod answers;
pub(crate) mod asking;
mod backup;
mod budget;
mod claims;
mod clock;
mod context;
mod copies;
pub(crate) mod deleting;
mod dispatch;
mod explain;
mod fetches;
mod history;
mod log;
mod loss;
mod offers;
mod owner;
mod ownership;
mod pages;
mod parked;
mod pieces;
mod progress;
pub(crate) mod protection;
mod reads;
mod refusals;
mod replicas;
mod replication;
mod room;
mod sending;
mod stamping;
mod store;
mod stored;
mod syncs;
mod tick;
mod timers;
mod topic;
mod transfers;
mod window;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use foldhash::HashSet;
use zmesh_gossip::Standby;

use self::answers::Answers;
use self::budget::Budget;
use self::claims::Claims;
use self::clock::Readings;
use self::context::Context;
use self::copies::Copies;
use self::explain::Merges;
use self::fetches::Fetches;
pub use self::history::{Tombstones, Trimmed};
use self::log::Log;
use self::offers::Offers;
use self::owner::Owner;
use self::parked::Endings;
use self::pieces::Incoming;
use self::reads::Reads;
use self::replicas::Replicas;
use self::room::Room;
use self::stamping::Arrival;
use self::timers::{OFFER_DELAY, TICK};
use self::window::Window;
use crate::memory::Budgets;
use crate::mesh::{Instance, Mesh, Time};
use crate::output::Output;
use crate::settings::TopicRule;
use crate::wire::pubsub::RecordAck;
use crate::wire::values::{Fetch, Message, Record};
use crate::wire::{PartitionSet, Stamp};

/// The error for a client that reads the last values of topics without `keep`.
pub const NO_KEEP_RULE: &str = "no messages of these topics are kept: set `keep` for them in a \
                                   [[topic]] rule, or get a feed at the hub instead of an edge";

/// The last values of one node.
#[derive(Debug)]
pub struct LastValues {
    context: Context,
    copies: Copies,
    claims: Claims,
    answers: Answers,
    owner: Owner,
    replicas: Replicas,
    offers: Offers,
    incoming: Incoming,
    merges: Merges,
    fetches: Fetches,
    reads: Reads,
    room: Room,
    readings: Readings,
    windows: BTreeMap<Instance, Window>,
    endings: Endings,
    /// Limits how much background work, such as expiring topics, is done before the node serves its
    /// clients again.
    background_budget: Budget,
    /// The partitions whose changes did not fit into the current disk batch, although a publisher
    /// or a peer waits for them to be written.
    lagging: PartitionSet,
    /// How often peers have reported that they are still writing this node's copies to disk.
    progress_reports: u64,
    /// Whether the values on this node's disk have yet to be merged into memory after the start.
    is_restoring: bool,
    has_joined: bool,
    /// When the next tick is due; `None` until the mesh uses last values.
    next_tick: Option<Time>,
}

/// The number and size of the last values that a node stores, and how many it has evicted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of topics whose last values this node stores, as owner or replica.
    pub topics: usize,
    /// The stored messages of all topics.
    pub messages: usize,
    /// The memory of the stored topics and their messages.
    pub bytes: usize,
    /// The memory that last values may take: `kept-size`.
    pub limit: usize,
    /// Topics that were removed to stay within `kept-size`.
    pub evicted: u64,
}

impl LastValues {
    /// Creates the state of a node that has no values, and knows no other node.
    pub fn new(me: Instance) -> Self {
        Self {
            context: Context::new(me),
            copies: Copies::default(),
            claims: Claims::default(),
            answers: Answers::default(),
            owner: Owner::default(),
            replicas: Replicas::default(),
            offers: Offers::default(),
            incoming: Incoming::default(),
            merges: Merges::default(),
            fetches: Fetches::default(),
            reads: Reads::default(),
            room: Room::default(),
            readings: Readings::default(),
            windows: BTreeMap::new(),
            endings: Endings::default(),
            background_budget: Budget::default(),
            lagging: PartitionSet::default(),
            progress_reports: 0,
            is_restoring: false,
            has_joined: false,
            next_tick: None,
        }
    }

    /// Replaces the topic rules, and the memory that last values may take.
    pub fn handle_rules(&mut self, rules: &[TopicRule], bytes: usize, now: Time) {
        self.context.now = now;
        self.copies.values_mut().set_rules(rules, bytes, now);
        if rules.iter().any(|rule| rule.keep > 0) {
            self.activate();
        }
    }

    /// Sets which topics belong to each restricted client. If a client's topics take over half of
    /// `kept-size`, they are evicted first, so that it cannot displace all other values.
    pub(crate) fn handle_shares(&mut self, shares: crate::settings::Shares) {
        self.copies.values_mut().set_shares(shares);
    }

    /// Replaces the prefixes of the topics that are never evicted.
    pub(crate) fn handle_protected(&mut self, prefixes: Vec<Vec<u8>>) {
        self.copies.values_mut().set_protected(prefixes);
    }

    /// Whether the topics with `when-full = refuse` alone fill `kept-size`.
    pub(crate) fn is_full(&self) -> bool {
        self.copies.values().is_full()
    }

    pub(crate) fn handle_memory(&mut self, memory: Option<usize>) {
        self.room.set_memory(memory);
        self.copies.set_budgets(Budgets::of(memory));
    }

    /// The size of the values that this node should have, but lacks the memory for.
    pub fn skipped_bytes(&self) -> usize {
        self.room.skipped_bytes()
    }

    /// The next output, oldest first. The driver must drain all outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.wake_reads();
        self.send_copies();
        self.owner.flush(&mut self.context, &self.copies);

        self.context
            .poll_output()
            .or_else(|| self.copies.values_mut().take_restored())
            .or_else(|| self.room.poll_output(&self.copies))
    }

    /// When to call [`LastValues::handle_timeout`], if ever.
    pub fn next_deadline(&self) -> Option<Time> {
        self.next_tick
            .into_iter()
            .chain(self.claims.next_deadline())
            .chain(self.fetches.next_deadline())
            .chain(self.background_budget.next_deadline())
            .min()
    }

    /// The next message for the link to a node.
    pub fn take_message(&mut self, peer: Instance) -> Option<Message> {
        self.send_copies();
        // Send urgent messages before this node's ack as a replica. They say which records it has
        // refused, and without them the owner would take the ack to mean that all are stored.
        if let Some(message) = self.context.take_urgent(peer) {
            return Some(message);
        }
        if let Some(ack) = self.replicas.take_ack(peer) {
            return Some(ack);
        }

        let message = self.context.take_message(peer)?;
        self.owner.note_taken(peer, self.context.now);
        Some(message)
    }

    pub(crate) fn note_barrier(&mut self, to: Instance) {
        self.context.note_barrier(to);
    }

    pub(crate) fn may_answer_barrier(&self, to: Instance) -> bool {
        self.context.may_answer_barrier(to)
    }

    /// A message that tells a peer the time of the clock that stamps values, if one is due.
    pub(crate) fn take_reading(&mut self, peer: Instance, now: Time) -> Option<Message> {
        self.readings.take(self.copies.values().clock(), peer, now)
    }

    /// The offset of the stamp clock: a stamp is this number plus the node's time in nanoseconds.
    pub fn clock_start(&self) -> Stamp {
        self.copies.values().clock().start()
    }

    /// Whether last values are in use: this node has seen a rule with `keep`, or a write, a read or
    /// a peer's message about last values.
    fn is_active(&self) -> bool {
        self.next_tick.is_some()
    }

    /// Starts the ticks, the replication and the take-over of partitions, when last values are
    /// first used.
    fn activate(&mut self) {
        if !self.is_active() {
            self.next_tick = Some(self.context.now + TICK);
            // Begin replication to all live peers. That was skipped when their sessions began,
            // because last values were not in use yet.
            for peer in BTreeSet::from_iter(self.context.mesh.live().clone()) {
                self.replicate_all(peer);
            }
            self.review();
        }
    }

    /// The node has joined the mesh.
    pub fn handle_joined(&mut self, now: Time) {
        self.context.now = now;
        self.has_joined = true;
        self.review();
    }

    /// The wall clock shows this time since 1970.
    pub fn handle_clock(&mut self, wall: Time, now: Time) {
        self.copies.values_mut().set_wall(wall, now);
    }

    /// Adapts to a change of the mesh: moves replicas, claims newly assigned partitions, and
    /// schedules sending this node's copies to their owners.
    pub fn handle_mesh(&mut self, mesh: &Mesh, now: Time) {
        self.context.now = now;
        let before = self.context.mesh.live().clone();
        let has_failed = |it: &Mesh| it.own_standby().is_some_and(Standby::is_failure);
        if has_failed(&self.context.mesh) && !has_failed(mesh) {
            self.offers.handle_recovery(&self.copies, now);
        }
        if self.context.set_mesh(mesh) {
            self.handle_members(&before);
        }
        self.copies.check_split(&self.context);
        if self.context.mesh.is_unreachable() {
            self.copies.yield_unassigned(&self.context);
        }

        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        self.owner.move_replicas(context, copies, replicas);
        copies.remind_owners(context);
        self.review();
    }

    /// The ring or the live nodes have changed. `before` has the peers that were alive until now.
    fn handle_members(&mut self, before: &HashSet<Instance>) {
        let has_new_peers = !self.context.mesh.live().is_subset(before);
        let was_alone = before.is_empty();
        self.owner.retain_live(&self.context);
        self.replicas.retain_live(&mut self.context);
        self.offers.handle_members(&self.context);
        self.claims.retain_assigned(&self.context);

        let live = self.context.mesh.live();
        self.answers.retain(|node| live.contains(&node));
        self.windows.retain(|node, _| live.contains(node));
        self.incoming.forget_abandoned(&self.context, &self.copies);

        let at = self.context.now + OFFER_DELAY;
        self.offers.check_all_at(self.copies.partitions(), at);
        if has_new_peers {
            // Restart this node's claim, so that it also asks the new peers for their values.
            self.claims.cancel();
            if was_alone {
                // Give up the partitions of which this node has no copy, so that it claims them
                // from the new peers. It took them over while alone, without asking anybody.
                self.copies.release_empty();
            }
        }
    }

    /// Handles the start of a new session to a peer. Resends the copies of partitions and the claim
    /// that may have been lost with the old session.
    pub fn handle_session(&mut self, peer: Instance, now: Time) {
        self.context.now = now;
        self.context.forget_messages(peer);
        self.windows.remove(&peer);
        self.answers.retain(|node| node != peer);
        self.offers.handle_session(peer, now);
        self.copies.handle_session(peer);
        if !self.is_active() {
            return;
        }
        self.replicate_all(peer);
        pages::announce_start(&mut self.context, &self.copies, peer);
        self.claims.ask_one(&mut self.context, peer);
        let clock = self.copies.values().clock();
        self.readings.send(&mut self.context, clock, peer);
    }

    fn replicate_all(&mut self, peer: Instance) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        self.owner.replicate_all(context, copies, replicas, peer);
    }

    /// An origin has sent a record to this node, as the owner of its partition. Without a `stamp`,
    /// the messages count as published now.
    pub fn handle_record(&mut self, record: Record, stamp: Option<Stamp>, now: Time) {
        self.context.now = now;
        self.activate();
        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        let arrival = Arrival::new(record, stamp);
        if context.mesh.is_old(arrival.record.origin) {
            return self.owner.refuse(context, &arrival.record);
        }

        let partition = arrival.record.partition();
        self.owner.route(context, copies, replicas, arrival);
        if !copies.owns(partition) && context.mine.contains(partition) {
            self.claims.prioritize(context, std::iter::once(partition));
        }

        // If records wait for this node to own their partitions, claim those partitions. A claim
        // that is already in progress resumes the records when the peers answer it.
        if self.owner.holds_records() && !self.claims.is_open() {
            self.review();
        }
    }

    /// Hints that this output of the router will be passed to the last values soon.
    pub(crate) fn prefetch(&self, output: &Output) {
        self.copies.prefetch_for(output);
    }

    /// Notes that a record has reached all nodes with subscribers, so that it can leave the log.
    pub fn handle_finished(&mut self, origin: Instance, record: RecordAck) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        self.owner
            .handle_finished(context, copies, origin, record, Log::finish);
    }

    /// Notes that a record has reached all live nodes with subscribers, so its origin can get the
    /// ack. It stays in the log, because the next owner must send it to the nodes that count as
    /// dead before any newer record.
    pub(crate) fn handle_reached(&mut self, origin: Instance, record: RecordAck) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        self.owner
            .handle_finished(context, copies, origin, record, Log::reach);
    }

    /// Asks this node or a peer for last values.
    pub fn fetch(&mut self, node: Instance, fetch: Fetch, now: Time) {
        self.context.now = now;
        if node == self.context.me {
            self.handle_fetch(node, &fetch);
        } else {
            self.context.send(node, Message::Fetch(fetch));
        }
    }

    /// A node asks for last values.
    pub fn handle_fetch(&mut self, from: Instance, fetch: &Fetch) {
        self.activate();
        let context = &mut self.context;
        let copies = &mut self.copies;
        self.fetches
            .handle(context, copies, &mut self.claims, from, fetch.clone());
    }

    /// Reads the last values of this node's owned topics that match `prefix`, in the order of their
    /// names, starting behind `after`. Stops at `limit` topics or a few MiB. If topics remain, also
    /// returns the name to pass as `after` in the next call.
    pub fn read(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
        now: Time,
    ) -> (Vec<(Bytes, Vec<Bytes>)>, Option<Bytes>) {
        pages::read(&mut self.copies, None, prefix, after, limit, now)
    }

    /// The time since the last message of a stored topic.
    pub fn age(&self, topic: &[u8], now: Time) -> Option<Time> {
        self.copies.values().age(topic, now)
    }

    /// The partitions that this node owns.
    pub fn owned(&self) -> &PartitionSet {
        self.copies.ownership().owned()
    }

    /// The owned partitions whose current values this node has, so that it can serve readers.
    pub fn readable(&self) -> PartitionSet {
        self.copies.ownership().readable(&self.context)
    }

    /// Claims the partitions that the ring newly assigns to this node, and becomes the owner of
    /// those that all peers have given up.
    fn review(&mut self) {
        if self.is_active() && self.has_joined {
            let owned = self.copies.ownership().owned();
            self.claims.claim_missing(&mut self.context, owned);
            self.check_claims();
        }
    }

    /// Makes this node the owner of the claimed partitions that all peers have given up. Resumes
    /// the writes and reads that have waited for those partitions.
    fn check_claims(&mut self) {
        let context = &mut self.context;
        let copies = &mut self.copies;
        let replicas = &mut self.replicas;
        for partition in self.claims.take_over(context, copies).iter() {
            self.offers.note_owned(partition);
            if copies.log(partition).is_some() {
                self.owner.replicate(context, copies, replicas, partition);
            }
        }
        self.owner
            .route_held(context, copies, replicas, &self.claims);
        self.fetches.retry(context, copies, &mut self.claims);
    }

    /// How many records this node has stored as both their origin and their partition's owner.
    pub(crate) fn own_records(&self) -> u64 {
        self.copies.own_records()
    }

    /// The number and size of the values at this node.
    pub fn stats(&self) -> Stats {
        self.copies.values().stats()
    }
}
