//! The marks by which a client orders the messages of its nodes.

use std::time::Duration;

use zmesh_core::core::Input;
use zmesh_core::names::TERM_TOPIC;
use zmesh_core::output::Output;

use super::{A, B, C, Plan, Program, World, publish};

const SECOND: Duration = Duration::from_secs(1);

fn subscribe(world: &mut World, program: &Program, prefix: &[u8]) {
    for (node, connection) in &program.connections {
        world.mesh.subscribe(*node, connection.client, prefix);
    }
}

#[test]
fn each_term_has_a_higher_number_also_if_no_node_knows_the_one_before() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    subscribe(&mut world, &program, TERM_TOPIC);
    program.run(&mut world, SECOND);
    world.mesh.input(A, Input::Withdrawal);
    program.run(&mut world, SECOND);
    assert_eq!(world.router(A).stats().unaccounted(), [0; 3]);
    world.crash(A);
    world.crash(B);
    program.connections.clear();
    program.connect_to(&mut world, C);
    subscribe(&mut world, &program, TERM_TOPIC);
    program.run(&mut world, 2 * SECOND);
    let [(A, Some(a)), (A, None), (B, Some(b)), (C, Some(c))] = program.marks[..] else {
        panic!("{:?}", program.marks);
    };
    assert!(a < b && b < c, "{:?}", program.marks);
}

#[test]
fn a_subscription_to_all_system_topics_gets_no_marks() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    subscribe(&mut world, &program, b"$zmesh.");
    world.mesh.input(A, Input::Withdrawal);
    program.run(&mut world, SECOND);
    assert_eq!(
        (program.delivering(&world), program.marks),
        (vec![B], vec![])
    );
}

#[test]
fn a_spare_connection_gets_what_has_waited_and_ends_with_the_current_one() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A]);
    subscribe(&mut world, &program, TERM_TOPIC);
    let (spare, waiting) = (program.connections[&A].client, publish(&mut world));
    world.seconds_later(1);
    let is_replaced = |world: &World| world.mesh.outputs.contains(&(A, Output::Replaced(spare)));
    let mut second = Program {
        connections: Default::default(),
        received: Default::default(),
        confirmations: 0,
        marks: Vec::new(),
    };
    second.connect_to(&mut world, A);
    assert!(!is_replaced(&world));
    let count = publish(&mut world);
    second.run(&mut world, SECOND);
    program.run(&mut world, SECOND);
    assert_eq!(
        [program.counts(), second.counts()],
        [(waiting, 0), (count, 0)]
    );
    assert!(matches!(program.marks[..], [(A, Some(_)), (A, None)]));
    let closed = Input::ClientClosed(second.connections[&A].client);
    world.mesh.input(A, closed);
    assert!(is_replaced(&world));
}
