//! Sends the last values to new subscribers of topics with `keep`.
//!
//! A new subscription first receives the last values, then new messages. The subscriber's node
//! reads the values from their owners, in pages of whole partitions. Until a partition is read, the
//! subscriber gets no new messages of it, because the page will include them. Pages and new
//! messages travel in the same session, so no message is missed or received twice.
//!
//! If a named client is connected to several nodes, only the node that delivers to it reads the
//! last values. The other nodes learn when the client has received the values. If the delivering
//! node fails before that, its successor reads them again.

mod arrival;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound::{Included, Unbounded};

use foldhash::fast::FixedState;

pub(crate) use self::arrival::handle_page;
use super::reader::Reader;
use super::refresh::Topic;
use super::snapshots;
use crate::mesh::{ClientId, Instance, Standing};
use crate::names::MAX_PREFIX_BYTES;
use crate::output::{Inner, Output};
use crate::pubsub::context::Context;
use crate::pubsub::named::progress::Progress;
use crate::pubsub::subscribers::large::LargeValues;
use crate::wire::values::{FetchId, FetchKind};
use crate::wire::{PartitionId, PartitionSet};

/// The next page of last values is requested for a subscriber only while fewer bytes than this wait
/// in its queue.
const READ_AHEAD_BYTES: usize = 256 << 10;

/// The progress of reading the last values for one subscription from their owners.
#[derive(Debug)]
struct Reading {
    reader: Reader,
    /// Whether the read has started. The owners are asked for last values only once all nodes know
    /// the subscription.
    is_ready: bool,
    /// The partitions in which a newly published message was skipped for this client, because the
    /// last values that it still waited for were expected to include that message.
    skipped: PartitionSet,
    /// Whether the client may have received the last values before, from this node or another. If
    /// so, newly published messages are delivered even during the read, because the last values
    /// would include only the latest of them.
    may_have_read: bool,
    /// Whether this read sends a watcher another snapshot of its last values. Such a read delivers
    /// only the newest message of each topic.
    is_repeated: bool,
}

/// The subscriptions of this node's clients that do not have all last values yet.
#[derive(Debug, Default)]
pub(crate) struct CatchingUp {
    /// The unfinished reads of last values, by client and subscribed prefix.
    clients: BTreeMap<ClientId, BTreeMap<Vec<u8>, Reading>>,
    /// For each request for a page of last values, the client and the subscribed prefix that the
    /// page is for.
    requests: HashMap<FetchId, (ClientId, Vec<u8>), FixedState>,
    last_id: u64,
    large: LargeValues,
    owners: arrival::Owners,
}

impl Reading {
    fn new(prefix: Vec<u8>) -> Self {
        Self {
            reader: Reader::new(prefix, PartitionSet::all()),
            is_ready: false,
            skipped: PartitionSet::default(),
            may_have_read: false,
            is_repeated: false,
        }
    }
}

impl CatchingUp {
    /// Whether any of these clients still waits for the last values of a subscription.
    pub(crate) fn is_any_of(&self, ids: &[u32]) -> bool {
        !self.clients.is_empty() && ids.iter().any(|id| self.contains(ClientId(*id)))
    }

    /// Whether a client still waits for the last values of any of its subscriptions.
    pub(crate) fn contains(&self, client: ClientId) -> bool {
        self.clients.contains_key(&client)
    }

    /// Whether any of a client's unfinished reads of last values has started, rather than only
    /// being registered.
    pub(crate) fn has_begun(&self, client: ClientId) -> bool {
        let readings = self.clients.get(&client);
        readings.is_some_and(|all| all.values().any(|it| it.is_ready))
    }

    /// Registers that a client's subscription to `prefix` needs the last values. Their owners are
    /// not asked until [`start`] is called.
    pub(crate) fn begin(&mut self, client: ClientId, prefix: &[u8]) {
        let readings = self.clients.entry(client).or_default();
        readings.insert(prefix.to_vec(), Reading::new(prefix.to_vec()));
    }

    /// Whether a client's subscription to `prefix` still waits for last values, whether or not
    /// their read has started.
    pub(crate) fn is_reading(&self, client: ClientId, prefix: &[u8]) -> bool {
        let readings = self.clients.get(&client);
        readings.is_some_and(|all| all.contains_key(prefix))
    }

