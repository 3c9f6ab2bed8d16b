//! The time-outs for answers. They are longer if answers are late, and if this node itself may be
//! slow or cut off.

use core::time::Duration;

use super::Context;
use crate::gossip::suspicion::Suspicion;
use crate::id::NodeId;
use crate::timers::MAX_ANSWER_DELAY;

/// With this many silent suspects, a network partition is more likely than so many deaths.
const PARTITION_SUSPECTS: usize = 3;

impl Context {
    /// How long a ping to a member may take, before local health stretches this time.
    pub(crate) fn ping_timeout(&self, id: NodeId) -> Duration {
        let shortest = self.config.direct_min;
        let longest = self.config.direct_max;
        let entry = self.table.get(id);
        entry.map_or(longest, |entry| entry.rtt.timeout(shortest, longest))
    }

    /// How long a probe of a member may take, including the time for helpers.
    pub(crate) fn probe_timeout(&self, id: NodeId) -> Duration {
        let late = self.lateness.of(id);
        let timeout = late.min(MAX_ANSWER_DELAY).max(self.config.probe_window);
        self.health.stretch(timeout)
    }

    /// The tolerated delay of a member's answer, multiplied by the factor for suspicions.
    pub(crate) fn lateness_of(&self, id: NodeId) -> Duration {
        self.lateness.of(id) * self.config.lateness_factor
    }

    /// Records the delay of a member that has answered a probe, or has otherwise shown that it was
    /// alive. This is skipped if many members were silent, because their delay says nothing about a
    /// single one.
    pub(crate) fn note_lateness(&mut self, id: NodeId, probed_at: Duration) {
        let took = self.now.saturating_sub(probed_at);
        let isolated = probed_at < self.isolated_until || self.is_isolated();
        if took <= MAX_ANSWER_DELAY && !isolated && !self.looks_partitioned() {
            self.lateness.sample(id, took, self.now);
        }
    }

    /// A packet has arrived. If this node was isolated, the silence does not count against
    /// suspects.
    pub(crate) fn end_isolation(&mut self) {
        let silence = self.silence();
        let isolated = self.is_isolated();
        self.heard_at = self.now;
        if !isolated {
            return;
        }
        self.isolated_until = self.now;
        for id in self.table.suspects().clone() {
            let entry = self.table.get_mut(id);
            if let Some(suspicion) = entry.and_then(|entry| entry.suspicion.as_mut()) {
                suspicion.postpone(silence, self.now);
            }
        }
    }

    /// Whether no packet arrives, although there are several other members.
    pub(crate) fn is_isolated(&self) -> bool {
        self.table.live().len() > 2 && self.silence() > self.config.isolation_silence
    }

    /// Whether so many members are suspect that a network partition is more likely.
    pub(crate) fn looks_partitioned(&self) -> bool {
        let silent = self
            .table
            .suspects()
            .iter()
            .filter_map(|&id| self.table.get(id)?.suspicion)
            .filter(Suspicion::is_silent)
            .count();
        silent >= PARTITION_SUSPECTS
            && silent * 100 > self.table.live().len() * self.config.partition_percent
    }

    fn silence(&self) -> Duration {
        self.now.saturating_sub(self.heard_at)
    }
}
