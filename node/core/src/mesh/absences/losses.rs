//! Finds the members that have returned without their disk's data, of which no replica may be left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::roster::Roster;
use super::{Absences, LOST_AFTER, MAX_REMEMBERED, Process, Stored};
use crate::mesh::placement::Site;
use crate::mesh::{Instance, Mesh, Time};

/// Invariant: a loss is named until an operator accepts it or the disk returns, and is not found
/// again after that.
#[derive(Debug, Default)]
pub(super) struct Losses {
    own: Stored,
    peers: BTreeMap<Instance, Stored>,
    /// The peers that know an earlier process of this node.
    acquainted: BTreeSet<Instance>,
    /// The members from before a restart of the whole mesh that have not said what they have.
    /// Each with whether it had a disk.
    expected: BTreeMap<String, bool>,
    /// Those that have returned from it without their data.
    emptied: Vec<Emptied>,
    /// The members that have stopped beside this node with the only copy of something.
    stopped: BTreeSet<String>,
    /// Each with the time until which reads fail.
    lost: BTreeMap<String, Time>,
    /// Those of them that have returned without any disk, and may still bring theirs.
    unmounted: BTreeSet<String>,
    /// The peers may not know all of these.
    has_news: bool,
}

#[derive(Debug)]
struct Emptied {
    name: String,
    site: Option<Arc<Site>>,
    had_disk: bool,
    stored: Stored,
}

impl Losses {
    pub(super) fn own(&self) -> Stored {
        self.own
    }

    pub(super) fn lost(&self) -> &BTreeMap<String, Time> {
        &self.lost
    }

    pub(super) fn unmounted(&self) -> Vec<String> {
        self.unmounted.iter().cloned().collect()
    }

    /// Whether this node or a peer has started without data.
    pub(super) fn has_empty_member(&self) -> bool {
        self.peers
            .values()
            .chain([&self.own])
            .any(|it| *it != Stored::Intact)
    }

    pub(super) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    pub(super) fn note_own(&mut self, stored: Stored) {
        self.own = stored;
    }

    pub(super) fn note_peer(&mut self, peer: Instance, stored: Stored) {
        self.peers.insert(peer, stored);
    }

    pub(super) fn note_acquainted(&mut self, peer: Instance) {
        self.acquainted.insert(peer);
    }

    /// Returns whether the loss is new, or has become final.
    pub(super) fn note_lost(&mut self, name: &str, until: Time, is_unmounted: bool) -> bool {
        let is_new = !self.lost.contains_key(name) && self.lost.len() < MAX_REMEMBERED;
        self.lost.extend(is_new.then(|| (name.into(), until)));
        self.unmounted
            .extend((is_new && is_unmounted).then(|| name.into()));
        is_new || !is_unmounted && self.unmounted.remove(name)
    }

    /// This node has stopped together with these members, of which some had disks.
    pub(super) fn expect(&mut self, own_name: &str, members: &[String], disks: &BTreeSet<String>) {
        self.expected = members
            .iter()
            .map(|it| (it.clone(), disks.contains(it)))
            .collect();
        // A new folder remembers no earlier one.
        self.note_return(own_name, None, false, self.own);
    }

    /// This member has stopped with the only copy of something.
    pub(super) fn note_stopped(&mut self, process: &Process) {
        if process.has_disk && self.stopped.len() < MAX_REMEMBERED {
            self.stopped.insert(process.name.clone());
        }
    }

    /// The mesh has run all the time after all.
    pub(super) fn expect_nobody(&mut self) {
        self.expected.clear();
        self.emptied.clear();
    }

    pub(super) fn accept(&mut self) {
        self.expect_nobody();
        self.stopped.clear();
        self.lost.clear();
        self.unmounted.clear();
        if self.own.is_empty() {
            self.own = Stored::Intact;
        }
    }

