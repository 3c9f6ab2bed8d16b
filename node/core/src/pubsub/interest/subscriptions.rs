//! Manages this node's subscriptions. Sends each change to the other nodes, and confirms a
//! subscription to its client once all of them have acked it.

mod members;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use self::members::absent_limit;
use super::Interest;
use super::absent::{AbsentMembers, Departure};
use super::expired::ExpiredGroups;
use super::gaps::Gaps;
use super::prefixes::PrefixChange;
use crate::mesh::ClientId;
use crate::names::groups::GROUP;
use crate::names::{CLIENT, MAX_PREFIX_BYTES, SYSTEM, is_reserved};
use crate::output::{Inner, Output};
use crate::pubsub::catch_up::{catching_up, refresh, snapshots};
use crate::pubsub::context::{Context, SELF};
use crate::pubsub::limits::Limits;
use crate::pubsub::remote::Remote;
use crate::wire::PartitionSet;

/// The most bytes of subscribed prefixes for one client. They are limited because every other node
/// stores these prefixes, too.
const CLIENT_PREFIX_BYTES: usize = 8 << 20;

/// Why a subscription was refused. The connection is then closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscribeError {
    /// The prefix is longer than [`MAX_PREFIX_BYTES`].
    #[error("prefix longer than {MAX_PREFIX_BYTES} bytes")]
    TooLong,
    /// The client has too many subscriptions, or the prefixes of the client or of the whole node
    /// take too many bytes.
    #[error("more subscriptions than max-subscriptions, or too many bytes of prefixes")]
    TooMany,
}

impl Limits {
    /// Whether one client may subscribe to `count` prefixes with a total length of `bytes`.
    pub(crate) fn allow_prefixes(&self, count: usize, bytes: usize) -> bool {
        count <= self.subscriptions && bytes <= CLIENT_PREFIX_BYTES
    }
}

/// The subscriptions of this node's clients, including those of groups that wait for their clients
/// to return.
///
/// Invariant: `Context::nodes`, the index of all nodes' subscriptions, lists exactly these prefixes
/// for this node. Each change is queued to be sent to every peer.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    interest: Interest,
    absent: AbsentMembers,
    expired: ExpiredGroups,
    gaps: Gaps,
    /// The clients that are joining a group which did not exist or has missed messages, each with
    /// the group's name. The confirmation of their join will say that the group is `new`.
    founders: BTreeSet<(ClientId, Vec<u8>)>,
    known_clients: BTreeSet<Vec<u8>>,
    /// At an edge, the subscriptions (client and prefix) whose confirmation is held back until the
    /// hub knows them. The flag says whether all nodes of the edge have already acked the
    /// subscription.
    withheld: BTreeMap<(ClientId, Vec<u8>), bool>,
}

impl Subscriptions {
    pub(crate) fn interest(&self) -> &Interest {
        &self.interest
    }

    /// Raises the version of this node's subscriptions without changing them, and returns the new
    /// version. If a peer acks that version, it has certainly answered after this call.
    pub(crate) fn renew(&mut self) -> u64 {
        self.interest.renew()
    }

    /// All prefixes that this node subscribes to, which it sends when it greets a peer.
    pub(crate) fn snapshot(&mut self) -> Rc<Vec<Vec<u8>>> {
        self.interest.snapshot()
    }

    /// Returns the names of this node's named clients that have become known to all peers since the
    /// last call.
    pub(crate) fn take_known_clients(&mut self) -> BTreeSet<Vec<u8>> {
        std::mem::take(&mut self.known_clients)
    }

    /// Subscribes a client to a prefix, and tells the other nodes if the prefix is new here. If the
    /// prefix can match topics with `keep`, also schedules a read of their last values.
    pub(crate) fn subscribe(
        &mut self,
        context: &mut Context,
        client: ClientId,
        prefix: &[u8],
    ) -> Result<(), SubscribeError> {
        if prefix.len() > MAX_PREFIX_BYTES {
            return Err(SubscribeError::TooLong);
        }
        if !self.has_room_for(context, client, prefix) {
            return Err(SubscribeError::TooMany);
        }

        // Ignore the reserved prefixes by which nodes announce groups and named clients to each
        // other. No topic begins with them, and a client must not join a group or take a name by
        // subscribing to one.
        let is_announcement = prefix.starts_with(GROUP) || prefix.starts_with(CLIENT);
        if is_announcement || (context.clients.is_withdrawn() && !prefix.starts_with(SYSTEM)) {
            return Ok(());
        }
        let Some(state) = context.clients.get(client) else {
            return Ok(());
        };
        let wanted_ready = state.subscribed().wants_ready();
        if !context.clients.subscribe(client, prefix) {
            return Ok(());
        }
        if prefix.starts_with(SYSTEM) {
            if !wanted_ready {
                self.notify_ready(context, client);
            }
            return Ok(());
        }

        if context.orders.may_have_state(prefix) {
            context.catching_up.begin(client, prefix);
            context.refresh.include_prefix(prefix);
        } else {
            // This node knows no `keep` rule for the prefix, but the owners may have learned of one
            // earlier. So if other subscribers have last values under the prefix, note them as
            // missed by this client, so that it gets them too.
            let all = PartitionSet::all();
            let none = BTreeSet::new();
            refresh::note_unread(context, client, prefix, &all, &none);
        }

        self.hold(context, client, prefix);
        Ok(())
    }

