//! Judges the data of one member that has gone, for backups and for an operator who gives it up.

use super::{Absences, Record};
use crate::mesh::{Instance, Mesh};

/// What this node can say about the copies of a process that has gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// The live nodes have the data, or an operator has accepted that it is lost for good.
    Replaced,
    /// The nodes that shared data with the process are still making new replicas.
    Undecided,
    /// The process may have had the last copies of some data, however long ago it went.
    Missing,
    /// No node has a record of the process, or it may be running behind a network partition.
    Unknown,
}

impl Absences {
    /// Whether the live nodes have replaced the copies of a dead or unreachable process.
    pub fn copies_of(&self, mesh: &Mesh, node: Instance) -> Copies {
        let Some(process) = self.processes.get(&node) else {
            return match self.accepted.contains(&node) {
                true => Copies::Replaced,
                false => Copies::Unknown,
            };
        };
        let one = &process.record;
        let is_final = one.fate.is_accepted && !one.may_return();
        let mut partners = self.live().map(|it| &it.record);
        if process.away.is_none() {
            Copies::Undecided
        } else if self.had_last_copies(one) && !is_final || self.awaited.contains(one.name()) {
            Copies::Missing
        } else if one.fate.is_accepted {
            Copies::Replaced
        } else if self.may_be_split_from(mesh, one) {
            Copies::Unknown
        } else if partners.any(|it| it.statement.version > 0 && it.is_partner_of(one)) {
            Copies::Undecided
        } else {
            Copies::Replaced
        }
    }

    /// Whether data may be missing without this member, and no operator has accepted that.
    pub fn is_loss_open(&self, mesh: &Mesh, name: &str) -> bool {
        let is_open = |it: &Record| {
            let counts = it.may_return() || mesh.state_of(it.process).standing().is_current();
            it.is_loss_open() || !it.fate.is_accepted && counts && self.had_last_copies(it)
        };
        self.awaited.contains(name) || self.away().filter(|it| it.name() == name).any(is_open)
    }

    /// Stops waiting for the members that are away, and accepts the losses. Returns their names.
    pub(crate) fn accept_loss(&mut self, mesh: &Mesh) -> Vec<String> {
        self.accepted = mesh.current().filter(|it| !mesh.is_live(*it)).collect();
        let mut names = self.awaited.clone();
        names.extend(self.emptied.iter().cloned());
        names.extend(self.replaced.accept_loss());
        for it in self.processes.values_mut() {
            let record = &it.record;
            names.extend(record.is_loss_open().then(|| record.name().into()));
            if it.away.is_some() && !record.fate.is_covered() {
                it.record.fate.is_accepted = true;
                it.share(&mut self.changes);
            }
            it.was_awaited &= !names.contains(it.record.name());
        }
        self.own.accept_loss();
        self.seeds = Some(Default::default());
        Vec::from_iter(names)
    }

    /// Stops awaiting and naming a member that has gone. Its records stay, because they tell who
    /// else had last copies.
    pub(crate) fn forget_member(&mut self, name: &str) {
        self.unmet.remove(name);
        self.unreturned.remove(name);
        self.replaced.forget(name);
        let is_forgotten = |it: &Record| it.fate.is_forgotten && it.fate.is_accepted;
        let away = self.processes.values_mut().filter(|it| it.away.is_some());
        for it in away.filter(|it| it.record.name() == name && !is_forgotten(&it.record)) {
            (it.record.fate.is_accepted, it.record.fate.is_forgotten) = (true, true);
            it.share(&mut self.changes);
        }
    }

    /// Whether an absent process may be taking writes behind a network partition: it has fallen
    /// silent together with another owner, or this node has no peer left.
    fn may_be_split_from(&self, mesh: &Mesh, one: &Record) -> bool {
        let may_write = |it: &Record| !it.fate.has_ended && !it.statement.is_empty;
        let mut others = self.away().filter(|it| one.went_with(it));
        may_write(one) && (mesh.live.is_empty() || others.any(may_write))
    }
}
