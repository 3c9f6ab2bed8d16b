//! Packets that reach the hub after the edge has moved to another connection.

use zmesh_core::core::{ClientMessages, Input};
use zmesh_core::mesh::Instance;
use zmesh_zmtp::frames::{Item, WIDEST, item_at};

use super::topics::GAP;
use super::{A, HUB, Line, NOTHING, STEP, World, site_of};
use crate::mesh::Machine;

impl World {
    /// Only the edge closes its line. What it has sent stays in flight.
    fn abandon(&mut self, edge: u64) -> Line {
        let line = self.lines.remove(&site_of(edge)).unwrap();
        self.close(line.ends[0]);
        line
    }

    fn deliver_late(&mut self, line: &Line) {
        let (node, client) = line.ends[1];
        for packet in &line.in_flight[0] {
            self.mesh(node).send_chunk(node, client, packet);
        }
        self.close(line.ends[1]);
    }
}

#[test]
fn late_messages_of_a_former_line_neither_return_nor_follow_newer_ones() {
    for (edge, hub) in [(A + 1, HUB), (A + 1, HUB + 1), (A, HUB + 1)] {
        let mut world = World::new(&[2, 2]);
        let [here, there] = [A + 1, HUB].map(|it| world.subscriber(it, &["t"]));
        // An epoch lasts as long as its session.
        let steps = if edge == A { 320 } else { 4 };
        (0..steps).for_each(|_| world.step(4 * STEP));
        world.line(A).is_stalled[0] = true;
        world.publish(A + 1, "t 1");
        world.pass(1);
        let line = world.abandon(A);
        if edge != A {
            world.kill(A);
        }
        world.connect(edge, hub);
        world.pass(3);
        world.publish(A + 1, "t 2");
        world.pass(1);
        world.deliver_late(&line);
        assert_eq!(world.receive(here), ["t 1", "t 2"]);
        assert_eq!(world.read(there), ["t 2"]);
    }
}

#[test]
fn messages_that_the_hub_has_read_with_a_break_do_not_return_to_the_next_holder() {
    let mut world = World::new(&[1, 2]);
    let [here, _] = [A, HUB].map(|it| world.subscriber(it, &["t"]));
    world.pass(2);
    world.line(A).is_stalled[0] = true;
    world.publish(A, "t 1");
    assert_eq!(world.receive(here), ["t 1"]);
    let line = world.abandon(A);
    let client = line.ends[1].1;
    world.mesh(HUB).at(HUB, |core, now| {
        for chunk in &line.in_flight[0] {
            let Ok(Item::Message(span)) = item_at(chunk, 0, WIDEST) else {
                panic!("{chunk:?} is no packet");
            };
            let messages = ClientMessages {
                identity: b"",
                chunk,
                spans: &[span],
            };
            core.handle(Input::ClientSent(client, messages), now);
        }
        core.handle(Input::ClientClosed(client), now);
    });
    world.connect(A + 1, HUB);
    assert_eq!(world.receive(here), NOTHING);
}

#[test]
fn sessions_go_on_after_a_late_resume_on_a_former_connection() {
    let mut world = World::new(&[1, 1]);
    let workers = ["$zmesh.serve s 1", "$zmesh.work jobs 1"].map(|it| world.dealer(HUB, it));
    world.cut(A);
    world.connect(A, HUB);
    // The hub gets the hello, but not what follows its welcome.
    world.line(A).is_stalled = [false, true];
    world.pass(1);
    world.line(A).is_stalled = [true, false];
    world.pass(1);
    let line = world.abandon(A);
    world.connect(A, HUB);
    world.pass(2);
    world.deliver_late(&line);
    world.dealer(A, "s question");
    world.dealer(A, "$zmesh.push 1 jobs a");
    assert_eq!(workers.map(|it| world.receive(it).len()), [1, 1]);
}

