//! What ends with a process: the harness looks for other copies in every memory and on every disk.

use std::collections::{BTreeMap, BTreeSet};

use super::data::Data;
use super::disk::Volume;
use super::patterns::groups::SHARES;
use super::patterns::queue_names;
use super::tags::Tag;
use super::watch::Watch;
use super::world::World;
use crate::oracle::{Death, Id, Write};

/// Tasks and values that are stored somewhere.
#[derive(Default)]
pub(super) struct Copies {
    tasks: BTreeSet<Id>,
    writes: BTreeSet<Id>,
}

impl Copies {
    /// Adds the memory and the disk of a node.
    pub(super) fn add_node(&mut self, data: &Data, watch: &Watch) {
        for queue in queue_names() {
            let tasks = data.core.queues().stored_tasks(&queue).into_iter();
            (self.tasks).extend(tasks.filter_map(|it| watch.stored_task(&queue, &it)));
        }
        for message in data.core.values().stored_messages() {
            self.add_value(&message);
        }
        if let Some(disk) = &data.disk {
            self.add_volume(disk.volume(), watch);
        }
    }

    fn add_volume(&mut self, volume: &Volume, watch: &Watch) {
        for (key, row) in volume.rows() {
            self.tasks.extend(watch.stored_task(key, row));
            self.add_value(row);
        }
    }

    fn add_value(&mut self, stored: &[u8]) {
        if let Some(Tag::Write(id)) = Tag::find(stored) {
            self.writes.insert(id);
        }
    }

    /// Adds what a node may still hold for its clients, on the way to an owner.
    fn add_unacked(&mut self, tags: Vec<Tag>, watch: &Watch) {
        for tag in tags {
            match tag {
                Tag::Message(id) => {
                    let tasks = SHARES.iter().filter_map(|it| watch.task_of(id, it.group));
                    self.tasks.extend(tasks);
                }
                Tag::Task(id) => _ = self.tasks.insert(id),
                Tag::Write(id) => _ = self.writes.insert(id),
                Tag::Request(_) => {}
            }
        }
    }
}

impl World {
    /// The death of a process that has had these copies, and these messages of its clients.
    pub(super) fn death(&self, mut own: Copies, unacked: Vec<Tag>, loses_data: bool) -> Death {
        let (watch, mut others) = (&self.watch, Copies::default());
        own.add_unacked(unacked, watch);
        for data in self.processes.values().flat_map(|it| &it.data) {
            others.add_node(data, watch);
        }
        for volume in self.disks.values() {
            others.add_volume(volume, watch);
        }
        Death {
            at: self.now,
            loses_data,
            is_silent: false,
            lost_disks: Vec::new(),
            tasks: &own.tasks - &others.tasks,
            writes: lost_writes(&watch.history.writes, &own.writes, &others.writes),
        }
    }
}

/// The writes that no survivor has, on the topics that a death has hit. The last copy of a value
/// takes those with it that it has replaced.
fn lost_writes(writes: &[Write], own: &BTreeSet<Id>, others: &BTreeSet<Id>) -> BTreeSet<Id> {
    let mut topics: BTreeMap<&str, Vec<Id>> = BTreeMap::new();
    for (id, write) in (0..).zip(writes) {
        topics.entry(&write.sent.name).or_default().push(id);
    }
    topics.retain(|_, ids| {
        // A deletion has no body to look for. Its loss matters only beside a value that survives.
        let has_value = ids.iter().any(|it| others.contains(it));
        let may_have = |id: &Id| own.contains(id) || writes[*id as usize].deletes && has_value;
        ids.iter().any(|id| may_have(id) && !others.contains(id))
    });
    let hit = topics.into_values().flatten();
    hit.filter(|it| !others.contains(it)).collect()
}