    /// Whether the limits on subscriptions allow a client to add this prefix. Also `true` if the
    /// client already subscribes to it.
    fn has_room_for(&self, context: &Context, client: ClientId, prefix: &[u8]) -> bool {
        let budget = context.budgets.prefix_bytes();
        let free = budget.checked_sub(self.interest.bytes() + prefix.len());
        // Once half of the node's memory for prefixes is used, refuse a restricted client that has
        // more bytes of prefixes than remain free. This leaves room for other clients.
        let is_fair = |free| free >= budget / 2 || share_of(context, client) <= free;
        let node_has_room = free.is_some_and(is_fair);
        let Some(state) = context.clients.get(client) else {
            return true;
        };
        let subscribed = state.subscribed();
        let count = subscribed.prefixes().len() + 1;
        let bytes = subscribed.bytes() + prefix.len();
        let client_has_room = context.limits.allow_prefixes(count, bytes);
        (client_has_room && node_has_room) || subscribed.prefixes().contains(prefix)
    }

    /// Adds a connection's subscription, and notifies the other nodes if the prefix is new.
    pub(crate) fn hold(&mut self, context: &mut Context, client: ClientId, prefix: &[u8]) {
        if self.interest.hold(prefix, client, context.now) {
            context.nodes.insert(prefix, SELF);
            self.notify_peers(context, PrefixChange::Added(prefix.into()));
        }
        self.check_ready(context);
    }

    /// Subscribes this node to a prefix on behalf of no client, for example for a group whose
    /// clients are absent. Tells the other nodes if the prefix is new here.
    pub(crate) fn keep(&mut self, context: &mut Context, prefix: &[u8]) {
        if self.interest.keep(prefix) {
            context.nodes.insert(prefix, SELF);
            self.notify_peers(context, PrefixChange::Added(prefix.into()));
        }
    }

    /// Removes a client's subscription to a prefix, and stops reading last values for it.
    pub(crate) fn unsubscribe(&mut self, context: &mut Context, client: ClientId, prefix: &[u8]) {
        if !context.clients.unsubscribe(client, prefix) {
            return;
        }
        context.catching_up.end(client, prefix);
        self.interest.forget_prefix(client, prefix);
        let limit = absent_limit(context, client);
        self.end(context, client, limit, prefix, Departure::Unsubscribed);
    }

    /// Removes the subscriptions of all clients, because this node is about to stop. Returns each
    /// removed subscription as its client and prefix.
    pub(crate) fn withdraw(&mut self, context: &mut Context) -> Vec<(ClientId, Vec<u8>)> {
        let withdrawn = context.clients.withdraw();
        for (client, prefix) in &withdrawn {
            self.interest.forget_prefix(*client, prefix);
            self.release(context, prefix);
        }
        withdrawn
    }

    /// Removes a client whose connection has closed, and ends its subscriptions.
    pub(crate) fn handle_closed(&mut self, context: &mut Context, client: ClientId) {
        let limit = absent_limit(context, client);
        for prefix in context.clients.close(client, &mut context.stats) {
            self.end(context, client, limit, &prefix, Departure::Disconnected);
        }
        self.interest.forget(client);
    }

    /// Removes a connection's subscription, and notifies the other nodes if it was the last one for
    /// this prefix.
    pub(crate) fn release(&mut self, context: &mut Context, prefix: &[u8]) {
        if self.interest.release(prefix) {
            context.nodes.remove(prefix, SELF);
            self.notify_peers(context, PrefixChange::Removed(prefix.into()));
        }
    }

    fn notify_peers(&self, context: &mut Context, change: PrefixChange) {
        for peer in context.peers.members_mut() {
            let due = &mut peer.traffic.due;
            if due.queue_change(change.clone(), self.interest.len()) {
                context.outputs.push_back(Output::Link(peer.instance()));
            }
        }
    }

