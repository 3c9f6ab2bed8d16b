//! Tells the connections how far a drain is, and tells the drain what they still need.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};

use super::calling::Caller;
use super::timers::{CLOSE_TIMEOUT, MAX_CALL_PAUSE, NEXT_CALL_WITHIN, PORT_PAUSE};
use super::{Connection, Entrance, Profile};
use crate::core::{ClientKind, Core};
use crate::life::{Act, Connections};
use crate::mesh::{ClientId, Time};

/// The progress of stopping, as seen by clients. Each phase includes the earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DrainPhase {
    /// The node is not stopping.
    #[default]
    Running,
    /// The node waits for all that takes long, and still serves its clients.
    Serving,
    /// Tunnels close.
    Tunnels,
    /// Plain requesters are disconnected with their next reply.
    Callers,
    /// The node accepts no clients, and disconnects its publishers and pushers.
    Senders,
    /// Silent workers get no new tasks.
    Workers,
    /// Other nodes send their last messages. All clients but subscribers are disconnected.
    Withdrawn,
    /// Subscribers are disconnected when they have read their messages.
    Subscribers,
}

/// What all connections of a node share about its drain. After a change, the driver must wake them.
#[derive(Debug, Default)]
pub struct Draining {
    phase: DrainPhase,
    since: Time,
    /// The entrances of the clients that were stopped early. They stay closed, because these
    /// clients would reconnect at once.
    stopped: BTreeSet<Entrance>,
    /// The whole mesh stops, so no sender may come in anywhere.
    are_all_stopped: bool,
    /// Until when the client port is closed.
    closed_until: Time,
}

impl Draining {
    /// How far the drain is.
    pub fn phase(&self) -> DrainPhase {
        self.phase
    }

    /// The connection of a client that has just completed its handshake.
    pub fn open(&self, id: ClientId, profile: Profile, now: Time) -> Connection {
        let mut connection = Connection::new(id, profile, now);
        connection.client.phase = self.phase;
        connection
    }

    /// Whether the drain has begun to disconnect such sockets. `has_callers` says whether their
    /// endpoint is one for requesters.
    pub fn is_closed_to(&self, entrance: &Entrance, has_callers: bool) -> bool {
        let socket_type = entrance.socket_type.as_str();
        let closing = if has_callers || socket_type == "REQ" {
            DrainPhase::Callers
        } else {
            DrainPhase::Senders
        };
        let is_sender = ["PUB", "XPUB", "PUSH"].contains(&socket_type);
        self.phase >= closing
            || (is_sender && self.are_all_stopped)
            || self.stopped.contains(entrance)
    }

    /// Until when the client port must be closed, so that a client that reconnects at once finds no
    /// handshake that the node breaks off.
    pub fn client_port_closed_until(&self) -> Time {
        if self.phase >= DrainPhase::Senders {
            Time::MAX
        } else {
            self.closed_until
        }
    }

    /// Closes the entrance of a requester that gets its last reply, because it would reconnect at
    /// once. Until this call, other programs can still connect there.
    pub fn note_dismissed(&mut self, entrance: Entrance, now: Time) {
        if entrance.endpoint.is_none() {
            self.closed_until = now + PORT_PAUSE;
        }
        self.stopped.insert(entrance);
    }

    /// Begins the drain.
    pub fn begin(&mut self, all: impl Iterator<Item: DerefMut<Target = Connection>>, now: Time) {
        self.enter(DrainPhase::Serving, all, now);
    }

