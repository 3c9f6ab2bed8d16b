//! A node of a hub: it accepts the uplinks of edges, and runs their uplink sessions.

mod aggregates;
mod budget;
mod connection;
mod custodies;
mod demand;
mod following;
mod handover;
mod known;
mod leaving;
mod messages;
mod presence;
mod proxy;
mod published;
mod pushes;
mod receivers;
mod requests;
mod roster;
mod session;
mod spreading;
mod steps;
mod stored;
mod subscribers;
mod values;
mod waits;

use std::collections::{BTreeMap, BTreeSet};

use self::aggregates::Aggregates;
use self::connection::Connection;
use self::leaving::{Departure, Moves};
use self::published::Published;
use self::roster::Roster;
use self::session::Session;
use self::spreading::Spreading;
use self::subscribers::Subscribers;
use super::carriers::Carriers;
use super::context::{Context, SessionId};
use super::pings::Pings;
use super::terms::HubRules;
use super::timers::UPLINK_RESUMABLE;
use super::{Broken, MAX_ALIASES, Review};
use crate::base::Input;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::Output;
use crate::wire::edges::{Notice, Packet, Step};

/// The most bytes in the name or the program version that an edge reports.
const MAX_NAME_BYTES: usize = 160;

const OWN_MEMBER: &str = "this node is a member of its own hub: remove its uplink, or remove its \
                          seeds and give it another cluster";

/// One node of a hub, with the connections and uplink sessions of its edges.
///
/// Invariant: each connection lists exactly the uplink sessions that run on it, and these sessions
/// have the connection's client rule.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    connections: BTreeMap<ClientId, Connection>,
    sessions: BTreeMap<SessionId, Session>,
    due: BTreeSet<SessionId>,
    rules: HubRules,
    review: Review,
    /// The version of the mesh's subscriptions when last checked for changes that edges must learn.
    version: u64,
    /// The time of the last jump of the hub's clock that the edges were told of.
    steady_since: Time,
    roster: Roster,
    custodies: custodies::Custodies,
    /// The change count of the list of known edges when that list was last stored on the disk.
    stored: Option<u64>,
    waits: waits::Waits,
    carriers: Carriers,
    moves: Moves,
    spreading: Spreading,
    /// When this node's drain stops waiting for edges.
    drain_deadline: Option<Time>,
    published: Published,
    subscribers: Subscribers,
    aggregates: Aggregates,
}

impl Hub {
    pub(crate) fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(super) fn repeat_notices(&self, context: &mut Context<'_>, peer: Instance) {
        self.carriers.send_all(context, peer);
        self.subscribers.send_all(context, peer);
        self.roster.send_all(context, peer);
        self.custodies.send_all(context, peer);
        self.waits.send_all(context, peer);
        self.published.send_all(context, peer);
    }

    pub(super) fn forget(&mut self, context: &mut Context<'_>, name: &str) -> usize {
        context.broadcast(&Notice::Forget(name.into()));
        self.roster.forget(context, name)
    }

