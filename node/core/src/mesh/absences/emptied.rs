//! Reports the members that have lost their data, of which there may have been no other copy. Reads
//! do not wait for these members, because the data cannot come back.

use std::collections::BTreeSet;

use zmesh_gossip::Standby;

use super::{Absences, Process, Record, Stored};
use crate::mesh::timers::ABSENCE_REPORTED_FOR;
use crate::mesh::{Instance, Mesh, Standing, Time};

/// Tracks whether a silent process may have acked writes while it was cut off from this node, and
/// whether those writes are lost. A failed host counts, too, because it looks like a cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    None,
    /// The process has fallen silent. It has not come back, and its node has not restarted with its
    /// disk.
    Open,
    /// The process fell silent, and any data that it acked afterwards is lost. The field is when
    /// this node learned of the loss.
    Lost(Time),
}

/// What has become of the data that a node's disk has lost before its start. Running nodes forget
/// a loss when all of them restart, so the disk must remember it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OwnLoss {
    /// Nothing is lost, the other members have all data, or an operator has accepted the loss.
    Settled,
    /// Other disks may still have the data.
    #[default]
    Undecided,
    /// The mesh reports that the data may have had no other copy.
    Reported,
}

/// A process cannot have seen its predecessor fall silent, but may own partitions before any other
/// node has given them new epochs. So the peers tell it of that loss.
#[derive(Debug, Default)]
pub(super) struct Succession {
    /// The live processes that lack the data of a predecessor which had fallen silent.
    peers: BTreeSet<Instance>,
    /// A peer has reported that this process lacks the data of such a predecessor.
    follows_loss: bool,
    /// When this process began. Its predecessor has acked nothing since.
    started_at: Option<Time>,
}

impl Absences {
    /// Whether `peer` lacks the data of its predecessor, which had fallen silent.
    pub(crate) fn follows_loss(&self, peer: Instance) -> bool {
        self.succession.peers.contains(&peer)
    }

    /// Notes that this process lacks the data of its predecessor, which had fallen silent.
    pub(crate) fn note_emptied_predecessor(&mut self) {
        self.succession.follows_loss = true;
    }

    /// The members that have lost their data, of which there may have been no other copy.
    pub fn emptied(&self) -> &BTreeSet<String> {
        &self.emptied
    }

    /// Whether the mesh may lack data that this node's disk has had before this start.
    pub(crate) fn own_loss(&self, mesh: &Mesh) -> OwnLoss {
        let name = &self.own.statement().name;
        let is_open = |it: &Record| it.name() == name && it.is_loss_open();
        let doubts = [&self.awaited, &self.doubted, &self.unmerged, &self.disks];
        let knows_all = || {
            // The lost commits may include the list of members, so being alone proves nothing.
            self.has_recalled
                && self.live().any(|it| it.record.name() != name)
                && !mesh.is_leaving
                && doubts.iter().all(|it| it.is_empty())
                && self.has_met_all(mesh)
        };
        match self.own.stored() {
            Stored::NoDisk | Stored::Intact => OwnLoss::Settled,
            _ if self.disks.contains(name) && self.away().any(is_open) => OwnLoss::Reported,
            Stored::Empty | Stored::Lost if !knows_all() => OwnLoss::Undecided,
            Stored::Empty | Stored::Lost | Stored::New => OwnLoss::Settled,
        }
    }

    /// Updates the list of members whose data is gone, and returns the names that are new in it.
    pub(crate) fn review_emptied(&mut self, mesh: &Mesh) -> Vec<String> {
        let names: BTreeSet<_> = self
            .processes
            .values()
            .filter(|process| {
                matches!(process.cut, Cut::Lost(_))
                    || process.away.is_some() && self.is_lost_in_memory(&process.record)
            })
            .map(|it| it.record.name().to_owned())
            .collect();
        let before = std::mem::replace(&mut self.emptied, names);
        // Report no new losses while this node drains. If the whole mesh stops, each node already
        // reports the loss of its own data at the end of its drain.
        let new = self.emptied.difference(&before);
        new.filter(|_| !mesh.is_leaving).cloned().collect()
    }

    /// Updates which processes may have acked data alone, and tells `mesh` of those that have lost
    /// their data.
    pub(super) fn follow_cuts(&mut self, mesh: &mut Mesh, now: Time) {
        let cuts: Vec<_> = self
            .processes
            .values()
            .map(|it| self.cut_of(mesh, it, now))
            .collect();
        let mut newly_lost = Vec::new();
        for (process, cut) in self.processes.values_mut().zip(cuts) {
            if let Cut::Lost(at) = cut {
                mesh.note_loss(now - at, now);
                if process.cut == Cut::Open {
                    newly_lost.push(process.record.name().to_owned());
                    process.share(&mut self.changes);
                }
            }
            process.cut = cut;
        }

        self.follow_successions(mesh, &newly_lost, now);
        self.follow_restart(mesh, now);
        for process in self.processes.values() {
            if process.away.is_some() && self.is_lost_in_memory(&process.record) {
                mesh.note_loss(process.age(now), now);
            }
        }
    }

