//! Slows acked writes while their idempotency keys would not fit into the memory of some member.
//!
//! A key must stay for two minutes, or a resend would count as a new message. So a member that runs
//! short announces how many keys a second it can take. Each node then reads its share of that rate
//! from its clients.

use std::collections::BTreeMap;

use super::timers::{KEY_ROOM_LASTS, MAX_WORKER_PAUSE, MAX_WRITE_DEBT, WRITE_CREDIT};
use crate::memory::KEY_BYTES;
use crate::mesh::{ClientId, Mesh, Time};
use crate::pubsub::Router;

const KEY_RATE: &str = "key-rate ";

/// Writes are slowed once the keys take more than the first percentage of their budget, until they
/// fall to the second. The gap keeps announcements rare.
const SLOW_FROM_PERCENT: usize = 75;
const SLOW_UNTIL_PERCENT: usize = 70;

/// The fewest keys a second that a member announces, so that writes never stop.
const MIN_RATE: u32 = 64;

/// Invariant: a client is paused exactly while its writes are more than [`WRITE_CREDIT`] ahead of
/// its share of the rate, as of the last write or review.
#[derive(Debug, Default)]
pub(crate) struct Pacing {
    /// The keys a second that this node announces, while it runs short.
    announced: Option<u32>,
    /// The time between two acked writes of this node's clients, while any member runs short.
    interval: Option<Time>,
    /// For each recent writer, when its next write is due.
    due: BTreeMap<ClientId, Time>,
    paused: BTreeMap<ClientId, Pause>,
    /// When the next write is due among the clients that connect for only one.
    single_due: Time,
}

#[derive(Clone, Copy, Debug)]
enum Pause {
    /// The client last wrote at this time. Nothing is read from it.
    Since(Time),
    /// The client is read again only if it is a worker.
    Long,
}

impl Pacing {
    /// Whether this node asks the mesh to slow its acked writes.
    pub(crate) fn is_short(&self) -> bool {
        self.announced.is_some()
    }

    pub(super) fn is_paused(&self, client: ClientId) -> bool {
        self.paused.contains_key(&client)
    }

    /// Whether a client is paused even if it is a worker.
    pub(super) fn is_just_paused(&self, client: ClientId) -> bool {
        matches!(self.paused.get(&client), Some(Pause::Since(_)))
    }

    pub(crate) fn note_write(&mut self, client: ClientId, now: Time) {
        let Some(interval) = self.interval else {
            return;
        };
        let due = (*self.due.entry(client).or_insert(now)).max(now);
        let due = (due + interval * self.due.len() as u32).min(now + MAX_WRITE_DEBT);
        self.due.insert(client, due);
        if due > now + WRITE_CREDIT {
            self.paused.insert(client, Pause::Since(now));
        }
    }

    /// How long a client must wait before its only write. A pause after that write would slow
    /// nothing, so all such clients together count as one writer.
    pub(crate) fn take_turn(&mut self, now: Time) -> Time {
        let Some(interval) = self.interval else {
            return Time::ZERO;
        };
        let due = self.single_due.max(now) + interval * (self.due.len() as u32 + 1);
        self.single_due = due.min(now + MAX_WRITE_DEBT);
        self.single_due.saturating_sub(now + WRITE_CREDIT)
    }

    /// Announces a rate if this node's keys, which take `bytes`, nearly fill their budget.
    pub(crate) fn announce(&mut self, router: &mut Router, bytes: usize, budget: usize) {
        let percent = if self.is_short() {
            SLOW_UNTIL_PERCENT
        } else {
            SLOW_FROM_PERCENT
        };
        let rate = (bytes > budget / 100 * percent).then(|| {
            let free = budget.saturating_sub(bytes) / KEY_BYTES;
            let rate = free as u64 / KEY_ROOM_LASTS.as_secs();
            let rate = u32::try_from(rate).unwrap_or(u32::MAX).max(MIN_RATE);
            // Round down to a power of two, so that the announced rate changes rarely.
            1u32 << rate.ilog2()
        });
        if rate == self.announced {
            return;
        }

        if let Some(rate) = rate {
            router.announce(&format!("{KEY_RATE}{rate}"));
        }
        if let Some(former) = std::mem::replace(&mut self.announced, rate) {
            router.retract(&format!("{KEY_RATE}{former}"));
        }
    }

    /// Adopts the lowest rate that a live member announces. Returns the clients that may be read
    /// again.
    pub(crate) fn review(&mut self, router: &Router, mesh: &Mesh, now: Time) -> Vec<ClientId> {
        let rate = router
            .announcements_of_peers(KEY_RATE)
            .into_iter()
            .filter_map(|(node, text)| {
                if mesh.is_live(node) {
                    text.parse::<u32>().ok()
                } else {
                    None
                }
            })
            .chain(self.announced)
            .min();
        let nodes = mesh.live().len() as u64 + 1;
        self.interval = rate.map(|it| Time::from_secs(nodes) / it.max(MIN_RATE));

        self.due.retain(|_, due| rate.is_some() && *due > now);
        let mut resumed = Vec::new();
        self.paused.retain(|client, pause| {
            let may_write = self.due.get(client) <= Some(&(now + WRITE_CREDIT));
            let is_long = matches!(*pause, Pause::Since(at) if now >= at + MAX_WORKER_PAUSE);
            if may_write || is_long {
                *pause = Pause::Long;
                resumed.push(*client);
            }
            !may_write
        });
        resumed
    }

    pub(super) fn forget(&mut self, client: ClientId) {
        self.due.remove(&client);
        self.paused.remove(&client);
    }
}
