//! Wrong wall clocks end no delay early.

use zmesh_core::core::{Input, Turn};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::wire::Carried;
use zmesh_core::wire::mesh::Message;

use super::{DAY, Stored, Table};

const WAITING: [usize; 2] = [0, 8];
const DUE: [usize; 2] = [8, 0];

/// Nodes with eight tasks that are due in a day.
fn delayed(nodes: usize) -> Stored {
    let mut stored = Stored::new(nodes);
    for name in (0..8).map(|it| it.to_string()) {
        stored.send(1, &["$zmesh.push-later", &name, &name, "86400000", "task"]);
    }
    stored
}

#[test]
fn a_node_that_kept_running_is_believed_before_any_wall_clock() {
    let mut stored = delayed(2);
    stored.wall += 2 * DAY;
    stored
        .mesh
        .input(1, Input::Clock(stored.wall + stored.mesh.now));
    let node = stored.restart(2);
    assert_eq!(stored.state(node).0, WAITING);
}

#[test]
fn a_merge_restores_the_delays_that_a_node_has_ended_alone() {
    let mut stored = delayed(2);
    let [first, second] = [1, 2].map(|it| stored.kill(it));
    stored.wall += 2 * DAY;
    let ahead = stored.boot(first);
    stored.pass(40);
    stored.mesh.input(ahead, Input::Joined);
    stored.pass(6);
    stored.wall -= 2 * DAY;
    assert_eq!(stored.mesh.nodes[&ahead].queues().stats().ready, 8);
    let node = stored.start(second);
    assert_eq!(stored.state(node).0, WAITING);
    stored.kill(ahead);
    assert_eq!(stored.state(node).0, WAITING);
    stored.pass_in_steps(49, DAY / 48);
    assert_eq!(stored.state(node).0, DUE);
}

#[test]
fn a_running_node_tells_the_time_to_one_that_it_has_never_met() {
    for is_ahead in [true, false] {
        let mut stored = Stored::new(1);
        stored.send(1, &["$zmesh.push-later", "1", "jobs", "200000", "task"]);
        let table = stored.kill(1);
        stored.start(Table::new());
        stored.pass(100);
        stored.wall = if is_ahead { stored.wall + 2 * DAY } else { DAY };
        let node = stored.start(table);
        assert_eq!(stored.state(node).0, [0, 1]);
        stored.pass(100);
        assert_eq!(stored.state(node).0, [1, 0]);
    }
}

#[test]
fn a_wrong_wall_clock_confirms_no_jump_of_a_member() {
    let (short, long) = (Time::from_secs(55), 2 * DAY);
    for (is_ahead, jump) in [(true, short), (true, long), (false, long)] {
        let mut stored = Stored::new(1);
        stored.send(1, &["$zmesh.push-later", "1", "jobs", "55000", "task"]);
        let table = stored.kill(1);
        let member = stored.start(Table::new());
        stored.pass_in_steps(1, jump);
        if is_ahead {
            let right = stored.wall + stored.mesh.now - jump;
            stored.mesh.input(member, Input::Clock(right));
        } else {
            stored.wall = DAY;
        }
        let node = stored.start(table);
        assert_eq!(stored.state(node).0, [0, 1], "ahead: {is_ahead}, {jump:?}");
    }
}

#[test]
fn a_pause_of_a_member_is_downtime_only_if_the_own_wall_clock_agrees() {
    for (has_jumped, tasks) in [(true, WAITING), (false, DUE)] {
        let mut stored = delayed(1);
        let table = stored.kill(1);
        let paused = stored.start(Table::new());
        stored.pass_in_steps(1, 2 * DAY);
        // Another member adopts the time, and passes it on from its disk.
        let other = stored.start(Table::new());
        stored.kill(paused);
        stored.pass_in_steps(4, DAY / 48);
        stored.restart(other);
        stored.wall -= 2 * DAY * u32::from(has_jumped);
        let node = stored.start(table);
        assert_eq!(stored.state(node).0, tasks);
    }
}

