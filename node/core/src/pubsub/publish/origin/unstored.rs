//! Counts the messages that an edge has acked without storing them for its hub, because it knew of
//! no receiver there. A new group at the hub may have missed them.
//!
//! The edge learns of no new groups while its uplink is broken or stalled, and notices such a fault
//! late. So it also counts its recent messages while the uplink seems to work.

use super::topic_counts::TopicCounts;
use crate::mesh::Time;
use crate::names::Prefixes;
use crate::stats::Amount;

/// Counts the messages that an edge has acked without storing them for its hub.
///
/// Invariant: each message is counted either in `recent` or in `doubtful`.
#[derive(Debug, Default)]
pub(crate) struct Unstored {
    /// Counts of the messages that the edge has lately acked without storing them for the hub: one
    /// for the current period, which lasts until `period_end`, and one for the period before.
    recent: [TopicCounts; 2],
    period_end: Time,
    /// Counts of the messages that the edge did not store for the hub during or just before a break
    /// or stall of the uplink. If the hub then reports a new group for their topics, that group has
    /// missed them.
    doubtful: TopicCounts,
    doubt_end: Time,
}

impl Unstored {
    pub(super) fn note(&mut self, topic: &[u8], bytes: usize) {
        self.recent[0].note(topic, bytes);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.doubtful.is_empty() && self.recent.iter().all(TopicCounts::is_empty)
    }

    /// Handles a break or stall of the uplink. The messages that the edge has lately not stored for
    /// the hub will count as missed by any matching group that the hub reports before `until`.
    pub(crate) fn doubt(&mut self, until: Time) {
        std::mem::take(&mut self.recent)
            .iter()
            .for_each(|it| self.doubtful.absorb(it));
        self.doubt_end = until;
    }

    /// Forgets the counts of old messages, after one to two times `period`. Counts from around a
    /// break of the uplink stay until the time that was passed to [`Self::doubt`].
    pub(crate) fn expire(&mut self, period: Time, now: Time) {
        if self.period_end <= now {
            self.recent[1] = std::mem::take(&mut self.recent[0]);
            self.period_end = now + period;
        }
        if self.doubt_end <= now {
            self.doubtful = TopicCounts::default();
        }
    }

    /// Returns how many unstored messages the hub's groups have missed, and removes all counts
    /// under the groups' topic `prefixes`. Only messages from around a break of the uplink were
    /// missed: the others were published before their group existed.
    pub(crate) fn take_missed(&mut self, prefixes: &Prefixes, new: &Prefixes) -> Amount {
        self.recent
            .iter_mut()
            .for_each(|it| _ = it.take(prefixes, new));
        self.doubtful.take(prefixes, new)
    }

    /// The topic prefixes of the messages that did not enter the outbox, to be written to the disk.
    /// Includes recent messages for which the uplink seemed to work, because the edge may restart
    /// before it notices a break.
    pub(crate) fn to_stored(&self) -> Prefixes {
        let mut all = self.doubtful.clone();
        self.recent.iter().for_each(|it| all.absorb(it));
        all.to_stored()
    }

    pub(crate) fn restore(&mut self, stored: Prefixes) {
        self.doubtful.restore(stored);
    }
}
