//! State that all parts of publish/subscribe share: the other nodes, this node's clients, counters
//! and outputs. It makes no decisions.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::catch_up::catching_up::CatchingUp;
use super::catch_up::refresh::Refresh;
use super::catch_up::snapshots::Snapshots;
use super::interest::prefixes::PrefixIndex;
use super::limits::Limits;
use super::publish::budgets::{Budgets, Publishers};
use super::publish::flight::Tally;
use super::publish::orders::Orders;
use super::publish::owner::for_each_message;
use super::publish::partitions::Partitions;
use super::remote::batches::Addition;
use super::remote::slow_links::SlowLinks;
use super::remote::unknown_interest::UnknownInterest;
use super::remote::{Remote, Remotes};
use super::subscribers::client::QueueAction;
use super::subscribers::clients::Clients;
use super::subscribers::gates::Gates;
use super::subscribers::lane::LaneId;
use super::subscribers::queue::Segment;
use super::system::subject;
use super::timers::TICK;
use super::{DropReason, Stats};
use crate::invariants::invariant;
use crate::mesh::{Awake, ClientId, Instance, Mesh, Ring, Time};
use crate::output::{Inner, Output};
use crate::peers::Slot;
use crate::wire::{PartitionId, Stamp};

/// The index that stands for this node itself wherever nodes are identified by their index in the
/// peer table.
pub(super) const SELF: Slot = 0;

/// The unacked messages for one stalled peer may take `node-budget` divided by this number before
/// they slow publishers down. Those for all stalled peers together may take the whole
/// `node-budget`.
pub(super) const EXEMPT_SHARE: usize = 4;

#[derive(Debug)]
pub(crate) struct Context {
    pub(super) me: Instance,
    pub(super) limits: Limits,
    pub(super) budgets: crate::memory::Budgets,
    /// The time of the current input.
    pub(super) now: Time,
    /// The offset from this node's monotonic time to the clock that the nodes share, in
    /// nanoseconds.
    pub(super) clock_start: Stamp,
    /// When the timers of publish/subscribe are checked next.
    pub(super) next_tick: Time,
    /// This node has joined the mesh.
    pub(super) has_joined: bool,
    /// Whether this node has joined the mesh without a greeting from any live member, and has
    /// received none since. It may then not know the mesh's topic rules.
    pub(super) lacks_rules: bool,
    pub(super) ring: Arc<Ring>,
    pub(super) peers: Remotes,
    /// The subscribed prefixes of all nodes, including this one. It finds the nodes that must get a
    /// message on a given topic.
    pub(super) nodes: PrefixIndex,
    pub(super) clients: Clients,
    pub(super) gates: Gates,
    /// The id of the last flush that this node has requested, if any. Each peer answers a flush
    /// after it has sent all published messages that it had for this node.
    pub(super) flush: Option<u64>,
    pub(super) publishers: Publishers,
    /// The topic rules, which say for example whether a topic has one order or stores last values.
    pub(super) orders: Orders,
    pub(super) catching_up: CatchingUp,
    pub(super) refresh: Refresh,
    pub(super) snapshots: Snapshots,
    pub(super) slow_links: SlowLinks,
    pub(super) mesh: Mesh,
    pub(super) unknown_interest: UnknownInterest,
    /// The peers whose newest outgoing batch still points into the read buffer that is being
    /// processed. These batches must be closed before the next buffer is processed.
    open_batches: Vec<Slot>,
    pub(super) partitions: Partitions,
    /// For each partition, why and when this node last dropped one of its messages.
    pub(super) drops: HashMap<PartitionId, (DropReason, Time), FixedState>,
    pub(super) stats: Stats,
    pub(super) outputs: VecDeque<Output>,
}

