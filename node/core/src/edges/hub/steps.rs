//! Opens, resumes and ends the uplink sessions at a node of the hub.

use super::Hub;
use super::leaving::Departure;
use super::session::Session;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, SessionId};
use crate::edges::timers::TOPICS_REOPEN_AFTER;
use crate::mesh::ClientId;
use crate::wire::edges::{Kind, Step};

/// The most uplink sessions per edge. An edge needs five per node, and one per worker or open get.
const MAX_SESSIONS: usize = 4096;

/// The most internal clients at this node for all edges together. Once half are in use, an edge
/// gets another one only if it has fewer than [`FEW_CLIENTS`].
const MAX_CLIENTS: usize = 200_000;
const FEW_CLIENTS: usize = 32;

impl Hub {
    /// Ends the uplink sessions of these internal clients, whose edges have opened newer sessions
    /// for topics. Also suspends the other sessions on the old connections, which may be dead. So
    /// the edges' workers get no new work until the edges resume those sessions.
    pub(super) fn end_fenced(&mut self, context: &mut Context<'_>, carriers: Vec<ClientId>) {
        for carrier in carriers {
            let Some(id) = context.common.owner_of(carrier) else {
                continue;
            };
            let client = self.sessions.get(&id).and_then(Session::connection);
            self.end_session(context, id);
            let Some(connection) = client.and_then(|it| self.connections.get_mut(&it)) else {
                continue;
            };
            if connection.departure == Departure::Moved {
                continue;
            }
            for id in std::mem::take(&mut connection.sessions) {
                if let Some(session) = self.sessions.get_mut(&id) {
                    session.detach(context);
                }
            }
        }
    }

    /// Opens an uplink session on the connection `client`. A session for topics replaces the edge's
    /// earlier ones, at all nodes of the hub.
    fn open(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        owner: Owner,
        kind: Kind,
    ) -> Result<(), Broken> {
        let connection = self.connections.get_mut(&client).ok_or(Broken)?;
        let id = owner.session;
        // Refuse an uplink session for topics while this node catches up after a pause. It would
        // forward old messages, which the edge may already have got through another node.
        let is_behind = context.base.mesh().was_paused();
        let epoch = match kind {
            Kind::Topics(_) if is_behind || context.now < connection.next_topics => {
                return Err(Broken);
            }
            Kind::NextTopics(_) if context.now < connection.next_topics => return Err(Broken),
            Kind::Topics(epoch) | Kind::NextTopics(epoch) => Some(epoch),
            _ => None,
        };

        let mut session = Session::open(context, owner, kind, client)?;
        if context.now < connection.unknown_until {
            session.expect_lost_groups();
        }

        let carrier = epoch.zip(session.subscriber());
        self.review.is_needed |= session.carries_messages();
        self.sessions.insert(id, session);
        connection.sessions.insert(id);

        if let Some((epoch, carrier)) = carrier {
            connection.next_topics = context.now + TOPICS_REOPEN_AFTER;
            connection.edge_id = Some(epoch.edge);
            self.roster.note_online(context, client, connection);
            let rule = connection
                .rule
                .as_ref()
                .map(|it| it.name.clone())
                .unwrap_or_default();
            let fenced = self.carriers.announce(context, rule, epoch, carrier);
            self.end_fenced(context, fenced);
            self.note_change();
        }

        Ok(())
    }

    /// Handles a packet of an uplink session. Fails if the session is unknown, the edge has too
    /// many sessions, or the session was opened under another client rule than that of `client`.
    pub(super) fn take_step(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        id: SessionId,
        step: Step,
    ) -> Result<(), Broken> {
        let connection = &self.connections[&client];
        let rule = connection.rule.clone();
        let count = connection.sessions.len();
        let (node, number) = id;
        match (step, self.sessions.get_mut(&id)) {
            (Step::Open(kind), None) if count < MAX_SESSIONS && has_room(context, count) => {
                self.open(context, client, Owner { session: id, rule }, kind)?;
            }
            (Step::CloseFrom(first), _) if first <= number => {
                let own = self
                    .sessions
                    .range((node, first)..=id)
                    .filter(|(_, session)| session.owner().rule == rule);
                for id in own.map(|(id, _)| *id).collect::<Vec<_>>() {
                    self.end_session(context, id);
                }
            }
            (_, Some(session)) if session.owner().rule != rule => return Err(Broken),
            (Step::Resume, Some(session)) if count <= MAX_SESSIONS => {
                if let Some(former) = session
                    .connection()
                    .and_then(|it| self.connections.get_mut(&it))
                {
                    former.sessions.remove(&id);
                }
                session.attach(context, client);
                self.review.is_needed |=
                    session.carries_messages() || session.subscriber().is_some();
                let connection = self.connections.get_mut(&client).ok_or(Broken)?;
                connection.sessions.insert(id);
                connection.edge_id = session.edge_id().or(connection.edge_id);
            }
            (step, Some(session)) => {
                let before = session.memory();
                let result = session.handle(step, context.now);
                context.common.grown += session.memory().saturating_sub(before);
                if result.is_err() {
                    self.end_session(context, id);
                }
            }
            (_, None) => return Err(Broken),
        }

        self.due.insert(id);
        Ok(())
    }

    pub(super) fn end_session(&mut self, context: &mut Context<'_>, id: SessionId) {
        if let Some(session) = self.sessions.remove(&id) {
            if let Some(connection) = session
                .connection()
                .and_then(|it| self.connections.get_mut(&it))
            {
                connection.sessions.remove(&id);
            }
            self.review.is_needed |= session.subscriber().is_some();
            session.close(context);
        }
    }
}

/// Whether this node may open another internal client for an edge that already has `clients`.
pub(super) fn has_room(context: &Context<'_>, clients: usize) -> bool {
    let limit = if clients < FEW_CLIENTS {
        MAX_CLIENTS
    } else {
        MAX_CLIENTS / 2
    };
    context.common.internal_clients() < limit
}
