//! Named clients: subscribers that connect to several nodes under one name. One of these nodes
//! delivers the client's messages. The others stand by: they keep each message until the delivering
//! node reports that the client has received it. If that node fails, one of them takes over.
//!
//! A node announces its named clients to its peers like subscriptions (`names::announced`), so each
//! node knows where else a client is connected. A client's nodes agree on a tenure: a rising term
//! number, and the node that delivers in that term. If they disagree, the highest tenure wins.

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

/// The most entries in one status message about named clients to another node. Each entry is the
/// sequence number up to which a client has received one stream.
const MAX_POSITIONS: usize = 4096;

/// How many older connections of a named client may stay open at this node after newer ones with
/// the same name have replaced them.
const MAX_SPARES: usize = 8;

/// The named clients that are connected to this node.
///
/// Invariant: each name has exactly one current connection here, which is its newest. This node
/// announces the name to its peers as long as that connection exists.
#[derive(Debug, Default)]
pub(super) struct NamedClients {
    clients: BTreeMap<Vec<u8>, NamedClient>,
    /// For each peer, the names of the clients whose delivery status this node has yet to send to
    /// that peer.
    due: BTreeMap<Instance, BTreeSet<Vec<u8>>>,
    /// The names of the clients for which this node must decide again which node delivers. With
    /// many clients, checking all of them after each change would take too long.
    changed: BTreeSet<Vec<u8>>,
    /// Whether this node must decide again for all named clients which node delivers.
    must_review_all: bool,
    /// The clients whose queues must be checked for messages that can be discarded, because another
    /// node has delivered them.
    released: Vec<ClientId>,
}

impl NamedClients {
    /// Registers a connection under the name that its client has chosen. An earlier connection with
    /// this name is closed: it is left over from a network fault, or another program uses the name
    /// by mistake.
    ///
    /// But the earlier connection stays open if it subscribes to `$zmesh.term`. Its client may be
    /// connected to two addresses of this node, and the two connections would replace each other
    /// for ever.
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

            // Give up the right to deliver to this client, so that another of its nodes takes over.
            // That node still has the messages that were published before this new connection
            // opened.
            named.give_up(before.tenure(), context.me);
            named.has_replaced = true;
        }

        subscriptions.hold(context, client, &name);
        self.clients.insert(name.clone(), named);
        self.changed.insert(name);
        self.review_changed(context, subscriptions);
    }

    /// Unregisters a named client's connection that has closed. Does nothing if the connection has
    /// no name.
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
            // The client is also connected to other nodes, which have the messages that are queued
            // here. So leave the delivery to them, and do not count these messages as dropped.
            progress.hand_over();
        }
        self.remove(context, &name, client);
    }

    /// Turns a named client into an ordinary subscriber, because it has given up its name.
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

    /// Removes `client` from the connections that are registered under `name`. If it was the one in
    /// use, the older connections with this name are closed too, so that their clients reconnect.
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

    /// Begins to hand all named clients over to their other nodes, because this node is about to
    /// stop. Each client first receives the messages that are queued for it here.
    pub(super) fn withdraw(&mut self) {
        self.clients.values_mut().for_each(NamedClient::leave);
        self.must_review_all = true;
    }

    /// Makes this node decide again, for every named client, which node delivers to it.
    pub(super) fn touch(&mut self) {
        self.must_review_all = true;
    }

    /// Makes this node decide again which node delivers to a named client, because the client's
    /// subscriptions have changed.
    pub(super) fn handle_subscribe(&mut self, context: &Context, client: ClientId) {
        self.changed
            .extend(context.clients.name_of(client).map(<[u8]>::to_vec));
    }

    /// Handles a peer's update of its subscriptions, which also tells which named clients are
    /// connected to that peer. Makes this node decide again which node delivers to the affected
    /// clients.
    pub(super) fn handle_interest(&mut self, message: &Message) {
        if let Message::Interest { changes, .. } = message {
            let names = changes
                .iter()
                .map(|(_, prefix)| prefix)
                .filter(|it| self.clients.contains_key(*it));
            self.changed.extend(names.cloned());
        } else {
            self.must_review_all = true;
        }
    }

    /// Schedules status messages to the other nodes of each named client, which show them that this
    /// node is alive. If this node was paused, also asks them whether one has taken over the
    /// delivery.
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
        self.must_review_all = true;
    }

    /// Decides again which node delivers, for each named client whose state has changed.
    pub(super) fn review_changed(
        &mut self,
        context: &mut Context,
        subscriptions: &mut Subscriptions,
    ) {
        let mut changed = std::mem::take(&mut self.changed);
        changed.append(&mut subscriptions.take_known_clients());
        if std::mem::take(&mut self.must_review_all) {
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

    /// Decides whether this node delivers to the client with this name, and schedules the reports
    /// to its other nodes. Releases the name once a stopping node no longer needs it.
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

    /// Takes the list of clients whose queues must be checked for messages that can be discarded,
    /// because another node has delivered them.
    pub(super) fn take_released(&mut self) -> Vec<ClientId> {
        std::mem::take(&mut self.released)
    }

    /// Notes that a named client has received the segments written to its connection up to the one
    /// with this `number`, as TCP acks show. Schedules messages that tell the client's other nodes
    /// of this progress.
    pub(super) fn handle_acked(&mut self, context: &mut Context, client: ClientId, number: u64) {
        let state = context.clients.get_mut(client);
        let has_progressed = state.is_some_and(|it| it.handle_acked(number, context.now));
        let Some((name, named)) = self.find(context, client) else {
            return;
        };

        let others: Vec<Instance> = named.others().collect();
        if named.is_leaving() {
            self.changed.insert(name.clone());
        }
        if !has_progressed {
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

    /// Lets another node take over the delivery to a named client, because the client's host no
    /// longer answers this node.
    pub(super) fn handle_silent(&mut self, context: &Context, client: ClientId) {
        if let Some((name, named)) = self.find(context, client) {
            named.handle_silent(context.me);
            self.changed.insert(name);
        }
    }

    /// Handles a peer's status message about the named clients that are connected to both nodes. It
    /// tells which node delivers to each client, and what the client has received.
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

    /// Builds the next status message about named clients for the peer `node`, if one is due. It
    /// tells which node delivers to each client, and what the client has received.
    pub(super) fn next_due(&mut self, context: &Context, node: Instance) -> Option<Message> {
        let names = self.due.remove(&node)?;
        let mut room = MAX_POSITIONS;
        let mut states = Vec::new();
        for name in names {
            let Some(named) = self.clients.get_mut(&name) else {
                continue;
            };
            if room > 0
                && let Some(state) = named.state_for(context, &name, node, room)
            {
                room -= state.received.len();
                states.push(state);
            }
            if named.is_leaving() {
                self.changed.insert(name.clone());
            }
            if room == 0 {
                self.due.entry(node).or_default().insert(name);
            }
        }

        (!states.is_empty()).then_some(Message::Clients(states))
    }

    /// The name and state of the named client that uses the connection `client`. `None` if the
    /// connection has no name, or a newer connection has replaced it.
    fn find(&mut self, context: &Context, client: ClientId) -> Option<(Vec<u8>, &mut NamedClient)> {
        let name = context.clients.name_of(client)?;
        let named = self.clients.get_mut(name)?;
        (named.client == client).then(|| (name.to_vec(), named))
    }
}

/// Lets a named client's old connection stay open when a new one replaces it, if the old one
/// subscribes to `$zmesh.term`. It still gets those of its queued messages that no other node has.
/// Returns whether it stays open.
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
