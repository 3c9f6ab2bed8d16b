//! Limits the memory of the uncommitted tasks at the pusher's node, for each client and for all
//! clients together.

use std::collections::{BTreeSet, HashMap};

use super::Outcome;
use super::acked::Waiter;
use super::outgoing::{Push, Source};
use super::shares::{Fullness, Shares, Usage};
use crate::invariants::invariant;
use crate::mesh::ClientId;
use crate::output::{Inner, Output, PublishError, PushError, Receipt};
use crate::queues::Limits;
use crate::queues::context::Context;

/// When the node's memory budget for uncommitted tasks is used up, each queue may still use `budget
/// / QUEUE_SHARES` bytes, so that full queues do not block the others. This many queues can do so
/// before the hard limit of twice the budget is reached.
const QUEUE_SHARES: usize = 64;

/// A few large tasks for a full queue can reach the hard limit. Beyond it, the budget divided by
/// this is reserved for acked pushes to queues that stay within their share.
const RESERVE_SHARES: usize = 2;

/// After this many checks in a row at the hard limit, the tasks count as stuck. Until then, clients
/// wait instead of getting errors, because a busy node reaches that limit, too.
const STUCK_AFTER_CHECKS: u8 = 2;

/// Limits the memory of this node's uncommitted tasks, and counts the acks that its clients wait
/// for.
///
/// **Invariant:** a task is counted from [`Budget::add`] until [`Budget::release`], even if its
/// client has disconnected. If the limits have stopped the reading from a client, an output tells
/// the driver when to resume.
#[derive(Debug, Default)]
pub(in crate::queues) struct Budget {
    pushers: HashMap<ClientId, Pusher>,
    shares: Shares,
    tasks: usize,
    /// How many acks this node's clients still wait for, for pushed tasks and for messages to
    /// groups.
    awaited: usize,
    /// The bytes of uncommitted pushed tasks (`bytes`), and of uncommitted messages for groups
    /// (`grouped_bytes`).
    bytes: usize,
    grouped_bytes: usize,
    /// The part of `bytes` that takes the reserve for small pushes.
    reserved_bytes: usize,
    /// How many checks have found the node at its hard limit since it was last below.
    full_checks: u8,
}

/// A client that pushes tasks.
#[derive(Debug, Default)]
struct Pusher {
    used: Used,
    /// For how many acks the client waits.
    awaited: usize,
    /// Whether the node can answer the client's pushes with an error, unlike those of a PUSH socket
    /// or an edge.
    takes_errors: bool,
}

/// The count and the bytes of one client's uncommitted tasks, either in one queue or over all
/// queues.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Used {
    tasks: usize,
    bytes: usize,
}

impl Budget {
    pub(super) fn len(&self) -> usize {
        self.tasks
    }

    pub(super) fn open(&mut self, client: ClientId) {
        self.pushers.insert(client, Pusher::default());
    }

    /// Forgets a client that has disconnected. Its uncommitted tasks still count against the node's
    /// memory budget.
    pub(super) fn close(&mut self, client: ClientId) {
        self.pushers.remove(&client);
    }

    pub(super) fn set_name(&mut self, client: ClientId, name: Option<&str>) {
        self.shares.set_name(client, name);
    }

    /// Whether the limits on uncommitted tasks let the node read more pushes from this client's
    /// socket. For a restricted client, [`Self::has_share`] must be true as well.
    pub(super) fn may_read(&self, client: ClientId, limits: &Limits) -> bool {
        let Some(pusher) = self.pushers.get(&client) else {
            return true;
        };

        // Only its next push shows whether the client pushes to one of the stuck queues.
        let may_try = self.is_stuck() && pusher.takes_errors && pusher.used.is_empty();
        may_try || (!pusher.used.is_full(limits) && pusher.used.has_room_in(self.usage(limits)))
    }

    fn is_stuck(&self) -> bool {
        self.full_checks >= STUCK_AFTER_CHECKS
    }

    pub(in crate::queues) fn is_at_hard_limit(&self, limits: &Limits) -> bool {
        self.fullness(limits) == Fullness::Overfull
    }

