//! Treats a node behind a slow link like a slow subscriber.
//!
//! If a node stops reading from a PUB socket, the socket drops messages, and all subscribers miss
//! them. So a slow link does not pause a PUB socket that also has faster receivers. The messages
//! for that link form a backlog, with the limits and drop policies of the peer's subscriber queues.
//! All other publishers get back-pressure as usual.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use foldhash::fast::FixedState;

use super::Remote;
use crate::invariants::invariant;
use crate::mesh::{ClientId, Instance, Standing, Time};
use crate::output::Output;
use crate::peers::Slot;
use crate::pubsub::DropReason;
use crate::pubsub::context::{Context, EXEMPT_SHARE, SELF};
use crate::pubsub::interest::prefixes::SetId;
use crate::pubsub::publish::budgets::RECORD_BYTES;
use crate::pubsub::publish::flight::Tally;
use crate::pubsub::publish::in_flight::InFlight;
use crate::pubsub::publish::owner::for_each_message;
use crate::pubsub::system::subject;
use crate::pubsub::timers::{PUBLISHER_SHARED_FOR, SLOW_LINK_CERTAIN_AFTER, TICK};
use crate::settings::QueuePolicy;
use crate::wire::pubsub::{Pace, Policy};
use crate::wire::{Header, StreamId};

/// Together, the messages that wait for slow links may take `queue-budget` divided by this number.
/// That memory is in addition to what the subscribers' queues take of that budget.
const BACKLOGS: usize = 4;

/// When a slow link's backlog is full under the policy `drop-oldest`, old messages are dropped
/// until the free room is its byte limit divided by this number.
const FREED: usize = 8;

/// A link is congested if its unacked bytes reach a publisher's budget divided by this number.
const CONGESTED_DIVISOR: usize = 2;

/// A slow link stays slow while its unacked bytes reach a publisher's budget divided by this
/// number.
const STILL_SLOW_DIVISOR: usize = 8;

/// Identifies a publisher in the mesh: its node, and its client id at that node.
type Publisher = (Instance, u32);

/// Whether a link is too slow for the messages that it has to carry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Speed {
    #[default]
    Fast,
    /// At the last tick, the unacked bytes for the peer were at least half of a publisher's budget.
    /// If that still holds at the next tick, the link counts as slow.
    Congested,
    /// The link has counted as slow since this time: unacked messages piled up, although neither
    /// node's data thread was busy.
    Slow(Time),
    /// The link has stayed slow while the peer kept acking, which rules out a peer that hangs. Only
    /// in this state may messages for the peer be dropped.
    Certain,
}

/// How messages for a peer behind a slow link are treated.
pub(crate) enum Verdict {
    /// The messages count towards their publisher's budget, as usual.
    Wait,
    /// The messages join the link's backlog, where this policy may drop them.
    Queue(Rc<Policy>),
    Dropped,
}

/// How busy the data thread is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ThreadLoad {
    /// The driver does not measure this.
    #[default]
    Unmeasured,
    Light,
    /// The thread is hardly ever idle.
    Busy,
}

/// The state for deciding which messages may be dropped for peers behind slow links.
///
/// Invariant: `dropped` is empty between two inputs of the core.
#[derive(Debug, Default)]
pub(crate) struct SlowLinks {
    load: ThreadLoad,
    /// The ids of this node's clients whose sockets, such as PUB, drop messages while this node
    /// does not read from them.
    lossy: Rc<BTreeSet<u32>>,
    /// The number of slow links at the last tick.
    links: usize,
    quotas: usize,
    /// When each publisher last had a receiver that is not behind a slow link.
    shared_at: HashMap<Publisher, Time, FixedState>,
    /// The batches that slow links have dropped during the core's current input. Their records have
    /// yet to stop waiting for the peer's ack.
    dropped: Vec<Tally>,
}

impl SlowLinks {
    #[inline]
    pub(crate) fn is_any(&self) -> bool {
        self.links > 0
    }

