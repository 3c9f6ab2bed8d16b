//! Publishes the acked messages that an edge has stored, and tells it which ones the hub wants.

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
use crate::invariants::invariant;
use crate::mesh::{ClientId, Time};
use crate::names::{Prefixes, groups, is_reserved};
use crate::settings::Right;
use crate::values::protection::REFUSAL;
use crate::wire::edges::{Frame, MAX_ITEMS, MESSAGE_WINDOW, OutboxId, WriteStamp, cost_of, encode};

const NO_RECEIVER: &str =
    "nobody at the hub subscribes to it any more: start the subscriber, and retry";

/// The hub's end of the uplink session for an edge's stored messages.
///
/// Invariant: messages are published and answered in the order of the outbox. None is published
/// after one that has failed, because that ends the session.
#[derive(Debug)]
pub(super) struct Messages {
    publisher: ClientId,
    rule: String,
    /// The process of the edge.
    node: u64,
    /// The internal client that carries the topics of this connection, and what the hub wants.
    demand: Option<(ClientId, BTreeSet<Bytes>)>,
    is_demand_new: bool,
    /// The receivers that messages wait for. `None` until the edge has named the receivers that it
    /// has stored messages for.
    receivers: Option<Receivers>,
    /// The topics for which the hub may have forgotten groups. Such a group counts as lost, not as
    /// deleted, if only the edge remembers it.
    doubtful: Prefixes,
    /// The edge's messages that are not published yet. They are read ahead, so that the edge does
    /// not report their wait as a slow uplink.
    waiting: VecDeque<Waiting>,
    unanswered: VecDeque<Unanswered>,
    /// The bytes of the window that the waiting and the unanswered messages use.
    bytes: usize,
    has_failed: bool,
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
    /// Whether the topic has `keep`, so that the message needs no receiver.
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
        Self {
            publisher: context.open(ClientKind::Dealer, owner),
            rule: owner.rule.iter().map(|it| &*it.name).collect(),
            node: owner.session.0,
            demand: None,
            is_demand_new: false,
            receivers: None,
            doubtful: Prefixes::default(),
            waiting: VecDeque::new(),
            unanswered: VecDeque::new(),
            bytes: 0,
            has_failed: false,
        }
    }

    pub(super) fn expect_lost_groups(&mut self, topics: Prefixes) {
        self.doubtful = topics;
    }

    /// Sets which messages the hub wants from this edge. Returns whether the uplink session has
    /// work to do.
    pub(super) fn set_demand(&mut self, demand: Option<(ClientId, BTreeSet<Bytes>)>) -> bool {
        let has_changed = self.demand != demand;
        self.is_demand_new |= has_changed;
        self.demand = demand;
        has_changed || self.bytes > 0
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty() || self.receivers.as_ref().is_some_and(Receivers::is_counting)
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes
    }

    /// Publishes and answers the edge's stored messages. They wait until the hub has rechecked its
    /// subscriptions (`is_reviewed`), because a subscriber may just have left.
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
        // A draining node publishes nothing new. It also tells the edge of no changed
        // subscriptions, because its own end while the hub may still want the messages.
        if !self.has_failed && !context.common.is_leaving {
            self.follow_demand(context, stream, published);
            while is_reviewed && self.publish(context, stream, rules, published) {}
        }
        loop {
            for ids in self
                .take_published(published, context.now)
                .chunks(MAX_ITEMS)
            {
                stream.send(&Frame::Pushed(ids.into()));
            }
            if !is_reviewed || !self.return_unreceived(context, stream)? {
                return (!self.has_failed).then_some(()).ok_or(Broken);
            }
        }
    }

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
                    let waited = published.waited();
                    self.receivers = Some(Receivers::new(self.node, added, waited, context.now));
                }
                (Frame::Publish(id, previous, message), Some(_)) if previous < id.1 => {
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
                answers.extend(postcard::from_bytes::<OutboxId>(&id).map(|it| (it, is_received)));
            }
            _ => self.has_failed = true,
        });
        for it in &mut self.unanswered {
            it.outcome = match answers.remove(&it.message.id) {
                Some(false) if !it.is_value => Some(Outcome::ReachedNobody),
                Some(_) => Some(Outcome::Published),
                None if answers.is_empty() => break,
                None => continue,
            };
        }
    }

    /// The oldest unanswered messages, up to the first one that is not published yet.
    fn done(&self) -> impl Iterator<Item = &Waiting> {
        let all = self.unanswered.iter();
        let done = all.take_while(|it| it.outcome == Some(Outcome::Published));
        done.map(|it| &it.message)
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

    /// Refuses the oldest unanswered message if it has reached no receiver, and then returns
    /// `true`. If a receiver may still return, ends the uplink session instead, so that the edge
    /// resends the message.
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
        let is_unsure = self.has_failed || self.demand.is_none() || context.common.is_leaving;
        if is_unsure || receivers.awaits(&next.message.topic) {
            return Err(Broken);
        }
        refuse(stream, &next.message, NO_RECEIVER.into());
        self.bytes -= next.message.cost;
        self.unanswered.pop_front();
        Ok(true)
    }

    fn follow_demand(
        &mut self,
        context: &Context<'_>,
        stream: &mut Stream,
        published: &mut Published,
    ) {
        let (Some((_, demand)), Some(receivers)) = (&self.demand, &mut self.receivers) else {
            return;
        };
        let next = self.waiting.front().map(|it| &it.topic[..]);
        let is_split = context.base.mesh().may_hide_clients();
        receivers.count_wait(next, is_split, published.waited(), context.now);
        if std::mem::take(&mut self.is_demand_new) {
            receivers.set_demand(demand, published.waited(), context.now);
        }
        if stream.has_room()
            && let Some(news) = receivers.take_news()
        {
            if let Frame::Subscribe { added, .. } = &news
                && added.iter().any(|it| groups::parts(it).is_some())
                && stream.speaks(3)
            {
                // Send the hub's time before new groups. So the edge can tell whether a stall has
                // delayed this news, and the groups have missed messages.
                stream.send(&Frame::Clock(context.clock()));
            }
            stream.send(&news);
        }
    }

    /// Publishes or refuses the next message. Returns `false` if there is none, or if it has to
    /// wait.
    fn publish(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &HubRules,
        published: &Published,
    ) -> bool {
        let (Some(message), Some((subscriber, _)), Some(receivers)) =
            (self.waiting.front().cloned(), &self.demand, &self.receivers)
        else {
            return false;
        };
        let (topic, rest) = (&message.topic[..], &message.rest[..]);
        let (is_value, client) = (rules.keep_of(topic) > 0, self.publisher);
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
                || !(base.patterns.router).takes_acked(topic, rest.len(), context.now)
            {
                return false;
            }
            let (rights, name) = (base.clients.rights_mut(), encode(&message.id));
            let mut key = rights.message_key(client, b"$zmesh.uplink", &name);
            if is_value {
                // The topic has got a `keep` rule since the edge stored the message, so the message
                // needs a stamp. Use the highest one, which the topic's owner lowers to the current
                // time.
                key = WriteStamp::LATEST.put_into(key);
            }
            let router = &mut base.patterns.router;
            router.set_sibling(client, Some(*subscriber));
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

    /// While the uplink is down, records which messages were published, so that their resends are
    /// recognised.
    pub(super) fn settle(&mut self, context: &mut Context<'_>, published: &mut Published) {
        self.read_answers(context);
        for it in self.done() {
            published.note(&self.rule, it.id, it.previous, context.now);
        }
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        let router = &mut context.base.patterns.router;
        router.set_sibling(self.publisher, None);
        context.close(self.publisher);
    }
}

/// Whether a group of this topic is full. A message must not be published then: it would reach the
/// other receivers, time out, and could reach them again as a resend.
fn has_full_group(base: &mut Base, topic: &[u8]) -> bool {
    let groups = base.patterns.router.groups_of(topic);
    groups.iter().any(|it| base.queues().is_group_full(it))
}

/// Tells the edge that the hub refuses a message, which then becomes a dead letter at the edge.
fn refuse(stream: &mut Stream, message: &Waiting, text: String) {
    stream.send(&Frame::Written(message.id, Err(("denied".into(), text))));
}

/// Why the hub does not take a message.
fn refusal(
    context: &mut Context<'_>,
    client: ClientId,
    topic: &[u8],
    rest: &[u8],
) -> Option<String> {
    let (shared, rights) = (&mut context.base.context, context.base.clients.rights_mut());
    if is_reserved(topic) || !rights.may(shared, client, Right::Publish, topic) {
        return Some(Right::Publish.denial(topic));
    }
    let is_refused = shared
        .protection
        .refuses(&context.base.patterns.router, topic, rest);
    is_refused.then(|| REFUSAL.into())
}
