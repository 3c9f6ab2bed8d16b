//! Pushes, publishes and cancels with acks. It resends like the libraries: after `busy` and
//! `timeout`, and when its node is lost or unreachable.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::connection::Notice;
use super::link::{Event, Link};
use super::orders::{Cancel, Order, Pattern, draw_repeat};
use super::{Context, Part};
use crate::sim::Time;
use crate::sim::tags::Tag;
use crate::sim::watch::ClientAt;

/// The timeout of an operation. Nodes remember its id for longer, even if their clocks jump.
const TIMEOUT: Time = Time::from_secs(30);

const MAX_OPEN: usize = 20;
const RESEND_PAUSE: Time = Time::from_millis(500);

/// New operations wait this long for those at a leaving node, which are then resent before them.
const HANDOVER: Time = Time::from_millis(750);

/// The mean time from the ack of a tracked task to its cancellation.
const CANCEL_AFTER: Time = Time::from_secs(1);

#[derive(Clone, Debug)]
enum Content {
    Order(Order),
    Cancel(Cancel),
}

#[derive(Debug)]
struct Operation {
    content: Content,
    /// The connection that is expected to answer.
    connection: Option<ClientAt>,
    /// Without such a connection, when it is sent next.
    send_at: Time,
    give_up_at: Time,
}

pub(super) struct Sender {
    link: Link,
    patterns: Vec<Pattern>,
    every: Time,
    next_at: Time,
    /// All operations so far. The position of each is its id.
    contents: Vec<Content>,
    open: BTreeMap<usize, Operation>,
    /// The queues that the current connection refuses until `$zmesh.resume`.
    refused: BTreeSet<&'static str>,
    /// When the operations at retired connections are resent.
    recall_at: Time,
}

impl Sender {
    /// A sender of these patterns, with this mean time between two operations.
    pub(super) fn new(link: Link, patterns: Vec<Pattern>, every: Time) -> Self {
        Self {
            link,
            patterns,
            every,
            next_at: Time::ZERO,
            contents: Vec::new(),
            open: BTreeMap::new(),
            refused: BTreeSet::new(),
            recall_at: Time::ZERO,
        }
    }

    fn add(&mut self, content: Content, send_at: Time) -> usize {
        let begun = match &content {
            Content::Order(order) => order.first_sent,
            Content::Cancel(_) => send_at,
        };
        let id = self.contents.len();
        self.contents.push(content.clone());
        let operation = Operation {
            content,
            connection: None,
            send_at,
            give_up_at: begun + TIMEOUT,
        };
        self.open.insert(id, operation);
        id
    }

    /// Sends a new order, or repeats the key of a recent one.
    fn begin(&mut self, client: ClientAt, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        if context.outside.dice.chance(0.25)
            && let Some(order) = draw_repeat(context)
        {
            self.add(Content::Order(order), now);
            return;
        }
        // Pushes must not overtake those that a full queue has refused.
        let may_send = |it: &Pattern| *it != Pattern::Task || self.refused.is_empty();
        if let Some(pattern) = context.outside.dice.pick(&self.patterns).filter(may_send) {
            let order = Order::draw(pattern, client, context);
            let id = self.add(Content::Order(order), now);
            self.send(id, client, context);
        }
    }

    fn send(&mut self, id: usize, client: ClientAt, context: &mut Context<'_, '_>) {
        let name = id.to_string();
        let frames = match &self.contents[id] {
            Content::Order(order) => order.frames(name.as_bytes()),
            Content::Cancel(cancel) => cancel.frames(name.as_bytes()),
        };
        let frames = Vec::from_iter(frames.iter().map(Vec::as_slice));
        self.link.send(client, &frames, context);
        (self.open.entry(id)).and_modify(|it| it.connection = Some(client));
    }

    fn send_due(&mut self, client: ClientAt, context: &mut Context<'_, '_>) {
        let now = context.outside.now;
        (self.open).retain(|_, it| it.connection.is_some() || now < it.give_up_at);

        let is_waiting = |it: &Operation| it.connection.is_none() && now < it.send_at;
        let is_held = |queue: &str| {
            let mut waiting = self.open.values().filter(|it| is_waiting(it));
            waiting.any(|it| matches!(&it.content, Content::Order(order) if order.name == queue))
        };
        for queue in self.refused.iter().filter(|it| !is_held(it)) {
            (self.link).send(client, &[b"$zmesh.resume", queue.as_bytes()], context);
        }
        self.refused.retain(|it| is_held(it));

        let unsent = self.open.iter().filter(|it| it.1.connection.is_none());
        let due = Vec::from_iter(unsent.filter(|it| !is_waiting(it.1)).map(|it| *it.0));
        for id in due {
            match &self.contents[id] {
                Content::Order(order) if self.refused.contains(order.name) => continue,
                Content::Order(order) => context.outside.watch.attempt(client, order.tag),
                Content::Cancel(cancel) => context.outside.watch.cancels(cancel.task),
            }
            self.send(id, client, context);
        }
    }

