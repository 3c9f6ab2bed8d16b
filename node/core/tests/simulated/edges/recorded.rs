//! The bytes of version 1 of uplinks, which later releases must understand.

use zmesh_core::core::ClientKind;

use super::{A, HUB, World, split};
use crate::recorded::unhex;

#[test]
fn a_hub_understands_a_recorded_edge() {
    let mut world = World::new(&[1]);
    let clients = [
        (world.subscriber(HUB, &["t"]), "message"),
        (world.subscriber(HUB, &["v"]), "value"),
        (world.dealer(HUB, "$zmesh.serve echo 1"), "request"),
        (world.dealer(HUB, "$zmesh.work jobs 1"), "task"),
    ];
    let (_, edge) = world.open(HUB, ClientKind::Uplink);
    for line in include_str!("../recorded/uplinks-1.txt")
        .lines()
        .filter(|it| !it.starts_with('#'))
    {
        world.mesh(HUB).send_chunk(HUB, edge, &unhex(line));
    }
    world.pass(1);
    for (client, body) in clients {
        assert_eq!(
            world.read(client).pop().as_deref().map(|it| split(it).1),
            Some(body)
        );
    }
    assert_eq!(world.core(HUB).known_edges()[0].backlog.tasks, 5);
}

#[test]
fn an_edge_understands_a_recorded_hub() {
    let mut world = World::apart(&[1, 1]);
    let clients = [
        (world.subscriber(A, &["t"]), "message"),
        (world.subscriber(A, &["v"]), "value"),
        (world.dealer(A, "$zmesh.serve echo 1"), "request"),
        (world.dealer(A, "$zmesh.work jobs 1"), "task"),
    ];
    let (_, hub) = world.open(A, ClientKind::Uplink);
    for line in include_str!("../recorded/uplinks-1-hub.txt").lines() {
        match line.starts_with('#') {
            true => world.pass(1),
            false => world.mesh(A).send_chunk(A, hub, &unhex(line)),
        }
    }
    for (client, body) in clients {
        assert_eq!(split(&world.receive(client).pop().expect(body)).1, body);
    }
    assert_eq!(world.get(A, "v"), ["v value"]);
}
