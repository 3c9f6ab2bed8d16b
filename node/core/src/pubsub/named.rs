//! Clients that are connected to several nodes, and have a name. One node delivers their messages.
//! The others stand by: they keep each message until that node reports it as received, and one of
//! them takes over when the node fails.
//!
//! A node announces its named clients like subscriptions (`names::announced`), so each node knows
//! where else a client is connected. The nodes of a client agree on a tenure, which is a term and
//! the node that delivers in it. The highest tenure counts.

pub(super) mod client;
pub(super) mod positions;
pub(super) mod progress;

use std::collections::{BTreeMap, BTreeSet};

use self::client::{End, NamedClient};
use super::catch_up::catching_up;
use super::context::Context;
use super::interest::subscriptions::Subscriptions;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::wire::pubsub::{ClientState, Message, Tenure};

/// The most entries in one report to another node. Each entry tells up to where a named client has
/// received one stream of an origin's messages.
const MAX_POSITIONS: usize = 4096;

/// How many earlier connections of a client stay open.
const MAX_SPARES: usize = 8;

/// The named clients of this node.
///
/// Invariant: a name has one current connection here, and is announced while it has one.
#[derive(Debug, Default)]
pub(super) struct NamedClients {
    clients: BTreeMap<Vec<u8>, NamedClient>,
    /// For each other node, the names of the clients about which it must get a report.
    due: BTreeMap<Instance, BTreeSet<Vec<u8>>>,
    /// Clients for which something has changed that may affect who delivers. With many clients,
    /// looking at all of them after each change would take too long.
    changed: BTreeSet<Vec<u8>>,
    /// Whether this node must decide again for all named clients which node delivers.
    is_changed: bool,
    /// Clients whose queues may have messages that another node has delivered.
    released: Vec<ClientId>,
}

impl NamedClients {
    /// A client has named itself. An earlier connection with this name is closed: it is left over
    /// from a broken network, or another program uses the name by mistake. A connection that
    /// subscribes to `$zmesh.term` stays as a spare: its client may have two addresses of this
    /// node, and would reconnect for ever.
    pub(super) fn open(
        &mut self,
        context: &mut Context,
        subscriptions: &mut Subscriptions,
        client: ClientId,
        name: Vec<u8>,
    ) {
        if context.clients.is_withdrawn() || !context.clients.set_name(client, &name) {
            return;
        }
        let mut named = NamedClient::new(client, context.now);
        if let Some(before) = self.clients.get_mut(&name) {
            named.spares = std::mem::take(&mut before.spares);
            let mut replaced = Some(before.client);
            if set_aside(context, before) {
                named.spares.push(before.client);
                self.released.push(before.client);
                replaced = (named.spares.len() > MAX_SPARES).then(|| named.spares.remove(0));
            }
            context.outputs.extend(replaced.map(Output::Replaced));
            if let Some(progress) = context.clients.progress_mut(before.client) {
                progress.set_active(false);
            }
            // Give up the right to deliver to this client. Another of its nodes should take over,
            // because that node has the messages from before this new connection.
            named.give_up(before.tenure(), context.me);
            named.has_replaced = true;
        }
        subscriptions.hold(context, client, &name);
        self.clients.insert(name.clone(), named);
        self.changed.insert(name);
        self.review_changed(context, subscriptions);
    }

    /// A client has gone.
    pub(super) fn close(
        &mut self,
        context: &mut Context,
        subscriptions: &mut Subscriptions,
        client: ClientId,
    ) {
        let progress = context.clients.progress_mut(client);
        let Some(name) = progress.and_then(|it| it.take_name()) else {
            return;
        };
        subscriptions.release(context, &name);
        let named = self.clients.get(&name);
        if named.is_some_and(|it| it.others().next().is_some())
            && let Some(progress) = context.clients.progress_mut(client)
        {
            // Leave the queued messages to the client's other nodes, which have them too, instead
            // of counting them as dropped.
            progress.hand_over();
        }
        self.remove(context, &name, client);
    }

