//! Decides which acked messages an edge stores in an outbox for its hub, and sends them there.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zmesh_partition::Partition;
use zmesh_zmtp::frames::first_frame;

use super::facts::Facts;
use super::record;
use super::sessions::{Sessions, Slot};
use crate::base::Base;
use crate::edges::Broken;
use crate::edges::context::{Context, fits};
use crate::edges::stream::Stream;
use crate::edges::terms::TOO_LARGE;
use crate::edges::timers::{DEMAND_STORE_PAUSE, GROUP_NEWS_DELAY, LATE_GROUP_WITHIN};
use crate::invariants::invariant;
use crate::mesh::Time;
use crate::names::{MESSAGES_OUTBOX, Prefixes, groups, is_reserved};
use crate::pubsub::{no_credit_mark, plain};
use crate::queues::OutboxEntry;
use crate::wire::edges::{
    Fact, Frame, Kind, MAX_GROUPS, MAX_ITEMS, MESSAGE_WINDOW, Notice, OutboxId, Terms, cost_of,
    encode,
};

const OUTBOX: Bytes = Bytes::from_static(MESSAGES_OUTBOX);

/// The internal queue in which the edge persists the hub's demand. The same node owns this queue
/// and the outbox of acked messages.
const DEMAND: Bytes = Bytes::from_static(b"$zmesh.uplink demand");

/// A tag for extra entries in the hub's demand as stored on the edge's disk. Such an entry has a
/// prefix of messages that the edge has acked but not put into the outbox. So the edge can tell
/// even after a restart that a new group at the hub has missed them.
const UNSTORED: &[u8] = b"$zmesh.unstored ";

/// The outbox of acked messages counts as full from this fraction of its size limit on, until it
/// falls below [`HAS_ROOM`]. The remaining space is for messages that are already on their way into
/// the outbox, so that their publishers never wait for the uplink.
const FULL: f64 = 0.9;
const HAS_ROOM: f64 = 0.8;

/// The edge's outbox of acked messages, and the uplink session that sends them to the hub.
///
/// Invariant: a message stays in the outbox until the hub's subscribers and groups have it. Each
/// session sends the outbox in order, from its first message on.
#[derive(Debug, Default)]
pub(super) struct Messages {
    /// The hub's last known demand: the prefixes whose acked messages it wants, and the names of
    /// the groups and subscribers that receive them there.
    demand: Option<BTreeSet<Bytes>>,
    /// Whether the hub's demand as stored on the edge's disks has been merged into `demand`. The
    /// stored copy can arrive some time after this node has become the outbox's owner.
    is_loaded: bool,
    is_stored: bool,
    next_store: Time,
    /// The prefixes of recent messages that the edge has acked but not put into the outbox, because
    /// it knew of no receiver at the hub.
    unstored: Prefixes,
    /// The hub's demand when the edge last counted the messages that the hub's groups have missed.
    /// Only a group that is not in this set can have missed messages since.
    reviewed: BTreeSet<Bytes>,
    /// Whether this node knows which acked messages to store for the hub: it has the hub's demand,
    /// or the hub is too old to take any.
    is_settled: bool,
    is_full: bool,
    /// Whether the hub spoke version 1 of the uplink protocol at the last contact. Such a hub
    /// cannot take messages from an outbox, so the edge must store none.
    is_hub_old: bool,
    is_online: bool,
    /// Whether the edge was online at the previous call of `sync_demand`.
    was_online: bool,
    slot: Slot,
    /// The position in the outbox after which sending continues.
    after: u64,
    /// How often the outbox had been reordered when it was last read. If that count changes,
    /// positions are invalid, and reading restarts at the first message.
    moves: u64,
    /// The sent messages that the hub has not answered yet, each with the bytes that it occupies in
    /// the send window.
    sent: BTreeMap<OutboxId, usize>,
    sent_bytes: usize,
}

impl Messages {
    pub(super) fn slot(&self) -> Slot {
        self.slot
    }

    pub(super) fn is_settled(&self) -> bool {
        self.is_settled
    }

    pub(super) fn follow_hub(&mut self, sessions: &Sessions) {
        if let Some(terms) = sessions.terms() {
            self.is_hub_old = terms.protocol < 2;
        }
        self.is_online = sessions.terms().is_some();
    }

