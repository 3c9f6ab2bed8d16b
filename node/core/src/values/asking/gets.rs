//! Answers `$zmesh.get`, with which a client reads last values, and limits how many gets are open.
//!
//! A DEALER socket gets one message for each value, as fast as it reads, and then an end marker. A
//! REQ socket can only receive one reply. So it gets one page of values, and asks for the next page
//! with another get. All gets wait while unread replies fill their budget.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::Bytes;
use zmesh_zmtp::frames::{frames, last_frame, message};

use super::reading::{Owners, Reading};
use super::turns::Turns;
use super::{READ_AHEAD_BYTES, Requesters};
use crate::command::{Form, PARTIAL, Reply};
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Time};
use crate::output::{Inner, Output};
use crate::pubsub::{Orders, READ_TICK, Reader};
use crate::values::NO_KEEP_RULE;
use crate::values::timers::GET_TIMEOUT;
use crate::wire::services::Code;
use crate::wire::values::{FetchKind, Page};
use crate::wire::{PartitionId, PartitionSet};

/// The error text for a `$zmesh.get` that has timed out while waiting for last values from other
/// nodes.
const LATE: &str = "some values have not arrived within 5 s, because a node has died or does not \
                    answer: ask again";
const NO_ROOM: &str = "this node has had no room for the values for 5 s, because other clients \
                       read too slowly: ask again";
const MISSING: &str = "some values may be missing, because their nodes are down or cut \
     off: bring them back, run `zmesh accept-loss`, or wait for up to ten minutes";

const NOT_KEPT: &str = "this edge does not keep these values, and cannot ask its hub: \
     subscribe to them at the edge, or see `zmesh doctor`";

/// How many `$zmesh.get` commands can be unfinished at this node.
const MAX_OPEN: usize = 1000;

/// The most unfinished `$zmesh.get` commands of one client. So a client that does not read its
/// answers cannot use up the node's limit, and block the gets of others.
const MAX_OF_CLIENT: usize = 100;

/// A client's request for last values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Get {
    pub(crate) reply: Reply,
    /// The prefix of the topics whose last values are requested.
    pub(crate) prefix: Bytes,
    /// The partitions to read. A new get reads all. A get that continues an earlier page reads
    /// those that the client has not received yet.
    pub(crate) partitions: PartitionSet,
    /// If this get continues earlier pages: whether values may have been missing from them, because
    /// nodes were down or cut off.
    is_partial: bool,
    /// Whether only the topic that equals `prefix` is requested, not all topics that begin with it.
    is_exact: bool,
}

/// A client's request for last values (`$zmesh.get`) that is not fully answered yet.
#[derive(Debug)]
struct OpenGet {
    client: ClientId,
    reply: Reply,
    reading: Reading,
    /// When the get times out. This is postponed whenever values arrive, and while the get waits
    /// for its client to read.
    deadline: Time,
    /// The nodes whose pages have brought nothing new since the last progress. Waiting for another
    /// turn at one of them does not postpone the timeout.
    unproductive: Vec<Instance>,
    /// The number of values that the get has found.
    count: u64,
    /// Whether the get must fail if it finds nothing.
    must_find_value: bool,
    /// The last values that are collected for the single reply to a REQ socket. `page_bytes` is
    /// their total size.
    page: Vec<Bytes>,
    page_bytes: usize,
}

/// The unfinished requests for last values (`$zmesh.get`) of this node's clients.
#[derive(Debug, Default)]
pub(crate) struct Gets {
    open: Vec<OpenGet>,
    /// How many requests for pages of last values this node has sent. The id of the next request is
    /// derived from it.
    fetch_count: u64,
    turns: Turns,
    /// The sum of the `page_bytes` of the open gets.
    collected_bytes: usize,
    /// Whether a get may be waiting for room in the node's budget for replies.
    lacks_room: bool,
    next_tick: Option<Time>,
    owners: Owners,
    /// The node is disconnecting its clients, and refuses new gets.
    pub(crate) is_withdrawn: bool,
    /// The rules that say which topics have `keep`.
    pub(crate) orders: Orders,
    /// At an edge that cannot ask its hub: the prefixes whose gets return only the topic of exactly
    /// that name, and fail if there is none.
    pub(crate) restricted: BTreeSet<Bytes>,
}

impl OpenGet {
    /// Whether the last values are collected into a single reply, as a REQ socket needs, instead of
    /// being sent as one message each.
    fn is_paged(&self) -> bool {
        self.reply.delimiter
    }

