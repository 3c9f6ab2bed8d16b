//! A thin line is shared by all queues and services, and carries nothing needless.

use super::site::MAX_MESSAGE;
use super::{A, HUB, World, split};

/// More than a new session sends before its first ack.
fn large() -> String {
    // Digits of a simple generator, so that compression does not help.
    let numbers = (0..MAX_MESSAGE as u64 / 20).map(|it| it.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    numbers.map(|it| format!("{it:016x}")).collect()
}

/// The lengths of the last frames.
fn lengths(messages: &[String]) -> Vec<usize> {
    let last = messages.iter().filter_map(|it| it.rsplit(' ').next());
    last.map(str::len).collect()
}

#[test]
fn a_large_task_delays_only_its_own_queue() {
    for (from, to) in [(A, HUB), (HUB, A)] {
        let (mut world, large) = (World::new(&[1, 1]), large());
        let worker = world.dealer(to, "$zmesh.work photos 2");
        world.send(worker, "$zmesh.work alarms 1");
        world.pass(2);
        world.line(A).is_stalled = [true; 2];
        for (id, task) in [&format!("photos {large}"), "photos 22", "alarms 1"]
            .into_iter()
            .enumerate()
        {
            world.ask(from, &format!("$zmesh.push {id} {task}"));
        }
        world.line(A).is_stalled = [false; 2];
        assert_eq!(lengths(&world.receive(worker)), [1, large.len(), 2]);
    }
}

#[test]
fn a_large_request_or_reply_delays_no_other_service() {
    for (from, to) in [(A, HUB), (HUB, A)] {
        for is_reply in [false, true] {
            let (mut world, large) = (World::new(&[1, 1]), large());
            let worker = world.dealer(to, "$zmesh.serve scan 1");
            world.send(worker, "$zmesh.serve ping 1");
            world.pass(2);
            let body = if is_reply { "22" } else { &large };
            let caller = world.dealer(from, &format!("$zmesh.request 1 scan {body}"));
            world.send(caller, "$zmesh.request 2 ping 1");
            let mut requests = world.receive(worker);
            if !is_reply {
                assert_eq!(lengths(&requests), [1, large.len()]);
                continue;
            }
            requests.sort_by_key(|it| it.ends_with(" 1"));
            for (request, body) in requests.iter().zip([&large, "1"]) {
                world.send(worker, &format!("{} {body}", split(request).0));
            }
            assert_eq!(lengths(&world.receive(caller)), [1, large.len()]);
        }
    }
}
