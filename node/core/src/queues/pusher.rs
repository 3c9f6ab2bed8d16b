//! The pusher's node: stores tasks and messages for groups until their owners have committed them.

mod acked;
mod budget;
mod last;
mod numbers;
mod outgoing;
mod pushed;
mod refusals;
mod shares;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

pub(crate) use self::acked::AckedPush;
use self::acked::{Acked, Waiter};
use self::budget::Budget;
pub(crate) use self::last::LastTasks;
use self::numbers::Numbers;
use self::outgoing::{Outgoing, Push, Source};
use self::refusals::Refusals;
use super::context::Context;
use super::inquiries::Inquiries;
use super::{Counts, Limits, Stats};
use crate::copies::Amount;
use crate::invariants::invariant;
use crate::memory::compact;
use crate::mesh::{ClientId, Instance};
use crate::output::{Grouped, Inner, Output, PublishError, PushError, PushId};
use crate::wire::queues::Pushed;

/// The uncommitted tasks of this node's clients.
///
/// **Invariant:** each listed queue has tasks, and the budget counts exactly these tasks.
#[derive(Debug, Default)]
pub(super) struct Pushes {
    queues: BTreeMap<Bytes, Outgoing>,
    numbers: Numbers,
    budget: Budget,
    refusals: Refusals,
    /// How many tasks of this node's clients have been committed.
    committed: u64,
    /// Messages that were refused or dropped.
    counts: Counts,
    /// The node's clients are being disconnected.
    is_withdrawn: bool,
    /// The number of the newest task when [`Pushes::mark`] was called. A drain waits for the tasks
    /// up to this number.
    marked: u64,
    /// Which tasks may exceed the limits of their queues. It is set near the end of a drain.
    last: Option<LastTasks>,
}

impl Pushes {
    pub(super) fn budget(&self) -> &Budget {
        &self.budget
    }

    pub(super) fn len(&self) -> usize {
        self.budget.len()
    }

    /// Whether no tasks are left that must be committed before this node may stop. Publishers of
    /// acked messages continue until they are disconnected, so their messages do not count before
    /// that.
    pub(super) fn is_idle(&self) -> bool {
        self.budget.len() == 0 || !self.is_withdrawn && self.budget.are_all_awaited()
    }

    /// Notes which tasks are uncommitted now, so that a drain can wait for just these tasks.
    pub(super) fn mark(&mut self) {
        let newest = self.queues.values().filter_map(Outgoing::newest);
        self.marked = newest.max().unwrap_or(0);
    }

    /// One item for each uncommitted task that was pushed before the call of [`Self::mark`]: its
    /// PUSH socket, or `None` if it has another source.
    pub(super) fn marked(&self) -> impl Iterator<Item = Option<ClientId>> {
        let queues = self.queues.values();
        queues
            .flat_map(|it| it.up_to(self.marked))
            .map(|it| match it.source {
                Source::Pusher(client) => Some(client),
                _ => None,
            })
    }

    pub(super) fn open(&mut self, client: ClientId) {
        self.budget.open(client);
    }

    /// A pusher has disconnected. Its tasks stay.
    pub(super) fn close(&mut self, client: ClientId) {
        self.budget.close(client);
        self.refusals.close(client);
    }

    /// From now on, the limits refuse a client's pushes, instead of stopping its connection.
    pub(super) fn refuse_when_full(&mut self, client: ClientId) {
        self.refusals.open(client);
    }

    pub(super) fn resume(&mut self, client: ClientId, queue: &[u8]) {
        self.refusals.resume(client, queue);
    }

    pub(super) fn may_read(&self, client: ClientId, limits: &Limits) -> bool {
        self.budget.may_read(client, limits) || self.refusals.are_wanted_by(client)
    }

    pub(super) fn set_name(&mut self, client: ClientId, name: Option<&str>) {
        self.budget.set_name(client, name);
    }

    pub(super) fn has_share(&self, client: ClientId, limits: &Limits) -> bool {
        self.budget.has_share(client, limits) || self.refusals.are_wanted_by(client)
    }

    /// The numbers of the tasks, in the order of their arrival.
    pub(super) fn numbers(&self) -> BTreeSet<u64> {
        self.queues.values().flat_map(Outgoing::numbers).collect()
    }

