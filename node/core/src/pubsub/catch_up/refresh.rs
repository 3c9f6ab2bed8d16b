//! Resends the last values that existing subscribers have missed.
//!
//! A subscriber misses a value if its queue drops the message ([`missed`](super::missed)), or if
//! this node never receives it. The latter can happen when a partition gets another owner, when the
//! owner merges two copies, when a session begins, and while this node is paused or lacks a topic
//! rule. This node then reads the affected partitions again, once for all its subscribers. It sends
//! each subscriber the values that it lacks (`compare`), and deletions for values that no node has
//! any more (`lost`). An owner also triggers such a read when a value with `notify-expiry` has
//! expired.
//!
//! Published messages keep flowing meanwhile. An owner sends its pages and its published messages
//! in the same session, so a page is never older than the messages that arrived before it.

mod compare;
mod first_read;
mod lost;

use std::collections::{BTreeMap, BTreeSet};

use zmesh_partition::Partition;

pub(crate) use self::compare::{PageTopics, Topic, handle_page};
pub(crate) use self::first_read::{note_first_read, note_unread};
use super::latest::Latest;
use crate::mesh::{ClientId, Instance, Ring, Time};
use crate::names::is_reserved;
use crate::names::stem;
use crate::output::{Inner, Output};
use crate::pubsub::context::Context;
use crate::pubsub::timers::{
    MAX_REFRESH_TIMEOUT, OLD_MESSAGES_TIMEOUT, REFRESH_TIMEOUT, STALE_PAGE_RETRY_EVERY, TICK,
};
use crate::wire::pubsub::Restored;
use crate::wire::values::{Fetch, FetchId, FetchKind};
use crate::wire::{PartitionId, PartitionSet};

/// About how many bytes of missed last values are put into a subscriber's queue at a time.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// The state for resending missed last values: which values this node's subscribers have, and which
/// partitions must be read again from their owners.
#[derive(Debug, Default)]
pub(crate) struct Refresh {
    pub(crate) latest: Latest,
    /// Whether this node belongs to an edge. The last values that an edge evicts still exist at its
    /// hub.
    pub(crate) is_cache: bool,
    /// The common prefix of all local subscriptions that can match topics with `keep`. Only values
    /// under it are read again. `None` if there are no such subscriptions.
    prefix: Option<Vec<u8>>,
    /// The partitions to read again from their owners, because this node may have missed a last
    /// value in them.
    unsure: PartitionSet,
    /// The partitions whose last read could not bring the subscribers up to date, for example
    /// because the owner's page was outdated. They are requested again at `retry_at`.
    deferred: PartitionSet,
    retry_at: Time,
    /// The subscribers that have missed last values, each with the partitions that are being read
    /// again for it.
    waiting: BTreeMap<ClientId, Waiting>,
    /// The named clients that got their last values from another node, each with the partitions
    /// that this node has not read since then. This node does not know which values the client has
    /// in those partitions.
    read_elsewhere: BTreeMap<ClientId, PartitionSet>,
    /// For each owner, the request for a page of last values that it has yet to answer.
    requests: BTreeMap<Instance, Request>,
    sent: u64,
    /// The time of the last tick at which this node expected no delayed messages from any peer.
    /// Such messages can arrive after a cut or a pause.
    calm_at: Time,
    /// The partitions that this node owns and whose last values a merge has changed. The next tick
    /// tells all nodes to read them again.
    merged: PartitionSet,
}

/// The partitions that are being read again for one subscriber, because it has missed last values
/// in them.
#[derive(Debug, Default)]
struct Waiting {
    partitions: PartitionSet,
    /// Whether a page with missed values arrived while the subscriber's queue had no room for them.
    /// If so, the same partitions are requested again before any others are chosen.
    was_full: bool,
}

#[derive(Debug)]
struct Request {
    id: FetchId,
    prefix: Vec<u8>,
    partitions: PartitionSet,
    /// The requested partitions in which this node itself may have missed a value. They go back
    /// into [`Refresh::unsure`] if the answer does not cover them.
    unsure: PartitionSet,
    /// The version that the table of the subscribers' values had when the request was sent. The
    /// answer must not undo changes that were made after that version.
    version: u64,
    sent_at: Time,
    timeout: Time,
}

