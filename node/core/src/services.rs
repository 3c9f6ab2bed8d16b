//! Request/reply: requests go from a client at any node to a worker at any node, and the reply goes
//! directly back to the requester's node.
//!
//! [`Services`] is a pure state machine like the router: pass one input (`handle_*`),
//! drain [`Services::poll_output`], then wait for the next input or [`Services::next_deadline`].
//!
//! Three roles handle a request, each with its own type:
//!
//! - `Asks`: the requester's node keeps the request until it has a reply or reaches its deadline,
//!   whichever nodes die.
//! - `Pools`: the owner of the service picks a worker.
//! - `Workers`: the worker's node passes the request to the worker, and sends the reply directly to
//!   the requester's node.
//!
//! They share a `Context`, and communicate with messages, also within one node. A request for a
//! worker of its own node needs no owner (`asks/routes.rs`). Nor does one that takes a shortcut to
//! another node (`asks/shortcuts.rs`).

#![allow(
    clippy::result_large_err,
    reason = "a parsed request is larger than its error"
)]

mod asks;
mod client;
mod commands;
mod context;
mod endpoints;
mod forwarding;
mod leaving;
mod links;
mod majordomo;
mod management;
mod pools;
mod reply;
mod requesters;
mod rights;
mod shares;
mod standalone;
mod stats;
mod storage;
mod timers;
mod verbs;
mod withdrawn;
mod workers;

use std::sync::Arc;

use self::asks::Asks;
pub use self::asks::{AskedStats, Failing, Trouble};
use self::client::Client;
use self::context::Context;
pub use self::context::Limits;
pub(crate) use self::forwarding::Forwarding;
use self::majordomo::Majordomo;
use self::pools::Pools;
pub use self::stats::{ServiceStats, Stats, Step, TracedStep, WaitingRequest, WorkerStats};
pub(crate) use self::verbs::NO_PROXY;
use self::verbs::Sender;
use self::workers::Workers;
pub(crate) use self::workers::{Pause, Socket};
use crate::memory::Budgets;
use crate::mesh::{ClientId, Instance, Mesh, Time};
use crate::output::Output;
use crate::settings::{ClientRule, Right, Scope, ServiceRule, TopicRule};
use crate::values::asking::{Gets, Reads};
use crate::wire::PartitionSet;
use crate::wire::services::{Fence, Message, Waiting};
use crate::wire::values::{Found, Page};
use crate::workers::ReplyQueue;

/// The request/reply state machine of a node. It acts as the requester's node, as the owner of
/// services, and as the worker's node.
#[derive(Debug)]
pub struct Services {
    context: Context,
    asks: Asks,
    pools: Pools,
    workers: Workers,
    majordomo: Majordomo,
    gets: Gets,
    reads: Reads,
    /// When a node last left the mesh or died.
    node_gone_at: Option<Time>,
}

impl Services {
    /// Creates the state machine, without clients and peers.
    pub fn new(me: Instance, limits: Limits) -> Self {
        Self {
            context: Context::new(me, limits),
            node_gone_at: None,
            asks: Asks::default(),
            pools: Pools::default(),
            workers: Workers::default(),
            majordomo: Majordomo::default(),
            gets: Gets::default(),
            reads: Reads::default(),
        }
    }

    /// Replaces the `[[service]]` rules. The new rules also apply to requests that are already
    /// waiting.
    pub fn handle_rules(&mut self, rules: &[ServiceRule]) {
        self.context.set_rules(rules);
    }

    /// Replaces the topic rules. `$zmesh.get` needs them to know which topics have last values.
    pub fn handle_topic_rules(&mut self, rules: &[TopicRule]) {
        self.gets.orders.set_rules(rules);
    }

    /// Handles a page of last values that node `from` has sent for a client's `$zmesh.get`. Its
    /// values in the `stale` partitions are ignored, because newer messages have already arrived
    /// here.
    pub fn handle_page(&mut self, from: Instance, page: &Page, stale: &PartitionSet, now: Time) {
        self.context.now = now;
        self.gets.handle_page(&mut self.context, from, page, stale);
    }

    pub(crate) fn handle_budgets(&mut self, budgets: Budgets) {
        self.context.budgets = budgets;
    }

    /// Handles an owner's answer to the follower's read with this number.
    pub(crate) fn handle_found(&mut self, number: u64, found: Found, now: Time) {
        self.context.now = now;
        self.reads.handle_found(&mut self.context, number, found);
    }

