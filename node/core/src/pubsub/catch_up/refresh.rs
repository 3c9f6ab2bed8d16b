//! Keeps subscribers at the current values of topics with `keep`.
//!
//! A subscriber misses a value if its queue drops the message ([`missed`](super::missed)), or if
//! this node never receives it. The second can happen when a partition gets another owner, when
//! its owner merges two copies, when a session begins, and while this node is paused or lacks a
//! rule. In all these cases the node reads the partitions again, once for all its subscribers, and
//! sends each of them what it lacks (`compare`), or a deletion if no node has the value (`lost`).
//! An owner also asks for this when a value with `notify-expiry` has expired.
//!
//! Published messages keep flowing meanwhile. An owner's pages travel in the same session, so they
//! are never older than the messages before them.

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

/// About this many bytes of missed values wait for a subscriber at a time.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// The values that this node's subscribers have, and the partitions that it reads again for them.
#[derive(Debug, Default)]
pub(crate) struct Refresh {
    pub(crate) latest: Latest,
    /// Whether this node is an edge, whose evicted values still exist at the hub.
    pub(crate) is_cache: bool,
    /// A prefix of all subscriptions that can match topics with `keep`, if there are any.
    prefix: Option<Vec<u8>>,
    /// Partitions of which this node may have missed a value.
    unsure: PartitionSet,
    /// Partitions whose last page could not be used. They are requested again at `retry_at`.
    deferred: PartitionSet,
    retry_at: Time,
    /// The subscribers that wait for missed values.
    waiting: BTreeMap<ClientId, Waiting>,
    /// Named clients that have read their values at another node, with the partitions whose values
    /// this node does not know yet.
    read_elsewhere: BTreeMap<ClientId, PartitionSet>,
    /// The open request to each owner.
    requests: BTreeMap<Instance, Request>,
    sent: u64,
    /// The last tick at which no messages from before a cut or a pause could be on their way.
    calm_at: Time,
    /// Partitions of this node whose values have changed by a merge since the last tick.
    merged: PartitionSet,
}

/// The partitions that a subscriber waits for.
#[derive(Debug, Default)]
struct Waiting {
    partitions: PartitionSet,
    /// Whether the subscriber's queue had no room for the values of some partitions. These are then
    /// requested again before further partitions are added.
    was_full: bool,
}

#[derive(Debug)]
struct Request {
    id: FetchId,
    prefix: Vec<u8>,
    partitions: PartitionSet,
    /// The partitions that this request has taken out of [`Refresh::unsure`].
    unsure: PartitionSet,
    /// The version of [`Refresh::latest`] when the request was sent.
    version: u64,
    sent_at: Time,
    patience: Time,
}

impl Refresh {
    /// A client has subscribed to a prefix that can match topics with `keep`.
    pub(crate) fn include(&mut self, prefix: &[u8]) {
        // Cut the prefix at the first space, where a topic's name ends. A longer prefix would match
        // only some messages of the topic.
        let prefix = stem(prefix);
        let common = self.prefix.get_or_insert_with(|| prefix.to_vec());
        let same = common.iter().zip(prefix).take_while(|(a, b)| a == b);
        common.truncate(same.count());
    }

    /// This node may have missed values of these partitions.
    pub(crate) fn doubt(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        if self.prefix.is_some() {
            self.unsure.extend(partitions);
        }
    }

    /// This node may have missed any value.
    pub(crate) fn doubt_all(&mut self) {
        self.doubt(PartitionSet::all().iter());
    }

    /// A named client has read the values of a subscription at another node.
    pub(crate) fn note_read_elsewhere(&mut self, client: ClientId) {
        self.read_elsewhere.insert(client, PartitionSet::all());
        self.doubt_all();
    }

    /// Forgets that a watcher has read its values at another node, because it now reads all of them
    /// here.
    pub(super) fn note_snapshot(&mut self, client: ClientId) {
        self.read_elsewhere.remove(&client);
    }

