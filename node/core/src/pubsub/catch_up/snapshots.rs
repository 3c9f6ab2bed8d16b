//! Snapshots: all values of a watcher between two marks, so that it can delete the other topics.
//!
//! A snapshot is the first read of a subscription, or a repetition of it. Afterwards, the watcher
//! has what this node's other subscribers have, and `refresh` keeps it current. Whatever puts
//! that in doubt makes another snapshot due.

use std::collections::{BTreeMap, BTreeSet};

use super::{catching_up, refresh};
use crate::mesh::{ClientId, Coverage, Time};
use crate::names::is_reserved;
use crate::output::Output;
use crate::pubsub::context::Context;
use crate::pubsub::subscribers::held::{Held, ValuesInfo};
use crate::pubsub::subscribers::queue::Segment;
use crate::pubsub::system;
use crate::pubsub::timers::{MAX_SNAPSHOT_BACKOFF, REPEAT_COMPLETE_EVERY, TICK};

const BEGIN: &str = "begin";
const PENDING: &str = "pending";
const COMPLETE: &str = "complete";
const NO_RULE: &str = "no-rule";

/// A full queue still takes `$zmesh.ready` up to this size. Without a limit, a client could fill
/// the memory by subscribing and never reading.
const MAX_UNREAD_BYTES: usize = 1 << 20;

/// The clients that subscribe to `$zmesh.current`.
///
/// Invariant: [`COMPLETE`] follows [`BEGIN`] only if each value that a get would have returned is
/// in the client's queue between them, where it cannot be dropped.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    watchers: BTreeMap<ClientId, Watcher>,
    /// At an edge, the watchers whose values have not all come from the hub.
    awaiting_hub: BTreeSet<ClientId>,
}

#[derive(Debug, Default)]
struct Watcher {
    phase: Phase,
    /// The earliest time to begin the watcher's next snapshot, or to repeat that it is complete.
    next_at: Time,
    backoff: Time,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Due,
    Reading,
    Complete,
    NoRule,
}

impl Snapshots {
    pub(crate) fn add(&mut self, client: ClientId) {
        self.watchers.entry(client).or_default();
    }

    pub(crate) fn forget(&mut self, client: ClientId) {
        self.watchers.remove(&client);
    }

    pub(crate) fn is_watcher(&self, client: ClientId) -> bool {
        self.watchers.contains_key(&client)
    }

    /// A client needs another snapshot, if it is a watcher. A snapshot in progress will not become
    /// complete.
    pub(crate) fn doubt(&mut self, client: ClientId) {
        if let Some(watcher) = self.watchers.get_mut(&client) {
            watcher.phase = Phase::Due;
        }
    }

    /// The watchers without a complete snapshot.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = ClientId> {
        let all = self.watchers.iter();
        all.filter(|it| it.1.phase != Phase::Complete)
            .map(|it| *it.0)
    }

    pub(crate) fn set_awaiting_hub(&mut self, clients: BTreeSet<ClientId>) {
        self.awaiting_hub = clients;
    }

    fn phase(&self, client: ClientId) -> Option<Phase> {
        self.watchers.get(&client).map(|it| it.phase)
    }
}

/// Begins the snapshots that are due. `is_ready` returns whether a subscription may be read.
pub(crate) fn handle_tick(context: &mut Context, is_ready: impl Fn(ClientId, &[u8]) -> bool) {
    for client in Vec::from_iter(context.snapshots.watchers.keys().copied()) {
        if !may_complete(context, client) {
            context.snapshots.doubt(client);
            continue;
        }
        let Watcher { phase, next_at, .. } = context.snapshots.watchers[&client];
        let is_busy = context.catching_up.contains(client) || unread_bytes(context, client) > 0;
        if is_busy || context.now < next_at || context.clients.stands_by(client) {
            continue;
        }
        if phase == Phase::Complete {
            if take_skipped_value(context, client) {
                // Schedule another snapshot: the watcher has got a value from another node, and the
                // last snapshot may have replaced it with an older one.
                context.snapshots.doubt(client);
            } else if context.clients.is_named(client) {
                enter(context, client, Phase::Complete);
            }
        } else if prefixes(context, client).next().is_some()
            && prefixes(context, client).all(|it| is_ready(client, it))
        {
            let with_values = prefixes_with_values(context, client);
            if !with_values.is_empty() {
                // Put the snapshot off while messages from silent members may still arrive. This
                // node may be the one that is cut off, and have old values.
                if refresh::is_calm(context) {
                    catching_up::repeat(context, client, &with_values);
                }
            } else if phase != Phase::NoRule && !context.lacks_rules {
                enter(context, client, Phase::NoRule);
            }
        }
    }
}

/// After a change of owners, repeats the snapshots of watchers whose values can expire without
/// `notify-expiry`. For other watchers, `refresh` finds all changes at a lower cost.
pub(crate) fn handle_ring(context: &mut Context) {
    for client in Vec::from_iter(context.snapshots.watchers.keys().copied()) {
        if context.snapshots.phase(client) == Some(Phase::Complete)
            && prefixes(context, client).any(|it| context.orders.may_expire_silently(it))
        {
            context.snapshots.doubt(client);
        }
    }
}

