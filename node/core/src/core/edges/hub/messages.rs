//! Publishes the acked messages that an edge has stored, and tells it which ones the hub wants.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use zmesh_zmtp::address::Address;

use super::published::Published;
use crate::core::ClientKind;
use crate::core::edges::Broken;
use crate::core::edges::context::{Context, Owner, answer_in, spans};
use crate::core::edges::stream::Stream;
use crate::core::edges::terms::HubRules;
use crate::core::protection::REFUSAL;
use crate::mesh::{ClientId, Time};
use crate::names::groups::{self, ABSENCE};
use crate::names::is_reserved;
use crate::settings::Right;
use crate::wire::edges::guard::GUARDED;
use crate::wire::edges::{
    Frame, MAX_ITEMS, MESSAGE_WINDOW, OutboxId, cost_of, encode, stamped_key,
};

/// How long messages wait for receivers that may be at a member without contact.
const SPLIT_PATIENCE: Time = Time::from_secs(600);

/// Invariant: messages are published and answered in the order of the outbox. None is published
/// after one that has failed, because that ends the session.
#[derive(Debug)]
pub(super) struct Messages {
    publisher: ClientId,
    rule: String,
    opened_at: Time,
    /// The internal client that carries the topics of this connection, and what the hub wants.
    demand: Option<(ClientId, BTreeSet<Bytes>)>,
    /// What the edge takes for the demand, once it has said that.
    told: Option<BTreeSet<Bytes>>,
    is_told: bool,
    /// The prefixes and groups of that which have not returned since.
    awaited: BTreeSet<Bytes>,
    next: Option<(OutboxId, u64, Bytes)>,
    unanswered: VecDeque<Unanswered>,
    unanswered_bytes: usize,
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
            opened_at: context.now,
            demand: None,
            told: None,
            is_told: false,
            awaited: BTreeSet::new(),
            next: None,
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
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
        self.next.is_some() || !self.awaited.is_empty()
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
        self.tell_demand(context, stream);
        // A node that leaves only finishes. The rest stays in the outbox, for the next one.
        let is_open = !self.has_failed && !context.common.is_leaving;
        while is_open && self.unanswered_bytes < MESSAGE_WINDOW {
            if self.next.is_none() {
                self.next = match stream.take()? {
                    Some(Frame::Publish(id, previous, message)) if previous < id.1 => {
                        Some((id, previous, message))
                    }
                    Some(_) => return Err(Broken),
                    None => break,
                };
            }
            if !self.publish(context, stream, rules, published)? {
                break;
            }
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
        while let Some(it) = self.unanswered.pop_front_if(|it| it.is_published) {
            published.note(&self.rule, it.id, it.previous, now);
            self.unanswered_bytes -= it.cost;
            ids.push(it.id);
        }
        ids
    }

    /// After a break or a restart, receivers return one by one. Until they have had the time for
    /// that, the edge goes on storing for them.
    fn tell_demand(&mut self, context: &Context<'_>, stream: &mut Stream) {
        let (Some((_, demand)), Some(told)) = (&self.demand, &mut self.told) else {
            return;
        };
        let is_split = context.core.mesh().may_hide_clients();
        let patience = if is_split { SPLIT_PATIENCE } else { ABSENCE };
        if !self.awaited.is_empty() && self.opened_at + patience <= context.now {
            (self.awaited, self.is_told) = (BTreeSet::new(), false);
        }
        if !stream.has_room() || std::mem::replace(&mut self.is_told, true) {
            return;
        }
        let is_covered = |name: &Bytes| {
            groups::parts(name).is_none() && demand.iter().any(|it| name.starts_with(it))
        };
        self.awaited
            .retain(|it| !demand.contains(it) && !is_covered(it));
        let new = BTreeSet::from_iter(demand.union(&self.awaited).take(MAX_ITEMS).cloned());
        let added = Vec::from_iter(new.difference(told).cloned());
        let removed = Vec::from_iter(told.difference(&new).cloned());
        if !added.is_empty() || !removed.is_empty() {
            stream.send(&Frame::Subscribe { added, removed });
        }
        *told = new;
    }

    fn awaits_receiver(&self, topic: &[u8], demand: &BTreeSet<Bytes>) -> bool {
        self.awaited.iter().any(|name| match groups::parts(name) {
            Some((_, prefix)) => topic.starts_with(prefix),
            None => topic.starts_with(name) && !demand.iter().any(|it| topic.starts_with(it)),
        })
    }

    /// Returns `false` if the next message has to wait.
    fn publish(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        rules: &HubRules,
        published: &Published,
    ) -> Result<bool, Broken> {
        let (Some((id, previous, message)), Some((subscriber, demand))) =
            (self.next.clone(), &self.demand)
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
                self.next = None;
                return Ok(true);
            }
            let core = &mut *context.core;
            if self.awaits_receiver(topic, demand)
                || !core.may_read(client)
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
        let cost = cost_of(&message);
        self.unanswered.push_back(Unanswered {
            id,
            previous,
            cost,
            is_published,
        });
        (self.next, self.unanswered_bytes) = (None, self.unanswered_bytes + cost);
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
    let is_refused = core.protection.refuses(&context.core.patterns, topic, rest);
    is_refused.then(|| REFUSAL.into())
}
