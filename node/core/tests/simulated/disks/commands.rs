//! A confirmed purge, cancel or pause stays at every node that was running then.

use zmesh_partition::Partition;

use super::*;
use crate::support::ring;

const QUEUE: &str = "jobs";

impl Stored {
    /// The owner of [`QUEUE`], the node of its replica, and the others.
    pub(super) fn row(&self) -> Vec<u64> {
        let ring = ring(&self.mesh.ids());
        let row = ring.owners(Partition::of_topic(QUEUE.as_bytes()));
        row.map(|it| it.0).collect()
    }

    fn begin_command(&mut self, operation: Operation) -> u64 {
        let operate = |it: &mut Core, now| it.operate(&QUEUE.into(), operation, now);
        self.mesh.at(self.row()[0], operate).change
    }

    fn is_confirmed(&mut self, change: u64) -> bool {
        self.pass(1);
        let queues = self.mesh.nodes[&self.row()[0]].queues();
        queues.is_confirmed(QUEUE.as_bytes(), change)
    }

    pub(super) fn command(&mut self, operation: Operation) {
        let change = self.begin_command(operation);
        assert!(self.is_confirmed(change));
    }

    /// Kills the owner and its replica at once.
    fn kill_holders(&mut self) {
        let row = self.row();
        row[..2].iter().for_each(|it| self.mesh.crash(*it));
        self.mesh.update_views();
        self.pass(3);
    }

    fn work(&mut self, node: u64) -> Vec<String> {
        self.send(node, &["$zmesh.work", QUEUE, "10"])
    }

    /// Three nodes have a task, and a fourth has died with it. Returns that disk and the task's id.
    fn with_old_disk() -> (Self, Table, String) {
        let mut stored = Self::new(4);
        let owner = stored.row()[0];
        let push = ["$zmesh.push-tracked", "1", "key", QUEUE, "0", "task"];
        let pushed = stored.send(owner, &push);
        let id = pushed[0].rsplit(' ').next().unwrap().to_string();
        let table = stored.kill(owner);
        stored.pass(3);
        (stored, table, id)
    }
}

#[test]
fn an_old_disk_brings_no_removed_task_to_a_node_that_has_had_no_copy() {
    for (cancels, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut stored, table, id) = Stored::with_old_disk();
        let mut witness = stored.row()[2];
        if cancels {
            let answer = stored.send(witness, &["$zmesh.cancel", "2", QUEUE, &id]);
            assert_eq!(answer, ["$zmesh.cancellation 2 removed"]);
        } else {
            stored.command(Operation::Purge);
        }
        if restarts {
            witness = stored.restart(witness);
            witness = stored.restart(witness);
        }
        for holder in stored.mesh.ids().into_iter().filter(|it| *it != witness) {
            stored.mesh.crash(holder);
        }
        stored.mesh.update_views();
        let returned = stored.start(table);
        assert_eq!(stored.work(returned), [""; 0], "{cancels} {restarts}");
        assert_eq!(stored.work(witness), [""; 0]);
    }
}

#[test]
fn a_pause_outlives_the_owner_and_its_replica() {
    let mut stored = Stored::new(3);
    let third = stored.row()[2];
    stored.send(third, &["$zmesh.push", "1", QUEUE, "old"]);
    stored.command(Operation::Pause(stored.wall));
    stored.kill_holders();
    stored.send(third, &["$zmesh.push", "2", QUEUE, "new"]);
    assert_eq!(stored.work(third), [""; 0]);

    stored.command(Operation::Resume(stored.wall));
    assert_eq!(stored.read(third).len(), 1);
}

#[test]
fn a_node_that_has_missed_the_resume_does_not_bring_the_pause_back() {
    let mut stored = Stored::new(3);
    stored.send(1, &["$zmesh.push", "1", QUEUE, "task"]);
    stored.command(Operation::Pause(stored.wall));
    let table = stored.kill(stored.row()[2]);
    stored.command(Operation::Resume(stored.wall));
    let third = stored.start(table);
    stored.pass(15);
    for other in stored.mesh.ids().into_iter().filter(|it| *it != third) {
        stored.mesh.crash(other);
    }
    stored.mesh.update_views();
    stored.send(third, &["$zmesh.push", "2", QUEUE, "new"]);
    assert!(stored.work(third).iter().any(|it| it.ends_with("new")));
}

#[test]
fn a_command_waits_for_each_node_that_answers_but_for_no_disk_without_its_tasks() {
    let mut stored = Stored::new(3);
    let (owner, third) = (stored.row()[0], stored.row()[2]);
    stored.send(owner, &["$zmesh.push", "1", QUEUE, "task"]);
    stored.stalled = Some(third);
    stored.mesh.separated.insert((owner, third));
    let change = stored.begin_command(Operation::Purge);
    assert!(!stored.is_confirmed(change));
    stored.mesh.separated.clear();
    assert!(stored.is_confirmed(change));
}

#[test]
fn a_command_does_not_wait_for_a_node_that_hangs() {
    let mut stored = Stored::new(3);
    let (owner, third) = (stored.row()[0], stored.row()[2]);
    stored.send(owner, &["$zmesh.push", "1", QUEUE, "task"]);
    for ends in [(owner, third), (third, owner)] {
        stored.mesh.separated.insert(ends);
        stored.mesh.unheard.insert(ends);
    }
    let change = stored.begin_command(Operation::Purge);
    stored.pass(3);
    assert!(stored.is_confirmed(change));
}

#[test]
fn a_witness_forgets_a_purge_after_a_week() {
    let mut stored = Stored::new(3);
    let third = stored.row()[2];
    stored.send(third, &["$zmesh.push", "1", QUEUE, "task"]);
    stored.command(Operation::Purge);
    assert!(stored.table_bytes(third, "finished_ids") > 0);
    stored.pass_in_steps(8 * 24, Time::from_secs(3600));
    assert_eq!(stored.table_bytes(third, "finished_ids"), 0);
}
