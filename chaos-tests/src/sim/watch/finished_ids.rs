//! Follows the id of a finished task, which moves on to nodes that have never had the task.

use zmesh_core::mesh::Instance;
use zmesh_core::wire::queues::{FinishedIds, TaskId};

use super::Watch;
use super::groups::may_move;
use super::health::REPAIR;
use crate::sim::patterns::queue_names;
use crate::sim::process::ProcessId;

impl Watch {
    /// Notes the finished ids that one process sends to another. These two take the place of
    /// earlier holders, unless those may still be merging.
    pub(super) fn note_finished(&mut self, ends: [ProcessId; 2], name: &[u8], ids: &FinishedIds) {
        let Some(queue) = queue_names().position(|it| it == name) else {
            return;
        };
        for tag in self.tags_of(ids) {
            let task = &mut self.tasks.tasks[tag as usize];
            // A range also spans the numbers of tasks in other queues.
            if may_move(task.queue, queue) {
                let holders = &mut task.finished_holders;
                holders.retain(|(it, at)| !ends.contains(it) && self.now < *at + REPAIR);
                holders.extend(ends.map(|it| (it, self.now)));
            }
        }
    }

    fn tags_of(&self, ids: &FinishedIds) -> Vec<u32> {
        let (origin, mut tags) = (ids.origin, Vec::new());
        let process = self.process_of(Instance(origin));
        let pushed = process.and_then(|it| self.tasks.pushed.get(&it));
        let count = pushed.map_or(0, Vec::len) as u64;
        let id = |number| TaskId { origin, number };
        for &(first, last) in &ids.ranges {
            tags.extend((first..=last.min(count)).filter_map(|it| self.tag_of(id(it))));
            tags.extend(
                self.groups
                    .moved
                    .range(id(first)..=id(last))
                    .map(|it| *it.1),
            );
        }
        tags
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::network::HostId;
    use crate::sim::patterns::tasks::QUEUES;
    use crate::sim::watch::Obstacle;

    /// Whether a task of queue 0 may return at node 1 while node 3 is absent, after these
    /// exchanges of a range of finished ids.
    fn may_return(queue: usize, range: (u64, u64), exchanges: &[[u32; 2]]) -> bool {
        let mut watch = Watch::default();
        (1..=3).for_each(|it| watch.contacts.began(ProcessId(it), HostId(it as u16)));
        watch.instances.insert(Instance(1), (ProcessId(1), true));
        let [tag, _] = [0, 0].map(|queue| watch.pushed(ProcessId(1), 0, queue));
        watch.tasks.tasks[tag as usize].finished_at = Some(watch.now);
        let ids = FinishedIds {
            origin: 1,
            age_ms: 0,
            ranges: vec![range],
        };
        for ends in exchanges {
            watch.note_finished(ends.map(ProcessId), QUEUES[queue].as_bytes(), &ids);
            watch.now += REPAIR;
        }
        watch
            .contacts
            .note([1, 3].map(HostId), Obstacle::Absence, watch.now);
        watch.check_unfinished(tag, String::new);
        watch.violations.is_empty()
    }

    #[test]
    fn an_absent_node_excuses_a_finished_task_only_if_it_has_the_id() {
        assert!(may_return(0, (1, 2), &[[1, 2], [2, 3]]));
        assert!(!may_return(0, (1, 2), &[]));
        assert!(!may_return(0, (1, 2), &[[2, 3], [1, 2]]));
        assert!(!may_return(0, (2, 2), &[[2, 3]]));
        assert!(!may_return(1, (1, 2), &[[2, 3]]));
    }
}
