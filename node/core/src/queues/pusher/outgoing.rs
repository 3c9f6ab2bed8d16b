//! Stores the uncommitted tasks of one queue at the pusher's node, and sends them to the queue's
//! owner, with a limit on the tasks in flight.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::acked::{Acked, Waiter};
use super::budget::Used;
use super::shares::Name;
use crate::copies::Amount;
use crate::invariants::invariant;
use crate::mesh::{Awake, ClientId, Instance, Time};
use crate::output::Receipt;
use crate::queues::context::Context;
use crate::queues::copy::millis_until;
use crate::queues::timers::{GROUP_FULL_FOR, GROUP_STALLED_AFTER, PUSH_TIMEOUT};
use crate::wire::Trailing;
use crate::wire::queues::{AckedTask, Inquiry, Message, NewEntry, Pushed, TaskId};

/// How many tasks of one queue, and how many bytes, this node may have sent to the owner without an
/// ack. So the owner of a full queue may have to store this much extra for each pushing node.
const WINDOW_TASKS: usize = 8192;
const WINDOW_BYTES: usize = 4 << 20;

/// How many tasks, and about how many bytes, one message to a queue's owner carries at most.
const BATCH_TASKS: usize = 512;
const BATCH_BYTES: usize = 256 << 10;

/// The memory that is charged for each uncommitted task in addition to its body.
const OVERHEAD_BYTES: usize = 64;

/// The client that a task comes from.
#[derive(Debug)]
pub(super) enum Source {
    /// A PUSH socket.
    Pusher(ClientId),
    /// A DEALER or REQ socket, which waits for an ack of its push.
    Acked(ClientId, Box<Acked>),
    /// A publisher whose message goes to a group. If the publisher waits for an ack, `receipt`
    /// identifies the message to ack. With `waits_for_room`, the message waits for room in a full
    /// group instead of failing.
    Publisher {
        receipt: Option<Receipt>,
        waits_for_room: bool,
    },
}

#[derive(Debug)]
pub(super) struct Push {
    pub(super) source: Source,
    /// The name of the pusher, if it is a restricted client. The task then counts against that
    /// client's share of the memory budget for uncommitted tasks.
    pub(super) share: Option<Name>,
    /// The sequence number of the previous task that this node has pushed to the same queue.
    pub(super) previous: u64,
    pub(super) task: Pushed,
}

/// The tasks that this node's clients have pushed to one queue, and that its owner has not
/// committed yet.
///
/// **Invariant:** the tasks are sorted by sequence number, and are removed only when the owner acks
/// them. A resent task is flagged as a possible duplicate.
#[derive(Debug)]
pub(super) struct Outgoing {
    owner: Instance,
    tasks: VecDeque<Push>,
    /// Maps the idempotency key of each push that asks for an ack to the sequence number of its
    /// task.
    keys: HashMap<u128, u64, FixedState>,
    /// For each client, the count and the bytes of its uncommitted tasks in this queue that ask for
    /// an ack.
    used: HashMap<ClientId, Used, FixedState>,
    /// The memory of all uncommitted tasks for this queue, whether sent or not.
    bytes: usize,
    /// How many of the first `tasks` have been sent to the owner and await its ack, and the bytes
    /// of their bodies.
    sent: usize,
    sent_bytes: usize,
    /// The sequence number of the last task that was sent to the current owner, or 0. The next
    /// batch names it, so that the owner can detect a gap.
    last: u64,
    /// Whether the owner has reported the queue as full, and has committed none of this node's
    /// tasks since. Only used for the queues of groups.
    is_full: bool,
    /// When the owner last reported that.
    full_at: Option<Awake>,
    /// When a task was last committed, or the wait for this owner began.
    progress_at: Awake,
}

impl Push {
    /// For a task that an edge has forwarded, the sequence number that the edge gave the task
    /// before it. `None` for all other tasks.
    fn previous_at_edge(&self) -> Option<u64> {
        match &self.source {
            Source::Acked(_, acked) => acked.previous,
            _ => None,
        }
    }

    /// The memory that the task takes.
    pub(super) fn cost(&self) -> usize {
        Self::cost_of(&self.task.body)
    }

    pub(super) fn cost_of(body: &[u8]) -> usize {
        OVERHEAD_BYTES + body.len()
    }

    /// How much the task takes of the reserve for small pushes.
    pub(super) fn reserved_bytes(&self) -> usize {
        match &self.source {
            Source::Acked(_, acked) if acked.is_reserved => self.cost(),
            _ => 0,
        }
    }
}

impl Outgoing {
    pub(super) fn new(owner: Instance, now: Awake) -> Self {
        Self {
            owner,
            tasks: VecDeque::new(),
            keys: HashMap::default(),
            used: HashMap::default(),
            bytes: 0,
            sent: 0,
            sent_bytes: 0,
            last: 0,
            is_full: false,
            full_at: None,
            progress_at: now,
        }
    }

