//! Publishes the acked messages that an edge has stored, and tells it which ones the hub wants.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use zmesh_zmtp::address::Address;

use super::published::Published;
use crate::core::{ClientKind, Core};
use crate::edges::Broken;
use crate::edges::context::{Context, Owner, answer_in, spans};
use crate::edges::stream::Stream;
use crate::edges::terms::HubRules;
use crate::mesh::{ClientId, Time};
use crate::names::groups::{self, ABSENCE};
use crate::names::is_reserved;
use crate::settings::Right;
use crate::values::protection::REFUSAL;
use crate::wire::edges::guard::GUARDED;
use crate::wire::edges::{
    Frame, MAX_ITEMS, MESSAGE_WINDOW, OutboxId, cost_of, encode, stamped_key,
};

/// How long messages wait for receivers that may be at a member without contact.
const SPLIT_PATIENCE: Time = Time::from_secs(600);

/// A session waits this long even if earlier ones have used up the patience, because the groups of
/// the edge itself return with each.
const LEAST_PATIENCE: Time = Time::from_secs(5);

/// Invariant: messages are published and answered in the order of the outbox. None is published
/// after one that has failed, because that ends the session.
#[derive(Debug)]
pub(super) struct Messages {
    publisher: ClientId,
    rule: String,
    /// The process of the edge.
    node: u64,
    opened_at: Time,
    /// Up to when its wait for receivers is counted.
    counted_until: Time,
    /// The internal client that carries the topics of this connection, and what the hub wants.
    demand: Option<(ClientId, BTreeSet<Bytes>)>,
    /// What the edge takes for the demand, once it has said that.
    told: Option<BTreeSet<Bytes>>,
    is_told: bool,
    /// The prefixes and groups of that which have not returned since.
    awaited: BTreeSet<Bytes>,
    /// The groups that have not returned in time. The edge ends the session when it hears of that,
    /// and sets their messages aside.
    gone: Vec<Bytes>,
    /// They are read ahead, so that the edge sees that they do not wait for the line.
    waiting: VecDeque<(OutboxId, u64, Bytes)>,
    unanswered: VecDeque<Unanswered>,
    /// The cost of both.
    bytes: usize,
    has_failed: bool,
}

#[derive(Debug)]
struct Unanswered {
    id: OutboxId,
    previous: u64,
    cost: usize,
    is_published: bool,
}

impl Messages {
    pub(super) fn open(context: &mut Context<'_>, owner: &Owner) -> Self {
        Self {
            publisher: context.open(ClientKind::Dealer, owner),
            rule: owner.rule.iter().map(|it| &*it.name).collect(),
            node: owner.session.0,
            opened_at: context.now,
            counted_until: context.now,
            demand: None,
            told: None,
            is_told: false,
            awaited: BTreeSet::new(),
            gone: Vec::new(),
            waiting: VecDeque::new(),
            unanswered: VecDeque::new(),
            bytes: 0,
            has_failed: false,
        }
    }

    /// Returns whether it has changed.
    pub(super) fn set_demand(&mut self, demand: Option<(ClientId, BTreeSet<Bytes>)>) -> bool {
        let has_changed = self.demand != demand;
        self.is_told &= !has_changed;
        self.demand = demand;
        has_changed
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty() || !self.awaited.is_empty()
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes
    }

    pub(super) fn advance(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &HubRules,
        published: &mut Published,
    ) -> Result<(), Broken> {
        self.read_answers(context);
        if self.told.is_none() {
            match stream.take()? {
                Some(Frame::Subscribe { added, .. }) => self.awaited = added.into_iter().collect(),
                Some(_) => return Err(Broken),
                None => return Ok(()),
            }
            self.told = Some(self.awaited.clone());
        }
        while self.bytes < MESSAGE_WINDOW {
            match stream.take()? {
                Some(Frame::Publish(id, previous, message)) if previous < id.1 => {
                    self.bytes += cost_of(&message);
                    self.waiting.push_back((id, previous, message));
                }
                Some(_) => return Err(Broken),
                None => break,
            }
        }
        // A node that leaves only finishes, and the end of its subscriptions says nothing about
        // the hub's demand.
        if !self.has_failed && !context.common.is_leaving {
            self.count_wait(context, published);
            self.tell_demand(stream);
            while self.publish(context, stream, rules, published)? {}
        }
        for ids in self
            .take_published(published, context.now)
            .chunks(MAX_ITEMS)
        {
            stream.send(&Frame::Pushed(ids.into()));
        }
        (!self.has_failed).then_some(()).ok_or(Broken)
    }

    fn read_answers(&mut self, context: &mut Context<'_>) {
        let mut ids = BTreeSet::new();
        context.read(self.publisher, |message| match answer_in(message) {
            (id, Ok(_)) => ids.extend(postcard::from_bytes::<OutboxId>(&id)),
            _ => self.has_failed = true,
        });
        for message in &mut self.unanswered {
            if ids.is_empty() {
                break;
            }
            message.is_published |= ids.remove(&message.id);
        }
    }

    fn take_published(&mut self, published: &mut Published, now: Time) -> Vec<OutboxId> {
        let mut ids = Vec::new();
        let done = self.unanswered.iter().take_while(|it| it.is_published);
        for it in self.unanswered.drain(..done.count()) {
            published.note(&self.rule, it.id, it.previous, now);
            self.bytes -= it.cost;
            ids.push(it.id);
        }
        ids
    }

