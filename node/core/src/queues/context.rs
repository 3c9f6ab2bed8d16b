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
use crate::wire::{PartitionId, PartitionSet, Trailing};

/// The state that all roles share. Each role gets it with every input.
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
    /// The partitions that this node has gained since the members last agreed on the ring. Their
    /// queues deliver nothing until the members agree, or until `arriving_until`.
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
    /// The last sequence number. Changes, deliveries and pieces of hand-offs share these numbers.
    seq: u64,
    /// The changes that the disk has yet to sync. `None` at a node without a disk.
    pub(super) journal: Option<Box<Journal>>,
    pub(super) abandoned: AbandonedJobs,
    pub(super) parked: Parked,
    pub(super) drops: Drops,
    /// At an edge: the queues that may have new tasks for the hub.
    pub(super) advanced: Option<BTreeSet<Bytes>>,
    /// At an edge: the queues whose tasks are not sent to the hub.
    pub(super) local: Option<Prefixes>,
    /// For each queue that has forgotten finished ids lately, the age of the youngest of these ids.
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
        // Cap a task's timeout, `time`, at its `time-limit`. The limit only starts with a worker's
        // first report of progress, and would otherwise not apply to a worker that sends none.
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
        self.arriving.extend(new.map(PartitionId::from));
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
    /// workers. The queue delivers nothing meanwhile.
    pub(super) fn is_arriving(&self, queue: &[u8]) -> bool {
        // A node with a disk also waits until it has a ring. Before that, it takes itself for the
        // owner of all queues that it has restored.
        let is_starting = self.journal.is_some() && self.mesh.ring().members().next().is_none();
        is_starting
            || self.mesh.is_catching_up()
            || self.is_new_owner(queue)
            || self.is_merging(queue)
    }

    /// Whether earlier tasks of a queue may still come: the queue [is arriving](Self::is_arriving),
    /// or a hand-off is incomplete. In the second case, the tasks that are here can be delivered.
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

    /// Whether this node has just become the owner of a queue, and holds its deliveries back until
    /// the members agree on the ring.
    pub(super) fn is_new_owner(&self, queue: &[u8]) -> bool {
        self.is_rebalancing() && self.arriving.contains(PartitionId::of_topic(queue))
    }

    /// Whether `owner` has lost a queue to a successor that may already be delivering the same
    /// tasks. A successor waits for a live former owner, but only for a limited time.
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

    /// Sends a message, unless the receiver has gone. Dropping the message is safe, because the
    /// receiver's successor gets the whole state.
    pub(super) fn send(&mut self, to: Instance, message: Message) {
        if self.mesh.is_live(to) {
            self.wake_link(to);
            self.outbox.push(to, message);
        }
    }

    /// Asks a stopping `node` to keep its copy of a queue on its disk, if the queue has no replica.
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

    /// Notifies a publisher's node that a group has no room for its messages. The notice has the
    /// form of an ack, but covers no task.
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

    /// Counts acked tasks that a queue drops. The first drop in a while also causes an output.
    pub(super) fn note_drop(&mut self, queue: &Bytes, why: DropReason, tasks: usize) {
        if tasks > 0 && self.drops.add(queue, why, tasks as u64, self.now) {
            let dropped = Output::TasksDropped(queue.clone(), why);
            self.outputs.push_back(dropped);
        }
    }

    /// Notifies an owner that its replica here includes a change, once the disk has the change,
    /// too.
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

    /// Parks tasks that have been handed off: they stay on the disk, although they are about to
    /// leave the store `from`.
    pub(super) fn park(&mut self, queue: &Bytes, from: (&Store, &Deduplication), tasks: &[TaskId]) {
        if !tasks.is_empty() {
            self.parked.add(queue, from, tasks, self.now);
            self.start_ticking();
        }
    }

    /// Runs the `merge` of a piece. Meanwhile, the journal skips the tasks and message ids in
    /// `stored`, because the disk has them already.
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

    /// Tells the journal of a change that is about to be applied to `copy`, and parks handed-off
    /// tasks if necessary.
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

    /// A copy of a queue is dropped with its finished ids, so the disk must rewrite the queue's
    /// ids.
    pub(super) fn note_dropped(&mut self, queue: &Bytes) {
        if let Some(journal) = &mut self.journal {
            journal.note_dropped(queue);
        }
    }

    /// A queue has forgotten finished ids of this age or more, and has not handed them to another
    /// node.
    pub(super) fn note_forgotten(&mut self, queue: &Bytes, age: Time) {
        let least = self.forgotten_age.entry(queue.clone()).or_insert(age);
        *least = age.min(*least);
        self.note_dropped(queue);
    }

    /// For each queue that has forgotten finished ids since the last call, the age of the youngest
    /// of these ids.
    pub(super) fn take_forgotten(&mut self) -> BTreeMap<Bytes, Time> {
        std::mem::take(&mut self.forgotten_age)
    }

    /// The last change that this node's disk has synced. Without a disk, all changes count as
    /// synced.
    pub(super) fn synced(&self) -> ChangeSeq {
        self.journal
            .as_ref()
            .map_or(ChangeSeq::MAX, |it| it.synced())
    }
}
