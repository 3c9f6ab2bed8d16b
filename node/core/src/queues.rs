//! Work queues: two nodes store each task from a PUSH socket until a worker at any node has done
//! it.
//!
//! [`Queues`] is a pure state machine like the router: pass one input (`handle_*`), drain
//! [`Queues::poll_output`], then wait for the next input or [`Queues::next_deadline`].
//!
//! A node has four roles, each with its own module. A task passes them in this order:
//!
//! - `pusher`, at the pusher's node, keeps the task until it is committed.
//! - `owner`, at the owner of the queue, commits the task and gives it to a worker, and then to
//!   others if necessary.
//! - `replica`, at another node, stores the replica. If the owner dies, that node continues with it
//!   as the owner.
//! - `worker`, at the worker's node, passes the task to the worker, and reports the outcome to the
//!   owner.
//!
//! The owner and the replica each have a `copy` of a queue: its tasks and its finished ids. When
//! two copies meet, they are merged (`owner/queue/merge.rs`), never replaced. A `disk` is one more
//! copy, and acks wait for its sync.
//!
//! No step, batch or message grows with a backlog. Copies move as `pieces` through the windows in
//! the `context`, and work on many tasks takes several steps.
//!
//! A client's node also sends `inquiries` about single tasks to their owner. And every node is a
//! `witness` of the commands that remove tasks or pause a queue.
//!
//! The roles only communicate with messages, also within a node. They share only the `context`.
//! `timers` lists all that time can do to a task.
//!
//! A *job* is one run of a task at a worker. A task is *marked* if a worker may have had it before:
//! its id then ends in a *redelivery mark*, a number that tells its deliveries apart. A worker that
//! has lost its connection *reclaims* its task by reporting progress with that mark.

mod clients;
mod context;
mod copy;
mod disk;
mod dispatch;
mod explain;
mod failure;
mod inquiries;
mod leaving;
mod limits;
mod operations;
mod outboxes;
mod owner;
mod pieces;
mod pusher;
mod replica;
mod sequences;
mod stats;
mod timers;
mod witness;
mod worker;

use self::context::Context;
use self::copy::Former;
pub(crate) use self::disk::Replaced;
use self::inquiries::Inquiries;
pub use self::limits::Limits;
pub use self::operations::{
    Bulk, BulkAction, BulkStep, Operated, Operation, RunningTask, WaitingTask,
};
pub(crate) use self::outboxes::{LongestWait, OutboxEntry, QueueSize};
pub(crate) use self::owner::Cursor;
use self::owner::QueueOwner;
pub use self::owner::{BlockedTopic, FailingTask, LongestJob};
use self::pusher::Pushes;
pub(crate) use self::pusher::{AckedPush, LastTasks};
use self::replica::Replicas;
pub use self::stats::{Counts, DeadTask, FailingTasks, QueueStats, Stats, WorkerLoad};
use self::timers::{EXPIRY_EVERY, SHORT_TASK_TIME};
use self::worker::Workers;
use crate::memory::Budgets;
use crate::mesh::{Instance, Mesh, Time};
pub use crate::output::DropReason;
use crate::output::Output;
use crate::settings::WorkQueueRule;
use crate::wire::queues::{Job, Message};

/// The work queues of one node. Passes each input to the node's roles that it concerns: pusher,
/// owner, replica or worker.
///
/// **Invariant:** these roles send each other messages even within one node. A method that takes
/// `now` handles all such local messages that it causes before it returns.
#[derive(Debug)]
pub struct Queues {
    context: Context,
    next_expiry: Time,
    pushes: Pushes,
    inquiries: Inquiries,
    owner: QueueOwner,
    replicas: Replicas,
    workers: Workers,
}

impl Queues {
    /// Creates the work queues of a node that knows no other node yet.
    pub fn new(me: Instance, limits: Limits) -> Self {
        Self {
            context: Context::new(me, limits),
            pushes: Pushes::default(),
            inquiries: Inquiries::default(),
            owner: QueueOwner::new(&limits),
            replicas: Replicas::default(),
            workers: Workers::default(),
            next_expiry: Time::ZERO,
        }
    }

    /// Replaces the rules for work queues. The new rules also apply to tasks that are already
    /// queued.
    pub fn handle_rules(&mut self, rules: &[WorkQueueRule]) {
        self.context.set_rules(rules);
    }

    pub(crate) fn handle_budgets(&mut self, budgets: Budgets) {
        self.context.budgets = budgets;
    }

    /// The tasks that this node's clients have pushed, and that are not committed yet.
    pub(crate) fn pushes(&self) -> &Pushes {
        &self.pushes
    }

    pub(crate) fn pushes_mut(&mut self) -> &mut Pushes {
        &mut self.pushes
    }

    /// This node as the owner of queues.
    pub(crate) fn owner(&self) -> &QueueOwner {
        &self.owner
    }

    pub(crate) fn owner_mut(&mut self) -> &mut QueueOwner {
        &mut self.owner
    }

