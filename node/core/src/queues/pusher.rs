//! The role of the pusher's node. It sends its clients' tasks, and their messages for groups, to
//! the owners of the queues, and stores them until they are committed.

mod acked;
mod budget;
mod groups;
mod last;
mod numbers;
mod outgoing;
mod pushed;
mod refusals;
mod sending;
mod shares;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

pub(crate) use self::acked::AckedPush;
use self::acked::{Acked, RemovedWaiter, Waiter};
use self::budget::Budget;
pub(crate) use self::last::LastTasks;
use self::numbers::Numbers;
use self::outgoing::{Outgoing, Push, Source};
use self::refusals::Refusals;
use super::context::Context;
use super::inquiries::Inquiries;
use super::{Counts, Limits, Stats};
use crate::invariants::invariant;
use crate::memory::Usage;
use crate::memory::compact;
use crate::mesh::ClientId;
use crate::output::{Inner, Output, PushError, PushId};
use crate::wire::queues::Pushed;

/// The uncommitted tasks of this node's clients.
///
/// **Invariant:** each entry of `queues` has at least one task, and `budget` counts exactly the
/// tasks in `queues`.
#[derive(Debug, Default)]
pub(crate) struct Pushes {
    queues: BTreeMap<Bytes, Outgoing>,
    numbers: Numbers,
    budget: Budget,
    refusals: Refusals,
    /// How many tasks of this node's clients have been committed.
    committed: u64,
    /// The publishers that are not read, each with a group's queue that it waits for.
    slowed: BTreeSet<(ClientId, Bytes)>,
    /// Counts the invalid messages of PUSH sockets, and the acked messages that a full group has
    /// refused.
    counts: Counts,
    /// Whether this node is leaving and disconnects its clients. It then refuses pushes that ask
    /// for an ack.
    is_withdrawn: bool,
    /// The sequence number of the newest uncommitted task when [`Pushes::mark`] was called. A drain
    /// waits until the tasks up to this number are committed.
    marked: u64,
    /// Which of this node's uncommitted tasks the owners must accept even into full queues. It is
    /// set near the end of a drain, because these tasks would be lost when the node stops.
    last: Option<LastTasks>,
}

impl Pushes {
    pub(super) fn tables(&self, budget: usize) -> [Usage; 2] {
        [
            Usage::new("pushes", self.budget.pushed_bytes(), budget),
            Usage::new("group_messages", self.budget.grouped_bytes(), budget),
        ]
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.budget
    }

    pub(super) fn len(&self) -> usize {
        self.budget.len()
    }

    /// Whether a drain need not wait for any more tasks to be committed. Tasks whose clients wait
    /// for acks are ignored until the node disconnects its clients, because such clients keep
    /// sending new tasks until then.
    pub(super) fn is_idle(&self) -> bool {
        self.budget.len() == 0 || !self.is_withdrawn && self.budget.are_all_awaited()
    }

    /// Notes which tasks are uncommitted now, so that a drain can wait for just these tasks.
    pub(crate) fn mark(&mut self) {
        let newest = self.queues.values().filter_map(Outgoing::newest);
        self.marked = newest.max().unwrap_or(0);
    }

    /// Yields one item for each task that a drain still waits for: those pushed before
    /// [`Self::mark`] and not yet committed. The item is the task's client if that is a PUSH
    /// socket, or else `None`.
    pub(super) fn awaited_by_drain(&self) -> impl Iterator<Item = Option<ClientId>> {
        self.queues
            .values()
            .flat_map(|it| it.up_to(self.marked))
            .map(|push| match push.source {
                Source::Pusher(client) => Some(client),
                _ => None,
            })
    }

    pub(super) fn open(&mut self, client: ClientId) {
        self.budget.open(client);
    }

    /// Forgets a client that has disconnected. Its uncommitted tasks are still sent to their
    /// owners.
    pub(super) fn close(&mut self, client: ClientId) {
        self.budget.close(client);
        self.refusals.close(client);
    }

