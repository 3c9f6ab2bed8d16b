//! An edge cannot harm its hub.

use std::sync::Arc;

use rand::RngExt;
use zmesh_core::core::{ClientKind, Input};
use zmesh_core::settings::ClientRule;

use super::site::MAX_MESSAGE;
use super::topics::noise;
use super::{A, B, HUB, NOTHING, STEP, World, assert_error};

fn restricted() -> World {
    let (mut world, own) = (World::apart(&[1, 1]), || {
        Some(vec!["own".to_string(), "vown".into()])
    });
    let rule = ClientRule {
        name: "shop".into(),
        publish: own(),
        subscribe: own(),
        request: own(),
        serve: own(),
        push: own(),
        work: own(),
        ..ClientRule::ANY
    };
    world.rule = Some(Arc::new(rule));
    world
}

/// Uses each pattern at the edge, with names that its rule does not permit.
fn assert_confined(world: &mut World) {
    let (here, there) = (
        world.subscriber(A, &["down", "vdown"]),
        world.subscriber(HUB, &["up", "vup"]),
    );
    let puller = world.open(A, ClientKind::Puller("down".into()));
    let (near, far) = (
        world.dealer(A, "$zmesh.serve down 1"),
        world.dealer(HUB, "$zmesh.serve up 1"),
    );
    world.send(far, "$zmesh.work up 1");
    world.pass(2);
    for (node, name, code) in [(A, "up", "denied"), (HUB, "down", "no_worker")] {
        ["", "v"]
            .into_iter()
            .for_each(|it| world.publish(node, &format!("{it}{name} 1")));
        world.ask(node, &format!("$zmesh.push 1 {name} task"));
        assert_error(&world.ask(node, &format!("{name} 1")), code);
    }
    for command in ["$zmesh.work down 1", "$zmesh.subscribe down g"] {
        assert_error(&world.ask(A, command), "denied");
    }
    [here, there, puller, near, far]
        .into_iter()
        .for_each(|it| assert_eq!(world.read(it), NOTHING));
    world.close(far);
}

#[test]
fn what_the_hub_refuses_stays_visible_and_moves_with_new_rights() {
    let mut world = restricted();
    world.connect(A, HUB);
    assert_confined(&mut world);
    assert_error(&world.ask(A, "$zmesh.get vdown"), "denied");
    world.ask(A, &format!("$zmesh.push 2 own {}", "x".repeat(MAX_MESSAGE)));
    assert_eq!(world.core(A).queues().dead_tasks(b"own", 9).len(), 1);
    assert_eq!(world.core(HUB).known_edges()[0].backlog.refused, 3);
    let denied = world.core(A).uplink().unwrap().denied;
    let rights = Vec::from_iter(denied.iter().map(|it| it.0.name()));
    assert_eq!(rights[..4], ["push", "serve", "work", "publish"]);
    let (worker, connection) = (
        world.dealer(HUB, "$zmesh.work up 1"),
        world.line(A).ends[1].1,
    );
    world
        .mesh(HUB)
        .input(HUB, Input::ClientAllowed(connection, None));
    world.pass(1);
    assert!(world.lines.is_empty());
    world.rule = None;
    world.connect(A, HUB);
    assert_eq!(world.finish(worker), ["task"]);
    assert_eq!(world.get(HUB, "vup"), ["vup 1"]);
}

#[test]
fn the_hub_checks_the_rights_of_an_edge_that_has_the_wrong_terms() {
    let mut unrestricted = World::apart(&[1, 1]);
    let mut world = restricted();
    for it in [&mut unrestricted, &mut world] {
        it.connect(A, HUB);
        (0..2).for_each(|_| it.step(STEP));
    }
    world.line(A).in_flight[1][0] = unrestricted.line(A).in_flight[1][0].clone();
    assert_confined(&mut world);
    assert!(world.core(A).uplink().unwrap().denied.is_empty());
}

#[test]
fn an_edge_learns_only_the_subscriptions_that_it_may_publish_to() {
    let mut world = restricted();
    world.subscriber(HUB, &["secret", "own.1"]);
    world.connect(A, HUB);
    world.pass(2);
    let knows = |prefix: &str| {
        world
            .core(A)
            .router()
            .subscriptions()
            .any(|it| it.0 == prefix.as_bytes())
    };
    assert_eq!(["secret", "own.1"].map(knows), [false, true]);
}

#[test]
fn a_stalled_edge_blocks_no_publisher_and_learns_of_the_gap() {
    let mut world = World::new(&[1, 1]);
    let (subscriber, publisher) = (
        world.subscriber(A, &["block", "$zmesh.dropped"]),
        world.open(HUB, ClientKind::Publisher),
    );
    world.pass(2);
    world.line(A).is_stalled[1] = true;
    for _ in 0..1000 {
        world.send(publisher, &format!("block {}", "x".repeat(2000)));
        assert!(world.mesh(HUB).at(HUB, |it, _| it.may_read(publisher.1)));
    }
    assert!(world.core(HUB).held_bytes() < 100_000);
    world.line(A).is_stalled[1] = false;
    assert!(
        (0..10)
            .flat_map(|_| world.receive(subscriber))
            .any(|it| it.starts_with("$zmesh.dropped"))
    );
}

#[test]
fn damaged_packets_end_only_their_own_uplink() {
    let mut world = World::new(&[1, 1, 1]);
    let subscriber = world.subscriber(B, &["news"]);
    world.subscriber(HUB, &["t"]);
    for round in 0..300 {
        if round % 10 == 0 || !world.lines.contains_key(&1) {
            world.cut(A);
            world.connect(A, HUB);
        }
        let commands = [
            "publish ID t",
            "publish ID v",
            "push ID jobs",
            "request ID s",
            "get",
        ];
        let command = commands[round % 5].replace("ID", &round.to_string());
        let client = world.dealer(A, &format!("$zmesh.{command} v{}", &noise(round, 64)[..4]));
        let (at, byte): (u32, u8) = world.mesh(HUB).rng.random();
        if let Some(packet) = world.line(A).in_flight[0]
            .back_mut()
            .filter(|it| it.len() > 9)
        {
            let mut damaged = packet.to_vec();
            let header = if damaged[0] == 0 { 2 } else { 9 };
            damaged[header + at as usize % (packet.len() - header)] = byte;
            *packet = damaged.into();
        }
        world.step(STEP);
        world.close(client);
    }
    world.publish(HUB, "news 1");
    assert_eq!(world.receive(subscriber), ["news 1"]);
}