impl Refresh {
    /// Makes future reads of missed last values cover a subscription to `prefix`. They all use one
    /// common prefix, which is shortened as needed.
    pub(crate) fn include_prefix(&mut self, prefix: &[u8]) {
        // Cut the prefix at its first space, so that whole topics are read. In a message with one
        // frame, the payload follows that space, so a longer prefix would match only some of a
        // topic's messages.
        let prefix = stem(prefix);
        let common = self.prefix.get_or_insert_with(|| prefix.to_vec());
        let same = common.iter().zip(prefix).take_while(|(a, b)| a == b);
        common.truncate(same.count());
    }

    /// Schedules these partitions to be read again from their owners, because this node may have
    /// missed last values in them.
    pub(crate) fn schedule_reread(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        if self.prefix.is_some() {
            self.unsure.extend(partitions);
        }
    }

    /// Schedules all partitions to be read again from their owners, because this node may have
    /// missed any last value.
    pub(crate) fn schedule_full_reread(&mut self) {
        self.schedule_reread(PartitionSet::all().iter());
    }

    /// Notes that a named client got the last values of a subscription from another node. Schedules
    /// a read of all partitions, so that this node learns these values, too.
    pub(crate) fn note_read_elsewhere(&mut self, client: ClientId) {
        self.read_elsewhere.insert(client, PartitionSet::all());
        self.schedule_full_reread();
    }

    /// Forgets that a watcher got its last values from another node, because this node now sends it
    /// a full snapshot.
    pub(super) fn note_snapshot(&mut self, client: ClientId) {
        self.read_elsewhere.remove(&client);
    }

    /// Notes that a merge has changed the last values of a partition that this node owns. The next
    /// tick tells all nodes to read that partition again.
    pub(crate) fn note_merged(&mut self, partition: PartitionId) {
        self.merged.insert(partition);
    }

    /// Whether this node has yet to read partitions in which it may have missed a value.
    pub(crate) fn is_waiting(&self) -> bool {
        let mut open = self.requests.values().map(|it| &it.unsure);
        !self.deferred.is_empty() || !self.unsure.is_empty() || open.any(|it| !it.is_empty())
    }

    /// Stops reading missed last values for a client that has disconnected.
    pub(crate) fn forget(&mut self, client: ClientId) {
        self.waiting.remove(&client);
        self.read_elsewhere.remove(&client);
    }

    /// Schedules another read of the partitions whose owner has changed. The last messages of the
    /// former owner may never have reached this node.
    pub(crate) fn handle_ring(&mut self, before: &Ring, ring: &Ring) {
        let moved = Partition::all().filter(|it| before.owner(*it) != ring.owner(*it));
        self.schedule_reread(moved.map(PartitionId::from));
        self.discard_requests();
    }

    /// Handles the news that a merge has restored a value, which a resend of an older message had
    /// overwritten. If this node's subscribers have that older message, lowers its stamp and reads
    /// the partition again, so that they get the restored value.
    pub(crate) fn handle_restored(&mut self, restored: &Restored) {
        let name = &restored.name;
        let below = restored.current.saturating_sub(1);
        if self.latest.lower_stamp(name, restored.resend, below) {
            self.schedule_reread([PartitionId::of_topic(name)].into_iter());
            // Ignore the answers to all open requests for pages. A page that was built before the
            // merge would bring back the high stamp that was just lowered.
            self.discard_requests();
        }
    }

    fn discard_requests(&mut self) {
        for request in std::mem::take(&mut self.requests).into_values() {
            self.schedule_reread(request.unsure.iter());
        }
    }

    /// Schedules another read of the partitions that `node` owns, because a new session to or from
    /// it begins. Its earlier messages may be lost, and it may not have known this node's
    /// subscriptions.
    pub(crate) fn handle_session(&mut self, node: Instance, ring: &Ring) {
        self.requests.remove(&node);
        let owned = Partition::all().filter(|it| ring.owner(*it) == Some(node));
        self.schedule_reread(owned.map(PartitionId::from));
    }
}

