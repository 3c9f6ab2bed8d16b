//! Nodes learn of a new ring one after the other.

use std::collections::BTreeSet;

use zmesh_core::core::ClientKind;
use zmesh_core::mesh::Time;

use super::{Jobs, QUEUE};

#[test]
fn a_queue_goes_on_as_soon_as_the_last_node_has_the_new_ring() {
    for order in [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ] {
        for is_prompt in [true, false] {
            let mut jobs = Jobs::new();
            let (nodes, all) = ([jobs.owner, jobs.replica, jobs.third], jobs.mesh.ids());
            let worker = jobs.worker(jobs.third, "10");
            for index in order {
                let staying = BTreeSet::from([jobs.replica, jobs.third]);
                jobs.mesh.view_of(nodes[index], &all, &staying);
                let pusher = jobs.open(jobs.third, ClientKind::Pusher);
                jobs.write(pusher, &[QUEUE, "task"]);
                if is_prompt {
                    jobs.mesh.carry_all();
                } else {
                    // With its old ring, the next owner hands the task to the former one.
                    jobs.mesh.carry(jobs.third, jobs.replica);
                    jobs.mesh.wait(Time::from_millis(100));
                    jobs.mesh.carry(jobs.replica, jobs.owner);
                }
            }
            jobs.mesh.pass(Time::from_millis(300));
            assert_eq!(jobs.bodies(worker).len(), 3, "{order:?} {is_prompt}");
        }
    }
}