    /// How many uncommitted tasks this node has for the queue, and their bytes.
    pub(super) fn size(&self) -> Amount {
        Amount {
            items: self.tasks.len(),
            bytes: self.bytes,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Whether the queue is full, even if its consumers make room for some tasks now and then.
    pub(super) fn was_full_recently(&self, now: Awake) -> bool {
        self.is_full || self.full_at.is_some_and(|at| now < at + GROUP_FULL_FOR)
    }

    /// Whether the queue has room, and commits tasks.
    pub(super) fn is_advancing(&self, now: Awake) -> bool {
        !self.was_full_recently(now) && now < self.progress_at + GROUP_STALLED_AFTER
    }

    /// For how long its tasks have waited without a commit.
    pub(super) fn waited(&self, now: Awake) -> Time {
        now.since(self.progress_at)
    }

    /// Notes that another queue of the same group has committed tasks. This counts as progress,
    /// because the tasks of this queue may have to wait behind them.
    pub(super) fn note_progress(&mut self, now: Awake) {
        self.progress_at = now;
    }

    /// Notes that the owner `from` reports the group's queue as full. Returns the ids of the
    /// messages whose publishers must now get an error instead of an ack. The messages themselves
    /// stay queued.
    pub(super) fn note_full(&mut self, from: Instance, now: Awake) -> Vec<Receipt> {
        if from != self.owner {
            return Vec::new();
        }
        self.full_at = Some(now);
        if self.is_full {
            return Vec::new();
        }
        self.is_full = true;
        let receipts = self
            .tasks
            .iter_mut()
            .filter_map(|push| match &mut push.source {
                Source::Publisher {
                    receipt,
                    waits_for_room: false,
                } => receipt.take(),
                _ => None,
            });
        receipts.collect()
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = u64> {
        self.tasks.iter().map(|it| it.task.number)
    }

    pub(super) fn up_to(&self, number: u64) -> impl Iterator<Item = &Push> {
        self.tasks
            .iter()
            .take_while(move |it| it.task.number <= number)
    }

    /// The sequence number of this node's newest uncommitted task for the queue.
    pub(super) fn newest(&self) -> Option<u64> {
        self.tasks.back().map(|it| it.task.number)
    }

    /// The sequence number that the next pushed task names as its predecessor: that of the newest
    /// task that is not from an edge. A task from an edge keeps the edge's id, so its local number
    /// is never finished, and would leave a gap in the queue's finished ids.
    pub(super) fn newest_own(&self) -> Option<u64> {
        let push = self.tasks.back()?;
        let is_from_edge = push.previous_at_edge().is_some();
        Some(if is_from_edge {
            push.previous
        } else {
            push.task.number
        })
    }

    /// The sequence number of the newest uncommitted task whose client does not wait for an ack.
    pub(super) fn newest_without_ack(&self) -> Option<u64> {
        let is_plain = |push: &&Push| {
            matches!(
                push.source,
                Source::Pusher(_) | Source::Publisher { receipt: None, .. }
            )
        };
        self.tasks.iter().rfind(is_plain).map(|it| it.task.number)
    }

    pub(super) fn add(&mut self, push: Push) {
        invariant("the numbers of pushed tasks rise", || {
            self.newest() < Some(push.task.number)
        });
        self.bytes += push.cost();
        if let Source::Acked(client, acked) = &push.source {
            self.keys.insert(acked.key, push.task.number);
            self.used.entry(*client).or_default().add(push.cost());
        }
        self.tasks.push_back(push);
    }

    pub(super) fn used_by(&self, client: ClientId) -> Used {
        self.used.get(&client).copied().unwrap_or_default()
    }

    pub(super) fn has(&self, key: u128) -> bool {
        self.keys.contains_key(&key)
    }

    /// The uncommitted push with this idempotency key.
    pub(super) fn find(&mut self, key: u128) -> Option<&mut Acked> {
        let number = self.keys.get(&key)?;
        let at = self.tasks.binary_search_by_key(number, |it| it.task.number);
        match &mut self.tasks[at.ok()?].source {
            Source::Acked(_, acked) => Some(acked),
            _ => None,
        }
    }

    /// Removes and returns the tasks with sequence numbers up to `number`, which the owner has
    /// acked.
    pub(super) fn take_committed(&mut self, number: u64, now: Awake) -> Vec<Push> {
        let count = self.tasks.partition_point(|it| it.task.number <= number);
        let committed: Vec<Push> = self.tasks.drain(..count).collect();
        if count > 0 {
            self.is_full = false;
            self.progress_at = now;
        }

        for push in &committed {
            if self.sent > 0 {
                self.sent -= 1;
                self.sent_bytes -= push.task.body.len();
            }
            self.bytes -= push.cost();
            if let Source::Acked(client, acked) = &push.source {
                self.keys.remove(&acked.key);
                if let Entry::Occupied(mut used) = self.used.entry(*client) {
                    used.get_mut().remove(push.cost());
                    if used.get().is_empty() {
                        used.remove();
                    }
                }
            }
        }

        invariant("committed tasks leave the window and the indexes", || {
            let left = self.bytes + self.sent + self.sent_bytes + self.keys.len() + self.used.len();
            !self.tasks.is_empty() || left == 0
        });
        committed
    }

    /// Removes the waiting clients that want their task's id with the ack, from the tasks up to
    /// sequence number `last`. Returns each client with the inquiry that asks the owner for that
    /// id.
    pub(super) fn take_tracked(&mut self, me: Instance, last: u64) -> Vec<(Waiter, Inquiry)> {
        let mut tracked = Vec::new();
        for push in (self.tasks.iter_mut()).take_while(|it| it.task.number <= last) {
            if let Source::Acked(_, acked) = &mut push.source {
                let origin = me.0;
                let number = push.task.number;
                let key = acked.key;
                let task = TaskId { origin, number };
                while let Some(at) = acked.waiters.iter().position(|it| it.is_tracked) {
                    tracked.push((acked.waiters.remove(at), Inquiry::Identify { key, task }));
                }
            }
        }
        tracked
    }

    /// Moves the clients that have waited too long for their acks to `late`.
    pub(super) fn take_late(&mut self, late: &mut Vec<Waiter>, now: Time) {
        for push in &mut self.tasks {
            if let Source::Acked(_, acked) = &mut push.source
                && acked.previous.is_none()
            {
                // Find the clients that have timed out by binary search: they are in the order of
                // their arrival.
                let old = acked
                    .waiters
                    .partition_point(|it| it.since + PUSH_TIMEOUT <= now);
                late.extend(acked.waiters.drain(..old));
            }
        }
    }

    /// Counts all tasks as unsent if `node` is the queue's owner. Called when messages to `node`
    /// may have been lost.
    pub(super) fn rewind_for(&mut self, node: Instance) {
        if self.owner == node {
            self.rewind();
        }
    }

    /// If `node` is the queue's owner, counts the last sent task as unsent, to get a new ack. If
    /// the owner has forgotten the tasks before it, it sees a gap and asks for them, too.
    pub(super) fn rewind_last_for(&mut self, node: Instance) {
        if self.owner != node || self.sent == 0 {
            return;
        }
        self.sent -= 1;
        let task = &mut self.tasks[self.sent].task;
        task.again = true;
        self.sent_bytes -= task.body.len();
        let before = self.tasks.range(..self.sent).next_back();
        self.last = before.map_or(0, |it| it.task.number);
    }

    /// Counts all tasks as unsent if the queue has a new owner.
    pub(super) fn follow_owner(&mut self, context: &Context, queue: &Bytes) {
        let owner = context.owner_of(queue);
        if self.owner != owner {
            self.owner = owner;
            self.is_full = false;
            self.progress_at = context.awake_time();
            self.rewind();
        }
    }

    pub(super) fn first_unsent(&self) -> Option<u64> {
        self.tasks.get(self.sent).map(|it| it.task.number)
    }

    /// Sends the unsent tasks with numbers below `end`, as far as the window allows.
    pub(super) fn send(&mut self, context: &mut Context, queue: &Bytes, end: u64) {
        loop {
            let first = self.sent;
            let tasks = self.next_batch(end);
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

    /// Starts over with sending the uncommitted tasks, because the owner may not have received
    /// them. Tasks that were sent before are flagged as possible duplicates.
    fn rewind(&mut self) {
        let sent = self.tasks.iter_mut().take(self.sent);
        for push in sent {
            push.task.again = true;
        }
        self.sent = 0;
        self.sent_bytes = 0;
        self.last = 0;
    }

    /// Returns the unsent tasks for the next message to the owner, and counts them as sent. The
    /// result is empty if none are left or too many are in flight.
    fn next_batch(&mut self, end: u64) -> Vec<NewEntry> {
        let mut tasks = Vec::new();
        let mut bytes = 0;
        while self.sent < WINDOW_TASKS
            && self.sent_bytes < WINDOW_BYTES
            && tasks.len() < BATCH_TASKS
            && bytes < BATCH_BYTES
            && let Some(push) = self.tasks.get(self.sent)
            && push.task.number < end
        {
            self.sent += 1;
            self.sent_bytes += push.task.body.len();
            bytes += push.task.body.len();
            let previous = push.previous_at_edge().unwrap_or(push.previous);
            let task = push.task.clone();
            tasks.push(NewEntry { previous, task });
        }

        tasks
    }

    /// Builds the extra data for a message to the owner, which carries the sent tasks from index
    /// `first` on. It has the idempotency key and delay of each push that asks for an ack, and the
    /// age of each task from an edge.
    fn acked_from(&self, first: usize, now: Time) -> Trailing<AckedTask> {
        let sent = self
            .tasks
            .range(first..self.sent)
            .filter_map(|push| match &push.source {
                Source::Acked(_, acked) => Some((push.task.number, acked)),
                _ => None,
            });
        let ages = sent.clone().filter_map(|(number, acked)| {
            acked.previous?;
            AckedTask::of_age(number, acked.age + now.checked_sub(acked.due_at)?)
        });
        let acked = sent.map(|(number, acked)| {
            let delay_ms = millis_until(acked.due_at, now);
            AckedTask::new(number, acked.key, delay_ms, acked.previous.is_some())
        });
        Trailing(acked.chain(ages).collect())
    }
}
