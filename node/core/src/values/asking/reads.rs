//! Passes a follower's `$zmesh.read` to the topic's owner, and the answer back.
//!
//! A read first asks for a short answer. If there are more messages, it waits for its turn to fetch
//! a page. Reads from the same cursor share that page, and all unread pages have one budget. So the
//! memory for pages does not grow with the number of followers.

use std::borrow::Cow;
use std::hash::BuildHasher;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zmesh_partition::Partition;
use zmesh_zmtp::frames::{FrameLimits, Item, WIDEST, frames, item_at, last_frame};
use zmesh_zmtp::parts::Parts;

use super::open_reads::{Open, OpenReads, Step};
use super::pages::Pages;
use super::{READ_AHEAD_BYTES, Requesters};
use crate::command::{Form, MAX_NAME_BYTES, Refusal, Reply};
use crate::mesh::{ClientId, Instance, Time};
use crate::names::MAX_PREFIX_BYTES;
use crate::output::{Inner, Output};
use crate::pubsub::{Orders, READ_TICK};
use crate::settings::{ClientRule, Right};
use crate::values::timers::{READ_TIMEOUT, READ_WAIT};
use crate::wire::services::Code;
use crate::wire::values::{self, CursorText, Found, Start};

/// How many reads can be open at a node, and for one of its clients.
const MAX_OPEN: usize = 10_000;
const MAX_OF_CLIENT: usize = 1000;

/// How many pages a node fetches from one owner at a time.
const MAX_PAGES: usize = 4;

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
const MISSING: &str = "messages may be missing, because their nodes are down or cut off: bring \
                       them back, or run `zmesh accept-loss`";
const NO_SHARE: &str = "the clients with this key have their share of this node's open reads: ask \
                        later, or ask another node";
const LATE: &str = "the topic's owner has not answered within 9 s: ask again with the same cursor";

/// A follower's request for the messages after a cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) reply: Reply,
    id: Bytes,
    pub(crate) topic: Bytes,
    start: Start,
}

impl Read {
    #[expect(
        clippy::result_large_err,
        reason = "a parsed read is larger than its error"
    )]
    /// Parses a client's read, whose frames after the command are an id, a topic and a cursor. A
    /// refusal carries the id if that is valid.
    pub(crate) fn parse(message: &Parts<'_>, mut reply: Reply) -> Result<Self, Refusal> {
        let frame = |at, most| {
            let frame = message.get(at).filter(|it| it.len() <= most);
            frame.map(|it| Bytes::copy_from_slice(&it))
        };
        let id = frame(1, MAX_NAME_BYTES);
        reply.form = id.clone().map_or(Form::Plain, Form::Named);

        let topic = frame(2, MAX_PREFIX_BYTES);
        let (Some(id), Some(topic), Some(cursor), 4) = (id, topic, message.get(3), message.count())
        else {
            let text = FORMAT.into();
            return Err(Refusal { reply, text });
        };
        let Some(start) = CursorText::of(&topic).parse(&cursor) else {
            let text = BAD_CURSOR.into();
            return Err(Refusal { reply, text });
        };

        Ok(Self {
            reply,
            id,
            topic,
            start,
        })
    }

    /// A hash of the topic and the cursor.
    pub(super) fn place(&self) -> u64 {
        let cursor = match self.start {
            Start::At(cursor) => Some((cursor.epoch.0, cursor.seen.0)),
            Start::Oldest | Start::End => None,
        };
        FixedState::default().hash_one((&self.topic, cursor))
    }

    fn has_place_of(&self, other: &Self) -> bool {
        self.topic == other.topic && self.start == other.start
    }

    fn answer(&self, context: &mut impl Requesters, client: ClientId, page: &Bytes) {
        let mut head = self.reply.envelope();
        head.extend([b"$zmesh.messages", &self.id[..]].map(Cow::Borrowed));
        context.push_page(client, &head, page);
    }

    /// Answers the read with an error. It does not count as a failed request, because each planned
    /// stop ends the waiting reads in this way.
    fn fail(&self, context: &mut impl Requesters, client: ClientId, code: Code, text: &str) {
        let mut head = self.reply.envelope();
        head.extend(["$zmesh.error", code.name(), text].map(|it| Cow::from(it.as_bytes())));
        context.answer(client, &head, &last_frame(&self.id));
    }
}

/// The unanswered reads of this node's followers.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    open: OpenReads,
    pages: Pages,
    next_tick: Option<Time>,
    is_withdrawn: bool,
    /// How many reads were answered with a gap.
    gaps: u64,
}

impl Reads {
    pub(crate) fn gaps(&self) -> u64 {
        self.gaps
    }

    /// The client and the topic of each open read.
    pub(crate) fn followed(&self) -> impl Iterator<Item = (ClientId, &Bytes)> {
        self.open.all().map(|it| (it.client, &it.read.topic))
    }

    pub(crate) fn topics_of(&self, client: ClientId) -> impl Iterator<Item = &Bytes> {
        self.open.all_of(client).map(|it| &it.read.topic)
    }

