//! Judges the data of one member that has gone, for backups and for an operator who forgets it.

use super::{Absences, Process, REPAIR};
use crate::mesh::{Instance, Mesh, Time};

/// What this node can say about the copies of a process that has gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// The live nodes have them, or an operator has accepted that they are lost for good.
    Replaced,
    /// That holds unless another node has failed with it, which will show in a few seconds.
    Undecided,
    /// It may have had the last ones, however long ago that was.
    Missing,
    /// This node has not seen its end, or cannot tell that from a network partition.
    Unknown,
}

impl Absences {
    /// Judges a process that is dead or unreachable.
    pub fn copies_of(&self, mesh: &Mesh, node: Instance) -> Copies {
        let Some(one) = self.processes.get(&node) else {
            return match self.accepted.contains(&node) {
                true => Copies::Replaced,
                false => Copies::Unknown,
            };
        };
        let Some(gone_at) = one.gone_at else {
            return Copies::Undecided;
        };
        let is_final = one.is_given_up && !one.may_return(mesh, node);
        if self.had_last_copies(mesh, node, one) && !is_final
            || self.awaited.contains_key(&one.name)
        {
            Copies::Missing
        } else if one.is_given_up {
            Copies::Replaced
        } else if !self.has_witnessed(one) || self.may_be_split_from(mesh, node, one) {
            Copies::Unknown
        } else if self.have_outlived(gone_at) {
            Copies::Replaced
        } else {
            Copies::Undecided
        }
    }

    /// Whether data may be missing without this member, and no operator has accepted that.
    pub fn is_loss_open(&self, mesh: &Mesh, name: &str) -> bool {
        let has_last_copies = |(node, it): (&Instance, &Process)| {
            let counts = it.may_return(mesh, *node) || mesh.state_of(*node).standing().is_current();
            counts && !it.is_given_up && self.had_last_copies(mesh, *node, it)
        };
        let unmet = self.unmet.get(name);
        self.awaited.contains_key(name)
            || self.losses.lost().contains_key(name)
            || unmet.is_some_and(|it| !it.awaited_until.is_zero())
            || (self.gone().filter(|it| it.1.name == name)).any(has_last_copies)
    }

    /// Stops awaiting and naming a member that has gone. Returns whether that changes anything.
    /// Its processes stay, because they tell who else had last copies.
    pub(crate) fn forget_member(&mut self, name: &str) -> bool {
        let mut is_changed = self.unmet.remove(name).is_some() | self.reports.remove(name);
        let processes = self.processes.values_mut();
        for it in processes.filter(|it| it.name == name && it.gone_at.is_some()) {
            is_changed |= !it.is_forgotten;
            (it.is_given_up, it.is_forgotten) = (true, true);
        }
        if is_changed {
            // It has not returned, so readers need not wait for a merge.
            self.absent.remove(name);
        }
        is_changed
    }

    /// The processes that went with last copies which still exist.
    pub(super) fn with_last_copies(&self, mesh: &Mesh) -> Vec<&Process> {
        let found = self.gone().filter(|(node, it)| {
            !it.is_forgotten
                && it.may_return(mesh, **node)
                && self.had_last_copies(mesh, **node, it)
        });
        found.map(|it| it.1).collect()
    }

    /// Whether a process went without replicas, or together with one that can have these.
    fn had_last_copies(&self, mesh: &Mesh, node: Instance, one: &Process) -> bool {
        let has_replicas = |peer: Option<Instance>| {
            let process = peer.and_then(|it| self.processes.get(&it));
            let entry = process.map_or(&self.own_entry, |it| &it.entry);
            entry.is_settled(one.presence.last())
                && !one.witnesses.is_missed_by(peer)
                && !one.witnesses.was_on_standby(peer)
        };
        let mut others = self.gone().filter(|it| one.went_with(it.1));
        others.any(|it| mesh.sites.may_share(&one.site, &it.1.site, has_replicas))
            || self.had_only_copy(node, one)
    }

    /// Whether this node would know who else went at that time.
    fn has_witnessed(&self, one: &Process) -> bool {
        let was_there = one.presence.is_long() || self.own_entry.is_settled(one.presence.last());
        was_there && !one.witnesses.is_missed_by(None)
    }

    /// Whether it may be taking writes on the other side of a network partition: it has fallen
    /// silent together with another owner, or this node has no peer left.
    fn may_be_split_from(&self, mesh: &Mesh, node: Instance, one: &Process) -> bool {
        let may_write = |node: Instance, it: &Process| {
            mesh.is_cut_off_from(node) && it.site.as_ref().is_none_or(|it| !it.is_empty())
        };
        let mut others = self.gone().filter(|it| one.went_with(it.1));
        may_write(node, one) && (mesh.live.is_empty() || others.any(|it| may_write(*it.0, it.1)))
    }

    /// Whether each live peer was heard after the repair of what went at this time.
    fn have_outlived(&self, gone_at: Time) -> bool {
        let mut live = self.processes.values().filter(|it| it.gone_at.is_none());
        live.all(|it| it.presence.last().is_none_or(|at| at >= gone_at + REPAIR))
    }

    fn gone(&self) -> impl Iterator<Item = (&Instance, &Process)> {
        self.processes.iter().filter(|it| it.1.gone_at.is_some())
    }
}

impl Process {
    /// Whether its copies still exist: on a disk, or in the memory of a node that is only cut off.
    fn may_return(&self, mesh: &Mesh, node: Instance) -> bool {
        self.may_have_disk(mesh) && !self.is_succeeded || mesh.is_cut_off_from(node)
    }
}