    /// Notes whether the node stays at its hard limit. Call it once a second.
    pub(super) fn check(&mut self, context: &mut Context) {
        if self.is_at_hard_limit(&context.limits) && !self.is_stuck() {
            self.full_checks += 1;
            if self.is_stuck() {
                self.wake_all(context);
            }
        }
    }

    fn wake_all(&self, context: &mut Context) {
        let pushers = self
            .pushers
            .keys()
            .copied()
            .collect::<BTreeSet<_>>()
            .into_iter();
        context.outputs.extend(pushers.map(Output::Client));
    }

    /// Whether a push may take the reserve beyond the hard limit. `queue_bytes` are the uncommitted
    /// bytes of its queue, including the push.
    pub(super) fn fits_reserve(
        &self,
        client: ClientId,
        queue_bytes: usize,
        limits: &Limits,
    ) -> bool {
        queue_bytes <= limits.uncommitted_bytes / QUEUE_SHARES
            && self.reserved_bytes < limits.uncommitted_bytes / RESERVE_SHARES
            && !self.has_used_share(client, limits)
    }

    /// Notes that the node can answer this client's pushes with an error.
    pub(super) fn note_takes_errors(&mut self, client: ClientId) {
        self.pushers.entry(client).or_default().takes_errors = true;
    }

    /// Whether a restricted client is within its share of the memory budget for uncommitted tasks,
    /// so that the node may read from its socket. The driver is not notified when this becomes true
    /// again, so it must poll.
    pub(super) fn has_share(&self, client: ClientId, limits: &Limits) -> bool {
        match (self.pushers.get(&client), self.share(client, limits)) {
            (Some(pusher), Some(share)) => pusher.used.has_room_in(share),
            _ => true,
        }
    }

    pub(super) fn has_used_share(&self, client: ClientId, limits: &Limits) -> bool {
        self.share(client, limits)
            .is_some_and(|it| it.fullness() == Fullness::Overfull)
    }

    /// Whether `client` may push another task to a queue. `used` counts this client's uncommitted
    /// tasks for that queue, and `queue_bytes` those of all clients. A queue with few such bytes
    /// has room even if other queues have used up the node's memory budget.
    pub(super) fn has_room_in(
        &self,
        client: ClientId,
        queue_bytes: usize,
        used: Used,
        limits: &Limits,
    ) -> bool {
        let fits = |usage: Usage| {
            let is_small = queue_bytes < usage.limit / QUEUE_SHARES;
            (is_small && usage.fullness() < Fullness::Overfull) || used.has_room_in(usage)
        };
        !used.is_full(limits)
            && fits(self.usage(limits))
            && self.share(client, limits).is_none_or(fits)
    }

    pub(in crate::queues) fn is_awaited_by(&self, client: ClientId) -> bool {
        self.pushers.get(&client).is_some_and(|it| it.awaited > 0)
    }

    /// Whether any client waits for the ack of a pushed task, or of a message to a group.
    pub(in crate::queues) fn is_awaited(&self) -> bool {
        self.awaited > 0
    }

    /// Estimates whether every uncommitted task has a client that waits for its ack, by comparing
    /// the number of tasks with the number of awaited acks.
    pub(super) fn are_all_awaited(&self) -> bool {
        self.tasks <= self.awaited
    }

    /// Whether a client's pushes that ask for an ack must get an error. They must when the
    /// uncommitted tasks of this client, or of all clients together, have reached twice their
    /// limit.
    pub(super) fn refuses(&self, client: ClientId, mut limits: Limits) -> bool {
        // Refuse only at twice the limits at which back-pressure begins. Back-pressure does not
        // stop a pusher that is also a worker: the node keeps reading from it, to get its reports
        // about tasks.
        limits.pusher_tasks *= 2;
        limits.pusher_bytes *= 2;
        let pusher = self.pushers.get(&client);
        pusher.is_some_and(|it| it.used.is_full(&limits)) || self.is_at_hard_limit(&limits)
    }

    pub(super) fn pushed_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn grouped_bytes(&self) -> usize {
        self.grouped_bytes
    }