    pub(crate) fn set_busy(&mut self, is_busy: bool) {
        self.load = if is_busy {
            ThreadLoad::Busy
        } else {
            ThreadLoad::Light
        };
    }

    pub(crate) fn is_lossy(&self, client: ClientId) -> bool {
        self.lossy.contains(&client.0)
    }

    pub(crate) fn set_lossy(&mut self, client: ClientId, is_lossy: bool) {
        if is_lossy {
            Rc::make_mut(&mut self.lossy).insert(client.0);
        } else if self.lossy.contains(&client.0) {
            Rc::make_mut(&mut self.lossy).remove(&client.0);
        }
    }

    /// Notes that a publisher also has receivers that are not behind a slow link. If it is a PUB
    /// socket, slow links then must not pause it for a while, because those receivers would lose
    /// messages.
    pub(crate) fn note_shared(&mut self, publisher: Publisher, now: Time) {
        if self.is_any() {
            self.shared_at.insert(publisher, now);
        }
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.load == ThreadLoad::Busy
    }

    /// Takes the bookkeeping of a batch that a slow link has just dropped. The caller must stop
    /// waiting for that batch's ack.
    pub(crate) fn take_dropped(&mut self) -> Option<Tally> {
        self.dropped.pop()
    }

    /// Builds the report of this node's load for a peer. `with_lossy` adds this node's publishers
    /// whose sockets, such as PUB, drop messages under back-pressure. Only a peer with a slow link
    /// needs that list.
    fn load_report(&self, with_lossy: bool) -> Option<Pace> {
        if self.load == ThreadLoad::Unmeasured {
            return None;
        }

        Some(Pace {
            is_busy: self.is_busy(),
            has_slow_link: self.is_any(),
            lossy: if with_lossy {
                Rc::clone(&self.lossy)
            } else {
                Rc::default()
            },
        })
    }
}

/// Updates which links count as slow, and frees the budgets of publishers that wait for them.
/// Reports this node's load to the peers if it has changed.
pub(crate) fn handle_tick(context: &mut Context, in_flight: &mut InFlight) {
    invariant("dropped batches are released within their input", || {
        context.slow_links.dropped.is_empty()
    });

    let slots = context.peers.slots();
    let now = context.now;
    for slot in &slots {
        let speed = speed_of(context, *slot);
        let peer = context.peers.get_mut(*slot);
        peer.traffic.outgoing.handle_tick();
        let before = std::mem::replace(&mut peer.traffic.speed, speed);
        if speed != before && matches!(speed, Speed::Slow(_) | Speed::Certain) {
            // The link has turned out to be slow. Exempt its unacked messages from their
            // publishers' budgets, which they may have used up, so that the publishers can
            // continue.
            context.exempt(*slot);
        }
    }

    let own = &mut context.slow_links;
    let peers = &context.peers;
    own.links = peers.iter().filter(|peer| peer.traffic.is_slow()).count();
    own.quotas = peers
        .iter()
        .map(|peer| peer.traffic.outgoing.quotas())
        .sum();
    own.shared_at
        .retain(|_, at| now < *at + PUBLISHER_SHARED_FOR);

    // Exempt the messages of PUB sockets from their publishers' budgets if their topic's owner has
    // a slow link. The sockets would be paused otherwise, because that owner reports a message as
    // done only when the slow link has carried or dropped it.
    let has_slow_link = |it: &&Remote| it.traffic.reports.has_slow_link();
    let owners: BTreeSet<Instance> = peers
        .members()
        .filter(has_slow_link)
        .map(|it| it.instance())
        .chain(own.is_any().then_some(context.me))
        .collect();
    if !owners.is_empty() {
        let lossy = Rc::clone(&own.lossy);
        let applies_to =
            |owner, client: ClientId| owners.contains(&owner) && lossy.contains(&client.0);
        in_flight.exempt(context, now.saturating_sub(TICK / 2), applies_to);
    }

    for peer in context.peers.iter_mut() {
        let instance = peer.instance();
        let reports = &mut peer.traffic.reports;
        if let Some(pace) = context.slow_links.load_report(reports.has_slow_link())
            && reports.schedule(pace)
            && peer.is_member()
        {
            context.outputs.push_back(Output::Link(instance));
        }
    }
}

