//! A full disk writes what ends, and holds back what is new.

use zmesh_core::core::{Input, Rules};
use zmesh_core::settings::TopicRule;

use super::{CLIENT, Stored, Table};
use crate::support::{plain_rules, wide_limits};

/// A task and a value end while newer ones do not fit.
fn filled() -> Stored {
    let mut stored = Stored::new(1);
    for id in ["1", "2"] {
        stored.send(1, &["$zmesh.push", id, "jobs", "task"]);
    }
    stored.send(1, &["$zmesh.publish", "3", "v1", "old"]);
    stored.send(1, &["$zmesh.publish", "4", "v2", "old"]);
    stored.is_full = true;
    assert!(
        stored
            .send(1, &["$zmesh.push", "5", "jobs", "new"])
            .is_empty()
    );
    stored.finish(1);
    stored.send(1, &["$zmesh.publish", "7", "v1", ""]);
    stored.send(1, &["$zmesh.publish", "8", "v2", "new"]);
    assert!(
        stored
            .send(1, &["$zmesh.publish", "6", "v2", "newer"])
            .is_empty()
    );
    stored
}

#[test]
fn what_ends_on_a_full_disk_does_not_return() {
    let mut stored = filled();
    let node = stored.restart(1);
    assert_eq!(
        stored.state(node),
        ([1, 0], vec!["$zmesh.value v2 old".into()])
    );
}

#[test]
fn what_has_waited_for_room_is_acked_and_survives() {
    let mut stored = filled();
    stored.is_full = false;
    let acks = stored.read(1);
    assert_eq!(acks.len(), 4);
    assert!(acks.iter().all(|it| !it.starts_with("$zmesh.error")));
    let node = stored.restart(1);
    assert_eq!(
        stored.state(node),
        ([2, 0], vec!["$zmesh.value v2 newer".into()])
    );
}

/// The number of tasks that each disk restores by itself after a power failure.
fn tasks_on_each_disk(stored: Stored) -> Vec<usize> {
    let restored = |table| {
        let mut alone = Stored::new(0);
        alone.mesh.number_from(10);
        let node = alone.boot(table);
        alone.pass(30);
        alone.mesh.nodes[&node].queues().stats().ready
    };
    stored.tables.into_values().map(restored).collect()
}

#[test]
fn a_duplicate_stays_on_a_full_disk_until_the_task_that_replaces_it_fits() {
    let mut stored = Stored::new(2);
    stored.mesh.separated.extend([(1, 2), (2, 1)]);
    for node in [1, 2] {
        stored.mesh.view_of(node, &[node], &[node]);
        let acks = stored.send(node, &["$zmesh.push", "1", "jobs", "task"]);
        assert!(acks[0].starts_with("$zmesh.pushed"));
    }
    stored.is_full = true;
    stored.mesh.separated.clear();
    stored.mesh.update_views();
    stored.pass(5);
    assert_eq!(tasks_on_each_disk(stored), [1, 1]);
}

#[test]
fn a_message_that_moves_within_its_group_stays_on_full_disks_until_it_is_done() {
    for is_done in [false, true] {
        let mut stored = Stored::new(2);
        stored.send(1, &["$zmesh.subscribe", "news.a", "g", "1"]);
        stored.send(2, &["$zmesh.subscribe", "news", "g", "1"]);
        stored.send(2, &["$zmesh.publish", "1", "news.a", "today"]);
        stored.mesh.input(1, Input::ClientClosed(CLIENT));
        stored.is_full = true;
        // After a start, members have ten minutes to return.
        stored.pass(600);
        let moved = stored.read(2).remove(0);
        stored.send(2, &["$zmesh.publish", "2", "news.b", "too much"]);
        if is_done {
            stored.send(2, &["$zmesh.done", moved.split(' ').next().unwrap()]);
        }
        assert_eq!(tasks_on_each_disk(stored), [usize::from(!is_done); 2]);
    }
}

#[test]
fn a_lower_keep_frees_a_full_disk() {
    let mut stored = Stored::new(1);
    let set_keep = |stored: &mut Stored, keep| {
        let topics = &[TopicRule {
            keep,
            ..TopicRule::new("v")
        }];
        let rules = plain_rules(&wide_limits());
        stored
            .mesh
            .input(1, Input::Rules(Rules { topics, ..rules }));
        stored.pass(3);
    };
    set_keep(&mut stored, 3);
    for value in ["1", "2", "3"] {
        stored.send(1, &["$zmesh.publish", value, "v", value]);
    }
    stored.is_full = true;
    stored.send(1, &["$zmesh.publish", "4", "v2", "too much"]);
    set_keep(&mut stored, 1);
    let node = stored.restart(1);
    assert_eq!(stored.mesh.nodes[&node].values().stats().messages, 1);
    assert_eq!(stored.state(node).1, ["$zmesh.value v 3"]);
}

/// A former owner forgets its tasks only after a sync, for which full disks need their room.
#[test]
fn finished_tasks_leave_full_disks_although_their_hand_off_waits() {
    let (mut stored, queues) = (Stored::new(2), ["a", "b", "c", "d", "e", "f", "g", "h"]);
    for queue in queues {
        stored.send(1, &["$zmesh.push", queue, queue, "task"]);
    }
    stored.is_full = true;
    stored.send(1, &["$zmesh.publish", "1", "v", "too much"]);
    let node = stored.start(Table::new());
    for queue in queues {
        let task = stored.send(node, &["$zmesh.work", queue, "1"]).remove(0);
        stored.send(node, &["$zmesh.done", task.split(' ').next().unwrap()]);
    }
    stored.pass(3);
    assert_eq!(tasks_on_each_disk(stored), [0; 3]);
}
