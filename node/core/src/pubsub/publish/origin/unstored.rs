//! The acked messages that an edge has not stored, because it knew of no receiver at the hub.
//!
//! A break or stall of the uplink can hide a new group. The edge notices that late, so it also
//! counts its recent messages while it seems to be online.

use super::topic_counts::TopicCounts;
use crate::mesh::Time;
use crate::names::Prefixes;
use crate::stats::Amount;

/// Invariant: a message is counted either as recent or as doubtful.
#[derive(Debug, Default)]
pub(crate) struct Unstored {
    /// The messages of the current period, and those of the previous one.
    recent: [TopicCounts; 2],
    period_end: Time,
    /// The messages from around a break or stall. A group that the hub reports has missed them.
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

    /// Forgets the messages with the prefixes of the hub's groups, and returns the missed amount.
    /// Recent messages are not missed, because their group did not exist yet.
    pub(crate) fn take_missed(&mut self, prefixes: &Prefixes, new: &Prefixes) -> Amount {
        self.recent
            .iter_mut()
            .for_each(|it| _ = it.take(prefixes, new));
        self.doubtful.take(prefixes, new)
    }

    /// The prefixes for the disk. They cover the recent messages, because the edge may restart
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