    /// Merges what another node of the hub reports about edges and subscribers.
    pub(super) fn handle_notice(
        &mut self,
        context: &mut Context<'_>,
        from: Instance,
        notice: Notice,
    ) {
        match notice {
            Notice::Edges(edges) => {
                for edge in edges {
                    self.roster.merge(context, edge);
                }
            }
            Notice::Contacts(contacts) => {
                for contact in contacts {
                    self.roster.merge_contact(contact, context.now);
                }
            }
            Notice::EdgeWaits(all) => self.waits.handle_member(all, context.now),
            Notice::Forget(name) => {
                self.roster.forget(context, &name);
            }
            Notice::Custodies(all) => self.custodies.merge(all, context.now),
            Notice::Published(all) => self.published.merge(all, context.now),
            Notice::Subscribers(prefixes) => {
                self.subscribers.handle_member(from, prefixes);
                self.note_change();
            }
            Notice::Carriers(carriers) => {
                let fenced = self.carriers.merge(context, carriers);
                self.end_fenced(context, fenced);
            }
            _ => {}
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        if self.is_idle() {
            return None;
        }
        let all = [self.review.deadline(), self.moves.check_at];
        all.into_iter().flatten().min()
    }

    fn is_idle(&self) -> bool {
        self.sessions.is_empty() && self.roster.is_empty() && !self.subscribers.is_shared()
    }

    pub(super) fn note_change(&mut self) {
        self.review.is_needed = true;
    }

    /// Reacts to the inputs that affect uplinks. Unlike an edge, the hub withholds none of them
    /// from the patterns.
    pub(super) fn observe(&mut self, context: &mut Context<'_>, input: &Input<'_>) {
        match input {
            Input::Unsubscribe(..) | Input::ClientClosed(_) => self.note_change(),
            Input::Leaving => {
                self.announce_drain(context);
                self.retire_services(context);
            }
            // Close the uplink, so that the edge reconnects with its new rights.
            Input::ClientAllowed(client, _) if self.connections.contains_key(client) => {
                for id in self.connections[client].sessions.clone() {
                    self.end_session(context, id);
                }
                self.disconnect(context, *client);
                context.output(Output::CloseClient(*client));
            }
            _ => {}
        }
    }

    pub(super) fn connect(&mut self, context: &mut Context<'_>, client: ClientId) {
        self.restore_edges(context);
        let rule = context.base.clients.rights_mut().rule_of(client).cloned();
        let connection = Connection::new(rule, context.now);
        self.connections.insert(client, connection);
        self.follow_rules(context);
    }

    pub(super) fn disconnect(&mut self, context: &mut Context<'_>, client: ClientId) {
        let Some(connection) = self.connections.remove(&client) else {
            return;
        };
        for id in &connection.sessions {
            if let Some(session) = self.sessions.get_mut(id) {
                session.detach(context);
            }
        }
        self.roster.note_offline(context, client, &connection);
    }

    /// Handles a packet from an edge. The first one must be a `Hello`. After an error, the caller
    /// must close the connection.
    pub(super) fn handle_packet(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        packet: Packet,
    ) -> Result<(), Broken> {
        let connection = self.connections.get_mut(&client).ok_or(Broken)?;
        // Close an uplink that timed out while this node was paused: its packets are outdated.
        if connection.is_silent(context.now) {
            return Err(Broken);
        }

        connection.heard_at = context.now;
        match (packet, &mut connection.edge) {
            (
                Packet::Hello {
                    protocol,
                    name,
                    version,
                },
                None,
            ) if name.len().max(version.len()) <= MAX_NAME_BYTES => {
                connection.handle_hello(context, &self.roster, protocol, name, version);
                connection.welcome(context, client, &self.rules);
                self.announce_drain(context);
            }
            (Packet::Ping(sent, backlog), Some(edge)) => {
                edge.backlog = backlog.unwrap_or(edge.backlog);
                self.handle_ping(context, client, sent);
            }
            (Packet::Aliases(mut names), Some(edge)) => {
                names.retain(|it| it.len() <= MAX_NAME_BYTES);
                edge.aliases = names.iter().take(MAX_ALIASES).cloned().collect();
                self.custodies.check_for_loss(context, connection);
            }
            (Packet::Custody(custody), Some(_)) => {
                connection.custody = Some(custody);
                self.custodies.check_for_loss(context, connection);
            }
            (Packet::Pings(every), Some(_)) => {
                connection.pings = Pings::new(every);
                self.roster.note_online(context, client, connection);
            }
            (Packet::Moved(true), Some(_)) => {
                connection.departure = Departure::Moved;
                self.note_change();
            }
            (Packet::Moved(false), Some(_)) => connection.departure = Departure::Stays,
            (Packet::Waits(all), Some(_)) => self.waits.handle_edge(client, all, context.now),
            (Packet::Gone(node), Some(_)) => {
                let sessions = connection.sessions.range((node, 0)..=(node, u64::MAX));
                for id in sessions.copied().collect::<Vec<_>>() {
                    self.end_session(context, id);
                }
            }
            // Refuse an edge node that is also a member of this hub: messages would loop for ever.
            (Packet::Session(node, ..), Some(_)) if context.base.mesh().is_live(Instance(node)) => {
                context.write(client, &Packet::Refused(OWN_MEMBER.into()));
            }
            (Packet::Session(node, number, step), Some(_)) => {
                let is_close = step == Step::Close;
                let result = self.take_step(context, client, (node, number), step);
                if result.is_err() && !is_close {
                    context.write(client, &Packet::Session(node, number, Step::Close));
                }
            }
            _ => return Err(Broken),
        }

        self.check_growth(context);
        Ok(())
    }

    /// Handles an output of the patterns about an internal client. `Denied` and `Slow` are returned
    /// with the id of the edge's connection instead, because operators know no internal clients.
    pub(super) fn handle_output(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        output: Output,
    ) -> Option<Output> {
        let id = context.common.owner_of(client)?;
        let connection = self.sessions.get(&id)?.connection();
        match output {
            Output::Denied(_, right, name) => {
                return Some(Output::Denied(connection?, right, name));
            }
            Output::Slow(_, change) => return Some(Output::Slow(connection?, change)),
            Output::CloseClient(_) => self.end_session(context, id),
            _ => {
                self.due.insert(id);
            }
        }
        None
    }

    /// Lets the next uplink session with work to do send and receive. Returns `false` if none has.
    pub(super) fn advance(&mut self, context: &mut Context<'_>) -> bool {
        if self.is_idle() {
            self.due.clear();
            return false;
        }

        self.check_moves(context.now);
        let version = context.base.router().interest_version();
        self.review.is_needed |= self.version != version;
        self.version = version;
        self.review.is_needed |= !self.due.is_empty() && self.subscribers.is_outdated(context.base);
        if self.review.is_due(context.now) {
            self.review_demand(context);
        }
        let Some(id) = self.due.pop_first() else {
            return false;
        };

        let is_reviewed = !self.review.is_needed;
        match self
            .sessions
            .get_mut(&id)
            .map(|it| it.advance(context, &self.rules, &mut self.published, is_reviewed))
        {
            Some(Ok(true)) => self.note_change(),
            Some(Err(Broken)) => self.end_session(context, id),
            Some(Ok(false)) | None => {}
        }

        if self
            .sessions
            .get(&id)
            .is_some_and(|it| it.is_over(context.base))
        {
            self.end_session(context, id);
        }
        self.check_growth(context);
        true
    }

    /// Runs the timers of all parts of the hub. Closes silent connections, and ends the uplink
    /// sessions that were not resumed in time.
    pub(super) fn handle_tick(&mut self, context: &mut Context<'_>) {
        let now = context.now;
        self.restore_edges(context);
        self.roster.handle_tick(context);
        self.custodies.handle_tick(context, &self.roster);
        self.store_edges(context);
        self.carriers.handle_tick(context);
        self.watch_waits(context);
        self.published.handle_tick(context);
        self.subscribers.handle_tick(context.base);
        self.review.is_needed |= self.aggregates.needs_review(now);
        self.follow_rules(context);
        self.retire_services(context);
        self.finish_moves(context);
        self.spread_edges(context);

        for (client, connection) in &self.connections {
            if connection.is_silent(now) {
                context.output(Output::CloseClient(*client));
            }
        }
        let resumable_for = if context.common.is_leaving {
            Time::ZERO
        } else {
            UPLINK_RESUMABLE
        };
        let expired = self.sessions.iter().filter(|(_, session)| {
            session
                .detached_at()
                .is_some_and(|at| at + resumable_for <= now)
        });
        for id in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end_session(context, id);
        }
        for (id, session) in &self.sessions {
            if session.is_waiting() {
                self.due.insert(*id);
            }
        }
        self.check_budget(context);
    }

    fn follow_rules(&mut self, context: &mut Context<'_>) {
        let rules = (!self.connections.is_empty()).then(|| HubRules::of(context.base));
        // Resend `Welcome` to all edges if the rules have changed or the hub's clock has jumped.
        // The edges then measure that clock again, on which the deadlines of requests depend.
        let since = context.common.steady.since();
        let has_jumped = since <= context.now && self.steady_since != since;
        if has_jumped {
            self.steady_since = since;
        }
        if let Some(rules) = rules
            && (has_jumped || rules != self.rules)
        {
            for (client, connection) in &self.connections {
                if connection.edge.is_some() {
                    connection.welcome(context, *client, &rules);
                }
            }
            self.rules = rules;
            self.note_change();
        }
    }
}
