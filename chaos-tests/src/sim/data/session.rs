//! Drives the node's [`Connection`] over a simulated socket, like `clients/session.rs` of the node.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use bytes::Bytes;
use zmesh_core::connection::{
    Acks, Connection, Entrance, Facts, Host, Input, Interest, Output, Socket, Write,
};
use zmesh_core::core;
use zmesh_core::mesh::ClientId;
use zmesh_core::names::is_name;
use zmesh_node::zmtp::heartbeat;

use crate::sim::Time;
use crate::sim::library::pipe::{Command, Packet, Pipe};
use crate::sim::network::Status;
use crate::sim::patterns::Node;
use crate::sim::watch::ClientAt;

/// A library that has sent no PING for this long has given the connection up. The simulated TCP has
/// no keepalive that would find this out.
const HEARTBEAT_TIMEOUT: Time = Time::from_millis(7500);

pub(super) struct Session {
    pub(super) client: ClientId,
    pub(super) connection: Connection,
    /// Set when it gets its last reply, until the drain has been told.
    pub(super) dismissed: Option<Entrance>,
    pipe: Pipe,
    identity: Bytes,
    is_library: bool,
    /// The messages that wait in the socket while the client is throttled.
    unread: VecDeque<Vec<Bytes>>,
    received: u64,
    /// The bytes for the next write, and the count of all so far.
    out: Vec<u8>,
    queued: u64,
    held: Vec<u8>,
    is_corked: bool,
    is_closed: bool,
}

impl Session {
    pub(super) fn new(pipe: Pipe, at: ClientAt, hello: Command, connection: Connection) -> Self {
        let out = Command::Welcome(at).encode().to_vec();
        Self {
            client: at.1,
            connection,
            dismissed: None,
            pipe,
            is_library: !matches!(hello, Command::Plain(_)),
            identity: match hello {
                Command::Dealer(identity) => identity,
                _ => Bytes::new(),
            },
            unread: VecDeque::new(),
            received: 0,
            queued: out.len() as u64,
            out,
            held: Vec::new(),
            is_corked: false,
            is_closed: false,
        }
    }