    /// Whether the last values that are collected for the reply to a REQ socket have reached the
    /// size limit of a page.
    fn is_full(&self) -> bool {
        self.page_bytes >= READ_AHEAD_BYTES
    }

    /// Passes the last values in a page from a node to the client. Skips the `untrusted`
    /// partitions, whose values are outdated or which that node may no longer own.
    fn deliver_page(
        &mut self,
        context: &mut impl Requesters,
        from: Instance,
        page: &Page,
        untrusted: &PartitionSet,
    ) {
        let mut found = Vec::new();
        let now = context.now();
        let mesh = context.mesh();
        let collect = |message| found.push(message);
        if self
            .reading
            .read_page(mesh, from, page, untrusted, now, collect)
        {
            self.deadline = now + GET_TIMEOUT;
            self.unproductive.clear();
        } else if !self.unproductive.contains(&from) {
            self.unproductive.push(from);
        }

        self.count += found.len() as u64;
        if self.is_paged() {
            self.page_bytes += found.iter().map(Bytes::len).sum::<usize>();
            return self.page.extend(found);
        }

        let mut head = self.reply.envelope();
        head.push(b"$zmesh.value".into());
        for message in found {
            context.push_values(self.client, &head, &message);
        }
    }

    /// Ends the get: writes the end marker to a DEALER socket, or the page to a REQ socket.
    fn finish(self, context: &mut impl Requesters) {
        if self.reading.is_partial && self.page.is_empty() {
            return context.fail(self.client, &self.reply, Code::Timeout, MISSING);
        }
        if self.must_find_value && self.count == 0 {
            return context.fail(self.client, &self.reply, Code::Timeout, NOT_KEPT);
        }
        let count = self.count.to_string();
        if !self.is_paged() {
            let mut head = self.reply.envelope();
            head.extend([b"$zmesh.end", &self.reading.reader.prefix[..]].map(Cow::Borrowed));
            context.push_values(self.client, &head, &last_frame(count.as_bytes()));
            return;
        }

        let mut next = if self.reading.reader.pending.is_empty() {
            Vec::new()
        } else {
            self.reading.reader.pending.to_bytes()
        };
        if self.reading.is_partial {
            next.push(PARTIAL);
        }

        let mut head = self.reply.envelope();
        head.extend([b"$zmesh.values", &next[..]].map(Cow::Borrowed));
        context.push_values(self.client, &head, &page_body(&count, &self.page));
    }
}

/// Encodes the body of a page for a REQ socket: the number of messages, and for each message its
/// number of frames and the frames.
fn page_body(count: &str, messages: &[Bytes]) -> Bytes {
    let mut all: Vec<Vec<u8>> = vec![count.into()];
    for message in messages {
        let frames: Vec<_> = frames(message, 0..message.len()).collect();
        all.push(frames.len().to_string().into());
        all.extend(frames.into_iter().map(|(_, body)| message[body].to_vec()));
    }
    message(&all).into()
}

