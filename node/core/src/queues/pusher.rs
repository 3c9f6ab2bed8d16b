//! The pusher's node: stores tasks and messages for groups until their owners have committed them.

pub(crate) mod acked;
pub(crate) mod acks;
pub(crate) mod pushed;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_zmtp::frames::Span;

use self::acked::{Acked, Waiter};
use super::context::Context;
use super::copy::notes::millis_until;
use super::{Counts, Limits};
use crate::memory::compact;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::{Grouped, Inner, Output, Receipt};
use crate::wire::Trailing;
use crate::wire::queues::{AckedTask, Message, NewEntry, Pushed};

/// How many tasks of a queue, and how many bytes, may be in flight to its owner. An owner may have
/// to store as many from each node beyond its limit.
const WINDOW_TASKS: usize = 8192;
const WINDOW_BYTES: usize = 4 << 20;

/// Limits of one message to an owner.
const BATCH_TASKS: usize = 512;
const BATCH_BYTES: usize = 256 << 10;

/// Limits for the uncommitted messages of a group. Further messages are dropped, because a slow
/// group must not hold publishers back.
pub(super) const MAX_GROUPED_TASKS: usize = 100_000;
const MAX_GROUPED_BYTES: usize = 64 << 20;

/// For how many queues without uncommitted tasks the last number is remembered.
const MAX_IDLE_QUEUES: usize = 100_000;

/// Memory that a task takes in addition to its bytes.
const OVERHEAD_BYTES: usize = 64;

/// The client that a task comes from.
#[derive(Debug)]
pub(super) enum Source {
    /// A PUSH socket.
    Pusher(ClientId),
    /// A DEALER or REQ socket.
    Acked(ClientId, Box<Acked>),
    /// A publisher whose message is for a group. It has a receipt if the message is acked.
    Publisher(Option<Receipt>),
}

#[derive(Debug)]
struct Push {
    source: Source,
    /// See [`NewEntry::previous`].
    previous: u64,
    task: Pushed,
}

/// Uncommitted tasks of one queue.
#[derive(Debug)]
struct Outgoing {
    owner: Instance,
    tasks: VecDeque<Push>,
    /// The numbers of the acked pushes among them.
    keys: HashMap<u128, u64, FixedState>,
    /// Bytes of all tasks.
    bytes: usize,
    /// How many of them, from the first one on, are in flight, and their bytes.
    sent: usize,
    sent_bytes: usize,
    /// The number of the last one that was sent to this owner, or 0.
    last: u64,
}

/// A client that pushes tasks.
#[derive(Debug, Default)]
struct Pusher {
    tasks: usize,
    bytes: usize,
    /// For how many acks it waits.
    awaited: usize,
}

/// The uncommitted tasks of this node's clients.
#[derive(Debug, Default)]
pub(super) struct Pushes {
    queues: BTreeMap<Bytes, Outgoing>,
    pushers: HashMap<ClientId, Pusher>,
    last: u64,
    /// The number of the last task of each queue without uncommitted tasks.
    idle: HashMap<Bytes, u64>,
    /// No task stands for this number or a lower one of another task: see [`NewEntry::previous`].
    floor: u64,
    tasks: usize,
    /// Number of acked messages and pushes without an answer.
    awaited: usize,
    /// Bytes from pushers, and bytes for groups.
    bytes: usize,
    grouped_bytes: usize,
    /// Tasks that were committed.
    pub(super) committed: u64,
    /// Messages that were refused or dropped.
    pub(super) counts: Counts,
    /// The node's clients are being disconnected.
    pub(super) is_withdrawn: bool,
}

