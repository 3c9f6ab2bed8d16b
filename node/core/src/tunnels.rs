//! Tunnels: whole connections of programs, carried byte for byte in the sessions between nodes.
//!
//! A session loses nothing while it lasts, even if its link breaks or moves to a relay. When a
//! session in either direction ends, its connections close. So no program ever sees a gap.

mod connection;
mod offers;
mod outbox;
mod timers;
mod window;

use std::collections::BTreeMap;

use bytes::Bytes;

use self::connection::Connection;
pub use self::connection::TunnelStatus;
use self::offers::{Offers, group_of};
use self::outbox::Outbox;
use crate::mesh::{Instance, Mesh};
use crate::output::{Output, TunnelId};
use crate::patterns::context::Context;
use crate::pubsub::Router;
use crate::wire::Carried;
use crate::wire::tunnels::{Message, TunnelEnd};

/// The flow-control credit that a node divides among its tunnel connections: the bytes that peers
/// may send ahead of what the local programs have read. A low memory limit reduces it.
const SHARED_CREDIT_BYTES: usize = 64 << 20;
const MEMORY_DIVISOR: usize = 64;

const MOVED: &str = "another node serves this tunnel now";
const LOST: &str = "the node at the other end has stopped, or was silent for too long";

/// A node's tunnel connections, their queued messages, and the tunnels that it offers to serve.
///
/// Invariant: each connection that is not closed leads to this node itself, or to a peer with a
/// send queue in `outboxes`.
#[derive(Debug, Default)]
pub(crate) struct State {
    connections: BTreeMap<TunnelId, Connection>,
    outboxes: BTreeMap<Instance, Outbox>,
    offers: Offers,
    last_end: TunnelEnd,
    memory: Option<usize>,
    is_withdrawn: bool,
}

/// The interface through which the driver opens, feeds and closes tunnel connections.
pub struct Tunnels<'a> {
    state: &'a mut State,
    router: &'a mut Router,
    context: &'a mut Context,
}

impl<'a> Tunnels<'a> {
    pub(crate) fn new(
        state: &'a mut State,
        router: &'a mut Router,
        context: &'a mut Context,
    ) -> Self {
        Self {
            state,
            router,
            context,
        }
    }

    /// Announces that this node can connect to the server of the named tunnel.
    pub fn offer(&mut self, name: &str) {
        self.state.offers.add(self.router, name);
    }

    /// Undoes one call of `offer`, which has announced that this node can connect to the server of
    /// the named tunnel.
    pub fn retract(&mut self, name: &str) {
        self.state.offers.remove(self.router, name);
    }

    /// The node that currently connects the named tunnel to its server program.
    pub fn server_of(&self, name: &str) -> Option<Instance> {
        let mesh = &self.context.mesh;
        self.state
            .offers
            .server_of(self.router, &self.context.sessions, mesh, name)
    }

    /// Opens a connection through the named tunnel, for a client program that has connected to this
    /// node. Returns `None` if no node serves that tunnel.
    pub fn open(&mut self, name: &str, fingerprint: String) -> Option<TunnelId> {
        let peer = self.server_of(name)?;
        if !self.check_sessions(peer) {
            return None;
        }

        self.state.last_end = self.state.last_end.next_connection();
        let id = TunnelId(peer, self.state.last_end);
        let is_pending = true;
        let connection = Connection::new(name.into(), peer, is_pending);
        self.state.connections.insert(id, connection);
        self.post(id, |to| Message::Open(to, name.into(), fingerprint));
        Some(id)
    }

    /// Reports the outcome of [`Output::DialTunnel`]. If this node cannot connect to the server
    /// program, and has no other working connection to it, another node may take the tunnel over.
    pub fn handle_dialed(&mut self, id: TunnelId, is_connected: bool) {
        let Some(connection) = self.state.connections.get_mut(&id) else {
            return;
        };

        connection.set_dialed(is_connected);
        let group = group_of(connection.name()).to_string();
        if is_connected {
            self.post(id, |to| Message::Credit(to, 0));
        }
        if self.server_of(&group) != Some(self.context.mesh.me()) {
            return;
        }

        let mut all = self.state.connections.values();
        if is_connected {
            // This node has reached the server program, so let it take precedence over the other
            // nodes that offer the tunnel. Skip that while it is cut off from most members, or it
            // would displace their serving node when the network heals.
            if !self.context.mesh.is_in_minority() {
                self.state.offers.move_to_front(self.router, &group);
            }
        } else if !all.any(|it| it.proves_server() && group_of(it.name()) == group) {
            self.state.offers.move_to_back(self.router, &group);
        }
    }

