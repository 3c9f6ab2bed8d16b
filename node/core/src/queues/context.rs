//! State that the roles share: the other nodes, and the messages for them. It makes no decisions.

mod abandoned;
mod drops;
mod incoming;
mod line;
mod outbox;
mod steps;
mod windows;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_partition::Partition;

use self::abandoned::AbandonedJobs;
use self::drops::Drops;
use self::incoming::Incoming;
pub(super) use self::line::Line;
use self::outbox::Outbox;
pub(super) use self::outbox::{Acks, PeerQueue};
use self::steps::Steps;
use self::windows::Windows;
pub(super) use self::windows::{Permit, Route};
use super::copy::{Deduplication, QueueCopy, Store};
use super::disk::{Journal, Parked, Stored};
use super::sequences::ChangeSeq;
use super::timers::TICK;
use super::{DropReason, Limits};
use crate::mesh::{AGREEMENT_TIMEOUT, Awake, ClientId, Instance, Mesh, Ring, Time};
use crate::names::Prefixes;
use crate::output::Output;
use crate::settings::{RuleSet, Shares, WorkQueueRule};
use crate::wire::queues::{BACKLOG_PROTOCOL, Change, Message, TaskId};
use crate::wire::{PartitionSet, Trailing};

/// What each role gets with an input.
///
/// **Invariant:** sequence numbers never repeat, and the driver is woken for whatever is sent. With
/// a disk, a replica's acks wait in the journal until that is synced.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) me: Instance,
    pub(super) limits: Limits,
    /// The time of the current input.
    pub(super) now: Time,
    pub(super) mesh: Mesh,
    rules: RuleSet<WorkQueueRule>,
    pub(super) shares: Shares,
    /// The partitions that have come to this node since the members last agreed, and until when
    /// it waits for that.
    arriving: PartitionSet,
    arriving_until: Awake,
    /// The last queue that was looked up, and its owner.
    last_owner: Option<(Bytes, Instance)>,
    pub(super) incoming: Incoming,
    pub(super) windows: Windows,
    pub(super) steps: Steps,
    pub(super) outbox: Outbox,
    pub(super) outputs: VecDeque<Output>,
    /// When the queues are checked next.
    next_tick: Option<Time>,
    /// The last sequence number. Changes, given tasks and pieces of hand-offs share these numbers.
    seq: u64,
    /// Only a node with a disk has one.
    pub(super) journal: Option<Box<Journal>>,
    pub(super) abandoned: AbandonedJobs,
    pub(super) parked: Parked,
    pub(super) drops: Drops,
    /// At an edge: the queues that may have new tasks for the hub.
    pub(super) advanced: Option<BTreeSet<Bytes>>,
    /// At an edge: the queues whose tasks stay there.
    pub(super) local: Option<Prefixes>,
    /// The least age of the finished ids that were forgotten lately, by queue.
    forgotten_age: BTreeMap<Bytes, Time>,
}

impl Context {
    pub(super) fn new(me: Instance, limits: Limits) -> Self {
        Self {
            me,
            limits,
            now: Time::ZERO,
            mesh: Mesh::new(me),
            rules: RuleSet::new([], WorkQueueRule::named("")),
            shares: Shares::default(),
            arriving: PartitionSet::default(),
            arriving_until: Awake::default(),
            last_owner: None,
            incoming: Incoming::default(),
            windows: Windows::new(limits.window_bytes),
            steps: Steps::new(limits.step_tasks()),
            outbox: Outbox::default(),
            outputs: VecDeque::new(),
            next_tick: None,
            seq: 0,
            journal: None,
            abandoned: AbandonedJobs::default(),
            parked: Parked::default(),
            drops: Drops::default(),
            advanced: None,
            local: None,
            forgotten_age: BTreeMap::new(),
        }
    }

    pub(super) fn set_rules(&mut self, rules: &[WorkQueueRule]) {
        // This limits the jobs that report no progress.
        let limited = |rule: &WorkQueueRule| WorkQueueRule {
            time: rule.time.min(rule.jobs.time_limit.unwrap_or(Time::MAX)),
            ..rule.clone()
        };
        let named = rules.iter().map(|it| (&it.name[..], limited(it)));
        self.rules = RuleSet::new(named, WorkQueueRule::named(""));
    }

    pub(super) fn rule(&self, queue: &[u8]) -> &WorkQueueRule {
        self.rules.get(queue)
    }

    /// Replaces the mesh, and drops the messages for nodes that have gone. Returns the former ring,
    /// if that has changed.
    pub(super) fn set_mesh(&mut self, mesh: &Mesh) -> Option<Arc<Ring>> {
        self.outbox.keep_nodes(mesh);
        if let Some(journal) = &mut self.journal {
            journal.keep_nodes(mesh);
        }
        if !self.is_rebalancing() {
            self.arriving = PartitionSet::default();
        }
        let (former, ring) = (Arc::clone(self.mesh.ring()), mesh.ring());
        self.mesh = mesh.clone();
        self.incoming.expire(mesh, self.awake_time());
        if Arc::ptr_eq(&former, ring) {
            return None;
        }
        let is_mine = |ring: &Ring, it| ring.owner(it) == Some(self.me);
        let new = Partition::all().filter(|it| is_mine(ring, *it) && !is_mine(&former, *it));
        self.arriving.extend(new.map(Partition::get));
        (self.last_owner, self.arriving_until) = (None, self.awake_time() + AGREEMENT_TIMEOUT);
        Some(former)
    }

