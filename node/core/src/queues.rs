//! Work queues: two nodes store each task from a PUSH socket until a worker at any node has done
//! it.
//!
//! [`Queues`] is a pure state machine like the router: pass one input (`handle_*`), drain
//! [`Queues::poll_output`], then wait for the next input or [`Queues::next_deadline`].
//!
//! A node has four roles, each with its own type. A task passes them in this order:
//!
//! - `Pushes`, at the pusher's node, keeps the task until it is committed.
//! - `QueueOwner`, at the owner of the queue, commits the task and gives it to a worker, and then
//!   to others if necessary.
//! - `Replicas`, at another node, stores the replica. If the owner dies, the `QueueOwner` of that
//!   node continues with it.
//! - `Workers`, at the worker's node, passes the task to the worker, and reports the outcome to the
//!   owner. `registering` moves workers to a new owner.
//!
//! The owner and the replica each have a `copy` of a queue: its tasks and its finished ids. When
//! two copies meet, they are merged (`owned/merge.rs`), never replaced. A disk is one more
//! copy (`stored`), and acks wait for its sync.
//!
//! The roles only communicate with messages, also within a node. They share only the `Context`.

mod clients;
mod context;
mod copy;
mod disk;
mod dispatch;
mod failure;
mod limits;
mod older;
mod operations;
mod owner;
mod pusher;
mod replica;
mod standalone;
mod stats;
mod worker;
mod wrappers;

use std::collections::BTreeSet;

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use self::context::Context;
pub use self::limits::Limits;
pub use self::operations::{Operated, Operation, WaitingTask};
use self::owner::QueueOwner;
pub(crate) use self::owner::backup::Cursor;
use self::pusher::Pushes;
pub(crate) use self::pusher::acked::AckedPush;
use self::replica::Replicas;
pub use self::stats::{Counts, DeadTask, QueueStats, Stats};
use self::worker::Workers;
pub(crate) use self::wrappers::{Backup, Stored, held_bytes};
use crate::command::Command;
use crate::mesh::{ClientId, Instance, Mesh, Time};
use crate::output::{Grouped, Output};
use crate::settings::WorkQueueRule;
use crate::wire::queues::{Job, Message};

/// How often all copies are searched for old ids.
const EXPIRY: Time = Time::from_secs(1);

/// The work queues of one node.
#[derive(Debug)]
pub struct Queues {
    context: Context,
    next_expiry: Time,
    /// Its own view of the mesh, unless [`Queues::handle_mesh`] provides one.
    own_mesh: Option<Box<Mesh>>,
    pushes: Pushes,
    owner: QueueOwner,
    replicas: Replicas,
    workers: Workers,
}

impl Queues {
    /// Creates a core that knows no other node.
    pub fn new(me: Instance, limits: Limits) -> Self {
        Self {
            context: Context::new(me, limits),
            pushes: Pushes::default(),
            owner: QueueOwner::new(&limits),
            replicas: Replicas::default(),
            workers: Workers::default(),
            next_expiry: Time::ZERO,
            own_mesh: Some(Box::new(Mesh::new(me))),
        }
    }

    /// Replaces the queue rules, also for existing tasks.
    pub fn handle_rules(&mut self, rules: &[WorkQueueRule]) {
        self.context.set_rules(rules);
    }

