//! Judges whether data is missing without one absent member. Backups need to know that, and so does
//! an operator who removes the member or accepts the loss of its data.

use super::{Absences, Record};
use crate::mesh::{Instance, Mesh};

/// Whether the live nodes have the data of an absent process, as far as this node can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// The live nodes have the data of the absent process, or an operator has accepted its loss.
    Replaced,
    /// The nodes that shared data with the absent process are still making new replicas of it.
    Undecided,
    /// The absent process may have had the last copy of some data. This verdict does not time out.
    Missing,
    /// Nothing is known about the absent process, or it may be running behind a network partition.
    Unknown,
}

impl Absences {
    /// Tells whether the live nodes have all data of the dead or unreachable process `node`, and
    /// have made new replicas of it.
    pub fn copies_of(&self, mesh: &Mesh, node: Instance) -> Copies {
        let Some(process) = self.processes.get(&node) else {
            return if self.accepted.contains(&node) {
                Copies::Replaced
            } else {
                Copies::Unknown
            };
        };

        let record = &process.record;
        let is_final = record.fate.is_accepted && !record.may_return();
        let mut partners = self.live().map(|it| &it.record);
        if process.away.is_none() {
            Copies::Undecided
        } else if (self.had_last_copies(record) && !is_final)
            || self.awaited.contains(record.name())
        {
            Copies::Missing
        } else if record.fate.is_accepted {
            Copies::Replaced
        } else if self.may_be_split_from(mesh, record) {
            Copies::Unknown
        } else if partners.any(|it| it.statement.version > 0 && it.is_partner_of(record)) {
            Copies::Undecided
        } else {
            Copies::Replaced
        }
    }

    /// Whether data of the member `name` may be missing, and no operator has accepted its loss.
    pub fn is_loss_open(&self, mesh: &Mesh, name: &str) -> bool {
        let is_open = |record: &Record| {
            if record.is_loss_open() {
                return true;
            }

            let is_relevant =
                record.may_return() || mesh.state_of(record.process).standing().is_current();
            is_relevant && !record.fate.is_accepted && self.had_last_copies(record)
        };
        self.awaited.contains(name) || self.away().filter(|it| it.name() == name).any(is_open)
    }

    /// Accepts, for an operator, that the data of all absent members is lost, so that reads no
    /// longer wait for it. Returns the names of the members whose data was missing or lost.
    pub(crate) fn accept_loss(&mut self, mesh: &Mesh) -> Vec<String> {
        self.accepted = mesh.current().filter(|it| !mesh.is_live(*it)).collect();
        let mut names = self.awaited.clone();
        names.extend(self.doubted.iter().chain(&self.emptied).cloned());
        names.extend(self.replaced.accept_loss());
        names.extend(self.accept_outdated());

        for process in self.processes.values_mut() {
            let record = &process.record;
            if record.is_loss_open() {
                names.insert(record.name().into());
            }
            if process.away.is_some() && !record.fate.is_covered() {
                process.record.fate.is_accepted = true;
                process.share(&mut self.changes);
            }
            process.was_awaited &= !names.contains(process.record.name());
        }

        self.own.accept_loss();
        self.seeds = Some(Default::default());
        Vec::from_iter(names)
    }

    /// Stops waiting for the data of the absent member `name`, and stops reporting it to operators.
    /// The facts about its processes stay, because they show whether another absent member has the
    /// last copy of data that the two shared.
    pub(crate) fn forget_member(&mut self, name: &str) {
        self.unmet.remove(name);
        self.unreturned.remove(name);
        self.replaced.forget(name);
        let is_forgotten = |it: &Record| it.fate.is_forgotten && it.fate.is_accepted;
        let away = self.processes.values_mut().filter(|it| it.away.is_some());
        for process in away.filter(|it| it.record.name() == name && !is_forgotten(&it.record)) {
            process.record.fate.is_accepted = true;
            process.record.fate.is_forgotten = true;
            process.share(&mut self.changes);
        }
    }

    /// Whether an absent process may be accepting writes behind a network partition. That is
    /// assumed if it has fallen silent together with another owner, or if this node has no peer
    /// left.
    fn may_be_split_from(&self, mesh: &Mesh, record: &Record) -> bool {
        let may_write = |it: &Record| !it.fate.has_ended && !it.statement.is_empty;
        let mut others = self.away().filter(|it| record.disappeared_with(it));
        may_write(record) && (mesh.live.is_empty() || others.any(may_write))
    }
}