impl Context {
    pub(super) fn new(me: Instance, limits: Limits, now: Time) -> Self {
        let budgets = Budgets {
            connection: limits.connection_budget,
            node: limits.node_budget,
        };
        let mesh = Mesh::new(me);
        Self {
            me,
            limits,
            budgets: crate::memory::Budgets::default(),
            now,
            clock_start: Stamp::ZERO,
            next_tick: now + TICK,
            has_joined: false,
            lacks_rules: false,
            ring: Arc::clone(mesh.ring()),
            peers: Remotes::default(),
            nodes: PrefixIndex::default(),
            clients: Clients::new(limits.queue),
            gates: Gates::default(),
            flush: None,
            publishers: Publishers::new(budgets),
            orders: Orders::default(),
            catching_up: CatchingUp::default(),
            refresh: Refresh::default(),
            snapshots: Snapshots::default(),
            slow_links: SlowLinks::default(),
            mesh,
            unknown_interest: UnknownInterest::default(),
            open_batches: Vec::new(),
            partitions: Partitions::default(),
            drops: HashMap::default(),
            stats: Stats::default(),
            outputs: VecDeque::new(),
        }
    }

    /// Sets the current time, before an input is handled.
    pub(super) fn at(&mut self, now: Time) -> &mut Self {
        self.now = now;
        self
    }

    pub(super) fn awake_time(&self) -> Awake {
        self.mesh.awake_time(self.now)
    }

    /// Whether this node was paused, as by a suspend, and publish/subscribe has not run its tick
    /// since.
    #[inline]
    pub(super) fn has_stood_still(&self) -> bool {
        (self.mesh.pause()).is_some_and(|it| it.resumed_at + TICK > self.next_tick)
    }

    /// The node to which this node sends a partition's messages. That is the owner, or the next
    /// usable node in the ring if the link to the owner has been down for long. If both nodes end
    /// up forwarding a message, the receivers skip the duplicate.
    pub(super) fn owner_of(&self, partition: PartitionId) -> Instance {
        let Some(partition) = partition.checked() else {
            return self.me;
        };
        let is_usable = |owner| owner == self.me || self.peers.is_usable(owner, &self.mesh);
        let mut owners = self.ring.owners(partition);
        let first = owners.next().unwrap_or(self.me);
        if is_usable(first) {
            return first;
        }
        owners.find(|owner| is_usable(*owner)).unwrap_or(first)
    }

    /// Queues the published messages at `ranges` of the read buffer `chunk` for a peer. Call
    /// [`Context::close_batches`] before processing another buffer.
    pub(super) fn send(
        &mut self,
        slot: Slot,
        addition: Addition<'_>,
        chunk: &Bytes,
        ranges: &[Range<usize>],
    ) {
        let header = addition.header;
        let bytes = header.length as usize;
        let is_stalled = self.peers.get_mut(slot).status().is_stalled;
        let may_exempt = is_stalled && bytes <= self.room_to_exempt(slot);
        let peer = self.peers.get_mut(slot);
        if !peer.is_member() {
            // Send nothing, because there is no session to the peer. The origin still stores these
            // messages, and resends them when the next session begins.
            return;
        }

        if peer.traffic.outgoing.may_be_idle() {
            self.outputs.push_back(Output::Link(peer.instance()));
        }
        self.stats.forwarded_messages += u64::from(header.messages);
        self.stats.forwarded_bytes += u64::from(header.length);
        if !self.open_batches.contains(&slot) {
            self.open_batches.push(slot);
        }
        peer.add(addition, chunk, ranges, may_exempt);
    }

    /// Makes the core ask all peers to ack the messages that they have received.
    pub(super) fn ask_for_acks(&mut self) {
        if !matches!(self.outputs.back(), Some(Output::Inner(Inner::AskForAcks))) {
            self.outputs.push_back(Output::Inner(Inner::AskForAcks));
        }
    }

    /// Gives the peers' outgoing batches their bytes from the read buffer `chunk`, which they have
    /// so far only noted as ranges. Call this before another buffer is processed.
    pub(super) fn close_batches(&mut self, chunk: &Bytes) {
        for slot in self.open_batches.drain(..) {
            let peer = self.peers.get_mut(slot);
            peer.traffic.outgoing.close_batch(chunk);
        }
    }