/// Begins a snapshot when a watcher's subscription is about to be read, unless another of its
/// subscriptions has been read already.
pub(super) fn handle_start(context: &mut Context, client: ClientId) {
    if context.snapshots.is_watcher(client)
        && !context.catching_up.has_begun(client)
        && catching_up::has_room(context, client)
        && prefixes(context, client)
            .all(|it| context.catching_up.is_reading(client, it) || !context.orders.may_keep(it))
    {
        context.refresh.note_snapshot(client);
        take_skipped_value(context, client);
        enter(context, client, Phase::Reading);
        handle_page(context, client, true);
    }
}

/// Makes a watcher's snapshot incomplete if a page did not come from the owner, or data may be
/// missing.
pub(super) fn handle_page(context: &mut Context, client: ClientId, is_of_owner: bool) {
    if !is_of_owner || !may_complete(context, client) {
        context.snapshots.doubt(client);
    }
}

/// Whether the open snapshot of a client can still become complete.
pub(super) fn is_valid(context: &Context, client: ClientId) -> bool {
    context.snapshots.phase(client) == Some(Phase::Reading) && may_complete(context, client)
}

/// Tells a watcher whether its snapshot is complete, once all its subscriptions have been read.
pub(super) fn handle_end(context: &mut Context, client: ClientId) {
    match context.snapshots.phase(client) {
        _ if context.catching_up.contains(client) => {}
        Some(Phase::Reading) => enter(context, client, Phase::Complete),
        Some(Phase::Due) => enter(context, client, Phase::Due),
        _ => {}
    }
}

/// Sends a client `$zmesh.ready` for a prefix. A watcher first gets `pending` on `$zmesh.current`,
/// which shows that this node supports snapshots.
pub(crate) fn notify_ready(context: &mut Context, client: ClientId, prefix: &[u8]) {
    let mut segment = system::ready(prefix);
    if context.snapshots.is_watcher(client) {
        let bytes = [system::current(PENDING).bytes, segment.bytes]
            .concat()
            .into();
        segment = Segment { bytes, messages: 2 };
    }
    let has_tenure = context
        .clients
        .progress(client)
        .is_none_or(|it| it.has_tenure());
    let may_drop = context
        .clients
        .get(client)
        .is_some_and(|it| it.queue().may_drop_notice());
    match has_tenure && may_drop && unread_bytes(context, client) < MAX_UNREAD_BYTES {
        true => queue(context, client, segment, None),
        false => context.notify_client(client, segment),
    }
}

/// Queues a part of a snapshot so that it cannot be dropped. The watcher would mistake a dropped
/// value for a deleted topic.
pub(super) fn queue(
    context: &mut Context,
    id: ClientId,
    segment: Segment,
    values: Option<ValuesInfo>,
) {
    let held = Held::new(segment, context.clients.memory(), false).of(values);
    let client = context.clients.get_mut(id);
    if client.is_some_and(|it| it.refill(&held, &mut context.stats, context.now)) {
        context.outputs.push_back(Output::Client(id));
    }
}

/// The bytes of snapshots and missed values that wait in a client's queue.
pub(super) fn unread_bytes(context: &Context, client: ClientId) -> usize {
    let client = context.clients.get(client);
    client.map_or(0, |it| it.queue().refill_bytes())
}

/// The prefixes of a client, without system topics.
pub(crate) fn prefixes(context: &Context, client: ClientId) -> impl Iterator<Item = &[u8]> {
    let client = context.clients.get(client).into_iter();
    let all = client.flat_map(|it| it.subscribed().prefixes());
    all.map(Vec::as_slice).filter(|it| !is_reserved(it))
}

fn prefixes_with_values(context: &Context, client: ClientId) -> BTreeSet<Vec<u8>> {
    let with_values = prefixes(context, client).filter(|it| context.orders.may_keep(it));
    with_values.map(<[u8]>::to_vec).collect()
}

fn take_skipped_value(context: &mut Context, client: ClientId) -> bool {
    let client = context.clients.get_mut(client);
    client.is_some_and(|it| it.take_skipped_value())
}

fn may_complete(context: &Context, client: ClientId) -> bool {
    context.mesh.coverage() == Coverage::Complete
        && !context.clients.is_withdrawn()
        && !context.snapshots.awaiting_hub.contains(&client)
}

fn enter(context: &mut Context, client: ClientId, phase: Phase) {
    let Some(watcher) = context.snapshots.watchers.get_mut(&client) else {
        return;
    };
    let doubled = (2 * watcher.backoff).clamp(TICK, MAX_SNAPSHOT_BACKOFF);
    let (word, pause, backoff) = match phase {
        Phase::Reading => (BEGIN, Time::ZERO, watcher.backoff),
        Phase::Due => (PENDING, watcher.backoff, doubled),
        Phase::Complete => (COMPLETE, REPEAT_COMPLETE_EVERY, Time::ZERO),
        Phase::NoRule => (NO_RULE, Time::ZERO, Time::ZERO),
    };
    (watcher.phase, watcher.next_at, watcher.backoff) = (phase, context.now + pause, backoff);
    let progress = context.clients.progress(client);
    if progress.is_none_or(|it| it.has_tenure()) {
        queue(context, client, system::current(word), None);
    }
}
