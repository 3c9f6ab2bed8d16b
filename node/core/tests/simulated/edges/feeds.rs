//! To an edge, a feed of its hub is an ordinary topic whose messages the hub always wants.

use zmesh_core::settings::TopicRule;

use super::losses::{restart, set_rules, write};
use super::{A, HUB, World};

fn set_feed(world: &mut World, is_feed: bool) {
    let rule = TopicRule {
        keep: 100,
        is_feed,
        ..TopicRule::new("f")
    };
    set_rules(world, &[rule], 1 << 20);
}

fn stored(world: &mut World) -> Vec<String> {
    let mut all = world.ask(HUB, "$zmesh.get f");
    all.pop();
    all.iter()
        .map(|it| it.replace("$zmesh.value f ", ""))
        .collect()
}

#[test]
fn a_subscriber_at_an_edge_gets_only_new_messages_and_the_edge_stores_none() {
    let mut world = World::new(&[2, 1]);
    set_feed(&mut world, true);
    write(&mut world, HUB, "f old");
    let subscriber = world.subscriber(A, &["f"]);
    world.pass(3);
    write(&mut world, HUB, "f hub");
    write(&mut world, A, "f acked");
    world.publish(A, "f plain");
    world.pass(2);
    world.cut(A);
    world.pass(40);
    world.connect(A, HUB + 1);
    world.pass(3);

    assert_eq!(world.read(subscriber), ["f hub", "f acked", "f plain"]);
    assert_eq!(stored(&mut world), ["old", "hub", "acked", "plain"]);
    assert_eq!(world.core(A).values().stats().messages, 0);
    assert_eq!(world.ask(A, "$zmesh.storage 1 f"), ["$zmesh.reply 1 feed"]);
}

#[test]
fn acked_messages_of_an_offline_edge_join_the_feed_behind_newer_ones() {
    // In the second case, the topic becomes a feed while the messages wait.
    for is_feed in [true, false] {
        let mut world = World::new(&[1, 1]);
        set_feed(&mut world, is_feed);
        world.cut(A);
        write(&mut world, A, "f 1");
        write(&mut world, A, "f 2");
        let edge = restart(&mut world, A);
        world.cut(edge);
        set_feed(&mut world, true);
        write(&mut world, HUB, "f hub");

        world.connect(edge, HUB);
        world.pass(5);
        write(&mut world, edge, "f 3");
        assert_eq!(stored(&mut world), ["hub", "1", "2", "3"], "{is_feed}");
        let now = world.mesh(edge).now;
        assert_eq!(world.core(edge).values_without_rule(now), []);
    }
}
