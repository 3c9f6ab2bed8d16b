//! A connection that this process has dialed, until it carries messages.

use zmesh_core::dialing::{Attempt, Failure, pad};
use zmesh_core::wire::{self, Head, Hello};
use zmesh_node::keys::PublicKey;
use zmesh_node::link::timing::{CONNECT_TIMEOUT, open_timeout};
use zmesh_node::zmtp::handshake::Keys;

use super::secure::Dialing;
use super::{LIMITS, SIGNATURE, relay};
use crate::sim::Time;
use crate::sim::network::End;
use crate::sim::outside::Outside;
use crate::sim::stream::{Incoming, Stream};

/// What the connection waits for.
#[derive(Debug)]
enum Awaited {
    Relay,
    Peer,
    Decision,
    Handshake(Dialing, Box<Hello>),
    Hello,
}

/// A step that is complete.
pub(super) enum Step {
    Reached,
    Opened,
}

#[derive(Debug)]
pub(super) struct Connecting {
    pub(super) attempt: Attempt,
    pub(super) stream: Stream,
    pub(super) key: Option<PublicKey>,
    pub(super) deadline: Time,
    since: Time,
    awaited: Awaited,
}

impl Connecting {
    pub(super) fn new(attempt: Attempt, end: End, now: Time) -> Self {
        Self {
            attempt,
            stream: Stream::new(end, LIMITS),
            key: None,
            deadline: now + CONNECT_TIMEOUT,
            since: now,
            awaited: attempt
                .route()
                .relay()
                .map_or(Awaited::Peer, |_| Awaited::Relay),
        }
    }

    /// Begins the handshake.
    pub(super) fn open(&mut self, me: Hello, keys: Option<Keys>, outside: &mut Outside<'_>) {
        self.key = keys.as_ref().map(|keys| keys.server);
        let (handshake, first) = keys.and_then(Dialing::begin).unzip();
        first.into_iter().for_each(|it| self.stream.queue(it));
        let me = Box::new(self.attempt.route().announce(pad(me)));
        self.shake_hands(handshake.unwrap_or(Dialing::Done), me);
        self.stream.flush(outside);
    }

    /// Handles what has arrived.
    pub(super) fn read(
        &mut self,
        now: Time,
        outside: &mut Outside<'_>,
    ) -> Result<Option<Step>, Failure> {
        for item in self.stream.read(outside).or(Err(Failure::Other))? {
            match (
                std::mem::replace(&mut self.awaited, Awaited::Decision),
                item,
            ) {
                (Awaited::Relay, _) => {
                    self.stream.queue(relay::request(self.attempt.peer()));
                    self.awaited = Awaited::Peer;
                }
                (Awaited::Peer, Incoming::Command(body)) if body == SIGNATURE => {
                    self.deadline = now + open_timeout(now - self.since);
                    return Ok(Some(Step::Reached));
                }
                (Awaited::Peer, _) => return Err(Failure::Declined),
                (Awaited::Handshake(handshake, me), Incoming::Command(body)) => {
                    let (next, answer) = handshake.take(&body).ok_or(Failure::Other)?;
                    answer.into_iter().for_each(|it| self.stream.queue(it));
                    self.shake_hands(next, me);
                }
                // Only a PING can follow the hello before this side has sent anything.
                (Awaited::Hello, Incoming::Message(chunk, span)) => {
                    return match wire::decode_head(&chunk, &span) {
                        Ok(Head::Hello(it)) if it.instance == self.attempt.peer().0 => {
                            Ok(Some(Step::Opened))
                        }
                        _ => Err(Failure::OtherProcess),
                    };
                }
                _ => return Err(Failure::Other),
            }
        }
        self.stream.flush(outside);
        Ok(None)
    }

    fn shake_hands(&mut self, handshake: Dialing, me: Box<Hello>) {
        self.awaited = match handshake {
            Dialing::Done => {
                self.stream
                    .queue(wire::encode_head(&Head::Hello(*me), false));
                Awaited::Hello
            }
            handshake => Awaited::Handshake(handshake, me),
        };
    }
}
