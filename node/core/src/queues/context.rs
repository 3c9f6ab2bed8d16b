//! The state that the roles of work queues (pusher, owner, replica and worker) share, such as the
//! view of the mesh and the outgoing messages. This module makes no decisions.

mod abandoned;
mod drops;
mod incoming;
mod line;
mod notices;
mod outbox;
mod steps;
mod stranded;
mod windows;
mod witnessed;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_partition::Partition;

use self::abandoned::AbandonedJobs;
use self::drops::Drops;
use self::incoming::Incoming;
pub(super) use self::line::Line;
use self::notices::Notices;
use self::outbox::Outbox;
pub(super) use self::outbox::{Acks, PeerQueue};
use self::steps::Steps;
use self::stranded::Stranded;
use self::windows::Windows;
pub(super) use self::windows::{Permit, Route};
pub(super) use self::witnessed::Witnessed;
use super::copy::{Deduplication, QueueCopy, Store};
use super::disk::{Journal, Parked, Stored};
use super::sequences::ChangeSeq;
use super::timers::TICK;
use super::{DropReason, Limits};
use crate::decisions::Decisions;
use crate::memory::Budgets;
use crate::mesh::{AGREEMENT_TIMEOUT, Awake, ClientId, Instance, Mesh, Ring, Time};
use crate::names::{MESSAGES_OUTBOX, Prefixes, VALUES_OUTBOX};
use crate::output::Output;
use crate::settings::{RuleSet, Shares, WorkQueueRule};
use crate::wire::queues::{Change, Message, TaskId, Verdict};
use crate::wire::{PartitionId, PartitionSet, Trailing};

/// The state that the roles of work queues (pusher, owner, replica and worker) share. Each role
/// gets it with every input.
///
/// **Invariant:** `next_seq` never returns a number twice, and the driver is woken for every
/// message that is queued for a peer. At a node with a disk, a replica acks a change only after the
/// disk has synced it.
#[derive(Debug)]
pub(crate) struct Context {
    pub(super) me: Instance,
    pub(super) limits: Limits,
    pub(super) budgets: Budgets,
    /// The time of the current input.
    pub(super) now: Time,
    pub(super) mesh: Mesh,
    rules: RuleSet<WorkQueueRule>,
    pub(super) shares: Shares,
    /// The partitions that this node has become the owner of since all nodes last agreed on the
    /// ring. Their queues deliver no tasks until the nodes agree again, or at the latest until
    /// `arriving_until`.
    arriving: PartitionSet,
    arriving_until: Awake,
    /// The cache of `cached_owner_of`: the name of the queue that was looked up last, and its
    /// owner.
    last_owner: Option<(Bytes, Instance)>,
    pub(super) incoming: Incoming,
    pub(super) windows: Windows,
    pub(super) steps: Steps,
    /// The queues with ready messages for a group's only consumer. They are delivered at the end of
    /// the input, in one order with the group's other queues.
    pub(super) interleaved: BTreeSet<Bytes>,
    pub(super) outbox: Outbox,
    pub(super) stranded: Stranded,
    pub(super) outputs: VecDeque<Output>,
    pub(super) decisions: Decisions,
    /// The time of the next tick, which checks the timers of all work queues. `None` while nothing
    /// needs checking.
    next_tick: Option<Time>,
    /// The last number that `next_seq` has returned. This one counter numbers the changes to
    /// queues, the deliveries of tasks, and the pieces of hand-offs.
    seq: u64,
    /// The changes to queues that are not synced to the disk yet. `None` at a node without a disk.
    pub(super) journal: Option<Box<Journal>>,
    pub(super) abandoned: AbandonedJobs,
    pub(super) parked: Parked,
    pub(super) notices: Notices,
    pub(super) witnessed: Witnessed,
    pub(super) drops: Drops,
    /// At an edge: the queues that may have new tasks for the hub.
    pub(super) advanced: Option<BTreeSet<Bytes>>,
    /// At an edge: the name prefixes of the queues whose tasks stay at the edge, instead of going
    /// to the hub. `None` at other nodes.
    pub(super) local: Option<Prefixes>,
    /// The queues that have forgotten ids of finished tasks since the last `take_forgotten`, each
    /// with the age of the newest id that it has forgotten.
    forgotten_age: BTreeMap<Bytes, Time>,
}