    pub(super) fn awake_time(&self) -> Awake {
        self.mesh.awake_time(self.now)
    }

    /// Whether the ring has changed, and this node waits for the members to agree.
    fn is_rebalancing(&self) -> bool {
        !self.mesh.is_agreed() && self.awake_time() < self.arriving_until
    }

    /// Whether other nodes may still send earlier tasks of a queue, its finished ids or its
    /// workers. Deliveries wait for that.
    pub(super) fn is_arriving(&self, queue: &[u8]) -> bool {
        // Without a ring, a node takes itself for the owner of all that it has restored.
        let is_starting = self.journal.is_some() && self.mesh.ring().members().next().is_none();
        is_starting
            || self.mesh.is_catching_up()
            || self.is_new_owner(queue)
            || self.is_merging(queue)
    }

    /// The same, or the rest of a copy is known to be on its way. The tasks that have arrived can
    /// be delivered meanwhile.
    pub(super) fn awaits_tasks(&self, queue: &[u8]) -> bool {
        self.is_arriving(queue) || self.incoming.precedes(queue)
    }

    /// Whether this node is merging one of its own copies into a queue.
    pub(super) fn is_merging(&self, queue: &[u8]) -> bool {
        self.incoming.is_from(queue, self.me)
    }

    /// Whether a node knows the messages of [`BACKLOG_PROTOCOL`].
    pub(super) fn knows_backlogs(&self, node: Instance) -> bool {
        self.mesh.is_live(node) && self.mesh.supports(node, BACKLOG_PROTOCOL)
    }

    /// Whether a queue has just come to this node, which has delivered nothing of it since.
    pub(super) fn is_new_owner(&self, queue: &[u8]) -> bool {
        self.is_rebalancing() && self.arriving.contains(Partition::of_topic(queue).get())
    }

    /// Whether the next owner of a queue may have delivered the tasks that arrive from this one. It
    /// waits for a live one, up to a limit.
    pub(super) fn is_succeeded(&mut self, owner: Instance, queue: &Bytes) -> bool {
        self.cached_owner_of(queue) != owner
            && (self.awake_time() >= self.arriving_until || !self.mesh.is_live(owner))
    }

    pub(super) fn owner_of(&self, queue: &[u8]) -> Instance {
        let owner = self.mesh.owner_of(Partition::of_topic(queue));
        owner.unwrap_or(self.me)
    }

    pub(super) fn replica_of(&self, queue: &[u8]) -> Option<Instance> {
        self.mesh.replica_of(Partition::of_topic(queue))
    }

    pub(super) fn owns(&self, queue: &[u8]) -> bool {
        self.owner_of(queue) == self.me
    }

    /// Like [`Context::owner_of`], but remembers the last result, because many tasks in a row are
    /// for one queue.
    pub(super) fn cached_owner_of(&mut self, queue: &Bytes) -> Instance {
        match &self.last_owner {
            Some((last, owner)) if last == queue => *owner,
            _ => {
                let owner = self.owner_of(queue);
                self.last_owner = Some((queue.clone(), owner));
                owner
            }
        }
    }

    /// Whether this is an edge that moves the tasks of a queue to its hub.
    pub(super) fn is_for_hub(&self, queue: &[u8]) -> bool {
        self.local.as_ref().is_some_and(|it| !it.covers(queue))
    }

    pub(super) fn note_advanced(&mut self, queue: &Bytes) {
        if self
            .advanced
            .as_mut()
            .is_some_and(|it| it.insert(queue.clone()))
        {
            self.outputs.push_back(Output::Client(ClientId::INTERNAL));
        }
    }

    pub(super) fn next_seq(&mut self) -> u64 {
        self.seq += 1;
        self.seq
    }

    pub(super) fn last_seq(&self) -> ChangeSeq {
        ChangeSeq(self.seq)
    }

    pub(super) fn next_tick(&self) -> Option<Time> {
        self.next_tick
    }

    pub(super) fn stop_ticking(&mut self) {
        self.next_tick = None;
    }

    /// Schedules the next check of the queues.
    pub(super) fn start_ticking(&mut self) {
        self.next_tick.get_or_insert(self.now + TICK);
    }

    /// Sends a message, unless its node has gone. In that case the next owner gets the whole state.
    pub(super) fn send(&mut self, to: Instance, message: Message) {
        if self.mesh.is_live(to) {
            self.wake_link(to);
            self.outbox.push(to, message);
        }
    }

