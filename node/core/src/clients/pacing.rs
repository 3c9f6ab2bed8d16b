//! Slows acked writes while their idempotency keys would not fit into the memory of some member.
//!
//! A key must stay for two minutes, or a resend would count as a new message. So a member that runs
//! short announces how many keys a second it can take. Each node then reads its share of that rate
//! from its clients.

use std::collections::{BTreeMap, BTreeSet};

use super::timers::{KEY_ROOM_LASTS, MOST_WRITE_DEBT, WRITE_CREDIT};
use crate::memory::KEY_BYTES;
use crate::mesh::{ClientId, Mesh, Time};
use crate::pubsub::Router;

const KEY_RATE: &str = "key-rate ";

/// Writes are slowed from the first percentage of the keys' budget on, until the second is reached.
/// The gap keeps announcements rare.
const SLOW_FROM_PERCENT: usize = 75;
const SLOW_UNTIL_PERCENT: usize = 70;

/// The fewest keys a second that a member announces, so that writes never stop.
const LEAST_RATE: u32 = 64;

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
    paused: BTreeSet<ClientId>,
}

impl Pacing {
    /// Whether this node asks the mesh to slow its acked writes.
    pub(crate) fn is_short(&self) -> bool {
        self.announced.is_some()
    }

    pub(super) fn is_paused(&self, client: ClientId) -> bool {
        self.paused.contains(&client)
    }

    pub(super) fn note_write(&mut self, client: ClientId, now: Time) {
        let Some(interval) = self.interval else {
            return;
        };
        let due = (*self.due.entry(client).or_insert(now)).max(now);
        let due = (due + interval * self.due.len() as u32).min(now + MOST_WRITE_DEBT);
        self.due.insert(client, due);
        if due > now + WRITE_CREDIT {
            self.paused.insert(client);
        }
    }

    /// Announces a rate if this node's keys, which take `bytes`, nearly fill their budget.
    pub(crate) fn announce(&mut self, router: &mut Router, bytes: usize, budget: usize) {
        let percent = match self.is_short() {
            true => SLOW_UNTIL_PERCENT,
            false => SLOW_FROM_PERCENT,
        };
        let rate = (bytes > budget / 100 * percent).then(|| {
            let free = budget.saturating_sub(bytes) / KEY_BYTES;
            let rate = free as u64 / KEY_ROOM_LASTS.as_secs();
            let rate = u32::try_from(rate).unwrap_or(u32::MAX).max(LEAST_RATE);
            // A power of two changes rarely.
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
        let announced = router.announcements_of_peers(KEY_RATE).into_iter();
        let rates = announced.filter_map(|(node, text)| match mesh.is_live(node) {
            true => text.parse::<u32>().ok(),
            false => None,
        });
        let rate = rates.chain(self.announced).min();
        let nodes = mesh.live().len() as u64 + 1;
        self.interval = rate.map(|it| Time::from_secs(nodes) / it.max(LEAST_RATE));

        self.due.retain(|_, due| rate.is_some() && *due > now);
        let may_write = |it: &ClientId| self.due.get(it) <= Some(&(now + WRITE_CREDIT));
        let resumed = Vec::from_iter(self.paused.iter().copied().filter(may_write));
        for client in &resumed {
            self.paused.remove(client);
        }
        resumed
    }

    pub(super) fn forget(&mut self, client: ClientId) {
        self.due.remove(&client);
        self.paused.remove(&client);
    }
}
