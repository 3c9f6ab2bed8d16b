//! Sends updates in rounds of gossip, while there are any. Other packets carry updates, too.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use rand::seq::SliceRandom;

use super::context::Context;
use super::targets::RECENT;
use crate::id::NodeId;
use crate::packet::Body;

/// Bytes of records in a packet of a gossip round.
const ROUND_LOAD: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct Dissemination {
    next_round: Duration,
}

impl Dissemination {
    pub(super) fn deadline(&self, context: &Context) -> Duration {
        let idle = context.rumors.is_empty() || !context.table.has_others();
        if idle { Duration::MAX } else { self.next_round }
    }

    /// Sends updates to a few random members. In a large mesh, these are chosen from the recently
    /// probed ones, which are a random part of all and change slowly. So connections are used for
    /// more than one packet, and updates spread as fast as among all members.
    pub(super) fn due(&mut self, context: &mut Context, probed: &VecDeque<NodeId>) {
        if context.now < self.deadline(context) {
            return;
        }

        self.next_round = context.now + context.config.gossip_interval;
        let table = &context.table;
        let mut others: Vec<NodeId> = if table.live().len() <= RECENT || probed.len() < RECENT {
            table.others().collect()
        } else {
            probed
                .iter()
                .copied()
                .filter(|&id| table.is_live(id))
                .collect()
        };

        let (chosen, _) = others.partial_shuffle(&mut context.rng, context.config.gossip_fanout);
        // A helper passes the updates on to a member that this node does not reach.
        let helper = chosen
            .iter()
            .filter(|&&id| !context.reaches(id))
            .flat_map(|&id| context.proven_helpers(id))
            .find(|id| !chosen.contains(id));
        for id in helper.into_iter().chain(chosen.iter().copied()) {
            if context.rumors.is_empty() {
                break;
            }
            context.send_with_piggyback(id, Body::Gossip, ROUND_LOAD);
        }
    }
}