    /// Stops reading last values for a client's subscription to `prefix`, because all have arrived
    /// or the client has unsubscribed.
    pub(crate) fn end(&mut self, client: ClientId, prefix: &[u8]) {
        if let Some(readings) = self.clients.get_mut(&client) {
            readings.remove(prefix);
            if readings.is_empty() {
                self.clients.remove(&client);
            }
        }
    }

    /// Drops all unfinished reads of last values for a client whose connection has ended or was
    /// replaced.
    pub(crate) fn forget(&mut self, client: ClientId) {
        self.clients.remove(&client);
    }

    /// Notes that a client is not given a new message, because the last values that it has yet to
    /// read will include that message.
    fn note_skipped(&mut self, client: ClientId, partition: PartitionId, topic: &[u8]) {
        let Some(readings) = self.clients.get_mut(&client) else {
            return;
        };
        for prefix in prefixes_of(topic) {
            if let Some(reading) = readings.get_mut(prefix)
                && reading.reader.pending.contains(partition)
            {
                reading.skipped.insert(partition);
            }
        }
    }

    /// Schedules the unanswered requests for last values to `node` to be sent again. A new session
    /// to or from that node begins, so the requests or their answers may be lost.
    pub(crate) fn handle_session(&mut self, node: Instance) {
        for (_, reading) in self.clients.values_mut().flatten() {
            reading.reader.handle_session(node);
        }
    }

    /// Whether a client's subscription to `topic` waits for the last values of `partition`,
    /// although the client may have received them once before.
    fn reads_again(&self, client: ClientId, partition: PartitionId, topic: &[u8]) -> bool {
        let Some(readings) = self.clients.get(&client) else {
            return false;
        };
        prefixes_of(topic)
            .filter_map(|prefix| readings.get(prefix))
            .any(|it| it.may_have_read && it.reader.pending.contains(partition))
    }

    /// Whether any of a client's subscriptions that match `topic` has received the last values of
    /// `partition`. `subscribes` returns whether the client subscribes to a given prefix.
    fn has_read(
        &self,
        client: ClientId,
        partition: PartitionId,
        topic: &[u8],
        subscribes: impl Fn(&[u8]) -> bool,
    ) -> bool {
        let Some(readings) = self.clients.get(&client) else {
            return true;
        };
        prefixes_of(topic).any(|prefix| {
            let is_pending = |reading: &Reading| reading.reader.pending.contains(partition);
            subscribes(prefix) && !readings.get(prefix).is_some_and(is_pending)
        })
    }
}

/// All prefixes that match a topic.
fn prefixes_of(topic: &[u8]) -> impl Iterator<Item = &[u8]> {
    (0..=topic.len().min(MAX_PREFIX_BYTES)).map(|end| &topic[..end])
}

/// Starts a named client's pending reads of last values if this node delivers to the client, and
/// suspends them if another node does. `is_ready` returns whether all nodes know the subscription
/// to a prefix.
pub(crate) fn review(context: &mut Context, client: ClientId, is_ready: impl Fn(&[u8]) -> bool) {
    if context.clients.is_elsewhere(client) {
        stand_by(context, client);
    } else if !context.clients.stands_by(client) {
        let readings = context.catching_up.clients.get(&client);
        let ready: Vec<Vec<u8>> = readings
            .into_iter()
            .flatten()
            .filter(|(prefix, reading)| !reading.is_ready && is_ready(prefix))
            .map(|(prefix, _)| prefix.clone())
            .collect();
        for prefix in &ready {
            start(context, client, prefix);
        }
    }
}

/// Suspends this node's reads of last values for a named client, because another node delivers to
/// that client. The reads start over if this node takes over before the client has received the
/// values.
fn stand_by(context: &mut Context, client: ClientId) {
    context.snapshots.schedule_snapshot(client);
    let progress = context.clients.progress_mut(client);
    for prefix in progress.map_or_else(Vec::new, Progress::take_unread) {
        context.catching_up.begin(client, &prefix);
    }
    let Some(readings) = context.catching_up.clients.get_mut(&client) else {
        return;
    };

    let progress = context.clients.progress(client);
    let before = readings.len();
    readings.retain(|prefix, _| !progress.is_some_and(|it| it.has_read(prefix)));
    if readings.len() < before {
        context.refresh.note_read_elsewhere(client);
    }

    for (prefix, reading) in readings.iter_mut() {
        if reading.is_ready {
            reading.reader = Reader::new(prefix.clone(), PartitionSet::all());
            reading.is_ready = false;
        }
        reading.may_have_read = true;
    }

    if let Some(state) = context.clients.get_mut(client) {
        state.missed_mut().record_written();
    }
    if readings.is_empty() {
        context.catching_up.clients.remove(&client);
    }
}

