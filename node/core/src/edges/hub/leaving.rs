//! Tells the edges that this node drains, and waits until they have moved to another one.

use super::session::Session;
use super::{Connection, Hub};
use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::timers::{EDGE_MOVE_CHECK_EVERY, EDGE_MOVE_ROUND_TRIPS, EDGE_MOVE_TIMEOUT};
use crate::mesh::{ClientId, Time};
use crate::wire::edges::Packet;

/// How far an edge has got with moving away from this draining node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Departure {
    #[default]
    Untold,
    Told,
    /// The edge has connected to another node of the hub. From now on, that node tells the mesh
    /// whether the edge is online.
    Moved,
    /// The edge has given up its search for another node. Only edges up to 0.2.2 do that.
    Stays,
}

/// The wait of a draining node of the hub for its edges to move to other nodes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leaving {
    since: Time,
    /// When the wait for the slowest edge ends.
    until: Time,
    pub(super) check_at: Time,
}

impl Hub {
    /// Tells each edge once that this node drains, if the hub has another node.
    pub(super) fn tell_leaving(&mut self, context: &mut Context<'_>) {
        if !context.common.is_leaving || context.base.mesh().live().is_empty() {
            return;
        }
        let is_due = |it: &Connection| it.protocol >= 2 && it.departure == Departure::Untold;
        for (client, connection) in self.connections.iter_mut().filter(|it| is_due(it.1)) {
            connection.departure = Departure::Told;
            context.write(*client, &Packet::Leaving);
            context.base.patterns.router.expect_moves();

            let leaving = self.leaving.get_or_insert(Leaving {
                since: context.now,
                until: context.now,
                check_at: context.now,
            });
            let sessions = connection.sessions.iter();
            let sessions = sessions.filter_map(|it| self.sessions.get(it));
            let round_trip = sessions.map(Session::round_trip).max().unwrap_or_default();
            let end = leaving.since + EDGE_MOVE_TIMEOUT + round_trip * EDGE_MOVE_ROUND_TRIPS;
            connection.move_ends = self.patience_ends.map_or(end, |it| it.min(end));
            leaving.until = leaving.until.max(connection.move_ends);
        }
    }

    /// Sets the time after which the coming drain waits for no edge, however slow its line is.
    pub(in crate::edges) fn limit_moves(&mut self, until: Time) {
        self.patience_ends = Some(until);
    }

    pub(super) fn check_moves(&mut self, now: Time) {
        if let Some(leaving) = self.leaving.as_mut().filter(|it| it.check_at <= now) {
            let moving = self.sessions.iter().filter(|it| it.1.is_moving());
            self.due.extend(moving.map(|it| *it.0));
            // Check the moving uplink sessions again soon, but only while the drain still waits for
            // the edges to move. After that deadline, the regular tick is enough.
            leaving.check_at = match now < leaving.until {
                true => now + EDGE_MOVE_CHECK_EVERY,
                false => Time::MAX,
            };
        }
    }

    /// Whether this draining node may stop waiting for its edges. It waits until they send their
    /// new work to other hub nodes, or until a time limit. It does not wait if the whole hub
    /// stops.
    pub(in crate::edges) fn have_edges_moved(&self, base: &Base) -> bool {
        let mut awaited = (self.connections.values())
            .filter(|it| it.departure != Departure::Stays && base.context.now < it.move_ends);
        !base.mesh().has_successor()
            || awaited.all(|it| self.sessions_of(it).all(Session::needs_no_more))
    }

    pub(in crate::edges) fn unmoved(&self) -> usize {
        let all = self.connections.values();
        all.filter(|it| it.departure != Departure::Moved).count()
    }

    /// Whether the edge on this connection has moved to another node of the hub, but still finishes
    /// work in progress here.
    pub(in crate::edges) fn is_finishing(&self, client: ClientId) -> bool {
        let connection = self.connections.get(&client);
        connection.is_some_and(|it| self.sessions_of(it).any(Session::is_moving))
    }

    fn sessions_of(&self, connection: &Connection) -> impl Iterator<Item = &Session> {
        connection
            .sessions
            .iter()
            .filter_map(|it| self.sessions.get(it))
    }
}
