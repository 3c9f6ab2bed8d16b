//! The outbox of acked messages waits for plain subscribers of the hub.

use zmesh_core::core::{Input, Rules};
use zmesh_core::pubsub::DropReason;
use zmesh_core::settings::{TopicOrder, TopicRule};

use super::messages::{join, sales, sell};
use super::topics::GAP;
use super::{A, Client, HUB, STEP, World};
use crate::support::{plain_rules, wide_limits};

/// A hub of two nodes. Its edge is at the first, and knows this subscriber.
fn with_books_at(node: u64) -> (World, Client) {
    let mut world = World::new(&[2, 1]);
    let books = world.subscriber(node, &["sale"]);
    world.pass(2);
    (world, books)
}

#[track_caller]
fn assert_gets_on_return(world: &mut World, node: u64, expected: &[&str]) {
    let books = world.subscriber(node, &["sale"]);
    assert_eq!(world.receive(books), expected);
}

fn dead_letters(world: &World, edge: u64) -> u64 {
    world.core(edge).queues().stats().counts.dead
}

#[test]
fn one_that_leaves_has_30_seconds_whoever_else_gets_its_messages() {
    let others: [fn(&mut World, u64); 5] = [
        |_, _| {},
        |world, node| _ = world.subscriber(node, &[""]),
        |world, node| _ = join(world, node),
        |world, _| _ = world.subscriber(A, &["sale"]),
        |world, _| _ = world.subscriber(super::B, &["sale"]),
    ];
    for (other, node) in others.iter().flat_map(|it| [(it, HUB), (it, HUB + 1)]) {
        let mut world = World::new(&[2, 1, 1]);
        let books = world.subscriber(node, &["sale"]);
        other(&mut world, node);
        world.pass(2);
        world.close(books);
        world.pass(1);
        sell(&mut world, A, "a");
        (0..53).for_each(|_| world.step(4 * STEP));
        assert_gets_on_return(&mut world, node, &["sale a"]);
    }
}

#[test]
fn a_restarted_edge_takes_no_wider_subscription_for_its_subscriber() {
    let (mut world, books) = with_books_at(HUB);
    let watcher = world.subscriber(HUB, &[""]);
    world.pass(3);
    world.cut(A);
    sell(&mut world, A, "a");
    world.close(books);
    let edge = world.restart(A);
    world.pass(40);
    world.connect(edge, HUB);
    world.pass(28);
    assert_gets_on_return(&mut world, HUB, &["sale a"]);
    assert_eq!(world.read(watcher), ["sale a"]);
}

#[test]
fn the_time_stands_still_while_the_hub_is_stopped_node_by_node() {
    let (mut world, _) = with_books_at(HUB + 1);
    let disks = [HUB + 1, HUB].map(|node| {
        for input in [Input::Leaving, Input::Withdrawal] {
            world.mesh(node).input(node, input);
            world.pass(2);
        }
        world.kill(node)
    });
    world.pass(60);
    sell(&mut world, A, "a");
    let nodes = disks.map(|it| world.sites[0].start(it));
    world.connect(A, nodes[0]);
    world.pass(20);
    assert_gets_on_return(&mut world, nodes[1], &["sale a"]);
}

#[test]
fn one_that_leaves_during_a_backlog_gets_the_rest() {
    let mut was_interrupted = false;
    for steps in 4..9 {
        let (mut world, books) = with_books_at(HUB);
        world.subscriber(HUB + 1, &[""]);
        world.cut(A);
        let all = Vec::from_iter((0..15).map(|it| format!("sale {it}{}", "x".repeat(50_000))));
        for (id, message) in all.iter().enumerate() {
            world.dealer(A, &format!("$zmesh.publish {id} {message}"));
        }
        world.pass(1);
        world.connect(A, HUB);
        let mut got = Vec::new();
        for _ in 0..steps {
            world.step(STEP);
            got.extend(world.read(books));
        }
        was_interrupted |= (1..all.len()).contains(&got.len());
        world.close(books);
        world.pass(4);
        let books = world.subscriber(HUB, &["sale"]);
        for _ in 0..24 {
            world.step(STEP);
            got.extend(world.read(books));
        }
        assert!(got == all, "{} after {steps} steps", got.len());
    }
    assert!(was_interrupted);
}

#[test]
fn one_that_returns_is_awaited_until_the_owner_of_an_ordered_topic_knows_it() {
    let topics = &[TopicRule {
        order: TopicOrder::Topic,
        ..TopicRule::new("sale")
    }];
    let nodes = [HUB, HUB + 1, HUB + 2];
    // One of the late nodes owns the topic.
    for (uplink, node, late) in [(0, 1, 2), (1, 2, 0), (2, 0, 1)] {
        let [uplink, node, late] = [uplink, node, late].map(|it| nodes[it]);
        let mut world = World::apart(&[3, 1]);
        world.connect(A, uplink);
        for it in nodes {
            let rules = Rules {
                topics,
                ..plain_rules(&wide_limits())
            };
            world.mesh(HUB).input(it, Input::Rules(rules));
        }
        let books = world.subscriber(node, &["sale"]);
        world.subscriber(uplink, &[""]);
        world.pass(4);
        world.close(books);
        world.pass(1);
        sell(&mut world, A, "a");

        world.mesh(HUB).separated.insert((node, late));
        let books = world.subscriber(node, &["sale"]);
        (0..6).for_each(|_| world.step(STEP));
        world.mesh(HUB).separated.clear();
        assert_eq!(world.receive(books), ["sale a"], "{node} to {late}");
    }
}

