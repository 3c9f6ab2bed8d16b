//! The acked messages that an edge has not stored, because it knew of no receiver at the hub.
//!
//! A break or stall of the uplink can hide a new group. The edge notices that late, so it also
//! counts its recent messages while it seems to be online.

use super::topic_counts::TopicCounts;
use crate::mesh::Time;
use crate::names::Prefixes;
use crate::stats::Amount;

/// Counts the messages that an edge has acked without storing them for its hub.
///
/// Invariant: each message is counted either in `recent` or in `doubtful`.
#[derive(Debug, Default)]
pub(crate) struct Unstored {
    /// The messages of the current period, and those of the previous one.
    recent: [TopicCounts; 2],
    period_end: Time,
    /// The messages from around a break or stall of the uplink. If the hub then reports a new group
    /// for their topics, that group has missed them.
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

    /// Marks the recent messages as missed by any group that the hub reports before `until`.
    pub(crate) fn doubt(&mut self, until: Time) {
        std::mem::take(&mut self.recent)
            .iter()
            .for_each(|it| self.doubtful.absorb(it));
        self.doubt_end = until;
    }

    /// Forgets old messages. A recent message stays for one to two periods.
    pub(crate) fn expire(&mut self, period: Time, now: Time) {
        if self.period_end <= now {
            self.recent[1] = std::mem::take(&mut self.recent[0]);
            self.period_end = now + period;
        }
        if self.doubt_end <= now {
            self.doubtful = TopicCounts::default();
        }
    }

    /// Forgets the messages that match the `prefixes` of the hub's groups, and returns how many of
    /// them the groups have missed. Only those from around a break of the uplink count: the others
    /// were published before their group existed.
    pub(crate) fn take_missed(&mut self, prefixes: &Prefixes, new: &Prefixes) -> Amount {
        self.recent
            .iter_mut()
            .for_each(|it| _ = it.take(prefixes, new));
        self.doubtful.take(prefixes, new)
    }

    /// The topic prefixes of all counted messages, to be stored on the disk. Recent messages are
    /// included, because the edge may restart before it notices that its uplink was broken.
    pub(crate) fn to_stored(&self) -> Prefixes {
        let mut all = self.doubtful.clone();
        self.recent.iter().for_each(|it| all.absorb(it));
        all.to_stored()
    }

    pub(crate) fn restore(&mut self, stored: Prefixes) {
        self.doubtful.restore(stored);
    }
}