/// Schedules a new read of the last values that a named client has received only from another node.
/// The connection at that node may have belonged to a different program with the same name.
pub(crate) fn read_again(context: &mut Context, client: ClientId) {
    let Some(state) = context.clients.get_mut(client) else {
        return;
    };
    for prefix in state.take_read_elsewhere() {
        let reading = Reading {
            may_have_read: true,
            ..Reading::new(prefix.clone())
        };
        let readings = context.catching_up.clients.entry(client).or_default();
        readings.insert(prefix, reading);
    }
}

/// Reads the last values of `prefixes` again, to send a watcher a new snapshot. The watcher keeps
/// getting newly published messages meanwhile.
pub(super) fn repeat_reads(context: &mut Context, client: ClientId, prefixes: &BTreeSet<Vec<u8>>) {
    let reading = |prefix: &Vec<u8>| Reading {
        may_have_read: true,
        is_repeated: true,
        ..Reading::new(prefix.clone())
    };
    let readings = prefixes.iter().map(|it| (it.clone(), reading(it)));
    context
        .catching_up
        .clients
        .insert(client, readings.collect());
    for prefix in prefixes.iter() {
        start(context, client, prefix);
    }
}

/// Whether a client is a watcher that gets newly published messages in the middle of its snapshot.
/// It may then receive a topic that the snapshot lacks, and needs an explicit deletion to remove
/// that topic.
pub(super) fn may_be_ahead(context: &Context, client: ClientId) -> bool {
    let mut readings = context
        .catching_up
        .clients
        .get(&client)
        .into_iter()
        .flatten();
    context.snapshots.is_watcher(client)
        && readings.any(|(_, reading)| reading.may_have_read && reading.is_ready)
}

/// Starts to request the last values for a client's subscription, which all nodes must know by now.
/// Does nothing for a named client to which this node does not deliver.
pub(crate) fn start(context: &mut Context, client: ClientId, prefix: &[u8]) {
    if context.clients.stands_by(client) {
        return;
    }
    snapshots::handle_start(context, client);
    let readings = context.catching_up.clients.get_mut(&client);
    if let Some(reading) = readings.and_then(|all| all.get_mut(prefix)) {
        reading.is_ready = true;
        request_pages(context, client, Some(prefix));
    }
}

/// Whether a client's queue has room for more pages of last values.
pub(crate) fn has_room(context: &Context, client: ClientId) -> bool {
    if context.snapshots.is_watcher(client) {
        // For a watcher, count only the queued bytes of snapshots and resent values. If newly
        // published messages counted too, a flood of them could keep the snapshot from finishing.
        snapshots::unread_bytes(context, client) < READ_AHEAD_BYTES
    } else {
        let (_, queued_bytes) = context.clients.waiting(client);
        queued_bytes < READ_AHEAD_BYTES
    }
}

