//! A model of a libzmq socket that connects to one address.
//!
//! Its two queues outlast a connection, and its buffers do not. Where libzmq's threads can race,
//! chance decides. The tests with real libzmq show that this model is not too kind.

use std::collections::VecDeque;

use bytes::Bytes;
use zmesh_node::zmtp::heartbeat;

use super::PROCESS;
use crate::sim::Time;
use crate::sim::library::pipe::{Command, Packet, Pipe};
use crate::sim::network::{HostId, Service};
use crate::sim::outside::Outside;
use crate::sim::patterns::message;

/// `ZMQ_RECONNECT_IVL`.
const RECONNECT_AFTER: Time = Time::from_millis(100);

/// The size of libzmq's read buffer. A longer message can end a read.
const READ_BYTES: usize = 8 << 10;

pub(super) struct Socket {
    socket_type: &'static str,
    host: HostId,
    /// `ZMQ_RCVHWM`.
    high_water_mark: usize,
    prefixes: Vec<Bytes>,
    inbox: VecDeque<Vec<Bytes>>,
    outbox: VecDeque<Bytes>,
    engine: Option<Engine>,
    connect_at: Time,
}

/// One connection.
struct Engine {
    pipe: Pipe,
    /// What the system and the read buffer hold.
    unread: VecDeque<Packet>,
    output: Output,
}

/// What becomes of the next write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Handshake,
    Open,
    /// It vanishes, and causes a reset.
    Refused,
    /// It fails, and stays in the write buffer.
    Reset,
    /// The write buffer is not empty, so no message leaves the queue.
    Blocked,
}

impl Socket {
    pub(super) fn new(socket_type: &'static str, host: HostId, high_water_mark: usize) -> Self {
        Self {
            socket_type,
            host,
            high_water_mark,
            prefixes: Vec::new(),
            inbox: VecDeque::new(),
            outbox: VecDeque::new(),
            engine: None,
            connect_at: Time::ZERO,
        }
    }

    /// Subscribes, before the first connection.
    pub(super) fn subscribe(&mut self, prefix: &'static str) {
        self.prefixes.push(prefix.into());
    }

    pub(super) fn receive(&mut self) -> Option<Vec<Bytes>> {
        self.inbox.pop_front()
    }

    pub(super) fn send(&mut self, frames: &[&[u8]]) {
        self.outbox.push_back(message(frames));
    }

    /// One turn of the I/O thread, after which the program may run. Returns whether it has read.
    pub(super) fn poll(&mut self, outside: &mut Outside<'_>) -> bool {
        let Some(mut engine) = self.engine.take().or_else(|| self.connect(outside)) else {
            return false;
        };
        let writes_first = !self.outbox.is_empty() && outside.dice.chance(0.5);
        if writes_first {
            self.write(&mut engine, outside);
        }
        let Some(has_read) = self.read(&mut engine, outside) else {
            outside.close(engine.pipe.end());
            self.connect_at = outside.now + RECONNECT_AFTER;
            return false;
        };
        self.write(&mut engine, outside);
        self.engine = Some(engine);
        has_read
    }

    fn connect(&self, outside: &mut Outside<'_>) -> Option<Engine> {
        (outside.now >= self.connect_at).then(|| {
            let end = outside.connect(PROCESS, [self.host; 2], Service::Library);
            let mut pipe = Pipe::new(end, outside.now);
            pipe.command(&Command::Plain(self.socket_type.into()));
            Engine {
                pipe,
                unread: VecDeque::new(),
                output: Output::Handshake,
            }
        })
    }

    fn write(&mut self, engine: &mut Engine, outside: &mut Outside<'_>) {
        while !matches!(engine.output, Output::Handshake | Output::Blocked)
            && let Some(message) = self.outbox.pop_front()
        {
            engine.write(&message);
        }
        engine.pipe.flush(outside);
    }

    /// Returns whether anything was read, or `None` at the end of the connection.
    fn read(&mut self, engine: &mut Engine, outside: &mut Outside<'_>) -> Option<bool> {
        if engine.unread.is_empty() {
            engine.unread.extend(engine.pipe.receive(outside));
        }
        match engine.unread.front() {
            Some(Packet::Command(Command::Fin)) => return None,
            None => return (!engine.pipe.has_ended(outside)).then_some(false),
            _ if self.is_blocked(engine) => {
                // An error on the connection discards all that waits behind a full queue.
                return (!outside.net.is_peer_gone(engine.pipe.end())).then_some(false);
            }
            _ => {}
        }

        while !self.is_blocked(engine)
            && let Some(packet) = engine.unread.pop_front()
        {
            match packet {
                Packet::Message(frames) => {
                    let is_long = frames.iter().map(Bytes::len).sum::<usize>() > READ_BYTES;
                    self.inbox.push_back(frames);
                    if is_long && engine.pipe.last_read() > READ_BYTES {
                        break;
                    }
                }
                Packet::Ping(data) => engine.write(&heartbeat::pong(&data)),
                Packet::Command(Command::Welcome(_)) => engine.begin(&self.prefixes),
                Packet::Command(Command::Refusing) => engine.output = Output::Refused,
                // The end of a connection takes a read of its own.
                end @ Packet::Command(Command::Fin) => {
                    engine.unread.push_front(end);
                    break;
                }
                Packet::Command(_) | Packet::Pong(_) => {}
            }
        }
        Some(true)
    }

    fn is_blocked(&self, engine: &Engine) -> bool {
        self.inbox.len() >= self.high_water_mark
            && matches!(engine.unread.front(), Some(Packet::Message(_)))
    }
}

impl Engine {
    fn begin(&mut self, prefixes: &[Bytes]) {
        self.output = Output::Open;
        for prefix in prefixes {
            self.pipe.command(&Command::Subscribe(prefix.clone()));
        }
    }

    fn write(&mut self, bytes: &[u8]) {
        match self.output {
            Output::Open => self.pipe.queue(bytes),
            Output::Refused => self.output = Output::Reset,
            _ => self.output = Output::Blocked,
        }
    }
}