    /// Notes with what the members have returned. Returns the stopped ones that lack their data.
    fn observe(
        &mut self,
        processes: &mut BTreeMap<Instance, Process>,
        roster: &Roster,
    ) -> Vec<(String, Stored)> {
        let (mut live, mut found) = (BTreeMap::new(), Vec::new());
        let (gone, running): (Vec<_>, Vec<_>) =
            processes.iter_mut().partition(|it| it.1.gone_at.is_some());
        for (node, it) in &running {
            let Some(&stored) = self.peers.get(node) else {
                continue;
            };
            live.insert(&it.name, stored);
            // It was only paused or cut off, so its folder was new long before this restart.
            let has_kept_running = self.acquainted.contains(node)
                && roster.first_process(&it.name).is_none_or(|it| it == **node);
            if let Some(had_disk) = self.expected.remove(&it.name)
                && !has_kept_running
            {
                self.note_return(&it.name, it.site.clone(), had_disk, stored);
            }
            if self.stopped.remove(&it.name) && stored != Stored::Intact {
                found.push((it.name.clone(), stored));
            }
            if it.has_joined || stored.is_empty() {
                self.note_mounted(&it.name, stored);
            }
        }
        for (_, it) in gone {
            if matches!(it.successor, None | Some(Stored::NoDisk)) {
                it.successor = live.get(&it.name).copied().or(it.successor);
            }
        }
        found
    }

    fn note_return(&mut self, name: &str, site: Option<Arc<Site>>, had_disk: bool, stored: Stored) {
        if stored != Stored::Intact {
            self.emptied.push(Emptied {
                name: name.into(),
                site,
                had_disk,
                stored,
            });
        }
    }

    /// If a member has run without its disk, the next one that it brings ends or confirms the loss.
    fn note_mounted(&mut self, name: &str, stored: Stored) {
        if stored == Stored::NoDisk || !self.unmounted.remove(name) {
            return;
        }
        if stored == Stored::Intact {
            self.lost.remove(name);
            self.emptied.retain(|it| it.name != name);
        }
        self.has_news |= stored.is_empty();
    }

    fn lost_in_restart(&self, mesh: &Mesh) -> Vec<(String, Stored)> {
        let lacks_replicas = |one: &Emptied| {
            // Only its own folder can tell that a node has not outlived the others.
            let was_alone = match one.stored {
                Stored::New | Stored::NoDisk => one.had_disk,
                known => known == Stored::Lost,
            };
            let mut others = self.emptied.iter().filter(|it| it.name != one.name);
            was_alone || others.any(|it| may_share(mesh, &one.site, &it.site, |_| true))
        };
        let had_disk = |it: &Emptied| it.stored.is_empty() || it.had_disk;
        let lost = self
            .emptied
            .iter()
            .filter(|it| had_disk(it) && lacks_replicas(it));
        lost.map(|it| (it.name.clone(), it.stored)).collect()
    }
}

impl Absences {
    pub(super) fn review_losses(&mut self, mesh: &Mesh, now: Time) {
        let losses = &mut self.losses;
        losses.peers.retain(|it, _| mesh.contacts.contains_key(it));
        losses.acquainted.retain(|it| losses.peers.contains_key(it));
        losses.note_mounted(&self.own_name, losses.own);
        let mut found = losses.observe(&mut self.processes, &self.roster);
        found.extend(losses.lost_in_restart(mesh));
        found.extend(self.lost_while_running(mesh));
        let losses = &mut self.losses;
        for (name, stored) in found {
            losses.has_news |= losses.note_lost(&name, now + LOST_AFTER, stored == Stored::NoDisk);
        }
    }

    fn lost_while_running(&self, mesh: &Mesh) -> Vec<(String, Stored)> {
        let is_emptied = |node: Instance, it: &Process| match it.has_disk {
            true => it.successor.is_some_and(|it| it != Stored::Intact),
            false => it.gone_at.is_some() && !mesh.is_cut_off_from(node),
        };
        let emptied = self.processes.iter().filter(|it| is_emptied(*it.0, it.1));
        let has_served = |it: &Process| it.has_joined && it.presence.confirmed().is_some();
        let lacks_replicas = |one: &Process| {
            let mut others = emptied
                .clone()
                .filter(|it| has_served(it.1) && one.went_with(it.1));
            let has_replicas = |peer| !one.witnesses.was_on_standby(peer);
            has_served(one) && others.any(|it| may_share(mesh, &one.site, &it.1.site, has_replicas))
        };
        let disks = emptied
            .clone()
            .filter(|it| it.1.has_disk && !it.1.is_given_up);
        disks
            .filter(|it| self.had_only_copy(*it.0, it.1) || lacks_replicas(it.1))
            .filter_map(|(_, it)| Some((it.name.clone(), it.successor?)))
            .collect()
    }
}

fn may_share(
    mesh: &Mesh,
    one: &Option<Arc<Site>>,
    other: &Option<Arc<Site>>,
    has_replicas: impl Fn(Option<Instance>) -> bool + Copy,
) -> bool {
    mesh.sites.may_share(one, other, has_replicas) || mesh.sites.may_share(other, one, has_replicas)
}
