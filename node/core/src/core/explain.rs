//! Collects the lines for the debug log from all parts, and reports the waits that last.

use std::collections::BTreeMap;

use super::Core;
use super::timers::{LIST_WAITS_EVERY, REPEAT_WAIT_AFTER};
use crate::decisions::{Decisions, Wait};
use crate::mesh::{Coverage, Time};

/// Distinguishes lasting waits from the short ones of normal operation.
///
/// Invariant: `open` has exactly the waits of the latest list.
#[derive(Debug, Default)]
pub(super) struct LastingWaits {
    open: BTreeMap<Wait, Lasting>,
    list_at: Time,
}

#[derive(Debug)]
struct Lasting {
    since: Time,
    logged_at: Option<Time>,
}

impl LastingWaits {
    /// Logs each wait that was already in the previous list. Also logs when a logged wait ends.
    fn review(&mut self, waits: Vec<Wait>, decisions: &mut Decisions, now: Time) {
        self.list_at = now + LIST_WAITS_EVERY;
        let mut former = std::mem::take(&mut self.open);
        for wait in waits {
            let mut lasting = former.remove(&wait).unwrap_or(Lasting {
                since: now,
                logged_at: None,
            });
            let is_recent = lasting
                .logged_at
                .is_some_and(|at| now < at + REPEAT_WAIT_AFTER);
            if lasting.since < now && !is_recent {
                lasting.logged_at = Some(now);
                let seconds = (now - lasting.since).as_secs();
                decisions.note(|| format!("{} [for {seconds} s]", wait.text));
            }
            self.open.entry(wait).or_insert(lasting);
        }

        for (wait, lasting) in former {
            if lasting.logged_at.is_some() {
                decisions.note(|| format!("{} [no longer]", wait.text));
            }
        }
    }
}

impl Core {
    /// Sets whether the core describes its decisions and its lasting waits. That changes nothing
    /// else that the core does. See [`Core::take_decision`].
    #[inline]
    pub fn set_explaining(&mut self, is_wanted: bool) {
        if is_wanted != self.base.context.decisions.is_enabled() {
            self.waits = LastingWaits::default();
            for decisions in self.decisions() {
                decisions.set_enabled(is_wanted);
            }
        }
    }

    /// The next line for the debug log, after [`Core::set_explaining`]. Call it after the outputs
    /// are drained. The wording is for people, and can change with any release.
    pub fn take_decision(&mut self) -> Option<String> {
        self.decisions().into_iter().find_map(Decisions::take)
    }

    fn decisions(&mut self) -> [&mut Decisions; 3] {
        [
            &mut self.base.context.decisions,
            self.base.patterns.values.decisions_mut(),
            self.base.patterns.queues.decisions_mut(),
        ]
    }

    /// Periodically lists what this node waits for, and logs the waits that last. Does nothing
    /// while the log of decisions is off.
    pub(super) fn review_waits(&mut self) {
        let now = self.base.context.now;
        if !self.base.context.decisions.is_enabled() || now < self.waits.list_at {
            return;
        }

        // The queues come last, because their many lines are the ones to leave out at the limit.
        let mut waits = Vec::new();
        if self.mesh().is_draining() {
            self.list_drain_waits(&mut waits);
        }
        self.mesh().list_waits(&mut waits);
        self.list_disagreements(&mut waits);
        self.list_data_waits(&mut waits);
        self.values().list_waits(&mut waits);
        self.queues().list_waits(&mut waits);

        let decisions = &mut self.base.context.decisions;
        self.waits.review(waits, decisions, now);
    }

    /// Adds the waits for this node's disk, and for data that has not reached its owners or is
    /// missing.
    fn list_data_waits(&self, waits: &mut Vec<Wait>) {
        if self.is_restoring() {
            let text = "disk: waits to hear from the former members, or is loading the stored data";
            waits.push(Wait::new(text.into()));
        }
        if self.base.disk.is_short() {
            let text = "disk: this node's disk is nearly full, so no backlog moves here";
            waits.push(Wait::new(text.into()));
        }
        if let Some(since) = self.disk_failing_since() {
            let text = if self.disk_stays_full() {
                "disk: this node's disk is full"
            } else {
                "disk: waits for a write to this node's disk, which makes no progress"
            };
            waits.push(Wait::at(since.as_micros() as u64, text.into()));
        }

        let absences = self.absences();
        match self.mesh().coverage() {
            Coverage::Complete => {}
            Coverage::Merging => waits.push(Wait::new(format!(
                "coverage: reads wait until the data of {:?} has reached its owners",
                absences.unmerged()
            ))),
            Coverage::Partial => waits.push(Wait::new(format!(
                "coverage: data may be missing until {:?} return",
                absences.awaited()
            ))),
        }
    }

    /// Names the parts that keep a draining node from stopping.
    fn list_drain_waits(&self, waits: &mut Vec<Wait>) {
        let mesh = self.mesh();
        let is_in_view = !mesh.live().is_empty() && mesh.is_in_ring();
        let has_edges = !self.edges.is_drained(&self.base);
        let all = [
            (is_in_view, "a ring without this node"),
            (mesh.awaits_successor(), "a joining node to take over"),
            (!self.queues().has_moved_copies(), "its queues to move"),
            (self.queues().has_marked(), "commits of its clients' tasks"),
            (
                self.queues().workers().jobs() > 0,
                "the jobs of its workers",
            ),
            (!self.values().is_drained(), "its last values to move"),
            (
                self.router().in_flight().is_handing_off(),
                "its ordered topics to move",
            ),
            (
                self.router().in_flight().has_marked(),
                "acks of its clients' messages",
            ),
            (!self.services().is_drained(), "its open requests"),
            (!self.tunnels.is_drained(mesh), "its tunnels to close"),
            (has_edges, "its edges or its uplink"),
        ];

        let left = self.queues().tasks_left() + self.values().topics_left();
        for (_, what) in all.into_iter().filter(|(is_awaited, _)| *is_awaited) {
            waits.push(Wait::at(left as u64, format!("drain: waits for {what}")));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines for a wait that has these positions in successive seconds, and then ends.
    fn lines_for(positions: impl Iterator<Item = u64>) -> Vec<String> {
        let mut decisions = Decisions::default();
        decisions.set_enabled(true);
        let mut lasting = LastingWaits::default();
        let lists = positions.map(|it| vec![Wait::at(it, "ack".into())]);
        for (second, waits) in (0..).zip(lists.chain([Vec::new()])) {
            lasting.review(waits, &mut decisions, Time::from_secs(second));
        }
        std::iter::from_fn(|| decisions.take()).collect()
    }

    #[test]
    fn a_wait_is_logged_only_while_it_makes_no_progress() {
        assert_eq!(lines_for(0..15), [""; 0]);
        assert_eq!(
            lines_for(std::iter::repeat_n(7, 15)),
            ["ack [for 1 s]", "ack [for 11 s]", "ack [no longer]"]
        );
    }
}
