//! Publishes the acked messages from an edge's outbox at the hub, and tells the edge which messages
//! to store in that outbox.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use zmesh_zmtp::address::Address;

use super::published::Published;
use super::receivers::Receivers;
use crate::base::Base;
use crate::clients::ClientKind;
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, answer_in, spans};
use crate::edges::stream::Stream;
use crate::edges::terms::HubRules;
use crate::edges::usage::Usage;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::names::{Prefixes, groups, is_reserved};
use crate::settings::Right;
use crate::values::protection::REFUSAL;
use crate::wire::edges::{Frame, MAX_ITEMS, MESSAGE_WINDOW, OutboxId, WriteStamp, cost_of, encode};

const NO_RECEIVER: &str =
    "nobody at the hub subscribes to it any more: start the subscriber, and retry";

/// The hub's end of the uplink session for an edge's outbox of acked messages.
///
/// Invariant: the hub publishes and acks the messages in the order of the outbox. If publishing one
/// fails, the session ends, so no later message is published.
#[derive(Debug)]
pub(super) struct Messages {
    publisher: ClientId,
    rule: String,
    /// The instance of the edge's node that has opened this uplink session.
    node: u64,
    demand: Option<EdgeDemand>,
    is_demand_new: bool,
    /// Tracks the hub's groups and subscribers for the edge's messages, so that a message can wait
    /// for an absent one. `None` until the edge has said which receivers it remembers.
    receivers: Option<Receivers>,
    /// The prefixes for which the hub may have lost groups, because it did not remember this edge
    /// either. If the edge names such a group and the hub lacks it, the hub warns of a loss.
    doubtful: Prefixes,
    /// The edge's messages that the hub has received but not published yet. They are taken from the
    /// uplink session at once, or the edge would blame their delay on a slow uplink.
    waiting: VecDeque<Waiting>,
    unanswered: VecDeque<Unanswered>,
    /// How many bytes of the edge's send window the messages in `waiting` and `unanswered` occupy.
    bytes: usize,
    has_failed: bool,
    /// The aggregates that the edge has used, in any of its uplink sessions.
    usage: Usage,
    /// Whether `usage` has changed since the demand was set. No message is published meanwhile,
    /// because the demand lacks the subscribers for which the message may have to wait.
    is_usage_new: bool,
}

/// Which messages the hub wants from one edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EdgeDemand {
    /// The internal client that subscribes for this edge, which must not get the edge's own
    /// messages back.
    pub(super) subscriber: ClientId,
    /// The hub's prefixes, groups and subscribers, as the edge is told of them.
    pub(super) entries: BTreeSet<Bytes>,
}

#[derive(Clone, Debug)]
struct Waiting {
    id: OutboxId,
    previous: u64,
    topic: Bytes,
    rest: Bytes,
    cost: usize,
}

#[derive(Debug)]
struct Unanswered {
    message: Waiting,
    /// Whether the topic has `keep`. The message is then stored as a last value, so it succeeds
    /// even if nobody subscribes to it.
    is_value: bool,
    outcome: Option<Outcome>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Published,
    ReachedNobody,
}

