//! A link that this process dials, and dials again after a failure.

use zmesh_core::core::{Core, Input};
use zmesh_core::mesh::Instance;
use zmesh_core::wire::{self, Head, Hello};
use zmesh_node::auth::Guard;
use zmesh_node::keys::PublicKey;
use zmesh_node::link::timing::{FIRST_PAUSE, LAST_PAUSE, OPEN_TIMEOUT, PING_EVERY};

use super::carrying::{Carrying, messages};
use super::secure::Dialing;
use super::{LIMITS, Target};
use crate::sim::Time;
use crate::sim::network::End;
use crate::sim::outside::Outside;
use crate::sim::stream::{Incoming, Stream};

#[derive(Debug)]
pub(super) enum Wire {
    Pause(Time),
    Connecting(End, Time),
    Securing(Stream, Time, Dialing),
    Greeting(Stream, Time),
    Up(Carrying),
}

#[derive(Debug)]
pub(super) struct Dial {
    pub(super) target: Target,
    pub(super) wire: Wire,
    pub(super) pause: Time,
    /// The key of the current connection, and whether the next connection is unencrypted. While an
    /// operator secures the mesh, nodes try both in turn.
    pub(super) key: Option<PublicKey>,
    pub(super) plain: bool,
}

impl Dial {
    pub(super) fn end(&self) -> Option<End> {
        match &self.wire {
            Wire::Pause(_) => None,
            Wire::Connecting(end, _) => Some(*end),
            Wire::Securing(stream, ..) | Wire::Greeting(stream, _) => Some(stream.end),
            Wire::Up(carrying) => Some(carrying.stream.end),
        }
    }

    pub(super) fn deadline(&self) -> Time {
        match &self.wire {
            Wire::Pause(until) => *until,
            Wire::Connecting(_, since) | Wire::Securing(_, since, _) | Wire::Greeting(_, since) => {
                *since + OPEN_TIMEOUT
            }
            Wire::Up(carrying) => carrying.next_ping,
        }
    }

    pub(super) fn hang_up(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        if let Some(end) = self.end() {
            outside.close(end);
        }
        if matches!(self.wire, Wire::Up(_)) {
            core.handle(Input::LinkDown(self.target.instance), now);
        }
    }

    pub(super) fn fail(&mut self, core: &mut Core, now: Time, outside: &mut Outside<'_>) {
        self.hang_up(core, now, outside);
        self.wire = Wire::Pause(now + self.pause);
        self.pause = (self.pause * 2).min(LAST_PAUSE);
    }

    /// Continues with the next step of the connection. Returns `None` if it has to be closed.
    pub(super) fn advance(
        &mut self,
        (me, quiet): (Hello, bool),
        guard: &Guard,
        core: &mut Core,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Option<()> {
        if let Wire::Connecting(end, since) = self.wire {
            let mut stream = Stream::new(end, LIMITS);
            let keys = guard.next_keys(&mut self.plain);
            self.key = keys.as_ref().map(|keys| keys.server);
            let dialing = match keys {
                Some(keys) => {
                    let (dialing, hello) = Dialing::begin(keys)?;
                    stream.queue(hello);
                    stream.flush(outside);
                    dialing
                }
                None => Dialing::Done,
            };
            self.wire = Wire::Securing(stream, since, dialing);
        }
        self.secure(me, outside)?;
        let instance = self.target.instance;
        let mut items = Vec::new();
        if let Wire::Greeting(stream, _) = &mut self.wire {
            items = messages(stream, outside)?;
            if items.is_empty() {
                return Some(());
            }
            let (chunk, span) = items.remove(0);
            let hello = wire::decode_head(&chunk, &span).ok()?;
            if !matches!(hello, Head::Hello(hello) if hello.instance == instance.0) {
                core.handle(Input::LinkRefused(instance), now);
                return None;
            }
            (self.pause, self.plain) = (FIRST_PAUSE, false);
            self.wire = match std::mem::replace(&mut self.wire, Wire::Pause(now)) {
                Wire::Greeting(stream, _) => {
                    Wire::Up(Carrying::new(stream, quiet, Input::LinkHeard, now))
                }
                other => other,
            };
            core.handle(Input::LinkUp(instance), now);
        }
        let Wire::Up(carrying) = &mut self.wire else {
            return Some(());
        };
        items.extend(carrying.read(Some(instance), core, now, outside)?);
        for (chunk, span) in items {
            let message = wire::decode(&chunk, &span).ok()?;
            if !outside.watch.drops_silently(&message)
                && let Err(error) = core.handle_reply(instance, message, now)
            {
                outside.watch.rejected_message(instance, error);
                return None;
            }
        }
        carrying.write(instance, core, now, outside);
        Some(())
    }

    /// Continues the CURVE handshake, and then sends this node's hello.
    fn secure(&mut self, me: Hello, outside: &mut Outside<'_>) -> Option<()> {
        let Wire::Securing(stream, since, dialing) = &mut self.wire else {
            return Some(());
        };
        if !matches!(dialing, Dialing::Done) {
            for item in stream.read(outside).ok()? {
                let Incoming::Command(body) = item else {
                    return None;
                };
                let (next, answer) = std::mem::replace(dialing, Dialing::Done).take(&body)?;
                *dialing = next;
                answer.into_iter().for_each(|it| stream.queue(it));
            }
            stream.flush(outside);
        }
        if matches!(dialing, Dialing::Done) {
            stream.queue(wire::encode_head(&Head::Hello(me), false));
            stream.flush(outside);
            let (end, since) = (stream.end, *since);
            let stream = std::mem::replace(stream, Stream::new(end, LIMITS));
            self.wire = Wire::Greeting(stream, since);
        }
        Some(())
    }
}

impl super::Links {
    /// Whether both links to a peer are up, and have carried its last ping. After packet loss, one
    /// direction of a connection can stall for seconds.
    pub fn works(&self, peer: Instance, now: Time) -> bool {
        let is_recent = |it: &Carrying| now <= it.received_at + PING_EVERY * 3 / 2;
        let dialed = self.dials.get(&peer).map(|dial| &dial.wire);
        let accepted = self.current.get(&peer).and_then(|it| self.accepted.get(it));
        matches!(dialed, Some(Wire::Up(carrying)) if is_recent(carrying))
            && accepted.is_some_and(|it| is_recent(&it.carrying))
    }
}