impl Outgoing {
    /// The next tasks that may be in flight, as many as fit into one message.
    fn next_batch(&mut self) -> Vec<NewEntry> {
        let (mut tasks, mut bytes) = (Vec::new(), 0);
        while self.sent < WINDOW_TASKS
            && self.sent_bytes < WINDOW_BYTES
            && tasks.len() < BATCH_TASKS
            && bytes < BATCH_BYTES
            && let Some(push) = self.tasks.get(self.sent)
        {
            self.sent += 1;
            self.sent_bytes += push.task.body.len();
            bytes += push.task.body.len();
            let (previous, task) = (push.previous, push.task.clone());
            tasks.push(NewEntry { previous, task });
        }
        tasks
    }

    /// The acked pushes among the sent tasks from this position on.
    fn acked_from(&self, first: usize, now: Time) -> Trailing<AckedTask> {
        let sent = self.tasks.range(first..self.sent);
        let acked = sent.filter_map(|push| match &push.source {
            Source::Acked(_, acked) => Some(AckedTask {
                number: push.task.number,
                key: acked.key,
                delay_ms: millis_until(acked.due_at, now),
            }),
            _ => None,
        });
        Trailing(acked.collect())
    }

    fn send(&mut self, context: &mut Context, queue: &Bytes) {
        loop {
            let first = self.sent;
            let tasks = self.next_batch();
            let Some(last) = tasks.last().map(|it| it.task.number) else {
                return;
            };
            let message = Message::Tasks {
                queue: queue.clone(),
                after: std::mem::replace(&mut self.last, last),
                tasks,
                acked: self.acked_from(first, context.now),
            };
            context.send(self.owner, message);
        }
    }

    /// Sends everything again, because the owner may not have received it.
    fn send_again(&mut self, context: &mut Context, queue: &Bytes) {
        let sent = self.tasks.iter_mut().take(self.sent);
        sent.for_each(|push| push.task.again = true);
        (self.sent, self.sent_bytes, self.last) = (0, 0, 0);
        self.send(context, queue);
    }
}

impl Pusher {
    fn is_full(&self, limits: &Limits) -> bool {
        self.tasks >= limits.pusher_tasks || self.bytes >= limits.pusher_bytes
    }
}

impl Pushes {
    /// How many times the limit of all pushers together is exceeded: 0, 1 or 2.
    fn fullness(&self, limits: &Limits) -> usize {
        (self.bytes / limits.uncommitted_bytes).min(2)
    }

    pub(super) fn len(&self) -> usize {
        self.tasks
    }

    /// Whether no tasks are left that must be committed before this node may stop. Publishers of
    /// acked messages continue until they are disconnected, so their messages do not count before
    /// that.
    pub(super) fn is_idle(&self) -> bool {
        self.tasks == 0 || !self.is_withdrawn && self.tasks <= self.awaited
    }

    /// The numbers of the tasks, in the order of their arrival.
    pub(super) fn numbers(&self) -> BTreeSet<u64> {
        let tasks = self.queues.values().flat_map(|it| &it.tasks);
        tasks.map(|push| push.task.number).collect()
    }

    pub(super) fn open(&mut self, client: ClientId) {
        self.pushers.insert(client, Pusher::default());
    }

    /// A pusher has disconnected. Its tasks stay.
    pub(super) fn close(&mut self, client: ClientId) {
        self.pushers.remove(&client);
    }

    /// Whether a client may be read now.
    pub(super) fn may_read(&self, client: ClientId, limits: &Limits) -> bool {
        let Some(pusher) = self.pushers.get(&client) else {
            return true;
        };
        !pusher.is_full(limits)
            && match self.fullness(limits) {
                0 => true,
                // A pusher without tasks still gets its turn.
                1 => pusher.tasks == 0,
                // Otherwise, pushers could connect, leave one task each, and disconnect, without
                // end.
                _ => false,
            }
    }

    /// Adds tasks from a PUSH socket. Returns the error of the last invalid one.
    pub(super) fn handle_tasks(
        &mut self,
        context: &mut Context,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
    ) -> Option<String> {
        let mut queues = BTreeSet::new();
        let mut wrong = None;
        for span in spans {
            match pushed::task(chunk, span) {
                Ok((queue, body)) => {
                    self.add(context, Source::Pusher(client), queue.clone(), &body);
                    queues.insert(queue);
                }
                Err(text) => {
                    self.counts.refused += 1;
                    wrong = Some(text);
                }
            }
        }
        queues.iter().for_each(|queue| self.send(context, queue));
        wrong
    }