    /// The next output, oldest first. The driver must drain all outputs after each input.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.context.outputs.pop_front()
    }

    /// When to call [`Services::handle_timeout`], if ever.
    pub fn next_deadline(&self) -> Option<Time> {
        let deadlines = [
            self.asks.next_deadline(),
            self.pools.next_deadline(),
            self.workers.next_deadline(),
            self.majordomo.next_deadline(),
            self.gets.next_deadline(),
            self.reads.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Runs the timers that are due. `timers.rs` lists them.
    pub fn handle_timeout(&mut self, now: Time) {
        self.context.now = now;
        self.asks.handle_timeout(&mut self.context, &self.workers);
        self.majordomo
            .handle_timeout(&mut self.context, &mut self.workers);
        self.workers.handle_timeout(&mut self.context);
        self.pools.handle_timeout(&mut self.context);
        self.gets.handle_timeout(&mut self.context);
        self.reads.handle_timeout(&mut self.context);
        self.dispatch_local();
    }

    /// Handles a change of the ring or of the peers' states. Reroutes, retries or fails the
    /// requests that depended on nodes that have gone.
    pub fn handle_mesh(&mut self, mesh: &Mesh, now: Time) {
        self.context.now = now;
        let gone = self.context.set_mesh(mesh);
        self.asks.reroute(&mut self.context, &self.workers);
        let Some(gone) = gone else {
            return self.dispatch_local();
        };

        // Reroute the requests that still wait for the link to a node that has gone. Do so before
        // `handle_gone`, which would fail them as lost although they were never sent.
        for node in &gone {
            self.node_gone_at = Some(now);
            self.report_interruption(*node);
            for message in self.context.links.forget(*node, now) {
                self.reroute_unsent(message);
            }
        }

        self.asks.handle_gone(&mut self.context, &gone);
        self.asks.close_shortcuts(&mut self.context);
        self.workers.handle_topology(&mut self.context);
        self.pools.handle_topology(&mut self.context);
        self.gets.handle_topology(&mut self.context);
        self.reads.reroute(&mut self.context, None);
        self.dispatch_local();
    }

    /// Reroutes a request that still waited for the link to a node that has gone.
    fn reroute_unsent(&mut self, message: Message) {
        let (message, _) = message.split_caller();
        match message {
            Message::Ask {
                id, ref service, ..
            } => {
                let owner = self.context.owner_of(service);
                if id.requester == self.context.me.0 {
                    let me = self.context.me;
                    self.asks.handle_passed_on(&mut self.context, me, id, owner);
                }
                self.context.send(owner, message);
            }
            Message::Work {
                id,
                patience,
                service,
                body,
                margin,
                ..
            } => {
                if id.requester == self.context.me.0 {
                    self.asks
                        .set_worker(&mut self.context, id.number, id.attempt, None);
                }
                let message = Message::passed_on(id, patience, margin, service, body);
                self.context.send(self.context.me, message);
            }
            Message::Direct(direct) => {
                self.asks
                    .take_back(&mut self.context, direct.id, &direct.body)
            }
            _ => {}
        }
    }

    /// Handles the start of a session to `peer`. Messages of the previous session may be lost, so
    /// both nodes exchange their workers' registrations again, and search for lost requests.
    pub fn handle_link_up(&mut self, peer: Instance, now: Time) {
        let context = &mut self.context;
        context.now = now;
        self.workers.send_registrations(context, peer);

        let links = &mut context.links;
        // Drop unsent `Found` messages, which tell the peer which of its requests are still here.
        // They omit answered requests. If such a reply was lost with the old session, the peer
        // would conclude that the request has never run, and resend it.
        links.remove(peer, |message| {
            matches!(
                message,
                Message::TellRegistrations | Message::Waiting(Waiting::Found { .. })
            )
        });
        context.send(peer, Message::TellRegistrations);
        self.workers.release_again(context, peer);
        self.reads.reroute(context, Some(peer));
        self.report_interruption(peer);
        self.recover_waiting(peer);
        self.dispatch_local();
    }

    /// A message has arrived over the link from a node.
    pub fn handle_message(&mut self, from: Instance, message: Message, now: Time) {
        self.context.now = now;
        self.dispatch(from, message);
        self.dispatch_local();
    }

    /// Handles the messages that this node has sent to itself, such as a request for a service that
    /// it owns. Also routes the new requests of its clients.
    fn dispatch_local(&mut self) {
        loop {
            // Route new requests only after all messages from this node to itself are handled, so
            // that no request overtakes a worker's registration among those messages.
            if self.context.inbox.is_empty() {
                self.asks.route(&mut self.context, &mut self.workers);
            }
            let Some(message) = self.context.inbox.pop_front() else {
                return;
            };
            self.dispatch(self.context.me, message);
        }
    }

    /// Passes a message from node `from`, which may be this node, to the role that handles it.
    fn dispatch(&mut self, from: Instance, message: Message) {
        let context = &mut self.context;
        let asks = &mut self.asks;
        let pools = &mut self.pools;
        match message {
            Message::Ask { .. } | Message::AskBy { .. } => {
                leaving::revoke_placement(context, from, &message);
                pools.handle_ask(context, message);
            }
            Message::Work { .. } | Message::WorkBy { .. } => {
                self.workers.handle_work(context, from, message)
            }
            Message::Placed {
                number,
                attempt,
                node,
            } => asks.set_worker(context, number, attempt, leaving::placed_at(node)),
            Message::Answer { number, body } => asks.end(context, number, Ok(body.0)),
            Message::Part { number, body } => asks.write_partial(context, number, &body),
            Message::AnswerWithin {
                scope,
                number,
                is_last,
                body,
            } => asks.answer_within(context, &scope, number, body.0, is_last),
            Message::Fail {
                number,
                attempt,
                code,
                text,
            } => asks.handle_fail(context, number, attempt, code, text),
            Message::Registrations(all) => pools.replace_registrations(context, from, all),
            Message::Registration(registration) => pools.register(context, from, registration),
            Message::Room {
                service,
                worker,
                count,
            } => pools.free_credit(context, (from, worker), &service, count),
            Message::TellRegistrations => {
                self.workers.send_registrations(context, from);
                self.reads.reroute(context, Some(from));
                self.recover_waiting(from);
            }
            Message::Waiting(waiting) => self.dispatch_waiting(from, waiting),
            Message::Relayed(relayed) => self.workers.handle_relayed(context, from, relayed),
            Message::Failed {
                number,
                scope,
                text,
            } => asks.handle_failed(context, number, scope.as_deref(), text),
            Message::ListWorkers { number, service } => {
                let workers = self.workers.list(&service);
                context.send(from, Message::Workers { number, workers });
            }
            Message::Workers { number, workers } => {
                asks.handle_workers(context, from, number, &workers);
            }
            Message::WorkFor { .. } => self.workers.handle_work_for(context, message),
            Message::Overbooked { service, worker } => {
                pools.handle_overbooked(context, (from, worker), &service);
            }
            Message::Recall { service, worker } => {
                self.workers.handle_recall(context, worker, service);
            }
            Message::Shortcut(shortcut) => asks.handle_shortcut(context, from, shortcut),
            Message::Direct(direct) => self.workers.handle_direct(context, direct),
            Message::Declined { id, body } => asks.take_back(context, id, &body),
            Message::Fence(fence) => self.pass_fence(fence),
        }
    }

    /// Forwards a fence to the next node on its path, or handles it if it is back at the
    /// requester's node. A fence is a marker that follows earlier requests, to show that they have
    /// arrived.
    fn pass_fence(&mut self, mut fence: Fence) {
        let context = &mut self.context;
        let next = fence.next.take();
        let is_opening = next.is_some_and(|it| it != context.owner_of(&fence.service));
        if is_opening && self.pools.has_waiting(&fence.service) {
            // Drop the fence, a marker that must not overtake earlier requests, because requests
            // still wait here for a worker. The fence would only open a shortcut, and this owner
            // revoked that shortcut when the requests began to wait.
            return;
        }
        self.workers.report_direct(context, &fence.service);
        match next {
            None if fence.requester == context.me => self.asks.handle_fence(&fence),
            _ => context.send(next.unwrap_or(fence.requester), Message::Fence(fence)),
        }
    }

    /// The next message for the link to a node.
    pub fn take_message(&mut self, peer: Instance) -> Option<Message> {
        let now = self.context.now;
        let links = &mut self.context.links;
        let next = links.pop(peer, now);
        next.or_else(|| self.workers.take_message(links, peer))
    }

    /// Adds a newly connected client with a DEALER socket.
    pub(crate) fn open_dealer(&mut self, client: ClientId, out: ReplyQueue) {
        let state = Client::new(Sender::Requester, out);
        self.context.clients.insert(client, state);
    }

    /// Adds a newly connected client with a REQ socket.
    pub(crate) fn open_req(&mut self, client: ClientId, out: ReplyQueue) {
        let state = Client::new(Sender::Req, out);
        self.context.clients.insert(client, state);
    }

    /// Replaces the permissions of a client. Without a rule, everything is allowed.
    pub(crate) fn handle_client_rule(&mut self, client: ClientId, rule: Option<Arc<ClientRule>>) {
        if let Some(state) = self.context.clients.get_mut(&client) {
            let scope = rule.as_ref().and_then(|it| Scope::of(it, Right::Serve));
            state.rule = rule.clone();
            state.scope = scope.map(Arc::new);
        }
        if let Some(rule) = rule {
            for read in self.reads.take_forbidden(client, &rule) {
                self.context
                    .deny(client, &read.reply, Right::Subscribe, &read.topic);
            }
        }
    }

    /// A client has disconnected.
    pub fn handle_client_closed(&mut self, client: ClientId, now: Time) {
        self.context.now = now;
        if let Some(worker) = self.context.dialed_worker(client) {
            self.workers
                .lose_connection(&mut self.context, worker, client);
        }
        if let Some(state) = self.context.clients.remove(&client) {
            self.majordomo.forget(client, state.majordomo);
        }
        self.asks.handle_disconnect(client, now);
        self.gets.forget(client);
        self.reads.forget(client);
        self.workers.handle_disconnect(&mut self.context, client);
        self.dispatch_local();
    }

    /// Continues sending requests and last values to a client, because it has read some of the
    /// messages that were queued for it.
    pub fn handle_read(&mut self, client: ClientId, now: Time) {
        self.context.now = now;
        self.workers.handle_read(&mut self.context, client);
        self.gets.handle_read(&mut self.context, client);
        self.reads.handle_room(&mut self.context, client);
        self.dispatch_local();
    }

    /// Whether the driver may read from a client's socket now, or the client has too many open
    /// requests. [`Output::Client`] signals when reading may resume. A client that is a worker,
    /// here or at another node, is always read, because requesters wait for its replies.
    pub fn may_read(&self, client: ClientId) -> bool {
        if self.workers.contains(client) {
            return true;
        }
        let Some(state) = self.context.clients.get(&client) else {
            return false;
        };

        let is_remote_worker = state.siblings.last().is_some();
        let has_room = state.in_flight < self.context.limits.client_in_flight || is_remote_worker;
        let fits = !state.is_patient() || self.asks.takes_patient(&self.context, state.asks());
        has_room && fits
    }

    /// Whether a client has no open request, and no request whose reply is still needed.
    pub fn is_idle(&self, client: ClientId) -> bool {
        let is_awaited = || self.workers.is_awaited(&self.context, client);
        !self.asks(client) && (self.in_flight_of(client) == 0 || !is_awaited())
    }

    /// Whether a client waits for a reply.
    pub fn asks(&self, client: ClientId) -> bool {
        let client = self.context.clients.get(&client);
        client.is_some_and(Client::asks)
    }

    /// Whether a client offers a service, or still has requests to answer.
    pub fn serves(&self, client: ClientId) -> bool {
        self.workers
            .contains(self.context.dialed_worker(client).unwrap_or(client))
    }

    /// Whether requests are assigned to this worker, but wait at this node until it has free
    /// credit.
    pub(crate) fn has_queued(&self, client: ClientId) -> bool {
        self.workers.has_queued(client)
    }

    /// Number of requests that a client has received and not answered.
    pub fn in_flight_of(&self, client: ClientId) -> usize {
        match self.context.dialed_worker(client) {
            Some(worker) => self.workers.request_at(worker, client).is_some().into(),
            None => self.workers.in_flight_of(client),
        }
    }

    /// The number in the id of the next request at this node. With it, tests find the request that
    /// an error belongs to.
    pub fn next_request_number(&self) -> u64 {
        self.asks.last.get() + 1
    }

    /// Number of requests that wait here for a worker or for its reply. A request of this node's
    /// own clients can also be at its pools or workers, and must not count twice.
    pub fn unfinished(&self) -> usize {
        let answers = self.workers.count_awaited(&self.context);
        self.asks.open.len().max(answers + self.pools.waiting())
    }
}
