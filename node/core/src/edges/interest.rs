//! Subscriptions across an uplink: one side asks for prefixes, and the other subscribes for it.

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

/// The prefixes that this side has asked for.
///
/// Invariant: at most one change is unanswered, and `confirmed` is within `asked`.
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

    /// Whether `wanted` differs from the requested prefixes, and no change is unanswered. The check
    /// is cheap if `wanted` is the same `Rc` as before.
    pub(super) fn is_behind(&mut self, wanted: &Rc<Prefixes>) -> bool {
        if !self.is_waiting && !Rc::ptr_eq(&self.asked, wanted) && self.asked == *wanted {
            self.asked = Rc::clone(wanted);
        }
        !self.is_waiting && !Rc::ptr_eq(&self.asked, wanted)
    }

    /// Asks the other side for the `wanted` prefixes, if they have changed.
    pub(super) fn update(&mut self, wanted: &Rc<Prefixes>, stream: &mut Stream) {
        if self.is_behind(wanted) {
            self.ask(wanted, stream);
        }
    }

    /// Asks the other side of the uplink to subscribe to `wanted` and confirm that, even if nothing
    /// has changed. Does nothing while an earlier request is unanswered.
    pub(super) fn ask(&mut self, wanted: &Rc<Prefixes>, stream: &mut Stream) {
        if !std::mem::replace(&mut self.is_waiting, true) {
            let (added, removed) = (wanted.without(&self.asked), self.asked.without(wanted));
            stream.send(&Frame::Subscribe { added, removed });
            (self.asked, self.confirmed) = (Rc::clone(wanted), self.confirmed.and(wanted));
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

/// An internal client that subscribes for the other side. It can publish, too, and does not get its
/// own messages.
///
/// Invariant: an answer follows the last values of all subscriptions, and all messages that were
/// queued before it.
#[derive(Debug)]
pub(super) struct Subscriber {
    client: ClientId,
    /// The prefixes to unsubscribe from once the new subscriptions are ready, so that a replacement
    /// leaves no gap.
    removed: Option<Vec<Bytes>>,
    unplaced: Vec<Frame>,
    /// The answers for the other side of the uplink. Each is sent when `taken` reaches its number,
    /// so that it follows the messages that were queued before it.
    placed: VecDeque<(u64, Frame)>,
    taken: u64,
}

impl Subscriber {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        let client = context.open(ClientKind::Publisher, owner);
        for topic in [&b"$zmesh.ready"[..], b"$zmesh.dropped"] {
            // Ignore an error at the limit of subscriptions, because the client's later
            // subscriptions then fail, too.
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
        let is_open = self
            .placed
            .iter()
            .any(|it| matches!(it.1, Frame::Subscribed(_)));
        if self.removed.replace(removed).is_some()
            || is_open
            || added.iter().any(|it| is_reserved(it))
        {
            return Err(Broken);
        }
        let subscribe = |prefix: &Bytes| context.enter().subscribe(self.client, prefix);
        added.iter().try_for_each(subscribe).map_err(|_| Broken)
    }

    pub(super) fn answer(&mut self, frame: Frame) {
        self.unplaced.push(frame);
    }

    /// The next frame for the other side: an answer, a gap, or messages of about `bytes` in all.
    pub(super) fn take(&mut self, context: &mut Context<'_>, bytes: usize) -> Option<Frame> {
        self.place_answers(context);
        let (mut parts, mut length) = (Vec::new(), 0);
        while length < bytes
            && self.placed.front().is_none_or(|it| it.0 > self.taken)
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
            0 => self.placed.pop_front().map(|it| it.1),
            1 => parts.pop().map(Frame::Messages),
            _ => Some(Frame::Messages(parts.concat().into())),
        }
    }

    fn place_answers(&mut self, context: &mut Context<'_>) {
        if self.removed.is_some() && !context.base.router().is_ready(self.client) {
            return;
        }
        if let Some(removed) = self.removed.take() {
            removed
                .iter()
                .for_each(|it| context.enter().unsubscribe(self.client, it));
            let is_complete = context.base.mesh().coverage() == Coverage::Complete;
            self.unplaced.insert(0, Frame::Subscribed(is_complete));
        }
        if !self.unplaced.is_empty() {
            let after = self.taken + context.base.router().client_waiting(self.client).messages;
            self.placed
                .extend(self.unplaced.drain(..).map(|it| (after, it)));
        }
    }
}
