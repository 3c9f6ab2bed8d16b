//! An established link: it carries messages of the core in both directions, and heartbeats.

use bytes::Bytes;
use zmesh_core::core::{Core, Input, Turn};
use zmesh_core::mesh::Instance;
use zmesh_core::wire;
use zmesh_node::link::timing::{PING_EVERY, SILENCE};
use zmesh_node::zmtp::frames::{Span, command_parts};
use zmesh_node::zmtp::heartbeat;

use crate::sim::Time;
use crate::sim::outside::Outside;
use crate::sim::stream::{Incoming, Stream};

/// A connection that carries messages.
#[derive(Debug)]
pub(super) struct Carrying {
    pub(super) stream: Stream,
    pub(super) heard: Time,
    /// When the last bytes arrived.
    pub(super) received_at: Time,
    pub(super) next_ping: Time,
    pub(super) unreplied: usize,
    pub(super) reply_at: Option<Time>,
    /// When the last reply was sent.
    pub(super) replied_at: Time,
    /// Whether pings that cannot fail are skipped.
    pub(super) quiet: bool,
    /// Whether a message or a PONG has arrived since this was last asked.
    is_answered: bool,
    /// What the core is told when bytes arrive.
    input: Arrival,
}

type Arrival = fn(Instance) -> Input<'static>;

impl Carrying {
    pub(super) fn new(stream: Stream, input: Arrival, now: Time) -> Self {
        Self {
            quiet: false,
            is_answered: false,
            input,
            stream,
            heard: now,
            received_at: now,
            next_ping: now,
            unreplied: 0,
            reply_at: None,
            replied_at: now,
        }
    }

    pub(super) fn take_answered(&mut self) -> bool {
        std::mem::take(&mut self.is_answered)
    }

    /// Reads what has arrived.
    pub(super) fn read(
        &mut self,
        peer: Instance,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Option<Vec<(Bytes, Span)>> {
        let before = self.stream.taken;
        let items = self.messages(outside)?;
        let taken = self.stream.taken - before;
        if taken > 0 {
            (self.heard, self.received_at) = (now, now);
            self.unreplied += taken;
            core.handle((self.input)(peer), now);
        }
        Some(items)
    }

    pub(super) fn write(
        &mut self,
        peer: Instance,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        loop {
            let (mut any, mut turn) = (false, Turn::default());
            while self.stream.has_room()
                && let Some(message) = core.take_message(peer, &mut turn)
            {
                wire::encode_carried(&message, |bytes| self.stream.queue(bytes));
                any = true;
            }
            if self.stream.flush(outside) > 0 {
                core.handle(Input::LinkWritten(peer), now);
            }
            if !any || self.stream.unwritten() > 0 {
                return;
            }
        }
    }

    pub(super) fn replies(&mut self, peer: Instance, core: &mut Core, outside: &mut Outside<'_>) {
        self.unreplied = 0;
        while self.stream.has_room()
            && let Some(message) = core.take_reply(peer)
        {
            wire::encode_carried(&message, |bytes| self.stream.queue(bytes));
        }
        self.stream.flush(outside);
    }

    pub(super) fn ping(
        &mut self,
        peer: Instance,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) {
        self.next_ping = now + PING_EVERY;
        let ping = heartbeat::ping(SILENCE);
        let bytes = [ping.len() as u64, heartbeat::pong(&[]).len() as u64];
        if self.quiet
            && self.stream.unwritten() == 0
            && outside.exchange(self.stream.end, bytes, false)
        {
            (self.heard, self.received_at) = (now, now);
            self.is_answered = true;
            return core.handle((self.input)(peer), now);
        }
        if self.stream.has_room() {
            self.stream.queue(ping);
        }
        self.stream.flush(outside);
    }

    /// Returns all complete messages and answers pings, or `None` if the input is not valid ZMTP.
    fn messages(&mut self, outside: &mut Outside<'_>) -> Option<Vec<(Bytes, Span)>> {
        let (stream, mut found) = (&mut self.stream, Vec::new());
        for item in stream.read(outside).ok()? {
            match item {
                Incoming::Message(chunk, span) => found.push((chunk, span)),
                Incoming::Command(body) => match command_parts(&body) {
                    Some((b"PING", data)) if stream.has_room() => {
                        stream.queue(heartbeat::pong(data))
                    }
                    Some((b"PONG", _)) => self.is_answered = true,
                    _ => {}
                },
            }
        }
        stream.flush(outside);
        self.is_answered |= !found.is_empty();
        Some(found)
    }
}