    /// Syncs the hub's demand, and whether the outbox is full, among the edge's nodes, which all
    /// follow the outbox's owner. Then tells the router which acked messages to store for the hub.
    pub(super) fn sync_demand(
        &mut self,
        context: &mut Context<'_>,
        facts: &mut Facts,
        local: &Prefixes,
    ) {
        let mesh = context.base.mesh();
        let owner = mesh.owner_of(Partition::of_topic(MESSAGES_OUTBOX));
        let is_owner = owner == Some(mesh.me());
        if self.demand.is_none() {
            self.demand = facts.any_demand().cloned();
        }

        if !is_owner && let Some(owner) = owner {
            for fact in facts.of(owner) {
                match fact {
                    Fact::Demand(demand) => self.demand = Some(demand.clone()),
                    Fact::OutboxFull(is_full) => self.is_full = *is_full,
                    _ => {}
                }
            }
        }

        self.is_loaded &= is_owner;
        self.is_stored &= is_owner;
        // Announce the hub's demand to the edge's other nodes, even if this node does not own the
        // outbox. So a joining node knows which messages to store before it accepts clients.
        if let Some(demand) = &self.demand {
            facts.share(context, Fact::Demand(demand.clone()));
        }
        facts.share(context, Fact::OutboxFull(is_owner && self.is_full));

        let names = self.demand.iter().flatten();
        let stores = !self.is_hub_old;
        self.is_settled = !stores || self.demand.is_some();
        let prefixes = names.filter(|it| stores && !is_reserved(it));
        let storing = context.base.patterns.router.storing();
        storing.wanted = prefixes.cloned().collect();
        storing.local = local.clone();
        storing.is_full = self.is_full;
        storing.refuses = context.common.settings.refuses_overflow;
        storing.is_edge = true;
        self.review_unstored(context);
    }

    /// Counts as dropped the acked messages that a group at the hub has missed, because the edge
    /// learned of the group too late to store them. Only groups whose clients ack are considered.
    fn review_unstored(&mut self, context: &mut Context<'_>) {
        let has_stayed_online = self.was_online && self.is_online;
        self.was_online = self.is_online;
        if !has_stayed_online {
            doubt_unstored(context);
        }

        let router = &mut context.base.patterns.router;
        let is_counting = !router.storing().unstored.is_empty();
        if let Some(demand) = &self.demand
            && (self.is_online || !is_counting)
        {
            if is_counting {
                let all = prefixes_with_credit(demand, demand.iter());
                let new = prefixes_with_credit(demand, demand.difference(&self.reviewed));
                router.count_unstored(&all, &new);
            }
            if self.reviewed != *demand {
                self.reviewed.clone_from(demand);
            }
        }

        // Forget the counts of acked messages that were not stored for the hub, but only after
        // twice the uplink's timeout. By then, every node has noticed if the uplink was broken, in
        // which case an unknown group at the hub may have missed these messages.
        let unstored = &mut router.storing().unstored;
        unstored.expire(2 * context.common.pings.silence(), context.now);

        let prefixes = unstored.to_stored();
        self.is_stored &= prefixes == self.unstored;
        self.unstored = prefixes;
    }

    /// Makes the next send scan the outbox from its start. A dead letter that is retried can
    /// reenter the outbox in front of messages that were already sent.
    pub(super) fn handle_tick(&mut self) {
        invariant("the window counts exactly the unanswered messages", || {
            self.sent.values().sum::<usize>() == self.sent_bytes
        });
        self.after = 0;
    }

    /// Sends the outbox of acked messages to the hub and reads the answers, if this node owns that
    /// outbox. Returns whether the hub's demand has changed, or the outbox has become or ceased to
    /// be full.
    pub(super) fn advance(&mut self, context: &mut Context<'_>, sessions: &mut Sessions) -> bool {
        let base = &*context.base;
        let owner = base.mesh().owner_of(Partition::of_topic(MESSAGES_OUTBOX));
        if owner != Some(base.mesh().me()) || base.disk.is_restoring() {
            sessions.close(self.slot);
            return false;
        }

        let is_full = self.lacks_room(base);
        let mut has_changed = self.is_full != is_full;
        self.is_full = is_full;
        if !self.is_loaded && self.load_demand(context.base) {
            // Restart the uplink session, because the disk has added to the hub's groups and
            // subscribers that the edge remembers. The hub must hold messages back for these
            // receivers, and gets their list only at the start of a session.
            sessions.close(self.slot);
            has_changed = true;
        }

        if self.is_loaded && self.demand.is_none() {
            self.demand = Some(BTreeSet::new());
            has_changed = true;
        }

        if let Some(terms) = sessions.terms().filter(|it| it.protocol >= 2).cloned() {
            match self.exchange(context, sessions, &terms) {
                Ok(is_new) => has_changed |= is_new,
                Err(Broken) => sessions.close(self.slot),
            }
        }
        self.store_demand(context);
        has_changed
    }

