//! Checks of disks. An end of nodes excuses a loss only if their disks are lost, too, and the last
//! disk never erases an acked task that is not finished.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;
use zmesh_core::mesh::Instance;
use zmesh_core::wire::queues::TaskId;

use super::health::Exposure;
use super::{Kind, Obstacle, Sight, Watch};
use crate::sim::data::Phase;
use crate::sim::network::HostId;
use crate::sim::process::ProcessId;

/// What the checks know about disks.
#[derive(Debug, Default)]
pub(super) struct Disks {
    /// Ended processes whose disks have survived, until other nodes have replicas of their content.
    unmerged: BTreeMap<ProcessId, HostId>,
    /// Running processes with a disk.
    running: BTreeSet<ProcessId>,
    /// Processes without a disk, and ended ones whose disk was lost before that.
    lost: BTreeSet<ProcessId>,
    /// Ends that would excuse more if another disk were lost.
    exposures: Vec<Exposure>,
    /// The hosts of the members that the node of each host has met, and that its disk names.
    met: BTreeMap<HostId, BTreeSet<HostId>>,
    named: BTreeMap<HostId, BTreeSet<HostId>>,
    /// The number of rows that each task has on all disks, including damaged ones.
    rows: HashMap<u32, usize, FixedState>,
}

impl Disks {
    /// Whether the disk of an ended process survives, and may have the only copy of something.
    pub(super) fn is_unmerged(&self, process: ProcessId) -> bool {
        self.unmerged.contains_key(&process)
    }

    /// Notes the end of a process. Returns the exposures that no disk covers.
    pub(super) fn ended(
        &mut self,
        (process, host): (ProcessId, HostId),
        has_disk: bool,
        exposure: Option<Exposure>,
    ) -> Vec<Exposure> {
        self.exposures.extend(exposure);
        self.running.remove(&process);
        self.unmerged.insert(process, host);
        self.met.remove(&host);
        if !has_disk {
            self.named.remove(&host);
            let lost = self.unmerged.iter().filter(|(_, it)| **it == host);
            self.lost.extend(lost.map(|(process, _)| *process));
            self.unmerged.retain(|_, it| *it != host);
        }
        let mut open = self.exposures.clone();
        open.retain_mut(|it| {
            it.after.retain(|other| self.lost.contains(other));
            self.lost.contains(&it.process) && (it.alone_since.is_some() || !it.after.is_empty())
        });
        self.forget_settled();
        open
    }

    fn knows(&self, host: HostId, other: HostId) -> bool {
        let known = [&self.met, &self.named].map(|it| it.get(&host));
        known.into_iter().flatten().any(|it| it.contains(&other))
    }

    fn forget_settled(&mut self) {
        let is_open = |it| self.unmerged.contains_key(&it) || self.running.contains(&it);
        self.exposures.retain(|it| it.processes().any(is_open));
    }
}

impl Watch {
    /// Notes whether a new process has a disk. One that drains can excuse a loss before it ends.
    pub fn note_disk(&mut self, process: ProcessId, has_disk: bool) {
        match has_disk {
            true => self.disks.running.insert(process),
            false => self.disks.lost.insert(process),
        };
    }

    /// Notes which disks are merged. While the last copy of something may be on the disk of a node
    /// that is down, the nodes have not met.
    pub fn observe_disks(&mut self, sights: &BTreeMap<ProcessId, Sight>) {
        let ready = || sights.iter().filter(|(_, it)| it.phase == Phase::Ready);
        for (_, sight) in ready().filter(|(id, _)| self.health.has_replicated(**id)) {
            self.disks.unmerged.retain(|_, host| *host != sight.host);
        }
        self.disks.forget_settled();
        for (_, sight) in ready() {
            let peers = sight.peers.keys().filter_map(|it| sights.get(it));
            let hosts = peers
                .filter(|it| it.phase != Phase::Joining)
                .map(|it| it.host);
            self.disks.met.entry(sight.host).or_default().extend(hosts);
        }
        let ended = self.disks.exposures.iter().flat_map(Exposure::processes);
        // A node is down once it has left, although its process takes a moment to end.
        let left = |id| {
            sights
                .get(&id)
                .filter(|it| it.has_left && self.disks.running.contains(&id))
        };
        let hosts =
            ended.filter_map(|id| self.disks.unmerged.get(&id).or(left(id).map(|it| &it.host)));
        for absent in hosts.filter(|host| ready().all(|(_, it)| it.host != **host)) {
            self.health.interrupt();
            let others = sights
                .values()
                .filter(|it| !(it.has_left && it.host == *absent));
            for sight in others.filter(|it| it.phase != Phase::Joining) {
                // Nodes that have never heard of it form another mesh.
                let peers = sight.peers.keys().filter_map(|it| sights.get(it));
                let mut mesh = peers.filter(|it| it.phase != Phase::Joining).chain([sight]);
                let obstacle = match mesh.any(|it| self.disks.knows(it.host, *absent)) {
                    true => Obstacle::Absence,
                    false => Obstacle::Split,
                };
                self.contacts
                    .note([*absent, sight.host], obstacle, self.now);
            }
        }
    }

    /// Notes the members that were alive when a process made the batch that its disk now has.
    pub fn stored_members(&mut self, process: ProcessId, members: &[Instance]) {
        let hosts = members
            .iter()
            .filter_map(|it| self.contacts.host_of(self.process_of(*it)?));
        let hosts = Vec::from_iter(hosts);
        if let Some(host) = self.contacts.host_of(process) {
            self.disks.named.entry(host).or_default().extend(hosts);
        }
    }

    /// Checks the rows of tasks that a disk has added and erased in one batch.
    pub fn stored(&mut self, added: &[TaskId], erased: &[TaskId]) {
        for tag in Vec::from_iter(added.iter().filter_map(|id| self.tag_of(*id))) {
            *self.disks.rows.entry(tag).or_default() += 1;
        }
        for tag in Vec::from_iter(erased.iter().filter_map(|id| self.tag_of(*id))) {
            let (rows, task) = (self.disks.rows.entry(tag), &self.tasks.tasks[tag as usize]);
            let rows = rows
                .and_modify(|it| *it = it.saturating_sub(1))
                .or_default();
            if *rows == 0 && task.is_acked == Some(true) && !task.is_done {
                let text = format!("the last disk has erased {}", self.name_of(tag));
                self.report(Kind::Erased, text);
            }
        }
    }
}