    /// Applies a step of the drain to all connections.
    pub fn handle(
        &mut self,
        act: Act,
        core: &Core,
        all: impl Iterator<Item: DerefMut<Target = Connection>>,
        now: Time,
    ) {
        match act {
            Act::StopSenders => {
                let stuck = core.queues().stuck_pushers();
                self.stop(
                    all.filter(|it| stuck.contains(&it.client.id) || it.is_throttled_sender()),
                );
            }
            Act::StopAllSenders => {
                self.are_all_stopped = true;
                self.stop(all.filter(|it| it.client.kind().only_sends()));
            }
            Act::StopPushers => self.stop(all.filter(|it| *it.client.kind() == ClientKind::Pusher)),
            Act::StopCallers(time) => {
                let is_due = |it: &Connection| it.open_call(core).is_some_and(|at| at <= time);
                self.stop(all.filter(|it| is_due(it)));
            }
            Act::CloseTunnels => self.enter(DrainPhase::Tunnels, all, now),
            Act::CloseCallers => self.enter(DrainPhase::Callers, all, now),
            Act::CloseSenders => self.enter(DrainPhase::Senders, all, now),
            Act::RetireWorkers => self.enter(DrainPhase::Workers, all, now),
            Act::Withdraw => self.enter(DrainPhase::Withdrawn, all, now),
            Act::CloseSubscribers => self.enter(DrainPhase::Subscribers, all, now),
            Act::MarkSent
            | Act::AnnounceHandOff
            | Act::PauseSlowWorkers
            | Act::PauseWorkers
            | Act::Leave => {}
        }
    }

    /// What the connections still need. Tunnels are not among them.
    pub fn review(
        &self,
        core: &Core,
        all: impl Iterator<Item: Deref<Target = Connection>>,
        now: Time,
    ) -> Connections {
        let mut facts = Connections {
            are_flushed: self.phase == DrainPhase::Subscribers,
            ..Connections::default()
        };
        for connection in all {
            facts.are_behind |= connection.is_behind();
            facts.has_throttled_senders |= connection.is_throttled_sender();
            facts.has_stopped_senders |= connection.closing.is_stopped();
            facts.has_callers |= connection.caller.as_ref().is_some_and(Caller::is_expected);
            if let Some(asked_at) = connection.open_call(core) {
                let oldest = facts.oldest_call.get_or_insert(asked_at);
                *oldest = asked_at.min(*oldest);
            }
            facts.has_publishers |= connection.client.kind().only_sends();
            facts.are_flushed = facts.are_flushed && self.is_flushed(core, &connection, now);
        }
        facts
    }

    fn enter(
        &mut self,
        phase: DrainPhase,
        all: impl Iterator<Item: DerefMut<Target = Connection>>,
        now: Time,
    ) {
        self.phase = phase;
        self.since = now;
        for mut connection in all {
            connection.client.phase = phase;
            let kind = connection.client.kind();
            let reads = !kind.only_sends() && *kind != ClientKind::Uplink;
            match (phase, &mut connection.caller) {
                (DrainPhase::Serving, _) if reads => connection.delivery.mark_backlog(),
                // Publishers are disconnected by now, and must not wait for long.
                (DrainPhase::Senders, Some(caller)) => caller.expect_request(NEXT_CALL_WITHIN, now),
                (DrainPhase::Callers, Some(caller)) => {
                    caller.expect_request(MAX_CALL_PAUSE, now);
                    if connection.client.profile.entrance.endpoint.is_none() {
                        self.closed_until = now + PORT_PAUSE;
                    }
                }
                _ => {}
            }
        }
    }

    fn stop(&mut self, clients: impl Iterator<Item: DerefMut<Target = Connection>>) {
        for mut connection in clients {
            if let Some(caller) = &mut connection.caller {
                caller.stop();
            } else {
                self.stopped
                    .insert(connection.client.profile.entrance.clone());
                connection.closing.stop();
            }
        }
    }

    /// Whether the process may end although this client is still connected.
    fn is_flushed(&self, core: &Core, connection: &Connection, now: Time) -> bool {
        let client = &connection.client;
        let since = match client.kind() {
            // The drain has already waited for this client in vain.
            _ if connection.is_behind() => return true,
            ClientKind::Subscriber if !core.router().is_lossless(client.id) => Some(self.since),
            // If the client sends anything later, the operating system drops the undelivered data.
            _ if !connection.delivery.has_arrived() => None,
            _ => client.half_closed_at,
        };
        since.is_some_and(|at| now >= at + CLOSE_TIMEOUT)
    }
}