    /// Reads from the disks which messages the hub wants. Returns whether that has added anything
    /// to `demand`.
    fn load_demand(&mut self, base: &mut Base) -> bool {
        self.is_loaded = base.queues().may_deliver(&DEMAND);
        let stored = record::all(base, &DEMAND)
            .last()
            .and_then(|it| postcard::from_bytes::<BTreeSet<Bytes>>(&it).ok());
        let (unstored, names): (Vec<_>, Vec<_>) = stored
            .into_iter()
            .flatten()
            .partition(|it| it.starts_with(UNSTORED));
        if self.is_loaded {
            if !unstored.is_empty() {
                self.reviewed = names.iter().cloned().collect();
            }
            self.unstored = unstored
                .iter()
                .map(|it| it.slice(UNSTORED.len()..))
                .collect();
            base.patterns
                .router
                .storing()
                .unstored
                .restore(self.unstored.clone());
        }

        let mut has_added = false;
        for name in names {
            has_added |= self.demand.get_or_insert_default().insert(name);
        }
        has_added
    }

    fn lacks_room(&self, base: &Base) -> bool {
        let limit = if self.is_full { HAS_ROOM } else { FULL };
        base.queues().usage_of(&OUTBOX) >= limit || base.disk.lacks_room()
    }

    fn store_demand(&mut self, context: &mut Context<'_>) {
        let waiting = context.base.queues().owner().waiting_in(&DEMAND);
        let Some(demand) = &self.demand else {
            return;
        };
        let has_content = waiting > 0 || !demand.is_empty() || !self.unstored.is_empty();
        let is_outdated = !self.is_stored || waiting != 1;
        let may_store =
            self.is_loaded && self.next_store <= context.now && context.base.mesh().knows_disks();
        if has_content && is_outdated && may_store {
            let unstored = self
                .unstored
                .iter()
                .map(|it| Bytes::from([UNSTORED, it].concat()));
            let names: BTreeSet<_> = demand.iter().cloned().chain(unstored).collect();
            record::store(context, &DEMAND, &encode(&names));
            self.is_stored = true;
            self.next_store = context.now + DEMAND_STORE_PAUSE;
        }
    }

    /// Reads the hub's answers, and sends the next messages. Returns whether the hub's demand has
    /// changed.
    fn exchange(
        &mut self,
        context: &mut Context<'_>,
        sessions: &mut Sessions,
        terms: &Terms,
    ) -> Result<bool, Broken> {
        let is_new = sessions.open(&mut self.slot, &Kind::Messages, context.now);
        let Some(stream) = sessions.stream(self.slot) else {
            return Ok(false);
        };

        if is_new {
            self.after = 0;
            self.sent.clear();
            self.sent_bytes = 0;
            let added = self.demand.iter().flatten().cloned().collect();
            let removed = Vec::new();
            stream.send(&Frame::Subscribe { added, removed });
        }

        let mut has_changed = false;
        while let Some(frame) = stream.take()? {
            let (ids, refusal) = match frame {
                Frame::Subscribe { added, removed } => {
                    let demand = self.demand.get_or_insert_default();
                    for name in &removed {
                        demand.remove(name);
                    }
                    let room = MAX_ITEMS.saturating_sub(demand.len());
                    demand.extend(added.into_iter().take(room));
                    self.is_stored = false;
                    has_changed = true;
                    let gone: Vec<_> = removed.iter().filter_map(|it| groups::parts(it)).collect();
                    if !gone.is_empty() {
                        set_aside(context, &gone, demand);
                        sessions.close(self.slot);
                        return Ok(true);
                    }
                    continue;
                }
                Frame::Clock(sent) => {
                    if context.since(Some(sent)) > GROUP_NEWS_DELAY {
                        context.broadcast(&Notice::LateGroups);
                        doubt_unstored(context);
                    }
                    continue;
                }
                Frame::Pushed(ids) => (ids, None),
                Frame::Written(id, Err((_, text))) => (vec![id], Some(text)),
                _ => return Err(Broken),
            };
            for id in &ids {
                if let Some(cost) = self.sent.remove(id) {
                    self.sent_bytes -= cost;
                }
            }
            let queues = &mut context.base.patterns.queues;
            queues.end_in_outbox(&OUTBOX, &ids, refusal.as_deref(), context.now);
        }

        if self.is_loaded && context.base.queues().may_deliver(&OUTBOX) {
            self.send(context, stream, terms);
        }
        Ok(has_changed)
    }

