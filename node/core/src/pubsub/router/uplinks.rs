//! The functions of publish/subscribe that only uplinks use.

use bytes::Bytes;
use zmesh_zmtp::frames::Span;

use super::Router;
use crate::mesh::{ClientId, Instance, Time};
use crate::names::{CASUAL_TOPIC, Prefixes, groups, is_reserved};
use crate::output::Output;
use crate::pubsub::{DropReason, Guarded, Storing, Unreceived, system};
use crate::wire::Stamp;

impl Router {
    /// A counter that changes whenever the subscriptions of any node in the mesh change, and
    /// when those of this node have reached all others.
    pub(crate) fn interest_version(&self) -> u64 {
        self.context.nodes.changes() + self.subscriptions.interest().ready()
    }

    /// The positions in a subscriber's queue, from its oldest waiting entry to its end. Positions
    /// number the entries in the order in which they were queued.
    pub(crate) fn client_positions(&self, client: ClientId) -> std::ops::Range<u64> {
        self.context.clients.positions(client)
    }

    /// The prefixes that this node and its peers subscribe to, once for each subscribing node. The
    /// `bool` is true only for a prefix of this node that has exactly one subscriber here.
    pub(crate) fn all_subscriptions(&self) -> impl Iterator<Item = (&[u8], bool)> {
        let own = self
            .subscriptions
            .interest()
            .prefixes()
            .map(|(it, clients)| (it, clients == 1));
        own.chain(
            self.subscriptions_of_peers()
                .map(|(_, prefix)| (prefix, false)),
        )
    }

    /// The prefixes that other nodes subscribe to, each with the subscribing node.
    pub(crate) fn subscriptions_of_peers(&self) -> impl Iterator<Item = (Instance, &[u8])> {
        self.context.peers.iter().flat_map(|peer| {
            let prefixes = peer.traffic.interest.beginning_with(b"");
            prefixes.map(|it| (peer.instance(), &it[..]))
        })
    }

    /// The prefixes that this node's clients subscribe to, without internal clients and reserved
    /// topics.
    pub(crate) fn subscriptions_of_programs(&self) -> impl Iterator<Item = &[u8]> {
        self.context
            .clients
            .iter()
            .filter(|(id, _)| !id.is_internal())
            .flat_map(|(_, client)| client.subscribed().prefixes())
            .map(Vec::as_slice)
            .filter(|it| !is_reserved(it))
    }

    /// At a hub: the prefixes of the local subscribers that edges wait for before they send the
    /// messages in their outboxes. Internal clients are left out, and so are clients that opt out
    /// by subscribing to [`CASUAL_TOPIC`]. A prefix counts only when all nodes know it, because the
    /// messages of an ordered topic pass through its owner.
    pub(crate) fn awaited_subscriptions(&self) -> impl Iterator<Item = &[u8]> {
        self.context
            .clients
            .iter()
            .filter(|(id, _)| !id.is_internal())
            .map(|(_, client)| client.subscribed().prefixes())
            .filter(|it| !it.contains(CASUAL_TOPIC))
            .flatten()
            .map(Vec::as_slice)
            .filter(|it| !is_reserved(it) && self.subscriptions.interest().is_ready(it))
    }

    /// The stamp of the last value of the topic `name`, if `message` is the value that this node's
    /// subscribers currently have.
    pub(crate) fn stamp_of(&self, name: &[u8], message: &[u8]) -> Option<Stamp> {
        let latest = &self.context.refresh.latest;
        let stamp = latest.stamp_of(name).time;
        (stamp > Stamp::ZERO && latest.is_known(message)).then_some(stamp)
    }

    /// Whether a client subscribes to exactly this prefix.
    pub fn subscribes(&self, client: ClientId, prefix: &[u8]) -> bool {
        self.context.clients.subscribes(client, prefix)
    }

    /// Whether all nodes know of all subscriptions of a client, and the initial last values of
    /// these subscriptions have been queued for the client.
    pub(crate) fn is_ready(&self, client: ClientId) -> bool {
        let mut prefixes = self
            .context
            .clients
            .get(client)
            .into_iter()
            .flat_map(|it| it.subscribed().prefixes());
        !self.context.catching_up.contains(client)
            && prefixes.all(|it| is_reserved(it) || self.subscriptions.interest().is_ready(it))
    }

    /// Delays a client's upcoming subscription to `prefix`: the client gets neither its last values
    /// nor its `$zmesh.ready` until [`Router::release_ready`] is called.
    pub(crate) fn withhold_ready(&mut self, client: ClientId, prefix: &[u8]) {
        self.subscriptions.withhold(client, prefix);
    }

    pub(crate) fn release_ready(&mut self, client: ClientId, prefix: &[u8], now: Time) {
        self.subscriptions
            .release_withheld(self.context.at(now), client, prefix);
    }