    /// The next output, oldest first. The driver must drain all outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.context.outputs.pop_front()
    }

    /// When to call [`Queues::handle_timeout`], if ever.
    pub fn next_deadline(&self) -> Option<Time> {
        self.context.next_tick
    }

    /// Sets the time of an input.
    fn enter(&mut self, now: Time) {
        self.feed_mesh(now, |_| {});
    }

    /// Notes the unacked messages on the links. Their tasks do not time out.
    pub(crate) fn note_in_transit<'a>(&mut self, unacked: impl Iterator<Item = &'a Message>) {
        self.context.note_in_transit(unacked);
    }

    /// The deadline has passed.
    pub fn handle_timeout(&mut self, now: Time) {
        self.feed_mesh(now, |mesh| mesh.handle_timeout(now));
        let context = &mut self.context;
        if context.next_tick.is_some_and(|at| at <= now) {
            if now >= self.next_expiry {
                self.next_expiry = now + EXPIRY;
                self.pushes.report_late(context);
                let orphans = self.replicas.take_orphans(context);
                self.owner.adopt(context, orphans);
                let owned = self.owner.queues.iter_mut();
                let owned = owned.map(|(name, it)| (name, it.copy_to_expire()));
                copy::forget_old(context, owned.chain(self.replicas.copies()).collect());
                context.check_parked();
            }
            // This comes first, so that the tasks of this node's workers do not time out.
            self.workers.check(context);
            self.dispatch_local();
            let context = &mut self.context;
            self.owner.check(context);
            context.next_tick = None;
            let has_copies = !self.owner.is_empty() || !self.replicas.is_empty();
            let has_copies = has_copies || !context.parked.queues.is_empty();
            if has_copies || self.workers.needs_checks() || self.pushes.is_awaited() {
                context.start_ticking();
            }
        }
        self.dispatch_local();
    }

    /// The mesh has changed. If an owner has died, its replicas are promoted, and uncommitted tasks
    /// are sent to the next owner.
    pub fn handle_mesh(&mut self, mesh: &Mesh, now: Time) {
        (self.own_mesh, self.context.now) = (None, now);
        self.take_mesh(mesh);
    }

    fn take_mesh(&mut self, mesh: &Mesh) {
        let context = &mut self.context;
        let pause = mesh.pause().filter(|it| Some(*it) != context.mesh.pause());
        let gone = context.mesh.live().difference(mesh.live());
        let gone: Vec<Instance> = gone.copied().collect();
        let has_ring_changed = context.set_mesh(mesh);
        if let Some(pause) = pause {
            self.owner.handle_pause(context, pause);
        }
        self.owner.mark_cut_off(context, pause.is_some());
        self.workers.mark_cut_off(context);
        if has_ring_changed {
            self.owner.handle_ring(context);
        }
        self.workers.handle_nodes(context);
        if !gone.is_empty() {
            let orphans = self.replicas.take_of(&gone);
            self.owner.adopt(context, orphans);
        }
        self.review_parked(!gone.is_empty());
        let context = &mut self.context;
        self.pushes.handle_topology(context);
        if has_ring_changed {
            self.workers.handle_ring(context);
        }
        self.owner.rebalance(context);
        self.dispatch_local();
    }

    /// A session to a node begins. Earlier messages may be lost.
    pub fn handle_link_up(&mut self, peer: Instance, now: Time) {
        self.enter(now);
        let context = &mut self.context;
        for message in context.take_messages(peer) {
            if let Message::Moved { queue, .. } = &message {
                context.ask_to_park(peer, queue);
            }
            // Outcomes and commits are only reported once. All other messages can be rebuilt from
            // the state.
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
        self.replicas.handle_link_up(context, peer);
        self.owner.handle_link_up(context, peer);
        self.workers.relay.handle_link_up(context, peer);
        self.dispatch_local();
    }

    /// The next message for the link to a node.
    pub fn take_message(&mut self, peer: Instance) -> Option<Message> {
        let message = self.context.take_message(peer);
        message.or_else(|| self.workers.take_message(&mut self.context, peer))
    }

    /// A message has arrived over the link from a node.
    pub fn handle_message(&mut self, from: Instance, message: Message, now: Time) {
        self.enter(now);
        let mut message = older::upgrade(message);
        message.compact();
        self.dispatch(from, message);
        self.dispatch_local();
    }

    /// A PUSH socket has connected.
    pub fn handle_pusher_opened(&mut self, client: ClientId) {
        self.pushes.open(client);
    }

    /// A PUSH socket has disconnected. Its tasks stay.
    pub fn handle_pusher_closed(&mut self, client: ClientId) {
        self.pushes.close(client);
    }

    /// A PUSH socket has sent tasks. Returns the error of the last invalid one.
    pub fn handle_pushes(
        &mut self,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
        now: Time,
    ) -> Option<String> {
        self.enter(now);
        let context = &mut self.context;
        let wrong = self.pushes.handle_tasks(context, client, chunk, spans);
        self.dispatch_local();
        wrong
    }

    /// A message of a PUSH socket exceeded the limits, and was dropped.
    pub fn handle_excess(&mut self) {
        self.pushes.counts.refused += 1;
    }

    /// Whether a pusher may be read now. If not, [`Output::Client`] follows when it may.
    pub fn may_read(&self, client: ClientId) -> bool {
        self.pushes.may_read(client, &self.context.limits)
    }

    /// The numbers of uncommitted tasks, in the order of their arrival.
    pub fn uncommitted(&self) -> BTreeSet<u64> {
        self.pushes.numbers()
    }

    /// Adds published messages to the queues of groups.
    pub fn handle_grouped(&mut self, messages: &[Grouped], now: Time) {
        self.enter(now);
        self.pushes.handle_grouped(&mut self.context, messages);
        self.dispatch_local();
    }

    /// A client joins a group. With a credit, it reports which messages it has done. Without one, a
    /// message is done when it is written. `sticky` keeps the messages of a topic together.
    pub fn handle_member(
        &mut self,
        client: ClientId,
        queue: Bytes,
        credit: Option<u32>,
        sticky: bool,
        now: Time,
    ) {
        self.enter(now);
        let context = &mut self.context;
        self.workers.join(context, client, queue, credit, sticky);
        self.dispatch_local();
    }

    /// A client leaves a group.
    pub fn handle_member_left(&mut self, client: ClientId, queue: Bytes, now: Time) {
        self.enter(now);
        self.workers.unwork(&mut self.context, client, queue);
        self.dispatch_local();
    }

    /// A PULL socket has connected. It is a worker for this queue.
    pub fn handle_puller_opened(&mut self, client: ClientId, queue: Bytes, now: Time) {
        self.enter(now);
        let context = &mut self.context;
        self.workers.work_silently(context, client, queue);
        self.dispatch_local();
    }

    /// A PULL socket gets no more tasks.
    pub(crate) fn handle_retired(&mut self, client: ClientId, queue: &Bytes, now: Time) {
        self.enter(now);
        self.workers.unwork_here(&mut self.context, client, queue);
        self.dispatch_local();
    }

    /// A DEALER socket sends a command about queues.
    pub fn handle_command(&mut self, client: ClientId, command: Command, now: Time) {
        self.handle_scoped(client, None, command, now);
    }

    /// A worker has disconnected.
    pub fn handle_client_closed(&mut self, client: ClientId, now: Time) {
        self.enter(now);
        self.workers.remove(&mut self.context, client);
        self.dispatch_local();
    }

    /// The next bytes to write to a client: whole messages.
    pub fn take_segment(&mut self, client: ClientId) -> Option<Bytes> {
        self.workers.take_bytes(&mut self.context, client)
    }

    /// More bytes of a segment from [`Queues::take_segment`] have been written.
    pub fn handle_written(&mut self, client: ClientId, bytes: usize, now: Time) {
        self.enter(now);
        let context = &mut self.context;
        self.workers.handle_written(context, client, bytes);
        self.dispatch_local();
    }

    /// Whether a client has no task.
    pub fn is_idle(&self, client: ClientId) -> bool {
        // Tasks that stay on the disk need no worker to finish them first.
        self.in_flight_of(client) == 0 || self.context.mesh.stops_on_disk()
    }

    /// Whether a client is a worker.
    pub fn works(&self, client: ClientId) -> bool {
        self.workers.works(client)
    }

    /// Whether a client is a worker that does not report outcomes.
    pub fn is_silent(&self, client: ClientId) -> bool {
        self.workers.is_silent(client)
    }

    /// The number of tasks that a client has.
    pub fn in_flight_of(&self, client: ClientId) -> usize {
        self.workers.in_flight_of(client)
    }

    /// Gives the dead letters of a queue to workers again. Returns their number.
    pub fn handle_retry(&mut self, queue: &Bytes, now: Time) -> usize {
        self.enter(now);
        let context = &mut self.context;
        let count = self.owner.retry(context, queue);
        self.dispatch_local();
        count
    }

    /// The node is about to stop, so its workers get no more tasks.
    pub fn handle_leaving(&mut self, now: Time) {
        self.enter(now);
        self.workers.handle_leaving(&mut self.context);
        self.dispatch_local();
    }

    /// The node's clients are being disconnected.
    pub fn handle_withdrawal(&mut self) {
        self.pushes.is_withdrawn = true;
    }

    /// Whether the node may stop, because everything is handed over or there is no other node.
    pub fn is_drained(&self) -> bool {
        let context = &self.context;
        if context.mesh.stops_on_disk() {
            return self.pushes.is_idle();
        }
        let is_idle = self.pushes.is_idle() && self.workers.are_idle();
        let is_idle = is_idle && self.owner.is_drained(context) && !context.has_messages();
        is_idle && self.replicas.are_released(context) || context.mesh.live().is_empty()
    }

    /// Tasks that would be lost if the node ended now and had no replica.
    pub fn tasks_left(&self) -> usize {
        if self.context.mesh.stops_on_disk() {
            return self.pushes.len();
        }
        let queues = self.owner.queues.values();
        let owned: usize = queues.map(|owned| owned.copy().store.len()).sum();
        self.pushes.len() + owned + self.replicas.tasks_at_risk(&self.context)
    }
}