    /// Adds published messages for groups.
    pub(super) fn handle_grouped(&mut self, context: &mut Context, messages: &[Grouped]) {
        let mut queues = Vec::new();
        for message in messages {
            let (queue, receipt) = (&message.queue, message.receipt);
            if self.is_full(queue, &context.limits) {
                self.counts.unclaimed += 1;
                let answer = receipt.map(|receipt| Output::Inner(Inner::GroupHas(receipt, true)));
                context.outputs.extend(answer);
                continue;
            }
            let source = Source::Publisher(receipt);
            self.add(context, source, queue.clone(), &message.body);
            if !queues.contains(&queue) {
                queues.push(queue);
            }
        }
        queues.iter().for_each(|queue| self.send(context, queue));
    }

    /// Whether the queue of a group accepts no more messages. When all groups together reach their
    /// limit, each may still have an equal share, so that slow groups do not stop others.
    fn is_full(&self, queue: &Bytes, limits: &Limits) -> bool {
        let outgoing = self.queues.get(queue);
        let (tasks, bytes) = outgoing.map_or((0, 0), |it| (it.tasks.len(), it.bytes));
        // Groups that were full earlier have more than their share, so the shares halve with each
        // time that the limit is reached.
        let share = match self.grouped_bytes / limits.uncommitted_bytes {
            0 => MAX_GROUPED_BYTES,
            times => (limits.uncommitted_bytes / self.queues.len().max(1)) >> (times - 1).min(63),
        };
        tasks >= MAX_GROUPED_TASKS || bytes >= share.min(MAX_GROUPED_BYTES)
    }

    /// Adds a task. [`Pushes::send`] sends it.
    fn add(&mut self, context: &Context, source: Source, queue: Bytes, body: &Bytes) {
        if !context.mesh.all_merge() {
            // An older owner can move a task to another queue of its group, with the same number.
            self.floor = self.last + 1;
        }
        self.last += 1;
        let body = compact(body);
        let bytes = OVERHEAD_BYTES + body.len();
        self.tasks += 1;
        match source {
            Source::Pusher(client) | Source::Acked(client, _) => {
                self.bytes += bytes;
                if let Some(pusher) = self.pushers.get_mut(&client) {
                    pusher.tasks += 1;
                    pusher.bytes += bytes;
                }
            }
            Source::Publisher(receipt) => {
                self.grouped_bytes += bytes;
                self.awaited += usize::from(receipt.is_some());
            }
        }
        let task = Pushed {
            number: self.last,
            again: false,
            body: body.into(),
        };
        let newest = self.queues.get(&queue).and_then(|it| it.tasks.back());
        let previous = newest.map(|it| it.task.number);
        let previous = previous.or_else(|| self.idle.remove(&queue)).unwrap_or(0);
        let previous = previous.max(self.floor).min(self.last - 1);
        let outgoing = self.queues.entry(queue);
        let outgoing = outgoing.or_insert_with_key(|queue| Outgoing {
            owner: context.owner_of(queue),
            tasks: VecDeque::new(),
            keys: HashMap::default(),
            bytes: 0,
            sent: 0,
            sent_bytes: 0,
            last: 0,
        });
        outgoing.bytes += bytes;
        if let Source::Acked(_, acked) = &source {
            outgoing.keys.insert(acked.key, self.last);
        }
        outgoing.tasks.push_back(Push {
            source,
            previous,
            task,
        });
    }

    /// Sends as many tasks to the owner as may be in flight.
    fn send(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(outgoing) = self.queues.get_mut(queue) {
            outgoing.send(context, queue);
        }
    }

