//! The connection of an edge at the hub.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Hub;
use super::leaving::Departure;
use super::roster::{Key, Roster};
use crate::edges::context::{Context, SessionId};
use crate::edges::pings::Pings;
use crate::edges::terms::{HubRules, allowed};
use crate::edges::timers::LOST_GROUPS_WITHIN;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::settings::{ClientRule, Right};
use crate::wire::edges::custody::Custody;
use crate::wire::edges::{KnownEdge, Packet, Terms, UPLINK_PROTOCOL};

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) rule: Option<Arc<ClientRule>>,
    /// The edge's name and state, or `None` until its hello arrives.
    pub(super) edge: Option<KnownEdge>,
    /// The random id that the edge has sent when it last opened an uplink session for topics. It
    /// tells edges with the same name apart.
    pub(super) edge_id: Option<u64>,
    /// The version of the uplink protocol in the edge's hello. It decides which packets the hub may
    /// send. Each uplink session negotiates a separate version for the frames inside it.
    pub(super) protocol: u16,
    pub(super) custody: Option<Custody>,
    /// Set if the hub did not know this edge when it connected, and so may have lost its own state.
    /// Until this time, the hub warns of groups that the edge remembers and the hub lacks, instead
    /// of assuming that they were deleted. Zero for a known edge.
    pub(super) unknown_until: Time,
    pub(super) departure: Departure,
    /// Until when this node waits for the edge to move. Zero until the edge is told.
    pub(super) move_ends: Time,
    pub(super) heard_at: Time,
    pub(super) pings: Pings,
    /// When the edge may open its next uplink session for topics.
    pub(super) next_topics: Time,
    pub(super) sessions: BTreeSet<SessionId>,
}

impl Connection {
    pub(super) fn new(rule: Option<Arc<ClientRule>>, now: Time) -> Self {
        Self {
            rule,
            edge: None,
            edge_id: None,
            protocol: 1,
            custody: None,
            unknown_until: Time::ZERO,
            departure: Departure::NotAsked,
            move_ends: Time::ZERO,
            heard_at: now,
            pings: Pings::default(),
            next_topics: Time::ZERO,
            sessions: BTreeSet::new(),
        }
    }

    /// Records which edge is on this connection, and which version of the protocol it speaks.
    pub(super) fn handle_hello(
        &mut self,
        context: &Context<'_>,
        roster: &Roster,
        protocol: u16,
        name: String,
        version: String,
    ) {
        self.protocol = protocol;
        // If the edge's protocol version is below 3, assume that it holds no acked data that the
        // hub lacks. Such an edge cannot report a clean shutdown, so the opposite assumption would
        // never be cleared.
        self.custody = (protocol < 3).then(Custody::default);

        let client: String = self.rule.iter().map(|it| &*it.name).collect();
        if !roster.has(&(name.clone(), client.clone())) {
            self.unknown_until = context.now + LOST_GROUPS_WITHIN;
        }
        self.edge = Some(KnownEdge {
            name,
            client,
            version,
            node: context.common.settings.name.clone(),
            instance: context.base.mesh().me().0,
            is_online: true,
            ..KnownEdge::default()
        });
    }

    pub(super) fn key(&self) -> Option<Key> {
        let edge = self.edge.as_ref()?;
        Some((edge.name.clone(), edge.client.clone()))
    }

    /// Whether this node still waits for the edge to move.
    pub(super) fn is_awaited(&self, now: Time) -> bool {
        self.departure != Departure::Stays && now < self.move_ends
    }

    /// Whether the messages from the edge's outbox must wait for its next node. If this node
    /// published them during the move, the next one could send them back to the edge.
    pub(super) fn holds_outbox(&self, now: Time) -> bool {
        match self.departure {
            Departure::Asked => now < self.move_ends,
            Departure::Moved => true,
            // A draining node publishes from no outbox.
            Departure::NotAsked | Departure::Draining | Departure::Stays => false,
        }
    }

    pub(super) fn is_silent(&self, now: Time) -> bool {
        self.heard_at + self.pings.silence() <= now
    }

    pub(super) fn welcome(&self, context: &mut Context<'_>, client: ClientId, rules: &HubRules) {
        let settings = &context.common.settings;
        let terms = Terms {
            protocol: UPLINK_PROTOCOL,
            node: settings.name.clone(),
            message_bytes: settings.limits.message_bytes,
            frames: settings.limits.frames,
            subscriptions: context.base.router().limits().subscriptions,
            rights: Right::ALL.map(|it| allowed(self.rule.as_deref(), it)),
            topics: rules.all().to_vec(),
        };
        context.write(client, &Packet::Welcome(terms));
    }
}

impl Hub {
    /// Records that the edge is still online, and answers with a reading of the hub's clock.
    pub(super) fn handle_ping(&mut self, context: &mut Context<'_>, client: ClientId, sent: u64) {
        let connection = &self.connections[&client];
        invariant(
            "the sessions of an uplink are attached to it, and have its rule",
            || {
                connection.sessions.iter().all(|id| {
                    let session = &self.sessions[id];
                    session.connection() == Some(client) && session.owner().rule == connection.rule
                })
            },
        );
        if connection.departure != Departure::Moved {
            self.roster.note_online(context, client, connection);
            self.custodies.apply_current_report(connection, context.now);
        }

        if connection.protocol < 2 {
            for id in &connection.sessions {
                if let Some(session) = self.sessions.get_mut(id) {
                    session.note_heard(context.now);
                }
            }
        }
        let steady = context.common.steady.millis(context.now);
        context.write(client, &Packet::Pong(sent, context.clock(), steady));
    }
}
