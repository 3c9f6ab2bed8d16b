//! Publishes at the hub the last values that an edge has written, and sends the hub's last values
//! to the edge, in the order in which the hub has published them.

use std::collections::BTreeMap;

use bytes::Bytes;
use zmesh_zmtp::address::Address;
use zmesh_zmtp::frames::WIDEST;

use super::following::Following;
use super::known::Known;
use crate::clients::ClientKind;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, answer_in, spans};
use crate::edges::interest::Subscriber;
use crate::edges::own_topics::OwnTopics;
use crate::edges::stream::Stream;
use crate::edges::terms::HubRules;
use crate::mesh::{ClientId, Coverage, Time};
use crate::names::{is_reserved, name_of};
use crate::settings::Right;
use crate::values::protection::REFUSAL;
use crate::wire::Stamp;
use crate::wire::edges::offers::dated_key;
use crate::wire::edges::{DEFERRED, Frame, OutboxId, WriteStamp, encode};

/// The hub stops reading an edge's written values while it has yet to answer this many of them.
const MAX_WRITES: usize = 4096;

/// About the most bytes of last values in one frame for an edge. This is more than the pages that
/// can be queued for a new subscriber, so that a topic's history is not split across frames.
const FRAME_BYTES: usize = 4 << 20;

type Digest = [u8; 32];

/// The hub's side of the exchange of last values with an edge.
///
/// Invariant: if the edge writes a topic to which it subscribes, the hub sends it that value, or a
/// later one, before acking the write.
#[derive(Debug)]
pub(super) struct HubValues {
    publisher: ClientId,
    subscriber: Subscriber,
    following: Option<Following>,
    known: Known,
    /// Whether sending has stopped to let other work run, so that no wake-up will follow.
    has_yielded: bool,
    /// The hash of each value that the edge has written and the hub has not answered yet. It lets
    /// the hub recognise the edge's own values, and send back only their ids.
    writes: BTreeMap<OutboxId, Digest>,
    by_message: BTreeMap<Digest, OutboxId>,
    /// The time of the last jump of the hub's clock that the edge was told of.
    stepped_at: Option<Time>,
}

