//! A new connection lacks the earlier messages, so it leaves the delivery to older ones.

use std::sync::atomic::{AtomicBool, Ordering};

use zmesh_core::wire::Carried;
use zmesh_core::wire::pubsub::Message;

use super::*;

/// Publishes ten times a second, and returns the number of messages.
fn publish_for(program: &mut Program, world: &mut World, millis: u64) -> usize {
    let mut count = 0;
    for _ in 0..millis / 100 {
        count += publish(world);
        program.run(world, Duration::from_millis(100));
    }
    count
}

#[test]
fn a_client_that_reconnects_at_the_end_of_a_cut_misses_nothing() {
    for returns_after in [6000, 7900, 8100, 8600] {
        for is_closed_early in [false, true] {
            let mut world = World::new(&Plan::direct());
            let mut program = Program::connect(&mut world, &[A, B]);
            let victim = program.delivering(&world)[0];
            let others = Vec::from_iter([A, B, C].into_iter().filter(|it| *it != victim));
            let before = program.connections[&victim].client;

            let until = world.mesh.now + Duration::from_secs(8);
            world.mesh.cut_off(victim, &others, until);
            program.connections.get_mut(&victim).unwrap().is_up = false;
            let mut count = publish_for(&mut program, &mut world, 1500);
            world.mesh.input(victim, Input::ClientSilent(before));
            count += publish_for(&mut program, &mut world, returns_after - 1500);

            if is_closed_early {
                world.mesh.input(victim, Input::ClientClosed(before));
            }
            program.connect_to(&mut world, victim);
            count += publish_for(&mut program, &mut world, 6000);
            program.run(&mut world, Duration::from_secs(1));
            let case = (returns_after, is_closed_early);
            assert_eq!(program.counts(), (count, 0), "{case:?}");
        }
    }
}

/// The delivering connection ends while only a new one and a silent node are left. Returns the
/// number of messages that never arrive.
fn missed_after_silence_of(silence: Duration) -> usize {
    let mut world = World::new(&Plan::direct());
    let mut program = Program::connect(&mut world, &[A, B]);
    let first = program.delivering(&world)[0];
    let second = if first == A { B } else { A };
    world.publishers.retain(|it| it.node == C);
    program.connections.get_mut(&first).unwrap().is_up = false;
    let mut count = publish_for(&mut program, &mut world, 1000);

    program.connect_to(&mut world, C);
    program.run(&mut world, Duration::from_millis(300));
    let until = world.mesh.now + silence;
    world.mesh.cut_off(second, &[first, C], until);
    let closed = program.connections.remove(&first).unwrap();
    world.mesh.input(first, Input::ClientClosed(closed.client));

    program.connections.get_mut(&second).unwrap().is_up = false;
    // The links return before the client reads again.
    count += publish_for(&mut program, &mut world, silence.as_millis() as u64 + 1000);
    program.connections.get_mut(&second).unwrap().is_up = true;
    count += publish_for(&mut program, &mut world, 3000);
    program.run(&mut world, Duration::from_secs(1));
    count - program.counts().0
}

#[test]
fn a_new_connection_waits_for_an_older_one_that_is_slow_to_take_over() {
    assert_eq!(missed_after_silence_of(Duration::from_millis(1500)), 0);
}

#[test]
fn a_new_connection_passes_over_the_messages_of_a_node_that_hangs() {
    let missed = missed_after_silence_of(Duration::from_secs(6));
    assert_eq!(missed, 10 * TOPICS.len());
}

#[test]
fn only_one_node_begins_to_deliver_while_a_third_is_silent() {
    let mut world = World::new(&Plan::direct());
    world.mesh.cut_off(C, &[A, B], Time::MAX);
    world.publishers.retain(|it| it.node == A);
    let mut program = Program::default();
    program.connect_to(&mut world, A);
    program.connect_to(&mut world, B);
    program.run(&mut world, Duration::from_millis(300));

    let count = publish_for(&mut program, &mut world, 2000);
    program.run(&mut world, Duration::from_secs(1));
    assert_eq!(program.counts(), (count, 0));
}

#[test]
fn a_node_repeats_a_question_that_was_lost() {
    static IS_LOST: AtomicBool = AtomicBool::new(false);
    let mut world = World::new(&Plan::direct());
    world.mesh.intercept = |_, (from, _), message| {
        if let Carried::PubSub(Message::Clients(states)) = message
            && from == A
            && states.iter().any(|it| it.asks)
            && !IS_LOST.swap(true, Ordering::Relaxed)
        {
            states[0].asks = false;
        }
    };
    let mut program = Program::connect(&mut world, &[B]);
    program.connect_to(&mut world, A);
    publish_for(&mut program, &mut world, 5000);
    assert!(IS_LOST.load(Ordering::Relaxed));

    world.mesh.input(B, Input::Withdrawal);
    program.run(&mut world, Duration::from_millis(1500));
    assert_eq!(program.delivering(&world), [A]);
}

#[test]
fn the_older_connection_keeps_delivering_when_it_meets_one_that_began_alone() {
    for (older, younger) in [(A, B), (B, A)] {
        let mut world = World::new(&Plan::direct());
        let mut program = Program::connect(&mut world, &[older]);
        let until = world.mesh.now + Duration::from_secs(8);
        world.mesh.cut_off(younger, &[older, C], until);
        program.run(&mut world, Duration::from_secs(2));

        program.connect_to(&mut world, younger);
        program.run(&mut world, Duration::from_secs(5));
        assert_eq!(program.delivering(&world), [A, B]);

        program.run(&mut world, Duration::from_secs(6));
        assert_eq!(program.delivering(&world), [older]);
    }
}
