//! Slow subscribers: reports when a queue becomes full, and when it has recovered. `Lane::push`
//! drops the messages if a queue is full, and `enforce_budget` if all queues take too much memory.
//! The messages of a slow group are dropped in `queues/pushes.rs`.
//!
//! The queue of a slow subscriber can become full and have room again thousands of times a second.
//! All this is one episode. It ends when half of the queue is free and nothing was dropped for a
//! while.

use super::clients::Clients;
use super::lane::{LaneId, Pushed};
use crate::mesh::{ClientId, Time};
use crate::output::Slow;
use crate::pubsub::Stats;

/// An episode ends only after this time without a dropped message.
const QUIET: Time = Time::from_secs(2);

/// A time during which a subscriber does not keep up.
#[derive(Debug)]
pub(crate) struct Episode {
    lane: LaneId,
    /// Bytes that waited when it began.
    queue_bytes: usize,
    since: Time,
    dropped_before: u64,
    is_reported: bool,
}

impl Episode {
    /// The lane that was full first.
    pub(crate) fn lane(&self) -> LaneId {
        self.lane
    }
}

impl Clients {
    /// Starts an episode if a push found the queue full.
    pub(crate) fn watch(
        &mut self,
        id: ClientId,
        lane: LaneId,
        pushed: Pushed,
        messages: u64,
        stats: &mut Stats,
        now: Time,
    ) {
        let lost = match pushed {
            Pushed::Queued { dropped } if dropped.messages == 0 => return,
            Pushed::Queued { dropped } => dropped.messages,
            Pushed::Refused => messages,
            Pushed::Disconnect | Pushed::Blocked => 0,
        };
        let policy = self.policy(lane);
        let Some(client) = self.get_mut(id) else {
            return;
        };
        if client.slow.is_some() {
            return;
        }
        client.slow = Some(Episode {
            lane,
            queue_bytes: client.queue.bytes(),
            since: now,
            dropped_before: client.queue.dropped().saturating_sub(lost),
            is_reported: false,
        });
        self.slow.insert(id);
        stats.became_slow[policy as usize] += 1;
    }

    /// Number of slow subscribers. A disconnected one is still counted for a moment.
    pub(crate) fn slow_count(&self) -> usize {
        self.slow.len()
    }

    /// Episodes that began or ended since the last call.
    pub(crate) fn slow_changes(&mut self, now: Time) -> Vec<(ClientId, Slow)> {
        let mut news = Vec::new();
        for id in self.slow.clone() {
            let change = self.change_of(id, now);
            let is_slow = self.get_mut(id).is_some_and(|client| client.slow.is_some());
            if !is_slow {
                self.slow.remove(&id);
            }
            news.extend(change.map(|change| (id, change)));
        }
        news
    }

    fn change_of(&mut self, id: ClientId, now: Time) -> Option<Slow> {
        let lane = self.get_mut(id)?.slow.as_ref()?.lane;
        let (policy, prefix) = (self.policy(lane), self.prefix(lane));
        let client = self.get_mut(id)?;
        let episode = client.slow.as_mut()?;
        if !std::mem::replace(&mut episode.is_reported, true) {
            return Some(Slow::Full {
                policy,
                prefix,
                queue_bytes: episode.queue_bytes,
            });
        }
        let well = client.queue.lanes().iter().all(|lane| {
            let quiet = lane
                .dropped_at()
                .is_none_or(|at| now.saturating_sub(at) >= QUIET);
            quiet && lane.full_since().is_none() && lane.bytes() <= lane.config().bytes / 2
        });
        if !well {
            return None;
        }
        let (since, before) = (episode.since, episode.dropped_before);
        client.slow = None;
        Some(Slow::Relieved {
            dropped: client.queue.dropped().saturating_sub(before),
            after: now.saturating_sub(since),
        })
    }
}
