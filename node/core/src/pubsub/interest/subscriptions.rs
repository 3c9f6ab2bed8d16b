//! This node's subscriptions: it notifies the other nodes of changes, and its clients when every
//! member knows their subscriptions.

mod members;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use self::members::most_absent;
use super::Interest;
use super::absent::{AbsentMembers, Departure};
use super::expired::ExpiredGroups;
use super::gaps::Gaps;
use super::prefixes::Prefix;
use crate::mesh::ClientId;
use crate::names::groups::GROUP;
use crate::names::{CLIENT, MAX_PREFIX_BYTES, SYSTEM, is_reserved};
use crate::output::{Inner, Output};
use crate::pubsub::catch_up::{catching_up, refresh, snapshots};
use crate::pubsub::context::{Context, SELF};
use crate::pubsub::limits::Limits;
use crate::pubsub::remote::Remote;
use crate::wire::PartitionSet;

/// Limits for the bytes of all prefixes of one client, and of all clients of a node, because every
/// other node stores them, too.
const CLIENT_PREFIX_BYTES: usize = 8 << 20;
const NODE_PREFIX_BYTES: usize = 64 << 20;

/// Why a subscription was refused. The connection is then closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscribeError {
    /// The prefix is longer than [`MAX_PREFIX_BYTES`].
    #[error("prefix longer than {MAX_PREFIX_BYTES} bytes")]
    TooLong,
    /// The client or the node has reached its limit.
    #[error("more subscriptions than max-subscriptions, or too many bytes of prefixes")]
    TooMany,
}

impl Limits {
    /// Whether one client may have this many prefixes, of this many bytes.
    pub(crate) fn allow_prefixes(&self, count: usize, bytes: usize) -> bool {
        count <= self.subscriptions && bytes <= CLIENT_PREFIX_BYTES
    }
}

/// The subscriptions of this node, and those of group members that may return.
///
/// Invariant: the index of nodes has exactly these prefixes for this node, and each change is
/// scheduled for every member.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    interest: Interest,
    absent: AbsentMembers,
    expired: ExpiredGroups,
    gaps: Gaps,
    /// The joining group members that will be told that their group is `new`, because it did not
    /// exist or has missed messages.
    founders: BTreeSet<(ClientId, Vec<u8>)>,
    known_clients: BTreeSet<Vec<u8>>,
    /// At an edge, the subscriptions that wait for the hub, and whether all members know each of
    /// them.
    withheld: BTreeMap<(ClientId, Vec<u8>), bool>,
}

impl Subscriptions {
    pub(crate) fn interest(&self) -> &Interest {
        &self.interest
    }

    /// Raises the version of the subscriptions without changing them, so that the members' earlier
    /// answers no longer count.
    pub(crate) fn renew(&mut self) -> u64 {
        self.interest.renew()
    }

    /// All prefixes, for a greeting.
    pub(crate) fn snapshot(&mut self) -> Rc<Vec<Vec<u8>>> {
        self.interest.snapshot()
    }

    /// The named clients that every member has learned of since the last call.
    pub(crate) fn take_known_clients(&mut self) -> BTreeSet<Vec<u8>> {
        std::mem::take(&mut self.known_clients)
    }

    /// A client subscribes to a prefix.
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
        // Ignore the reserved prefixes of groups and named clients: no topic begins with them, and
        // a client cannot join a group or take a name by subscribing to them.
        let is_nobodys = prefix.starts_with(GROUP) || prefix.starts_with(CLIENT);
        if is_nobodys || context.clients.is_withdrawn() && !prefix.starts_with(SYSTEM) {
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
        if context.orders.may_keep(prefix) {
            context.catching_up.begin(client, prefix);
            context.refresh.include(prefix);
        } else {
            // Even without a `keep` rule, note the values that other subscribers have as missed by
            // this client. This node can learn of such a rule later than the owners.
            let (all, none) = (PartitionSet::all(), BTreeSet::new());
            refresh::note_unread(context, client, prefix, &all, &none);
        }
        self.hold(context, client, prefix);
        Ok(())
    }

    /// Whether the limits allow a client to subscribe to this prefix, or it already does.
    fn has_room_for(&self, context: &Context, client: ClientId, prefix: &[u8]) -> bool {
        let free = NODE_PREFIX_BYTES.checked_sub(self.interest.bytes() + prefix.len());
        // A restricted client may take no more room for prefixes than it leaves to others.
        let is_fair = |free| free >= NODE_PREFIX_BYTES / 2 || share_of(context, client) <= free;
        let node = free.is_some_and(is_fair);
        let limits = context.limits;
        context.clients.get(client).is_none_or(|state| {
            let bytes = state.subscribed().bytes() + prefix.len();
            let own = limits.allow_prefixes(state.subscribed().prefixes().len() + 1, bytes);
            own && node || state.subscribed().prefixes().contains(prefix)
        })
    }