    /// Confirms to their clients the subscriptions that all live peers have acked. Does not wait
    /// for the ack of a stalled peer that keeps failing and returning.
    pub(crate) fn check_ready(&mut self, context: &mut Context) {
        if !context.has_joined {
            return;
        }
        let mut level = self.interest.version();
        let is_skipped =
            |it: &Remote| it.status().is_stalled && context.mesh.is_flapping(it.instance());
        let must_ack = |it: &&Remote| it.state().is_awaited() && !is_skipped(it);
        for peer in context.peers.members().filter(must_ack) {
            match peer.traffic.answers.acked() {
                Some(acked) => level = level.min(acked),
                None => return,
            }
        }
        if level > self.interest.ready() {
            context
                .unknown_interest
                .note_ready(&context.peers, level, context.now);
        }
        for ready in self.interest.handle_acked(level) {
            if !is_reserved(&ready.prefix) {
                context.unknown_interest.note_subscriber(level, context.now);
            }

            let took = context.now.saturating_sub(ready.since);
            context.outputs.push_back(Output::SubscriptionReady(took));

            if ready.prefix.starts_with(GROUP) {
                let is_new = self.founders.remove(&(ready.client, ready.prefix.to_vec()));
                let name = ready.prefix.into();
                context
                    .outputs
                    .push_back(Output::Inner(Inner::Joined(ready.client, name, is_new)));
            } else if ready.prefix.starts_with(CLIENT) {
                // This prefix is no real subscription, but announces a named client to the peers.
                // So only note that all peers know the client, and send no `$zmesh.ready`.
                self.known_clients.insert(ready.prefix.into());
            } else if let Some(is_known) = self
                .withheld
                .get_mut(&(ready.client, ready.prefix.to_vec()))
            {
                *is_known = true;
            } else {
                start_subscription(context, ready.client, &ready.prefix);
            }
        }
    }

    pub(crate) fn withhold(&mut self, client: ClientId, prefix: &[u8]) {
        self.withheld.insert((client, prefix.to_vec()), false);
    }

    pub(crate) fn release_withheld(
        &mut self,
        context: &mut Context,
        client: ClientId,
        prefix: &[u8],
    ) {
        if self.withheld.remove(&(client, prefix.to_vec())) == Some(true)
            && context.clients.subscribes(client, prefix)
        {
            start_subscription(context, client, prefix);
        }
    }

    /// Whether all nodes of the mesh know a client's subscription to `prefix`. At an edge, the hub
    /// must know it, too.
    pub(crate) fn is_known(&self, client: ClientId, prefix: &[u8]) -> bool {
        self.interest.is_ready(prefix) && !self.withheld.contains_key(&(client, prefix.to_vec()))
    }

    /// Sends `$zmesh.ready` for each of a client's subscriptions that the peers know and whose last
    /// values are not being read. Does nothing unless the client wants these notices.
    pub(crate) fn notify_ready(&self, context: &mut Context, client: ClientId) {
        let Some(state) = context.clients.get(client) else {
            return;
        };
        if !state.subscribed().wants_ready() {
            return;
        }
        let mut ready: Vec<Vec<u8>> = state.subscribed().prefixes().iter().cloned().collect();
        let catching_up = &context.catching_up;
        ready.retain(|prefix| {
            self.is_known(client, prefix) && !catching_up.is_reading(client, prefix)
        });
        ready.sort_unstable();
        for prefix in ready {
            snapshots::notify_ready(context, client, &prefix);
        }
    }
}

/// Takes the next step for a subscription that all peers have acked. Starts to read its last values
/// if it needs any. Otherwise, sends `$zmesh.ready` if the client wants that.
fn start_subscription(context: &mut Context, client: ClientId, prefix: &[u8]) {
    if context.catching_up.is_reading(client, prefix) {
        catching_up::start(context, client, prefix);
    } else if context
        .clients
        .get(client)
        .is_some_and(|it| it.subscribed().wants_ready())
    {
        snapshots::notify_ready(context, client, prefix);
    }
}

/// The total bytes of the prefixes that a restricted client subscribes to, over all its connections
/// to this node. Returns 0 for a client that is not restricted.
fn share_of(context: &Context, client: ClientId) -> usize {
    let clients = &context.clients;
    let Some(name) = clients.get(client).and_then(|it| it.share()) else {
        return 0;
    };
    clients
        .values()
        .filter(|it| it.share() == Some(name))
        .map(|it| it.subscribed().bytes())
        .sum()
}