impl Messages {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        let (node, _) = owner.session;
        Self {
            publisher: context.open(ClientKind::Dealer, owner),
            rule: owner.rule.iter().map(|it| &*it.name).collect(),
            node,
            demand: None,
            is_demand_new: false,
            receivers: None,
            doubtful: Prefixes::default(),
            waiting: VecDeque::new(),
            unanswered: VecDeque::new(),
            bytes: 0,
            has_failed: false,
            usage: Usage::default(),
            is_usage_new: false,
        }
    }

    pub(super) fn expect_lost_groups(&mut self, topics: Prefixes) {
        self.doubtful = topics;
    }

    /// Sets which messages the hub wants from this edge. Returns whether the uplink session has
    /// work to do.
    pub(super) fn set_demand(&mut self, demand: Option<EdgeDemand>) -> bool {
        let has_changed = self.demand != demand;
        self.is_demand_new |= has_changed;
        self.demand = demand;
        self.is_usage_new = false;
        has_changed || self.bytes > 0
    }

    /// `None` until the edge has said which aggregates it has used before.
    pub(super) fn usage(&mut self) -> Option<&mut Usage> {
        self.receivers.is_some().then_some(&mut self.usage)
    }

    pub(super) fn needs_review(&self) -> bool {
        self.is_usage_new
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty() || self.receivers.as_ref().is_some_and(Receivers::is_counting)
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes
    }

    /// Publishes the messages from the edge's outbox, and acks or refuses them. Nothing is
    /// published unless the hub's demand is up to date (`is_reviewed`), because a subscriber may
    /// just have left.
    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &HubRules,
        published: &mut Published,
        is_reviewed: bool,
    ) -> Result<(), Broken> {
        self.read_answers(context);
        self.read_frames(context, stream, published)?;
        // Update the edge's demand and publish its messages, unless publishing has failed or this
        // node drains. A drain ends this node's subscriptions, so the demand would shrink although
        // the hub may still want the messages.
        if !self.has_failed && !context.common.is_leaving {
            self.follow_demand(context, stream, published);
            while is_reviewed
                && self.is_demand_exact()
                && self.publish(context, stream, rules, published)
            {}
        }

        loop {
            for ids in self
                .take_published(published, context.now)
                .chunks(MAX_ITEMS)
            {
                stream.send(&Frame::Pushed(ids.into()));
            }
            if !is_reviewed || !self.return_unreceived(context, stream)? {
                return if self.has_failed { Err(Broken) } else { Ok(()) };
            }
        }
    }

    /// Queues the edge's messages for publishing, until the window is full. The session's first
    /// frame must be a `Subscribe`, with the demand that the edge knows.
    fn read_frames(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        published: &mut Published,
    ) -> Result<(), Broken> {
        invariant("a session without messages has its whole window", || {
            self.waiting.len() + self.unanswered.len() > 0 || self.bytes == 0
        });
        while self.bytes < MESSAGE_WINDOW
            && let Some(frame) = stream.take()?
        {
            match (frame, &self.receivers) {
                (Frame::Subscribe { added, .. }, None) => {
                    let router = &mut context.base.patterns.router;
                    router.note_lost_groups(&added, &self.doubtful, context.now);
                    self.is_usage_new = self.usage.restore(&added);
                    let waited = published.waited();
                    self.receivers = Some(Receivers::new(self.node, added, waited, context.now));
                }
                (Frame::Publish(id @ (_, number), previous, message), Some(_))
                    if previous < number =>
                {
                    let [span] = spans(&message, context.common.settings.limits)?[..] else {
                        return Err(Broken);
                    };
                    self.bytes += cost_of(&message);
                    self.waiting.push_back(Waiting {
                        id,
                        previous,
                        topic: message.slice_ref(span.topic(&message)),
                        rest: message.slice(span.topic_end as usize..),
                        cost: cost_of(&message),
                    });
                }
                _ => return Err(Broken),
            }
        }
        Ok(())
    }

    fn read_answers(&mut self, context: &mut Context<'_>) {
        let mut answers = BTreeMap::new();
        context.read(self.publisher, |message| match answer_in(message) {
            (id, Ok(_)) => {
                let is_received = message.get(2).is_some_and(|count| count != "0");
                if let Ok(id) = postcard::from_bytes::<OutboxId>(&id) {
                    answers.insert(id, is_received);
                }
            }
            _ => self.has_failed = true,
        });
        for entry in &mut self.unanswered {
            entry.outcome = match answers.remove(&entry.message.id) {
                Some(false) if !entry.is_value => Some(Outcome::ReachedNobody),
                Some(_) => Some(Outcome::Published),
                None if answers.is_empty() => break,
                None => continue,
            };
        }
    }

    /// The messages that can be acked to the edge now: those at the front of `unanswered` that were
    /// published successfully.
    fn done(&self) -> impl Iterator<Item = &Waiting> {
        self.unanswered
            .iter()
            .take_while(|it| it.outcome == Some(Outcome::Published))
            .map(|it| &it.message)
    }

    fn take_published(&mut self, published: &mut Published, now: Time) -> Vec<OutboxId> {
        let mut ids = Vec::new();
        for Unanswered { message, .. } in self.unanswered.drain(..self.done().count()) {
            published.note(&self.rule, message.id, message.previous, now);
            self.bytes -= message.cost;
            ids.push(message.id);
        }
        ids
    }

    /// If the oldest message that the edge awaits an answer for has reached no subscriber or group,
    /// refuses it and returns `true`. If a receiver may still return, fails instead. That ends the
    /// uplink session, so the edge resends the message.
    fn return_unreceived(
        &mut self,
        context: &Context<'_>,
        stream: &mut Stream,
    ) -> Result<bool, Broken> {
        let (Some(next), Some(receivers)) = (self.unanswered.front(), &self.receivers) else {
            return Ok(false);
        };
        if next.outcome != Some(Outcome::ReachedNobody) {
            return Ok(false);
        }
        let may_have_receiver =
            self.has_failed || self.demand.is_none() || context.common.is_leaving;
        if may_have_receiver || receivers.awaits(&next.message.topic) {
            return Err(Broken);
        }
        refuse(stream, &next.message, NO_RECEIVER.into());
        self.bytes -= next.message.cost;
        self.unanswered.pop_front();
        Ok(true)
    }

    /// Applies the hub's current demand to the list of receivers, and tells the edge what has
    /// changed.
    fn follow_demand(
        &mut self,
        context: &Context<'_>,
        stream: &mut Stream,
        published: &mut Published,
    ) {
        let (Some(demand), Some(receivers)) = (&self.demand, &mut self.receivers) else {
            return;
        };

        let next = self.waiting.front().map(|it| &it.topic[..]);
        let is_split = context.base.mesh().may_hide_clients();
        receivers.count_wait(next, is_split, published.waited(), context.now);
        if std::mem::take(&mut self.is_demand_new) {
            receivers.set_demand(&demand.entries, published.waited(), context.now);
        }

        if stream.has_room()
            && let Some(change) = receivers.take_change()
        {
            if let Frame::Subscribe { added, .. } = &change
                && added.iter().any(|it| groups::parts(it).is_some())
                && stream.speaks(3)
            {
                // Send the hub's time before announcing new groups. The edge can then tell whether
                // the announcement was delayed, in which case it has failed to store messages for
                // them.
                stream.send(&Frame::Clock(context.clock()));
            }
            stream.send(&change);
        }
    }

    /// Whether the demand lists the subscribers of the next message, and not only an aggregate.
    fn is_demand_exact(&mut self) -> bool {
        if let Some(next) = self.waiting.front() {
            self.is_usage_new |= self.usage.note_topic(&next.topic);
        }
        !self.is_usage_new
    }

    /// Publishes or refuses the next message from the edge's outbox. Returns `false` if there is
    /// none, or if it has to wait for an absent receiver or because of back-pressure.
    fn publish(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &HubRules,
        published: &Published,
    ) -> bool {
        let (Some(message), Some(EdgeDemand { subscriber, .. }), Some(receivers)) =
            (self.waiting.front().cloned(), &self.demand, &self.receivers)
        else {
            return false;
        };

        let topic = &message.topic[..];
        let rest = &message.rest[..];
        let is_value = rules.keep_of(topic) > 0 || rules.is_feed(topic);
        let client = self.publisher;
        let is_published = published.has(&self.rule, message.id);
        if !is_published {
            let is_awaited = receivers.awaits(topic);
            let is_orphan = !is_awaited && !is_value && receivers.is_orphan(topic);
            let refusal = refusal(context, client, topic, rest);
            if let Some(text) = refusal.or_else(|| is_orphan.then(|| NO_RECEIVER.into())) {
                refuse(stream, &message, text);
                self.waiting.pop_front();
                self.bytes -= message.cost;
                return true;
            }
            let base = &mut *context.base;
            if is_awaited
                || !base.may_read(client)
                || has_full_group(base, topic)
                || !base
                    .patterns
                    .router
                    .takes_acked(topic, rest.len(), context.now)
            {
                return false;
            }

            let rights = base.clients.rights_mut();
            let name = encode(&message.id);
            let mut key = rights.message_key(client, b"$zmesh.uplink", &name);
            if is_value {
                // Put a stamp into the idempotency key, because the topic is a feed, or has got a
                // `keep` rule since the edge stored the message. Use the highest stamp, which the
                // topic's owner lowers to the current time.
                key = WriteStamp::LATEST.put_into(key);
            }

            base.clients.pacing.note_write(client, context.now);
            let router = &mut base.patterns.router;
            router.receiver_mut().set_sibling(client, Some(*subscriber));
            let name = Address::NONE.join(&name);
            router.handle_acked_publish(
                &mut base.context.sessions,
                client,
                name,
                key,
                (topic, rest),
                context.now,
            );
        }

        self.unanswered.push_back(Unanswered {
            message,
            is_value,
            outcome: is_published.then_some(Outcome::Published),
        });
        self.waiting.pop_front();
        true
    }

    /// Records which of the edge's messages have been published, while the uplink is down and they
    /// cannot be acked. So the hub does not publish them again when the edge resends them.
    pub(super) fn settle(&mut self, context: &mut Context<'_>, published: &mut Published) {
        self.read_answers(context);
        for it in self.done() {
            published.note(&self.rule, it.id, it.previous, context.now);
        }
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        let router = &mut context.base.patterns.router;
        router.receiver_mut().set_sibling(self.publisher, None);
        context.close(self.publisher);
    }
}

/// Whether the queue of any group that receives this topic is full. An edge's message must wait
/// then. If published, it would reach the other receivers but time out, and its resend could reach
/// them again.
fn has_full_group(base: &mut Base, topic: &[u8]) -> bool {
    let groups = base.patterns.router.groups_of(topic);
    groups.iter().any(|it| base.queues().is_group_full(it))
}

/// Tells the edge that the hub refuses a message, which then becomes a dead letter at the edge.
fn refuse(stream: &mut Stream, message: &Waiting, text: String) {
    stream.send(&Frame::Written(message.id, Err(("denied".into(), text))));
}

/// The reason for refusing an edge's message, such as a missing right. `None` if the message may be
/// published.
fn refusal(
    context: &mut Context<'_>,
    client: ClientId,
    topic: &[u8],
    rest: &[u8],
) -> Option<String> {
    let shared = &mut context.base.context;
    let rights = context.base.clients.rights_mut();
    if is_reserved(topic) || !rights.may(shared, client, Right::Publish, topic) {
        return Some(Right::Publish.denial(topic));
    }
    let is_refused = shared
        .protection
        .refuses(&context.base.patterns.router, topic, rest);
    is_refused.then(|| REFUSAL.into())
}