    /// From now on, answers this client's pushes with an error when it has too many uncommitted
    /// tasks. By default, the node stops reading from the client instead.
    pub(crate) fn refuse_when_full(&mut self, client: ClientId) {
        self.refusals.open(client);
    }

    /// Accepts a client's pushes to a queue again, because the client has given up a refused push.
    /// To keep the order of tasks, the node accepts no later push until the refused one is resent
    /// or given up.
    pub(crate) fn resume(&mut self, client: ClientId, queue: &[u8]) {
        self.refusals.resume(client, queue);
    }

    pub(super) fn may_read(&self, client: ClientId, limits: &Limits) -> bool {
        self.budget.may_read(client, limits) || self.refusals.are_wanted_by(client)
    }

    /// Sets or removes the name of a restricted client. All connections with one name share a
    /// budget for uncommitted tasks.
    pub(crate) fn set_name(&mut self, client: ClientId, name: Option<&str>) {
        self.budget.set_name(client, name);
    }

    pub(super) fn has_share(&self, client: ClientId, limits: &Limits) -> bool {
        self.budget.has_share(client, limits) || self.refusals.are_wanted_by(client)
    }

    /// The sequence numbers of all uncommitted tasks. This node numbers tasks in the order in which
    /// its clients push them.
    pub(super) fn numbers(&self) -> BTreeSet<u64> {
        self.queues.values().flat_map(Outgoing::numbers).collect()
    }

    /// The number of tasks that this node's clients have pushed and that have been committed, since
    /// the node started.
    pub(crate) fn committed(&self) -> u64 {
        self.committed
    }

    /// Adds to `stats` how many tasks of this node's clients are committed, uncommitted, invalid or
    /// dropped.
    pub(super) fn add_to(&self, stats: &mut Stats) {
        stats.taken += self.committed;
        stats.uncommitted += self.len();
        stats.counts.add(self.counts);
    }

    /// Counts a message from a PUSH socket that was not a valid task.
    pub(super) fn note_refused(&mut self) {
        self.counts.refused += 1;
    }

    /// Notes that this node is leaving and disconnects its clients. From now on, pushes that ask
    /// for an ack get an error.
    pub(super) fn withdraw(&mut self) {
        self.is_withdrawn = true;
    }

    pub(super) fn is_withdrawn(&self) -> bool {
        self.is_withdrawn
    }

    /// Parses the messages of a PUSH socket as tasks, and sends them to the owners of their queues.
    /// Skips invalid messages, and returns the error text for the last of those.
    pub(super) fn handle_tasks(
        &mut self,
        context: &mut Context,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
    ) -> Option<String> {
        let mut queues = BTreeSet::new();
        let mut error = None;
        for span in spans {
            match pushed::parse_task(chunk, span) {
                Ok((queue, body)) => {
                    self.add(context, Source::Pusher(client), queue.clone(), &body);
                    queues.insert(queue);
                }
                Err(text) => {
                    self.note_refused();
                    error = Some(text);
                }
            }
        }

        for queue in queues.iter() {
            self.send(context, queue);
        }
        if self.budget.is_at_hard_limit(&context.limits) {
            context.start_ticking();
        }
        error
    }

