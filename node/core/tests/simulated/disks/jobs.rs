//! Pauses and the delays of retries on disks.

use zmesh_core::core::Input;
use zmesh_core::mesh::Time;
use zmesh_core::queues::Operation;

use super::{DAY, Stored};

impl Stored {
    fn switch(&mut self, operation: fn(Time) -> Operation) {
        for node in self.mesh.ids() {
            self.mesh.at(node, |it, now| {
                it.operate(&"jobs".into(), operation(now), now)
            });
        }
        self.pass(1);
    }

    fn paused(&self) -> usize {
        self.mesh
            .nodes
            .values()
            .map(|it| it.queues().stats().paused)
            .sum()
    }
}

#[test]
fn an_empty_queue_stays_paused_for_weeks_and_after_restarts() {
    let mut stored = Stored::new(1);
    stored.send(1, &["$zmesh.push", "1", "jobs", "task"]);
    stored.finish(1);
    stored.switch(Operation::Pause);
    stored.pass_in_steps(20, DAY);
    let node = stored.restart(1);
    stored.restart(node);
    assert_eq!(stored.paused(), 1);
}

#[test]
fn a_resume_and_a_delay_hold_after_a_restart_and_when_a_disk_has_missed_them() {
    for (away, stays) in [(1, 2), (2, 1)] {
        let mut stored = Stored::new(2);
        stored.send(1, &["$zmesh.push", "1", "jobs", "task"]);
        stored.switch(Operation::Pause);
        let outdated = stored.kill(away);
        stored.pass(3);
        assert_eq!(stored.paused(), 1);
        stored.switch(Operation::Resume);
        let task = stored.send(stays, &["$zmesh.work", "jobs", "1"]).remove(0);
        let id = task.split(' ').next().unwrap();
        stored.send(stays, &["$zmesh.retry", id, "3600000", "busy"]);
        let mut tables = [stored.kill(stays), outdated];
        tables.rotate_left(away as usize - 1);
        let nodes = tables.map(|mut table| {
            // They would wait for each other.
            table.remove(&[1][..]);
            stored.start(table)
        });
        assert_eq!((stored.paused(), stored.state(nodes[0]).0), (0, [0, 1]));
    }
}

#[test]
fn a_job_stays_with_its_worker_when_a_disk_returns_on_which_it_is_still_delayed() {
    // The returning node owns some of these queues.
    for name in ["a", "b", "c", "d", "e", "f"] {
        let mut stored = Stored::new(2);
        stored.send(1, &["$zmesh.push-later", "1", name, "40000", "task"]);
        let outdated = stored.kill(2);
        let jump = Time::from_secs(40);
        stored.pass_in_steps(1, jump);
        stored.wall -= jump;
        stored.pass(3);
        let task = stored.send(1, &["$zmesh.work", name, "1"]).remove(0);
        stored.send(1, &["$zmesh.working", task.split(' ').next().unwrap()]);
        // The owner sees it in the ring only when it has merged its disk.
        stored.mesh.leaving.insert(3);
        let node = stored.boot(outdated);
        stored.mesh.leaving.clear();
        stored.mesh.update_view(node);
        stored.pass(2);
        stored.mesh.input(node, Input::Joined);
        stored.mesh.update_views();
        stored.pass(6);
        assert_eq!(stored.state(1).0, [0, 0], "{name} waits for another worker");
    }
}

#[test]
fn a_cancellation_waits_for_both_disks_and_holds_after_a_restart() {
    for stalled in [1, 2] {
        let mut stored = Stored::new(2);
        let [early, late] = ["a", "b"].map(|key| {
            let push = ["$zmesh.push-tracked", "1", key, "jobs", "3600000", "task"];
            let ack = stored.send(1, &push).remove(0);
            ack.rsplit(' ').next().unwrap().to_owned()
        });
        let in_time = ["$zmesh.cancellation 1 cancelled"];
        stored.stalled = Some(stalled);
        assert!(
            stored
                .send(1, &["$zmesh.cancel", "1", "jobs", &early])
                .is_empty()
        );
        stored.stalled = None;
        assert_eq!(stored.read(1), in_time);
        let tables = [stored.kill(1), stored.kill(2)];
        let [node, _] = tables.map(|it| stored.start(it));
        stored.pass(5);
        assert_eq!(stored.state(node).0, [0, 1]);
        for id in [&early, &late] {
            assert_eq!(
                stored.send(node, &["$zmesh.cancel", "1", "jobs", id]),
                in_time
            );
        }
    }
}
