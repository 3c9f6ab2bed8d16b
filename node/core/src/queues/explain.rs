//! Collects the decisions and the waits of the work queues for the debug log.

use super::Queues;
use crate::decisions::{Decisions, Wait};

impl Queues {
    pub(crate) fn decisions_mut(&mut self) -> &mut Decisions {
        &mut self.context.decisions
    }

    /// Adds what this node waits for as an owner, as a pusher's node, and as a replica.
    pub(crate) fn list_waits(&self, waits: &mut Vec<Wait>) {
        let context = &self.context;
        self.owner.list_waits(context, waits);
        context.incoming.list_waits(&context.mesh, waits);

        if self.pushes.len() > 0 {
            let text = "queues: the tasks of this node's clients wait for their owners' commits";
            waits.push(Wait::at(self.pushes.committed(), text.into()));
        }

        if context.mesh.gives_up_copies() && !context.mesh.stops_on_disk() {
            for key in self.replicas.keys() {
                let owner = context.mesh.describe(key.node);
                let text = format!("keeps its replica until {owner} has another complete copy");
                waits.push(Wait::new(text).of_queue(&key.queue));
            }
        }
    }
}
