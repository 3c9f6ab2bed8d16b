//! Notes which queues a fault has hit, so that a test can tell whether its situation has occurred.

use zmesh_partition::Partition;

use super::Time;
use super::process::ProcessId;
use super::world::World;

/// A queue that had tasks when its owner was paused, isolated or lost with its zone.
#[derive(Debug)]
pub struct Target {
    /// The time of the fault.
    pub at: Time,
    /// The name of the queue.
    pub queue: String,
    /// The node that the fault has hit.
    pub owner: ProcessId,
    /// Whether the same fault has hit the next owner.
    pub includes_successor: bool,
}

impl World {
    /// The queues that a fault of these processes would hit now.
    pub(super) fn targets_at(&self, ids: &[ProcessId]) -> Vec<Target> {
        let mut targets = Vec::new();
        for data in ids.iter().flat_map(|it| &self.processes[it].data) {
            let queues = data.core.queues().list(usize::MAX).into_iter();
            for queue in queues.filter(|it| it.ready + it.given > 0) {
                let partition = Partition::of_topic(&queue.name);
                let successor = data.core.mesh().ring().owners(partition).nth(1);
                let successor = successor.and_then(|it| self.watch.process_of(it));
                targets.push(Target {
                    at: self.now,
                    queue: String::from_utf8_lossy(&queue.name).into(),
                    owner: data.process,
                    includes_successor: successor.is_some_and(|it| ids.contains(&it)),
                });
            }
        }
        targets
    }
}
