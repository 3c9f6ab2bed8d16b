//! Kept messages: the last messages of a topic, for new subscribers.
//!
//! [`Kept`] is a pure state machine like the router: pass one input (`handle_*`), drain
//! [`Kept::poll_output`], then wait for the next input or [`Kept::next_deadline`].
//!
//! Origins send the messages of these topics to the owner of their partition. The owner gives each
//! record a stamp and a number in the partition's log (`log`), and sends it to a replica
//! (`replicas`). When the replica has acked it, the owner publishes it (`publishing`) and stores
//! its last messages (`values`). So a replica that becomes the owner can publish unfinished records
//! again in the same order, and all subscribers end with the same last message.
//!
//! A node that becomes the owner of a partition first claims it from all other nodes (`handoff`).
//! Copies are merged, never replaced (`copies`), and each one reaches the owner (`offers`).
//! A disk is one more copy (`stored`), and acks wait for it (`syncs`).

mod claims;
mod context;
mod copies;
mod handoff;
mod ids;
mod log;
mod offers;
mod older;
mod pages;
mod parked;
mod publishing;
mod refusals;
mod replicas;
mod replication;
mod store;
mod stored;
mod syncs;
mod topic;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use foldhash::fast::FixedState;

use self::claims::Claims;
use self::context::Context;
use self::copies::Incoming;
use self::log::Log;
use self::offers::{GRACE, Offers};
use self::parked::{Parked, Parking};
use self::refusals::Refusals;
use self::replication::Replication;
use self::store::Values;
pub(crate) use self::stored::Stored;
use self::syncs::{Acks, Syncs};
use crate::mesh::{Instance, LinkEvent, Mesh, Ring, Time};
use crate::output::{Inner, Output};
use crate::settings::TopicRule;
use crate::wire::PartitionSet;
use crate::wire::values::{Fetch, KEPT, Message, Record, Stamped};

/// The error for those who read other topics.
pub const NOT_KEPT: &str = "no messages of these topics are kept: set `keep` for them in a \
                                   [[topic]] rule";

/// How often the state is checked.
const TICK: Time = Time::from_millis(250);

/// Refused partitions are claimed again after this time, because other nodes can learn about a
/// change a moment later.
const CLAIM_PAUSE: Time = Time::from_millis(50);

/// In one check, this fraction of all partitions is searched for old topics.
const SLICES: u16 = 64;

/// The logs of the partitions of which this node has a copy.
type Logs = HashMap<u16, Log, FixedState>;