    fn follow_successions(&mut self, mesh: &mut Mesh, newly_lost: &[String], now: Time) {
        let live = self.live().map(|it| &it.record);
        let successors: Vec<_> = live
            .filter(|it| newly_lost.contains(&it.statement.name))
            .map(|it| it.process)
            .collect();

        let succession = &mut self.succession;
        succession.peers.extend(successors);
        succession
            .peers
            .retain(|it| self.processes.contains_key(it));
        let started_at = *succession.started_at.get_or_insert(now);
        if succession.follows_loss {
            mesh.note_loss(now - started_at, now);
        }
    }

    /// After a restart of the whole mesh, nobody knows what its owners without disks have acked in
    /// the end. Tells `mesh` of a loss if they are enough to have had all copies of something.
    fn follow_restart(&self, mesh: &mut Mesh, now: Time) {
        let is_owner = |name: &str| {
            let peers = self.live().filter(|it| it.record.name() == name);
            let own = (self.own.statement().name == name).then(|| mesh.own_standby());
            let standbys = peers.map(|it| mesh.sites.standby(it.record.process));
            (standbys.chain(own)).any(|it| it != Some(Standby::Weightless))
        };

        let is_lost = |process: &&Process| {
            let record = &process.record;
            let is_only_remembered = !process.is_listed && record.statement.version == 0;
            is_only_remembered
                && record.fate.has_joined
                && !record.has_disk()
                && record.fate.successor.is_some_and(|it| it != Stored::Intact)
                && is_owner(record.name())
        };

        let lost = self.processes.values().filter(is_lost);
        let names: BTreeSet<_> = lost.clone().map(|it| it.record.name()).collect();
        let min_copies = if mesh.needs_replica() { 2 } else { 1 };
        if names.len() >= min_copies
            && let Some(age) = lost.map(|it| it.age(now)).min()
        {
            mesh.note_loss(age, now);
        }
    }

    fn cut_of(&self, mesh: &Mesh, process: &Process, now: Time) -> Cut {
        let record = &process.record;
        let state = mesh.state_of(process.record.process);
        let may_ack = record.fate.has_joined && !record.statement.is_drained;
        // Once the process is back in contact, stop assuming that it has acked data during the cut.
        // It then states itself whether it has data without a replica.
        let is_back = || process.away.is_none() && !mesh.is_apart_from(record.process);
        let is_silent = state.is_cut_off() && state.standing() != Standing::Unreachable;
        match process.cut {
            _ if !may_ack || record.fate.is_accepted => Cut::None,
            Cut::None if is_silent && !record.fate.has_ended && !mesh.needs_replica() => Cut::Open,
            Cut::None => Cut::None,
            _ if is_back() => Cut::None,
            Cut::Open if process.away.is_some() => match self.successor_disk_state(record) {
                _ if !record.has_disk() && record.fate.has_ended => Cut::Lost(now),
                Some(Stored::Intact | Stored::Empty) => Cut::None,
                Some(_) => Cut::Lost(now),
                None => Cut::Open,
            },
            Cut::Lost(at) if at + ABSENCE_REPORTED_FOR <= now => Cut::None,
            cut => cut,
        }
    }

    /// The state in which the node of an absent process has found its disk after restarting. After
    /// a long absence, `record` lacks that state, so it is taken from the statement of the node's
    /// new process.
    fn successor_disk_state(&self, record: &Record) -> Option<Stored> {
        let mut live = self.live().map(|it| &it.record.statement);
        let next = live.find(|it| it.version > 0 && it.name == record.name());
        record.fate.successor.or(next.map(|it| it.stored))
    }

    fn is_lost_in_memory(&self, record: &Record) -> bool {
        let is_emptied = |it: &Record| it.is_emptied() && it.statement.version > 0;
        let mut partners = self
            .away()
            .filter(|it| is_emptied(it) && record.is_partner_of(it));
        is_emptied(record)
            && !record.has_disk()
            && !record.fate.is_accepted
            && !record.statement.is_drained
            && (self.had_only_copy(record) || partners.next().is_some())
            && !(record.fate.is_witnessed && self.away().all(Record::is_unused))
    }
}