    /// Notes that this node is an edge, whose last values are copies of the hub's values.
    pub(crate) fn set_edge(&mut self) {
        self.context.refresh.is_cache = true;
    }

    /// At an edge: the state that decides which acked messages go into the outbox for the hub.
    pub(crate) fn storing(&mut self) -> &mut Storing {
        &mut self.origin.storing
    }

    /// At an edge: counts as dropped the acked messages that a group at the hub has missed, because
    /// the edge was offline and did not know of that group. `prefixes` are the topic prefixes of
    /// all groups at the hub, and `new` those of the groups that the edge has just learned of.
    pub(crate) fn count_unstored(&mut self, prefixes: &Prefixes, new: &Prefixes) {
        let storing = &mut self.origin.storing;
        let [prefixes, new] = [prefixes, new].map(|it| it.and(&storing.wanted));
        let missed = storing.unstored.take_missed(&prefixes, &new);
        let stats = &mut self.context.stats;
        stats.drop(
            DropReason::InterestUnknown,
            missed.messages,
            missed.bytes as usize,
        );
    }

    /// Whether this edge's outbox is full, and how many messages were published while it was full.
    pub(crate) fn overflow(&self) -> (bool, u64) {
        (self.origin.storing.is_full, self.origin.storing.overflowed)
    }

    /// At an edge: the acked messages that nobody has got, because the hub forbids their topics.
    pub fn forbidden(&self) -> Option<&Unreceived> {
        self.origin.storing.forbidden.as_ref()
    }

    /// The other acked messages that had no subscriber, group or `keep` rule.
    pub fn unwanted(&self) -> Option<&Unreceived> {
        self.origin.storing.unwanted.as_ref()
    }

    /// Whether an acked message of this size on `topic` would be published now, instead of being
    /// held back or refused.
    pub(crate) fn takes_acked(&mut self, topic: &[u8], bytes: usize, now: Time) -> bool {
        let context = self.context.at(now);
        !context.has_stood_still()
            && !self.members.joining.is_paused()
            && self.origin.refusal(context, topic, bytes).is_none()
    }

    /// The queues of the groups that get the messages of a topic.
    pub(crate) fn groups_of(&mut self, topic: &[u8]) -> Vec<Bytes> {
        self.context.nodes.trim();
        self.origin.groups.queues_of(&self.context.nodes, topic)
    }

    /// Creates or removes a group that collects published messages even though no client has joined
    /// it. An edge uses such groups to fill its outbox.
    pub(crate) fn set_group(&mut self, name: &[u8], exists: bool) {
        if exists {
            self.subscriptions.keep(&mut self.context, name)
        } else {
            self.subscriptions.release(&mut self.context, name)
        }
    }

    /// At an edge: publishes last values that have come from the hub. They are not put into the
    /// edge's outbox, so that they do not go back to the hub.
    pub(crate) fn publish_for_hub(
        &mut self,
        client: ClientId,
        chunk: &Bytes,
        spans: &[Span],
        now: Time,
    ) {
        let context = self.context.at(now);
        let owner = &mut self.owner;
        let receiver = &mut self.receiver;
        let before = context.outputs.len();
        self.origin
            .handle_publish(context, owner, receiver, client, chunk, spans);
        for output in context.outputs.range_mut(before..) {
            if let Output::Grouped(messages) = output {
                messages.retain(|it| !groups::is_nameless(&it.queue));
            }
        }
    }

    /// At an edge: publishes last values that have come from the hub, as a conditional write. The
    /// topic's owner stores them only if the topic's current value meets the condition `run.guard`.
    pub(crate) fn publish_guarded(&mut self, client: ClientId, run: &Guarded, now: Time) {
        let context = self.context.at(now);
        let origin = &mut self.origin;
        if !origin.publish_guarded(context, &mut self.owner, &mut self.receiver, client, run) {
            self.publish_for_hub(client, &run.chunk, &run.spans, now);
        }
    }

    /// Tells the subscribers of `topics` that an uplink has lost messages. The report goes only to
    /// clients that subscribe to `$zmesh.dropped`, and not to the client `except`.
    pub(crate) fn report_gap(&mut self, topics: &Prefixes, except: ClientId, now: Time) {
        let context = self.context.at(now);
        let mut totals: Vec<_> = context
            .clients
            .iter()
            .filter(|(id, client)| {
                let mut prefixes = client.subscribed().prefixes().iter();
                **id != except
                    && client.subscribed().wants_dropped()
                    && prefixes.any(|it| !is_reserved(it) && topics.overlaps(it))
            })
            .map(|(id, it)| (*id, it.queue().dropped()))
            .collect();
        totals.sort_unstable();
        for (client, total) in totals {
            context.notify_client(client, system::lost_by_uplink(total));
        }
    }
}
