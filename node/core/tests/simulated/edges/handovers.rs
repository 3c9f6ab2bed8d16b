//! Packets that reach the hub after the edge has moved to another connection.

use zmesh_core::core::{ClientMessages, Input};
use zmesh_zmtp::frames::{Item, WIDEST, item_at};

use super::{A, HUB, Line, NOTHING, World, site_of};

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
fn late_messages_of_a_former_holder_neither_return_nor_follow_newer_ones() {
    for hub in [HUB, HUB + 1] {
        let mut world = World::new(&[2, 2]);
        let [here, there] = [A + 1, HUB].map(|it| world.subscriber(it, &["t"]));
        world.pass(2);
        world.line(A).is_stalled[0] = true;
        world.publish(A + 1, "t 1");
        world.pass(1);
        let line = world.abandon(A);
        world.kill(A);
        world.connect(A + 1, hub);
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