    /// A client has given up its name.
    pub(super) fn forget_name(
        &mut self,
        context: &mut Context,
        subscriptions: &mut Subscriptions,
        client: ClientId,
        name: &[u8],
    ) {
        if context.clients.name_of(client) == Some(name) {
            subscriptions.release(context, name);
            context.clients.remove_name(client);
            let is_ready = |prefix: &[u8]| subscriptions.interest().is_ready(prefix);
            catching_up::review(context, client, is_ready);
            self.remove(context, name, client);
            context.outputs.push_back(Output::Client(client));
        }
    }

    /// Removes a connection from its name. If it was the current connection, the spare connections
    /// are closed, so that their clients reconnect.
    fn remove(&mut self, context: &mut Context, name: &[u8], client: ClientId) {
        let Some(named) = self.clients.get_mut(name) else {
            return;
        };
        named.spares.retain(|it| *it != client);
        if named.client == client {
            let spares = named.spares.drain(..);
            context.outputs.extend(spares.map(Output::Replaced));
            self.clients.remove(name);
        }
    }

    /// The node is about to stop: other nodes take over its clients once they have received what
    /// waits for them here.
    pub(super) fn withdraw(&mut self) {
        self.clients.values_mut().for_each(NamedClient::leave);
        self.is_changed = true;
    }

    /// Something has changed that may affect who delivers, for all clients.
    pub(super) fn touch(&mut self) {
        self.is_changed = true;
    }

    /// A client's subscriptions have changed.
    pub(super) fn handle_subscribe(&mut self, context: &Context, client: ClientId) {
        self.changed
            .extend(context.clients.name_of(client).map(<[u8]>::to_vec));
    }

    /// Another node has sent changes of its subscriptions, or all of them. They include its named
    /// clients.
    pub(super) fn handle_interest(&mut self, message: &Message) {
        if let Message::Interest { changes, .. } = message {
            let names = changes.iter().map(|(_, prefix)| prefix);
            let names = names.filter(|it| self.clients.contains_key(*it));
            self.changed.extend(names.cloned());
        } else {
            self.is_changed = true;
        }
    }

    /// Schedules the reports that show the clients' other nodes that this node is alive. After a
    /// pause, also asks whether another node has taken over.
    pub(super) fn handle_tick(&mut self, me: Instance, was_paused: bool, now: Time) {
        let mut covered = BTreeSet::new();
        for named in self.clients.values_mut() {
            if was_paused {
                named.recheck(now);
            }
            if named.tenure().node == Some(me) {
                named.report_to_all();
            } else {
                named.report_to_rivals(&mut covered);
            }
        }
        self.is_changed = true;
    }

    /// Decides again which node delivers, for each named client whose state has changed.
    pub(super) fn review_changed(
        &mut self,
        context: &mut Context,
        subscriptions: &mut Subscriptions,
    ) {
        let mut changed = std::mem::take(&mut self.changed);
        changed.append(&mut subscriptions.take_known_clients());
        if std::mem::take(&mut self.is_changed) {
            changed = self.clients.keys().cloned().collect();
            self.due
                .retain(|node, _| context.peers.find(*node).is_some());
        }
        if changed.is_empty() {
            return;
        }
        for name in changed {
            self.review(context, subscriptions, &name);
        }
        let links = self.due.keys().map(|node| Output::Link(*node));
        context.outputs.extend(links);
    }

    fn review(&mut self, context: &mut Context, subscriptions: &mut Subscriptions, name: &[u8]) {
        let Some(named) = self.clients.get_mut(name) else {
            return;
        };
        let client = named.client;
        let is_known = subscriptions.interest().is_ready(name);
        named.find_others(context, name);
        if named.review(context, is_known) {
            subscriptions.notify_ready(context, client);
        }
        let is_ready = |prefix: &[u8]| subscriptions.interest().is_ready(prefix);
        catching_up::review(context, client, is_ready);
        for node in named.due() {
            self.due.entry(node).or_default().insert(name.to_vec());
        }
        let Some(how) = named.end(context) else {
            return;
        };
        subscriptions.release(context, name);
        self.remove(context, name, client);
        if how == End::Alone {
            context.clients.remove_name(client);
        } else if let Some(progress) = context.clients.progress_mut(client) {
            progress.take_name();
            progress.hand_over();
        }
        context.outputs.push_back(Output::Client(client));
        self.released.push(client);
    }

