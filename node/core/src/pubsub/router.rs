//! [`Router`] is the entry point of publish/subscribe. It passes each input to this node's part as
//! origin, owner or receiver. The submodule `links` handles inputs from peers, and `queries` and
//! `explain` answer questions about the router's state.

mod announcements;
mod explain;
mod groups;
mod last_values;
mod leaving;
mod links;
mod moves;
mod publishers;
mod queries;
mod uplinks;

use std::collections::VecDeque;
use std::sync::Arc;

pub use self::explain::Explained;
pub(crate) use self::moves::FlushProgress;
pub use self::queries::{Left, Subscribed};
use super::catch_up::{catching_up, refresh, snapshots};
use super::context::Context;
use super::interest::subscriptions::Subscriptions;
use super::limits::Limits;
use super::named::NamedClients;
use super::publish::in_flight::InFlight;
use super::publish::origin::Origin;
use super::publish::owner::Owner;
use super::remote::joining::Joining;
use super::remote::members::Members;
use super::remote::slow_links;
use super::subscribers::budget::enforce_budget;
use super::subscribers::queue::Segment;
use super::subscribers::receiver::Receiver;
use super::system::EVENT_TOPIC;
use super::timers::TICK;
use super::{DropReason, SubscribeError, system};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Mesh, Time, Topology};
use crate::names;
use crate::output::Output;
use crate::peers::Sessions;
use crate::settings::{QueueConfig, QueueRule, TopicRule};

/// Publish/subscribe at one node, which acts as origin, owner and receiver of messages.
#[derive(Debug)]
pub struct Router {
    context: Context,
    members: Members,
    subscriptions: Subscriptions,
    origin: Origin,
    owner: Owner,
    receiver: Receiver,
    named: NamedClients,
}

impl Router {
    /// Creates a router that knows no other node.
    pub fn new(me: Instance, limits: Limits, now: Time) -> Self {
        Self {
            context: Context::new(me, limits, now),
            members: Members::default(),
            subscriptions: Subscriptions::default(),
            origin: Origin::default(),
            owner: Owner::new(now),
            receiver: Receiver::new(now),
            named: NamedClients::default(),
        }
    }

    pub(crate) fn handle_budgets(&mut self, budgets: crate::memory::Budgets) {
        self.context.budgets = budgets;
    }

    /// This node as the receiver of published messages for its subscribers.
    pub(crate) fn receiver(&self) -> &Receiver {
        &self.receiver
    }

    pub(crate) fn receiver_mut(&mut self) -> &mut Receiver {
        &mut self.receiver
    }

    /// The messages of this node's publishers that have not reached all nodes yet.
    pub(crate) fn in_flight(&self) -> &InFlight {
        &self.origin.in_flight
    }

    pub(crate) fn in_flight_mut(&mut self) -> &mut InFlight {
        &mut self.origin.in_flight
    }

    pub(crate) fn limits(&self) -> Limits {
        self.context.limits
    }

    /// Replaces the limit and drop policy of subscribers' queues: `queue` is the default, and
    /// `rules` override it for certain topics.
    pub fn handle_queue_rules(&mut self, queue: QueueConfig, rules: &[QueueRule], now: Time) {
        let context = self.context.at(now);
        context.clients.set_rules(queue, rules);
        for peer in context.peers.iter_mut() {
            peer.traffic.reports.repeat();
        }
        self.receiver.blocked.handle_rules(context);
        enforce_budget(context);
        self.propagate();
    }

    /// Replaces the memory budget of all subscribers' queues. Queues with the policy `block` do not
    /// count towards it.
    pub fn handle_queue_budget(&mut self, bytes: usize, now: Time) {
        let context = self.context.at(now);
        context.limits.queue_budget = bytes;
        enforce_budget(context);
    }

    /// Replaces the rules that say which topics have one order for all publishers.
    pub fn handle_topic_rules(&mut self, rules: &[TopicRule]) {
        refresh::change_rules(&mut self.context, |it| it.orders.set_rules(rules));
    }

