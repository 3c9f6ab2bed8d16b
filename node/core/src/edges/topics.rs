//! Carries published messages over an uplink, for the topics that have no last values. The edge and
//! the hub both run this code.

mod moving;

use std::rc::Rc;

use bytes::Bytes;
use zmesh_zmtp::frames::{FrameLimits, WIDEST};

use self::moving::Moving;
pub(super) use self::moving::send_passed;
use super::Broken;
use super::context::{Context, Owner, spans};
use super::interest::{Interest, Subscriber};
use super::stream::{PIECE_BYTES, Stream};
use super::terms::HubRules;
use super::timers::GAP_REPORT_PAUSE;
use super::usage::Usage;
use crate::mesh::{ClientId, Time};
use crate::names::Prefixes;
use crate::pubsub::for_each_message;
use crate::wire::edges::Frame;

/// Decides by topic and size which published messages may cross an uplink.
#[derive(Clone, Copy)]
pub(super) struct Filter<'a> {
    pub(super) rules: &'a HubRules,
    pub(super) local: &'a Prefixes,
    /// The limits on the size and frame count of a message that arrives over the uplink. Only a hub
    /// restricts incoming messages.
    pub(super) incoming: FrameLimits,
    pub(super) outgoing: FrameLimits,
}

impl Filter<'_> {
    fn passes_all(&self) -> bool {
        self.rules.keeping().is_empty() && self.local.is_empty()
    }

    /// Returns a test of whether a topic crosses the uplink. The test caches its last result,
    /// because consecutive messages often share a topic.
    fn matcher<'a>(self) -> impl FnMut(&'a [u8]) -> bool {
        let passes_all = self.passes_all();
        let mut last_topic = None;
        let mut passes = true;
        move |topic| {
            if !passes_all && last_topic != Some(topic) {
                last_topic = Some(topic);
                passes = self.rules.keep_of(topic) == 0 && !self.local.covers(topic);
            }
            passes
        }
    }

    /// Returns the messages in `chunk` that may cross the uplink. The flag tells whether a message
    /// was dropped because it was too large or had too many frames.
    fn select(&self, chunk: Bytes) -> (Bytes, bool) {
        let limits = self.outgoing;
        let is_unlimited =
            limits.message_bytes == WIDEST.message_bytes && limits.frames == WIDEST.frames;
        if self.passes_all() && is_unlimited {
            return (chunk, false);
        }

        let mut passes = self.matcher();
        let mut has_dropped = false;
        let mut selected = Vec::new();
        let mut start = 0;
        // Ignore the parser's result: `chunk` comes from a subscriber's queue, so it contains only
        // whole messages, and parsing cannot fail.
        let _ = for_each_message(&chunk, 0..chunk.len(), WIDEST, |span| {
            let range = span.range();
            let crosses = passes(span.topic(&chunk));
            let fits = range.len() <= limits.message_bytes && span.frames as usize <= limits.frames;
            if !crosses || !fits {
                selected.extend_from_slice(&chunk[start..range.start]);
                start = range.end;
                has_dropped = has_dropped || crosses;
            }
        });
        if start == 0 {
            return (chunk.clone(), false);
        }
        selected.extend_from_slice(&chunk[start..]);
        (selected.into(), has_dropped)
    }
}

/// One end of the uplink session that carries published messages. When the session starts to
/// deliver, this side's subscribers are told that they may have missed messages, because no node
/// knows what was lost before.
///
/// Invariant: the same internal client publishes and subscribes, so no message is echoed back over
/// the uplink.
#[derive(Debug)]
pub(super) struct Topics {
    subscriber: Subscriber,
    interest: Interest,
    is_new: bool,
    /// Losses of messages from across the uplink, which must be reported to this side's
    /// subscribers.
    incoming: Gaps,
    outgoing: Gaps,
    moving: Moving,
    /// At the hub: the aggregates under which the edge has lately sent messages.
    usage: Usage,
}

/// Limits the rate of reports about lost messages: losses within [`GAP_REPORT_PAUSE`] share one
/// report.
#[derive(Debug, Default)]
struct Gaps {
    is_pending: bool,
    not_before: Time,
}

impl Gaps {
    /// Returns whether a loss of messages must be reported now. If so, it counts as reported.
    fn take_due_report(&mut self, now: Time) -> bool {
        let is_due = self.is_pending && self.not_before <= now;
        if is_due {
            self.is_pending = false;
            self.not_before = now + GAP_REPORT_PAUSE;
        }
        is_due
    }
}

