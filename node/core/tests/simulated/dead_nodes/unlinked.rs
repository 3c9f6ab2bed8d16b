//! A new node lacks the rules of its mesh, and only its gossip gets through.

use zmesh_core::core::Input;
use zmesh_core::mesh::Time;

use super::{ALL, BAD, LIVING, TOPICS, WRITER, World};
use crate::support::{plain_rules, wide_limits};

fn joined_without_links() -> World {
    let mut world = World::of(&LIVING, false);
    world.mesh.start(BAD);
    let rules = plain_rules(&wide_limits());
    world.mesh.input(BAD, Input::Rules(rules));
    for node in LIVING {
        world.mesh.cut((node, BAD), Time::MAX);
        world.mesh.cut((BAD, node), Time::MAX);
    }
    world.view(&ALL, &LIVING);
    world.pass(10_000);
    world.join(BAD);
    world.subscribe(BAD, "V.");
    world
}

#[test]
fn it_refuses_acked_messages_until_it_has_the_rules() {
    let mut world = joined_without_links();
    // Its sessions end in between.
    for wait_ms in [0, 25_000] {
        world.pass(wait_ms);
        world.send(BAD, "V.", 1);
        world.pass(750);
        let answers = world.mesh.read(BAD, WRITER);
        assert_eq!(answers.iter().filter(|it| it[1] == b"busy").count(), TOPICS);
    }
    world.heal();
    world.expect(BAD, "V.", &[]);
    world.publish(BAD, "V.", 1, 1);
    assert_eq!(world.subscribe(1, "V."), (true, TOPICS));
    world.publish(BAD, "P.", 1, 0);
}

#[test]
fn its_clients_reach_each_other_once_it_is_offline() {
    let mut world = joined_without_links();
    world.view(&[BAD], &[BAD]);
    world.pass(25_000);
    world.publish(BAD, "V.", 1, 1);
}
