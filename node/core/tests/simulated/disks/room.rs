//! A backlog does not move to a disk that is nearly full.

use super::*;

const TASKS: usize = 200;
const ROOM_BYTES: u64 = 40 << 20;

impl Stored {
    /// Three nodes, of which two have a backlog of 20 MB. Returns them by their roles.
    fn with_backlog() -> (Self, [u64; 3]) {
        let (mut stored, body) = (Self::new(3), "x".repeat(100_000));
        let row = stored.row().try_into().unwrap();
        for id in (0..TASKS).map(|it| it.to_string()) {
            let frames = ["$zmesh.push", &id, "jobs", &body].map(str::as_bytes);
            stored.mesh.send_frames(1, CLIENT, &frames);
            stored.pass_in_steps(2, Time::from_millis(10));
        }
        assert_eq!(stored.read(1).len(), TASKS);
        (stored, row)
    }

    fn set_space(&mut self, node: u64, room_bytes: u64, free_bytes: u64) {
        (self.mesh).at(node, |it, _| it.handle_space(room_bytes, free_bytes));
        self.pass(1);
    }

    /// Other files have filled the disk, so that the node's first task makes it short.
    fn fill_disk(&mut self, node: u64) {
        self.send(node, &["$zmesh.publish", "value", "v", "x"]);
        let name = (0..).map(|it| format!("other{it}")).find(|it| {
            let partition = zmesh_partition::Partition::of_topic(it.as_bytes());
            self.mesh.nodes[&node].mesh().owner_of(partition) == Some(Instance(node))
        });
        self.send(node, &["$zmesh.push", "other", &name.unwrap(), "task"]);
        self.set_space(node, 100, 0);
    }

    fn tasks_at(&self, node: u64) -> usize {
        let queues = self.mesh.nodes[&node].queues();
        queues.stored_tasks(&"jobs".into()).len()
    }
}

#[test]
fn a_move_waits_for_room_while_new_tasks_are_acked() {
    for (drains, stopped) in [(false, 0), (true, 0), (true, 1)] {
        let (mut stored, row) = Stored::with_backlog();
        let third = row[2];
        stored.fill_disk(third);
        if drains {
            stored.mesh.leaving.insert(row[stopped]);
            stored.mesh.update_views();
        } else {
            stored.kill(row[stopped]);
        }
        stored.pass(30);
        assert!(stored.tasks_at(third) < TASKS / 10, "{drains} {stopped}");
        let answer = stored.send(third, &["$zmesh.push", "new", "jobs", "new"]);
        assert_eq!(answer, ["$zmesh.pushed new"]);

        stored.set_space(third, ROOM_BYTES, ROOM_BYTES);
        stored.pass(30);
        assert_eq!(stored.tasks_at(third), TASKS + 1);
    }
}

#[test]
fn workers_get_the_tasks_of_a_move_that_waits_for_room() {
    let (mut stored, [owner, _, third]) = Stored::with_backlog();
    stored.fill_disk(third);
    stored.mesh.leaving.insert(owner);
    stored.mesh.update_views();
    stored.pass(30);
    let tasks = stored.send(third, &["$zmesh.work", "jobs", "50"]);
    assert_eq!(tasks.len(), 50);
}

#[test]
fn a_nearly_full_disk_takes_over_the_tasks_that_it_has() {
    let (mut stored, [owner, replica, third]) = Stored::with_backlog();
    stored.set_space(replica, ROOM_BYTES, 0);
    stored.mesh.leaving.insert(owner);
    stored.mesh.update_views();
    stored.pass(30);
    assert_eq!([owner, third].map(|it| stored.tasks_at(it)), [0, TASKS]);
}

#[test]
fn a_paused_queue_fills_no_disk_and_can_be_purged_while_its_move_waits() {
    let (mut stored, [owner, replica, third]) = Stored::with_backlog();
    stored.command(Operation::Pause(stored.wall));
    stored.send(third, &["$zmesh.work", "jobs", "1"]);
    stored.fill_disk(third);
    stored.mesh.leaving.insert(owner);
    stored.mesh.update_views();
    stored.pass(30);
    assert!(stored.tasks_at(third) < TASKS / 10);

    let purge = |it: &mut Core, now| it.operate(&"jobs".into(), Operation::Purge, now);
    let [first, second] = [0; 2].map(|_| stored.mesh.at(owner, purge));
    assert_eq!((second.tasks, second.change), (0, first.change));
    assert_eq!(first.tasks + stored.mesh.at(replica, purge).tasks, TASKS);
}