/// The next state of the link to a peer. A link can be slow only while the peer is alive and not
/// busy, and unacked messages pile up.
fn speed_of(context: &Context, slot: Slot) -> Speed {
    let Some(peer) = context.peers.get(slot) else {
        return Speed::Fast;
    };

    let is_alive = peer.state().is_up() && peer.state().standing() == Standing::Alive;
    let is_idle = peer.traffic.reports.remote().is_some_and(|it| !it.is_busy);
    if !is_alive || !is_idle || context.mesh.is_cut_off_from(peer.instance()) {
        return Speed::Fast;
    }

    let has_unacked = |bytes: usize| {
        let mut sum = 0;
        peer.tallies().any(|tally| {
            sum += tally.bytes + tally.flights.len() * RECORD_BYTES;
            sum >= bytes
        })
    };

    let budget = context.limits.connection_budget;
    match peer.traffic.speed {
        Speed::Slow(since)
            if has_unacked(budget / STILL_SLOW_DIVISOR)
                && peer.status().taken_at
                    >= context.mesh.awake_time(since) + SLOW_LINK_CERTAIN_AFTER =>
        {
            Speed::Certain
        }
        Speed::Slow(_) | Speed::Certain if has_unacked(budget / STILL_SLOW_DIVISOR) => {
            peer.traffic.speed
        }
        _ if context.slow_links.load != ThreadLoad::Light
            || !has_unacked(budget / CONGESTED_DIVISOR) =>
        {
            Speed::Fast
        }
        Speed::Fast => Speed::Congested,
        _ => Speed::Slow(context.now),
    }
}

/// A hash of the subscriber queue policies that the peers behind slow links have for `topic`. Only
/// messages with equal hashes may share a record, because a policy drops a record as a whole.
pub(crate) fn policies_of(context: &Context, topic: &[u8]) -> u64 {
    context
        .peers
        .iter()
        .filter(|peer| peer.traffic.is_slow())
        .filter_map(|peer| peer.traffic.reports.policy_of(topic))
        .fold(0, |all, (number, _)| {
            crate::mesh::mix(all ^ number as u64) | 1 << 63
        })
}

/// Whether slow links may drop a record rather than pause its publisher. That is so for a socket
/// such as PUB that has lately also had receivers that are not behind a slow link. `sets` are the
/// sets of nodes that want the record's messages.
pub(crate) fn must_not_wait(
    context: &mut Context,
    origin: Instance,
    header: &Header,
    mut sets: impl Iterator<Item = SetId>,
) -> bool {
    let publisher = (origin, header.connection());
    let peers = &context.peers;
    let lossy = if origin == context.me {
        Some(&context.slow_links.lossy)
    } else {
        let peer = peers.by_instance(origin);
        peer.and_then(|it| it.traffic.reports.remote())
            .map(|it| &it.lossy)
    };
    let is_lossy = lossy.is_some_and(|clients| clients.contains(&header.connection()));
    if !is_lossy {
        return false;
    }

    let is_fast = |slot: &Slot| {
        *slot == SELF
            || peers
                .get(*slot)
                .is_some_and(|it| it.is_member() && !it.traffic.is_slow())
    };
    if sets.any(|set| context.nodes.ids(set).iter().any(is_fast)) {
        context.slow_links.note_shared(publisher, context.now);
    }
    context.slow_links.shared_at.contains_key(&publisher)
}