    /// Clients whose queues may have messages that another node has delivered.
    pub(super) fn take_released(&mut self) -> Vec<ClientId> {
        std::mem::take(&mut self.released)
    }

    /// A client's host has acked by TCP all segments written to it, up to `number`. Schedules
    /// reports of that progress to the client's other nodes.
    pub(super) fn handle_acked(&mut self, context: &mut Context, client: ClientId, number: u64) {
        let state = context.clients.get_mut(client);
        let is_news = state.is_some_and(|it| it.handle_acked(number, context.now));
        let Some((name, named)) = self.find(context, client) else {
            return;
        };
        let others: Vec<Instance> = named.others().collect();
        if named.is_leaving() {
            self.changed.insert(name.clone());
        }
        if !is_news {
            return;
        }
        for node in others {
            let due = self.due.entry(node).or_default();
            if due.is_empty() {
                context.outputs.push_back(Output::Link(node));
            }
            due.insert(name.clone());
        }
    }

    /// The host of a client does not answer: another node may reach it.
    pub(super) fn handle_silent(&mut self, context: &Context, client: ClientId) {
        if let Some((name, named)) = self.find(context, client) {
            named.handle_silent(context.me);
            self.changed.insert(name);
        }
    }

    /// Handles another node's report on the named clients that are connected to both nodes.
    pub(super) fn handle_message(
        &mut self,
        context: &mut Context,
        from: Instance,
        states: Vec<ClientState>,
    ) {
        for state in states {
            if let Some(named) = self.clients.get_mut(&state.name) {
                named.handle_state(context, from, &state);
                self.released.push(named.client);
                self.changed.insert(state.name);
            }
        }
    }

    /// The next report on named clients for another node.
    pub(super) fn next_due(&mut self, context: &Context, node: Instance) -> Option<Message> {
        let names = self.due.remove(&node)?;
        let mut left = MAX_POSITIONS;
        let mut states = Vec::new();
        for name in names {
            let Some(named) = self.clients.get_mut(&name) else {
                continue;
            };
            if left > 0
                && let Some(state) = named.state_for(context, &name, node, left)
            {
                left -= state.received.len();
                states.push(state);
            }
            if named.is_leaving() {
                self.changed.insert(name.clone());
            }
            if left == 0 {
                self.due.entry(node).or_default().insert(name);
            }
        }
        (!states.is_empty()).then_some(Message::Clients(states))
    }

    /// A named client, if this is its current connection.
    fn find(&mut self, context: &Context, client: ClientId) -> Option<(Vec<u8>, &mut NamedClient)> {
        let name = context.clients.name_of(client)?;
        let named = self.clients.get_mut(name)?;
        (named.client == client).then(|| (name.to_vec(), named))
    }
}

/// Lets a replaced connection stay open as a spare, if it subscribes to `$zmesh.term`. It still
/// gets the messages that no other node has. Returns whether it stays.
fn set_aside(context: &mut Context, named: &NamedClient) -> bool {
    let client = context.clients.get_mut(named.client);
    let Some(client) = client.filter(|it| it.subscribed().wants_terms()) else {
        return false;
    };
    if named.others().next().is_none() {
        client.handle_other_node();
    }
    if let Some(progress) = context.clients.progress_mut(named.client) {
        progress.hand_over();
    }
    context.catching_up.forget(named.client);
    context.outputs.push_back(Output::Client(named.client));
    true
}

impl Tenure {
    fn next(self, node: Option<Instance>) -> Self {
        let term = self.term.saturating_add(1);
        Self { term, node }
    }
}