impl Gets {
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.next_tick
    }

    pub(crate) fn collected_bytes(&self) -> usize {
        self.collected_bytes
    }

    /// Starts fetching the last values that a client has asked for, or refuses with an error.
    pub(crate) fn begin(&mut self, context: &mut impl Requesters, client: ClientId, mut get: Get) {
        if let Some((code, text)) = self.refusal(client, &get) {
            return context.fail(client, &get.reply, code, text);
        }

        let must_find_value = self.restricted.contains(&get.prefix);
        if must_find_value {
            get.partitions = PartitionSet::from_iter([PartitionId::of_topic(&get.prefix)]);
            get.is_exact = true;
        }

        context.begin_get(client, &get.reply);
        self.open.push(OpenGet {
            client,
            reply: get.reply,
            reading: Reading {
                reader: Reader::new(get.prefix.to_vec(), get.partitions),
                is_partial: get.is_partial,
                is_exact: get.is_exact,
            },
            deadline: context.now() + GET_TIMEOUT,
            unproductive: Vec::new(),
            count: 0,
            must_find_value,
            page: Vec::new(),
            page_bytes: 0,
        });
        invariant("open gets are within their limit", || {
            self.open.len() <= MAX_OPEN
        });
        self.next_tick.get_or_insert(context.now() + READ_TICK);
        self.advance(context, self.open.len() - 1);
    }

    fn refusal(&self, client: ClientId, get: &Get) -> Option<(Code, &'static str)> {
        let of_client = self.open.iter().filter(|it| it.client == client);
        if !self.orders.may_keep(&get.prefix) {
            Some((Code::BadRequest, NO_KEEP_RULE))
        } else if get.is_partial && get.partitions.is_empty() {
            Some((Code::Timeout, MISSING))
        } else if self.restricted.contains(&get.prefix) && get.is_later_page() {
            Some((Code::Timeout, NOT_KEPT))
        } else if self.is_withdrawn {
            Some((Code::Busy, "this node is about to stop: ask another one"))
        } else if of_client.count() >= MAX_OF_CLIENT {
            let text = "this client has 100 gets without an end: read their messages first";
            Some((Code::Busy, text))
        } else if self.open.len() >= MAX_OPEN {
            Some((Code::Busy, "this node has 1000 open gets: ask later"))
        } else {
            None
        }
    }

    /// Asks the nodes for the next pages of last values for the get `self.open[at]`, unless too
    /// many bytes already wait for its client, or for all clients.
    fn advance(&mut self, context: &mut impl Requesters, at: usize) {
        let has_room = self.has_room(context, at);
        let open = &mut self.open[at];
        let queue = context.queue_of(open.client);
        if queue.is_some_and(|it| it.bytes() >= READ_AHEAD_BYTES) {
            open.deadline = context.now() + GET_TIMEOUT;
            return;
        }

        self.lacks_room |= !has_room;
        if open.is_full() || !has_room {
            return;
        }

        let mesh = context.mesh();
        let all = mesh.live().iter().copied().chain([mesh.me()]);
        let owner = open.reading.first_owner(mesh);
        let nodes = all.filter(|node| match owner {
            Some(owner) => *node == owner,
            None => true,
        });
        let mut last_id = FetchKind::Get.id(self.fetch_count);
        let has_turn = |node| self.turns.is_free(context, node);
        let reader = &mut open.reading.reader;
        for (node, fetch) in reader.ask_some(nodes, has_turn, &mut last_id, context.now()) {
            self.fetch_count += 1;
            self.turns.begin(node, fetch.id, context.now());
            let output = Output::Inner(Inner::Fetch(node, fetch));
            context.output(output);
        }
    }

    /// Whether the node's budget for replies has room for more values of the get `self.open[at]`.
    /// A get's first values may exceed it by a quarter, so that long gets hold up no short ones.
    fn has_room(&self, context: &impl Requesters, at: usize) -> bool {
        let open = &self.open[at];
        let budget = context.budgets().reply_bytes();
        let extra = if open.count == 0 { budget / 4 } else { 0 };
        let queue = context.queue_of(open.client);
        let unread = queue.map_or(0, |it| it.memory_of_all());
        unread + self.collected_bytes < budget + extra
    }

    /// Lets the oldest gets that wait for their turn at `node` ask it.
    fn give_turns(&mut self, context: &mut impl Requesters, node: Instance) {
        for at in 0..self.open.len() {
            if !self.turns.is_free(context, node) {
                break;
            }
            if self.open[at].reading.reader.wants(node) {
                self.advance(context, at);
            }
        }
    }

    /// Passes a page of last values from node `from` to the get that has asked for it. Its values
    /// in the `stale` partitions are ignored, because newer messages have already arrived here.
    pub(crate) fn handle_page(
        &mut self,
        context: &mut impl Requesters,
        from: Instance,
        page: &Page,
        stale: &PartitionSet,
    ) {
        let was_busy = !self.turns.is_free(context, from);
        self.turns.note_page(from, page, context.now());
        self.take_page(context, from, page, stale);
        if was_busy {
            self.give_turns(context, from);
        }
    }

    fn take_page(
        &mut self,
        context: &mut impl Requesters,
        from: Instance,
        page: &Page,
        stale: &PartitionSet,
    ) {
        let mut open = self.open.iter_mut();
        let Some(at) = open.position(|it| it.reading.reader.has_asked_for(from, page)) else {
            return;
        };
        let open = &mut self.open[at];
        if page.is_warning() {
            open.reading.is_partial = true;
            return;
        }

        let mut untrusted = self.owners.not_owned_by_sender(context.mesh(), from, page);
        untrusted.extend(stale.iter());
        let before = open.page_bytes;
        open.deliver_page(context, from, page, &untrusted);
        self.collected_bytes += open.page_bytes - before;

        let is_full = open.is_full() && !open.reading.reader.is_waiting();
        if is_full || open.reading.reader.pending.is_empty() {
            self.end(context, at).finish(context)
        } else {
            self.advance(context, at)
        }
    }

    fn fail(&mut self, context: &mut impl Requesters, at: usize, text: &str) {
        let open = self.end(context, at);
        context.fail(open.client, &open.reply, Code::Timeout, text);
    }

    fn end(&mut self, context: &mut impl Requesters, at: usize) -> OpenGet {
        let open = self.open.remove(at);
        self.collected_bytes -= open.page_bytes;
        context.end_get(open.client, &open.reply);
        open
    }

    /// Fetches more last values for a client's gets, because the client has read some of the
    /// messages that were queued for it. If gets wait for that room, the oldest go first.
    pub(crate) fn handle_read(&mut self, context: &mut impl Requesters, client: ClientId) {
        let lacked_room = std::mem::take(&mut self.lacks_room);
        for at in 0..self.open.len() {
            if lacked_room || self.open[at].client == client {
                self.advance(context, at);
            }
        }
    }

    /// After a change of the members or the ring, asks the new owners at once for the last values
    /// that open gets still lack.
    pub(crate) fn handle_topology(&mut self, context: &mut impl Requesters) {
        self.owners = Owners::default();
        let mesh = context.mesh();
        let live = mesh.live().iter().copied().chain([mesh.me()]).collect();
        for at in 0..self.open.len() {
            self.open[at].reading.reader.handle_ring(&live);
            self.advance(context, at);
        }
    }

    /// Asks again for the last values of partitions that no node has answered for as their owner.
    /// Ends the gets that have received nothing for too long.
    pub(crate) fn handle_timeout(&mut self, context: &mut impl Requesters) {
        if self.next_tick.is_none_or(|at| at > context.now()) {
            return;
        }

        self.turns.expire(context.now());
        for at in 0..self.open.len() {
            self.advance(context, at);
        }

        for at in (0..self.open.len()).rev() {
            let has_room = self.has_room(context, at);
            let open = &mut self.open[at];
            let reader = &open.reading.reader;
            let waits_for_room = !reader.is_waiting() && !has_room && open.unproductive.is_empty();
            let waits_for_turn = |node| reader.wants(node) && !open.unproductive.contains(&node);
            let is_waiting = |node| waits_for_room || waits_for_turn(node);
            if self.turns.answering(context.now()).any(is_waiting) {
                open.deadline = context.now() + GET_TIMEOUT;
            }

            let is_late = open.deadline <= context.now();
            let cannot_continue = is_late || !has_room;
            if open.is_full() || (cannot_continue && !open.page.is_empty()) {
                // Send the REQ socket the values that are collected so far, even after a timeout.
                // It loses nothing: its next get asks for the remaining partitions, and fails if
                // they still do not arrive.
                self.end(context, at).finish(context);
                continue;
            }

            if is_late {
                self.fail(context, at, if has_room { LATE } else { NO_ROOM });
            }
        }

        let is_open = !self.open.is_empty();
        self.next_tick = is_open.then_some(context.now() + READ_TICK);
    }

    /// Drops the unfinished gets of a client that has disconnected.
    pub(crate) fn forget(&mut self, client: ClientId) {
        for open in self.open.extract_if(.., |open| open.client == client) {
            self.collected_bytes -= open.page_bytes;
        }
    }
}

impl Get {
    /// Creates a request for the last values under `prefix`. Error replies to a DEALER socket will
    /// include the prefix, so that the client can tell which of its gets has failed.
    pub(crate) fn new(
        mut reply: Reply,
        prefix: Bytes,
        partitions: PartitionSet,
        is_partial: bool,
    ) -> Self {
        if !reply.delimiter {
            reply.form = Form::Named(prefix.clone());
        }
        Self {
            reply,
            prefix,
            partitions,
            is_partial,
            is_exact: false,
        }
    }

    fn is_later_page(&self) -> bool {
        !self.is_exact && self.partitions != PartitionSet::all()
    }

    /// Creates a request for the last values of exactly one topic.
    pub(crate) fn of_topic(reply: Reply, topic: Bytes) -> Self {
        let partitions = PartitionSet::from_iter([PartitionId::of_topic(&topic)]);
        Self {
            is_exact: true,
            ..Self::new(reply, topic, partitions, false)
        }
    }
}
