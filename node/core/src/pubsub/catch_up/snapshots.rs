//! Sends snapshots to watchers, which are the clients that subscribe to `$zmesh.current`. A
//! snapshot has all last values of the watcher's subscriptions, between the notices `begin` and
//! `complete`. So the watcher can delete every topic that the snapshot lacks.
//!
//! The first snapshot is the read of last values that any new subscription gets. Afterwards,
//! `refresh` keeps the watcher up to date like any other subscriber. Whenever its values may be
//! wrong despite that, it gets another snapshot.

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

/// `$zmesh.ready` is added even to a client's full queue, while that queue has fewer than this many
/// bytes of messages that cannot be dropped. Without a limit, a client could fill the memory by
/// subscribing and never reading.
const MAX_UNREAD_BYTES: usize = 1 << 20;

/// The watchers: clients that subscribe to `$zmesh.current` to get snapshots of their last values.
///
/// Invariant: the notice [`COMPLETE`] follows [`BEGIN`] only if every value that `$zmesh.get` would
/// have returned was queued between the two. The client's queue cannot drop these values.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    watchers: BTreeMap<ClientId, Watcher>,
    /// At an edge, the watchers for which last values have yet to arrive from the hub. Their
    /// snapshots cannot become complete until then.
    awaiting_hub: BTreeSet<ClientId>,
}

#[derive(Debug, Default)]
struct Watcher {
    phase: Phase,
    /// The earliest time to begin the watcher's next snapshot, or to repeat the notice that its
    /// last snapshot is complete.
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

    /// Schedules another snapshot of last values for a client, if it is a watcher. A snapshot in
    /// progress will not be reported as complete.
    pub(crate) fn schedule_snapshot(&mut self, client: ClientId) {
        if let Some(watcher) = self.watchers.get_mut(&client) {
            watcher.phase = Phase::Due;
        }
    }

    /// The watchers without a complete snapshot.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = ClientId> {
        self.watchers
            .iter()
            .filter(|(_, watcher)| watcher.phase != Phase::Complete)
            .map(|(client, _)| *client)
    }

    pub(crate) fn set_awaiting_hub(&mut self, clients: BTreeSet<ClientId>) {
        self.awaiting_hub = clients;
    }

    fn phase(&self, client: ClientId) -> Option<Phase> {
        self.watchers.get(&client).map(|it| it.phase)
    }
}

/// Begins the watchers' snapshots that are due. `is_ready` returns whether all nodes know a
/// client's subscription to a prefix, so that its last values may be read.
pub(crate) fn handle_tick(context: &mut Context, is_ready: impl Fn(ClientId, &[u8]) -> bool) {
    let watchers: Vec<ClientId> = context.snapshots.watchers.keys().copied().collect();
    for client in watchers {
        if !may_complete(context, client) {
            context.snapshots.schedule_snapshot(client);
            continue;
        }

        let Watcher { phase, next_at, .. } = context.snapshots.watchers[&client];
        let is_busy = context.catching_up.contains(client) || unread_bytes(context, client) > 0;
        if is_busy || context.now < next_at || context.clients.stands_by(client) {
            continue;
        }

        if phase == Phase::Complete {
            if take_skipped_value(context, client) {
                // Schedule another snapshot. Another node has delivered a value to this watcher,
                // and this node's last snapshot may have overwritten that value with an older one.
                context.snapshots.schedule_snapshot(client);
            } else if context.clients.is_named(client) {
                enter(context, client, Phase::Complete);
            }
        } else if prefixes(context, client).next().is_some()
            && prefixes(context, client).all(|it| is_ready(client, it))
        {
            let with_values = prefixes_with_values(context, client);
            if !with_values.is_empty() {
                // Begin the snapshot only if no delayed messages from silent peers are expected.
                // While peers are silent, this node may itself be cut off and have outdated values.
                if refresh::is_calm(context) {
                    catching_up::repeat_reads(context, client, &with_values);
                }
            } else if phase != Phase::NoRule && !context.lacks_rules {
                enter(context, client, Phase::NoRule);
            }
        }
    }
}

