//! Slow subscribers: reports when a queue becomes full, and when it has recovered. `Lane::push`
//! drops the messages if a queue is full, and `enforce_budget` if all queues take too much memory.
//! The messages of a slow group are dropped in `queues/pusher.rs`.
//!
//! The queue of a slow subscriber can become full and have room again thousands of times a second.
//! All this is one episode. It ends when half of the queue is free and nothing was dropped for a
//! while.

use std::collections::BTreeMap;

use super::lane::LaneId;
use super::queue::Queue;
use super::rules::Rules;
use crate::mesh::{ClientId, Time};
use crate::output::Slow;
use crate::pubsub::timers::SUBSCRIBER_RECOVERED_AFTER;

/// The subscribers that read too slowly, so that their queue has filled up. An episode lasts from
/// then until the subscriber has caught up.
///
/// Invariant: a subscriber has at most one episode at a time, and its beginning is reported before
/// its end.
#[derive(Debug, Default)]
pub(super) struct SlowSubscribers {
    /// For each slow subscriber, the period since its queue filled up. `None` if the subscriber has
    /// disconnected: it still counts as slow until the next call of `take_changes`.
    episodes: BTreeMap<ClientId, Option<Episode>>,
}

/// A period in which a subscriber is slow: from when its queue fills up until it has caught up.
#[derive(Debug)]
struct Episode {
    lane: LaneId,
    /// The bytes in the subscriber's queue at the moment when it became slow.
    queue_bytes: usize,
    since: Time,
    dropped_before: u64,
    is_reported: bool,
}

impl SlowSubscribers {
    /// Notes that a subscriber is slow, because a lane of its queue was full. `lost` is the number
    /// of messages that the lane has just dropped. Returns `false` if the subscriber already
    /// counted as slow.
    pub(super) fn note_full(
        &mut self,
        id: ClientId,
        lane: LaneId,
        queue: &Queue,
        lost: u64,
        now: Time,
    ) -> bool {
        let episode = self.episodes.entry(id).or_default();
        let begins = episode.is_none();
        episode.get_or_insert_with(|| Episode {
            lane,
            queue_bytes: queue.bytes(),
            since: now,
            dropped_before: queue.dropped().saturating_sub(lost),
            is_reported: false,
        });
        begins
    }

    pub(super) fn close(&mut self, id: ClientId) {
        self.episodes.entry(id).and_modify(|it| *it = None);
    }

    pub(super) fn len(&self) -> usize {
        self.episodes.len()
    }

    /// For each slow subscriber, the lane of its queue that filled up first.
    pub(super) fn lanes(&self) -> impl Iterator<Item = LaneId> {
        self.episodes.values().flatten().map(|it| it.lane)
    }

    /// The subscribers that have become slow since the last call, because their queue has filled
    /// up, and those that have caught up again.
    pub(super) fn take_changes<'a>(
        &mut self,
        queue_of: impl Fn(ClientId) -> Option<&'a Queue>,
        rules: &Rules,
        now: Time,
    ) -> Vec<(ClientId, Slow)> {
        let mut changes = Vec::new();
        self.episodes.retain(|id, episode| {
            let (Some(episode), Some(queue)) = (episode, queue_of(*id)) else {
                return false;
            };
            let change = episode.take_change(queue, rules, now);
            let is_over = matches!(change, Some(Slow::Relieved { .. }));
            changes.extend(change.map(|change| (*id, change)));
            !is_over
        });
        changes
    }
}

impl Episode {
    fn take_change(&mut self, queue: &Queue, rules: &Rules, now: Time) -> Option<Slow> {
        if !self.is_reported {
            self.is_reported = true;
            return Some(Slow::Full {
                policy: rules.config(self.lane).policy,
                prefix: rules.prefix(self.lane).to_vec(),
                queue_bytes: self.queue_bytes,
            });
        }
        let has_recovered = queue.lanes().iter().all(|lane| {
            let dropped_at = lane.dropped_at();
            let is_quiet =
                dropped_at.is_none_or(|at| now.saturating_sub(at) >= SUBSCRIBER_RECOVERED_AFTER);
            is_quiet && lane.full_since().is_none() && lane.bytes() <= lane.config().bytes / 2
        });
        has_recovered.then(|| Slow::Relieved {
            dropped: queue.dropped().saturating_sub(self.dropped_before),
            after: now.saturating_sub(self.since),
        })
    }
}
