//! Moves the subscriptions of a client to another node: see `subscribers/gates.rs`.

use zmesh_zmtp::frames::WIDEST;

use super::Router;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::pubsub::publish::owner::message_at;
use crate::pubsub::subscribers::receiver::push;
use crate::wire::edges::Passed;

/// The first number that [`Router::request_flush`] uses. A drain numbers its final request by the
/// version of the subscriptions, which never gets this high, so the two cannot collide.
const FIRST_FLUSH: u64 = 1 << 63;

impl Router {
    /// The subscriptions of some clients may move to other nodes from now on.
    pub(crate) fn expect_moves(&mut self) {
        self.context.gates.begin_counting();
    }

    /// Asks all members to confirm that they have sent the messages that they have matched so far.
    /// Returns the number of this flush.
    pub(crate) fn request_flush(&mut self) -> u64 {
        let context = &mut self.context;
        let links = context
            .peers
            .members()
            .map(|it| Output::Link(it.instance()));
        context.outputs.extend(links);
        *(context.flush).insert(context.flush.map_or(FIRST_FLUSH, |it| it + 1))
    }

    /// Whether all living members have answered the [`Router::request_flush`] with this number.
    /// `None` if this node has removed its subscriptions in order to stop.
    pub(crate) fn has_passed(&self, flush: u64) -> Option<bool> {
        let mut peers = self.context.peers.awaited();
        let has_passed = peers.all(|it| it.traffic.flush.has_passed(flush));
        (!self.context.clients.is_withdrawn()).then_some(has_passed)
    }

    /// Stops queuing messages for a client that moves to another node. Returns the sequence numbers
    /// up to which this node has delivered, if they are known, so that the new node can continue
    /// there.
    pub(crate) fn shut_gate(&mut self, client: ClientId) -> Option<Vec<Passed>> {
        self.context.gates.shut(client)
    }

    /// The messages for a new client wait for [`Router::open_gate`].
    pub(crate) fn hold_gate(&mut self, client: ClientId) {
        self.context.gates.hold(client);
    }

    /// Queues the messages that were held back for a client that has moved here, except those that
    /// its former node has delivered according to `passed`. Returns `None` if some are lost.
    pub(crate) fn open_gate(
        &mut self,
        client: ClientId,
        passed: Vec<Passed>,
        now: Time,
    ) -> Option<()> {
        let context = self.context.at(now);
        for segment in context.gates.open(client, passed, now)? {
            let first = message_at(&segment.bytes, 0, WIDEST).ok()?;
            let set = context.clients.matcher.find(first.topic(&segment.bytes));
            let lane = context.clients.matcher.wanted_by(set).1;
            // The client is an uplink, for which no publisher waits, so a full queue is ignored.
            push(context, &[client.0], lane, None, segment);
        }
        Some(())
    }
}