#[test]
fn a_delayed_task_runs_when_it_is_due_although_its_move_waits_for_room() {
    let (mut stored, body) = (Stored::new(3), "x".repeat(100_000));
    let [owner, _, third] = stored.row().try_into().unwrap();
    for number in 0..TASKS {
        let (delay, body) = match number == TASKS / 2 {
            true => ("120000", "soon"),
            false => ("86400000", &body[..]),
        };
        let id = number.to_string();
        let frames = ["$zmesh.push-later", &id, "jobs", delay, body].map(str::as_bytes);
        stored.mesh.send_frames(1, CLIENT, &frames);
        stored.pass_in_steps(2, Time::from_millis(10));
    }
    assert_eq!(stored.read(1).len(), TASKS);
    stored.fill_disk(third);
    stored.mesh.leaving.insert(owner);
    stored.mesh.update_views();
    stored.pass(30);
    assert_eq!(stored.send(third, &["$zmesh.work", "jobs", "1"]), [""; 0]);

    stored.pass(90);
    let tasks = stored.read(third);
    assert!(tasks.len() == 1 && tasks[0].ends_with("soon"), "{tasks:?}");
    assert!(stored.tasks_at(third) < TASKS / 10);
}

impl Stored {
    fn explain(&mut self) {
        for core in self.mesh.nodes.values_mut() {
            core.set_explaining(true);
        }
    }

    fn decisions(&mut self, node: u64) -> String {
        let core = self.mesh.nodes.get_mut(&node).unwrap();
        Vec::from_iter(std::iter::from_fn(|| core.take_decision())).join("\n")
    }
}

#[test]
fn the_debug_log_tells_why_a_hand_off_stalls_and_when_it_ends() {
    let (mut stored, [owner, next, third]) = Stored::with_backlog();
    stored.fill_disk(third);
    stored.explain();
    stored.mesh.leaving.insert(owner);
    stored.mesh.update_views();
    stored.pass(30);

    let name = |node| format!("{node:016x}");
    let (next_name, third_name) = (name(next), name(third));
    let log = stored.decisions(owner);
    for line in [
        "ring: its size is now 2; this node is out".into(),
        format!("queue \"jobs\": begins to hand off {TASKS} tasks to {next_name}"),
        format!(
            "the hand-off to {next_name} waits for room on the nearly full disk of {third_name}"
        ),
    ] {
        assert!(log.contains(&line), "{line}\n{log}");
    }
    assert!(!log.contains("xxx"), "{log}");
    assert!(stored.decisions(third).contains("disk is nearly full"));

    stored.set_space(third, ROOM_BYTES, ROOM_BYTES);
    stored.pass(30);
    let log = stored.decisions(owner);
    assert!(log.contains("has acked the whole hand-off"), "{log}");
    assert!(log.contains("[no longer]"), "{log}");
    let log = stored.decisions(next);
    for line in [
        "barrier: sends",
        "values: claims",
        "has merged the last piece",
    ] {
        assert!(log.contains(line), "{line}\n{log}");
    }
}

#[test]
fn the_debug_log_lists_the_waits_of_a_drain_before_those_of_values_and_queues() {
    let (mut stored, [owner, next, third]) = Stored::with_backlog();
    for name in (0..30).map(|it| format!("v{it}")) {
        stored.send(1, &["$zmesh.publish", &name, &name, "x"]);
    }
    stored.fill_disk(third);
    stored.stalled = Some(next);
    stored.mesh.input(owner, Input::Leaving);
    stored.mesh.leaving.insert(owner);
    stored.mesh.update_views();
    stored.pass(30);

    stored.explain();
    stored.pass(5);
    let log = stored.decisions(owner);
    let positions = [
        "drain: waits for its queues to move",
        "values: has copies left that belong at other nodes",
        "queue \"jobs\": the hand-off",
    ]
    .map(|line| log.find(line).unwrap_or_else(|| panic!("{line}\n{log}")));
    assert!(positions.is_sorted(), "{log}");
}

#[test]
fn single_messages_add_nothing_to_the_debug_log() {
    let mut stored = Stored::new(3);
    stored.send(1, &["$zmesh.publish", "first", "v", "x"]);
    stored.send(2, &["$zmesh.work", "jobs", "100"]);
    stored.pass(5);
    stored.explain();
    for id in (0..20).map(|it| it.to_string()) {
        let answer = stored.send(1, &["$zmesh.push", &id, "jobs", "task"]);
        assert_eq!(answer, [format!("$zmesh.pushed {id}")]);
        stored.send(3, &["$zmesh.publish", &id, &format!("v{id}"), "x"]);
    }
    assert_eq!([1, 2, 3].map(|it| stored.decisions(it)), ["", "", ""]);
}
