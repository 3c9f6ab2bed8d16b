//! PULL sockets that read nothing for longer than a task may take.

use zmesh_core::core::{ClientKind, Input};

use super::{At, NAME, World};
use crate::endpoints::seconds;

fn with_backlog(count: usize) -> (World, At, Vec<String>) {
    let mut world = World::new(0);
    let slow = world.open(world.far, ClientKind::Puller(NAME.into()));
    let pusher = world.open(world.near, ClientKind::Pusher);
    let tasks = Vec::from_iter((0..count).map(|it| format!("{it:03}")));
    tasks.iter().for_each(|it| world.send(pusher, &[NAME, it]));
    (world, slow, tasks)
}

fn read_for(world: &mut World, puller: At, time: u64) -> Vec<String> {
    let each = (0..time).flat_map(|_| {
        world.mesh.pass(seconds(1));
        world.read(puller)
    });
    each.collect()
}

#[test]
fn a_single_slow_worker_gets_all_tasks_once_and_in_order() {
    let (mut world, slow, tasks) = with_backlog(150);
    world.mesh.pass(seconds(70));
    assert!(!world.is_closed(slow));
    assert_eq!(read_for(&mut world, slow, 3), tasks);
}

#[test]
fn unwritten_tasks_move_to_an_idle_worker_and_none_arrives_twice() {
    for is_retired in [false, true] {
        let (mut world, slow, tasks) = with_backlog(9);
        world.mesh.pass(seconds(1));
        if is_retired {
            world.mesh.input(slow.0, Input::ClientRetired(slow.1));
        }
        let idle = world.open(world.near, ClientKind::Puller(NAME.into()));
        assert_eq!(read_for(&mut world, idle, 70), tasks[1..]);
        assert_eq!(world.read(slow), tasks[..1]);
        world.mesh.input(idle.0, Input::ClientClosed(idle.1));
        let pusher = world.open(world.near, ClientKind::Pusher);
        world.send(pusher, &[NAME, "more"]);
        assert_eq!(read_for(&mut world, slow, 1).is_empty(), is_retired);
    }
}
