//! Of two nodes that stand by, only one takes over.

use std::time::Duration;

use zmesh_core::core::Input;

use super::{A, B, C, Plan, Program, World, publish};

/// Drains the node that delivers, while only it has a publisher. So the others have nothing to
/// tell each other. Returns the one that takes over.
fn check_drain(world: &mut World, program: &mut Program, leaving: u64) -> u64 {
    world.publishers.retain(|it| it.node == leaving);
    let mut count = 0;
    for round in 0..200 {
        if round == 150 {
            world.mesh.input(leaving, Input::Withdrawal);
        }
        count += publish(world);
        program.run(world, Duration::from_millis(20));
        assert!(program.delivering(world).len() <= 1, "round {round}");
    }
    program.run(world, Duration::from_secs(1));
    assert_eq!(program.counts(), (count, 0));
    program.delivering(world)[0]
}

#[test]
fn the_older_of_two_nodes_that_have_no_traffic_takes_over() {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A]);
    for node in [B, C] {
        program.run(&mut world, Duration::from_secs(2));
        program.connect_to(&mut world, node);
    }
    program.run(&mut world, Duration::from_secs(1));
    assert_eq!(check_drain(&mut world, &mut program, A), B);
}

/// Near the limit at which their ages count as equal, two nodes can judge them differently.
#[test]
fn two_nodes_that_take_over_at_once_deliver_nothing_twice() {
    for apart_ms in (960..=1040).step_by(20) {
        for order in [[B, C], [C, B]] {
            let mut world = World::new(&Plan::direct());
            let mut program = Program::connect(&mut world, &[A]);
            for node in order {
                program.connect_to(&mut world, node);
                program.run(&mut world, Duration::from_millis(apart_ms));
            }
            assert_ne!(check_drain(&mut world, &mut program, A), A);
        }
    }
}