    /// Refuses to connect to a tunnel's server program, in answer to [`Output::DialTunnel`]. The
    /// error is final, so the client program does not wait for another attempt.
    pub fn refuse(&mut self, id: TunnelId, error: &str) {
        self.post(id, |to| Message::Credit(to, 0));
        self.close(id, Some(error));
    }

    /// How much the driver can read and write for a connection. [`Output::Tunnel`] follows when
    /// this changes.
    pub fn status(&mut self, id: TunnelId) -> Option<TunnelStatus> {
        let TunnelId(peer, end) = id;
        let outbox = self.state.outboxes.get(&peer);
        let is_waiting = outbox.is_some_and(|it| it.has_data_of(end.opposite()));
        Some(self.state.connections.get_mut(&id)?.status(is_waiting))
    }

    /// The bytes of flow-control credit that this node divides among its tunnel connections. The
    /// driver uses the same number to limit how much it reads ahead from the programs' sockets.
    pub fn budget(&self) -> usize {
        self.state.budget()
    }

    /// Forwards bytes from the local program to the other end of its tunnel connection. The driver
    /// must pass at most [`TunnelStatus::room`] bytes.
    pub fn handle_read(&mut self, id: TunnelId, bytes: Bytes) {
        let connection = self.state.connections.get_mut(&id);
        if let Some(body) = connection.and_then(|it| it.spend_credit(bytes)) {
            self.post(id, |to| Message::Data(to, body.into()));
        }
    }

    /// Tells the other end of a tunnel connection that the local program has finished sending.
    pub fn handle_end(&mut self, id: TunnelId) {
        if let Some(connection) = self.state.connections.get_mut(&id) {
            connection.set_dialed(false);
            self.post(id, Message::End);
        }
    }

    /// Notes that the driver has written this many bytes of [`TunnelStatus::unwritten`] to the
    /// local program's socket, so that the other end may send more.
    pub fn handle_written(&mut self, id: TunnelId, bytes: usize) {
        let share = self.budget() / self.state.connections.len().max(1);
        let connection = self.state.connections.get_mut(&id);
        if let Some(credit) = connection.and_then(|it| it.handle_written(bytes, share)) {
            self.post(id, |to| Message::Credit(to, credit));
        }
    }

    /// Closes a tunnel connection at both nodes. Each node still passes the bytes that it has
    /// already received to its local program.
    pub fn close(&mut self, id: TunnelId, error: Option<&str>) {
        if let Some(connection) = self.state.connections.get_mut(&id)
            && connection.close(error)
        {
            self.context.outputs.push_back(Output::Tunnel(id));
            self.post(id, |to| Message::Close(to, error.map(String::from)));
        }
    }

    /// Closes and forgets a tunnel connection. Returns the connection's error, if it has failed.
    pub fn remove(&mut self, id: TunnelId) -> Option<String> {
        self.close(id, None);
        self.state.connections.remove(&id)?.into_error()
    }

    /// Applies a peer's message to its tunnel, and closes the tunnel if the message breaks the
    /// protocol. For an unknown tunnel, only a request to open it counts.
    pub(crate) fn handle_message(&mut self, peer: Instance, message: Message) {
        let id = TunnelId(peer, message.end());
        if !self.check_sessions(peer) {
            return;
        }
        match (self.state.connections.get_mut(&id), message) {
            (Some(connection), message) => match connection.receive(message) {
                Ok(()) => self.context.outputs.push_back(Output::Tunnel(id)),
                Err(error) => self.close(id, Some(error)),
            },
            (None, Message::Open(end, name, fingerprint)) if end.is_server() => {
                self.accept(id, name, fingerprint);
            }
            (None, _) => {}
        }
    }

    /// Updates the tunnels' congestion window after an ack from a peer. Notifies the driver if more
    /// tunnel data can now be sent to that peer.
    pub(crate) fn handle_ack(&mut self, peer: Instance) {
        let Some(outbox) = self.state.outboxes.get_mut(&peer) else {
            return;
        };
        let unacked = self.context.sessions.unacked_by(peer);
        if outbox.handle_ack(unacked, self.context.now) {
            self.context.outputs.push_back(Output::Link(peer));
        }
    }