    /// The workers that are connected to this node.
    pub(crate) fn workers(&self) -> &Workers {
        &self.workers
    }

    /// The next output, oldest first. The driver must drain all outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.context.outputs.pop_front()
    }

    /// When to call [`Queues::handle_timeout`], if ever.
    pub fn next_deadline(&self) -> Option<Time> {
        self.context
            .next_tick()
            .into_iter()
            .chain(self.context.steps.due())
            .min()
    }

    /// Sets the current time, at the start of each input.
    fn enter(&mut self, now: Time) {
        self.context.now = now;
    }

    /// Notes which tasks are in the messages that this node has sent, and that peers have not acked
    /// yet. Such a task does not time out, because it may not have reached its worker.
    pub(crate) fn note_in_transit<'a>(&mut self, unacked: impl Iterator<Item = &'a Message>) {
        let context = &mut self.context;
        context.outbox.note_in_transit(&context.mesh, unacked);
    }

    /// Handles a message that this node has sent to the peer `to`, which has gone without acking
    /// it. If the message reports the outcomes of tasks, it is saved for the queue's next owner.
    /// The caller must call [`Queues::handle_mesh`] afterwards.
    pub(crate) fn note_lost(&mut self, to: Instance, message: &Message) {
        self.workers.note_lost(&mut self.context, to, message);
    }

    /// Does the work that is due at [`Queues::next_deadline`].
    pub fn handle_timeout(&mut self, now: Time) {
        self.enter(now);
        self.context.steps.begin(now);
        if self.context.next_tick().is_some_and(|at| at <= now) {
            self.tick();
        }
        while let Some(queue) = self.context.steps.next_queue() {
            self.owner.resume(&mut self.context, &queue);
        }
        // Reset the limit on the work in one step before promoting and dropping replicas. The owned
        // queues above may have used it up, and the replicas would then never get a turn.
        self.context.steps.begin(now);
        self.advance_spares();
        self.dispatch_local();
    }

    /// Runs the periodic checks of workers, inquiries, owned queues and pushes. Schedules another
    /// tick only if something is left to check.
    fn tick(&mut self) {
        if self.context.now >= self.next_expiry {
            self.expire();
        }

        // Check this node's workers first, so that their reports of progress reach the queues owned
        // here before these look for tasks that have timed out.
        self.workers.check(&mut self.context);
        self.inquiries.check(&mut self.context);
        self.dispatch_local();

        let context = &mut self.context;
        let is_memory_limited = context.limits.shared_bytes < context.limits.all_bytes;
        let replica_bytes = if is_memory_limited {
            self.replicas.bytes()
        } else {
            0
        };
        self.owner.check(context, replica_bytes);
        context.stop_ticking();
        self.pushes.announce_last(context);
        self.pushes.resume_publishers(context);

        let has_copies = !self.owner.is_empty()
            || !self.replicas.is_empty()
            || !context.parked.is_empty()
            || !context.incoming.is_empty()
            || !context.witnessed.is_empty();
        let is_awaited = self.pushes.budget().is_awaited() || !self.inquiries.is_empty();
        let is_full = self.pushes.budget().is_at_hard_limit(&context.limits);
        if has_copies || self.workers.needs_checks() || is_awaited || is_full {
            context.start_ticking();
        }
    }

    fn expire(&mut self) {
        self.next_expiry = self.context.now + EXPIRY_EVERY;
        self.pushes.expire(&mut self.context);
        self.replicas.promote_orphans(&self.context);
        let has_node_gone = false;
        self.promote_parked(has_node_gone);
        self.advance_spares();
        self.review_witnessed();
        let task_bytes = self.held_bytes();
        let context = &mut self.context;
        context.expire_incoming();
        let ids = self.owner.ids().chain(self.replicas.ids());
        copy::forget_old(context, ids.collect(), task_bytes);
        for queue in context.parked.check(context.now) {
            context.send(context.owner_of(&queue), Message::AskFinished { queue });
        }
    }

    /// Merges parked tasks, which this node has handed off but left on its disk, back into their
    /// queues. Does so only if a node has gone, which may have had their other copy, or if parking
    /// is no longer needed.
    fn promote_parked(&mut self, has_node_gone: bool) {
        let context = &mut self.context;
        let spares = self.replicas.spares_mut();
        for (queue, copy) in context.parked.take_due(&context.mesh, has_node_gone) {
            spares.promote(queue, copy, Former::default());
        }
        if has_node_gone {
            spares.promote_parked();
        }
    }

    /// Adapts the queues to a change of the mesh's nodes or ring. If an owner has died, this node
    /// promotes its replicas of that owner's queues, and resends its pushers' uncommitted tasks to
    /// the next owner.
    pub fn handle_mesh(&mut self, mesh: &Mesh, now: Time) {
        self.enter(now);
        let context = &mut self.context;
        let gone: Vec<Instance> = context
            .mesh
            .live()
            .difference(mesh.live())
            .copied()
            .collect();
        for node in &gone {
            for message in context.outbox.take_messages(*node) {
                self.workers.note_lost(context, *node, &message);
            }
        }

        let former_ring = context.set_mesh(mesh);
        self.workers.check_pause(context);
        self.owner.mark_cut_off(context);
        self.workers.mark_cut_off(context);

        if !gone.is_empty() && mesh.live().is_empty() && mesh.knows_disks() {
            // This node is now alone, so mark all tasks as redelivered. The nodes that have gone
            // still have the tasks on their disks. They could restart on the other side of a
            // network partition, and deliver the same tasks without this node knowing.
            self.owner.mark_all(context);
            self.workers.mark_all();
        }

        self.workers.handle_nodes(context);
        if !gone.is_empty() {
            self.replicas.promote_of(&gone);
        }
        if let Some(former) = &former_ring {
            self.hand_off_witnessed(former);
        }
        self.promote_parked(!gone.is_empty());
        self.advance_spares();

        let context = &mut self.context;
        self.pushes.handle_topology(context);
        if let Some(former) = former_ring {
            self.workers.handle_ring(context, &former);
        }
        self.owner.rebalance(context);
        self.dispatch_local();
    }

    /// Handles the start of a new session to a peer. Messages of the previous session may have been
    /// lost, so this node resends what the peer needs, such as workers' registrations and
    /// uncommitted tasks.
    pub fn handle_link_up(&mut self, peer: Instance, now: Time) {
        self.enter(now);
        let context = &mut self.context;
        for message in context.outbox.take_messages(peer) {
            if let Message::Moved { queue, .. } = &message {
                context.ask_to_park(peer, queue);
            }
            // Of the unsent messages for the peer, queue again only workers' reports and acks of
            // hand-offs, because nothing would repeat them. Drop the others: the calls below
            // rebuild them from the current state.
            if let Message::Done { .. }
            | Message::Job(Job::Holding { .. })
            | Message::Failed { .. }
            | Message::Moved { .. } = message
            {
                context.send(peer, message);
            }
        }

        self.workers.send_registrations(context, peer);
        context.send(peer, Message::TellRegistrations);
        self.pushes.handle_link_up(context, peer);
        self.inquiries.handle_session(peer);
        context.repeat_notices(peer);
        self.replicas.handle_link_up(context, peer);
        self.owner.handle_link_up(context, peer);
        self.workers.handle_link_up(context, peer);
        self.dispatch_local();
    }

    /// Takes the next message about work queues that is to be sent to `peer`.
    pub fn take_message(&mut self, peer: Instance) -> Option<Message> {
        let message = self.context.outbox.take_message(peer);
        message.or_else(|| self.workers.take_message(&mut self.context, peer))
    }

    /// Notes which messages about work queues wait to be sent to a peer now, including acks and
    /// workers' reports. The peer has sent a barrier, and this node may answer it only after these
    /// messages.
    pub(crate) fn note_barrier(&mut self, peer: Instance) {
        let messages = Vec::from_iter(std::iter::from_fn(|| self.take_message(peer)));
        self.context.outbox.note_barrier(peer, messages);
    }

    pub(crate) fn may_answer_barrier(&self, peer: Instance) -> bool {
        self.context.outbox.may_answer_barrier(peer)
    }

    /// Whether this node has a copy of a queue that `peer` now owns, and has not yet begun to hand
    /// that copy off to the peer.
    pub(crate) fn delays_handoff(&self, peer: Instance) -> bool {
        let mut merging = self.replicas.spares().unmerged_amounts();
        self.owner.delays_handoff(&self.context, peer)
            || merging.any(|(queue, _)| self.context.owner_of(queue) == peer)
    }

    /// Notes that a peer now has the same ring as this node. Under an older ring, the peer may have
    /// handed off queues to this node that the peer now owns itself. The next tick hands these
    /// queues back.
    pub(crate) fn note_same_ring(&mut self, peer: Instance) {
        self.owner.note_same_ring(&self.context, peer);
    }

    /// Whether the peer should be asked to ack this message at once. That is so if the message
    /// delivers tasks of a queue with a short task timeout (`time`). A task cannot time out until
    /// its message is acked, so a late ack would stretch that timeout.
    pub(crate) fn awaits_ack(&self, message: &Message) -> bool {
        let is_short = |queue: &[u8]| self.context.rule(queue).time < SHORT_TASK_TIME;
        matches!(message, Message::Give { queue, .. } if is_short(queue))
    }

    /// A message has arrived over the link from a node.
    pub fn handle_message(&mut self, from: Instance, mut message: Message, now: Time) {
        self.enter(now);
        message.compact();
        self.dispatch(from, message);
        self.dispatch_local();
    }

    /// The nodes whose finished ids a queue has awaited for unusually long.
    pub(crate) fn overdue_senders(&self) -> impl Iterator<Item = Instance> {
        self.context.incoming.overdue()
    }
}
