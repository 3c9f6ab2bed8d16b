//! Warns of a member that returns with a new data folder, after the mesh has assumed that other
//! disks have all its data. Reads do not wait for the member's former disk. But data may be lost:
//! only that disk could tell whether the member acked anything while all other nodes were down.
//! Also warns of several members with outdated folders, which may have had both copies of newer
//! data.

use std::collections::{BTreeMap, BTreeSet};

use super::{Absences, Stored};
use crate::mesh::timers::ABSENCE_REPORTED_FOR;
use crate::mesh::{Instance, Time};

#[derive(Debug, Default)]
pub(super) struct Replaced {
    /// The absent members whose data is assumed to be on other disks, although no node saw them
    /// stop, with their absent processes. A member is removed when it returns and reports the state
    /// of its data folder.
    unseen: BTreeMap<String, BTreeSet<Instance>>,
    /// The warnings about processes that have started with a new data folder: the node's name, and
    /// when the warning expires. `None` once it has expired, or an operator has accepted the loss.
    warnings: BTreeMap<Instance, Option<(String, Time)>>,
    /// The only member whose folder has lately missed a run of its node, and when that stops
    /// counting. The other members have its data by then.
    outdated: Option<(String, Time)>,
}

impl Replaced {
    pub(super) fn forget(&mut self, name: &str) {
        self.unseen.remove(name);
    }

    /// Notes a member with an outdated folder, beside the `reported` ones. Returns those that must
    /// be reported from now on.
    pub(super) fn note_outdated(&mut self, name: &str, reported: usize, now: Time) -> Vec<String> {
        match self.outdated.take() {
            Some((other, _)) if other != name => vec![other, name.into()],
            _ if reported > 0 => vec![name.into()],
            _ => {
                self.outdated = Some((name.into(), now + ABSENCE_REPORTED_FOR));
                Vec::new()
            }
        }
    }

    pub(super) fn accept_loss(&mut self) -> impl Iterator<Item = String> {
        self.outdated = None;
        self.warnings
            .values_mut()
            .filter_map(Option::take)
            .map(|(name, _)| name)
    }
}

impl Absences {
    /// The members that have lately returned with a new data folder after a restart of the whole
    /// mesh. Their former folders may have had data that no other disk has.
    pub fn replaced(&self) -> Vec<String> {
        self.replaced
            .warnings
            .values()
            .flatten()
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// The members that have returned with outdated folders, if they are several. The list outlasts
    /// restarts, until an operator accepts the loss.
    pub fn outdated(&self) -> Vec<String> {
        self.evidence.lineage.outdated().cloned().collect()
    }

    /// Warns about each member that has restarted with a new data folder after an absence that this
    /// node has not witnessed. Ends the warnings that have expired or proved wrong.
    pub(super) fn review_replaced(&mut self, now: Time) {
        let Replaced {
            mut unseen,
            mut warnings,
            mut outdated,
        } = std::mem::take(&mut self.replaced);
        outdated.take_if(|(_, expires_at)| *expires_at <= now);

        let covered = self
            .away()
            .filter(|it| it.fate.is_covered() && !it.fate.is_witnessed);
        let (intact, doubtful): (Vec<_>, Vec<_>) =
            covered.partition(|it| it.fate.successor == Some(Stored::Intact));
        for record in &doubtful {
            let processes = unseen.entry(record.name().to_owned()).or_default();
            processes.insert(record.process);
        }

        // A member in its first run also has a new folder. If a restarted peer has missed it, the
        // member answers that it has never stopped, which can arrive after the warning has begun.
        let is_cleared = |name: &str| {
            intact.iter().any(|it| it.name() == name) && doubtful.iter().all(|it| it.name() != name)
        };
        let returned = self.live().map(|it| &it.record);
        for record in returned.filter(|record| record.statement.version > 0) {
            // A process that was only cut off still has the folder that it began with.
            let absent = unseen.remove(record.name()).unwrap_or_default();
            let has_restarted = absent.iter().any(|absent| *absent != record.process);
            if has_restarted && record.statement.stored == Stored::New {
                warnings
                    .entry(record.process)
                    .or_insert(Some((record.name().into(), now + ABSENCE_REPORTED_FOR)));
            }
        }

        warnings.retain(|process, warning| {
            warning.take_if(|(name, expires_at)| *expires_at <= now || is_cleared(name));
            warning.is_some() || self.processes.contains_key(process)
        });
        self.replaced = Replaced {
            unseen,
            warnings,
            outdated,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Away, Process};
    use super::*;

    #[test]
    fn the_warning_ends_if_the_member_has_never_stopped() {
        for (successor, warnings) in [(Stored::Intact, 0), (Stored::New, 1)] {
            let mut absences = Absences::default();
            let [mut remembered, mut running] = [1, 2].map(|it| Process::of(Instance(it)));
            remembered.away = Some(Away::new(Time::ZERO, Time::ZERO));
            remembered.record.fate.mark_covered();
            running.record.statement.version = 1;
            running.record.statement.stored = Stored::New;
            absences.processes = [(Instance(1), remembered), (Instance(2), running)].into();
            absences.review_replaced(Time::ZERO);
            let remembered = absences.processes.get_mut(&Instance(1)).unwrap();
            remembered.record.fate.successor = Some(successor);
            absences.review_replaced(Time::ZERO);
            assert_eq!(absences.replaced().len(), warnings);
        }
    }

    #[test]
    fn a_member_in_its_first_run_returns_from_a_cut_without_a_warning() {
        let mut absences = Absences::default();
        let mut member = Process::of(Instance(1));
        member.away = Some(Away::new(Time::ZERO, Time::ZERO));
        member.record.fate.mark_covered();
        member.record.statement.version = 1;
        member.record.statement.stored = Stored::New;
        absences.processes = [(Instance(1), member)].into();
        absences.review_replaced(Time::ZERO);

        absences.processes.get_mut(&Instance(1)).unwrap().away = None;
        absences.review_replaced(Time::ZERO);
        assert_eq!(absences.replaced(), [""; 0]);
    }
}