#[test]
fn time_in_which_a_member_ran_counts_although_the_own_wall_clock_stood_still() {
    let mut stored = Stored::new(1);
    stored.send(1, &["$zmesh.push-later", "1", "jobs", "100000", "task"]);
    let table = stored.kill(1);
    stored.start(Table::new());
    stored.pass(100);
    stored.wall -= Time::from_secs(100);
    let node = stored.start(table);
    assert_eq!(stored.state(node).0, [1, 0]);
}

#[test]
fn a_clock_behind_the_disk_counts_no_time_when_it_is_corrected() {
    let mut stored = delayed(1);
    let right = std::mem::replace(&mut stored.wall, DAY);
    let node = stored.restart(1);
    stored.pass_in_steps(36, DAY / 48);
    stored.wall = right;
    let node = stored.restart(node);
    assert_eq!(stored.state(node).0, WAITING);
    stored.pass_in_steps(13, DAY / 48);
    assert_eq!(stored.state(node).0, DUE);
}

#[test]
fn a_clock_that_is_set_forward_just_before_a_crash_counts_no_time() {
    let mut stored = delayed(1);
    stored.wall += 2 * DAY;
    let wall = stored.wall + stored.mesh.now;
    stored.mesh.input(1, Input::Clock(wall));
    stored.pass(1);
    let node = stored.restart(1);
    assert_eq!(stored.state(node).0, WAITING);
}

#[test]
fn a_disk_that_has_only_seen_an_unset_clock_counts_no_time_at_the_next_start() {
    let mut stored = Stored::new(0);
    let right = std::mem::replace(&mut stored.wall, DAY);
    let node = stored.start(Table::new());
    stored.send(
        node,
        &["$zmesh.push-later", "1", "jobs", "86400000", "task"],
    );
    stored.wall = right;
    let node = stored.restart(node);
    assert_eq!(stored.state(node).0, [0, 1]);
    stored.wall += DAY;
    let node = stored.restart(node);
    assert_eq!(stored.state(node).0, [1, 0]);
}

#[test]
fn a_running_node_confirms_a_clock_that_was_set_back() {
    let mut stored = delayed(1);
    stored.wall -= 100 * DAY;
    let node = stored.restart(1);
    let other = stored.start(Table::new());
    stored.kill(other);
    // After an hour, the node no longer waits for the other one at its start.
    stored.pass_in_steps(4, DAY / 48);
    stored.wall += DAY;
    let node = stored.restart(node);
    assert_eq!(stored.state(node).0, DUE);
}

#[test]
fn members_learn_the_running_time_regularly_and_after_each_pause() {
    for (steps, step_ms) in [(100, 100), (1, 2000)] {
        let mut stored = Stored::new(2);
        stored.pass(30);
        for _ in 0..3 {
            let mut statuses = 0;
            for _ in 0..steps {
                stored.mesh.wait(Time::from_millis(step_ms));
                let mut turn = Turn::default();
                while let Some(sent) = stored
                    .mesh
                    .at(1, |it, _| it.take_message(Instance(2), &mut turn))
                {
                    statuses += usize::from(matches!(
                        *sent,
                        Carried::Mesh(Message::Disk(_) | Message::DiskWithPauses { .. })
                    ));
                    let sent = Carried::clone(&sent);
                    stored
                        .mesh
                        .at(2, |it, now| it.handle_message(Instance(1), sent, now))
                        .unwrap();
                }
                stored.mesh.carry_all();
            }
            assert_eq!(statuses, 1, "steps of {step_ms} ms");
        }
    }
}

#[test]
fn the_age_of_a_task_includes_the_time_before_a_restart() {
    let mut stored = Stored::new(1);
    stored.send(1, &["$zmesh.push", "1", "jobs", "task"]);
    stored.pass(100);
    let node = stored.restart(1);
    let ages = stored.mesh.nodes[&node].queues().oldest(1, stored.mesh.now);
    assert!((105..=115).contains(&ages[0].1.as_secs()), "{ages:?}");
}
