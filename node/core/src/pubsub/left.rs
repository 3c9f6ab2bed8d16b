//! Messages that a node has not handed over yet: a draining node waits until there are none.

use std::collections::BTreeMap;

use super::router::Router;
use crate::mesh::Instance;
use crate::stats::Amount;

/// Messages that this node still has to hand over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Left {
    /// Messages from this node's clients that are not done, by the node that matches them.
    pub undone: BTreeMap<Instance, Amount>,
    /// Messages that this node matched and sent, by the node that has not acked them. A message
    /// counts once for each such node.
    pub unacked: BTreeMap<Instance, Amount>,
}

impl Router {
    /// What this node still has to hand over. It looks at every message, so it must not be called
    /// often.
    pub fn left(&self) -> Left {
        let mut left = Left::default();
        let in_flight = &self.origin.in_flight;
        for (target, record) in in_flight.outbox.undone() {
            let amount = left.undone.entry(target).or_default();
            amount.add(record.header.count.into(), record.body.len());
        }
        if in_flight.direct.messages > 0 {
            let amount = left.undone.entry(self.context.me).or_default();
            amount.add(in_flight.direct.messages, in_flight.direct.bytes);
        }
        for peer in self.context.peers.iter() {
            let tallies = peer.tallies();
            let amounts = tallies.map(|it| (it.messages, it.bytes));
            let (messages, bytes) = amounts.fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
            if messages > 0 {
                let amount = left.unacked.entry(peer.instance()).or_default();
                amount.add(messages, bytes);
            }
        }
        left
    }

    /// Whether everything from this node's clients is done and other nodes have acked everything.
    /// Acked messages do not count until clients are disconnected: their publishers continue until
    /// then, so there might never be a moment without one.
    pub fn is_drained(&self) -> bool {
        let go_on = !self.context.clients.is_withdrawn();
        let in_flight = &self.origin.in_flight;
        let mut undone = in_flight.outbox.undone();
        let all = in_flight.direct.unasked == 0 && (go_on || in_flight.direct.messages == 0);
        all && undone.all(|(_, record)| go_on && record.acked_on.is_some())
    }
}
