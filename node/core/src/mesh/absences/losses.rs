//! Finds the members that have returned with an empty disk while their replicas were gone, too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{LOST_AFTER, MAX_REMEMBERED, Process, Stored};
use crate::mesh::placement::Site;
use crate::mesh::{Instance, Mesh, Time};

/// Invariant: a loss is named until an operator accepts it, and is not found again after that.
#[derive(Debug, Default)]
pub(super) struct Losses {
    own: Stored,
    peers: BTreeMap<Instance, Stored>,
    /// The members from before a restart of the whole mesh that have not said what they have.
    expected: BTreeSet<String>,
    /// Those that have returned from it without their data.
    emptied: Vec<Emptied>,
    /// Each with the time until which reads fail.
    lost: BTreeMap<String, Time>,
    /// The peers may not know all of these.
    has_news: bool,
}

#[derive(Debug)]
struct Emptied {
    name: String,
    site: Option<Arc<Site>>,
    stored: Stored,
}

impl Losses {
    pub(super) fn own(&self) -> Stored {
        self.own
    }

    pub(super) fn lost(&self) -> &BTreeMap<String, Time> {
        &self.lost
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

    /// Returns whether the loss is new.
    pub(super) fn note_lost(&mut self, name: &str, until: Time) -> bool {
        let is_new = !self.lost.contains_key(name) && self.lost.len() < MAX_REMEMBERED;
        self.lost.extend(is_new.then(|| (name.into(), until)));
        is_new
    }

    /// This node has stopped together with these members.
    pub(super) fn expect(&mut self, own_name: &str, members: &[String]) {
        self.expected = members.iter().cloned().collect();
        self.note_return(own_name, None, self.own);
    }

    /// The mesh has run all the time after all.
    pub(super) fn expect_nobody(&mut self) {
        self.expected.clear();
        self.emptied.clear();
    }

    pub(super) fn accept(&mut self) {
        self.expect_nobody();
        self.lost.clear();
        if self.own.is_empty() {
            self.own = Stored::Intact;
        }
    }

    pub(super) fn review(
        &mut self,
        processes: &mut BTreeMap<Instance, Process>,
        mesh: &Mesh,
        now: Time,
    ) {
        self.peers.retain(|it, _| mesh.contacts.contains_key(it));
        self.observe(processes);
        let mut found = self.lost_in_restart(mesh);
        found.extend(lost_while_running(processes, mesh));
        for name in found {
            self.has_news |= self.note_lost(&name, now + LOST_AFTER);
        }
    }

    /// Notes with what the members have returned.
    fn observe(&mut self, processes: &mut BTreeMap<Instance, Process>) {
        let mut live = BTreeMap::new();
        let (gone, running): (Vec<_>, Vec<_>) =
            processes.iter_mut().partition(|it| it.1.gone_at.is_some());
        for (node, it) in &running {
            let Some(&stored) = self.peers.get(node) else {
                continue;
            };
            live.insert(&it.name, stored);
            if self.expected.remove(&it.name) {
                self.note_return(&it.name, it.site.clone(), stored);
            }
        }
        for (_, it) in gone {
            it.successor = it.successor.or(live.get(&it.name).copied());
        }
    }

    fn note_return(&mut self, name: &str, site: Option<Arc<Site>>, stored: Stored) {
        if stored != Stored::Intact {
            self.emptied.push(Emptied {
                name: name.into(),
                site,
                stored,
            });
        }
    }

    fn lost_in_restart(&self, mesh: &Mesh) -> Vec<String> {
        let lacks_replicas = |one: &Emptied| {
            let mut others = self.emptied.iter().filter(|it| it.name != one.name);
            one.stored == Stored::Lost || others.any(|it| may_share(mesh, &one.site, &it.site))
        };
        let disks = self.emptied.iter().filter(|it| it.stored.is_empty());
        disks
            .filter(|it| lacks_replicas(it))
            .map(|it| it.name.clone())
            .collect()
    }
}

fn lost_while_running(processes: &BTreeMap<Instance, Process>, mesh: &Mesh) -> Vec<String> {
    let is_emptied = |node: Instance, it: &Process| match it.has_disk {
        true => it.successor.is_some_and(Stored::is_empty),
        false => it.gone_at.is_some() && !mesh.is_cut_off_from(node),
    };
    let emptied = processes
        .iter()
        .filter(|it| it.1.has_joined && it.1.presence.confirmed().is_some())
        .filter(|it| is_emptied(*it.0, it.1));
    let lacks_replicas = |one: &Process| {
        let mut others = emptied.clone().filter(|it| one.went_with(it.1));
        others.any(|(_, it)| may_share(mesh, &one.site, &it.site))
    };
    let disks = emptied
        .clone()
        .filter(|it| it.1.has_disk && !it.1.is_given_up);
    disks
        .filter(|it| lacks_replicas(it.1))
        .map(|it| it.1.name.clone())
        .collect()
}

fn may_share(mesh: &Mesh, one: &Option<Arc<Site>>, other: &Option<Arc<Site>>) -> bool {
    mesh.sites.may_share(one, other, |_| true) || mesh.sites.may_share(other, one, |_| true)
}