impl Context {
    pub(super) fn new(me: Instance, limits: Limits) -> Self {
        Self {
            me,
            limits,
            budgets: Budgets::default(),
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
            interleaved: BTreeSet::new(),
            outbox: Outbox::default(),
            stranded: Stranded::default(),
            outputs: VecDeque::new(),
            decisions: Decisions::default(),
            next_tick: None,
            seq: 0,
            journal: None,
            abandoned: AbandonedJobs::default(),
            parked: Parked::default(),
            notices: Notices::default(),
            witnessed: Witnessed::default(),
            drops: Drops::default(),
            advanced: None,
            local: None,
            forgotten_age: BTreeMap::new(),
        }
    }

    pub(super) fn set_rules(&mut self, rules: &[WorkQueueRule]) {
        // Cap `time`, for which a worker may be silent about a task, at `time-limit`, the task's
        // longest total run time. `time-limit` is enforced only after a worker's first report of
        // progress, so a worker that never reports could otherwise exceed it.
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

    /// The queue's `max-age`, at which its waiting tasks are dropped. `None` if it is not set, or
    /// if the queue is an edge's outbox for last values or published messages.
    pub(super) fn max_age(&self, queue: &[u8]) -> Option<Time> {
        let max = self.rule(queue).jobs.max_age;
        let is_outbox = [VALUES_OUTBOX, MESSAGES_OUTBOX].contains(&queue);
        if is_outbox { None } else { max }
    }

    /// Updates this node's view of the mesh, and drops the unsent messages for nodes that have
    /// gone. If the ring has changed, returns the former ring.
    pub(super) fn set_mesh(&mut self, mesh: &Mesh) -> Option<Arc<Ring>> {
        self.outbox.keep_nodes(mesh);
        if let Some(journal) = &mut self.journal {
            journal.keep_nodes(mesh);
        }
        if !self.is_rebalancing() {
            self.arriving = PartitionSet::default();
        }

        let former = Arc::clone(self.mesh.ring());
        let ring = mesh.ring();
        self.mesh = mesh.clone();
        self.expire_incoming();
        self.review_notices();
        if Arc::ptr_eq(&former, ring) {
            return None;
        }

        let owns = |ring: &Ring, partition| ring.owner(partition) == Some(self.me);
        let new = Partition::all().filter(|it| owns(ring, *it) && !owns(&former, *it));
        self.arriving.extend(new.map(PartitionId::from));
        self.last_owner = None;
        self.arriving_until = self.awake_time() + AGREEMENT_TIMEOUT;
        Some(former)
    }

    /// Stops waiting for hand-offs that have fallen silent, or asks for their finished ids.
    pub(super) fn expire_incoming(&mut self) {
        for (queue, from) in self.incoming.expire(&self.mesh, self.awake_time()) {
            self.send(from, Message::AskPieces { queue });
        }
    }

    pub(super) fn awake_time(&self) -> Awake {
        self.mesh.awake_time(self.now)
    }

    /// Whether the ring has changed, and this node still waits for all peers to confirm that they
    /// have the same ring and have handed off their copies. The wait ends after
    /// [`AGREEMENT_TIMEOUT`].
    fn is_rebalancing(&self) -> bool {
        !self.mesh.is_agreed() && self.awake_time() < self.arriving_until
    }

    /// Whether a queue must not deliver tasks yet, because its state here may be incomplete. Older
    /// tasks, ids of finished tasks or registrations of workers may still arrive, for example after
    /// a change of owner.
    pub(super) fn is_arriving(&self, queue: &[u8]) -> bool {
        // Hold deliveries back at a starting node with a disk until it knows the ring. Without a
        // ring, the node would take itself for the owner of every queue that it has loaded from its
        // disk.
        let is_starting = self.journal.is_some() && self.mesh.ring().members().next().is_none();
        is_starting
            || self.mesh.is_catching_up()
            || self.mesh.awaits_news()
            || self.is_new_owner(queue)
            || self.is_merging(queue)
    }

    /// Whether older tasks of a queue may still reach this node. That is so while
    /// [`Self::is_arriving`] holds the queue's deliveries back. It is also so while a hand-off to
    /// this node is incomplete, although the tasks that have arrived can then be delivered.
    pub(super) fn awaits_tasks(&self, queue: &[u8]) -> bool {
        self.is_arriving(queue) || self.incoming.precedes(queue)
    }

    /// Whether this node is still merging another local copy of a queue, such as a promoted
    /// replica, into the copy that it has as the owner.
    pub(super) fn is_merging(&self, queue: &[u8]) -> bool {
        self.incoming.is_from(queue, self.me)
    }

    /// Whether this node has just become the owner of a queue, and delivers none of the queue's
    /// tasks until all nodes agree on the ring.
    pub(super) fn is_new_owner(&self, queue: &[u8]) -> bool {
        self.is_rebalancing() && self.arriving.contains(PartitionId::of_topic(queue))
    }

    /// Whether `owner` no longer owns a queue, and the new owner may already be delivering the
    /// queue's tasks. The new owner starts to deliver when `owner` is dead, or when its limited
    /// wait for the hand-off is over.
    pub(super) fn is_superseded(&mut self, owner: Instance, queue: &Bytes) -> bool {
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

    /// Whether this node belongs to an edge, and the tasks of `queue` are forwarded to the edge's
    /// hub. For a group, its topics decide.
    pub(super) fn is_for_hub(&self, queue: &[u8]) -> bool {
        let name = match crate::names::groups::parts(queue) {
            Some((group, topics)) if !group.is_empty() => topics,
            _ => queue,
        };
        self.local.as_ref().is_some_and(|it| !it.covers(name))
    }

    pub(super) fn note_advanced(&mut self, queue: &Bytes) {
        let Some(advanced) = &mut self.advanced else {
            return;
        };

        let is_new = advanced.insert(queue.clone());
        if is_new {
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

    /// Schedules the next tick, which checks the timers of all work queues, unless one is scheduled
    /// already.
    pub(super) fn start_ticking(&mut self) {
        self.next_tick.get_or_insert(self.now + TICK);
    }

    /// Queues a message for the node `to`, unless that node has gone. The node that takes over its
    /// queues is then sent the whole current state, and the failures that workers have reported.
    pub(super) fn send(&mut self, to: Instance, message: Message) {
        if self.mesh.is_live(to) {
            self.wake_link(to);
            self.outbox.push(to, message);
        } else {
            self.stranded.keep_if_failure(&message);
        }
    }

    /// Asks a stopping `node` to leave the copies that it hands off on its disk, if `queue` has no
    /// replica. Without that, this node would have the queue's only copy.
    pub(super) fn ask_to_park(&mut self, node: Instance, queue: &Bytes) {
        if self.mesh.must_park(node) && self.replica_of(queue).is_none() {
            self.send(node, Message::Park);
        }
    }

    /// Tells the driver that there are messages to send to the node `to`. Does nothing if earlier
    /// messages still wait for that node, because the driver then knows already.
    pub(super) fn wake_link(&mut self, to: Instance) {
        if to != self.me && !self.outbox.is_sending(to) {
            self.outputs.push_back(Output::Link(to));
        }
    }

    /// Tells the node `to` that the tasks which it has pushed to `queue` are committed, up to the
    /// one that it has numbered `number`.
    pub(super) fn ack_committed(&mut self, to: Instance, queue: Bytes, number: u64) {
        if self.mesh.is_live(to) {
            self.outbox.ack_committed(PeerQueue::new(to, queue), number);
            self.wake_link(to);
        }
    }

    /// Tells a publisher's node that the work queue of a group is full. The notice is a `Committed`
    /// message with the flag `full` and the task number 0, so it acks no task.
    pub(super) fn report_full(&mut self, to: Instance, queue: &Bytes) {
        let queue = queue.clone();
        let number = 0;
        let full = Trailing(vec![true]);
        self.send(
            to,
            Message::Committed {
                queue,
                number,
                full,
            },
        );
    }

    /// Counts tasks that are dropped without an error for their sender. The first such drop in a
    /// while is also reported as [`Output::TasksDropped`].
    pub(super) fn note_drop(&mut self, queue: &Bytes, why: DropReason, tasks: usize) {
        if tasks == 0 {
            return;
        }

        let is_first_drop = self.drops.add(queue, why, tasks as u64, self.now);
        if is_first_drop {
            let dropped = Output::TasksDropped(queue.clone(), why);
            self.outputs.push_back(dropped);
        }
    }

    /// Acks to a queue's owner that the replica at this node has applied the changes up to `seq`.
    /// At a node with a disk, the ack waits until these changes are synced.
    pub(super) fn ack_replicated(&mut self, key: PeerQueue, seq: ChangeSeq) {
        match &mut self.journal {
            Some(journal) => journal.defer_ack(key, seq),
            None => {
                self.wake_link(key.node);
                self.outbox.ack_replicated(key, seq);
            }
        }
    }

    /// Handles the disk's sync of a batch: sends the acks to owners that this node's replicas have
    /// held back for it. Returns the names of the queues with changes in that batch.
    pub(super) fn handle_synced(&mut self) -> impl Iterator<Item = Bytes> + use<> {
        for asker in self.journal_mut().take_synced_answers() {
            asker.answer(self, Verdict::Unknown);
        }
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

    /// Parks tasks that this node has handed off to another node. They then stay on this node's
    /// disk, although they are about to be removed from `store`, the queue's copy in memory.
    pub(super) fn park(
        &mut self,
        queue: &Bytes,
        store: &Store,
        ids: &Deduplication,
        tasks: &[TaskId],
    ) {
        if !tasks.is_empty() {
            self.parked.add(queue, store, ids, tasks, self.now);
            self.start_ticking();
        }
    }

    /// Runs `merge`, which merges a received piece of a queue's copy. The tasks and idempotency
    /// keys in `stored` are on the disk already, so the merge does not schedule them for writing
    /// again.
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

    /// Schedules a change of a queue for writing to the disk. Call this before the change is
    /// applied to `copy`. If the change removes handed-off tasks while the mesh needs parking,
    /// these tasks are parked, and so stay on the disk.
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
            self.park(queue, &copy.store, &copy.deduplication, tasks);
        }
        if let Some(journal) = &mut self.journal {
            journal.note_change(queue, change, &copy.store, self.now);
            if let Change::Gone(tasks) = change {
                journal.note_gone(owner, queue, copy, tasks);
            }
        }
    }

    /// Schedules a rewrite of a queue's finished task ids on the disk, because this node has
    /// dropped some of these ids from memory, for example with a copy of the queue.
    pub(super) fn note_dropped(&mut self, queue: &Bytes) {
        if let Some(journal) = &mut self.journal {
            journal.note_dropped(queue);
        }
    }

    /// Notes that a queue has forgotten ids of finished tasks without handing them to another node.
    /// `age` is the age of the newest of these ids. Also schedules a rewrite of the queue's
    /// finished ids on the disk.
    pub(super) fn note_forgotten(&mut self, queue: &Bytes, age: Time) {
        let newest_age = self.forgotten_age.entry(queue.clone()).or_insert(age);
        *newest_age = age.min(*newest_age);
        self.note_dropped(queue);
    }

    /// The queues that have forgotten ids of finished tasks since the last call, each with the age
    /// of the newest id that it has forgotten.
    pub(super) fn take_forgotten(&mut self) -> BTreeMap<Bytes, Time> {
        std::mem::take(&mut self.forgotten_age)
    }

    /// The sequence number of the last change to a queue that this node's disk has synced. Without
    /// a disk, it is the maximum, so that all changes count as synced.
    pub(super) fn synced(&self) -> ChangeSeq {
        self.journal
            .as_ref()
            .map_or(ChangeSeq::MAX, |it| it.synced())
    }
}
