//! Nodes send each other their statements of who has their copies, and what they know about absent
//! processes. A new session starts with the facts about all absent processes. Later updates cover
//! those whose data may be missing.

use std::collections::BTreeSet;

use super::retiring::remembered_process;
use super::{Absences, Attestation, Away, History, MAX_REMEMBERED, Process, Record, Stored};
use crate::mesh::barrier::Gap;
use crate::mesh::timers::LONGEST_ABSENCE;
use crate::mesh::{Instance, Mesh, Time};

impl Absences {
    /// Forgets which facts about absent processes `peer` has been sent, so that its new session
    /// gets all of them again.
    pub(crate) fn handle_session(&mut self, mesh: &Mesh, peer: Instance) {
        self.sent_changes
            .retain(|it, _| *it != peer && mesh.contacts.contains_key(it));
    }

    /// A counter that rises whenever the peers must be sent news: a new statement of who has this
    /// node's copies, or new facts about an absent process.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the facts about this process and about absent processes that `peer` still lacks, and
    /// counts them as sent. Each entry comes with how long its process has been absent, in ms.
    pub(crate) fn take_records(
        &mut self,
        mesh: &Mesh,
        peer: Instance,
        now: Time,
    ) -> Option<Vec<(Record, u64)>> {
        if self.sent_changes.get(&peer) == Some(&self.changes) {
            return None;
        }
        let last_sent = self.sent_changes.insert(peer, self.changes);

        let mut records = Vec::new();
        if self.own.shared > last_sent.unwrap_or(0) {
            let mut own = Record::unknown(mesh.me);
            own.statement = self.own.statement().clone();
            records.push((own, 0));
        }

        for process in self.processes.values().filter(|it| it.away.is_some()) {
            if last_sent.is_none() || process.shared > last_sent {
                records.push((process.record.clone(), process.age(now).as_millis() as u64));
            }
        }

        (!records.is_empty()).then_some(records)
    }

    /// Merges the records of processes that a peer has sent. Each comes with the age of the
    /// process's absence, in milliseconds.
    pub(crate) fn handle_records(
        &mut self,
        mesh: &Mesh,
        from: Instance,
        records: Vec<(Record, u64)>,
        attestation: Option<Attestation>,
        now: Time,
    ) {
        for (record, age_ms) in records
            .into_iter()
            .filter(|(record, _)| record.process != mesh.me)
        {
            // The age of the absence tells when the data was lost. If it were too low, cursors
            // from after that loss would become invalid, too.
            let id = record.process;
            let age = Time::from_millis(age_ms).min(LONGEST_ABSENCE);
            let is_full = self.processes.len() > mesh.standings.len() + 2 * MAX_REMEMBERED;
            if is_full && !self.processes.contains_key(&id) {
                continue;
            }

            let process = self.processes.entry(id).or_insert(Process::of(id));
            // A newer statement shows that the process has run since it seemed gone. Its former
            // absence must not count towards giving up its data.
            if process.away.is_some() && record.statement.version > process.record.statement.version
            {
                process.away = Some(Away::new(now, age));
            }
            process.record.merge(&record);
            if id == from {
                process.is_heard = true;
                process.is_current |= process.away.is_some() && mesh.gap_of(id) != Some(Gap::Pause);
                continue;
            }

            process.shared.get_or_insert(0);
            if !mesh.is_live(id) && process.record.statement.version == record.statement.version {
                process.away = Some(Away::new(now, process.age(now).max(age)));
            }

            let knows_more = process.record.statement.version != record.statement.version
                || process.record.fate != record.fate;
            if knows_more {
                process.share(&mut self.changes);
            }
        }

        if let Some(sender) = self.processes.get_mut(&from) {
            sender.attestation = attestation;
        }
        self.compare_folders(from, now);
        self.review_retired(mesh, from);

        // A restarted sender may report this node as absent, because its disk lists members only by
        // name. Dismiss that report if it can only mean this running process: this process has met
        // the sender's previous process, and knows of no earlier process of its own node. "Met"
        // requires that process's list of past members, which would name such an earlier process.
        let sender = self.processes.get(&from).map(|it| it.record.name());
        let earlier = sender.and_then(|it| self.roster.first_process(it));
        let was_met = earlier.is_some_and(|it| it != from && self.informants.contains(&it));
        if was_met && !self.knows_predecessor(mesh) {
            self.adopt_own_record();
        }
    }

    /// Dismisses the peers' reports that this node is absent, by noting that it is here with an
    /// intact disk. Call it when the reports can only mean this running process. Does nothing if
    /// they all concern earlier processes whose restart is already noted.
    fn adopt_own_record(&mut self) {
        let own = self.own.statement();
        let is_new = |it: &Record| it.name() == own.name && it.fate.successor.is_none();
        if self.away().any(is_new) {
            self.note_restart_of_self(Stored::Intact, !own.is_merging);
        }
    }