    /// The next output, oldest first. The driver drains all outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.context.outputs.pop_front()
    }

    /// The router's queue of outputs. [`Sessions`] adds its outputs to the same queue, so that the
    /// driver wakes links in the order in which either part asked for it.
    pub fn outputs_mut(&mut self) -> &mut VecDeque<Output> {
        &mut self.context.outputs
    }

    /// Runs the periodic tick of publish/subscribe: timeouts, retries and freeing memory.
    pub fn handle_timeout(&mut self, sessions: &mut Sessions, now: Time) {
        let Self {
            context,
            members,
            subscriptions,
            origin,
            owner,
            receiver,
            named,
        } = self;

        let in_flight = &mut origin.in_flight;
        invariant("the router knows the status of each session", || {
            context.peers.agrees_with(sessions)
        });

        let late = now.saturating_sub(context.next_tick);
        let was_paused = context.at(now).has_stood_still();
        let ran_until = if was_paused { context.next_tick } else { now };
        context
            .unknown_interest
            .handle_tick(&context.stats, ran_until);
        context.next_tick = now + TICK;

        // Add to the statistic of how long publishers were paused, and resume those that are within
        // their budgets. Some were paused because messages of disconnected publishers had used up
        // the node's budget, and only this tick resumes them.
        context.stats.throttled_time += (TICK + late) * context.publishers.throttled() as u32;
        context.resume_publishers();
        owner.handle_tick(now);

        let changes = context
            .clients
            .slow_changes(now)
            .into_iter()
            .map(|(client, change)| Output::Slow(client, change));
        context.outputs.extend(changes);
        in_flight.acked.fail_timed_out(context);
        members.check_sessions(sessions, context, in_flight);
        slow_links::handle_tick(context, in_flight);
        if was_paused {
            members.joining.greet_again(context, subscriptions);
            context.refresh.schedule_full_reread();
        }

        members.joining.resume_if_due(now);
        subscriptions.check_ready(context);
        catching_up::retry(context);
        refresh::handle_tick(context);
        snapshots::handle_tick(context, |client, prefix| {
            subscriptions.is_known(client, prefix)
        });
        in_flight.revise_all(context);
        in_flight.compact();
        for peer in context.peers.iter_mut() {
            peer.traffic.outgoing.compact();
        }
        sessions.handle_tick(&mut context.outputs, now);
        context.clients.compact();

        let budget = context.limits.queue_budget;
        let stats = &mut context.stats;
        for client in context.clients.close_stalled(budget, stats, now) {
            context.outputs.push_back(Output::CloseClient(client));
        }
        receiver.expire(sessions, context);
        named.handle_tick(context.me, was_paused, now);
        origin.release_held(context, Joining::has_met_mesh(context));
        if origin.newcomer.is_new() {
            Joining::greet_starting(context);
        }
        self.propagate();
    }

    /// Does the follow-up work of an input: cleans up after ended sessions, decides who delivers to
    /// named clients, sends the records that are due, and resumes publishers.
    fn propagate(&mut self) {
        let Self {
            context,
            members,
            subscriptions,
            origin,
            owner,
            receiver,
            named,
        } = self;

        let groups = members.take_orphaned_groups();
        subscriptions.inherit_groups(context, groups);
        let ended = members.take_ended();
        if !ended.is_empty() {
            for node in ended {
                receiver.blocked.forget_node(node);
            }
            named.touch();
            subscriptions.check_ready(context);
        }

        named.review_changed(context, subscriptions);
        for client in named.take_released() {
            receiver.release(context, client);
        }
        origin.replay_to_groups(context);
        origin.send_due(context, owner, receiver);
        self.send_accumulated();
        self.resume();
    }

    /// Sends the messages that were held back to form larger records and are now due. After a pause
    /// of this node, sends nothing until it knows the current subscriptions of its peers.
    fn send_accumulated(&mut self) {
        let context = &mut self.context;
        let origin = &mut self.origin;
        let is_paused = || self.members.joining.is_paused() || context.has_stood_still();
        if origin.is_accumulating() && !is_paused() {
            origin.send_accumulated(context, &mut self.owner, &mut self.receiver);
        }
    }

    /// Updates the router's copy of the mesh's state and of each peer's status. Call
    /// [`Sessions::handle_mesh`] first.
    pub fn handle_mesh(&mut self, sessions: &mut Sessions, mesh: &Mesh) {
        self.context.mesh.clone_from(mesh);
        self.context.peers.update_all(sessions);
        self.members.joining.handle_mesh(mesh);
        if mesh.is_draining() {
            sessions.ask_for_acks(&mut self.context.outputs);
        }
    }

    /// Membership has changed.
    pub fn handle_topology(&mut self, sessions: &mut Sessions, topology: Topology, now: Time) {
        let context = self.context.at(now);
        let in_flight = &mut self.origin.in_flight;
        let before = Arc::clone(&context.ring);
        self.members
            .handle_topology(sessions, context, in_flight, topology);
        self.named.touch();
        if !Arc::ptr_eq(&before, &context.ring) {
            context.refresh.handle_ring(&before, &context.ring);
            catching_up::handle_ring(context);
            snapshots::handle_ring(context);
        }
        self.subscriptions.check_ready(context);
        self.propagate();
    }

    /// The node has joined. Some members may not have answered its greeting.
    pub fn handle_joined(&mut self, now: Time) {
        let context = self.context.at(now);
        self.members.joining.handle_joined(context);
        self.origin.in_flight.handle_joined(context);
        self.subscriptions.check_ready(context);
        self.propagate();
    }

    /// The node has joined a mesh whose groups its disk may not know.
    pub(crate) fn handle_joined_as_newcomer(&mut self) {
        if self.context.mesh.needs_replica() && !Joining::has_met_mesh(&self.context) {
            self.origin.newcomer.begin();
        }
    }

    /// A client has connected.
    pub fn handle_client_opened(&mut self, client: ClientId) {
        self.context.clients.open(client);
        self.context.publishers.open(client);
    }

    /// The driver has measured whether the data thread is hardly ever idle.
    pub fn handle_busy(&mut self, is_busy: bool) {
        self.context.slow_links.set_busy(is_busy);
    }

    /// Notes that a client's socket, such as PUB, drops messages while this node does not read it.
    pub fn handle_lossy(&mut self, client: ClientId) {
        self.context.slow_links.set_lossy(client, true);
    }

    /// Notes that the driver learns of this client's TCP acks only late, and as an estimate. So
    /// this node keeps writing to the client without waiting for those acks.
    pub(crate) fn handle_late_acks(&mut self, client: ClientId) {
        if let Some(client) = self.context.clients.get_mut(client) {
            client.note_late_acks();
        }
    }

    /// Records the `name` of the `[[client]]` rule that restricts a client. `None` means that the
    /// client is unrestricted.
    pub(crate) fn handle_share(&mut self, client: ClientId, name: Option<&str>) {
        if let Some(client) = self.context.clients.get_mut(client) {
            client.set_share(name);
        }
        self.context
            .publishers
            .set_restricted(client, name.is_some());
    }

    /// A client has disconnected. Its published messages are still delivered.
    pub fn handle_client_closed(&mut self, client: ClientId, now: Time) {
        let context = self.context.at(now);
        context.slow_links.set_lossy(client, false);
        context.catching_up.forget(client);
        context.refresh.forget(client);
        context.snapshots.forget(client);
        context.gates.forget(client);
        self.named.close(context, &mut self.subscriptions, client);
        self.receiver.release(context, client);
        context.publishers.close(client);
        self.subscriptions.handle_closed(context, client);
        self.origin.in_flight.acked.forget(client);
        let blocked = &mut self.receiver.blocked;
        blocked.unblock(context, |(full, _)| *full == client);
        self.propagate();
    }

    /// A client subscribes to a prefix.
    pub fn handle_subscribe(
        &mut self,
        client: ClientId,
        prefix: &[u8],
        now: Time,
    ) -> Result<(), SubscribeError> {
        let context = self.context.at(now);
        self.subscriptions.subscribe(context, client, prefix)?;
        self.named.handle_subscribe(context, client);
        if prefix == names::CURRENT_TOPIC && context.clients.subscribes(client, prefix) {
            context.snapshots.add(client);
        }
        if let Some(name) = names::announced(prefix) {
            let subscriptions = &mut self.subscriptions;
            self.named.open(context, subscriptions, client, name);
        }
        Ok(())
    }

    /// A client unsubscribes from `prefix`. If `prefix` is the name of a group, the client leaves
    /// that group.
    pub fn handle_unsubscribe(&mut self, client: ClientId, prefix: &[u8]) {
        let context = &mut self.context;
        let subscriptions = &mut self.subscriptions;
        subscriptions.unsubscribe(context, client, prefix);
        if prefix == names::CURRENT_TOPIC {
            context.snapshots.forget(client);
        }
        if let Some(name) = names::announced(prefix) {
            self.named
                .forget_name(context, subscriptions, client, &name);
        }
    }

    /// A client joins a group. `name` contains both the group's name and its topic prefix. The
    /// output `Inner::Joined` follows when every node of the mesh knows the group.
    pub fn handle_group_joined(
        &mut self,
        client: ClientId,
        name: &[u8],
        has_credit: bool,
        now: Time,
    ) -> Result<(), SubscribeError> {
        let context = self.context.at(now);
        self.subscriptions
            .join_group(context, client, name, has_credit)
    }

    /// This node is about to stop. Tells all peers to drop its clients' subscriptions, but keeps
    /// the messages that are already in the clients' queues.
    pub fn handle_withdrawal(&mut self) {
        for peer in self.context.peers.members() {
            self.context
                .outputs
                .push_back(Output::Link(peer.instance()));
        }
        let withdrawn = self.subscriptions.withdraw(&mut self.context);
        self.named.withdraw();
        self.propagate();
        // Keep the removed subscriptions in effect locally, so that clients without a name still
        // get the messages that peers have already sent. This must follow `propagate`, which makes
        // a named client count as unnamed if it has no other node.
        for (client, prefix) in withdrawn {
            self.context.clients.linger(client, prefix);
        }
    }

    /// Notifies a client that it may not subscribe to all of `prefix`. `allowed` lists the narrower
    /// prefixes that its rights permit, if any.
    pub(crate) fn notify_denied(
        &mut self,
        client: ClientId,
        prefix: &[u8],
        allowed: &[Vec<u8>],
        now: Time,
    ) {
        let context = self.context.at(now);
        // Send the notice unless another node is known to deliver to this client. It would be wrong
        // to require that this node delivers: a named client subscribes before its nodes have
        // chosen who delivers, and would get no notice.
        if !context.clients.is_elsewhere(client) {
            context.queue_notice(client, system::denied(prefix, allowed));
        }
    }

    /// Sends an event, such as `member.dead`, to the clients that subscribe to its topic.
    pub fn handle_event(&mut self, event: &str, json: &[u8], now: Time) {
        let context = self.context.at(now);
        let topic = [EVENT_TOPIC, event.as_bytes()].concat();
        let segment = system::event(&topic, json);
        for client in context.clients.watchers_of(&topic) {
            context.notify_client(client, segment.clone());
        }
    }

    /// The next messages to write to a client.
    pub fn take_segment(&mut self, client: ClientId, now: Time) -> Option<Segment> {
        let context = self.context.at(now);
        let is_catching_up = context.catching_up.contains(client);
        let was_full = is_catching_up && !catching_up::has_room(context, client);
        if context.clients.is_named(client) {
            if context.has_stood_still() {
                // Write nothing to a named client yet. This node has just woken from a pause,
                // during which another node may have taken over delivery.
                return None;
            }
            self.receiver.release(context, client);
        }

        let taken = context.clients.pop(client, &mut context.stats, now)?;
        if let Some(lane) = taken.freed {
            let blocked = &mut self.receiver.blocked;
            blocked.unblock(context, |it| *it == (client, lane));
        }

        if was_full {
            catching_up::request_pages(context, client, None);
        }
        if taken.lacks_values {
            refresh::handle_emptied(context, client);
        }
        Some(taken.segment)
    }

    /// A client's host has sent TCP acks for the first `number` segments that
    /// [`Router::take_segment`] has returned for this client.
    pub fn handle_client_acked(&mut self, client: ClientId, number: u64, now: Time) {
        let context = self.context.at(now);
        self.named.handle_acked(context, client, number);
        self.propagate();
    }

    /// A client's host has sent no TCP ack for a while. If it is a named client, lets another of
    /// its nodes take over delivery.
    pub fn handle_client_silent(&mut self, client: ClientId, now: Time) {
        self.named.handle_silent(self.context.at(now), client);
        self.propagate();
    }

    /// Counts messages from [`Router::take_segment`] as dropped instead of delivered, because the
    /// client disconnected before they were written to its socket.
    pub fn handle_unwritten(&mut self, messages: u64, bytes: usize) {
        let stats = &mut self.context.stats;
        stats.delivered_messages -= messages;
        stats.delivered_bytes -= bytes as u64;
        stats.drop(DropReason::SubscriberGone, messages, bytes);
    }
}