    /// Makes the operations of some connections wait for a resend.
    fn recall(&mut self, is_meant: impl Fn(ClientAt) -> bool) {
        for operation in self.open.values_mut() {
            operation.connection.take_if(|it| is_meant(*it));
        }
    }

    fn handle(&mut self, event: Event, context: &mut Context<'_, '_>) {
        match event {
            Event::Connected(_) => self.refused.clear(),
            Event::Lost(client, _) | Event::Retired(client, Notice::Unreachable) => {
                self.recall(|it| it == client);
            }
            Event::Retired(..) => self.recall_at = context.outside.now + HANDOVER,
            Event::Message(client, frames) => {
                let taken = match frames[0] == "$zmesh.error" {
                    true => self.take_error(client, &frames, context),
                    false => self.take_ack(client, &frames, context),
                };
                context.expect(taken, client, &frames);
            }
        }
    }

    fn take_error(
        &mut self,
        client: ClientAt,
        frames: &[Bytes],
        context: &mut Context<'_, '_>,
    ) -> Option<()> {
        let [_, code, _, id, rest @ ..] = frames else {
            return None;
        };
        let id = id_of(id).filter(|_| code == "busy" || code == "timeout")?;
        if let Content::Order(order) = self.contents.get(id)? {
            context.outside.watch.answered(client, order.tag, false)?;
            if rest == ["full"] && self.link.current() == Some(client) {
                self.refused.insert(order.name);
            }
        }

        let operation = self.open.get_mut(&id);
        if let Some(operation) = operation.filter(|it| it.connection == Some(client)) {
            operation.connection = None;
            operation.send_at = context.outside.now + RESEND_PAUSE;
        }
        Some(())
    }

    fn take_ack(
        &mut self,
        client: ClientAt,
        frames: &[Bytes],
        context: &mut Context<'_, '_>,
    ) -> Option<()> {
        let [verb, id, rest @ ..] = frames else {
            return None;
        };
        let id = id_of(id)?;
        self.open.remove(&id);
        let watch = &mut *context.outside.watch;
        let order = match self.contents.get(id)? {
            Content::Order(order) => order,
            Content::Cancel(cancel) if verb == "$zmesh.cancellation" => {
                return watch.cancelled(cancel.task, rest.first()?);
            }
            Content::Cancel(_) => return None,
        };

        watch.answered(client, order.tag, true)?;
        match (order.tag, &verb[..], rest) {
            (Tag::Task(_), b"$zmesh.pushed", []) => {}
            (Tag::Task(task), b"$zmesh.pushed", [id]) => {
                let cancel = Cancel {
                    task,
                    queue: order.name,
                    id: id.clone(),
                };
                let at = context.outside.now + context.outside.dice.wait(CANCEL_AFTER);
                self.add(Content::Cancel(cancel), at);
            }
            (Tag::Message(id), b"$zmesh.published", [count]) if count != "0" => watch.counted(id),
            (Tag::Message(_) | Tag::Write(_), b"$zmesh.published", [_]) => {}
            _ => return None,
        }
        Some(())
    }
}

fn id_of(frame: &[u8]) -> Option<usize> {
    std::str::from_utf8(frame).ok()?.parse().ok()
}

impl Part for Sender {
    fn run(&mut self, context: &mut Context<'_, '_>) {
        for event in self.link.poll(context) {
            self.handle(event, context);
        }

        let now = context.outside.now;
        let current = self.link.current();
        if now >= self.recall_at {
            self.recall(|it| Some(it) != current);
        }
        let used = BTreeSet::from_iter(self.open.values().filter_map(|it| it.connection));
        self.link.close_retired(|it| !used.contains(&it), context);

        if let Some(client) = current.filter(|own| used.iter().all(|it| it == own)) {
            self.send_due(client, context);
            if !context.is_quiet && now >= self.next_at && self.open.len() < MAX_OPEN {
                self.next_at = now + context.outside.dice.wait(self.every);
                self.begin(client, context);
            }
        }
        self.link.flush(context);
    }

    fn send_final_round(&mut self, context: &mut Context<'_, '_>) {
        // A last write would hide the loss of an earlier value.
        self.patterns.retain(|it| *it != Pattern::Value);
        if let Some(client) = self.link.current() {
            self.begin(client, context);
        }
    }

    fn pending_work(&self) -> Option<String> {
        self.link.current()?;
        let operation = self.open.values().next()?;
        (!self.link.is_silent()).then(|| format!("no answer for {operation:?}"))
    }

    fn crash(&mut self, context: &mut Context<'_, '_>) {
        self.link.crash(context);
    }
}
