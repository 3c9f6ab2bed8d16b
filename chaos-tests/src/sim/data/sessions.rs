//! The node's end of the TCP connections of [applications](crate::sim::library). It works like
//! `clients/session.rs` of the node.

use std::collections::VecDeque;

use bytes::Bytes;
use zmesh_core::core::{ClientKind, Input, Segment};
use zmesh_core::life::Act;
use zmesh_core::mesh::ClientId;

use super::{Data, Phase};
use crate::sim::Time;
use crate::sim::library::pipe::{Command, Packet, Pipe};
use crate::sim::network::End;
use crate::sim::outside::Outside;
use crate::sim::patterns::Node;

/// If a subscriber's host acks nothing for this long, another node tries to deliver.
const HOST_TIMEOUT: Time = Time::from_millis(1500);

/// A client that is silent for this long has missed three heartbeats.
const HEARTBEAT_TIMEOUT: Time = Time::from_millis(7500);

/// How long a drain waits for a client to close, once it gets nothing new.
const CLOSE_TIMEOUT: Time = Time::from_secs(1);

/// How far a drain has come, as the connections see it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Closing {
    #[default]
    Nobody,
    NewClients,
    Dealers,
    Subscribers,
}

/// The connections of a node. Times are those of the world.
#[derive(Default)]
pub struct Sessions {
    handshakes: Vec<Pipe>,
    open: Vec<Session>,
    closing: Closing,
}

struct Session {
    pipe: Pipe,
    client: ClientId,
    is_subscriber: bool,
    identity: Bytes,
    /// The messages that wait in the socket while the client is throttled.
    unread: VecDeque<Vec<Bytes>>,
    /// The number of segments with published messages that were written.
    segments: u64,
    /// Since when the client's host has acked none of its segments.
    unacked_since: Option<Time>,
    half_closed_at: Option<Time>,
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

    pub(super) fn handle_drain(&mut self, act: Act) {
        match act {
            Act::CloseSenders => self.closing = Closing::NewClients,
            Act::Withdraw => self.closing = Closing::Dealers,
            Act::CloseSubscribers => self.closing = Closing::Subscribers,
            _ => {}
        }
    }

    /// Whether a draining node may exit.
    pub(super) fn are_flushed(&self, now: Time) -> bool {
        let is_over = |at| now >= at + CLOSE_TIMEOUT;
        (self.open.iter()).all(|it| it.half_closed_at.is_some_and(is_over))
    }
}

impl Data {
    /// Completes handshakes, and passes all that clients have sent to the core.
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
        if self.sessions.closing != Closing::Nobody || pipe.has_ended(outside) {
            return outside.close(pipe.end());
        }
        let (kind, identity) = match hello {
            Some(Packet::Command(Command::Dealer(identity))) => (ClientKind::Dealer, identity),
            Some(_) => (ClientKind::Subscriber, Bytes::new()),
            None => return self.sessions.handshakes.push(pipe),
        };

        let is_subscriber = kind == ClientKind::Subscriber;
        let client = self.open_client(kind, now);
        pipe.command(&Command::Welcome((self.process, client)));
        self.sessions.open.push(Session {
            pipe,
            client,
            is_subscriber,
            identity,
            unread: VecDeque::new(),
            segments: 0,
            unacked_since: None,
            half_closed_at: None,
        });
    }

    /// Reads and writes a client's connection, if it has one.
    pub(super) fn serve_session(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        let Sessions { open, closing, .. } = &mut self.sessions;
        let Some(session) = open.iter_mut().find(|it| it.client == client) else {
            return;
        };
        let node = &mut Node {
            process: self.process,
            client,
            core: &mut self.core,
            now,
            outside,
        };
        session.read(node);
        session.write(*closing, node);

        let is_silent = outside.now >= session.pipe.heard_at() + HEARTBEAT_TIMEOUT;
        if is_silent || session.pipe.has_ended(outside) {
            self.close_session(client, now, outside);
        }
    }

    /// Closes a client's connection, if it has one.
    pub(super) fn close_session(&mut self, client: ClientId, now: Time, outside: &mut Outside<'_>) {
        for session in self.sessions.open.extract_if(.., |it| it.client == client) {
            outside.close(session.pipe.end());
            outside.watch.closed((self.process, client));
            self.core.handle(Input::ClientClosed(client), now);
        }
    }
}

impl Session {
    fn read(&mut self, node: &mut Node<'_, '_>) {
        for packet in self.pipe.receive(node.outside) {
            match packet {
                Packet::Message(frames) => self.unread.push_back(frames),
                Packet::Command(command) => self.handle_command(command, node),
            }
        }

        while !self.unread.is_empty()
            && node.core.may_read(self.client)
            && let Some(frames) = self.unread.pop_front()
        {
            node.outside.watch.report_arrives(&frames);
            let frames = Vec::from_iter(frames.iter().map(Bytes::as_ref));
            node.send_as(&self.identity, &frames);
        }

        let now = node.outside.now;
        if self
            .unacked_since
            .is_some_and(|at| now >= at + HOST_TIMEOUT)
        {
            self.unacked_since = Some(now);
            node.core.handle(Input::ClientSilent(self.client), node.now);
        }
    }

    fn handle_command(&mut self, command: Command, node: &mut Node<'_, '_>) {
        match command {
            Command::Subscribe(prefix) => {
                if let Err(error) = node.core.subscribe(self.client, &prefix, node.now) {
                    node.outside.watch.refused(node.process, &error.to_string());
                }
            }
            Command::Cancel(prefix) => {
                let input = Input::Unsubscribe(self.client, &prefix);
                node.core.handle(input, node.now);
            }
            Command::Pong(number) => {
                self.unacked_since = (number < self.segments).then_some(node.outside.now);
                let input = Input::ClientAcked(self.client, number);
                node.core.handle(input, node.now);
            }
            _ => {}
        }
    }

    fn write(&mut self, closing: Closing, node: &mut Node<'_, '_>) {
        if self.half_closed_at.is_none() {
            self.take_segments(node);
            let own_turn = match self.is_subscriber {
                true => Closing::Subscribers,
                false => Closing::Dealers,
            };
            if closing >= own_turn && self.pipe.has_room() && node.core.is_idle(self.client) {
                self.pipe.command(&Command::Fin);
                self.half_closed_at = Some(node.outside.now);
            }
        }
        self.pipe.flush(node.outside);
    }

    fn take_segments(&mut self, node: &mut Node<'_, '_>) {
        let before = self.segments;
        while self.pipe.has_room()
            && let Some(segment) = node.core.take_segment(self.client, node.now)
        {
            self.pipe.queue(segment.bytes());
            match segment {
                Segment::Published(_) => self.segments += 1,
                Segment::Tasks(tasks) => {
                    let written = Input::TasksWritten(self.client, tasks.len());
                    node.core.handle(written, node.now);
                }
                Segment::Replies(_) => {}
            }
        }

        if self.segments > before {
            self.pipe.command(&Command::Ping(self.segments));
            self.unacked_since.get_or_insert(node.outside.now);
        }
    }
}