    /// Whether the mesh has met the member `name`, or has already waited for its return, since the
    /// mesh last restarted as a whole.
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.roster.contains(name)
    }

    /// Whether the mesh remembers an earlier process of this node. If so, the mesh has kept running
    /// while this node restarted.
    pub(crate) fn knows_predecessor(&self, mesh: &Mesh) -> bool {
        let first = self.roster.first_process(&self.own.statement().name);
        first.is_some_and(|it| it != mesh.me())
    }

    /// Notes the `names` of the members that this node's disk lists from its last run. Call it when
    /// the node begins to merge the disk's data into the mesh.
    pub(crate) fn note_remembered(&mut self, names: &[String], now: Time) {
        self.has_recalled = true;
        self.remembers_members = names.iter().any(|it| *it != self.own.statement().name);
        // Add the names to the mesh's list of known members, so that nodes that start later do not
        // wait for them again. Skip this if this node drained in its last run. It may then cancel
        // its own wait for these members, so the other nodes must still wait themselves.
        if self.drained_predecessor.is_none() {
            for name in names.iter() {
                self.roster.note(name, None, now);
            }
        }
    }

    /// After a restart of the whole mesh, notes whose data is absent: that of the `missing`
    /// members, and of members that have returned without their data. `names` are all members that
    /// this node's disk lists, and `disks` are those of them that had a disk.
    pub(crate) fn note_restart(
        &mut self,
        names: &[String],
        disks: &BTreeSet<String>,
        missing: &[String],
        now: Time,
    ) {
        if self.is_superseded {
            return;
        }

        self.unmet = missing.iter().cloned().collect();
        let live = self.live().map(|it| &it.record.statement);
        let emptied = live.filter(|it| it.stored != Stored::Intact && names.contains(&it.name));
        let mut absent: Vec<_> = emptied
            .map(|it| &it.name)
            .chain(missing)
            .map(|it| (it.clone(), disks.contains(it)))
            .collect();
        // Add this node itself if its disk has lost data. A new data folder does not count, because
        // it cannot tell whether an earlier folder had any data.
        let has_lost_data = matches!(self.own.stored(), Stored::Empty | Stored::Lost);
        if has_lost_data {
            absent.push((self.own.statement().name.clone(), true));
        }

        for (name, had_disk) in absent {
            let id = remembered_process(&name, self.drained_predecessor);
            let process = self.processes.entry(id).or_insert(Process::of(id));
            let record = &mut process.record;
            record.fate.has_ended |= !missing.contains(&name);
            record.statement.name = name;
            record.fate.has_joined = true;
            if had_disk {
                record.statement.stored = Stored::Intact;
            }
            process.away.get_or_insert(Away::new(now, Time::ZERO));
            process.share(&mut self.changes);
        }
    }

    /// The state of this node's disk and the list of all members that the mesh has known, to be
    /// sent to the peers.
    pub(crate) fn news(&self) -> History {
        History {
            stored: self.own.stored(),
            roster: self.roster.to_list(),
            ..History::default()
        }
    }

    pub(crate) fn handle_news(&mut self, from: Instance, news: &History) {
        if self.informants.len() < MAX_REMEMBERED {
            self.informants.insert(from);
        }
        for (name, process) in news.roster.iter().take(MAX_REMEMBERED) {
            self.roster.note(name, *process, Time::ZERO);
        }
        let sender = self.processes.entry(from).or_insert(Process::of(from));
        if sender.record.statement.version == 0 {
            sender.record.statement.stored = news.stored;
        }
    }

    /// In a mesh with disks, assumes an intact disk for each live peer that has stated nothing yet,
    /// and has no link to this node over which it could.
    pub(super) fn assume_intact_disks(&mut self, mesh: &Mesh) {
        for (id, process) in self
            .processes
            .iter_mut()
            .filter(|(id, _)| mesh.is_live(**id))
        {
            let statement = &mut process.record.statement;
            if statement.version == 0 && mesh.knows_disks() && !mesh.state_of(*id).is_accepted() {
                statement.stored = statement.stored.max(Stored::Intact);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_has_met_the_senders_predecessor_takes_a_record_for_its_own() {
        let [old_b, old_c, b, c] = [1, 2, 3, 4].map(Instance);
        let record = |process, name: &str| {
            let mut record = Record::unknown(process);
            record.statement.name = name.into();
            (record, 0)
        };
        for (has_met, successor) in [(false, None), (true, Some(Stored::Intact))] {
            let mut absences = Absences::default();
            absences.own.set_name("b".into());
            absences.roster.note("c", Some(old_c), Time::ZERO);
            if has_met {
                absences.handle_news(old_c, &History::default());
            }
            let records = vec![record(c, "c"), record(old_b, "b")];
            absences.handle_records(&Mesh::new(b), c, records, None, Time::ZERO);
            assert_eq!(absences.processes[&old_b].record.fate.successor, successor);
        }
    }
}