    /// Adds a connection's subscription, and notifies the other nodes if the prefix is new.
    pub(crate) fn hold(&mut self, context: &mut Context, client: ClientId, prefix: &[u8]) {
        if self.interest.hold(prefix, client, context.now) {
            context.nodes.insert(prefix, SELF);
            self.notify_peers(context, (true, prefix.into()));
        }
        self.check_ready(context);
    }

    /// Adds a subscription without a connection.
    pub(crate) fn keep(&mut self, context: &mut Context, prefix: &[u8]) {
        if self.interest.keep(prefix) {
            context.nodes.insert(prefix, SELF);
            self.notify_peers(context, (true, prefix.into()));
        }
    }

    /// A client unsubscribes from a prefix.
    pub(crate) fn unsubscribe(&mut self, context: &mut Context, client: ClientId, prefix: &[u8]) {
        if !context.clients.unsubscribe(client, prefix) {
            return;
        }
        context.catching_up.end(client, prefix);
        self.interest.forget_prefix(client, prefix);
        let most = most_absent(context, client);
        self.end(context, (client, most), prefix, Departure::Unsubscribed);
    }

    /// The node is about to stop: removes all subscriptions of its clients, and returns them.
    pub(crate) fn withdraw(&mut self, context: &mut Context) -> Vec<(ClientId, Vec<u8>)> {
        let withdrawn = context.clients.withdraw();
        for (client, prefix) in &withdrawn {
            self.interest.forget_prefix(*client, prefix);
            self.release(context, prefix);
        }
        withdrawn
    }

    /// A connection has ended.
    pub(crate) fn handle_closed(&mut self, context: &mut Context, client: ClientId) {
        let most = most_absent(context, client);
        for prefix in context.clients.close(client, &mut context.stats) {
            self.end(context, (client, most), &prefix, Departure::Disconnected);
        }
        self.interest.forget(client);
    }

    /// Removes a connection's subscription, and notifies the other nodes if it was the last one for
    /// this prefix.
    pub(crate) fn release(&mut self, context: &mut Context, prefix: &[u8]) {
        if self.interest.release(prefix) {
            context.nodes.remove(prefix, SELF);
            self.notify_peers(context, (false, prefix.into()));
        }
    }

    fn notify_peers(&self, context: &mut Context, change: (bool, Prefix)) {
        for peer in context.peers.members_mut() {
            if peer
                .traffic
                .due
                .queue_change(change.clone(), self.interest.len())
            {
                context.outputs.push_back(Output::Link(peer.instance()));
            }
        }
    }

    /// Finds the subscriptions that every living member has acked, and notifies their clients. Does
    /// not wait for a stalled member that flaps, which means that it keeps failing and returning.
    pub(crate) fn check_ready(&mut self, context: &mut Context) {
        if !context.has_joined {
            return;
        }
        let mut level = self.interest.version();
        let is_skipped =
            |it: &Remote| it.status().is_stalled && context.mesh.is_flapping(it.instance());
        let counts = |it: &&Remote| it.state().is_awaited() && !is_skipped(it);
        for peer in context.peers.members().filter(counts) {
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
        for ready in self.interest.acked(level) {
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
                // This prefix only announces a client's name, so the client gets no `$zmesh.ready`
                // for it.
                self.known_clients.insert(ready.prefix.into());
            } else if let Some(is_known) = self
                .withheld
                .get_mut(&(ready.client, ready.prefix.to_vec()))
            {
                *is_known = true;
            } else {
                begin(context, ready.client, &ready.prefix);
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
            begin(context, client, prefix);
        }
    }

    /// Whether all members know a subscription, and at an edge also the hub.
    pub(crate) fn is_known(&self, client: ClientId, prefix: &[u8]) -> bool {
        self.interest.is_ready(prefix) && !self.withheld.contains_key(&(client, prefix.to_vec()))
    }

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

/// Continues a subscription that all members know: reads its last values, or reports it as ready.
fn begin(context: &mut Context, client: ClientId, prefix: &[u8]) {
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

/// The bytes of the prefixes of all connections of a restricted client; 0 for other clients.
fn share_of(context: &Context, client: ClientId) -> usize {
    let clients = &context.clients;
    let Some(name) = clients.get(client).and_then(|it| it.share()) else {
        return 0;
    };
    let own = clients.values().filter(|it| it.share() == Some(name));
    own.map(|it| it.subscribed().bytes()).sum()
}
