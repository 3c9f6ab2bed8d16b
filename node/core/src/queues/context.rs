//! State that the roles share: the other nodes, and the messages for them. It makes no decisions.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zmesh_partition::Partition;

use super::copy::QueueCopy;
use super::copy::store::Store;
use super::disk::journal::Journal;
use super::disk::parked::Parked;
use super::{Limits, older};
use crate::mesh::{Instance, Mesh, Ring, Time};
use crate::output::Output;
use crate::settings::{RuleSet, Shares, WorkQueueRule};
use crate::wire::queues::{Change, Message, TaskId};

/// How often the queues are checked.
const TICK: Time = Time::from_millis(100);

/// How long a new owner waits for the tasks of the former one, so that tasks keep their order.
pub(super) const HANDOFF_TIMEOUT: Time = Time::from_secs(2);

/// How many former rings are remembered.
const MAX_FORMER_RINGS: usize = 8;

/// This many waiting messages show that a link is overloaded or down.
const LONG_BACKLOG: usize = 1000;

/// The highest number to ack, by node and queue.
pub(super) type Acks = BTreeMap<(Instance, Bytes), u64>;

#[derive(Debug)]
pub(super) struct Context {
    pub(super) me: Instance,
    pub(super) limits: Limits,
    /// The time of the current input.
    pub(super) now: Time,
    pub(super) mesh: Mesh,
    rules: RuleSet<WorkQueueRule>,
    pub(super) shares: Shares,
    /// The rings before this one, and when each was replaced.
    former_rings: VecDeque<(Arc<Ring>, Time)>,
    /// The last queue that was looked up, and its owner.
    last_owner: Option<(Bytes, Instance)>,
    /// Messages for each node, including those of this node to itself.
    messages: BTreeMap<Instance, VecDeque<Message>>,
    /// Acks for owners: changes that this node has replicated.
    pub(super) replicated: Acks,
    /// Acks for pushers' nodes: tasks that this node has committed.
    committed: Acks,
    pub(super) outputs: VecDeque<Output>,
    /// When the queues are checked next.
    pub(super) next_tick: Option<Time>,
    /// The last sequence number. Changes, given tasks and pieces of hand-offs share these numbers.
    pub(super) seq: u64,
    /// Given tasks that may not have reached their worker's node yet.
    pub(super) in_transit: HashSet<TaskId>,
    /// Only a node with a disk has one.
    pub(super) journal: Option<Box<Journal>>,
    pub(super) parked: Parked,
    /// The least age of the finished ids that were forgotten lately.
    pub(super) forgotten_age: Option<Time>,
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
            former_rings: VecDeque::new(),
            last_owner: None,
            messages: BTreeMap::new(),
            replicated: Acks::new(),
            committed: Acks::new(),
            outputs: VecDeque::new(),
            next_tick: None,
            seq: 0,
            in_transit: HashSet::new(),
            journal: None,
            parked: Parked::default(),
            forgotten_age: None,
        }
    }

    pub(super) fn set_rules(&mut self, rules: &[WorkQueueRule]) {
        let named = rules.iter().map(|it| (&it.name[..], it.clone()));
        self.rules = RuleSet::new(named, WorkQueueRule::named(""));
    }

    pub(super) fn rule(&self, queue: &[u8]) -> &WorkQueueRule {
        self.rules.get(queue)
    }

    /// Replaces the mesh, and drops the messages for nodes that have gone. Returns whether the ring
    /// has changed.
    pub(super) fn set_mesh(&mut self, mesh: &Mesh) -> bool {
        let live = mesh.live();
        self.messages.retain(|node, _| mesh.is_live(*node));
        self.replicated.retain(|(node, _), _| live.contains(node));
        self.committed.retain(|(node, _), _| mesh.is_live(*node));
        if let Some(journal) = &mut self.journal {
            for unsynced in [&mut journal.next, &mut journal.writing] {
                unsynced.acks.retain(|(node, _), _| live.contains(node));
            }
        }
        let (former, now) = (Arc::clone(self.mesh.ring()), self.now);
        self.mesh = mesh.clone();
        if Arc::ptr_eq(&former, mesh.ring()) {
            return false;
        }
        self.last_owner = None;
        self.former_rings
            .retain(|(_, until)| now < *until + HANDOFF_TIMEOUT);
        if self.former_rings.len() >= MAX_FORMER_RINGS {
            self.former_rings.pop_front();
        }
        self.former_rings.push_back((former, now));
        true
    }

    /// Whether the ring has changed so recently that former owners may still hand off queues, or
    /// not know yet which tasks are done.
    pub(super) fn has_ring_changed_lately(&self) -> bool {
        let last = self.former_rings.back();
        self.now < last.map_or(Time::ZERO, |(_, until)| *until) + 2 * HANDOFF_TIMEOUT
    }

    /// Whether tasks from a node may have gone to others, too, while they waited during a pause or
    /// a cut.
    pub(super) fn is_in_doubt(&self, from: Instance) -> bool {
        let (mesh, now) = (&self.mesh, self.now);
        from != self.me && (mesh.is_in_doubt(from, now) || mesh.is_delayed(from, now))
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

    /// The owner of a queue in the ring before this one.
    pub(super) fn former_owner_of(&self, queue: &[u8]) -> Option<Instance> {
        self.former_rings
            .back()
            .and_then(|(ring, _)| first_owner(ring, queue))
    }

    /// The last owner other than this node, if known, and until when. `None` if this node has owned
    /// the queue for long. It need not be in the last ring, since several nodes may join in a row.
    pub(super) fn last_other_owner_of(&self, queue: &[u8]) -> Option<(Option<Instance>, Time)> {
        let mut changes = self.former_rings.iter().rev();
        changes.find_map(|(ring, until)| match first_owner(ring, queue) {
            Some(owner) if owner == self.me => None,
            owner => Some((owner, *until)),
        })
    }

    pub(super) fn next_seq(&mut self) -> u64 {
        self.seq += 1;
        self.seq
    }

    /// Schedules the next check of the queues.
    pub(super) fn start_ticking(&mut self) {
        self.next_tick.get_or_insert(self.now + TICK);
    }

    /// Sends a message, unless its node has gone. In that case the next owner gets the whole state.
    pub(super) fn send(&mut self, to: Instance, message: Message) {
        if self.mesh.is_live(to) {
            self.wake_link(to);
            let waiting = self.messages.entry(to).or_default();
            if self.mesh.knows_jobs(to) {
                return waiting.push_back(message);
            }
            for message in older::without_jobs(message) {
                match self.mesh.merges(to) {
                    true => waiting.push_back(message),
                    false => waiting.extend(older::downgrade(message)),
                }
            }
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
        if to != self.me && !self.is_sending(to) {
            self.outputs.push_back(Output::Link(to));
        }
    }

    /// Notifies a pusher's node that its tasks up to this number are committed.
    pub(super) fn ack_committed(&mut self, to: Instance, queue: Bytes, number: u64) {
        if self.mesh.is_live(to) {
            let last = self.committed.entry((to, queue)).or_default();
            *last = number.max(*last);
            self.wake_link(to);
        }
    }

    /// Notifies an owner that its replica here includes a change, once the disk has that, too.
    pub(super) fn ack_replicated(&mut self, key: (Instance, Bytes), seq: u64) {
        match &mut self.journal {
            Some(journal) => drop(journal.next.acks.insert(key, seq)),
            None => {
                self.wake_link(key.0);
                self.replicated.insert(key, seq);
            }
        }
    }

    /// A change is about to be applied to a copy.
    pub(super) fn note_change(&mut self, queue: &Bytes, change: &Change, copy: &QueueCopy) {
        if let Change::HandedOff(tasks) = change {
            self.park(queue, (&copy.store, &copy.deduplication), tasks);
        }
        if let Some(journal) = &mut self.journal {
            journal.note(queue, change, &copy.store, self.now);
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
        self.forgotten_age = Some(self.forgotten_age.map_or(age, |it| it.min(age)));
        self.note_dropped(queue, &Store::default());
    }

    /// The last sequence number whose change is on this node's disk, or needs none.
    pub(super) fn synced(&self) -> u64 {
        self.journal.as_ref().map_or(u64::MAX, |it| it.synced)
    }

    /// The next message for a node. Acks come last, because one can replace many.
    pub(super) fn take_message(&mut self, to: Instance) -> Option<Message> {
        if let Some(message) = self.messages.get_mut(&to).and_then(VecDeque::pop_front) {
            return Some(message);
        }
        if let Some((queue, seq)) = take_ack(&mut self.replicated, to) {
            return Some(Message::Replicated { queue, seq });
        }
        let (queue, number) = take_ack(&mut self.committed, to)?;
        Some(Message::Committed { queue, number })
    }

    /// Removes and returns all waiting messages for a node.
    pub(super) fn take_messages(&mut self, to: Instance) -> VecDeque<Message> {
        self.messages.remove(&to).unwrap_or_default()
    }

    /// Notes the tasks that wait for a link, or are in these unacked messages.
    pub(super) fn note_in_transit<'a>(&mut self, unacked: impl Iterator<Item = &'a Message>) {
        let tasks = |message: &Message| match message {
            Message::Give { tasks, .. } => tasks.iter().map(|it| it.id).collect(),
            _ => Vec::new(),
        };
        let linked = self.messages.iter().filter(|it| self.mesh.is_linked(*it.0));
        let waiting = linked
            .flat_map(|it| it.1.iter().take(LONG_BACKLOG))
            .flat_map(tasks);
        self.in_transit = unacked.flat_map(tasks).chain(waiting).collect();
    }

    /// Whether messages wait for a node.
    fn is_sending(&self, to: Instance) -> bool {
        self.messages.get(&to).is_some_and(|it| !it.is_empty())
    }

    /// Whether the link to a node has not taken all pieces of hand-offs yet. A repetition would
    /// only add to its backlog.
    pub(super) fn is_handing_off(&self, to: Instance) -> bool {
        let waiting = self.messages.get(&to).into_iter().flatten();
        let is_piece = |it: &Message| matches!(it, Message::Handoff { .. } | Message::Move { .. });
        // A longer backlog is not searched, because each queue asks several times a second.
        (0..)
            .zip(waiting)
            .any(|(at, it)| at >= LONG_BACKLOG || is_piece(it))
    }

    pub(super) fn has_messages(&self) -> bool {
        !self.messages.values().all(VecDeque::is_empty)
    }
}

fn first_owner(ring: &Ring, queue: &[u8]) -> Option<Instance> {
    ring.owner(Partition::of_topic(queue))
}

fn take_ack(acks: &mut Acks, to: Instance) -> Option<(Bytes, u64)> {
    let (key, _) = acks.range((to, Bytes::new())..).next()?;
    let key = (key.0 == to).then(|| key.clone())?;
    let number = acks.remove(&key)?;
    Some((key.1, number))
}
