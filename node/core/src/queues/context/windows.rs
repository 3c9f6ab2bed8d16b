//! Flow control for sending copies of queues. A window limits the unacked pieces for each receiving
//! node, and the queues take turns at using it.
//!
//! The receiver acks a piece after syncing it, so copies move at the pace of the receiver's disk.
//! New tasks of all queues need the same link and disk. To avoid delaying them, a window shrinks
//! when the acks of its pieces become slow.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::line::Line;
use crate::invariants::invariant;
use crate::mesh::{Instance, Time};
use crate::queues::timers::WINDOW_TARGET_DELAY;

/// The node that receives pieces of a queue's copy, as the queue's new owner or as its replica.
/// Each role has its own send window, because a new owner acks a piece only after passing it on to
/// its own replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queues) enum Route {
    Owner(Instance),
    Replica(Instance),
}

/// The room that one piece of a queue's copy occupies in a send window until the piece is acked.
#[derive(Debug)]
#[must_use = "it must be acked or released"]
pub(in crate::queues) struct Permit {
    route: Route,
    weight: usize,
    sent_at: Time,
}

/// Limits the sent but unacked pieces of queue copies. Each receiving node has one window as a new
/// owner, and one as a replica.
///
/// **Invariant:** a window's `used` is the sum of the weights (estimated bytes) of its unacked
/// pieces.
#[derive(Debug)]
pub(in crate::queues) struct Windows {
    max_bytes: usize,
    routes: BTreeMap<Route, Window>,
    /// The queue whose turn it is to send a piece of its copy, and the receiver for whose window it
    /// has waited.
    turn: Option<(Route, Bytes)>,
}

#[derive(Debug)]
struct Window {
    used: usize,
    size: usize,
    fastest: Time,
    acked_at: Time,
    waiting: Line,
}

impl Permit {
    pub(in crate::queues) fn sent_at(&self) -> Time {
        self.sent_at
    }
}

impl Windows {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            routes: BTreeMap::new(),
            turn: None,
        }
    }

    /// Whether a queue may send a piece of its copy to this receiver now. If not, the queue is put
    /// in line for the receiver's window, and gets a turn later.
    pub(in crate::queues) fn admits(&mut self, route: Route, queue: &Bytes) -> bool {
        let has_turn = self
            .turn
            .take_if(|(turn_route, turn_queue)| *turn_route == route && turn_queue == queue)
            .is_some();
        let window = self.window(route);
        let admits = has_turn || window.used < window.size && window.waiting.is_empty();
        if !admits {
            window.waiting.push(queue);
        }
        admits
    }

    /// Returns the next queue that has waited to send a piece of its copy, and whose window has
    /// room now. Call this until it returns `None`.
    pub(in crate::queues) fn next_turn(&mut self) -> Option<Bytes> {
        let mut open = self.routes.iter_mut().filter(|(_, it)| it.used < it.size);
        self.turn = open.find_map(|(route, it)| Some((*route, it.waiting.pop()?)));
        if self.turn.is_none() && !self.routes.is_empty() {
            self.routes.retain(|_, it| it.used > 0);
        }
        self.turn.as_ref().map(|(_, queue)| queue.clone())
    }

    /// Takes room in a window for a piece that is being sent.
    pub(in crate::queues) fn reserve_room(
        &mut self,
        route: Route,
        weight: usize,
        now: Time,
    ) -> Permit {
        self.window(route).used += weight;
        Permit {
            route,
            weight,
            sent_at: now,
        }
    }

    /// Frees the room of an acked piece in its send window. The window grows if the ack came fast,
    /// and shrinks if it came slowly.
    pub(in crate::queues) fn ack(&mut self, permit: Permit, now: Time) {
        let max = self.max_bytes;
        let round_trip = now.saturating_sub(permit.sent_at);
        let window = self.window(permit.route);
        window.fastest = window.fastest.min(round_trip);
        window.acked_at = now;
        window.size = if round_trip <= 2 * window.fastest + WINDOW_TARGET_DELAY {
            (window.size + permit.weight.div_ceil(2)).min(max)
        } else {
            window
                .size
                .saturating_sub(permit.weight / 2)
                .max(min_size(max))
        };
        invariant("a window stays within its limits", || {
            (min_size(max)..=max.max(1)).contains(&window.size)
        });
        self.release(permit);
    }

    /// Frees the room of a sent piece in its window, because this node no longer waits for the
    /// piece's ack.
    pub(in crate::queues) fn release(&mut self, permit: Permit) {
        self.window(permit.route).used -= permit.weight;
    }

    /// When the receiver in `route` last acked a piece of any queue's copy.
    pub(in crate::queues) fn acked_at(&self, route: Route) -> Time {
        self.routes.get(&route).map_or(Time::ZERO, |it| it.acked_at)
    }

    fn window(&mut self, route: Route) -> &mut Window {
        self.routes.entry(route).or_insert_with(|| Window {
            used: 0,
            size: min_size(self.max_bytes),
            fastest: Time::MAX,
            acked_at: Time::ZERO,
            waiting: Line::default(),
        })
    }
}

/// The initial and smallest size of a send window, in bytes. It has room for two pieces of a
/// queue's copy.
fn min_size(max_bytes: usize) -> usize {
    (max_bytes / 8).max(1)
}
