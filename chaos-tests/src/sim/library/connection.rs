//! A connection of a library: its handshake, its heartbeats, and the notices of its node.

use bytes::Bytes;
use zmesh_node::zmtp::heartbeat;

use super::Context;
use super::pipe::{Command, Packet, Pipe};
use crate::sim::Time;
use crate::sim::network::{HostId, Service};
use crate::sim::patterns::message;
use crate::sim::watch::ClientAt;

const PING_EVERY: Time = Time::from_secs(1);

/// After this time without a packet, a library looks for another node.
const SILENCE: Time = Time::from_secs(4);

/// The state of a node, as it tells its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Notice {
    Ready,
    Unreachable,
    Leaving,
    Closed,
}

pub(super) struct Connection {
    pipe: Pipe,
    pub(super) host: HostId,
    /// Its name, once the handshake is complete.
    pub(super) client: Option<ClientAt>,
    pub(super) notice: Option<Notice>,
    pub(super) opened_at: Time,
    pub(super) has_ended: bool,
    asks_for_notices: bool,
    ping_at: Time,
}

impl Connection {
    /// Dials the node of a host. `hello` says which kind of socket this is.
    pub(super) fn dial(host: HostId, hello: &Command, context: &mut Context<'_, '_>) -> Self {
        let now = context.outside.now;
        let hosts = [context.host, host];
        let end = (context.outside).connect(context.process, hosts, Service::Library);
        let mut pipe = Pipe::new(end, now);
        pipe.command(hello);
        Self {
            pipe,
            host,
            client: None,
            notice: None,
            opened_at: now,
            has_ended: false,
            asks_for_notices: *hello != Command::Sub,
            ping_at: now + PING_EVERY,
        }
    }

    pub(super) fn is_silent(&self, now: Time) -> bool {
        now >= self.pipe.heard_at() + SILENCE
    }

    /// Returns the messages that have arrived, without notices.
    pub(super) fn receive(&mut self, context: &mut Context<'_, '_>) -> Vec<Vec<Bytes>> {
        let mut messages = Vec::new();
        for packet in self.pipe.receive(context.outside) {
            match packet {
                Packet::Command(Command::Welcome(client)) => self.handle_welcome(client, context),
                Packet::Command(Command::Fin) => self.has_ended = true,
                Packet::Ping(data) => self.pipe.queue(&heartbeat::pong(&data)),
                Packet::Command(_) | Packet::Pong(_) => {}
                Packet::Message(frames) => {
                    context.outside.watch.counts.note_words(&frames);
                    match notice_of(&frames) {
                        Some(notice) => self.handle_notice(notice, context),
                        None => messages.push(frames),
                    }
                }
            }
        }
        self.has_ended |= self.pipe.has_ended(context.outside);
        messages
    }

    fn handle_welcome(&mut self, client: ClientAt, context: &mut Context<'_, '_>) {
        self.client = Some(client);
        match self.asks_for_notices {
            true => self.send(&[b"$zmesh.notices"], context),
            false => self.notice = Some(Notice::Ready),
        }
    }

    fn handle_notice(&mut self, notice: Notice, context: &mut Context<'_, '_>) {
        context.trace(|| format!("{:?} has the notice {notice:?}", self.client));
        self.notice = Some(notice);
        self.has_ended |= notice == Notice::Closed;
    }

    pub(super) fn send(&mut self, frames: &[&[u8]], context: &mut Context<'_, '_>) {
        context.outside.watch.counts.note_words(frames);
        self.pipe.queue(&message(frames));
    }

    pub(super) fn command(&mut self, command: &Command) {
        self.pipe.command(command);
    }

    pub(super) fn flush(&mut self, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        if self.client.is_some() && now >= self.ping_at {
            self.ping_at = now + PING_EVERY;
            self.pipe.queue(&heartbeat::ping(Time::ZERO));
        }
        self.pipe.flush(context.outside);
    }

    /// Closes the connection. If the node is silent, the unsent bytes are discarded.
    pub(super) fn close(mut self, context: &mut Context<'_, '_>) {
        self.pipe.flush(context.outside);
        if self.is_silent(context.outside.now) {
            context.outside.net.discard_unsent(self.pipe.end());
        }
        context.outside.close(self.pipe.end());
        if let Some(client) = self.client {
            context.trace(|| format!("closes {client:?}"));
            context.outside.watch.closed(client);
        }
    }
}

fn notice_of(frames: &[Bytes]) -> Option<Notice> {
    let [verb, state] = frames else { return None };
    match &state[..] {
        _ if verb != "$zmesh.notice" => None,
        b"ready" => Some(Notice::Ready),
        b"unreachable" => Some(Notice::Unreachable),
        b"leaving" => Some(Notice::Leaving),
        b"closed" => Some(Notice::Closed),
        _ => None,
    }
}
