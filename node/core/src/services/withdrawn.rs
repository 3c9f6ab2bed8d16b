//! The requests that their callers have withdrawn, and that may still wait at this node.

use std::collections::{HashSet, VecDeque};

use foldhash::fast::FixedState;

use crate::wire::services::{Margin, RequestId};

/// How many withdrawn requests a node remembers: as many as a service can have in flight by
/// default. A request that is forgotten here can still run until its timeout.
const MAX_WITHDRAWN: usize = 10_000;

/// A search in the queues would take too long when thousands of callers give up at once. So each
/// request is looked up here when its turn comes.
///
/// Invariant: `order` has the ids of `ids`, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Withdrawn {
    ids: HashSet<RequestId, FixedState>,
    order: VecDeque<RequestId>,
}

impl Withdrawn {
    pub(super) fn insert(&mut self, id: RequestId) {
        if id != id.of_all_attempts() || !self.ids.insert(id) {
            return;
        }
        self.order.push_back(id);
        if self.order.len() > MAX_WITHDRAWN
            && let Some(oldest) = self.order.pop_front()
        {
            self.ids.remove(&oldest);
        }
    }

    /// The current margin of request `id`, which has arrived with `margin`.
    pub(super) fn margin_of(&self, id: RequestId, margin: Margin) -> Margin {
        if self.ids.contains(&id.of_all_attempts()) {
            Margin::ALL
        } else {
            margin
        }
    }
}
