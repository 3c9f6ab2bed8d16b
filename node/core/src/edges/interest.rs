//! Subscriptions across an uplink: one end asks for prefixes, and the other end subscribes to them
//! in its own mesh and forwards the messages.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use zmesh_zmtp::frames::frames;

use super::Broken;
use super::context::{Context, Owner};
use super::stream::Stream;
use crate::clients::ClientKind;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Coverage};
use crate::names::{Prefixes, is_reserved};
use crate::wire::edges::Frame;

/// The prefixes whose messages this end of an uplink has asked the other end to send.
///
/// Invariant: at most one request to change them is unanswered, and the `asked` prefixes cover the
/// `confirmed` ones.
#[derive(Debug, Default)]
pub(super) struct Interest {
    asked: Rc<Prefixes>,
    confirmed: Prefixes,
    is_waiting: bool,
}

impl Interest {
    pub(super) fn asked(&self) -> &Prefixes {
        &self.asked
    }

    pub(super) fn confirmed(&self) -> &Prefixes {
        &self.confirmed
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Whether the other end of the uplink should be asked for `wanted` now: the prefixes differ
    /// from the last request, and that request is answered. The check is cheap if `wanted` is the
    /// same `Rc` as before.
    pub(super) fn is_behind(&mut self, wanted: &Rc<Prefixes>) -> bool {
        if self.is_waiting || Rc::ptr_eq(&self.asked, wanted) {
            return false;
        }
        if self.asked == *wanted {
            self.asked = Rc::clone(wanted);
            return false;
        }
        true
    }

    /// Asks the other end of the uplink for the messages of the `wanted` prefixes, if these have
    /// changed and the previous request is answered.
    pub(super) fn update(&mut self, wanted: &Rc<Prefixes>, stream: &mut Stream) {
        if self.is_behind(wanted) {
            self.request_subscriptions(wanted, stream);
        }
    }

    /// Asks the other side of the uplink to subscribe to `wanted` and confirm that, even if nothing
    /// has changed. Does nothing while an earlier request is unanswered.
    pub(super) fn request_subscriptions(&mut self, wanted: &Rc<Prefixes>, stream: &mut Stream) {
        if !self.is_waiting {
            self.is_waiting = true;
            let added = wanted.without(&self.asked);
            let removed = self.asked.without(wanted);
            stream.send(&Frame::Subscribe { added, removed });
            self.asked = Rc::clone(wanted);
            self.confirmed = self.confirmed.and(wanted);
        }
    }

    pub(super) fn handle_answer(&mut self, is_confirmed: bool) {
        invariant("only requested prefixes are confirmed", || {
            self.confirmed.iter().all(|it| self.asked.covers(it))
        });
        self.is_waiting = false;
        if is_confirmed {
            self.confirmed = Prefixes::clone(&self.asked);
        }
    }
}

/// An internal client that subscribes on behalf of the other end of an uplink. It can publish, too,
/// and does not get its own messages.
///
/// Invariant: an answer to the other end, such as the ack of a write, never overtakes messages. It
/// follows the last values of all subscriptions, and all messages that were queued before it.
#[derive(Debug)]
pub(super) struct Subscriber {
    client: ClientId,
    /// While the subscriptions are being changed: the old prefixes to unsubscribe from once the new
    /// ones are ready. So no message is missed in between.
    removed: Option<Vec<Bytes>>,
    unplaced: Vec<Frame>,
    /// The answers for the other end of the uplink, each with a count of messages. An answer is
    /// sent once that many messages were `taken` from this subscriber's queue, so it overtakes
    /// none.
    placed: VecDeque<(u64, Frame)>,
    taken: u64,
}

impl Subscriber {
    /// Opens an internal client, and subscribes it to the system topics that confirm subscriptions
    /// and report dropped messages.
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        let client = context.open(ClientKind::Publisher, owner);
        for topic in [&b"$zmesh.ready"[..], b"$zmesh.dropped"] {
            // Subscribe to this system topic. An error can be ignored: it means that the limit of
            // subscriptions is reached, so the client's real subscriptions will fail, too.
            let _ = context
                .base
                .patterns
                .router
                .handle_subscribe(client, topic, context.now);
        }
        Self {
            client,
            removed: None,
            unplaced: Vec::new(),
            placed: VecDeque::new(),
            taken: 0,
        }
    }

    pub(super) fn client(&self) -> ClientId {
        self.client
    }

    pub(super) fn change(
        &mut self,
        context: &mut Context<'_>,
        added: &[Bytes],
        removed: Vec<Bytes>,
    ) -> Result<(), Broken> {
        let is_unanswered = self
            .placed
            .iter()
            .any(|(_, frame)| matches!(frame, Frame::Subscribed(_)));
        let is_changing = self.removed.is_some();
        self.removed = Some(removed);
        if is_changing || is_unanswered || added.iter().any(|it| is_reserved(it)) {
            return Err(Broken);
        }
        let subscribe = |prefix: &Bytes| context.enter().subscribe(self.client, prefix);
        added.iter().try_for_each(subscribe).map_err(|_| Broken)
    }

    pub(super) fn answer(&mut self, frame: Frame) {
        self.unplaced.push(frame);
    }

    /// Takes the next frame for the other end of the uplink: up to about `bytes` of published
    /// messages, a notice that messages were dropped, or an answer to a subscription or write.
    pub(super) fn take(&mut self, context: &mut Context<'_>, bytes: usize) -> Option<Frame> {
        self.place_answers(context);
        let mut parts = Vec::new();
        let mut length = 0;
        while length < bytes
            && self
                .placed
                .front()
                .is_none_or(|(after, _)| *after > self.taken)
            && let Some(segment) = context
                .base
                .patterns
                .router
                .take_segment(self.client, context.now)
        {
            let first = frames(&segment.bytes, 0..segment.bytes.len()).next();
            let topic = first.map_or(&[][..], |(_, body)| &segment.bytes[body]);
            if topic == b"$zmesh.dropped" {
                self.placed.push_front((0, Frame::Gap));
                continue;
            }
            self.taken += u64::from(segment.messages);
            if !is_reserved(topic) {
                length += segment.bytes.len();
                parts.push(segment.bytes);
            }
        }

        match parts.len() {
            0 => self.placed.pop_front().map(|(_, frame)| frame),
            1 => parts.pop().map(Frame::Messages),
            _ => Some(Frame::Messages(parts.concat().into())),
        }
    }

    fn place_answers(&mut self, context: &mut Context<'_>) {
        if self.removed.is_some() && !context.base.router().is_ready(self.client) {
            return;
        }
        if let Some(removed) = self.removed.take() {
            for prefix in &removed {
                context.enter().unsubscribe(self.client, prefix);
            }
            let is_complete = context.base.mesh().strict_coverage() == Coverage::Complete;
            self.unplaced.insert(0, Frame::Subscribed(is_complete));
        }
        if !self.unplaced.is_empty() {
            let after = self.taken + context.base.router().client_waiting(self.client).messages;
            self.placed
                .extend(self.unplaced.drain(..).map(|it| (after, it)));
        }
    }
}
