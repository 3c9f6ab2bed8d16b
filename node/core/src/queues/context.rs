//! State that the roles share: the other nodes, and the messages for them. It makes no decisions.

mod abandoned;
mod drops;
mod outbox;
mod rings;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_partition::Partition;

use self::abandoned::AbandonedJobs;
use self::drops::Drops;
pub(super) use self::outbox::Acks;
use self::outbox::Outbox;
use self::rings::FormerRings;
pub(super) use self::rings::{HANDOFF_TIMEOUT, REGISTRATION_TIMEOUT};
use super::copy::{Deduplication, QueueCopy, Store};
use super::disk::{Journal, Parked};
use super::{DropReason, Limits};
use crate::mesh::{ClientId, Instance, Mesh, Pause, Time};
use crate::names::Prefixes;
use crate::output::Output;
use crate::settings::{RuleSet, Shares, WorkQueueRule};
use crate::wire::Trailing;
use crate::wire::queues::{Change, Message, TaskId};

/// How often the queues are checked.
const TICK: Time = Time::from_millis(100);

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
    pub(super) former_rings: FormerRings,
    /// No queue delivers a task before this time.
    held_until: Time,
    /// The pause that has caused this was so long that other nodes have taken over.
    was_pause_long: bool,
    /// The last queue that was looked up, and its owner.
    last_owner: Option<(Bytes, Instance)>,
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
            former_rings: FormerRings::default(),
            held_until: Time::ZERO,
            was_pause_long: false,
            last_owner: None,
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

    /// Replaces the mesh, and drops the messages for nodes that have gone. Returns whether the ring
    /// has changed.
    pub(super) fn set_mesh(&mut self, mesh: &Mesh) -> bool {
        self.outbox.keep_nodes(mesh);
        if let Some(journal) = &mut self.journal {
            journal.keep_nodes(mesh);
        }
        let (former, now) = (Arc::clone(self.mesh.ring()), self.now);
        self.mesh = mesh.clone();
        if Arc::ptr_eq(&former, mesh.ring()) {
            return false;
        }
        self.last_owner = None;
        self.former_rings.push(former, now);
        true
    }

    /// Other owners may have finished tasks or taken ids during a pause, so deliveries wait for
    /// their copies. A series of short pauses, which nobody notices, must not stop them for ever.
    pub(super) fn handle_pause(&mut self, pause: Pause) {
        let is_first = self.held_until + pause.length <= pause.resumed_at;
        let is_long = pause.length >= HANDOFF_TIMEOUT;
        if (is_first || is_long) && self.mesh.current().next().is_some() {
            self.held_until = self.now + self.mesh.doubt_after_pause(self.now);
            self.was_pause_long = is_long;
        } else if self.was_pause_long && !is_first {
            // No copy arrives while this node does not run.
            self.held_until += pause.length;
        }
    }

    pub(super) fn is_held(&self) -> bool {
        self.now < self.held_until
    }

    pub(super) fn is_held_after_long_pause(&self) -> bool {
        self.was_pause_long && self.is_held()
    }

    /// Whether tasks from a node may have gone to others, too, while they waited during a pause or
    /// a cut.
    pub(super) fn is_in_doubt(&self, from: Instance) -> bool {
        let (mesh, now) = (&self.mesh, self.now);
        from != self.me && (mesh.is_in_doubt(from, now) || mesh.is_delayed(from, now))
    }

    /// Whether the next owner of a queue may have delivered the tasks that arrive from this one. It
    /// gets the uncommitted ones from their pushers' nodes, too.
    pub(super) fn is_succeeded(&mut self, owner: Instance, queue: &Bytes) -> bool {
        self.cached_owner_of(queue) != owner
            && !self.former_rings.has_just_owned(owner, queue, self.now)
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

    pub(super) fn last_seq(&self) -> u64 {
        self.seq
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
            self.outbox.ack_committed((to, queue), number);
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
    pub(super) fn ack_replicated(&mut self, key: (Instance, Bytes), seq: u64) {
        match &mut self.journal {
            Some(journal) => journal.defer_ack(key, seq),
            None => {
                self.wake_link(key.0);
                self.outbox.ack_replicated(key, seq);
            }
        }
    }

    /// The disk has synced a batch. Sends the acks that have waited for it, and returns its queues.
    pub(super) fn handle_synced(&mut self) -> impl Iterator<Item = Bytes> + use<> {
        let (acks, queues) = self.journal_mut().handle_synced();
        for (key, seq) in acks {
            self.wake_link(key.0);
            self.outbox.ack_replicated(key, seq);
        }
        queues
    }

    pub(super) fn journal_mut(&mut self) -> &mut Journal {
        let journal = self.journal.as_mut();
        journal.expect("only a node with a disk stores anything")
    }

    /// Some tasks are about to leave a store, because other nodes have them.
    pub(super) fn park(&mut self, queue: &Bytes, from: (&Store, &Deduplication), tasks: &[TaskId]) {
        if !tasks.is_empty() && self.parked.is_needed(&self.mesh) {
            self.parked.add(queue, from, tasks, self.now);
            self.start_ticking();
        }
    }

    /// A change is about to be applied to a copy of an owner's queue.
    pub(super) fn note_change(
        &mut self,
        owner: Instance,
        queue: &Bytes,
        change: &Change,
        copy: &QueueCopy,
    ) {
        if let Change::HandedOff(tasks) = change {
            self.park(queue, (&copy.store, &copy.deduplication), tasks);
        }
        if let Some(journal) = &mut self.journal {
            journal.note(queue, change, &copy.store, self.now);
            if let Change::Gone(tasks) = change {
                journal.note_gone(owner, queue, copy, tasks);
            }
        }
    }

    /// A whole store is dropped, or merged into another one.
    pub(super) fn note_dropped(&mut self, queue: &Bytes, store: &Store) {
        if let Some(journal) = &mut self.journal {
            journal.note_dropped(queue, store);
        }
    }

    /// A queue has forgotten finished ids of this age or more, which no other node has taken over.
    pub(super) fn note_forgotten(&mut self, queue: &Bytes, age: Time) {
        let least = self.forgotten_age.entry(queue.clone()).or_insert(age);
        *least = age.min(*least);
        self.note_dropped(queue, &Store::default());
    }

    /// The least age of the finished ids that were forgotten since the last call.
    pub(super) fn take_forgotten(&mut self) -> BTreeMap<Bytes, Time> {
        std::mem::take(&mut self.forgotten_age)
    }

    /// The last sequence number whose change is on this node's disk, or needs none.
    pub(super) fn synced(&self) -> u64 {
        self.journal.as_ref().map_or(u64::MAX, |it| it.synced())
    }
}