    /// Counts an uncommitted task towards the node's budget and its client's share, until
    /// [`Self::release`].
    pub(super) fn add(&mut self, push: &mut Push) {
        let bytes = push.cost();
        self.tasks += 1;
        self.reserved_bytes += push.reserved_bytes();

        match push.source {
            Source::Pusher(client) | Source::Acked(client, _) => {
                self.bytes += bytes;
                push.share = self.shares.add(client, bytes);
                if let Some(pusher) = self.pushers.get_mut(&client) {
                    pusher.used.add(bytes);
                }
            }
            Source::Publisher { receipt, .. } => {
                self.grouped_bytes += bytes;
                if receipt.is_some() {
                    self.awaited += 1;
                }
            }
        }
    }

    /// Counts one more push for whose ack `client` waits.
    pub(super) fn begin_wait(&mut self, client: ClientId) {
        self.pushers.entry(client).or_default().awaited += 1;
        self.awaited += 1;
    }

    /// Stops counting one push for whose ack `client` has waited, for example because it was
    /// answered.
    pub(super) fn end_wait(&mut self, client: ClientId) {
        self.awaited -= 1;
        if let Some(pusher) = self.pushers.get_mut(&client) {
            pusher.awaited -= 1;
        }
    }

    /// Answers the published message that `receipt` identifies with the error that its group is
    /// full, and stops counting its ack as awaited.
    pub(super) fn refuse(&mut self, context: &mut Context, receipt: Receipt) {
        self.awaited -= 1;
        let answer = Inner::GroupHas(receipt, Some(PublishError::GroupFull));
        context.outputs.push_back(Output::Inner(answer));
    }

    /// Stops counting the memory of these tasks, which their owner has taken over. Answers the
    /// clients that wait for their acks, and resumes the reading from clients that have room again.
    pub(super) fn release(&mut self, context: &mut Context, pushes: Vec<Push>, outcome: Outcome) {
        let fullness = self.fullness(&context.limits);
        for push in pushes {
            self.release_one(context, push, outcome, fullness);
        }
        invariant("without tasks, no bytes count and no client waits", || {
            self.tasks > 0 || self.bytes + self.grouped_bytes + self.awaited == 0
        });
        if self.fullness(&context.limits) < fullness {
            self.full_checks = 0;
            self.wake_all(context);
        }
    }

    /// Stops counting the memory of one task, answers the clients that wait for its ack, and
    /// resumes the reading from its pusher if that has room again. `fullness` is the state of the
    /// node's budget before this batch of tasks was released.
    fn release_one(
        &mut self,
        context: &mut Context,
        push: Push,
        outcome: Outcome,
        fullness: Fullness,
    ) {
        let bytes = push.cost();
        let has_failed = outcome == Outcome::Unreplicated;
        self.tasks -= 1;
        self.reserved_bytes -= push.reserved_bytes();

        let client = match push.source {
            Source::Pusher(client) => client,
            Source::Acked(client, acked) => {
                for Waiter { client, id, .. } in acked.waiters {
                    self.end_wait(client);
                    let answer = Inner::Pushed(client, id, has_failed.then_some(PushError::Late));
                    context.outputs.push_back(Output::Inner(answer));
                }
                client
            }
            Source::Publisher { receipt, .. } => {
                self.grouped_bytes -= bytes;
                if let Some(receipt) = receipt {
                    self.awaited -= 1;
                    let answer = Inner::GroupHas(receipt, has_failed.then_some(PublishError::Late));
                    context.outputs.push_back(Output::Inner(answer));
                }
                return;
            }
        };
        self.bytes -= bytes;
        if let Some(name) = &push.share {
            self.shares.remove(name, bytes);
        }

        if let Some(pusher) = self.pushers.get_mut(&client) {
            let used = &mut pusher.used;
            let was_full = used.is_full(&context.limits);
            used.remove(bytes);
            let has_room = was_full && !used.is_full(&context.limits);
            if has_room || (fullness >= Fullness::Full && used.is_empty()) {
                context.outputs.push_back(Output::Client(client));
            }
        }
    }