/// Decides whether messages from a socket such as PUB join the backlog of a peer's slow link, are
/// dropped, or count towards their publisher's budget as usual. Follows the peer's policy for
/// subscriber queues, which may drop older messages to make room.
pub(crate) fn choose_verdict(
    context: &mut Context,
    slot: Slot,
    header: &Header,
    chunk: &Bytes,
    ranges: &[Range<usize>],
) -> Verdict {
    let limit = limit_of(context, slot, header);
    let peer = context.peers.get_mut(slot);
    if !peer.traffic.is_slow() {
        return Verdict::Wait;
    }
    let policy = common_policy(peer, chunk, ranges);
    let Some(policy) = policy.filter(|it| it.when_full != QueuePolicy::Block) else {
        return Verdict::Wait;
    };

    let limit = limit.min(usize::try_from(policy.bytes).unwrap_or(usize::MAX));
    let instance = peer.instance();
    let prefixes = peer.traffic.interest.prefixes();
    let queue = peer.traffic.outgoing.queue_of(header.stream);
    if queue.bytes_of(&policy) < limit.max(1) {
        return Verdict::Queue(policy);
    }
    if peer.traffic.speed != Speed::Certain {
        return Verdict::Wait;
    }

    context.outputs.push_back(Output::SlowLink(instance));
    if policy.when_full != QueuePolicy::DropOldest {
        let messages = ranges.iter().map(|it| &chunk[it.clone()]);
        queue.refuse(&policy, prefixes, header.stream, messages.clone());
        let count = header.messages.into();
        let bytes = header.length as usize;
        context.stats.drop(DropReason::SlowLink, count, bytes);
        for message in messages {
            context.note_drop(message, DropReason::SlowLink);
        }
        return Verdict::Dropped;
    }

    queue.close_batch(chunk);
    for (body, tally) in queue.drop_oldest(&policy, prefixes, limit - limit / FREED) {
        context.count_lost(&body, &tally, DropReason::SlowLink);
        context.slow_links.dropped.push(tally);
    }
    Verdict::Queue(policy)
}

/// This node's cap on the bytes that wait for a slow link under one of the peer's policies for
/// subscriber queues. It applies even if the policy allows more.
fn limit_of(context: &Context, slot: Slot, header: &Header) -> usize {
    let limits = &context.limits;
    let mut all = match header.stream {
        StreamId::DIRECT => limits.queue_budget / BACKLOGS,
        // On topics with one order, limit the backlog to one member's share of the memory that an
        // origin may exempt from publishers' budgets. The origin keeps each message while it waits
        // here, and also needs room for those that wait at other owners.
        _ => limits.node_budget / EXEMPT_SHARE / (2 + context.peers.members().count()),
    };
    if let Some(peer) = context.peers.get(slot)
        && (header.stream != StreamId::DIRECT || peer.traffic.interest.has_named_clients())
    {
        // Limit the backlog to about the bytes that the link has carried lately. With one order or
        // named clients, messages that ask for an ack cannot overtake the backlog, and must not
        // time out behind it.
        all = all.min(peer.traffic.outgoing.recent().max(limits.connection_budget));
    }

    all / context.slow_links.quotas.max(1)
}

/// The peer's subscriber queue policy for the messages at `ranges`, if their topics all have the
/// same one.
fn common_policy(peer: &Remote, chunk: &Bytes, ranges: &[Range<usize>]) -> Option<Rc<Policy>> {
    let mut first = None;
    let mut is_common = true;
    for range in ranges {
        let read = for_each_message(chunk, range.clone(), zmesh_zmtp::frames::WIDEST, |span| {
            let policy = peer.traffic.reports.policy_of(subject(span.topic(chunk)));
            let number = |found: Option<(usize, _)>| found.map(|(number, _)| number);
            is_common &= number(*first.get_or_insert(policy)) == number(policy);
        });
        assert!(read.is_ok(), "messages are matched before");
    }
    let (_, policy) = first??;
    is_common.then(|| Rc::clone(policy))
}