    /// The owner has committed all tasks up to this number.
    pub(super) fn handle_ack(&mut self, context: &mut Context, queue: &Bytes, number: u64) {
        let limits = context.limits;
        let fullness = self.fullness(&limits);
        let Some(outgoing) = self.queues.get_mut(queue) else {
            return;
        };
        let newest = outgoing.tasks.back().map_or(0, |it| it.task.number);
        let count = outgoing
            .tasks
            .partition_point(|it| it.task.number <= number);
        let committed: Vec<Push> = outgoing.tasks.drain(..count).collect();
        for push in &committed {
            if outgoing.sent > 0 {
                outgoing.sent -= 1;
                outgoing.sent_bytes -= push.task.body.len();
            }
            outgoing.bytes -= OVERHEAD_BYTES + push.task.body.len();
            if let Source::Acked(_, acked) = &push.source {
                outgoing.keys.remove(&acked.key);
            }
        }
        if outgoing.tasks.is_empty() {
            self.note_idle(queue, newest);
        }
        for push in committed {
            self.release(context, push, fullness);
        }
        if self.fullness(&limits) < fullness {
            let pushers = self.pushers.keys().copied();
            context.outputs.extend(pushers.map(Output::Client));
        }
        self.send(context, queue);
    }

    /// Uncounts a committed task, and notifies its client. `fullness` is that before the ack.
    fn release(&mut self, context: &mut Context, push: Push, fullness: usize) {
        let bytes = OVERHEAD_BYTES + push.task.body.len();
        self.tasks -= 1;
        self.committed += 1;
        let client = match push.source {
            Source::Pusher(client) => client,
            Source::Acked(client, acked) => {
                for Waiter { client, id, .. } in acked.waiters {
                    self.end_wait(client);
                    let answer = Inner::Pushed(client, id, None);
                    context.outputs.push_back(Output::Inner(answer));
                }
                client
            }
            Source::Publisher(receipt) => {
                self.grouped_bytes -= bytes;
                self.awaited -= usize::from(receipt.is_some());
                let answer = receipt.map(|receipt| Output::Inner(Inner::GroupHas(receipt, false)));
                return context.outputs.extend(answer);
            }
        };
        self.bytes -= bytes;
        if let Some(pusher) = self.pushers.get_mut(&client) {
            let was_full = pusher.is_full(&context.limits);
            pusher.tasks -= 1;
            pusher.bytes -= bytes;
            let has_room = was_full && !pusher.is_full(&context.limits);
            if has_room || fullness > 0 && pusher.tasks == 0 {
                context.outputs.push_back(Output::Client(client));
            }
        }
    }

    /// All tasks of a queue are committed. `newest` is the number of the last one.
    fn note_idle(&mut self, queue: &Bytes, newest: u64) {
        if self.idle.len() >= MAX_IDLE_QUEUES {
            (self.idle, self.floor) = (HashMap::new(), self.last);
        }
        if let Some((queue, _)) = self.queues.remove_entry(queue) {
            self.idle.insert(queue, newest);
        }
    }

    /// A new session to a node begins. Tasks that were sent before may be lost.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        let queues = self.queues.iter_mut();
        let lost = queues.filter(|(_, outgoing)| outgoing.owner == peer);
        lost.for_each(|(queue, outgoing)| outgoing.send_again(context, queue));
    }

    /// An owner reports that tasks are missing.
    pub(super) fn handle_missing(&mut self, context: &mut Context, from: Instance, queue: &Bytes) {
        let outgoing = self.queues.get_mut(queue);
        if let Some(outgoing) = outgoing.filter(|outgoing| outgoing.owner == from) {
            outgoing.send_again(context, queue);
        }
    }

    /// Queues may have new owners, which get the uncommitted tasks.
    pub(super) fn handle_topology(&mut self, context: &mut Context) {
        for (queue, outgoing) in &mut self.queues {
            let owner = context.owner_of(queue);
            if std::mem::replace(&mut outgoing.owner, owner) != owner {
                outgoing.send_again(context, queue);
            }
        }
    }
}
