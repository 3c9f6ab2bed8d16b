//! The outbox of acked messages.

use zmesh_core::core::Input;

use super::{A, Client, HUB, NOTHING, World, assert_error};

const JOIN: &str = "$zmesh.subscribe sale billing 100";

pub(super) fn sell(world: &mut World, node: u64, body: &str) {
    let answers = world.ask(node, &format!("$zmesh.publish {body} sale {body}"));
    assert_eq!(answers, [format!("$zmesh.published {body} 1")]);
}

pub(super) fn join(world: &mut World, node: u64) -> Client {
    let member = world.dealer(node, JOIN);
    assert_eq!(world.receive(member), ["$zmesh.subscribed sale billing"]);
    member
}

/// The bodies that a member gets and finishes.
pub(super) fn sales(world: &mut World, member: Client) -> Vec<String> {
    let all = world
        .finish(member)
        .into_iter()
        .filter(|it| it != "sale billing");
    all.filter_map(|it| Some(it.strip_prefix("sale ")?.into()))
        .collect()
}

#[test]
fn they_arrive_once_and_in_order_after_a_lost_answer_a_long_break_and_a_crash() {
    let mut world = World::new(&[2, 1]);
    let (member, subscriber) = (
        join(&mut world, HUB + 1),
        world.subscriber(HUB + 1, &["sale"]),
    );
    world.line(A).is_stalled[1] = true;
    sell(&mut world, A, "a");
    assert_eq!(sales(&mut world, member), ["a"]);
    world.cut(A);
    sell(&mut world, A, "b");
    let (edge, hub) = (world.restart(A), world.restart(HUB));
    world.pass(600);
    sell(&mut world, edge, "c");
    world.connect(edge, hub);
    assert_eq!(sales(&mut world, member), ["b", "c"]);
    assert_eq!(world.read(subscriber), ["sale a", "sale b", "sale c"]);
}

#[test]
fn they_cross_once_from_any_node_and_never_back() {
    let mut world = World::new(&[2, 2, 1]);
    let subscribers = [HUB, HUB + 1, A, A + 1, super::B].map(|it| world.subscriber(it, &["sale"]));
    world.pass(2);
    for (node, body) in [(A, "a"), (A + 1, "b")] {
        world.ask(node, &format!("$zmesh.publish {body} sale {body}"));
    }
    world.cut(A);
    world.pass(40);
    world.ask(A, "$zmesh.publish c sale c");
    world.ask(A + 1, "$zmesh.publish d sale d");
    world.connect(A + 1, HUB + 1);
    world.pass(3);
    for subscriber in subscribers {
        assert_eq!(
            world.read(subscriber),
            ["sale a", "sale b", "sale c", "sale d"]
        );
    }
}

#[test]
fn only_what_the_hub_has_wanted_is_stored() {
    let mut world = World::new(&[1, 1]);
    let member = join(&mut world, HUB);
    world.cut(A);
    let subscriber = world.subscriber(HUB, &[""]);
    assert_eq!(
        world.ask(A, "$zmesh.publish 1 other x"),
        ["$zmesh.published 1 0"]
    );
    sell(&mut world, A, "a");
    world.connect(A, HUB);
    assert_eq!(sales(&mut world, member), ["a"]);
    assert_eq!(world.read(subscriber), ["sale a"]);
}

#[test]
fn they_wait_for_a_group_of_the_edge_also_after_its_restart() {
    let mut world = World::new(&[1, 1]);
    world.subscriber(HUB, &["sale"]);
    join(&mut world, A);
    world.cut(A);
    world.pass(100);
    sell(&mut world, A, "a");
    let edge = world.restart(A);
    world.connect(edge, HUB);
    world.pass(10);
    let member = world.dealer(edge, JOIN);
    assert_eq!(sales(&mut world, member), ["a"]);
}

#[test]
fn they_wait_for_the_receivers_of_a_restarted_hub_but_not_for_ever() {
    let mut world = World::new(&[1, 1]);
    world.subscriber(HUB, &["gone"]);
    join(&mut world, HUB);
    let hub = world.restart(HUB);
    sell(&mut world, A, "a");
    world.ask(A, "$zmesh.publish 1 gone x");
    sell(&mut world, A, "b");
    world.connect(A, hub);
    world.pass(10);
    let member = world.dealer(hub, JOIN);
    assert_eq!(sales(&mut world, member), ["a"]);
    world.pass(20);
    assert_eq!(sales(&mut world, member), ["b"]);
    assert_eq!(
        world.ask(A, "$zmesh.publish 2 gone x"),
        ["$zmesh.published 2 0"]
    );
}

#[test]
fn they_are_stored_after_an_orderly_stop_of_the_whole_hub() {
    let mut world = World::new(&[1, 1]);
    join(&mut world, HUB);
    for input in [Input::Leaving, Input::Withdrawal] {
        world.mesh(HUB).input(HUB, input);
        world.pass(2);
    }
    let hub = world.restart(HUB);
    world.pass(60);
    sell(&mut world, A, "a");
    world.connect(A, hub);
    world.pass(10);
    let member = world.dealer(hub, JOIN);
    assert_eq!(sales(&mut world, member), ["a"]);
}