    /// The values of a partition of this node have changed by a merge.
    pub(crate) fn note_merged(&mut self, partition: PartitionId) {
        self.merged.insert(partition);
    }

    /// Whether this node has yet to read partitions in which it may have missed a value.
    pub(crate) fn is_waiting(&self) -> bool {
        let mut open = self.requests.values().map(|it| &it.unsure);
        !self.deferred.is_empty() || !self.unsure.is_empty() || open.any(|it| !it.is_empty())
    }

    /// A client has disconnected.
    pub(crate) fn forget(&mut self, client: ClientId) {
        self.waiting.remove(&client);
        self.read_elsewhere.remove(&client);
    }

    /// Partitions have new owners. Their last messages may be lost with the former ones.
    pub(crate) fn handle_ring(&mut self, before: &Ring, ring: &Ring) {
        let moved = Partition::all().filter(|it| before.owner(*it) != ring.owner(*it));
        self.doubt(moved.map(PartitionId::from));
        self.discard_requests();
    }

    /// A merge has restored a value that a resent older message had overwritten. If subscribers
    /// have that resend, lowers its stamp so that the restored value replaces it.
    pub(crate) fn handle_restored(&mut self, restored: &Restored) {
        let (name, below) = (&restored.name, restored.current.saturating_sub(1));
        if self.latest.lower_stamp(name, restored.resend, below) {
            self.doubt([PartitionId::of_topic(name)].into_iter());
            // Discard the open requests for pages, because a page from before the merge would undo
            // the lowering of the stamp.
            self.discard_requests();
        }
    }

    fn discard_requests(&mut self) {
        for request in std::mem::take(&mut self.requests).into_values() {
            self.doubt(request.unsure.iter());
        }
    }

    /// A session to or from a node begins. Its earlier messages may be lost, and it may not have
    /// known this node's subscriptions.
    pub(crate) fn handle_session(&mut self, node: Instance, ring: &Ring) {
        self.requests.remove(&node);
        let owned = Partition::all().filter(|it| ring.owner(*it) == Some(node));
        self.doubt(owned.map(PartitionId::from));
    }
}

/// Changes the topic rules. Subscriptions whose topics gain `keep` get the current values.
pub(crate) fn change_rules(context: &mut Context, change: impl FnOnce(&mut Context)) {
    let have_values = |context: &Context| {
        let all = subscriptions(context).map(|it| context.orders.may_keep(it));
        (Vec::from_iter(all), context.orders.hiding_or_notifying())
    };
    let before = have_values(context);
    change(context);
    let after = have_values(context);
    if before != after {
        narrow(context);
        context.refresh.doubt_all();
    }
}

/// Recomputes the common prefix of all subscriptions to topics with `keep`. If there are none,
/// forgets the subscribers' values.
pub(crate) fn narrow(context: &mut Context) {
    let mut refresh = std::mem::take(&mut context.refresh);
    let had_subscribers = refresh.prefix.take().is_some();
    if context.orders.may_keep(b"") {
        let with_values = subscriptions(context).filter(|it| context.orders.may_keep(it));
        with_values.for_each(|it| refresh.include(it));
    }
    if had_subscribers && refresh.prefix.is_none() {
        refresh.latest.clear();
    }
    context.refresh = refresh;
}

/// The prefixes of all clients, except those of system topics and groups.
fn subscriptions(context: &Context) -> impl Iterator<Item = &[u8]> {
    let clients = context.clients.values();
    let prefixes = clients
        .flat_map(|it| it.subscribed().prefixes())
        .map(Vec::as_slice);
    prefixes.filter(|it| !is_reserved(it))
}