    pub(super) fn committed(&self) -> u64 {
        self.committed
    }

    /// Adds the sizes and counts of pushed tasks to those of the node.
    pub(super) fn add_to(&self, stats: &mut Stats) {
        stats.taken += self.committed;
        stats.uncommitted += self.len();
        stats.counts.add(self.counts);
    }

    /// A message of a PUSH socket was not a valid task.
    pub(super) fn note_refused(&mut self) {
        self.counts.refused += 1;
    }

    /// The node's clients are being disconnected.
    pub(super) fn withdraw(&mut self) {
        self.is_withdrawn = true;
    }

    pub(super) fn is_withdrawn(&self) -> bool {
        self.is_withdrawn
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
                    self.note_refused();
                    wrong = Some(text);
                }
            }
        }
        queues.iter().for_each(|queue| self.send(context, queue));
        wrong
    }

    /// Adds published messages for groups. A full group drops them, unless `is_patient` lets them
    /// wait for room.
    pub(super) fn handle_grouped(
        &mut self,
        context: &mut Context,
        messages: &[Grouped],
        is_patient: bool,
    ) {
        let mut queues = Vec::new();
        for message in messages {
            let (queue, receipt) = (&message.queue, message.receipt);
            if !is_patient && self.is_group_full(context, queue, receipt.is_some()) {
                self.counts.unclaimed += 1;
                let error = Some(PublishError::GroupFull);
                let answer = receipt.map(|receipt| Output::Inner(Inner::GroupHas(receipt, error)));
                context.outputs.extend(answer);
                continue;
            }
            let source = Source::Publisher {
                receipt,
                is_patient,
            };
            self.add(context, source, queue.clone(), &message.body);
            if !queues.contains(&queue) {
                queues.push(queue);
            }
        }
        queues.iter().for_each(|queue| self.send(context, queue));
    }

    /// Whether a group refuses a new message. An acked message is also refused if the owner has
    /// reported the group as full, because its publisher must not wait for room.
    pub(super) fn is_group_full(&self, context: &Context, queue: &[u8], is_acked: bool) -> bool {
        let outgoing = self.queues.get(queue);
        let size = outgoing.map_or(Amount::default(), Outgoing::size);
        is_acked && outgoing.is_some_and(Outgoing::is_full)
            || (self.budget).is_group_full(size, self.queues.len(), &context.limits)
    }

    /// Adds tasks whose pusher wants acks.
    pub(super) fn handle_acked(
        &mut self,
        context: &mut Context,
        client: ClientId,
        all: Vec<AckedPush>,
    ) {
        let (mut queues, now) = (Vec::new(), context.now);
        // Check whether the pushes must be refused. The node stops reading from a pusher at its
        // limits, but pushes that were already read can exceed them.
        let is_edge = all.first().is_some_and(|it| it.previous.is_some());
        let refusal = self.refusal(context, client, is_edge);
        let has_refusals = self.refusals.are_wanted_by(client);
        for push in all {
            let mut is_full = || has_refusals && !self.admit(context, client, &push);
            if let Some(why) = refusal.or_else(|| is_full().then_some(PushError::QueueFull)) {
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
            // Let a resend wait for the same uncommitted task, instead of adding a second. The
            // owner could not deduplicate it if the queue stayed full until the idempotency key
            // expired.
            if let Some(acked) = outgoing.and_then(|it| it.find(push.key)) {
                if let Some((replaced, needs_answer)) = acked.add_waiter(waiter) {
                    self.budget.end_wait(replaced.client);
                    if needs_answer {
                        fail(context, replaced.client, replaced.id, PushError::Late);
                    }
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
            };
            let source = Source::Acked(client, Box::new(acked));
            self.add(context, source, push.queue, &push.body);
        }
        queues.iter().for_each(|queue| self.send(context, queue));
        context.start_ticking();
    }

    /// Why all pushes of a client are refused now, if they are. An edge that has used its share is
    /// paused, not refused: a refusal would break its uplink.
    fn refusal(&self, context: &Context, client: ClientId, is_edge: bool) -> Option<PushError> {
        if self.is_withdrawn {
            Some(PushError::Leaving)
        } else {
            let is_full = self.budget.refuses(client, context.limits)
                || !is_edge && self.budget.has_used_share(client, &context.limits);
            (is_full && !self.refusals.are_wanted_by(client)).then_some(PushError::Full)
        }
    }

    /// Whether to accept a push of a client that wants an error, instead of back-pressure, when a
    /// queue is full. The client's limits apply to each queue separately.
    fn admit(&mut self, context: &Context, client: ClientId, push: &AckedPush) -> bool {
        let outgoing = self.queues.get(&push.queue);
        let is_resend = outgoing.is_some_and(|it| it.has(push.key));
        let used = outgoing.map(|it| it.used_by(client)).unwrap_or_default();
        let queue_bytes = outgoing.map_or(0, |it| it.size().bytes);
        let has_room = is_resend
            || self
                .budget
                .has_room_in(client, queue_bytes, used, &context.limits);
        self.refusals.admit(client, push, has_room)
    }

    /// Adds a task. [`Pushes::send`] sends it.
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
        let new = |queue: &Bytes| Outgoing::new(context.owner_of(queue));
        self.queues.entry(queue).or_insert_with_key(new).add(push);
    }

    /// Sends as many tasks to the owner as may be in flight.
    fn send(&mut self, context: &mut Context, queue: &Bytes) {
        if let Some(outgoing) = self.queues.get_mut(queue) {
            outgoing.send(context, queue);
        }
    }

    /// Asks the owner for the ids of the committed tasks up to `number`, for the pushers that want
    /// them. Only the owner knows which pushes were deduplicated. Call this before
    /// [`Pushes::release`].
    pub(super) fn identify(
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
            inquiries.add(context, (client, id), queue.clone(), inquiry);
        }
    }

    /// The owner has taken over all tasks up to this number.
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
        let committed = outgoing.take_committed(number);
        if newest <= number
            && let Some((queue, _)) = self.queues.remove_entry(queue)
        {
            self.numbers.note_idle(queue, own);
        }
        self.committed += committed.len() as u64;
        self.budget.release(context, committed, outcome);
        invariant("the budget counts the uncommitted tasks", || {
            self.queues.is_empty() == (self.budget.len() == 0)
        });
        self.send(context, queue);
    }

    /// An owner has no room in a group. The messages stay, but their publishers wait no longer.
    pub(super) fn handle_full(&mut self, context: &mut Context, from: Instance, queue: &Bytes) {
        let outgoing = self.queues.get_mut(queue).into_iter();
        for receipt in outgoing.flat_map(|it| it.note_full(from)) {
            self.budget.refuse(context, receipt);
        }
    }

    /// Sends an error for each task that has waited too long.
    pub(super) fn report_late(&mut self, context: &mut Context) {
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

    /// A new session to a node begins. Tasks that were sent before may be lost.
    pub(super) fn handle_link_up(&mut self, context: &mut Context, peer: Instance) {
        for (queue, outgoing) in &mut self.queues {
            outgoing.repeat_for(context, queue, peer);
        }
    }

    /// Resends the last task of each queue that `peer` owns, to get a new ack. The peer has begun a
    /// new session to this node, so its acks may be lost, and it cannot repeat them for queues that
    /// it has forgotten since.
    pub(super) fn handle_linked_back(&mut self, context: &mut Context, peer: Instance) {
        for (queue, outgoing) in &mut self.queues {
            outgoing.repeat_last_for(context, queue, peer);
        }
    }

    /// An owner reports that tasks are missing.
    pub(super) fn handle_missing(&mut self, context: &mut Context, from: Instance, queue: &Bytes) {
        if let Some(outgoing) = self.queues.get_mut(queue) {
            outgoing.repeat_for(context, queue, from);
        }
    }

    /// Queues may have new owners, which get the uncommitted tasks.
    pub(super) fn handle_topology(&mut self, context: &mut Context) {
        for (queue, outgoing) in &mut self.queues {
            outgoing.follow_owner(context, queue);
        }
    }
}

/// Why this node need not keep some tasks any longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The owner has committed the tasks, so their clients get acks.
    Committed,
    /// Only the owner has the tasks, and this node drains. Their clients get `timeout`.
    Unreplicated,
}

fn fail(context: &mut Context, client: ClientId, id: PushId, why: PushError) {
    let answer = Inner::Pushed(client, id, Some(why));
    context.outputs.push_back(Output::Inner(answer));
}