/// The kept messages of one node.
#[derive(Debug)]
pub struct Kept {
    context: Context,
    values: Values,
    logs: Logs,
    /// The partitions that this node owns.
    owned: PartitionSet,
    /// Those with values that it has not published yet. Subscribers wait for the replica's ack.
    withheld: PartitionSet,
    /// Partitions whose subscribers must catch up, once the replica has the merged copy.
    unannounced: PartitionSet,
    /// Since which term it owns a partition, or else the last term that it knows without a log.
    terms: HashMap<u16, u64, FixedState>,
    claims: Claims,
    incoming: Incoming,
    offers: Offers,
    replication: Replication,
    /// Replicas that have moved away from each node, until it is notified.
    dismissed: BTreeMap<Instance, PartitionSet>,
    /// Partitions with unfinished records, or whose replica does not know yet that they are
    /// finished.
    busy: PartitionSet,
    refusals: Refusals,
    syncs: Syncs,
    parked: Parked,
    /// Whether the copies on this node's disk have yet to be merged.
    is_restoring: bool,
    /// Whether there are rules or records for kept messages, here or at another node.
    is_active: bool,
    has_joined: bool,
    next_tick: Option<Time>,
    /// When refused partitions are claimed again.
    claim_at: Option<Time>,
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
            busy: PartitionSet::default(),
            refusals: Refusals::default(),
            syncs: Syncs::default(),
            parked: Parked::default(),
            is_restoring: false,
            is_active: false,
            has_joined: false,
            next_tick: None,
            claim_at: None,
            withheld: PartitionSet::default(),
            unannounced: PartitionSet::default(),
            offers: Offers::default(),
            dismissed: BTreeMap::new(),
            slice: 0,
        }
    }

    /// Replaces the topic rules, and the memory that kept messages may take.
    pub fn handle_rules(&mut self, rules: &[TopicRule], bytes: usize, now: Time) {
        self.enter(now);
        self.values.set_rules(rules, bytes, now);
        if rules.iter().any(|rule| rule.keep > 0) {
            self.activate();
        }
    }

    /// Replaces the topics of restricted clients.
    pub(crate) fn handle_shares(&mut self, shares: crate::settings::Shares) {
        self.values.set_shares(shares);
    }

    /// The time of an input.
    fn enter(&mut self, now: Time) {
        // Without a core, this part feeds the mesh itself.
        if let Some(deadline) = self.next_tick.filter(|at| *at < now) {
            self.context.mesh.handle_deadline(deadline, now);
        }
        self.context.now = now;
    }

    /// The next output, oldest first. The driver must drain all outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        // Each input causes at most one message of these kinds for a node.
        while let Some((node, mut partitions)) = self.dismissed.pop_first() {
            let is_back = |it: &u16| {
                let replica = self.logs.get(it).and_then(|log| log.replica);
                replica.is_some_and(|it| it.node == node)
            };
            partitions.subtract(&partitions.iter().filter(is_back).collect());
            if self.context.mesh.merges(node) {
                self.context.send(node, Message::Dismissed(partitions));
            }
        }
        Acks(self).send_sync_requests(false);
        self.offers.send_receipts(&mut self.context);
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
        match message {
            Message::Begin { stream } => {
                self.replication.handle_begin(from, stream);
                self.end_replicas(from, &PartitionSet::all(), now + GRACE);
            }
            Message::Replicate(records) => {
                let unstamped = |logged| Stamped { stamp: 0, logged };
                self.handle_append(from, records.into_iter().map(unstamped).collect());
            }
            Message::Append(records) => self.handle_append(from, records),
            Message::State(state) => self.handle_state(from, state),
            Message::Merge(piece) => self.handle_piece(from, piece, false),
            Message::Merged(receipts) => self.handle_receipts(from, receipts),
            Message::Dismissed(partitions) => {
                self.end_replicas(from, &partitions, now);
                self.send_offers();
            }
            Message::Finished(records) => replicas::handle_finished(&mut self.logs, from, records),
            Message::Replicated { stream, count } => {
                let are_waiting = !self.claims.fetches.is_empty() && !self.withheld.is_empty();
                self.handle_ack(from, stream, count);
                if are_waiting {
                    self.check_claims();
                }
            }
            Message::Incomplete(partition) => self.handle_incomplete(from, partition),
            Message::Superseded(partitions) => self.handle_superseded(from, partitions),
            // The claim is repeated, and its answer must include the copies on the disk.
            Message::Claim { .. } if self.is_restoring => {}
            Message::Claim { term, partitions } => self.handle_claim(from, term, &partitions),
            Message::Claimed { term, refused } => {
                self.claims.handle_answer(from, term, &refused, now);
                self.check_claims();
            }
            Message::Elsewhere(partition) => {
                self.context.output(Inner::Elsewhere(partition | KEPT));
            }
            Message::Fetch(fetch) => self.handle_fetch(from, &fetch),
            Message::Sync(request) => Acks(self).handle_sync(from, request),
            Message::Synced(request) => Acks(self).handle_replica_synced(from, request),
            Message::AskFinished(partitions) => Parking(self).tell_finished(from, &partitions),
            Message::FinishedIds(partition, ids) => {
                Parking(self).handle_finished_ids(partition, ids)
            }
            Message::Park => self.parked.is_required = true,
        }
    }

    /// Begins to claim and check partitions.
    fn activate(&mut self) {
        if !std::mem::replace(&mut self.is_active, true) {
            self.next_tick = Some(self.context.now + TICK);
            // Their sessions began when nothing was kept yet.
            for peer in BTreeSet::from_iter(self.context.live.clone()) {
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
    pub fn handle_clock(&mut self, wall: Time, now: Time) {
        self.values.set_wall(wall, now);
    }

    /// The other nodes or the ring have changed. This is for use without a core, and takes all live
    /// nodes to be reachable.
    pub fn handle_topology(&mut self, live: HashSet<Instance>, ring: Arc<Ring>, now: Time) {
        self.enter(now);
        let mut mesh = self.context.mesh.clone();
        for peer in &live {
            mesh.handle_link(*peer, LinkEvent::Up, now);
            mesh.handle_link(*peer, LinkEvent::Accepted, now);
        }
        mesh.handle_members(live, ring, now);
        self.handle_mesh(&mesh, now);
    }

    /// The mesh has changed.
    pub fn handle_mesh(&mut self, mesh: &Mesh, now: Time) {
        self.context.now = now;
        let before = self.context.live.clone();
        if self.context.set_mesh(mesh) {
            self.handle_members(&before);
        }
        self.replicate_if(|desired, replica| desired != replica);
        self.report_owned();
        self.review();
    }

    /// The ring or the live nodes have changed. These were alive before.
    fn handle_members(&mut self, before: &HashSet<Instance>) {
        let (is_new, was_alone) = (!self.context.live.is_subset(before), before.is_empty());
        self.replication.retain_live(&mut self.context);
        self.offers.retain_live(&self.context);
        let is_here =
            |node: &Instance| *node == self.context.me || self.context.live.contains(node);
        self.refusals.retain(is_here);
        self.incoming.forget_gone(&mut self.context);
        for partition in self.logs.keys() {
            self.offers.check_at(*partition, self.context.now + GRACE);
        }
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

    /// An origin has sent messages to this node, as the owner of their partition.
    pub fn handle_record(&mut self, record: Record, now: Time) {
        self.enter(now);
        self.activate();
        if self.refusals.is_delayed(&record, &self.context.mesh, now) {
            return self.refuse(&record);
        }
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
        replicas::report_finished(&mut self.busy, &mut self.logs, &mut self.context);
        for peer in self.replication.stalled(&self.context) {
            self.replicate_all(peer);
        }
        self.report_owned();
        self.claims.ask_again(&mut self.context);
        self.review();
        Parking(self).check_parked();
        self.send_offers();
        Acks(self).check_acks();
        Acks(self).send_sync_requests(true);
        self.values.expire_history(self.context.may_be_split(), now);
        self.slice = (self.slice + 1) % SLICES;
        let partitions = self.logs.keys().copied();
        let searched = partitions.filter(|partition| partition % SLICES == self.slice);
        for partition in searched.collect::<Vec<u16>>() {
            self.values.expire(partition, now);
            if let Some(log) = self.logs.get_mut(&partition) {
                log.forget_origins(|origin| self.context.has_gone(origin));
            }
        }
    }

    /// Whether replicas have everything that this node owns. If the ring no longer has this node,
    /// the new owners must also have confirmed all its copies.
    pub fn is_drained(&self) -> bool {
        let is_replicated = self.replication.is_complete() && !self.context.has_messages();
        let is_replicated = is_replicated && self.syncs.is_idle();
        let is_handed_off = self.claims.held.is_empty() && to_hand_off(self).next().is_none();
        let must_wait = self.context.mesh.awaits_successor() && self.values.stats().topics > 0;
        is_replicated && is_handed_off && !must_wait || self.context.live.is_empty()
    }

    /// Topics whose last values are not yet at two nodes that stay.
    pub fn topics_left(&self) -> usize {
        if self.context.mesh.stops_on_disk() {
            return 0;
        }
        if self.context.mesh.awaits_successor() {
            return self.values.stats().topics;
        }
        if self.context.live.is_empty() || !self.context.mesh.has_successor() {
            // The last nodes of a mesh have nobody to give them to. If cut off, they lose them.
            return usize::from(self.context.may_be_split()) * self.values.stats().topics;
        }
        let mut partitions = self.replication.unacked();
        for partition in to_hand_off(self) {
            partitions.insert(partition);
        }
        partitions.iter().map(|it| self.values.topics_in(it)).sum()
    }

    /// Its counters.
    pub fn stats(&self) -> Stats {
        self.values.stats()
    }
}

/// The copies that this node must hand off before it stops. Older owners confirm none.
fn to_hand_off(kept: &Kept) -> impl Iterator<Item = u16> {
    let context = &kept.context;
    let logs = context.mine.is_empty().then_some(&kept.logs);
    let partitions = logs.into_iter().flat_map(HashMap::keys).copied();
    let partitions = partitions.filter(|it| !kept.parked.partitions.contains(*it));
    partitions.filter(|it| context.heir_of(*it).is_some() || context.is_orphaned(*it))
}
