//! Counts the link messages of single operations. Acks are sent only when a node calls for them.

use zmesh_core::core::{ClientKind, Core, Urgency};
use zmesh_core::mesh::{Instance, Time};

use super::world::{At, SECOND, SERVICE, World};
use crate::mesh::{Machine, Mesh};
use crate::support::wide_limits;

const OPERATIONS: usize = 100;
const GAP: Time = Time::from_millis(1);

/// The occasional acks of a link with a message in each operation: a request and its ack.
const RARE: usize = 2 * 4;

/// Delivers everything without any time passing. Returns the number of link messages.
fn carry(mesh: &mut Mesh<Core>) -> usize {
    let mut count = 0;
    loop {
        let before = count;
        for (from, to) in mesh.pairs() {
            let (sender, receiver) = (Instance(from), Instance(to));
            while let Some(message) = mesh.at(from, |it, _| Machine::take_message(it, receiver)) {
                mesh.at(to, |it, now| {
                    Machine::handle_message(it, sender, message, now)
                });
                count += 1;
            }
            if mesh.nodes[&to].sessions().reply_urgency(sender) > Urgency::Never {
                let ack = mesh.at(to, |it, _| it.take_ack(sender)).unwrap();
                mesh.at(from, |it, now| it.handle_ack(receiver, ack, now));
                count += 1;
            }
        }
        if count == before {
            return count;
        }
    }
}

/// The link messages of all operations, after one that is not counted.
fn count(world: &mut World, mut operation: impl FnMut(&mut World, &str) -> usize) -> usize {
    let mut counts = (0..=OPERATIONS).map(|number| {
        world.mesh.wait(GAP);
        operation(world, &number.to_string())
    });
    counts.next();
    counts.sum()
}

fn subscriber(world: &mut World) -> At {
    let (node, client) = world.open(world.there, ClientKind::Subscriber);
    world.mesh.subscribe(node, client, b"news");
    carry(&mut world.mesh);
    let mut own = world.mesh.nodes[&node].router().subscriptions();
    assert!(own.all(|(_, _, is_ready)| is_ready), "it needs no timer");
    (node, client)
}

#[test]
fn a_request_and_its_reply_take_one_link_message_each() {
    for (requester, worker, each) in [(1, 2, 2), (1, 0, 2), (0, 2, 3)] {
        let mut world = World::new();
        let nodes = [world.owner, world.here, world.there];
        let worker = world.worker(nodes[worker], "1");
        let requester = world.dealer(nodes[requester]);
        let messages = count(&mut world, |world, body| {
            world.send(requester, &[SERVICE, body]);
            let there = carry(&mut world.mesh);
            world.echo(worker);
            let back = carry(&mut world.mesh);
            assert_eq!(world.bodies(requester), [body]);
            there + back
        });
        // An owner at the requester's node gets the free credit, too, in the packet of the reply.
        assert!(messages <= each * OPERATIONS + 2 * RARE, "{messages}");
    }
}

#[test]
fn an_acked_message_asks_for_its_ack_and_needs_no_timer() {
    let mut world = World::new();
    let (reader, publisher) = (subscriber(&mut world), world.dealer(world.here));
    let messages = count(&mut world, |world, id| {
        world.send(publisher, &["$zmesh.publish", id, "news", id]);
        let messages = carry(&mut world.mesh);
        assert_eq!(
            [world.bodies(reader), world.bodies(publisher)],
            [[id], ["1"]]
        );
        messages
    });
    assert_eq!(messages, 3 * OPERATIONS);
}

#[test]
fn other_messages_share_their_acks_and_the_wait_does_not_count_as_latency() {
    let mut world = World::new();
    let reader = subscriber(&mut world);
    let publisher = world.open(world.here, ClientKind::Publisher);
    let messages = count(&mut world, |world, body| {
        world.send(publisher, &["news", body]);
        let messages = carry(&mut world.mesh);
        assert_eq!(world.bodies(reader), [body]);
        messages
    });
    assert!(messages <= OPERATIONS + RARE, "{messages}");
    assert!(
        world.mesh.nodes[&world.here]
            .router()
            .stats()
            .undone_messages
            > 0
    );
    world.mesh.wait(SECOND / 4);
    carry(&mut world.mesh);
    let stats = world.mesh.nodes[&world.here].router().stats();
    assert_eq!(stats.done_messages, OPERATIONS as u64 + 1);
    assert_eq!(stats.done_times.sum(), Time::ZERO);
}

#[test]
fn a_publisher_with_a_small_budget_waits_for_no_timer() {
    let mut limits = wide_limits();
    limits.router.connection_budget = 2000;
    let mut world = World::with(0, limits);
    subscriber(&mut world);
    let publisher = world.open(world.here, ClientKind::Publisher);
    for _ in 0..OPERATIONS {
        assert!(world.mesh.at(publisher.0, |it, _| it.may_read(publisher.1)));
        world.send(publisher, &["news", "x"]);
        carry(&mut world.mesh);
    }
}

#[test]
fn a_task_takes_no_acks_of_the_links() {
    let mut world = World::new();
    let (pusher, worker) = (world.dealer(world.here), world.dealer(world.there));
    // The queue has the owner of the service.
    world.send(worker, &["$zmesh.work", SERVICE, "1"]);
    world.mesh.pass(SECOND);
    let messages = count(&mut world, |world, id| {
        world.send(pusher, &["$zmesh.push", id, SERVICE, "x"]);
        let pushed = carry(&mut world.mesh);
        assert_eq!(world.mesh.read(pusher.0, pusher.1)[0][0], b"$zmesh.pushed");
        let task = &world.mesh.read(worker.0, worker.1)[0];
        world.send(worker, &[b"$zmesh.done", &task[0][..]]);
        pushed + carry(&mut world.mesh)
    });
    assert!(messages <= 8 * OPERATIONS + 4 * RARE, "{messages}");
}