    /// How full the node's memory budget for uncommitted tasks is.
    fn fullness(&self, limits: &Limits) -> Fullness {
        self.usage(limits).fullness()
    }

    fn usage(&self, limits: &Limits) -> Usage {
        let bytes = self.bytes;
        let limit = limits.uncommitted_bytes;
        Usage { bytes, limit }
    }

    fn share(&self, client: ClientId, limits: &Limits) -> Option<Usage> {
        self.shares.usage(client, self.usage(limits))
    }
}

impl Used {
    pub(super) fn add(&mut self, bytes: usize) {
        self.tasks += 1;
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, bytes: usize) {
        self.tasks -= 1;
        self.bytes -= bytes;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks == 0
    }

    /// Whether a client whose uncommitted tasks are `self` may push another task, given the `usage`
    /// of a memory budget that it shares with other connections.
    fn has_room_in(&self, usage: Usage) -> bool {
        match usage.fullness() {
            Fullness::HasRoom => true,
            // The shared budget is used up. Accept a task only from a client that has no
            // uncommitted task, so that every client still makes progress.
            Fullness::Full => self.is_empty(),
            // At twice the budget, accept no task at all. If each client could still push one task,
            // an endless series of new connections would use unlimited memory.
            Fullness::Overfull => false,
        }
    }

    fn is_full(&self, limits: &Limits) -> bool {
        self.tasks >= limits.pusher_tasks || self.bytes >= limits.pusher_bytes
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::mesh::{Instance, Time};
    use crate::names::groups::name;
    use crate::output::{DropReason, Grouped};
    use crate::queues::Queues;
    use crate::queues::pusher::groups::MAX_GROUPED_TASKS;
    use crate::wire::{MessageSeq, StreamId};

    fn grouped(receipt: Option<crate::output::Receipt>) -> Grouped {
        Grouped {
            queue: Bytes::from_static(b"$group.g A"),
            body: Bytes::from_static(b"\0\x01A"),
            receipt,
            publisher: None,
        }
    }

    #[test]
    fn groups_that_take_nothing_leave_room_for_others() {
        let limits = Limits {
            queue_tasks: 0,
            uncommitted_bytes: 10_000,
            ..Limits::default()
        };
        let mut queues = Queues::new(Instance(1), limits);
        let message = |group: &str| Grouped {
            queue: name(group.as_bytes(), b"A"),
            ..grouped(None)
        };
        for group in 0..20 {
            let stuck = message(&format!("stuck{group}"));
            queues.handle_grouped(&vec![stuck; 1000], Time::ZERO);
        }
        let dropped = queues.stats().counts.unclaimed;
        assert!(dropped > 19_000, "{dropped}");
        queues.handle_grouped(&[message("busy")], Time::ZERO);
        assert_eq!(queues.stats().counts.unclaimed, dropped);
    }

    #[test]
    fn messages_for_a_full_group_are_dropped_and_reported() {
        let limits = Limits {
            queue_tasks: 10,
            ..Limits::default()
        };
        let mut queues = Queues::new(Instance(1), limits);
        queues.handle_grouped(&vec![grouped(None); MAX_GROUPED_TASKS], Time::ZERO);
        queues.handle_grouped(&vec![grouped(None); 10], Time::ZERO);
        assert_eq!(queues.stats().counts.unclaimed, 0);
        let now = queues.next_deadline().unwrap();
        queues.handle_timeout(now);
        queues.handle_grouped(
            &[
                grouped(None),
                grouped(Some((StreamId::new(3), MessageSeq::new(7)))),
            ],
            now,
        );
        assert_eq!(queues.stats().counts.unclaimed, 2);
        let outputs: Vec<Output> = std::iter::from_fn(|| queues.poll_output()).collect();
        let refusal = Inner::GroupHas(
            (StreamId::new(3), MessageSeq::new(7)),
            Some(PublishError::GroupFull),
        );
        let report = Output::TasksDropped(grouped(None).queue, DropReason::GroupBehind);
        assert_eq!(outputs, [report, Output::Inner(refusal)]);
    }
}