impl Topics {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        Self {
            subscriber: Subscriber::open(context, owner),
            interest: Interest::default(),
            is_new: true,
            incoming: Gaps::default(),
            outgoing: Gaps::default(),
            moving: Moving::default(),
            usage: Usage::default(),
        }
    }

    pub(super) fn client(&self) -> ClientId {
        self.subscriber.client()
    }

    pub(super) fn interest(&self) -> &Interest {
        &self.interest
    }

    pub(super) fn usage(&mut self) -> &mut Usage {
        &mut self.usage
    }

    pub(super) fn has_gap(&self) -> bool {
        self.incoming.is_pending || self.outgoing.is_pending
    }

    /// Publishes the messages from across the uplink, and sends this side's messages. Returns
    /// whether the subscriptions of either side have changed, or must change.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        wanted: &Rc<Prefixes>,
        filter: Filter<'_>,
    ) -> Result<bool, Broken> {
        let client = self.client();
        let mut has_changed = false;
        self.is_new &= !wanted.is_empty();

        while stream.has_frame()
            && !self.moving.has_passed
            && context.base.may_read(client)
            && let Some(frame) = stream.take_part()?
        {
            has_changed |= matches!(frame, Frame::Subscribe { .. } | Frame::Subscribed(_));
            if self.is_new && matches!(frame, Frame::Messages(_) | Frame::Subscribed(_)) {
                self.is_new = false;
                self.incoming.is_pending = true;
                self.report_gap(context, wanted);
            }

            match frame {
                Frame::Messages(chunk) => {
                    let mut all = spans(&chunk, filter.incoming)?;
                    if !filter.passes_all() {
                        let mut passes = filter.matcher();
                        all.retain(|it| passes(it.topic(&chunk)));
                    }
                    if self.usage.is_watching() {
                        for span in &all {
                            has_changed |= self.usage.note_topic(span.topic(&chunk));
                        }
                    }
                    context.send(client, &chunk, &all);
                }
                // Ignore the subscriptions of the hub's draining node while the edge moves away
                // from it. The hub node that takes over sends its own subscriptions.
                Frame::Subscribe { .. } if self.moving.is_paused => {}
                Frame::Subscribe { added, mut removed } => {
                    self.moving
                        .note_change(context, client, &added, &mut removed);
                    self.subscriber.change(context, &added, removed)?
                }
                Frame::Subscribed(_) => self.interest.handle_answer(true),
                Frame::Gap => self.incoming.is_pending = true,
                Frame::Passed(more, is_last) => self.moving.add_passed(more, is_last)?,
                _ => return Err(Broken),
            }

            self.report_gap(context, wanted);
        }

        self.report_gap(context, wanted);
        if self.moving.is_paused {
            return Ok(has_changed);
        }
        self.interest.update(wanted, stream);
        has_changed |= self.send(context, stream, filter);
        Ok(has_changed)
    }

    /// Sends this side's waiting messages over the uplink, along with reports of lost messages and
    /// confirmations of the other side's subscriptions. Returns whether it has sent a confirmation.
    fn send(&mut self, context: &mut Context<'_>, stream: &mut Stream, filter: Filter<'_>) -> bool {
        let mut has_confirmed = false;
        while stream.has_room()
            && let Some(frame) = self.subscriber.take(context, 2 * PIECE_BYTES)
        {
            match frame {
                Frame::Messages(chunk) => {
                    let (chunk, has_dropped) = filter.select(chunk);
                    if !chunk.is_empty() {
                        if std::mem::take(&mut self.outgoing.is_pending) {
                            stream.send(&Frame::Gap);
                        }
                        stream.send(&Frame::Messages(chunk));
                    }
                    self.outgoing.is_pending |= has_dropped;
                }
                Frame::Gap => self.outgoing.is_pending = true,
                answer => {
                    has_confirmed = true;
                    self.moving.has_pending_answer = false;
                    stream.send(&answer);
                }
            }
        }

        if self.outgoing.take_due_report(context.now) {
            stream.send(&Frame::Gap);
        }
        has_confirmed
    }

    fn report_gap(&mut self, context: &mut Context<'_>, wanted: &Prefixes) {
        if self.incoming.take_due_report(context.now) {
            context.report_gap(wanted, self.client());
        }
    }
}
