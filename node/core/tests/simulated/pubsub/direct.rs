//! Messages that go directly from the publisher's node to the subscribers' nodes.

use std::time::Duration;

use super::message::TOPICS;
use super::plan::Plan;
use super::world::{A, B, C, World};

#[test]
fn messages_between_two_nodes_do_not_wait_for_a_third() {
    let mut world = World::new(&Plan::direct());
    world.subscriber_to_all(B);
    world.publishers.retain(|publisher| publisher.node == A);
    let until = world.mesh.now + Duration::from_secs(3600);
    world.mesh.cut_off(C, &[A, B], until);
    world.publish_everything();
    assert!(world.missing(B) > 0);
    // In this time, the nodes cannot detect that another one is unreachable.
    world.seconds_later(1);
    assert_eq!(world.missing(B), 0);
}

#[test]
fn each_topic_reports_the_time_of_its_last_drop() {
    let mut world = World::new(&Plan::direct());
    world.subscriber_to_all(B);
    world.publishers.retain(|publisher| publisher.node == A);
    let until = world.mesh.now + Duration::from_secs(3600);
    world.mesh.cut_off(B, &[A], until);
    // A record with messages of all topics.
    world.publish_everything();
    world.seconds_later(25);
    for topic in TOPICS {
        let explained = world
            .mesh
            .at(A, |it, now| it.explain(topic.as_bytes(), now));
        assert!(explained.last_drop.is_some(), "{topic}");
    }
}
