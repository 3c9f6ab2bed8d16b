//! Tells edges to move to another node, because this one drains or has too many. A drain then waits
//! until they have moved.

use super::session::Session;
use super::{Connection, Hub};
use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::timers::{
    EDGE_MOVE_CHECK_EVERY, EDGE_MOVE_ROUND_TRIPS, EDGE_MOVE_TIMEOUT, LATE_MOVE_WITHIN,
};
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::wire::edges::Packet;

/// How far an edge has got with moving away from this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Departure {
    #[default]
    NotAsked,
    /// This node has too many edges. It goes on serving the edge if that finds no other node.
    Asked,
    /// This node drains, and has told the edge so.
    Draining,
    /// The edge has connected to another node of the hub. From now on, that node tells the mesh
    /// whether the edge is online.
    Moved,
    /// The edge has given up its search for another node. Only edges up to 0.2.2 do that.
    Stays,
}

/// The wait of a node of the hub for edges to move to other nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moves {
    /// When this node's drain first told an edge to move.
    draining_since: Option<Time>,
    /// When the wait for the slowest edge ends.
    until: Time,
    pub(super) check_at: Option<Time>,
}

impl Hub {
    /// Tells each edge once that this node drains, if the hub has another node.
    pub(super) fn announce_drain(&mut self, context: &mut Context<'_>) {
        if !context.common.is_leaving || context.base.mesh().live().is_empty() {
            return;
        }
        let is_due = |connection: &Connection| {
            connection.protocol >= 2
                && matches!(connection.departure, Departure::NotAsked | Departure::Asked)
        };
        let due = self
            .connections
            .iter()
            .filter(|(_, connection)| is_due(connection));
        for client in due.map(|(client, _)| *client).collect::<Vec<_>>() {
            let since = *self.moves.draining_since.get_or_insert(context.now);
            self.begin_move(context, client, Departure::Draining, since);
        }
    }

    /// Asks an edge to move although this node stays.
    pub(super) fn ask_to_move(&mut self, context: &mut Context<'_>, client: ClientId) {
        self.begin_move(context, client, Departure::Asked, context.now);
        self.note_change();
    }

    fn begin_move(
        &mut self,
        context: &mut Context<'_>,
        client: ClientId,
        departure: Departure,
        since: Time,
    ) {
        let round_trip = self.round_trip_of(&self.connections[&client]);
        let end = since + EDGE_MOVE_TIMEOUT + round_trip * EDGE_MOVE_ROUND_TRIPS;
        let connection = self.connections.get_mut(&client).expect("it was found");
        connection.move_ends = self.drain_deadline.map_or(end, |it| it.min(end));
        if connection.departure == Departure::NotAsked {
            context.write(client, &Packet::Leaving);
        }
        connection.departure = departure;

        context.base.patterns.router.gates_mut().begin_counting();
        self.moves.until = self.moves.until.max(connection.move_ends);
        self.moves.check_at = Some(context.now);
    }

    /// Sets the time after which the coming drain waits for no edge, however slow its line is.
    pub(in crate::edges) fn limit_moves(&mut self, until: Time) {
        self.drain_deadline = Some(until);
    }

    pub(super) fn check_moves(&mut self, now: Time) {
        if self.moves.check_at.is_some_and(|at| at <= now) {
            let moving = self
                .sessions
                .iter()
                .filter(|(_, session)| session.is_moving());
            self.due.extend(moving.map(|(id, _)| *id));
            // Check the moving uplink sessions again soon, but only while this node still waits for
            // the edges to move. After that deadline, the regular tick is enough.
            self.moves.check_at = (now < self.moves.until).then(|| now + EDGE_MOVE_CHECK_EVERY);
        }
    }

    /// At a draining node: stops using the services of the edges that it does not wait for.
    pub(super) fn retire_services(&mut self, context: &Context<'_>) {
        if !context.common.is_leaving {
            return;
        }
        let has_successor = context.base.mesh().has_successor();
        for (id, session) in &mut self.sessions {
            let connection = session.connection().map(|it| &self.connections[&it]);
            let is_awaited =
                has_successor && connection.is_some_and(|it| it.is_awaited(context.now));
            if !is_awaited && session.retire_services() {
                self.due.insert(*id);
            }
        }
    }

    /// At a node that stays: closes the former uplinks that have finished their work, and returns
    /// to normal once no edge moves.
    pub(super) fn finish_moves(&mut self, context: &mut Context<'_>) {
        if context.common.is_leaving {
            return;
        }
        let mut is_any_moving = false;
        for (client, connection) in &self.connections {
            match connection.departure {
                Departure::Asked => {
                    is_any_moving |= context.now < connection.move_ends + LATE_MOVE_WITHIN;
                }
                Departure::Moved if connection.sessions.is_empty() => {
                    context.output(Output::CloseClient(*client));
                }
                Departure::Moved => {
                    let mut sessions = self.sessions_of(connection);
                    is_any_moving |= sessions.any(|it| it.subscriber().is_some());
                }
                Departure::NotAsked | Departure::Draining | Departure::Stays => {}
            }
        }

        // The outbox of an edge that has not moved in time must go on here.
        self.review.is_needed |= context.base.router().gates().is_counting();
        if !is_any_moving {
            context.base.patterns.router.gates_mut().end_counting();
            self.moves = Moves::default();
        }
    }

    /// Whether this draining node may stop waiting for its edges. It waits until they send their
    /// new work to other hub nodes, or until a time limit. It does not wait if the whole hub
    /// stops.
    pub(in crate::edges) fn have_edges_moved(&self, base: &Base) -> bool {
        let mut awaited = self
            .connections
            .values()
            .filter(|it| it.is_awaited(base.context.now));
        !base.mesh().has_successor()
            || awaited.all(|it| self.sessions_of(it).all(Session::needs_no_more))
    }

    pub(in crate::edges) fn unmoved(&self) -> usize {
        self.connections
            .values()
            .filter(|it| it.departure != Departure::Moved)
            .count()
    }

    /// Whether the edge on this connection has a newer uplink.
    pub(crate) fn has_moved(&self, client: ClientId) -> bool {
        let connection = self.connections.get(&client);
        connection.is_some_and(|it| it.departure == Departure::Moved)
    }

    /// Whether the edge on this connection has moved to another node of the hub, but still finishes
    /// work in progress here.
    pub(in crate::edges) fn is_finishing(&self, client: ClientId) -> bool {
        let connection = self.connections.get(&client);
        connection.is_some_and(|it| self.sessions_of(it).any(Session::is_moving))
    }

    pub(super) fn round_trip_of(&self, connection: &Connection) -> Time {
        let all = self.sessions_of(connection).map(Session::round_trip);
        all.max().unwrap_or_default()
    }

    pub(super) fn sessions_of(&self, connection: &Connection) -> impl Iterator<Item = &Session> {
        connection
            .sessions
            .iter()
            .filter_map(|it| self.sessions.get(it))
    }
}
