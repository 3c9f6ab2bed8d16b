//! Moves the subscriptions of a client to another node, by their `gates`.

use zmesh_zmtp::frames::WIDEST;

use super::Router;
use crate::mesh::{ClientId, Time};
use crate::output::Output;
use crate::pubsub::publish::owner::message_at;
use crate::pubsub::subscribers::receiver::push;
use crate::wire::edges::Passed;

/// No version of the subscriptions, which the last barrier of a drain has, is as high.
const FIRST_FLUSH: u64 = 1 << 63;

impl Router {
    /// The subscriptions of some clients may move to other nodes from now on.
    pub(crate) fn expect_moves(&mut self) {
        self.context.gates.begin_counting();
    }

    /// Asks all members for a confirmation that follows the messages that they have matched.
    pub(crate) fn request_flush(&mut self) -> u64 {
        let context = &mut self.context;
        let links = context
            .peers
            .members()
            .map(|it| Output::Link(it.instance()));
        context.outputs.extend(links);
        *(context.flush).insert(context.flush.map_or(FIRST_FLUSH, |it| it + 1))
    }

    /// Whether these messages have arrived. `None` if the subscriptions here have ended first.
    pub(crate) fn has_passed(&self, flush: u64) -> Option<bool> {
        let mut peers = self.context.peers.awaited();
        let has_passed = peers.all(|it| it.traffic.flush.has_passed(flush));
        (!self.context.clients.is_withdrawn()).then_some(has_passed)
    }

    /// The client gets no further messages. Returns what it has had, if that is known.
    pub(crate) fn shut_gate(&mut self, client: ClientId) -> Option<Vec<Passed>> {
        self.context.gates.shut(client)
    }

    /// The messages for a new client wait for [`Router::open_gate`].
    pub(crate) fn hold_gate(&mut self, client: ClientId) {
        self.context.gates.hold(client);
    }

    /// The client gets all that its former node has not passed. `None` if some of that is lost.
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
            // No publisher waits for an uplink.
            push(context, &[client.0], lane, None, segment);
        }
        Some(())
    }
}