    /// Handles pushes that ask for an ack. Each task is either refused with an error, or sent to
    /// its queue's owner and stored until it is committed.
    pub(super) fn handle_acked(
        &mut self,
        context: &mut Context,
        client: ClientId,
        pushes: Vec<AckedPush>,
    ) {
        let mut queues = Vec::new();
        let now = context.now;
        // Refuse the pushes if this node is leaving or the client has far too many uncommitted
        // tasks. Back-pressure alone is not enough, because it does not stop pushes that were
        // already read from the socket.
        let is_edge = pushes.first().is_some_and(|it| it.previous.is_some());
        let refusal = self.refusal(context, client, is_edge);
        let has_refusals = self.refusals.are_wanted_by(client);
        if !is_edge {
            self.budget.note_takes_errors(client);
        }

        // After an error, a client without notices gets errors for the rest of the batch, so that
        // its later tasks do not overtake the refused one.
        let mut may_reserve = !is_edge && refusal != Some(PushError::Leaving);
        for push in pushes {
            let is_reserved = may_reserve && self.fits_reserve(context, client, &push);
            let mut refusal = if is_reserved { None } else { refusal };
            if refusal.is_none() && has_refusals && !self.admit(context, client, &push, is_reserved)
            {
                refusal = Some(PushError::QueueFull);
            }
            if let Some(why) = refusal {
                may_reserve &= has_refusals;
                fail(context, client, push.id, why);
                continue;
            }

            self.budget.begin_wait(client);
            let waiter = Waiter {
                client,
                id: push.id,
                since: now,
                is_tracked: push.is_tracked,
            };

            let outgoing = self.queues.get_mut(&push.queue);
            // If this push repeats an uncommitted task, let the client wait for that task's ack,
            // and add no duplicate. At a full queue, a duplicate could wait until the owner has
            // forgotten the idempotency key, and would then run, too.
            if let Some(acked) = outgoing.and_then(|it| it.find(push.key)) {
                match acked.add_waiter(waiter) {
                    Some(RemovedWaiter::Superseded(old)) => self.budget.end_wait(old.client),
                    Some(RemovedWaiter::Evicted(old)) => {
                        self.budget.end_wait(old.client);
                        fail(context, old.client, old.id, PushError::Late);
                    }
                    None => {}
                }
                continue;
            }

            if queues.last() != Some(&push.queue) {
                queues.push(push.queue.clone());
            }
            let acked = Acked {
                waiters: [waiter].into(),
                key: push.key,
                due_at: now + push.delay,
                age: push.age,
                previous: push.previous,
                is_reserved,
            };

            let source = Source::Acked(client, Box::new(acked));
            self.add(context, source, push.queue, &push.body);
        }

        for queue in queues.iter() {
            self.send(context, queue);
        }
        context.start_ticking();
    }

    /// The error that all pushes of a client get now, if this node is leaving or has too many
    /// uncommitted tasks. An edge gets no error for exceeding its own share of the memory budget,
    /// because that would break its uplink. The node stops reading from it instead.
    fn refusal(&self, context: &Context, client: ClientId, is_edge: bool) -> Option<PushError> {
        if self.is_withdrawn {
            return Some(PushError::Leaving);
        }

        let is_full = self.budget.refuses(client, context.limits)
            || (!is_edge && self.budget.has_used_share(client, &context.limits));
        (is_full && !self.refusals.are_wanted_by(client)).then_some(PushError::Full)
    }

    fn fits_reserve(&self, context: &Context, client: ClientId, push: &AckedPush) -> bool {
        let limits = &context.limits;
        if !self.budget.is_at_hard_limit(limits) {
            return false;
        }

        let waiting = self.queues.get(&push.queue).map_or(0, |it| it.size().bytes);
        let bytes = waiting + Push::cost_of(&push.body);
        self.budget.fits_reserve(client, bytes, limits)
    }

    /// Whether to accept a push from a client that has asked for errors instead of back-pressure.
    /// The limits on such a client's uncommitted tasks apply to each queue separately.
    fn admit(
        &mut self,
        context: &Context,
        client: ClientId,
        push: &AckedPush,
        is_reserved: bool,
    ) -> bool {
        let outgoing = self.queues.get(&push.queue);
        let is_resend = outgoing.is_some_and(|it| it.has(push.key));
        let used = outgoing.map(|it| it.used_by(client)).unwrap_or_default();
        let queue_bytes = outgoing.map_or(0, |it| it.size().bytes);
        let has_room = is_resend
            || is_reserved
            || self
                .budget
                .has_room_in(client, queue_bytes, used, &context.limits);
        self.refusals.admit(client, push, has_room)
    }

