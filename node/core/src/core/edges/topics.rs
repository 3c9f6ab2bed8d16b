//! Carries the topics without last values. It is the same at both ends.

use std::rc::Rc;

use bytes::Bytes;
use zmesh_zmtp::frames::{FrameLimits, WIDEST};

use super::Broken;
use super::context::{Context, Owner, spans};
use super::interest::{Interest, Subscriber};
use super::stream::{PIECE_BYTES, Stream};
use super::terms::HubRules;
use crate::mesh::{ClientId, Time};
use crate::names::Prefixes;
use crate::pubsub::for_each_message;
use crate::wire::edges::Frame;

/// A report of a gap goes to all members, so the other side cannot cause more than one in this
/// time.
const GAP_PAUSE: Time = Time::from_secs(1);

/// Which messages cross in this session.
#[derive(Clone, Copy)]
pub(super) struct Filter<'a> {
    pub(super) rules: &'a HubRules,
    pub(super) local: &'a Prefixes,
    /// The hub's limits apply to what an edge sends.
    pub(super) incoming: FrameLimits,
    pub(super) outgoing: FrameLimits,
}

impl Filter<'_> {
    fn passes_all(&self) -> bool {
        self.rules.keeping().is_empty() && self.local.is_empty()
    }

    /// Tells whether a topic crosses. Neighbouring messages often have the same one.
    fn matcher<'a>(self) -> impl FnMut(&'a [u8]) -> bool {
        let (passes_all, mut last) = (self.passes_all(), (None, true));
        move |topic| {
            if !passes_all && last.0 != Some(topic) {
                let passes = self.rules.keep_of(topic) == 0 && !self.local.covers(topic);
                last = (Some(topic), passes);
            }
            last.1
        }
    }

    /// The messages to send, and whether others were over the limits.
    fn select(&self, chunk: Bytes) -> (Bytes, bool) {
        let limits = self.outgoing;
        if self.passes_all()
            && (limits.message_bytes, limits.frames) == (WIDEST.message_bytes, WIDEST.frames)
        {
            return (chunk, false);
        }
        let (mut passes, mut has_dropped) = (self.matcher(), false);
        let (mut selected, mut start) = (Vec::new(), 0);
        // A subscriber's queue has only whole messages.
        let _ = for_each_message(&chunk, 0..chunk.len(), WIDEST, |span| {
            let (range, crosses) = (span.range(), passes(span.topic(&chunk)));
            let fits = range.len() <= limits.message_bytes && span.frames as usize <= limits.frames;
            if !crosses || !fits {
                selected.extend_from_slice(&chunk[start..range.start]);
                (start, has_dropped) = (range.end, has_dropped || crosses);
            }
        });
        if start == 0 {
            return (chunk.clone(), false);
        }
        selected.extend_from_slice(&chunk[start..]);
        (selected.into(), has_dropped)
    }
}

/// Invariant: one internal client publishes and subscribes, so no message goes back.
#[derive(Debug)]
pub(super) struct Topics {
    subscriber: Subscriber,
    interest: Interest,
    has_gap: bool,
    next_report: Time,
}

impl Topics {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        Self {
            subscriber: Subscriber::open(context, owner),
            interest: Interest::default(),
            has_gap: false,
            next_report: Time::ZERO,
        }
    }

    pub(super) fn client(&self) -> ClientId {
        self.subscriber.client()
    }

    pub(super) fn interest(&self) -> &Interest {
        &self.interest
    }

    pub(super) fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Returns whether the subscriptions of either side have changed.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        wanted: &Rc<Prefixes>,
        filter: Filter<'_>,
    ) -> Result<bool, Broken> {
        let (client, mut has_changed) = (self.client(), false);
        while stream.has_frame()
            && context.core.may_read(client)
            && let Some(frame) = stream.take_part()?
        {
            has_changed |= matches!(frame, Frame::Subscribe { .. } | Frame::Subscribed(_));
            match frame {
                Frame::Messages(chunk) => {
                    let mut all = spans(&chunk, filter.incoming)?;
                    if !filter.passes_all() {
                        let mut passes = filter.matcher();
                        all.retain(|it| passes(it.topic(&chunk)));
                    }
                    context.send(client, &chunk, &all);
                }
                Frame::Subscribe { added, removed } => {
                    self.subscriber.change(context, &added, removed)?
                }
                Frame::Subscribed(_) => self.interest.handle_answer(true),
                Frame::Gap => self.has_gap = true,
                _ => return Err(Broken),
            }
            self.report_gap(context, wanted);
        }
        self.report_gap(context, wanted);
        self.interest.update(wanted, stream);
        while stream.has_room()
            && let Some(frame) = self.subscriber.take(context, 2 * PIECE_BYTES)
        {
            let Frame::Messages(chunk) = frame else {
                has_changed |= frame != Frame::Gap;
                stream.send(&frame);
                continue;
            };
            let (chunk, has_dropped) = filter.select(chunk);
            if !chunk.is_empty() {
                stream.send(&Frame::Messages(chunk));
            }
            if has_dropped {
                stream.send(&Frame::Gap);
            }
        }
        Ok(has_changed)
    }

    fn report_gap(&mut self, context: &mut Context<'_>, wanted: &Prefixes) {
        if self.has_gap && context.now >= self.next_report {
            (self.has_gap, self.next_report) = (false, context.now + GAP_PAUSE);
            context.report_gap(wanted, self.client());
        }
    }

    /// Drops the messages for a session that has ended. Returns whether there were any.
    pub(super) fn discard(&mut self, context: &mut Context<'_>, filter: Filter<'_>) -> bool {
        let mut has_dropped = false;
        while let Some(frame) = self.subscriber.take(context, PIECE_BYTES) {
            if let Frame::Messages(chunk) = frame {
                has_dropped = has_dropped || !filter.select(chunk).0.is_empty();
            }
        }
        has_dropped
    }
}