#[test]
fn those_for_a_group_that_has_ended_become_dead_letters_and_hold_up_no_others() {
    let mut world = World::new(&[1, 1]);
    world.subscriber(HUB, &["news"]);
    join(&mut world, HUB);
    // Its disk would bring the group back.
    world.kill(HUB);
    let hub = world.sites[0].start(Default::default());
    let subscriber = world.subscriber(hub, &["news"]);
    sell(&mut world, A, "a");
    world.ask(A, "$zmesh.publish 1 news x");
    sell(&mut world, A, "b");
    world.connect(A, hub);
    world.pass(40);
    assert_eq!(world.read(subscriber), ["news x"]);
    assert_eq!(world.core(hub).known_edges()[0].backlog.refused, 2);
}

#[test]
fn short_contacts_add_up_to_the_wait_for_a_missing_receiver() {
    let mut world = World::new(&[1, 1]);
    world.subscriber(HUB, &["gone"]);
    join(&mut world, HUB);
    let hub = world.restart(HUB);
    let member = join(&mut world, hub);
    world.ask(A, "$zmesh.publish 1 gone x");
    sell(&mut world, A, "a");
    for expected in [&[][..], &["a"]] {
        world.pass(60);
        world.connect(A, hub);
        world.pass(18);
        let waits = world.core(A).uplink().unwrap().waits;
        assert!(
            waits.iter().all(|it| it.reason.name() == "hub"),
            "{waits:?}"
        );
        world.cut(A);
        assert_eq!(sales(&mut world, member), expected);
    }
}

#[test]
fn none_is_published_while_a_group_is_known_to_be_full() {
    let mut world = World::new(&[1, 1]);
    let subscriber = world.subscriber(HUB, &["sale"]);
    let member = world.dealer(HUB, "$zmesh.subscribe sale small 1");
    world.receive(member);
    for body in ["a", "b", "c", "d", "e"] {
        sell(&mut world, A, body);
        world.pass(1);
    }
    assert_eq!(world.read(subscriber), ["sale a", "sale b", "sale c"]);
}

#[test]
fn they_wait_for_room_in_a_group_and_reach_others_once() {
    let mut world = World::new(&[1, 1]);
    let subscriber = world.subscriber(HUB, &["sale"]);
    let member = world.dealer(HUB, "$zmesh.subscribe sale small 1");
    world.receive(member);
    let bodies = ["a", "b", "c", "d", "e"];
    bodies.iter().for_each(|it| sell(&mut world, A, it));
    // It keeps its first message, so that the group stays full.
    let first = world.read(member).remove(0);
    for _ in 0..10 {
        world.send(
            member,
            &format!("$zmesh.working {}", super::split(&first).0),
        );
        world.pass(20);
    }
    world.send(member, &format!("$zmesh.done {}", super::split(&first).0));
    for body in &bodies[1..] {
        assert_eq!(sales(&mut world, member), [*body]);
    }
    assert_eq!(sales(&mut world, member), NOTHING);
    assert_eq!(
        world.read(subscriber),
        bodies.map(|it| format!("sale {it}"))
    );
}

#[test]
fn they_are_stored_while_the_disk_is_busy() {
    let mut world = World::new(&[1, 1]);
    let member = join(&mut world, HUB);
    world.cut(A);
    world.pass(31);
    world.sites[1].are_disks_stuck = true;
    for body in ["a", "b"] {
        let answers = world.ask(A, &format!("$zmesh.publish {body} sale {body}"));
        assert_eq!(answers, NOTHING);
    }
    world.sites[1].are_disks_stuck = false;
    world.connect(A, HUB);
    assert_eq!(sales(&mut world, member), ["a", "b"]);
}

/// Fills the outbox of an offline edge. Returns the answers to one more message.
fn overflow(world: &mut World, edge: u64) -> Vec<String> {
    world.cut(edge);
    world.pass(31);
    let (till, body) = (
        world.dealer(edge, "$zmesh.publish 0 sale x"),
        "x".repeat(90_000),
    );
    let mut ids = 1..10_000;
    while !world.core(edge).uplink().unwrap().is_outbox_full {
        world.send(
            till,
            &format!("$zmesh.publish {} sale {body}", ids.next().unwrap()),
        );
        world.step(super::STEP);
    }
    let answers = world.receive(till);
    assert!(answers.iter().all(|it| it.starts_with("$zmesh.published")));
    assert_eq!(world.ask(edge, "$zmesh.push 1 jobs a"), ["$zmesh.pushed 1"]);
    let answers = world.ask(edge, "$zmesh.publish last sale x");
    assert_eq!(world.core(edge).uplink().unwrap().overflowed, 1);
    answers
}

#[test]
fn a_full_outbox_lets_them_pass_or_refuses_them_and_leaves_room_for_tasks() {
    let mut world = World::new(&[1; 5]);
    join(&mut world, HUB);
    assert_eq!(overflow(&mut world, 3001), ["$zmesh.published last 0"]);
    assert_error(&overflow(&mut world, 4001), "busy");
    world.connect(3001, HUB);
    world.pass(10);
    assert_eq!(world.core(HUB).overflowed_edges(), ["site3"]);
    world.mesh(HUB).at(HUB, |it, now| it.accept_loss(now));
    world.pass(10);
    assert_eq!(world.core(HUB).overflowed_edges(), NOTHING);
}