    /// Sends the outbox's next committed messages, as far as the window allows. A message that
    /// exceeds the hub's limits is removed from the outbox with an error.
    fn send(&mut self, context: &mut Context<'_>, stream: &mut Stream, terms: &Terms) {
        let queues = &mut context.base.patterns.queues;
        let mut too_large = Vec::new();
        let moves = queues.owner().moves_in(&OUTBOX);
        if moves != self.moves {
            self.moves = moves;
            self.after = 0;
        }

        for OutboxEntry {
            position,
            is_committed,
            task,
        } in queues.outbox(&OUTBOX, self.after)
        {
            if !is_committed || self.sent_bytes >= MESSAGE_WINDOW || !stream.has_room() {
                break;
            }

            self.after = position;
            if self.sent.contains_key(&task.id) {
                continue;
            }

            let message = plain(&task.body);
            if fits(&message, terms.limits()) {
                let cost = cost_of(&message);
                self.sent.insert(task.id, cost);
                self.sent_bytes += cost;
                stream.send(&Frame::Publish(task.id, task.previous, message));
            } else {
                too_large.push(task.id);
            }
        }

        queues.end_in_outbox(&OUTBOX, &too_large, Some(TOO_LARGE), context.now);
    }
}

/// The topic prefixes of those groups in `names` whose clients have a credit, and so ack their
/// messages. The hub's `demand` tells which groups have none.
fn prefixes_with_credit<'a>(
    demand: &BTreeSet<Bytes>,
    names: impl Iterator<Item = &'a Bytes>,
) -> Prefixes {
    let with_credit = names.filter(|it| !demand.contains(&no_credit_mark(it)[..]));
    with_credit
        .filter_map(|it| groups::parts(it))
        .map(|(_, prefix)| Bytes::copy_from_slice(prefix))
        .collect()
}

/// Notes that the uplink was broken or stalled, so that the edge may not know all groups of the
/// hub. If the hub soon reports a new group, the recent messages that this node has not stored for
/// that group count as lost.
pub(super) fn doubt_unstored(context: &mut Context<'_>) {
    let storing = context.base.patterns.router.storing();
    storing.unstored.doubt(context.now + LATE_GROUP_WITHIN);
}

/// Turns messages in the outbox into dead letters if all of the hub's groups that wanted them are
/// `gone`. Without this, a group's consumer that is down when the edge reconnects would lose the
/// whole backlog, and nobody would notice.
fn set_aside(context: &mut Context<'_>, gone: &[(&[u8], &[u8])], demand: &BTreeSet<Bytes>) {
    let remaining: Vec<_> = demand.iter().filter_map(|it| groups::parts(it)).collect();
    if remaining.len() >= MAX_GROUPS {
        // Leave all messages in the outbox. The hub's list of groups may have been cut off at its
        // limit, so a group that is missing from the list may still exist.
        return;
    }

    let queues = &mut context.base.patterns.queues;
    let mut orphans: BTreeMap<&[u8], Vec<OutboxId>> = BTreeMap::new();
    for OutboxEntry { task, .. } in queues.outbox(&OUTBOX, 0).filter(|it| it.is_committed) {
        let message = plain(&task.body);
        let wants = |prefix: &[u8]| first_frame(&message).starts_with(prefix);
        if let Some(&(group, _)) = gone.iter().find(|(_, prefix)| wants(prefix))
            && !remaining.iter().any(|(_, prefix)| wants(prefix))
        {
            orphans.entry(group).or_default().push(task.id);
        }
    }

    for (group, ids) in orphans {
        let text = format!(
            "the hub no longer has the group {:?}: start a consumer, and retry",
            String::from_utf8_lossy(group)
        );
        queues.end_in_outbox(&OUTBOX, &ids, Some(&text), context.now);
    }
}