    /// Makes a stopping node keep its copy of a queue on its disk, if there is no replica.
    pub(super) fn ask_to_park(&mut self, node: Instance, queue: &Bytes) {
        if self.mesh.must_park(node) && self.replica_of(queue).is_none() {
            self.send(node, Message::Park);
        }
    }

    /// Notifies the driver that messages wait for a link, unless some already do.
    pub(super) fn wake_link(&mut self, to: Instance) {
        if to != self.me && !self.outbox.is_sending(to) {
            self.outputs.push_back(Output::Link(to));
        }
    }

    /// Notifies a pusher's node that its tasks up to this number are committed.
    pub(super) fn ack_committed(&mut self, to: Instance, queue: Bytes, number: u64) {
        if self.mesh.is_live(to) {
            self.outbox.ack_committed(PeerQueue::new(to, queue), number);
            self.wake_link(to);
        }
    }

    /// Notifies a publisher's node that a group has no room for its messages. This acks nothing.
    pub(super) fn report_full(&mut self, to: Instance, queue: &Bytes) {
        let (queue, number, full) = (queue.clone(), 0, Trailing(vec![true]));
        self.send(
            to,
            Message::Committed {
                queue,
                number,
                full,
            },
        );
    }

    /// A queue drops these acked tasks.
    pub(super) fn note_drop(&mut self, queue: &Bytes, why: DropReason, tasks: usize) {
        if tasks > 0 && self.drops.add(queue, why, tasks as u64, self.now) {
            let dropped = Output::TasksDropped(queue.clone(), why);
            self.outputs.push_back(dropped);
        }
    }

    /// Notifies an owner that its replica here includes a change, once the disk has that, too.
    pub(super) fn ack_replicated(&mut self, key: PeerQueue, seq: ChangeSeq) {
        match &mut self.journal {
            Some(journal) => journal.defer_ack(key, seq),
            None => {
                self.wake_link(key.node);
                self.outbox.ack_replicated(key, seq);
            }
        }
    }

    /// The disk has synced a batch. Sends the acks that have waited for it, and returns its queues.
    pub(super) fn handle_synced(&mut self) -> impl Iterator<Item = Bytes> + use<> {
        let (acks, queues) = self.journal_mut().handle_synced();
        for (key, seq) in acks {
            self.wake_link(key.node);
            self.outbox.ack_replicated(key, seq);
        }
        queues
    }

    pub(super) fn journal_mut(&mut self) -> &mut Journal {
        let journal = self.journal.as_mut();
        journal.expect("only a node with a disk stores anything")
    }

    /// Keeps tasks on the disk that are about to leave a store, because other nodes have them.
    pub(super) fn park(&mut self, queue: &Bytes, from: (&Store, &Deduplication), tasks: &[TaskId]) {
        if !tasks.is_empty() {
            self.parked.add(queue, from, tasks, self.now);
            self.start_ticking();
        }
    }

    /// Merges a piece, of which the disk has these tasks and message ids already.
    pub(super) fn with_stored<T>(
        &mut self,
        stored: Stored,
        merge: impl FnOnce(&mut Self) -> T,
    ) -> T {
        if let Some(journal) = &mut self.journal {
            journal.set_stored(stored);
        }
        let result = merge(self);
        if let Some(journal) = &mut self.journal {
            journal.set_stored(Stored::default());
        }
        result
    }

    /// A change is about to be applied to a copy of an owner's queue.
    pub(super) fn note_change(
        &mut self,
        owner: Instance,
        queue: &Bytes,
        change: &Change,
        copy: &QueueCopy,
    ) {
        if let Change::HandedOff(tasks) = change
            && self.parked.is_needed(&self.mesh)
        {
            self.park(queue, (&copy.store, &copy.deduplication), tasks);
        }
        if let Some(journal) = &mut self.journal {
            journal.note(queue, change, &copy.store, self.now);
            if let Change::Gone(tasks) = change {
                journal.note_gone(owner, queue, copy, tasks);
            }
        }
    }

    /// A copy of a queue is dropped with its finished ids.
    pub(super) fn note_dropped(&mut self, queue: &Bytes) {
        if let Some(journal) = &mut self.journal {
            journal.note_dropped(queue);
        }
    }

    /// A queue has forgotten finished ids of this age or more, which no other node has taken over.
    pub(super) fn note_forgotten(&mut self, queue: &Bytes, age: Time) {
        let least = self.forgotten_age.entry(queue.clone()).or_insert(age);
        *least = age.min(*least);
        self.note_dropped(queue);
    }

    /// The least age of the finished ids that were forgotten since the last call.
    pub(super) fn take_forgotten(&mut self) -> BTreeMap<Bytes, Time> {
        std::mem::take(&mut self.forgotten_age)
    }

    /// The last sequence number whose change is on this node's disk, or needs none.
    pub(super) fn synced(&self) -> ChangeSeq {
        self.journal
            .as_ref()
            .map_or(ChangeSeq::MAX, |it| it.synced())
    }
}