/// Runs `change`, which modifies the topic rules. If subscribed topics gain `keep` by that,
/// schedules a read of their last values for the existing subscribers.
pub(crate) fn change_rules(context: &mut Context, change: impl FnOnce(&mut Context)) {
    let have_values = |context: &Context| {
        let all = subscriptions(context).map(|it| context.orders.may_have_state(it));
        (Vec::from_iter(all), context.orders.hiding_or_notifying())
    };
    let before = have_values(context);
    change(context);
    let after = have_values(context);
    if before != after {
        recompute_prefix(context);
        context.refresh.schedule_full_reread();
    }
}

/// Recomputes the common prefix of all subscriptions to topics with `keep`, under which missed
/// values are read again. If no such subscription is left, forgets which values the subscribers
/// have.
pub(crate) fn recompute_prefix(context: &mut Context) {
    let mut refresh = std::mem::take(&mut context.refresh);
    let had_subscribers = refresh.prefix.take().is_some();
    if context.orders.may_have_state(b"") {
        let with_values =
            subscriptions(context).filter(|prefix| context.orders.may_have_state(prefix));
        with_values.for_each(|prefix| refresh.include_prefix(prefix));
    }
    if had_subscribers && refresh.prefix.is_none() {
        refresh.latest.clear();
    }
    context.refresh = refresh;
}

/// The prefixes that this node's clients subscribe to, except those of system topics and groups.
fn subscriptions(context: &Context) -> impl Iterator<Item = &[u8]> {
    context
        .clients
        .values()
        .flat_map(|client| client.subscribed().prefixes())
        .map(Vec::as_slice)
        .filter(|prefix| !is_reserved(prefix))
}

/// Tells all nodes which partitions a merge has changed here. Also asks the owners for the last
/// values that this node or its subscribers may have missed.
pub(crate) fn handle_tick(context: &mut Context) {
    announce_merged(context);
    if !awaits_old_messages(context) {
        context.refresh.calm_at = context.now;
    }

    let refresh = &mut context.refresh;
    if refresh.retry_at <= context.now {
        let deferred = std::mem::take(&mut refresh.deferred);
        refresh.schedule_reread(deferred.iter());
        refresh.retry_at = context.now + STALE_PAGE_RETRY_EVERY;
    }

    let mut behind = BTreeSet::new();
    for (id, client) in context.clients.iter_mut() {
        if !context.catching_up.contains(*id) {
            client.missed_mut().forget_written();
        }
        client.report_missed();
        if !client.queue().missed.is_empty() {
            behind.insert(*id);
        }
    }
    context.refresh.waiting.retain(|id, _| behind.contains(id));
    for client in behind {
        choose_partitions_to_resend(context, client);
    }
    request_from_owners(context);
}

fn awaits_old_messages(context: &Context) -> bool {
    let mut members = context.peers.awaited();
    members.any(|it| context.mesh.is_apart_from(it.instance()))
}

/// Whether pages of last values may change the subscribers' values now. This is `false` for a while
/// after a cut or a pause, when delayed messages of a former owner may still arrive. Subscribers
/// must get those messages before a page that includes them.
pub(super) fn is_calm(context: &Context) -> bool {
    if !awaits_old_messages(context) {
        return true;
    }
    let has_timed_out = context.now >= context.refresh.calm_at + OLD_MESSAGES_TIMEOUT;
    has_timed_out && !context.mesh.was_paused()
}

/// Requests more of the last values that a subscriber has missed, now that its queue is empty.
pub(crate) fn handle_emptied(context: &mut Context, client: ClientId) {
    if choose_partitions_to_resend(context, client) {
        request_from_owners(context);
    }
}

/// Tells all nodes, including this one, in which partitions a merge has changed last values here.
/// They then read these partitions again for their subscribers.
fn announce_merged(context: &mut Context) {
    let merged = std::mem::take(&mut context.refresh.merged);
    context.refresh.schedule_reread(merged.iter());
    for peer in context.peers.members_mut() {
        if peer.traffic.due.queue_merged(&merged) {
            context.outputs.push_back(Output::Link(peer.instance()));
        }
    }
}

