//! What a backlog of tasks costs the disks when it moves.

use super::*;

const TASKS: usize = 10_000;

/// How many small tasks fit into a full window.
const WINDOW_TASKS: usize = 8192;

/// The rows of tasks that a batch writes, and those that it erases.
pub(super) fn task_rows(rows: &Rows) -> [usize; 2] {
    let mut erased = 0;
    let count = |write: Write<'_>| {
        erased += usize::from(matches!(write, Write::Erase([4, ..])));
        Ok::<(), ()>(())
    };
    rows.write(count).unwrap();
    [rows.tasks(), erased]
}

impl Stored {
    fn push_backlog(&mut self, node: u64, delay: &str) {
        for id in (0..TASKS).map(|it| it.to_string()) {
            let frames = ["$zmesh.push-later", &id, "jobs", delay, &id].map(str::as_bytes);
            self.mesh.send_frames(node, CLIENT, &frames);
        }
        assert_eq!(self.read(node).len(), TASKS);
        self.task_rows.clear();
    }

    fn written_tasks(&self) -> usize {
        self.task_rows.iter().map(|it| it[0]).sum()
    }

    fn owner(&self) -> u64 {
        *self
            .mesh
            .nodes
            .iter()
            .find(|it| it.1.queues().queue(b"jobs").is_some())
            .unwrap()
            .0
    }
}

#[test]
fn a_move_writes_only_the_missing_rows_in_small_batches() {
    let mut stored = Stored::new(3);
    stored.push_backlog(1, "0");
    let owner = stored.owner();
    stored.mesh.leaving.insert(owner);
    stored.mesh.update_views();
    stored.pass(20);
    assert_eq!(stored.written_tasks(), TASKS);
    assert!(
        stored
            .task_rows
            .iter()
            .all(|it| it[0] <= WINDOW_TASKS && it[1] < TASKS / 2),
        "{:?}",
        stored.task_rows
    );
    assert!(stored.kill(owner).keys().all(|it| it[0] != 4));
    // A promotion, a start and a merge of two disks add no row.
    let node = stored.owner();
    let table = stored.kill(node);
    stored.boot(table);
    stored.pass(20);
    assert_eq!(stored.written_tasks(), TASKS);
    let queue = stored.mesh.nodes[&stored.owner()]
        .queues()
        .queue(b"jobs")
        .unwrap();
    assert!(queue.ready == TASKS && queue.replica.unwrap().1);
}

#[test]
fn a_disk_that_was_filled_between_pushes_has_the_order_of_the_queue() {
    let mut stored = Stored::new(3);
    let pusher = *stored.mesh.ids().first().unwrap();
    stored.push_backlog(pusher, "0");
    let owner = stored.owner();
    let replica = stored.mesh.nodes[&owner]
        .queues()
        .queue(b"jobs")
        .unwrap()
        .replica
        .unwrap()
        .0
        .0;
    stored.kill(replica);
    let other = stored
        .mesh
        .ids()
        .into_iter()
        .find(|it| *it != pusher)
        .unwrap();
    stored.send(other, &["$zmesh.push", "last", "jobs", "last"]);
    stored.pass(15);
    stored.kill(owner);
    let mut table = stored.kill(6 - owner - replica);
    // It would wait for the others.
    table.remove(&[1][..]);
    let node = stored.boot(table);
    stored.pass(10);
    let tasks = stored.mesh.nodes[&node]
        .queues()
        .stored_tasks(&"jobs".into());
    assert_eq!(
        tasks.iter().position(|it| it.ends_with(b"last")),
        Some(TASKS)
    );
}

#[test]
fn tasks_that_are_due_together_become_ready_in_steps() {
    let mut stored = Stored::new(1);
    stored.push_backlog(1, "4000");
    let mut ready = Vec::new();
    for _ in 0..40 {
        stored.pass_in_steps(1, Time::from_millis(50));
        ready.push(stored.mesh.nodes[&1].queues().stats().ready);
    }
    assert_eq!([ready[0], ready[39]], [0, TASKS]);
    assert!(
        ready.windows(2).all(|it| it[1] - it[0] < TASKS / 2),
        "{ready:?}"
    );
}

#[test]
fn the_failures_of_a_whole_backlog_reach_the_disk_in_small_batches() {
    let mut stored = Stored::new(1);
    stored.push_backlog(1, "0");
    stored.stalled = Some(1);
    stored
        .mesh
        .send_frames(1, CLIENT, &[b"$zmesh.work", b"jobs", b"1000"]);
    for _ in 0..TASKS / 1000 {
        for task in stored.mesh.read(1, CLIENT) {
            stored
                .mesh
                .send_frames(1, CLIENT, &[b"$zmesh.reject", &task[0], b"no"]);
        }
    }
    stored.stalled = None;
    stored.pass(3);
    assert!(
        stored.task_rows.iter().all(|it| it[0] < TASKS / 4),
        "{:?}",
        stored.task_rows
    );
    let table = stored.kill(1);
    let node = stored.boot(table);
    stored.pass(10);
    assert_eq!(stored.mesh.nodes[&node].queues().stats().dead, TASKS);
}

#[test]
fn large_tasks_are_erased_in_small_batches() {
    let (mut stored, body) = (Stored::new(1), "x".repeat(500_000));
    for id in (0..40).map(|it| it.to_string()) {
        stored.send(1, &["$zmesh.push", &id, "jobs", &body]);
    }
    stored.task_rows.clear();
    let purge = |it: &mut Core, now| it.operate(&"jobs".into(), Operation::Purge, now);
    assert_eq!(stored.mesh.at(1, purge).tasks, 40);
    stored.pass(5);
    let erasing = stored.task_rows.iter().filter(|it| it[1] > 0);
    assert_eq!(erasing.count(), 5);
    assert!(stored.kill(1).keys().all(|it| it[0] != 4));
}
