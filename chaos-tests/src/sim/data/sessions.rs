//! The TCP connections of [applications](crate::sim::library) at a node. It works like
//! `clients/listener.rs` and `driver/draining.rs` of the node.

use zmesh_core::connection::{Draining, Entrance, Opening, Profile, Route};
use zmesh_core::core::{ClientKind, Core, Input};
use zmesh_core::life::{Act, Connections};
use zmesh_core::mesh::ClientId;

use super::session::Session;
use super::{Data, Phase};
use crate::sim::library::pipe::{Command, Packet, Pipe};
use crate::sim::network::End;
use crate::sim::outside::Outside;
use crate::sim::patterns::Node;
use crate::sim::{Time, plain};

/// The connections of a node.
#[derive(Default)]
pub struct Sessions {
    handshakes: Vec<Pipe>,
    open: Vec<Session>,
    draining: Draining,
}

impl Sessions {
    /// Takes a new connection.
    pub fn accept(&mut self, end: End, now: Time) {
        self.handshakes.push(Pipe::new(end, now));
    }

    /// The number of connected clients.
    pub fn count(&self) -> usize {
        self.open.len()
    }

    pub(super) fn begin_drain(&mut self, now: Time) {
        let all = self.open.iter_mut().map(|it| &mut it.connection);
        self.draining.begin(all, now);
    }

    pub(super) fn handle_drain(&mut self, act: Act, core: &Core, now: Time) {
        let all = self.open.iter_mut().map(|it| &mut it.connection);
        self.draining.handle(act, core, all, now);
    }

    pub(super) fn review(&self, core: &Core, now: Time) -> Connections {
        let all = self.open.iter().map(|it| &it.connection);
        self.draining.review(core, all, now)
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.open
            .iter()
            .map(|it| it.connection.next_deadline())
            .min()
    }
}

impl Data {
    /// Completes handshakes, and gives each connection a turn.
    pub(super) fn read_sessions(&mut self, now: Time, outside: &mut Outside<'_>) {
        if self.phase == Phase::Joining {
            return;
        }
        for pipe in std::mem::take(&mut self.sessions.handshakes) {
            self.greet(pipe, now, outside);
        }

        let clients = Vec::from_iter(self.sessions.open.iter().map(|it| it.client));
        for client in clients {
            self.serve_session(client, now, outside);
        }
    }

    fn greet(&mut self, mut pipe: Pipe, now: Time, outside: &mut Outside<'_>) {
        let hello = pipe.receive(outside).into_iter().next();
        if pipe.has_ended(outside) {
            return outside.close(pipe.end());
        }
        let Some(Packet::Command(hello)) = hello else {
            return self.sessions.handshakes.push(pipe);
        };
        let profile = profile_of(&hello);
        if self
            .sessions
            .draining
            .is_closed_to(&profile.entrance, false)
        {
            return outside.close(pipe.end());
        }

        let client = self.open_client(profile.kind.clone(), now);
        let connection = self.sessions.draining.open(client, profile, now);
        let session = Session::new(pipe, (self.process, client), hello, connection);
        self.sessions.open.push(session);
    }

    /// Reads and writes a client's connection, if it has one.
    pub(super) fn serve_session(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        let mut open = self.sessions.open.iter_mut();
        let Some(session) = open.find(|it| it.client == client) else {
            return;
        };
        let node = &mut Node {
            process: self.process,
            client,
            core: &mut self.core,
            now,
            outside,
        };
        let flow = session.serve(node);
        if let Some(entrance) = session.dismissed.take() {
            self.sessions.draining.note_dismissed(entrance, now);
        }
        if flow.is_break() {
            self.close_session(client, now, outside);
        }
    }

    /// Closes a client's connection, if it has one.
    pub(super) fn close_session(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        if let Some(index) = self.sessions.open.iter().position(|it| it.client == client) {
            let session = self.sessions.open.remove(index);
            session.close(&mut self.seen_by(client, now, outside));
            outside.watch.closed((self.process, client));
            self.core.handle(Input::ClientClosed(client), now);
        }
    }
}

/// Libraries use the client port, and plain programs an endpoint of their own host.
fn profile_of(hello: &Command) -> Profile {
    let (socket_type, kind, route) = match hello {
        Command::Dealer(_) => ("DEALER".into(), ClientKind::Dealer, Route::Network),
        Command::Plain(name) => (
            name.escape_ascii().to_string(),
            plain::kind(name),
            Route::Loopback,
        ),
        _ => ("SUB".into(), ClientKind::Subscriber, Route::Network),
    };
    Profile {
        kind,
        entrance: Entrance {
            endpoint: (route == Route::Loopback).then(|| socket_type.clone()),
            socket_type,
        },
        route,
        opening: Opening::Accepted,
        answers_pings: true,
        is_encrypted: false,
        can_refuse_writes: true,
    }
}