    fn answer(&mut self, context: &mut impl Requesters, open: &Open, page: &Bytes) {
        let status = frames(page, 0..page.len()).next();
        if status.is_some_and(|(_, range)| page[range] == *b"gap") {
            self.gaps += 1;
        }
        open.read.answer(context, open.client, page);
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.next_tick
    }

    pub(crate) fn page_bytes(&self) -> usize {
        self.pages.bytes()
    }

    /// Passes a client's read to the topic's owner, or refuses it with an error.
    pub(crate) fn begin(
        &mut self,
        context: &mut impl Requesters,
        rules: &mut Orders,
        client: ClientId,
        read: Read,
    ) {
        // A follower asks again when it has read its page, so the reads of others may fit now.
        self.give_turns(context);
        if let Some((code, text)) = self.refusal(context, rules, client, &read.topic) {
            return read.fail(context, client, code, text);
        }

        self.next_tick.get_or_insert(context.now() + READ_TICK);
        let open = Open {
            client,
            rule: context.rule_of(client).cloned(),
            partition: Partition::of_topic(&read.topic),
            read,
            since: context.now(),
            is_large: false,
            step: Step::Tick,
        };
        self.request_from_owner(context, open);
    }

    fn refusal(
        &self,
        context: &impl Requesters,
        rules: &mut Orders,
        client: ClientId,
        topic: &[u8],
    ) -> Option<(Code, &'static str)> {
        if context.is_for_hub(topic) {
            Some((Code::BadRequest, NOT_LOCAL))
        } else if rules.rule_of(topic).is_none_or(|it| it.keep == 0) {
            Some((Code::BadRequest, NO_KEEP))
        } else if rules.rule_of(topic).is_some_and(|it| it.is_removed) {
            Some((Code::Busy, REMOVED))
        } else if self.is_withdrawn {
            Some((Code::Busy, STOPPING))
        } else if self.open.count_of(client) >= MAX_OF_CLIENT {
            let text = "this client has 1000 open reads: ask later, or use another connection";
            Some((Code::Busy, text))
        } else if self.open.len() >= MAX_OPEN {
            Some((
                Code::Busy,
                "this node has 10,000 open reads: ask another one",
            ))
        } else if context
            .rule_of(client)
            .is_some_and(|it| !self.has_share(it))
        {
            Some((Code::Busy, NO_SHARE))
        } else {
            None
        }
    }

    /// Whether the clients of a rule may open another read. They may use only as many of the
    /// node's reads as remain free, so that there is always room for the clients of other rules.
    fn has_share(&self, rule: &ClientRule) -> bool {
        self.open.count_with(rule) < MAX_OPEN - self.open.len()
    }