    /// How many more bytes of messages may be buffered for the stalled peer in `slot` without
    /// counting towards their publishers' budgets.
    fn room_to_exempt(&self, slot: Slot) -> usize {
        let budget = self.limits.node_budget;
        let exempt = |peer: &Remote| peer.traffic.exempt_bytes();
        let all: usize = self.peers.iter().map(exempt).sum();
        let own = self.peers.get(slot).map_or(0, exempt);
        let own = (budget / EXEMPT_SHARE).saturating_sub(own);
        own.min(budget.saturating_sub(all))
    }

    /// Stops counting the messages that wait for a stalled peer towards their publishers' budgets,
    /// so that the publishers can continue. Returns whether all these messages fit within the limit
    /// on exempt bytes.
    pub(super) fn exempt(&mut self, slot: Slot) -> bool {
        let room = self.room_to_exempt(slot);
        let mut resumed = Vec::new();
        let peer = self.peers.get_mut(slot);
        let has_room = peer.exempt(room, |flight| {
            flight.count_budget_ack(&mut self.publishers, &mut resumed)
        });
        self.wake(resumed);
        has_room
    }

    /// Puts a message on a system topic into a client's queue.
    pub(super) fn notify_client(&mut self, client: ClientId, segment: Segment) {
        self.clients.set_record(None);
        // For a named client, queue the message only if this node has the right to deliver to it.
        // If all its nodes did so, the client would get duplicates.
        let progress = self.clients.progress(client);
        if progress.is_none_or(|it| it.has_tenure()) {
            self.queue_notice(client, segment);
        }
    }

    /// Puts a message on a system topic into a client's queue, even if it is a named client to
    /// which another node delivers.
    pub(super) fn queue_notice(&mut self, client: ClientId, segment: Segment) {
        self.clients.set_record(None);
        let lane = LaneId::default();
        let held = self.clients.hold(segment, lane);
        let pushed = self
            .clients
            .push(client, &held, lane, &mut self.stats, self.now);
        match pushed {
            // A full queue can ask to pause the message's publisher (`Hold`). Ignore that, because
            // a system message has no publisher.
            QueueAction::Nothing | QueueAction::Hold => {}
            QueueAction::Wake => self.outputs.push_back(Output::Client(client)),
            QueueAction::Close => self.outputs.push_back(Output::CloseClient(client)),
        }
    }

    /// Replaces the list of this node's publishers that must wait because subscribers' queues are
    /// full at the node in `slot`.
    pub(super) fn hold_publishers(
        &mut self,
        slot: Slot,
        publishers: BTreeSet<ClientId>,
        is_full: bool,
    ) {
        let resumed = self.publishers.hold_for(slot, publishers, is_full);
        self.wake(resumed);
    }

    /// Resumes all publishers that are within their budgets again.
    pub(super) fn resume_publishers(&mut self) {
        let mut resumed = Vec::new();
        self.publishers.resume(&mut resumed);
        self.wake(resumed);
    }

    /// Tells the driver to read again from these publishers, which back-pressure had paused.
    pub(super) fn wake(&mut self, mut resumed: Vec<ClientId>) {
        resumed.sort_unstable();
        resumed.dedup();
        self.outputs.extend(resumed.into_iter().map(Output::Client));
    }

    /// Counts the published messages of a batch as dropped, because the peer that they were meant
    /// for will never ack them.
    pub(super) fn count_lost(&mut self, body: &[Bytes], tally: &Tally, reason: DropReason) {
        self.stats.unacked_messages -= tally.messages;
        self.stats.unacked_bytes -= tally.bytes;
        self.stats.drop(reason, tally.messages, tally.bytes);
        body.iter().for_each(|it| self.note_drop(it, reason));
    }

    /// Notes the current time and `reason` as the latest drop in the partition of each of these
    /// dropped messages.
    pub(super) fn note_drop(&mut self, messages: &[u8], reason: DropReason) {
        let mut last: Option<&[u8]> = None;
        let noted = for_each_message(messages, 0..messages.len(), self.limits.frames, |span| {
            let key = zmesh_partition::key(subject(span.topic(messages)));
            if last != Some(key) {
                last = Some(key);
                let partition = self.partitions.of_key(key);
                self.drops.insert(partition, (reason, self.now));
            }
        });
        invariant("messages are found whole before they are dropped", || {
            noted.is_ok()
        });
    }
}
