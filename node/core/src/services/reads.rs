//! Passes a follower's `$zmesh.read` to the topic's owner, and the answer back.
//!
//! A read first asks for a short answer. If there are more messages, it waits for its turn to fetch
//! a page. So the memory for pages does not grow with the number of followers that catch up.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_partition::Partition;
use zmesh_zmtp::frames::{FrameLimits, Item, WIDEST, item_at, last_frame};
use zmesh_zmtp::parts::Parts;

use super::context::Context;
use super::gets::{MISSING, READ_AHEAD_BYTES};
use super::reply::{Form, Reply};
use super::timers::{READ_TIMEOUT, READ_WAIT};
use super::verbs::Wrong;
use crate::command::MAX_NAME_BYTES;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::MAX_PREFIX_BYTES;
use crate::output::{Inner, Output};
use crate::pubsub::{Orders, READ_TICK};
use crate::wire::services::Code;
use crate::wire::values::{self, CursorText, Found, Start};

/// How many reads can be open at a node, and for one of its clients.
const MOST_OPEN: usize = 10_000;
const MOST_OF_CLIENT: usize = 1000;

/// How many pages a node fetches from one owner at a time.
const MOST_PAGES: usize = 4;

const FORMAT: &str = "the format is [$zmesh.read, id, topic, cursor], with an id of at most 255 \
                      bytes and a topic of at most 4096";
const BAD_CURSOR: &str = "this cursor is damaged, or belongs to another topic: pass a cursor \
                          unchanged, an empty one for the oldest message, or `now` for the end";
const NO_KEEP: &str = "this topic has no history to read: set `keep` for it in a [[topic]] rule";
const REMOVED: &str = "the rule with `keep` for this topic was removed: add it again within an \
                       hour, and its history is back";
const NOT_LOCAL: &str = "an edge reads only its `local` topics from a cursor: follow this topic \
                         at the hub, or subscribe to it here";
const STOPPING: &str = "this node is about to stop: ask another one";
const LATE: &str = "the topic's owner has not answered within 9 s: ask again with the same cursor";

/// A follower's request for the messages after a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) reply: Reply,
    id: Bytes,
    pub(super) topic: Bytes,
    start: Start,
}

impl Read {
    pub(super) fn parse(message: &Parts<'_>, mut reply: Reply) -> Result<Self, Wrong> {
        let frame = |at, most| {
            let frame = message.get(at).filter(|it| it.len() <= most);
            frame.map(|it| Bytes::copy_from_slice(&it))
        };
        let id = frame(1, MAX_NAME_BYTES);
        reply.form = id.clone().map_or(Form::Plain, Form::Named);
        let text = match (
            id,
            frame(2, MAX_PREFIX_BYTES),
            message.get(3),
            message.count(),
        ) {
            (Some(id), Some(topic), Some(cursor), 4) => match CursorText::of(&topic).parse(&cursor)
            {
                Some(start) => {
                    return Ok(Self {
                        reply,
                        id,
                        topic,
                        start,
                    });
                }
                None => BAD_CURSOR.into(),
            },
            _ => FORMAT.into(),
        };
        Err(Wrong { reply, text })
    }

    /// Answers the read with an error. It does not count as a failed request, because each planned
    /// stop ends the waiting reads in this way.
    fn fail(&self, context: &mut Context, client: ClientId, code: Code, text: &str) {
        let mut head = self.reply.envelope();
        head.extend(["$zmesh.error", code.name(), text].map(|it| it.as_bytes().into()));
        context.write(client, &head, &last_frame(&self.id));
    }
}

#[derive(Debug)]
struct Open {
    client: ClientId,
    read: Read,
    partition: Partition,
    since: Time,
    /// Whether the unread messages need a page, instead of a short answer.
    is_large: bool,
    step: Step,
}

/// What a follower's read waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// For a short answer from this owner.
    Answer(Instance),
    /// For a page from this owner.
    Page(Instance),
    /// For its turn to fetch a page from this owner.
    Turn(Instance),
    /// For this client to read its earlier answers.
    Room(ClientId),
    /// For the next tick, because the asked node has refused the read.
    Tick,
}