/// Requests the next pages of last values for a client's subscriptions, if its queue has room.
/// `only` restricts this to the subscription with that prefix.
pub(crate) fn request_pages(context: &mut Context, client: ClientId, only: Option<&[u8]>) {
    if !has_room(context, client) {
        return;
    }

    let nodes = context.peers.awaited().map(|it| it.instance());
    let nodes: Vec<Instance> = nodes.chain([context.me]).collect();
    let catching_up = &mut context.catching_up;
    let Some(readings) = catching_up.clients.get_mut(&client) else {
        return;
    };

    let kind = if context.snapshots.is_watcher(client) {
        FetchKind::Snapshot
    } else {
        FetchKind::Subscription
    };
    let range = only.map_or((Unbounded, Unbounded), |it| (Included(it), Included(it)));
    let readings = readings.range_mut::<[u8], _>(range);
    for (prefix, reading) in readings.filter(|(_, reading)| reading.is_ready) {
        // For a watcher's repeated snapshot, read this node's own values only after the other nodes
        // have answered. This node may be cut off, and its values outdated.
        let skips_own = reading.is_repeated && (only.is_some() || reading.reader.is_waiting());
        let count = if skips_own {
            nodes.len() - 1
        } else {
            nodes.len()
        };
        let nodes = nodes[..count].iter().copied();
        let mut last_id = kind.id(catching_up.last_id);
        for (node, fetch) in reading.reader.ask(nodes, &mut last_id, context.now) {
            catching_up.last_id += 1;
            catching_up
                .requests
                .insert(fetch.id, (client, prefix.clone()));
            let fetch = Output::Inner(Inner::Fetch(node, fetch));
            context.outputs.push_back(fetch);
        }
    }
}

/// After a change of the ring, asks the new owners at once for the last values that new
/// subscriptions still lack.
pub(crate) fn handle_ring(context: &mut Context) {
    let members = context.peers.members();
    let live = members
        .filter(|it| it.state().standing() == Standing::Alive)
        .map(|it| it.instance())
        .chain([context.me])
        .collect();
    for (_, reading) in context.catching_up.clients.values_mut().flatten() {
        reading.reader.handle_ring(&live);
    }
    retry(context);
}

/// Repeats the requests for last values that new subscriptions still lack, if an answer is overdue
/// or no node has answered as a partition's owner.
pub(crate) fn retry(context: &mut Context) {
    let CatchingUp {
        clients, requests, ..
    } = &mut context.catching_up;
    requests.retain(|id, (client, prefix)| {
        let reading = clients.get(client).and_then(|all| all.get(prefix));
        reading.is_some_and(|it| it.reader.is_waiting_for(*id))
    });
    let clients: Vec<ClientId> = clients.keys().copied().collect();
    for client in clients {
        request_pages(context, client, None);
    }
}

/// Whether a client already gets the message at index `at` of `topic` through a subscription other
/// than `prefix`. Only subscriptions that have received the last values of the topic's partition
/// count.
pub(crate) fn has_read_other(
    context: &Context,
    client: ClientId,
    prefix: &[u8],
    topic: &Topic<'_>,
    at: usize,
) -> bool {
    let subject = topic.spans[at].topic(topic.chunk);
    has_read_except(context, client, topic.partition, subject, Some(prefix))
}

/// Whether a subscriber has finished its first read of last values in a topic's partition.
pub(crate) fn has_read(
    context: &Context,
    client: ClientId,
    partition: PartitionId,
    topic: &[u8],
) -> bool {
    has_read_except(context, client, partition, topic, None)
}

/// Whether a client has received the last values of `partition` for any subscription that matches
/// `topic`. The subscription to the prefix `except` does not count.
pub(crate) fn has_read_except(
    context: &Context,
    client: ClientId,
    partition: PartitionId,
    topic: &[u8],
    except: Option<&[u8]>,
) -> bool {
    let subscribes = |it: &[u8]| Some(it) != except && context.clients.subscribes(client, it);
    if context.catching_up.contains(client) {
        context
            .catching_up
            .has_read(client, partition, topic, subscribes)
    } else {
        except.is_none() || prefixes_of(topic).any(subscribes)
    }
}

/// Returns those of the clients `ids` that get a newly published message on a topic with `keep`.
/// The other clients still wait for the partition's last values, which will include the message.
pub(crate) fn live_recipients(
    context: &mut Context,
    ids: &[u32],
    partition: PartitionId,
    topic: &[u8],
) -> Vec<u32> {
    let clients = &context.clients;
    let catching_up = &mut context.catching_up;
    let gets_message = |id: &u32| {
        let client = ClientId(*id);
        let subscribes = |prefix: &[u8]| clients.subscribes(client, prefix);
        let has_read = catching_up.has_read(client, partition, topic, subscribes);
        if !has_read {
            catching_up.note_skipped(client, partition, topic);
        }
        let reads_again = || catching_up.reads_again(client, partition, topic);
        has_read || clients.is_elsewhere(client) || reads_again()
    };
    ids.iter().copied().filter(gets_message).collect()
}