#[test]
fn messages_that_wait_between_members_neither_return_nor_follow_newer_ones() {
    for (near, far) in [(A, HUB), (HUB, A)] {
        let mut world = World::new(&[2, 2]);
        let here = world.subscriber(near, &["t"]);
        let there = world.subscriber(far + 1, &["t", "$zmesh.dropped"]);
        world.pass(2);
        world.mesh(far).separated.insert((far, far + 1));
        world.publish(near, "t 1");
        world.pass(1);
        world.cut(A);
        world.mesh(far).view_of(far + 1, &[far + 1], &[far + 1]);
        world.connect(A + 1, HUB + 1);
        world.pass(3);
        world.publish(near, "t 2");
        world.pass(1);
        world.mesh(far).separated.clear();
        world.mesh(far).update_view(far + 1);
        assert_eq!(world.receive(here), ["t 1", "t 2"]);
        let mut all = world.read(there);
        all.retain(|it| it != GAP);
        assert_eq!(all, ["t 2"]);
        assert_eq!(world.core(far + 1).router().stats().duplicate_records, 0);
    }
}

#[test]
fn the_report_of_a_gap_reaches_a_member_that_was_reported_dead() {
    let mut world = World::apart(&[2, 1]);
    let subscriber = world.subscriber(HUB + 1, &["t", "$zmesh.dropped"]);
    world.pass(1);
    world.mesh(HUB).separated.insert((HUB, HUB + 1));
    world.publish(A, "t 1");
    world.connect(A, HUB);
    world.pass(2);
    let mesh = world.mesh(HUB);
    while mesh
        .at(HUB, |it, _| Machine::take_message(it, Instance(HUB + 1)))
        .is_some()
    {}
    mesh.view_of(HUB, &[HUB], &[HUB]);
    mesh.separated.clear();
    mesh.link(HUB, HUB + 1);
    mesh.update_view(HUB);
    assert_eq!(world.receive(subscriber), [GAP]);
}

#[test]
fn the_workers_of_a_former_line_get_nothing_new() {
    for is_closed in [true, false] {
        let mut world = World::new(&[2, 1]);
        let workers = ["$zmesh.serve s 9", "$zmesh.work jobs 9"].map(|it| world.dealer(A, it));
        world.pass(2);
        let line = world.abandon(A);
        if is_closed {
            world.close(line.ends[1]);
        }
        world.connect(A, HUB + 1);
        world.pass(3);
        for id in 0..4 {
            world.dealer(HUB, "s question");
            world.dealer(HUB, &format!("$zmesh.push {id} jobs a"));
        }
        assert_eq!(workers.map(|it| world.receive(it).len()), [4, 4]);
    }
}

#[test]
fn a_session_ends_at_the_hub_though_its_close_was_lost() {
    let mut world = World::new(&[1, 1]);
    let worker = world.dealer(A, "$zmesh.work jobs 1");
    world.dealer(HUB, "$zmesh.push 1 jobs a");
    assert_eq!(world.receive(worker).len(), 1);
    world.pass(1);
    world.line(A).is_stalled[0] = true;
    world.close(worker);
    let next = world.dealer(A, "$zmesh.work jobs 1");
    world.pass(1);
    world.cut(A);
    world.connect(A, HUB);
    world.pass(3);
    assert_eq!(world.finish(next), ["a"]);
}

#[test]
fn a_node_that_catches_up_after_a_pause_sends_an_edge_nothing_again() {
    let mut world = World::new(&[2, 1]);
    let [subscriber, _] = [A, HUB + 1].map(|it| world.subscriber(it, &["t"]));
    world.pass(2);
    world.mesh(HUB).separated.insert((HUB, HUB + 1));
    world.publish(HUB, "t 1");
    assert_eq!(world.receive(subscriber), ["t 1"]);
    world.cut(A);
    world.sites[0].step(12 * STEP);
    world.connect(A, HUB + 1);
    (0..12).for_each(|_| world.step(STEP));
    world.mesh(HUB).separated.clear();
    world.pass(3);
    world.publish(HUB, "t 2");
    assert_eq!(world.receive(subscriber), ["t 2"]);
}
