//! Measures the data that waits for the uplink, at all nodes of an edge and at its hub.

use std::collections::BTreeMap;

use super::Edge;
use super::outboxes::is_outbox;
use super::sessions::Slot;
use crate::base::Base;
use crate::edges::context::Context;
use crate::edges::waits::{Lag, Report, merged};
use crate::mesh::{ClientId, Instance, Time};
use crate::names::{MESSAGES_OUTBOX, VALUES_OUTBOX};
use crate::queues::LongestWait;
use crate::settings::Right;
use crate::wire::edges::waits::{Item, Reason, Wait};
use crate::wire::edges::{Notice, Packet};

/// Statistics on the data that waits to cross the uplink, as measured by this node, the edge's
/// other nodes and the hub.
///
/// Invariant: the statistics that were exchanged with the hub (`from_hub`, `to_hub`) are reset
/// whenever this node's `connection` to the hub changes.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// This node's latest statistics on the data that waits for the uplink. If this node holds the
    /// uplink, they include those of the hub.
    own: Vec<Wait>,
    shared: Report,
    members: BTreeMap<Instance, Report>,
    connection: Option<ClientId>,
    from_hub: Report,
    to_hub: Report,
    /// For each kind of data, the number of the uplink session that carries it, and a tracker of
    /// how long the data waits in that session.
    lags: BTreeMap<Item, (u64, Lag)>,
}

impl Waits {
    pub(super) fn all(&self, now: Time) -> Vec<Wait> {
        let others = self.members.values().flat_map(|it| it.read(now));
        merged(others.chain(self.own.iter().copied()))
    }

    pub(super) fn notice(&self, now: Time) -> Notice {
        Notice::Waits(self.shared.read(now).collect())
    }

    pub(super) fn handle_member(&mut self, member: Instance, waits: Vec<Wait>, now: Time) {
        self.members.insert(member, Report::new(waits, now));
    }

    pub(super) fn handle_hub(&mut self, connection: ClientId, waits: &[Wait], now: Time) {
        self.follow(Some(connection));
        self.from_hub = Report::new(waits.iter().copied().filter(|it| it.is_to_edge), now);
    }

    fn follow(&mut self, connection: Option<ClientId>) {
        if self.connection != connection {
            self.connection = connection;
            self.from_hub = Default::default();
            self.to_hub = Default::default();
        }
    }
}

impl Edge {
    /// Measures how much data waits for the uplink, and for how long. Sends changed statistics to
    /// the edge's other nodes and to the hub.
    pub(super) fn watch_waits(&mut self, context: &mut Context<'_>) {
        let base = &*context.base;
        let now = context.now;
        let queues = base.queues().owner().longest_waits(now);
        let mut own: Vec<_> = queues
            .filter_map(|it| self.wait_in_queue(base, it))
            .collect();
        if let Some((client, slot)) = self.topics.source() {
            let queued = base.router().client_positions(client);
            let count = base.router().client_waiting(client).messages;
            own.extend(self.wait_in_session(Item::Messages, slot, queued, count, now));
        }

        let (slot, (count, oldest)) = self.requests.waiting(now);
        own.extend(self.wait_in_session(Item::Requests, slot, 0..0, 0, now));
        own.extend(oldest.map(|age| self.wait(Item::Requests, Reason::Line, count, age)));
        let waits = &mut self.waits;
        waits.follow(self.uplink.connection());
        waits.members.retain(|it, _| base.mesh().is_live(*it));
        waits.own = merged(own.into_iter().chain(waits.from_hub.read(now)));
        if let Some(update) = waits.shared.update(waits.own.clone(), now) {
            context.broadcast(&Notice::Waits(update));
        }

        let knows_waits = self.uplink.terms().is_some_and(|it| it.protocol >= 2);
        if knows_waits && let Some(connection) = waits.connection {
            let mut all = waits.all(now);
            all.retain(|it| !it.is_to_edge && it.reason != Reason::Offline);
            if let Some(update) = waits.to_hub.update(all, now) {
                context.write(connection, &Packet::Waits(update));
            }
        }
    }

    fn wait_in_queue(&self, base: &Base, longest: LongestWait<'_>) -> Option<Wait> {
        let LongestWait { queue, count, age } = longest;
        let (item, slot, is_refused) = match &queue[..] {
            VALUES_OUTBOX => {
                let is_held = self.keeper.held().next().is_some();
                (Item::Values, self.keeper.slot(), is_held)
            }
            MESSAGES_OUTBOX => (Item::Messages, self.messages.slot(), false),
            _ if is_outbox(queue, self.rules.local()) => {
                let terms = self.sessions.terms();
                let is_denied = terms.is_some_and(|it| !it.allowed(Right::Push).covers(queue));
                (Item::Tasks, self.outboxes.slot(), is_denied)
            }
            _ => return None,
        };
        let reason = match self.sessions.peek(slot) {
            _ if is_refused => Reason::Refused,
            _ if !base.queues().may_deliver(queue) => Reason::Paused,
            Some(stream) if stream.backlog() > 0 => Reason::Line,
            _ => Reason::Hub,
        };
        Some(self.wait(item, reason, count, age))
    }

    fn wait_in_session(
        &mut self,
        item: Item,
        slot: Slot,
        queued: std::ops::Range<u64>,
        count: u64,
        now: Time,
    ) -> Option<Wait> {
        let (number, lag) = self.waits.lags.entry(item).or_default();
        if *number != slot.number() {
            *number = slot.number();
            *lag = Lag::default();
        }
        let age = lag.sample(queued, self.sessions.peek(slot)?, now)?;
        Some(self.wait(item, Reason::Line, count, age))
    }

    /// Describes data that waits to go to the hub. While the edge is offline, the reported reason
    /// is `Offline` instead of `reason`.
    fn wait(&self, item: Item, reason: Reason, count: u64, age: Time) -> Wait {
        Wait {
            is_to_edge: false,
            item,
            reason: if self.has_terms() {
                reason
            } else {
                Reason::Offline
            },
            count,
            age,
        }
    }
}
