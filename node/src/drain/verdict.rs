//! Decides whether a drain has succeeded.

use zmesh_core::life::Unmoved;
use zmesh_core::stats::Amount;

use crate::driver::Driver;
use crate::report::current as report;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Drained,
    /// Data should have stayed on a disk that is gone.
    NeededDisk,
    CutShort,
}

/// The facts about the end of a drain that its report lacks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ending {
    /// The drain has taken all its steps in time.
    pub(super) is_complete: bool,
    pub(super) is_disk_lost: bool,
    /// Some client has not read messages from before the drain.
    pub(super) has_backlog: bool,
    pub(super) is_alone: bool,
    pub(super) has_intact_disk: bool,
    /// The topics whose last values end with this node.
    pub(super) abandoned_topics: usize,
    pub(super) unmoved: Unmoved,
}

impl Ending {
    /// The facts that the core knows.
    pub(super) fn of(driver: &Driver) -> Self {
        let unmoved = driver.unmoved();
        driver.read(|core| Self {
            is_alone: core.mesh().live().is_empty(),
            has_intact_disk: core.mesh().has_intact_disk(),
            abandoned_topics: core.values().topics_abandoned(),
            unmoved,
            ..Self::default()
        })
    }

    /// Judges the drain, and reduces the tasks and topics in `report` to those that are at risk.
    /// Notes there whether data stays on the disk. That is no failure of the node, because a
    /// service manager would then restart it.
    pub(super) fn judge(self, report: &mut report::Drain) -> Verdict {
        if self.unmoved.is_on_disk && !self.is_disk_lost {
            report.on_disk = true;
            report.running_members = self.unmoved.running_members as u64;
        }

        // The last step has confirmed that all data is safe. If another node has left since, this
        // node has reactivated its parked copies, but they stay on its disk.
        if self.is_complete && self.has_intact_disk && !self.is_disk_lost {
            report.tasks = 0;
            report.topics = 0;
        }
        let is_done = (self.is_complete && !self.has_backlog) || is_nothing_left(report);

        // Without another node, nobody can take over tasks and values, however long this node
        // waits.
        let is_stranded = report.tasks > 0 || (self.is_alone && report.topics > 0);
        report.topics = report.topics.max(self.abandoned_topics as u64);

        if self.is_disk_lost && report.tasks + report.topics > 0 {
            Verdict::NeededDisk
        } else if is_done && !is_stranded {
            Verdict::Drained
        } else {
            Verdict::CutShort
        }
    }
}

fn is_nothing_left(report: &report::Drain) -> bool {
    [report.undone, report.unacked, report.queued] == [Amount::default(); 3]
        && report.requests == 0
        && report.topics == 0
        && !report.unsynced
        && report.clients.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a complete drain with a disk and 7 tasks, after applying `change`. Returns the
    /// verdict and the reported tasks.
    fn judge(change: fn(&mut Ending)) -> (Verdict, u64) {
        let mut ending = Ending {
            is_complete: true,
            has_intact_disk: true,
            ..Ending::default()
        };
        change(&mut ending);
        let mut report = report::Drain {
            tasks: 7,
            ..report::Drain::default()
        };
        (ending.judge(&mut report), report.tasks)
    }

    #[test]
    fn copies_that_return_after_the_last_step_are_not_lost() {
        assert_eq!(judge(|_| {}), (Verdict::Drained, 0));
    }

    #[test]
    fn data_that_stays_on_the_disk_is_reported_and_is_no_failure_of_the_node() {
        let mut ending = Ending {
            is_complete: true,
            has_intact_disk: true,
            ..Ending::default()
        };
        ending.unmoved.is_on_disk = true;
        ending.unmoved.running_members = 2;
        let mut report = report::Drain::default();
        assert_eq!(ending.judge(&mut report), Verdict::Drained);
        assert_eq!((report.on_disk, report.running_members), (true, 2));
    }

    #[test]
    fn tasks_fail_a_drain_that_has_not_ended_or_has_no_disk() {
        assert_eq!(judge(|it| it.is_complete = false), (Verdict::CutShort, 7));
        assert_eq!(
            judge(|it| it.has_intact_disk = false),
            (Verdict::CutShort, 7)
        );
        assert_eq!(judge(|it| it.is_disk_lost = true), (Verdict::NeededDisk, 7));
    }
}
