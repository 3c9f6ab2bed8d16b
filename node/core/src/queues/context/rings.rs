//! The rings before the current one, which tell where a queue may come from.

use std::collections::VecDeque;
use std::sync::Arc;

use zmesh_partition::Partition;

use crate::mesh::{Instance, Ring, Time};

/// How long a new owner waits for the tasks of the former one, so that tasks keep their order.
pub(in crate::queues) const HANDOFF_TIMEOUT: Time = Time::from_secs(2);

/// How long a new owner waits for workers' registrations.
pub(in crate::queues) const REGISTRATION_TIMEOUT: Time = Time::from_millis(500);

/// How many former rings are remembered.
const MAX_FORMER_RINGS: usize = 8;

/// The rings before this one, and when each was replaced.
///
/// **Invariant:** they are in order, and the last one stays however old it is.
#[derive(Debug, Default)]
pub(in crate::queues) struct FormerRings(VecDeque<(Arc<Ring>, Time)>);

impl FormerRings {
    pub(super) fn push(&mut self, former: Arc<Ring>, now: Time) {
        self.0.retain(|(_, until)| now < *until + HANDOFF_TIMEOUT);
        if self.0.len() >= MAX_FORMER_RINGS {
            self.0.pop_front();
        }
        self.0.push_back((former, now));
    }

    /// Whether the ring has changed so recently that former owners may still hand off queues, or
    /// not know yet which tasks are done.
    pub(in crate::queues) fn is_recent(&self, now: Time) -> bool {
        let last = self.0.back();
        now < last.map_or(Time::ZERO, |(_, until)| *until) + 2 * HANDOFF_TIMEOUT
    }

    /// The owner of a queue in the ring before this one.
    pub(in crate::queues) fn owner_of(&self, queue: &[u8]) -> Option<Instance> {
        self.0.back().and_then(|(ring, _)| first_owner(ring, queue))
    }

    /// Whether a node has owned a queue so recently that the next owner delivers nothing yet.
    pub(super) fn has_just_owned(&self, node: Instance, queue: &[u8], now: Time) -> bool {
        let mut rings = self.0.iter().filter(|it| now < it.1 + REGISTRATION_TIMEOUT);
        rings.any(|(ring, _)| first_owner(ring, queue) == Some(node))
    }

    /// The recent owners other than this node, if known, and until when, beginning with the last.
    /// There can be several, since nodes may join in a row.
    pub(in crate::queues) fn other_owners_of(
        &self,
        me: Instance,
        queue: &[u8],
        now: Time,
    ) -> impl Iterator<Item = (Option<Instance>, Time)> {
        let rings = self.0.iter().rev();
        rings
            .take_while(move |(_, until)| now < *until + HANDOFF_TIMEOUT)
            .map(|(ring, until)| (first_owner(ring, queue), *until))
            .filter(move |(owner, _)| *owner != Some(me))
    }
}

fn first_owner(ring: &Ring, queue: &[u8]) -> Option<Instance> {
    ring.owner(Partition::of_topic(queue))
}