impl HubValues {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        Self {
            publisher: context.open(ClientKind::Dealer, owner),
            subscriber: Subscriber::open(context, owner),
            following: None,
            known: Known::default(),
            has_yielded: false,
            writes: BTreeMap::new(),
            by_message: BTreeMap::new(),
            stepped_at: None,
        }
    }

    pub(super) fn memory(&self) -> usize {
        self.known.memory() + self.following.as_ref().map_or(0, Following::memory)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.known.is_comparing() || self.has_yielded
    }

    pub(super) fn subscriber(&self) -> ClientId {
        self.subscriber.client()
    }

    /// Handles the edge's subscriptions and writes, and sends it the answers and the hub's last
    /// values.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        owner: &Owner,
        rules: &HubRules,
    ) -> Result<(), Broken> {
        let steady = &context.common.steady;
        match self.stepped_at.replace(steady.since()) {
            None => stream.send(&Frame::Steady(steady.millis(context.now))),
            // End the uplink session if the hub's clock has jumped, because the writes that the
            // edge has already sent have stamps from the old clock. The edge resends them in its
            // next session.
            Some(at) if at != steady.since() => return Err(Broken),
            Some(_) => {}
        }

        while stream.has_frame()
            && self.may_write(context)
            && let Some(frame) = stream.take()?
        {
            match frame {
                Frame::Subscribe { added, removed } if !self.known.is_surveying() => {
                    self.subscriber.change(context, &added, removed)?
                }
                Frame::Follow {
                    salt,
                    added,
                    removed,
                } if !self.known.is_surveying() => {
                    let following = self.following.get_or_insert_with(|| {
                        Following::open(context, owner, OwnTopics::new(salt, self.known.keys()))
                    });
                    following.change(context, added, removed)?;
                }
                Frame::Write(id, stamp, message) => {
                    self.write(context, id, stamp, None, &message)?
                }
                Frame::Offer(id, stamp, message) => {
                    let if_lost = WriteStamp {
                        time: WriteStamp::IF_LOST,
                        ..stamp
                    };
                    self.write(context, id, if_lost, Some(stamp.time), &message)?
                }
                Frame::Compare(step) => self.known.handle(context, owner, step)?,
                _ => return Err(Broken),
            }
        }

        let is_partial = context.base.mesh().coverage() == Coverage::Partial;
        context.read(self.publisher, |message| {
            let (id, mut answer) = answer_in(message);
            if let Err((code, _)) = &mut answer
                && is_partial
                && code == "timeout"
            {
                *code = DEFERRED.into();
            }
            if let Ok(id) = postcard::from_bytes(&id) {
                self.subscriber.answer(Frame::Written(id, answer.map(drop)));
            }
        });
        self.known.advance(context, stream, rules)?;
        self.send(context, stream, rules)
    }

    /// Sends values and answers while the uplink session has room. Leaves out the values that the
    /// edge already has.
    fn send(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &HubRules,
    ) -> Result<(), Broken> {
        while stream.has_room()
            && let Some(frame) = self.take_frame(context, stream)?
        {
            match &frame {
                Frame::Messages(chunk) if chunk.is_empty() => {}
                Frame::Messages(chunk) => {
                    stream.send(&Frame::Clock(context.clock()));
                    let chunk = self.known.filter(chunk, stream, context.now)?;
                    self.send_values(stream, &chunk, rules)?;
                }
                Frame::Subscribed(_) => {
                    self.known.finish(stream);
                    stream.send(&frame);
                }
                Frame::Written(id, _) => {
                    if let Some(digest) = self.writes.remove(id)
                        && self.by_message.get(&digest) == Some(id)
                    {
                        self.by_message.remove(&digest);
                    }
                    stream.send(&frame);
                }
                // Do not tell the edge that its internal subscriber has dropped messages, because
                // the router resends the last values that a subscriber has missed.
                Frame::Gap => {}
                _ => stream.send(&frame),
            }
        }
        Ok(())
    }

    fn take_frame(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
    ) -> Result<Option<Frame>, Broken> {
        // Back-pressure does not limit the reading of values that are not sent.
        let skips_values = self.known.is_comparing() || self.following.is_some();
        self.has_yielded = skips_values && !self.known.has_turn(context.now);
        if self.has_yielded {
            return Ok(None);
        }

        let Some(following) = &mut self.following else {
            return Ok(self.subscriber.take(context, FRAME_BYTES));
        };
        let taken = following.take(context, &mut self.subscriber, FRAME_BYTES);
        let selected = taken.map(|it| following.select(context, stream, &mut self.known, it));
        selected.transpose()
    }

    fn may_write(&self, context: &mut Context<'_>) -> bool {
        self.writes.len() < MAX_WRITES && context.base.may_read(self.publisher)
    }

    /// Publishes a write from the edge's outbox, or queues its refusal. Fails unless `message` is
    /// exactly one message, and `id` is not already in flight.
    fn write(
        &mut self,
        context: &mut Context<'_>,
        id: OutboxId,
        stamp: WriteStamp,
        first_written: Option<Stamp>,
        message: &[u8],
    ) -> Result<(), Broken> {
        let digest = blake3::hash(message).into();
        let [span] = spans(message, context.common.settings.limits)?[..] else {
            return Err(Broken);
        };
        if self.writes.insert(id, digest).is_some() {
            return Err(Broken);
        }

        if let Some(following) = &mut self.following {
            following.note_write(name_of(&span, message))?;
        }
        if !stamp.is_if_lost() {
            self.by_message.insert(digest, id);
        }

        let topic = span.topic(message);
        let rest = &message[span.topic_end as usize..];
        let shared = &mut context.base.context;
        let rights = context.base.clients.rights_mut();
        let (code, text) =
            if is_reserved(topic) || !rights.may(shared, self.publisher, Right::Publish, topic) {
                ("denied", Right::Publish.denial(topic))
            } else if shared
                .protection
                .refuses(&context.base.patterns.router, topic, rest)
            {
                ("busy", REFUSAL.into())
            } else {
                let id = Address::NONE.join(&encode(&id));
                let key = match first_written {
                    Some(time) => dated_key(time, name_of(&span, message)),
                    None => rights.message_key(self.publisher, b"", &id),
                };
                let pacing = &mut context.base.clients.pacing;
                pacing.note_write(self.publisher, context.now);
                context.base.patterns.router.handle_acked_publish(
                    &mut context.base.context.sessions,
                    self.publisher,
                    id,
                    stamp.put_into(key),
                    (topic, rest),
                    context.now,
                );
                return Ok(());
            };
        self.subscriber
            .answer(Frame::Written(id, Err((code.into(), text))));
        Ok(())
    }

    fn send_values(
        &self,
        stream: &mut Stream,
        chunk: &Bytes,
        rules: &HubRules,
    ) -> Result<(), Broken> {
        let mut start = 0;
        for span in spans(chunk, WIDEST)? {
            let range = span.range();
            let digest = (!self.writes.is_empty()).then(|| blake3::hash(&chunk[range.clone()]));
            let own = digest.and_then(|it| self.by_message.get(it.as_bytes()));
            if own.is_some() || rules.keep_of(span.topic(chunk)) == 0 {
                if start < range.start {
                    stream.send(&Frame::Messages(chunk.slice(start..range.start)));
                }
                if let Some(id) = own {
                    stream.send(&Frame::Echo(*id));
                }
                start = range.end;
            }
        }

        if start < chunk.len() {
            stream.send(&Frame::Messages(chunk.slice(start..)));
        }
        Ok(())
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        context.close(self.publisher);
        context.close(self.subscriber.client());
        if let Some(following) = self.following {
            context.close(following.client());
        }
        self.known.close(context);
    }
}