/// Announces merges, and requests what this node or its subscribers may have missed.
pub(crate) fn handle_tick(context: &mut Context) {
    announce_merged(context);
    if !awaits_old_messages(context) {
        context.refresh.calm_at = context.now;
    }
    let refresh = &mut context.refresh;
    if refresh.retry_at <= context.now {
        let deferred = std::mem::take(&mut refresh.deferred);
        refresh.doubt(deferred.iter());
        refresh.retry_at = context.now + STALE_PAGE_RETRY_EVERY;
    }
    let clients = context.clients.iter_mut();
    let behind = clients.filter_map(|(id, client)| {
        if !context.catching_up.contains(*id) {
            client.missed_mut().forget_written();
        }
        client.report_missed();
        (!client.queue().missed.is_empty()).then_some(*id)
    });
    let behind: BTreeSet<ClientId> = behind.collect();
    context.refresh.waiting.retain(|id, _| behind.contains(id));
    for client in behind {
        choose(context, client);
    }
    ask(context);
}

fn awaits_old_messages(context: &Context) -> bool {
    let mut members = context.peers.awaited();
    members.any(|it| context.mesh.is_apart_from(it.instance()))
}

/// Whether pages may change the subscribers' values now. After a cut, published messages may still
/// be on their way from a former owner. They must arrive before a page that includes them.
pub(super) fn is_calm(context: &Context) -> bool {
    let is_over = context.now >= context.refresh.calm_at + OLD_MESSAGES_TIMEOUT;
    !awaits_old_messages(context) || is_over && !context.mesh.was_paused()
}

/// A subscriber that has missed values has read its whole queue.
pub(crate) fn handle_emptied(context: &mut Context, client: ClientId) {
    if choose(context, client) {
        ask(context);
    }
}

/// Notifies all nodes, including this one, of the partitions that were merged.
fn announce_merged(context: &mut Context) {
    let merged = std::mem::take(&mut context.refresh.merged);
    context.refresh.doubt(merged.iter());
    for peer in context.peers.members_mut() {
        if peer.traffic.due.queue_merged(&merged) {
            context.outputs.push_back(Output::Link(peer.instance()));
        }
    }
}

/// Chooses the partitions that a subscriber gets next. Returns whether it waits for any.
///
/// The subscriber must be reading, and must have read the missed values that it got before. So a
/// subscriber that has stopped costs nothing, and one that stays slow gets its values at its own
/// pace.
fn choose(context: &mut Context, id: ClientId) -> bool {
    let must_wait = context.clients.stands_by(id);
    let Some(client) = context.clients.get_mut(id) else {
        return false;
    };
    let is_reading = context.now.saturating_sub(client.read_at()) <= TICK;
    let queue = client.queue();
    if must_wait || queue.refill_bytes() > 0 || !is_reading && !queue.is_empty() {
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

/// Sends a request to each owner that has something to be read, and no open request.
fn ask(context: &mut Context) {
    let refresh = &context.refresh;
    let mut wanted = match is_calm(context) {
        true => refresh.unsure.clone(),
        false => PartitionSet::default(),
    };
    let waiting = refresh.waiting.values().filter(|it| !it.was_full);
    waiting.for_each(|it| wanted.extend(it.partitions.iter()));
    let open = refresh.requests.values();
    open.for_each(|it| wanted.extend(it.partitions.iter()));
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
            request(context, owner, partitions);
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

fn request(context: &mut Context, owner: Instance, partitions: PartitionSet) {
    let (refresh, now) = (&mut context.refresh, context.now);
    let Some(prefix) = refresh.prefix.clone() else {
        return;
    };
    let mut unsure = refresh.unsure.and(&partitions);
    let patience = match refresh.requests.get(&owner) {
        Some(open) if now < open.sent_at + open.patience => return,
        Some(late) => {
            unsure.extend(late.unsure.iter());
            (2 * late.patience).min(MAX_REFRESH_TIMEOUT)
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
        patience,
    };
    refresh.requests.insert(owner, request);
    let fetch = Output::Inner(Inner::Fetch(owner, fetch));
    context.outputs.push_back(fetch);
}