    /// Numbers a new task, charges it to the memory budget, and stores it as uncommitted. The
    /// caller must then call [`Pushes::send`] to send it to the owner.
    fn add(&mut self, context: &Context, source: Source, queue: Bytes, body: &Bytes) {
        let outgoing = self.queues.get(&queue);
        let newest = outgoing.and_then(Outgoing::newest_own);
        let (number, previous) = self.numbers.next(&queue, newest);
        let task = Pushed {
            number,
            again: false,
            body: compact(body).into(),
        };
        let mut push = Push {
            source,
            share: None,
            previous,
            task,
        };
        self.budget.add(&mut push);
        let new = |queue: &Bytes| Outgoing::new(context.owner_of(queue), context.awake_time());
        self.queues.entry(queue).or_insert_with_key(new).add(push);
    }

    /// Asks the owner for the ids of the committed tasks up to sequence number `number`, if their
    /// clients want the id with the ack. Only the owner knows the id, because a duplicate push gets
    /// the id of the earlier task. Call this before [`Pushes::release`] removes the tasks.
    pub(super) fn request_task_ids(
        &mut self,
        context: &mut Context,
        inquiries: &mut Inquiries,
        queue: &Bytes,
        number: u64,
    ) {
        let Some(outgoing) = self.queues.get_mut(queue) else {
            return;
        };
        for (Waiter { client, id, .. }, inquiry) in outgoing.take_tracked(context.me, number) {
            self.budget.end_wait(client);
            inquiries.add(context, client, id, queue.clone(), inquiry);
        }
    }

    /// Removes the tasks of `queue` up to sequence number `number`, because the owner has them now.
    /// Answers their clients according to `outcome`, and sends the owner further tasks.
    pub(super) fn release(
        &mut self,
        context: &mut Context,
        queue: &Bytes,
        number: u64,
        outcome: Outcome,
    ) {
        let Some(outgoing) = self.queues.get_mut(queue) else {
            return;
        };

        let newest = outgoing.newest().unwrap_or(0);
        let own = outgoing.newest_own().unwrap_or(0);
        let committed = outgoing.take_committed(number, context.awake_time());
        if newest <= number
            && let Some((queue, _)) = self.queues.remove_entry(queue)
        {
            self.numbers.note_idle(queue, own);
        }

        if !committed.is_empty() {
            self.share_progress(context, queue);
        }
        self.committed += committed.len() as u64;
        self.budget.release(context, committed, outcome);
        invariant("the budget counts the uncommitted tasks", || {
            self.queues.is_empty() == (self.budget.len() == 0)
        });
        self.send(context, queue);
        self.resume_publishers(context);
    }

    /// Runs once a second. Checks the hard limit, and times out pushes that wait for acks.
    pub(super) fn expire(&mut self, context: &mut Context) {
        self.budget.check(context);
        self.report_late(context);
    }

    /// Sends a timeout error to each client that has waited too long for the ack of a push. The
    /// task stays, and may still be committed.
    fn report_late(&mut self, context: &mut Context) {
        if !self.budget.is_awaited() {
            return;
        }
        let mut late = Vec::new();
        for outgoing in self.queues.values_mut() {
            outgoing.take_late(&mut late, context.now);
        }
        for Waiter { client, id, .. } in late {
            self.budget.end_wait(client);
            fail(context, client, id, PushError::Late);
        }
    }
}

/// Why the pusher's node may stop storing tasks that it has sent to their owner. This decides which
/// answer their clients get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The owner has committed the tasks, so their clients get acks.
    Committed,
    /// The owner has the tasks but has not replicated them, and this node is draining, so it waits
    /// no longer. The clients get the error `timeout` instead of acks.
    Unreplicated,
}

fn fail(context: &mut Context, client: ClientId, id: PushId, why: PushError) {
    let answer = Inner::Pushed(client, id, Some(why));
    context.outputs.push_back(Output::Inner(answer));
}