    /// After a break or a restart, receivers return one by one. Until they have had the time for
    /// that, the edge goes on storing for them.
    fn count_wait(&mut self, context: &Context<'_>, published: &mut Published) {
        let last = std::mem::replace(&mut self.counted_until, context.now);
        if self.awaited.is_empty() {
            return published.end_wait(self.node);
        }
        // A longer step is time without a connection.
        let step = context.now.saturating_sub(last).min(Time::from_secs(1));
        let is_split = context.core.mesh().may_hide_clients();
        let patience = if is_split { SPLIT_PATIENCE } else { ABSENCE };
        if self.demand.is_some()
            && published.add_wait(self.node, step) >= patience
            && self.opened_at + LEAST_PATIENCE <= context.now
        {
            let awaited = std::mem::take(&mut self.awaited).into_iter();
            self.gone = awaited.filter(|it| groups::parts(it).is_some()).collect();
            self.is_told = false;
            published.end_wait(self.node);
        }
    }

    fn tell_demand(&mut self, stream: &mut Stream) {
        let (Some((_, demand)), Some(told)) = (&self.demand, &mut self.told) else {
            return;
        };
        if !stream.has_room() || std::mem::replace(&mut self.is_told, true) {
            return;
        }
        let is_covered = |name: &Bytes| {
            groups::parts(name).is_none() && demand.iter().any(|it| name.starts_with(it))
        };
        self.awaited
            .retain(|it| !demand.contains(it) && !is_covered(it));
        self.gone.retain(|it| !demand.contains(it));
        let new = BTreeSet::from_iter(demand.union(&self.awaited).take(MAX_ITEMS).cloned());
        let added = Vec::from_iter(new.difference(told).cloned());
        let removed = Vec::from_iter(told.difference(&new).cloned());
        if !added.is_empty() || !removed.is_empty() {
            stream.send(&Frame::Subscribe { added, removed });
        }
        *told = new;
    }

    fn awaits_receiver(&self, topic: &[u8], demand: &BTreeSet<Bytes>) -> bool {
        let mut names = self.awaited.iter().chain(&self.gone);
        names.any(|name| match groups::parts(name) {
            Some((_, prefix)) => topic.starts_with(prefix),
            None => topic.starts_with(name) && !demand.iter().any(|it| topic.starts_with(it)),
        })
    }

    /// Returns `false` if there is no next message, or it has to wait.
    fn publish(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &HubRules,
        published: &Published,
    ) -> Result<bool, Broken> {
        let (Some((id, previous, message)), Some((subscriber, demand))) =
            (self.waiting.front().cloned(), &self.demand)
        else {
            return Ok(false);
        };
        let [span] = spans(&message, context.common.settings.limits)?[..] else {
            return Err(Broken);
        };
        let (topic, rest) = (span.topic(&message), &message[span.topic_end as usize..]);
        let (is_published, client) = (published.has(&self.rule, id), self.publisher);
        if !is_published {
            if let Some(text) = refusal(context, client, topic, rest) {
                stream.send(&Frame::Written(id, Err(("denied".into(), text))));
                self.waiting.pop_front();
                self.bytes -= cost_of(&message);
                return Ok(true);
            }
            let core = &mut *context.core;
            if self.awaits_receiver(topic, demand)
                || !core.may_read(client)
                || has_full_group(core, topic)
                || !(core.patterns.router).takes_acked(topic, rest.len(), context.now)
            {
                return Ok(false);
            }
            let (rights, name) = (core.clients.rights_mut(), encode(&id));
            let mut key = rights.message_key(client, b"$zmesh.uplink", &name);
            if rules.keep_of(topic) > 0 {
                // The topic has got its rule since. The owner caps this stamp at the present.
                key = stamped_key(key, GUARDED - 1);
            }
            let router = &mut core.patterns.router;
            router.set_sibling(client, Some(*subscriber));
            let name = Address::NONE.join(&name);
            router.handle_acked_publish(client, name, key, (topic, rest), context.now);
        }
        self.unanswered.push_back(Unanswered {
            id,
            previous,
            cost: cost_of(&message),
            is_published,
        });
        self.waiting.pop_front();
        Ok(true)
    }

    /// Notes the answers that cannot reach the edge now.
    pub(super) fn settle(&mut self, context: &mut Context<'_>, published: &mut Published) {
        self.read_answers(context);
        for it in self.unanswered.iter().take_while(|it| it.is_published) {
            published.note(&self.rule, it.id, it.previous, context.now);
        }
    }

    pub(super) fn close(self, context: &mut Context<'_>) {
        let router = &mut context.core.patterns.router;
        router.set_sibling(self.publisher, None);
        context.close(self.publisher);
    }
}

/// A message that waits for such a group has reached all others, and a resend may reach them again.
fn has_full_group(core: &mut Core, topic: &[u8]) -> bool {
    let groups = core.patterns.router.groups_of(topic);
    groups.iter().any(|it| core.queues().is_group_full(it))
}

/// Why the hub does not take a message. It then becomes a dead letter at the edge.
fn refusal(
    context: &mut Context<'_>,
    client: ClientId,
    topic: &[u8],
    rest: &[u8],
) -> Option<String> {
    let (core, rights) = (&mut context.core.context, context.core.clients.rights_mut());
    if is_reserved(topic) || !rights.may(core, client, Right::Publish, topic) {
        return Some(Right::Publish.denial(topic));
    }
    let is_refused = core
        .protection
        .refuses(&context.core.patterns.router, topic, rest);
    is_refused.then(|| REFUSAL.into())
}