/// After a change of owners, schedules a new snapshot for each watcher whose topics can expire
/// without `notify-expiry`. Other watchers need none, because the module `refresh` sends them all
/// changes at a lower cost.
pub(crate) fn handle_ring(context: &mut Context) {
    let watchers: Vec<ClientId> = context.snapshots.watchers.keys().copied().collect();
    for client in watchers {
        if context.snapshots.phase(client) == Some(Phase::Complete)
            && prefixes(context, client).any(|it| context.orders.may_expire_silently(it))
        {
            context.snapshots.schedule_snapshot(client);
        }
    }
}

/// Begins a watcher's snapshot just before the last values of one of its subscriptions are read.
/// Does nothing if the read for another of its subscriptions has begun or finished, because a
/// snapshot must cover them all.
pub(super) fn handle_start(context: &mut Context, client: ClientId) {
    let may_begin = context.snapshots.is_watcher(client)
        && !context.catching_up.has_begun(client)
        && catching_up::has_room(context, client);
    let is_covered = |prefix| {
        context.catching_up.is_reading(client, prefix) || !context.orders.may_have_state(prefix)
    };
    if may_begin && prefixes(context, client).all(is_covered) {
        context.refresh.note_snapshot(client);
        take_skipped_value(context, client);
        enter(context, client, Phase::Reading);
        handle_page(context, client, true);
    }
}

/// Checks a page of last values for a watcher's snapshot. If the page did not come from the
/// partitions' owner, or the mesh may be missing data, the snapshot counts as incomplete and is
/// repeated later.
pub(super) fn handle_page(context: &mut Context, client: ClientId, is_from_owner: bool) {
    if !is_from_owner || !may_complete(context, client) {
        context.snapshots.schedule_snapshot(client);
    }
}

/// Whether a snapshot of last values is being sent to this client, and can still be reported as
/// complete.
pub(super) fn is_valid(context: &Context, client: ClientId) -> bool {
    context.snapshots.phase(client) == Some(Phase::Reading) && may_complete(context, client)
}

/// Tells a watcher whether its snapshot is complete. Does nothing while last values are still being
/// read for any of its subscriptions.
pub(super) fn handle_end(context: &mut Context, client: ClientId) {
    match context.snapshots.phase(client) {
        _ if context.catching_up.contains(client) => {}
        Some(Phase::Reading) => enter(context, client, Phase::Complete),
        Some(Phase::Due) => enter(context, client, Phase::Due),
        _ => {}
    }
}

/// Confirms a client's subscription to `prefix` with `$zmesh.ready`. A watcher first gets the
/// notice `pending` on `$zmesh.current`, from which it learns that this node supports snapshots.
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
    if has_tenure && may_drop && unread_bytes(context, client) < MAX_UNREAD_BYTES {
        queue(context, client, segment, None)
    } else {
        context.notify_client(client, segment)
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
    if let Some(client) = context.clients.get_mut(id)
        && client.refill(&held, &mut context.stats, context.now)
    {
        context.outputs.push_back(Output::Client(id));
    }
}

/// The bytes in a client's queue that belong to snapshots, or to last values that are resent
/// because the client had missed them.
pub(super) fn unread_bytes(context: &Context, client: ClientId) -> usize {
    let client = context.clients.get(client);
    client.map_or(0, |it| it.queue().refill_bytes())
}

/// The prefixes that a client subscribes to, except those of system topics and groups.
pub(crate) fn prefixes(context: &Context, client: ClientId) -> impl Iterator<Item = &[u8]> {
    context
        .clients
        .get(client)
        .into_iter()
        .flat_map(|it| it.subscribed().prefixes())
        .map(Vec::as_slice)
        .filter(|it| !is_reserved(it))
}

fn prefixes_with_values(context: &Context, client: ClientId) -> BTreeSet<Vec<u8>> {
    let with_values = prefixes(context, client).filter(|it| context.orders.may_have_state(it));
    with_values.map(<[u8]>::to_vec).collect()
}

fn take_skipped_value(context: &mut Context, client: ClientId) -> bool {
    let client = context.clients.get_mut(client);
    client.is_some_and(|it| it.take_skipped_value())
}

fn may_complete(context: &Context, client: ClientId) -> bool {
    context.mesh.strict_coverage() == Coverage::Complete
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
    watcher.phase = phase;
    watcher.next_at = context.now + pause;
    watcher.backoff = backoff;

    let progress = context.clients.progress(client);
    if progress.is_none_or(|it| it.has_tenure()) {
        queue(context, client, system::current(word), None);
    }
}
