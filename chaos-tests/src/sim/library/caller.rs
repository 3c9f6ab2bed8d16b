//! Calls services and gets single values. Like the libraries, it puts an address before each
//! message to match the answers.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::connection::Notice;
use super::link::{Event, Link};
use super::orders::VALUES;
use super::{Context, Part};
use crate::oracle::{Get, Outcome, Request};
use crate::sim::Time;
use crate::sim::patterns::requests::{RequestPlan, SERVICES};
use crate::sim::tags::Tag;
use crate::sim::watch::ClientAt;

/// A node with the lowest limit still reads this many open requests.
const MAX_OPEN: usize = 3;

/// The shortest deadline that a request may have.
const MIN_DEADLINE_MS: u64 = 10;

/// One in so many calls has a timeout before its deadline, and one is withdrawn.
const IMPATIENT: u32 = 8;

#[derive(Debug)]
enum Question {
    Call(Tag),
    /// A request to all workers, with the replies so far.
    CallAll(Tag, Vec<Bytes>),
    Get(Get),
}

#[derive(Debug)]
struct Open {
    question: Question,
    connection: ClientAt,
}

pub(super) struct Caller {
    link: Link,
    /// The services. Without them, it gets values instead.
    services: Option<RequestPlan>,
    every: Time,
    next_at: Time,
    count: u32,
    open: BTreeMap<Vec<u8>, Open>,
}

impl Caller {
    pub(super) fn new(link: Link, services: Option<RequestPlan>, every: Time) -> Self {
        Self {
            link,
            services,
            every,
            next_at: Time::ZERO,
            count: 0,
            open: BTreeMap::new(),
        }
    }

    fn ask(&mut self, context: &mut Context<'_, '_>) {
        // A request to all workers counts once for each of them.
        let mut open = self.open.values();
        let asks_all = open.any(|it| matches!(it.question, Question::CallAll(..)));
        let has_room = self.open.len() < MAX_OPEN && !asks_all;
        let Some(connection) = self.link.current().filter(|_| has_room) else {
            return;
        };

        self.count += 1;
        let address = [&[0], &self.count.to_be_bytes()[..]].concat();
        let question = match self.services {
            Some(plan) => self.call(&plan, connection, &address, context),
            None => self.get(connection, &address, context),
        };
        let open = Open {
            question,
            connection,
        };
        self.open.insert(address, open);
    }

    fn call(
        &mut self,
        plan: &RequestPlan,
        client: ClientAt,
        address: &[u8],
        context: &mut Context<'_, '_>,
    ) -> Question {
        let dice = &mut *context.outside.dice;
        let service = dice.below(SERVICES.len());
        let asks_all = dice.chance(0.1);
        let mut request = Request {
            is_remote: self.link.connection(client).map(|it| it.host) != Some(context.host),
            ..plan.request(service)
        };
        request.is_idempotent |= asks_all;
        if !asks_all && !context.is_quiet {
            let longest = request.deadline.as_millis() as u64;
            request.deadline = Time::from_millis(dice.between(MIN_DEADLINE_MS, longest));
        }

        let deadline = request.deadline.as_millis().to_string();
        let turn = (!context.is_quiet).then_some(self.count % IMPATIENT);
        let timeout = match turn {
            Some(0) => (request.deadline / 2).as_millis().to_string(),
            _ => String::new(),
        };
        (self.link).send(client, &[b"$zmesh.timeout", timeout.as_bytes()], context);

        let tag = (context.outside.watch).asks(client, SERVICES[service], request);
        let head: &[&str] = match asks_all {
            true => &["$zmesh.request-all", "", SERVICES[service]],
            false => &["$zmesh.request-within", "", SERVICES[service], &deadline],
        };
        let body = tag.body();
        let mut frames = vec![address];
        frames.extend(head.iter().map(|it| it.as_bytes()));
        frames.extend([&body[..], b""]);
        self.link.send(client, &frames, context);
        if turn == Some(1) {
            (self.link).send(client, &[address, b"$zmesh.withdraw"], context);
        }

        match asks_all {
            true => Question::CallAll(tag, Vec::new()),
            false => Question::Call(tag),
        }
    }