    /// Closes each connection whose session with the peer has ended, or whose tunnel another node
    /// serves now.
    pub(crate) fn handle_tick(&mut self) {
        self.state.offers.observe(self.router);
        for peer in self.state.outboxes.keys().copied().collect::<Vec<_>>() {
            self.check_sessions(peer);
        }
        let mut servers = BTreeMap::new();
        let moved = self.state.connections.iter().filter(|&(_, connection)| {
            let server = servers
                .entry(connection.name())
                .or_insert_with(|| self.server_of(connection.name()));
            server.is_some_and(|server| server != connection.server())
        });
        for id in moved.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.close(id, Some(MOVED));
        }
    }

    fn accept(&mut self, id: TunnelId, name: String, fingerprint: String) {
        let me = self.context.mesh.me();
        if self.server_of(&name) != Some(me) {
            return self.post(id, |to| Message::Close(to, Some(MOVED.into())));
        }
        let is_pending = false;
        let connection = Connection::new(name.clone(), me, is_pending);
        self.state.connections.insert(id, connection);
        self.context
            .outputs
            .push_back(Output::DialTunnel(id, name, fingerprint));
    }

    /// Closes the tunnel connections with a peer if a session to or from that peer has ended since
    /// the last call, because bytes may be lost. Returns whether there is a session now.
    fn check_sessions(&mut self, peer: Instance) -> bool {
        if peer == self.context.mesh.me() {
            return true;
        }

        let epochs = self.context.sessions.epochs_of(peer);
        let outboxes = &mut self.state.outboxes;
        let has_ended = match epochs {
            Some(epochs) => outboxes.entry(peer).or_default().change_epochs(epochs),
            None => outboxes.remove(&peer).is_some(),
        };
        if has_ended {
            let ids = TunnelId(peer, TunnelEnd::MIN)..=TunnelId(peer, TunnelEnd::MAX);
            let lost = self.state.connections.range(ids).map(|(id, _)| *id);
            for id in lost.collect::<Vec<_>>() {
                self.close(id, Some(LOST));
            }
        }
        epochs.is_some()
    }

    fn post(&mut self, TunnelId(peer, end): TunnelId, message: impl FnOnce(TunnelEnd) -> Message) {
        let message = message(end.opposite());
        if peer == self.context.mesh.me() {
            self.handle_message(peer, message);
        } else if let Some(outbox) = self.state.outboxes.get_mut(&peer) {
            outbox.push(message);
            self.context.outputs.push_back(Output::Link(peer));
        }
    }
}

impl State {
    pub(crate) fn handle_memory(&mut self, limit: Option<usize>) {
        self.memory = limit;
    }

    pub(crate) fn budget(&self) -> usize {
        SHARED_CREDIT_BYTES.min(self.memory.unwrap_or(usize::MAX) / MEMORY_DIVISOR)
    }

    pub(crate) fn handle_withdrawal(&mut self) {
        self.is_withdrawn = true;
    }

    /// Call this before each write to a peer's link. Returns whether tunnel messages go before the
    /// other messages in that write.
    pub(crate) fn begin_turn(&mut self, peer: Instance) -> bool {
        self.outboxes.get_mut(&peer).is_some_and(Outbox::begin_turn)
    }

    pub(crate) fn take_message(
        &mut self,
        context: &mut Context,
        peer: Instance,
    ) -> Option<Carried> {
        let outbox = self.outboxes.get_mut(&peer)?;
        let message = outbox.take(context.now)?;
        if message.body().is_some() && !outbox.has_data_of(message.end()) {
            let id = TunnelId(peer, message.end().opposite());
            context.outputs.push_back(Output::Tunnel(id));
        }
        Some(Carried::Tunnel(message))
    }

    /// Whether a drain need not wait for tunnel connections. It waits for them only after this node
    /// has withdrawn as an owner, so that they do not delay the hand-off of its data.
    pub(crate) fn is_drained(&self, mesh: &Mesh) -> bool {
        if !self.is_withdrawn {
            return true;
        }
        let mut awaited = self
            .outboxes
            .iter()
            .filter(|(peer, _)| mesh.is_awaited(**peer));
        self.connections.is_empty() && awaited.all(|(_, outbox)| outbox.is_empty())
    }
}