/// The unanswered reads of this node's followers.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// The reads by number. A read gets a new number with each step, so that a late answer of a
    /// former owner is ignored.
    open: BTreeMap<u64, Open>,
    by_step: BTreeSet<(Step, u64)>,
    of_client: BTreeMap<ClientId, BTreeSet<u64>>,
    last: u64,
    next_tick: Option<Time>,
    is_withdrawn: bool,
}

impl Reads {
    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.next_tick
    }

    /// Passes a client's read to the topic's owner, or refuses it with an error.
    pub(super) fn begin(
        &mut self,
        context: &mut Context,
        rules: &mut Orders,
        client: ClientId,
        read: Read,
    ) {
        if let Some((code, text)) = self.refusal(context, rules, client, &read.topic) {
            return read.fail(context, client, code, text);
        }
        self.next_tick.get_or_insert(context.now + READ_TICK);
        let open = Open {
            client,
            partition: Partition::of_topic(&read.topic),
            read,
            since: context.now,
            is_large: false,
            step: Step::Tick,
        };
        self.ask(context, open);
    }

    fn refusal(
        &self,
        context: &Context,
        rules: &mut Orders,
        client: ClientId,
        topic: &[u8],
    ) -> Option<(Code, &'static str)> {
        let edge = context.forwarding.as_ref();
        if edge.is_some_and(|it| !it.is_local(topic)) {
            Some((Code::BadRequest, NOT_LOCAL))
        } else if rules.rule_of(topic).is_none_or(|it| it.keep == 0) {
            Some((Code::BadRequest, NO_KEEP))
        } else if rules.rule_of(topic).is_some_and(|it| it.is_removed) {
            Some((Code::Busy, REMOVED))
        } else if self.is_withdrawn {
            Some((Code::Busy, STOPPING))
        } else if self.of_client.get(&client).map(BTreeSet::len) >= Some(MOST_OF_CLIENT) {
            let text = "this client has 1000 open reads: ask later, or use another connection";
            Some((Code::Busy, text))
        } else if self.open.len() >= MOST_OPEN {
            Some((
                Code::Busy,
                "this node has 10,000 open reads: ask another one",
            ))
        } else {
            None
        }
    }

    /// Sends a read to the present owner of its topic, or lets it wait for room.
    fn ask(&mut self, context: &mut Context, open: Open) {
        let owner = context.mesh.live_owner_of(open.partition);
        let step = if !has_room(context, open.client) {
            Step::Room(open.client)
        } else if !open.is_large {
            Step::Answer(owner)
        } else if self.at(Step::Page(owner)).count() < MOST_PAGES {
            Step::Page(owner)
        } else {
            Step::Turn(owner)
        };
        if let Step::Answer(_) | Step::Page(_) = step {
            let wait = (open.since + READ_WAIT).saturating_sub(context.now);
            let read = values::Read {
                id: self.last + 1,
                topic: open.read.topic.to_vec(),
                start: open.read.start,
                // A read that has room for a page never waits, because others need its turn.
                wait_ms: if open.is_large {
                    0
                } else {
                    wait.as_millis() as u32
                },
                has_room: open.is_large,
            };
            context
                .outputs
                .push_back(Output::Inner(Inner::Read(owner, Box::new(read))));
        }
        self.insert(Open { step, ..open });
    }

    fn insert(&mut self, open: Open) {
        self.last += 1;
        self.by_step.insert((open.step, self.last));
        self.of_client
            .entry(open.client)
            .or_default()
            .insert(self.last);
        self.open.insert(self.last, open);
        invariant("each open read is at one step", || {
            self.open.len() == self.by_step.len()
        });
    }

    fn remove(&mut self, number: u64) -> Option<Open> {
        let open = self.open.remove(&number)?;
        self.by_step.remove(&(open.step, number));
        self.of_client
            .entry(open.client)
            .and_modify(|it| _ = it.remove(&number));
        Some(open)
    }

    fn remove_where(&mut self, selects: impl Fn(&Open) -> bool) -> Vec<Open> {
        let numbers = Vec::from_iter(self.open.iter().filter(|it| selects(it.1)).map(|it| *it.0));
        numbers
            .into_iter()
            .filter_map(|it| self.remove(it))
            .collect()
    }

    /// The numbers of the reads that are at `step`, oldest first.
    fn at(&self, step: Step) -> impl Iterator<Item = u64> {
        self.by_step
            .range((step, 0)..=(step, u64::MAX))
            .map(|it| it.1)
    }

    fn pop(&mut self, step: Step) -> Option<Open> {
        let number = self.at(step).next()?;
        self.remove(number)
    }

    /// Handles an owner's answer to the read with this number.
    pub(super) fn handle_found(&mut self, context: &mut Context, number: u64, found: Found) {
        let Some(mut open) = self.remove(number) else {
            return;
        };
        let step = open.step;
        open.is_large = found == Found::Large;
        match found {
            Found::Page(page) if is_message(&page) => {
                let mut head = open.read.reply.envelope();
                head.extend([b"$zmesh.messages", &open.read.id[..]].map(Into::into));
                context.push(open.client, &head, &page);
            }
            Found::Missing => open.read.fail(context, open.client, Code::Timeout, MISSING),
            Found::Large => self.ask(context, open),
            Found::Elsewhere | Found::Page(_) => self.insert(Open {
                step: Step::Tick,
                ..open
            }),
        }
        while let Step::Page(owner) = step
            && self.at(step).count() < MOST_PAGES
            && let Some(next) = self.pop(Step::Turn(owner))
        {
            self.ask(context, next);
        }
    }

    /// Continues a client's reads, because it has read some of its earlier answers.
    pub(super) fn handle_room(&mut self, context: &mut Context, client: ClientId) {
        while !self.open.is_empty()
            && has_room(context, client)
            && let Some(open) = self.pop(Step::Room(client))
        {
            self.ask(context, open);
        }
    }

    /// Repeats the reads that have no request under way to the present owner of their topic.
    /// Requests to `interrupted` count as lost, because a new session with that peer has begun.
    pub(super) fn reroute(&mut self, context: &mut Context, interrupted: Option<Instance>) {
        let is_stuck = |it: &Open| match it.step {
            Step::Answer(node) | Step::Page(node) => {
                Some(node) == interrupted || node != context.mesh.live_owner_of(it.partition)
            }
            Step::Turn(_) | Step::Room(_) | Step::Tick => true,
        };
        for open in self.remove_where(is_stuck) {
            self.ask(context, open);
        }
    }

    pub(super) fn handle_timeout(&mut self, context: &mut Context) {
        let now = context.now;
        if self.next_tick.is_none_or(|at| at > now) {
            return;
        }
        for open in self.remove_where(|it| it.since + READ_TIMEOUT <= now) {
            let text = match open.step {
                Step::Room(_) => "earlier answers were not read for 9 s: read them, and ask again",
                _ => LATE,
            };
            open.read.fail(context, open.client, Code::Timeout, text);
        }
        self.reroute(context, None);
        self.next_tick = (!self.open.is_empty()).then_some(now + READ_TICK);
    }

    /// Ends all reads and refuses new ones, because the node is about to disconnect its clients.
    pub(super) fn handle_withdrawal(&mut self, context: &mut Context) {
        self.is_withdrawn = true;
        for open in self.remove_where(|_| true) {
            open.read.fail(context, open.client, Code::Busy, STOPPING);
        }
    }

    /// Drops the reads of a client that has disconnected.
    pub(super) fn forget(&mut self, client: ClientId) {
        for number in self.of_client.remove(&client).unwrap_or_default() {
            self.remove(number);
        }
    }
}

fn has_room(context: &Context, client: ClientId) -> bool {
    let client = context.clients.get(&client);
    client.is_some_and(|it| it.out.bytes() < READ_AHEAD_BYTES)
}

/// Whether a peer's bytes are exactly one ZMTP message, so that they can be passed to a client.
fn is_message(page: &[u8]) -> bool {
    // A page adds cursors to a message that can itself have the widest size.
    let limits = FrameLimits {
        message_bytes: 2 * WIDEST.message_bytes,
        frames: 2 * WIDEST.frames,
    };
    matches!(item_at(page, 0, limits), Ok(Item::Message(span)) if span.end as usize == page.len())
}
