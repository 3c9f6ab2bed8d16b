//! An established link: it carries messages of the core in both directions, and heartbeats.

use bytes::Bytes;
use zmesh_core::core::{Core, Input, Turn};
use zmesh_core::dialing::{Beat, PADDING_BYTES, Rest, RestContext};
use zmesh_core::mesh::{Instance, Side};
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
    /// Whether a message or a PONG has arrived since this was last asked.
    is_answered: bool,
    peer: Instance,
    side: Side,
    pub(super) rest: Rest,
    knows_rest: bool,
}

impl Carrying {
    pub(super) fn new(
        stream: Stream,
        peer: Instance,
        side: Side,
        knows_rest: bool,
        now: Time,
    ) -> Self {
        Self {
            is_answered: false,
            peer,
            side,
            rest: Rest::new(peer, side),
            knows_rest,
            stream,
            heard: now,
            received_at: now,
            next_ping: now,
            unreplied: 0,
            reply_at: None,
            replied_at: now,
        }
    }

    /// Notes who has dialed an accepted connection.
    pub(super) fn set_peer(&mut self, peer: Instance) {
        self.peer = peer;
        self.rest = Rest::new(peer, self.side);
    }

    pub(super) fn take_answered(&mut self) -> bool {
        std::mem::take(&mut self.is_answered)
    }

    /// Reads what has arrived.
    pub(super) fn read(
        &mut self,
        context: RestContext<'_>,
        outside: &mut Outside<'_>,
    ) -> Option<Vec<(Bytes, Span)>> {
        let RestContext { core, dialing, now } = context;
        let before = self.stream.taken;
        let items = self.messages(RestContext { core, dialing, now }, outside)?;
        let taken = self.stream.taken - before;
        if taken > 0 {
            self.unreplied += taken;
            self.note_received(core, now);
        }
        Some(items)
    }

    pub(super) fn write(&mut self, context: RestContext<'_>, outside: &mut Outside<'_>) {
        let RestContext { core, dialing, now } = context;
        let peer = self.peer;
        loop {
            let (mut any, mut turn) = (false, Turn::default());
            while self.stream.has_room()
                && let Some(message) = core.take_message(peer, &mut turn)
            {
                if !self.rest.is_awake() {
                    self.skip_rest(now);
                    let wake = self.rest.wake(RestContext { core, dialing, now });
                    self.stream.queue(wake);
                }
                self.rest.keep_awake();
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

    /// The silence of a resting link is no reason to close it.
    pub(super) fn skip_rest(&mut self, now: Time) {
        if self.rest.is_resting() {
            self.heard = now;
        }
    }

    /// Does what is due every second.
    pub(super) fn ping(&mut self, context: RestContext<'_>, outside: &mut Outside<'_>) {
        let RestContext { core, dialing, now } = context;
        self.next_ping = now + PING_EVERY;
        if !self.knows_rest {
            self.rest.keep_awake();
        }
        let beat = match self.stream.has_room() {
            true => self.rest.handle_tick(RestContext { core, dialing, now }),
            false => Beat::Skip,
        };
        if let Beat::Ping(mut bytes) = beat {
            if self.side == Side::Dialed && dialing.doubts_links() {
                bytes.extend(heartbeat::padded_ping(PADDING_BYTES));
            }
            bytes.extend(heartbeat::ping(SILENCE));
            self.stream.queue(bytes);
        }
        self.stream.flush(outside);

        // In the node, all links tick together. With hundreds of them, that saves much time.
        if !self.rest.is_awake() {
            self.next_ping = Time::from_secs(self.next_ping.as_secs());
        }
    }

    fn note_received(&mut self, core: &mut Core, now: Time) {
        self.heard = now;
        self.received_at = now;
        let input = match self.side {
            Side::Dialed => Input::LinkHeard(self.peer),
            Side::Accepted => Input::LinkReceived(self.peer),
        };
        core.handle(input, now);
    }

    /// Answers commands, and returns all complete messages. `None` means invalid ZMTP.
    fn messages(
        &mut self,
        context: RestContext<'_>,
        outside: &mut Outside<'_>,
    ) -> Option<Vec<(Bytes, Span)>> {
        let RestContext { core, dialing, now } = context;
        let mut found = Vec::new();
        let mut answers = Vec::new();
        for item in self.stream.read(outside).ok()? {
            match item {
                Incoming::Message(chunk, span) => found.push((chunk, span)),
                Incoming::Command(body) => match command_parts(&body) {
                    Some((b"PING", data)) => answers.extend(heartbeat::pong(data)),
                    Some((b"PONG", _)) => self.is_answered = true,
                    Some((name, data)) if self.knows_rest => {
                        let context = RestContext { core, dialing, now };
                        answers.extend(self.rest.handle_command(name, data, context));
                    }
                    _ => {}
                },
            }
        }

        if !answers.is_empty() && self.stream.has_room() {
            self.stream.queue(answers);
        }
        self.stream.flush(outside);
        self.is_answered |= !found.is_empty();
        Some(found)
    }
}