#[test]
fn a_message_on_its_way_to_a_node_that_crashes_is_sent_again() {
    let (mut world, _) = with_books_at(HUB + 1);
    world.mesh(HUB).separated.insert((HUB, HUB + 1));
    sell(&mut world, A, "a");
    world.kill(HUB + 1);
    world.pass(25);
    assert_gets_on_return(&mut world, HUB, &["sale a"]);
}

#[test]
fn a_message_on_its_way_to_one_that_leaves_is_counted() {
    let (mut world, books) = with_books_at(HUB + 1);
    world.mesh(HUB).separated.insert((HUB, HUB + 1));
    sell(&mut world, A, "a");
    world.close(books);
    world.mesh(HUB).separated.clear();
    world.pass(1);
    let stats = world.core(HUB + 1).router().stats();
    assert_eq!(stats.dropped[DropReason::SubscriberGone as usize], 1);
    assert_eq!(stats.unaccounted(), [0; 3]);
}

#[test]
fn a_message_on_its_way_to_a_node_that_drains_is_delivered() {
    let (mut world, books) = with_books_at(HUB + 1);
    world.mesh(HUB).separated.insert((HUB, HUB + 1));
    sell(&mut world, A, "a");
    world.mesh(HUB).input(HUB + 1, Input::Withdrawal);
    world.mesh(HUB).separated.clear();
    world.pass(1);
    assert_eq!(world.read(books), ["sale a"]);
    world.close(books);
}

#[test]
fn a_message_for_nobody_becomes_a_dead_letter_also_if_its_edge_subscribes() {
    for own in ["other", "sale"] {
        let (mut world, books) = with_books_at(HUB);
        world.subscriber(A, &[own]);
        world.close(books);
        sell(&mut world, A, "a");
        world.pass(35);
        world.ask(A, "$zmesh.publish 1 sale unstored");
        assert_eq!(dead_letters(&world, A), 1);
        assert_eq!(world.core(HUB + 1).known_edges()[0].backlog.refused, 1);
    }
}

#[test]
fn one_that_stays_away_or_shares_its_prefix_misses_what_others_get() {
    for (prefix, seconds) in [("", 30), ("sale", 0)] {
        let (mut world, books) = with_books_at(HUB);
        let other = world.subscriber(HUB, &[prefix]);
        world.close(books);
        sell(&mut world, A, "a");
        world.pass(seconds);
        assert_eq!(world.read(other), ["sale a"]);
        assert_gets_on_return(&mut world, HUB, &[]);
    }
}

#[test]
fn each_one_has_its_own_time() {
    let (mut world, books) = with_books_at(HUB);
    let other = world.subscriber(HUB, &["news"]);
    world.pass(1);
    world.close(other);
    world.pass(25);
    world.close(books);
    sell(&mut world, A, "a");
    world.pass(25);
    assert_gets_on_return(&mut world, HUB, &["sale a"]);
}

#[test]
fn those_that_leave_in_turn_do_not_stop_the_outbox_for_ever() {
    let mut world = World::new(&[1, 1]);
    let member = join(&mut world, HUB);
    for round in 0..8 {
        let visitor = world.subscriber(HUB, &[["s", "sa"][round % 2]]);
        world.pass(1);
        world.close(visitor);
        if round == 1 {
            sell(&mut world, A, "a");
        }
        let got = sales(&mut world, member);
        assert_eq!(got.len(), usize::from(round == 7), "{round}");
        world.pass(18);
    }
}

#[test]
fn an_edge_does_not_wait_for_its_own_former_uplink() {
    for node in [HUB, HUB + 1] {
        let (mut world, books) = with_books_at(HUB);
        world.subscriber(A, &[""]);
        world.pass(2);
        let edge = world.restart(A);
        world.subscriber(edge, &[""]);
        world.connect(edge, node);
        world.pass(28);
        for id in 0..40 {
            world.dealer(edge, &format!("$zmesh.publish {id} own x"));
            world.step(STEP);
        }
        sell(&mut world, edge, "a");
        assert_eq!(world.read(books), ["sale a"]);
        assert_eq!(dead_letters(&world, edge), 0);
    }
}

#[test]
fn a_long_break_loses_acked_messages_to_an_edge_and_unacked_ones_from_it() {
    let mut world = World::new(&[1, 1]);
    let both =
        [(A, "sale"), (HUB, "up")].map(|it| world.subscriber(it.0, &[it.1, "$zmesh.dropped"]));
    world.pass(2);
    both.iter().for_each(|it| _ = world.read(*it));
    world.cut(A);
    sell(&mut world, HUB, "a");
    world.publish(A, "up 1");
    world.pass(31);
    world.connect(A, HUB);
    for subscriber in both {
        let mut got = world.receive(subscriber);
        got.dedup();
        assert_eq!(got, [GAP]);
    }
}

#[test]
fn those_that_leave_in_turn_do_not_use_up_the_time_of_a_steady_one() {
    let (mut world, books) = with_books_at(HUB);
    world.subscriber(HUB, &[""]);
    for round in 0..6 {
        let visitor = world.subscriber(HUB, &[["s", "sa"][round % 2]]);
        world.pass(1);
        world.close(visitor);
        if round == 0 {
            sell(&mut world, A, "a");
        }
        world.pass(18);
    }
    world.close(books);
    world.pass(25);
    assert_gets_on_return(&mut world, HUB, &["sale a"]);
}