    /// Does all that is due. Breaks if the connection has ended.
    pub(super) fn serve(&mut self, node: &mut Node<'_, '_>) -> ControlFlow<()> {
        if self.connection.may_read() {
            self.read(node);
        }
        if node.now >= self.connection.next_deadline() {
            self.tell(Input::Timeout, node);
        }
        loop {
            let has_filled = self.fill(node);
            self.write(node);
            self.tell(Input::Written, node);
            if has_filled {
                continue;
            }
            self.tell(Input::Flushed, node);
            if self.out.is_empty() {
                break;
            }
        }

        let is_silent = node.outside.now >= self.pipe.heard_at() + HEARTBEAT_TIMEOUT;
        match self.is_closed || is_silent && self.is_library || self.pipe.has_ended(node.outside) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    pub(super) fn close(mut self, node: &mut Node<'_, '_>) {
        let has_ended = node.outside.net.status(self.pipe.end()) == Status::Ended;
        let is_by_client = has_ended && !self.connection.is_half_closed();
        self.tell(Input::Closed { is_by_client }, node);
        node.outside.close(self.pipe.end());
    }

    fn read(&mut self, node: &mut Node<'_, '_>) {
        for packet in self.pipe.receive(node.outside) {
            self.tell(Input::Heard, node);
            match packet {
                Packet::Message(frames) => self.unread.push_back(frames),
                Packet::Command(command) => self.handle_command(command, node),
                Packet::Pong(number) => self.tell(Input::Pongs { count: 1, number }, node),
                Packet::Ping(data) => {
                    self.queue(&heartbeat::pong(&data));
                    self.tell(Input::Ping, node);
                }
            }
        }

        while !self.unread.is_empty()
            && node.core.may_read(self.client)
            && let Some(frames) = self.unread.pop_front()
        {
            node.outside.watch.report_arrives(&frames);
            let frames = Vec::from_iter(frames.iter().map(Bytes::as_ref));
            node.send_as(&self.identity, &frames);
            self.received += 1;
            self.tell(Input::Received { has_messages: true }, node);
        }
    }

    fn handle_command(&mut self, command: Command, node: &mut Node<'_, '_>) {
        match command {
            Command::Subscribe(prefix) => {
                let is_name = is_name(&prefix);
                self.tell(Input::Subscribed { is_name }, node);
                if let Err(error) = node.core.subscribe(self.client, &prefix, node.now) {
                    node.outside.watch.refused(node.process, &error.to_string());
                }
            }
            Command::Cancel(prefix) => {
                let input = core::Input::Unsubscribe(self.client, &prefix);
                node.core.handle(input, node.now);
            }
            _ => {}
        }
    }

    /// Returns whether the core had any messages.
    fn fill(&mut self, node: &mut Node<'_, '_>) -> bool {
        let mut has_filled = false;
        while !self.connection.is_half_closed() {
            let socket = self.socket();
            match (self.connection).poll_write(node.core, socket, &|_| Interest::Wanted, node.now) {
                Write::Messages(bytes) => {
                    self.queue(&bytes);
                    self.connection.note_queued(self.queued);
                    has_filled = true;
                }
                Write::Commands(bytes) => self.queue(&bytes),
                Write::Blocked | Write::Empty => break,
            }
        }
        if has_filled {
            self.tell(Input::Filled, node);
        }
        has_filled
    }

    fn queue(&mut self, bytes: &[u8]) {
        if self.held.is_empty() {
            self.out.extend_from_slice(bytes);
            self.queued += bytes.len() as u64;
        } else {
            self.held.extend_from_slice(bytes);
        }
    }

    fn write(&mut self, node: &mut Node<'_, '_>) {
        self.pipe.queue(&std::mem::take(&mut self.out));
        if !self.is_corked {
            self.pipe.flush(node.outside);
        }
    }

    fn socket(&self) -> Socket {
        let in_pipe = if self.is_corked {
            0
        } else {
            self.pipe.unwritten()
        };
        let unwritten = self.out.len() + in_pipe;
        let written = self.queued - unwritten as u64;
        Socket {
            written,
            sent: written,
            unwritten,
            has_room: self.pipe.has_room(),
            received: self.received,
            is_drained: self.unread.is_empty(),
            is_throttled: !self.unread.is_empty(),
            is_read: self.unread.is_empty(),
            ..Socket::default()
        }
    }

    fn tell(&mut self, input: Input, node: &mut Node<'_, '_>) {
        let (socket, net, end) = (self.socket(), &*node.outside.net, self.pipe.end());
        let silence = node.outside.now - self.pipe.heard_at();
        let host = || {
            let bytes = net.unacked(end).map_or(0, |it| socket.sent - it as u64);
            let is_all = bytes == socket.sent;
            Host {
                acks: Some(Acks { is_all, bytes }),
                is_acked: is_all,
                silence: net.is_unanswered(end).then_some(silence),
                has_ended: net.is_peer_gone(end),
            }
        };
        let facts = Facts {
            core: node.core,
            socket,
            host: &host,
            now: node.now,
        };
        self.connection.handle(input, facts);

        while let Some(output) = self.connection.poll_output() {
            self.execute(output, node);
        }
    }

    fn execute(&mut self, output: Output, node: &mut Node<'_, '_>) {
        match output {
            Output::Core(input) => node.core.handle(input, node.now),
            Output::Send(bytes) => self.queue(&bytes),
            Output::Cork => self.is_corked = true,
            Output::HoldLastByte => {
                self.held.extend(self.out.pop());
                self.queued -= 1;
            }
            Output::ReleaseLastByte => {
                let held = std::mem::take(&mut self.held);
                self.queue(&held);
            }
            Output::RefuseWrites => self.queue(&Command::Refusing.encode()),
            Output::Stalled(is_stalled) => {
                node.core.handle_stalled(self.client, is_stalled, node.now);
            }
            Output::Dismissed(entrance) => self.dismissed = Some(entrance),
            Output::HalfClose => {
                self.queue(&Command::Fin.encode());
                self.is_corked = false;
            }
            // A library has given up a connection on which it has been silent for that long.
            Output::Renumber | Output::Close(_) => self.is_closed = true,
            Output::LimitUnacked(_)
            | Output::Compact
            | Output::DialAgain
            | Output::EndedEarly(_) => {}
        }
    }
}
