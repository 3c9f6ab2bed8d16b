//! When the budget for tasks is used up, a task over its queue's share needs a free worker.

use super::*;

const TASK_BYTES: usize = 30_000;

/// A node whose budget holds four large tasks, and which has room for two more beyond it.
fn small_node() -> Stored {
    let mut limits = wide_limits();
    (limits.queues.all_bytes, limits.queues.shared_bytes) = (100_000, 40_000);
    let mut stored = Stored::with_limits(1, limits);
    stored.mesh.input(1, Input::Memory(Some(32 * 40_000)));
    stored
}

impl Stored {
    fn client(&mut self, number: u32, frames: &[&str]) -> ClientId {
        let client = ClientId(100 + number);
        self.mesh.open(1, client, ClientKind::Dealer);
        let frames = Vec::from_iter(frames.iter().map(|it| it.as_bytes()));
        self.mesh.send_frames(1, client, &frames);
        client
    }

    /// Pushes one large task to each of the queues `q0` to `q19`.
    fn push_large(&mut self) {
        let body = "x".repeat(TASK_BYTES);
        for number in 0..20 {
            self.client(number, &["$zmesh.push", "id", &format!("q{number}"), &body]);
        }
        self.pass(3);
    }

    /// The ready, running and uncommitted tasks.
    fn task_counts(&mut self) -> [usize; 3] {
        self.pass(3);
        let stats = self.mesh.nodes[&1].queues().stats();
        [stats.ready, stats.given, stats.uncommitted]
    }
}

#[test]
fn idle_queues_take_no_large_task_beyond_the_budget() {
    let mut stored = small_node();
    stored.push_large();
    assert_eq!(stored.task_counts(), [4, 0, 16]);
    let queues = stored.mesh.nodes[&1].queues();
    assert!(queues.queue(b"q19").unwrap().is_full);

    stored.send(1, &["$zmesh.push", "small", "small", "x"]);
    assert_eq!(stored.task_counts(), [5, 0, 16]);
}

#[test]
fn free_workers_get_large_tasks_as_far_as_the_room_beyond_the_budget_goes() {
    let mut stored = small_node();
    stored.push_large();
    let workers =
        [17, 18, 19].map(|it| stored.client(it + 20, &["$zmesh.work", &format!("q{it}"), "1"]));
    assert_eq!(stored.task_counts(), [4, 2, 14]);
    assert_eq!(stored.table_bytes(1, "large_tasks") / TASK_BYTES, 2);

    let id = stored.mesh.read(1, workers[0]).remove(0).remove(0);
    stored
        .mesh
        .send_frames(1, workers[0], &[b"$zmesh.done", &id]);
    assert_eq!(stored.task_counts(), [4, 2, 13]);
    assert_eq!(stored.mesh.read(1, workers[2]).len(), 1);
}

#[test]
fn a_delayed_task_does_not_take_the_room_of_free_workers() {
    let mut stored = small_node();
    stored.push_large();
    stored.client(20, &["$zmesh.work", "later", "1"]);
    let body = "x".repeat(TASK_BYTES);
    stored.send(1, &["$zmesh.push-later", "id", "later", "86400000", &body]);
    assert_eq!(stored.task_counts(), [4, 0, 17]);
}

#[test]
fn a_restore_takes_no_large_task_beyond_the_budget() {
    let (mut source, mut table) = (Stored::new(1), Table::new());
    source.push_large();
    let page = source.mesh.at(1, |it, now| it.read_backup(b"", None, now));
    write(&mut table, &page.unwrap().rows);

    let (mut target, mut rows) = (small_node(), Rows::default());
    // With these queues, each share is below the size of a task.
    for number in 0..4 {
        target.client(number, &["$zmesh.work", &format!("other{number}"), "1"]);
    }
    table.iter().for_each(|it| rows.read(it.0, it.1).unwrap());
    for part in rows.into_parts() {
        target.mesh.at(1, |it, now| it.add_backup(part, false, now));
    }
    assert_eq!(target.task_counts(), [4, 0, 0]);
}