    /// Sends a read to the present owner of its topic, or lets it wait for room.
    fn request_from_owner(&mut self, context: &mut impl Requesters, open: Open) {
        let owner = context.mesh().live_owner_of(open.partition);
        let step = if !has_room(context, open.client) {
            Step::Room(open.client)
        } else if !open.is_large {
            Step::Answer(owner)
        } else if self.open.is_fetching(open.read.place()) {
            Step::Shared(open.read.place())
        } else if self.may_fetch(context, owner) {
            Step::Page(owner)
        } else {
            Step::Turn(owner)
        };
        if let Step::Answer(_) | Step::Page(_) = step {
            let wait = (open.since + READ_WAIT).saturating_sub(context.now());
            let read = values::Read {
                id: self.open.next_number(),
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
            context.output(Output::Inner(Inner::Read(owner, Box::new(read))));
        }

        self.open.insert(Open { step, ..open });
    }

    /// Handles an owner's answer to the read with this number.
    pub(crate) fn handle_found(
        &mut self,
        context: &mut impl Requesters,
        number: u64,
        found: Found,
    ) {
        let Some(mut open) = self.open.remove(number) else {
            return;
        };

        let step = open.step;
        let is_large = found == Found::Large;
        open.is_large = is_large;
        match found {
            Found::Page(page) if is_message(&page) => match step {
                Step::Page(_) => self.answer_all(context, open, &page),
                _ => self.answer(context, &open, &page),
            },
            Found::Missing => open.read.fail(context, open.client, Code::Timeout, MISSING),
            Found::Large => self.request_from_owner(context, open),
            Found::Elsewhere | Found::Page(_) => self.open.insert(Open {
                step: Step::Tick,
                ..open
            }),
        }

        if is_large || matches!(step, Step::Page(_)) {
            self.give_turns(context);
        }
    }

    /// Answers a read, and the other reads that wait for the same page.
    fn answer_all(&mut self, context: &mut impl Requesters, first: Open, page: &Bytes) {
        let mut all = vec![first];
        let step = Step::Shared(all[0].read.place());
        let waiting = Vec::from_iter(std::iter::from_fn(|| self.open.pop(step)));
        let (same, others): (Vec<_>, Vec<_>) =
            (waiting.into_iter()).partition(|it| it.read.has_place_of(&all[0].read));
        all.extend(same);

        let readers = all.iter().map(|it| it.client);
        let pages = self.pages.share(page, readers, context.now());
        let mut full = Vec::new();
        for (index, (open, page)) in all.into_iter().zip(pages).enumerate() {
            if index == 0 || has_room(context, open.client) {
                self.answer(context, &open, &page)
            } else {
                full.push(open)
            }
        }
        for open in full.into_iter().chain(others) {
            self.request_from_owner(context, open);
        }
    }

    /// Fetches pages for the reads that wait for their turn, as far as there is room.
    fn give_turns(&mut self, context: &mut impl Requesters) {
        let owners = self.open.owners_with_turns();
        let budget = context.budgets().page_bytes();
        if !owners.is_empty() && !self.pages.has_room(budget) {
            self.pages.release();
        }
        for owner in owners {
            while self.may_fetch(context, owner)
                && let Some(next) = self.open.pop(Step::Turn(owner))
            {
                self.request_from_owner(context, next);
            }
        }
    }

    fn may_fetch(&self, context: &impl Requesters, owner: Instance) -> bool {
        self.open.at(Step::Page(owner)).count() < MAX_PAGES
            && self.pages.has_room(context.budgets().page_bytes())
    }

    /// Disconnects followers that do not read their pages, if other reads wait for that memory.
    fn make_room(&mut self, context: &mut impl Requesters) {
        let budget = context.budgets().page_bytes();
        self.pages.release();
        if !self.pages.has_room(budget) && !self.open.owners_with_turns().is_empty() {
            for client in self.pages.evict_stalled(budget, context.now()) {
                context.output(Output::CloseClient(client));
            }
        }
    }

    /// Continues a client's reads, because it has read some of its earlier answers.
    pub(crate) fn handle_room(&mut self, context: &mut impl Requesters, client: ClientId) {
        while self.open.len() > 0
            && has_room(context, client)
            && let Some(open) = self.open.pop(Step::Room(client))
        {
            self.request_from_owner(context, open);
        }
    }

    /// Repeats the reads that have no request under way to the present owner of their topic.
    /// Requests to `interrupted` count as lost, because a new session with that peer has begun.
    pub(crate) fn reroute(&mut self, context: &mut impl Requesters, interrupted: Option<Instance>) {
        let is_stuck = |open: &Open| match open.step {
            Step::Answer(node) | Step::Page(node) => {
                Some(node) == interrupted || node != context.mesh().live_owner_of(open.partition)
            }
            Step::Turn(_) | Step::Shared(_) | Step::Room(_) | Step::Tick => true,
        };
        for open in self.open.remove_where(is_stuck) {
            self.request_from_owner(context, open);
        }
    }

    /// On each tick, fails the reads that have timed out, and retries those that wait for room or
    /// have lost their owner.
    pub(crate) fn handle_timeout(&mut self, context: &mut impl Requesters) {
        let now = context.now();
        if self.next_tick.is_none_or(|at| at > now) {
            return;
        }

        for open in self.open.remove_where(|it| it.since + READ_TIMEOUT <= now) {
            let text = match open.step {
                Step::Room(_) => "earlier answers were not read for 9 s: read them, and ask again",
                Step::Turn(_) | Step::Shared(_) => {
                    "this node has had no room for the page for 9 s: ask again with the same cursor"
                }
                _ => LATE,
            };
            open.read.fail(context, open.client, Code::Timeout, text);
        }

        self.make_room(context);
        self.reroute(context, None);
        let is_busy = self.open.len() > 0 || self.pages.bytes() > 0;
        self.next_tick = is_busy.then_some(now + READ_TICK);
    }

    /// Ends all reads and refuses new ones, because the node is about to disconnect its clients.
    pub(crate) fn handle_withdrawal(&mut self, context: &mut impl Requesters) {
        self.is_withdrawn = true;
        for open in self.open.remove_where(|_| true) {
            open.read.fail(context, open.client, Code::Busy, STOPPING);
        }
    }

    /// Removes and returns the open reads of a client that its new `rule` forbids.
    pub(crate) fn take_forbidden(&mut self, client: ClientId, rule: &ClientRule) -> Vec<Read> {
        if self.open.count_of(client) == 0 {
            return Vec::new();
        }
        let is_forbidden =
            |it: &Open| it.client == client && !rule.allows(Right::Subscribe, &it.read.topic);
        let forbidden = self.open.remove_where(is_forbidden);
        forbidden.into_iter().map(|it| it.read).collect()
    }

    /// Drops the reads of a client that has disconnected.
    pub(crate) fn forget(&mut self, client: ClientId) {
        self.open.forget(client);
    }
}

fn has_room(context: &impl Requesters, client: ClientId) -> bool {
    let queue = context.queue_of(client);
    queue.is_some_and(|it| it.bytes() < READ_AHEAD_BYTES)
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