/// Chooses the next partitions whose missed last values are resent to a subscriber. Returns whether
/// there are any to request.
///
/// Chooses none unless the subscriber is consuming its queue, and has consumed the values that were
/// resent before. So a stuck subscriber costs nothing, and a slow one gets its values at its own
/// pace.
fn choose_partitions_to_resend(context: &mut Context, id: ClientId) -> bool {
    let must_wait = context.clients.stands_by(id);
    let Some(client) = context.clients.get_mut(id) else {
        return false;
    };

    let is_reading = context.now.saturating_sub(client.read_at()) <= TICK;
    let queue = client.queue();
    let is_stuck = !is_reading && !queue.is_empty();
    if must_wait || queue.refill_bytes() > 0 || is_stuck {
        return false;
    }

    let waiting = context.refresh.waiting.entry(id).or_default();
    if !std::mem::take(&mut waiting.was_full) {
        let start = queue.start();
        let next = client.missed_mut().next_partitions(start, READ_AHEAD_BYTES);
        waiting.partitions.extend(next.iter());
    }
    !waiting.partitions.is_empty()
}

/// Asks the owners for the partitions in which this node or its subscribers may have missed last
/// values. Each owner has at most one open request, which is repeated if it times out.
fn request_from_owners(context: &mut Context) {
    let refresh = &context.refresh;
    let mut wanted = if is_calm(context) {
        refresh.unsure.clone()
    } else {
        PartitionSet::default()
    };
    for waiting in refresh.waiting.values().filter(|it| !it.was_full) {
        wanted.extend(waiting.partitions.iter());
    }

    for request in refresh.requests.values() {
        wanted.extend(request.partitions.iter());
    }
    if wanted.is_empty() || !context.has_joined {
        return;
    }

    let mut owners: BTreeMap<Instance, PartitionSet> = BTreeMap::new();
    for partition in wanted.iter() {
        if let Some(owner) = partition.checked().and_then(|it| context.ring.owner(it)) {
            owners.entry(owner).or_default().insert(partition);
        }
    }

    for (owner, partitions) in owners {
        if knows_subscriptions(context, owner) {
            request_page(context, owner, partitions);
        }
    }
}

/// Whether all of this node's subscriptions have been sent to `node`. A request for last values
/// must wait for that, or the messages published right after the answer could be missed.
fn knows_subscriptions(context: &Context, node: Instance) -> bool {
    let peer = context.peers.by_instance(node);
    node == context.me
        || peer.is_some_and(|it| it.is_member() && !it.traffic.due.has_subscriptions())
}

/// Requests the last values of `partitions` from their owner. Does nothing if no subscription needs
/// last values, or while an earlier request to this owner has not timed out. Each repetition
/// doubles the timeout, up to [`MAX_REFRESH_TIMEOUT`].
fn request_page(context: &mut Context, owner: Instance, partitions: PartitionSet) {
    let refresh = &mut context.refresh;
    let now = context.now;
    let Some(prefix) = refresh.prefix.clone() else {
        return;
    };

    let mut unsure = refresh.unsure.and(&partitions);
    let timeout = match refresh.requests.get(&owner) {
        Some(open) if now < open.sent_at + open.timeout => return,
        Some(late) => {
            unsure.extend(late.unsure.iter());
            (2 * late.timeout).min(MAX_REFRESH_TIMEOUT)
        }
        None => REFRESH_TIMEOUT,
    };
    refresh.unsure.subtract(&partitions);
    refresh.sent += 1;

    let fetch = Fetch {
        id: FetchKind::Refresh.id(refresh.sent),
        prefix,
        partitions: partitions.clone(),
    };
    let request = Request {
        id: fetch.id,
        prefix: fetch.prefix.clone(),
        partitions,
        unsure,
        version: refresh.latest.version(),
        sent_at: now,
        timeout,
    };
    refresh.requests.insert(owner, request);
    let fetch = Output::Inner(Inner::Fetch(owner, fetch));
    context.outputs.push_back(fetch);
}
