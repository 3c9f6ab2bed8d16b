//! What applications send with an ack, and the idempotency keys that they share.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::Context;
use crate::oracle::Id;
use crate::sim::Time;
use crate::sim::clients::TOPICS;
use crate::sim::patterns::tasks::QUEUES;
use crate::sim::tags::Tag;
use crate::sim::watch::ClientAt;

/// The topics of the values that applications write and get.
pub(super) const VALUES: [&str; 4] = ["v.l0", "v.l1", "v.l2", "v.l3"];

/// Another application submits an order again within this time, like a browser that repeats a form.
const REPEAT_WITHIN: Time = Time::from_secs(15);

const MAX_DELAY_MS: u64 = 8000;

/// The patterns with acks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pattern {
    Task,
    Message,
    Value,
}

/// A task, a message or a value.
#[derive(Clone, Debug)]
pub(super) struct Order {
    pub(super) tag: Tag,
    /// Its queue or topic.
    pub(super) name: &'static str,
    /// When any application has first sent it.
    pub(super) first_sent: Time,
    /// Its idempotency key, which is empty if it has none.
    key: String,
    delay: Time,
    /// Whether the ack names the task, so that the application can cancel it.
    is_tracked: bool,
    deletes: bool,
}

/// The cancellation of a task.
#[derive(Clone, Debug)]
pub(super) struct Cancel {
    pub(super) task: Id,
    pub(super) queue: &'static str,
    /// The id from the ack.
    pub(super) id: Bytes,
}

/// The orders with an idempotency key, of all applications.
#[derive(Debug, Default)]
pub(super) struct Keys {
    /// Each queue and topic counts its own orders, so all of them use the same keys.
    counts: BTreeMap<&'static str, u32>,
    recent: VecDeque<Order>,
}

impl Order {
    /// A random order. Records its first attempt on this connection.
    pub(super) fn draw(pattern: Pattern, client: ClientAt, context: &mut Context<'_, '_>) -> Self {
        let dice = &mut *context.outside.dice;
        let names: &[&str] = match pattern {
            Pattern::Task => &QUEUES,
            Pattern::Message => &TOPICS,
            Pattern::Value => &VALUES,
        };
        let name = names[dice.below(names.len())];
        let is_tracked = pattern == Pattern::Task && dice.chance(0.4);
        let deletes = pattern == Pattern::Value && dice.chance(0.25);
        let delay = match pattern == Pattern::Task && dice.chance(0.4) {
            true => Time::from_millis(dice.between(1, MAX_DELAY_MS)),
            false => Time::ZERO,
        };

        let watch = &mut *context.outside.watch;
        let tag = match pattern {
            Pattern::Task => Tag::Task(watch.pushes(client, name, true, delay)),
            Pattern::Message => Tag::Message(watch.publishes(client, name, true)),
            Pattern::Value => {
                let tag = Tag::Write(watch.add_write(name, true, deletes));
                watch.attempt(client, tag);
                tag
            }
        };

        let mut order = Self {
            tag,
            name,
            first_sent: context.outside.now,
            key: String::new(),
            delay,
            is_tracked,
            deletes,
        };
        if dice.chance(0.5) {
            context.keys.assign(&mut order);
        }
        order
    }

    /// Its command, with this id for the answer.
    pub(super) fn frames(&self, id: &[u8]) -> Vec<Vec<u8>> {
        let delay = self.delay.as_millis().to_string();
        let has_key = !self.key.is_empty();
        let (verb, arguments): (&str, &[&str]) = match self.tag {
            Tag::Task(_) if self.is_tracked => {
                ("$zmesh.push-tracked", &[&self.key, self.name, &delay])
            }
            Tag::Task(_) if has_key => ("$zmesh.push-keyed", &[&self.key, self.name, &delay]),
            Tag::Task(_) if self.delay.is_zero() => ("$zmesh.push", &[self.name]),
            Tag::Task(_) => ("$zmesh.push-later", &[self.name, &delay]),
            _ if has_key => ("$zmesh.publish-keyed", &[&self.key, self.name]),
            _ => ("$zmesh.publish", &[self.name]),
        };

        let mut frames = vec![verb.into(), id.into()];
        frames.extend(arguments.iter().map(|it| it.as_bytes().into()));
        frames.push(match self.deletes {
            true => Vec::new(),
            false => self.tag.body(),
        });
        frames
    }
}

impl Cancel {
    /// Its command, with this id for the answer.
    pub(super) fn frames(&self, id: &[u8]) -> Vec<Vec<u8>> {
        let frames = [b"$zmesh.cancel", id, self.queue.as_bytes(), &self.id];
        frames.map(Vec::from).into()
    }
}

impl Keys {
    fn assign(&mut self, order: &mut Order) {
        let count = self.counts.entry(order.name).or_default();
        *count += 1;
        order.key = format!("order-{count}");
        self.recent.push_back(order.clone());
    }
}

/// An order with a key that some application has sent lately. Often, it has no ack yet.
pub(super) fn draw_repeat(context: &mut Context<'_, '_>) -> Option<Order> {
    let recent = &mut context.keys.recent;
    recent.retain(|it| context.outside.now < it.first_sent + REPEAT_WITHIN);

    let newest = recent.len().checked_sub(1)?;
    let dice = &mut context.outside.dice;
    match dice.chance(0.5) {
        true => recent.remove(newest),
        false => recent.remove(dice.below(newest + 1)),
    }
}