    fn get(&mut self, client: ClientAt, address: &[u8], context: &mut Context<'_, '_>) -> Question {
        let topic = VALUES[context.outside.dice.below(VALUES.len())];
        let frames = [address, b"$zmesh.get-topic", topic.as_bytes()];
        self.link.send(client, &frames, context);
        Question::Get(Get {
            node: client.0.0,
            prefix: topic.into(),
            at: context.outside.now,
            ..Get::default()
        })
    }

    fn take(&mut self, frames: &[Bytes], context: &mut Context<'_, '_>) -> Option<()> {
        let [address, verb, rest @ ..] = frames else {
            return None;
        };
        let open = self.open.get_mut(&address[..])?;
        let client = open.connection;
        let watch = &mut *context.outside.watch;

        match (&mut open.question, &verb[..], rest) {
            (Question::Call(tag), b"$zmesh.reply", [_, reply @ ..]) => {
                watch.replied(client, Some(&tag.body()), reply)?;
            }
            (Question::Call(tag) | Question::CallAll(tag, _), b"$zmesh.error", [code, ..]) => {
                watch.failed(client, &tag.body(), code)?;
            }
            (Question::CallAll(_, replies), b"$zmesh.reply", [_, reply]) => {
                let is_new = !replies.contains(reply);
                return is_new.then(|| replies.push(reply.clone()));
            }
            (Question::CallAll(..), b"$zmesh.no-reply", _) => return Some(()),
            (Question::CallAll(tag, replies), b"$zmesh.replied", [_, count, _])
                if *count == replies.len().to_string() =>
            {
                match replies.pop() {
                    Some(reply) => watch.replied(client, Some(&tag.body()), &[reply])?,
                    None => watch.failed(client, &tag.body(), b"no_reply")?,
                }
            }
            (Question::Get(get), b"$zmesh.value", message) => {
                let change = watch.change_of(message)?;
                get.values.insert(change.topic, change.value?);
                return Some(());
            }
            (Question::Get(get), b"$zmesh.end", _) => {
                get.ended = context.outside.now;
                watch.trace(|| format!("{client:?}: {get:?}"));
                watch.history.gets.push(std::mem::take(get));
            }
            (Question::Get(_), b"$zmesh.error", [code, ..]) if code != "bad_request" => {}
            _ => return None,
        }
        self.open.remove(&address[..]).map(drop)
    }

    /// After the notice `closed`, a library resends its open requests even without `retry`. So the
    /// oracle demands that no worker gets them.
    fn handle_loss(&mut self, client: ClientAt, notice: Notice, context: &mut Context<'_, '_>) {
        for open in self.open.values().filter(|it| it.connection == client) {
            if let Question::Call(tag) | Question::CallAll(tag, _) = open.question
                && notice == Notice::Closed
            {
                let outcome = Outcome::Error("closed".into());
                context.outside.watch.end_request(client, tag, outcome);
            }
        }
        self.open.retain(|_, it| it.connection != client);
    }
}

impl Part for Caller {
    fn run(&mut self, context: &mut Context<'_, '_>) {
        for event in self.link.poll(context) {
            match event {
                Event::Message(client, frames) => {
                    let taken = self.take(&frames, context);
                    context.expect(taken, client, &frames);
                }
                Event::Lost(client, notice) => self.handle_loss(client, notice, context),
                Event::Connected(_) | Event::Retired(..) => {}
            }
        }
        let is_done = |client| self.open.values().all(|it| it.connection != client);
        self.link.close_retired(is_done, context);

        if !context.is_quiet && context.outside.now >= self.next_at {
            self.next_at = context.outside.now + context.outside.dice.wait(self.every);
            self.ask(context);
        }
        self.link.flush(context);
    }

    fn send_final_round(&mut self, context: &mut Context<'_, '_>) {
        if self.services.is_some() {
            self.ask(context);
        }
    }

    fn pending_work(&self) -> Option<String> {
        let open = self.open.values().next()?;
        (!self.link.is_silent()).then(|| format!("no answer for {open:?}"))
    }

    fn crash(&mut self, context: &mut Context<'_, '_>) {
        self.link.crash(context);
    }
}
