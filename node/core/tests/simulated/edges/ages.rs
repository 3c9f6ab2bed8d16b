//! Deadlines and ages across uplinks, and the reports of what waits.

use zmesh_core::core::{Input, Rules};
use zmesh_core::mesh::Time;
use zmesh_core::settings::{ServiceRule, TopicRule, WorkQueueRule};
use zmesh_core::wire::edges::waits::{Item, Reason, Wait};

use super::{A, HUB, NOTHING, STEP, World, assert_error, split};
use crate::support::{plain_rules, wide_limits};

impl World {
    /// Requests for `slow` may take a minute. At the hub, `jobs` holds three tasks, and these and
    /// the values `v` expire after 20 s.
    fn with_expiry(sizes: &[u64]) -> Self {
        let mut world = Self::apart(sizes);
        let services = &[ServiceRule {
            max_deadline: Some(Time::from_secs(60)),
            ..ServiceRule::named("slow")
        }];
        let mut jobs = WorkQueueRule::named("jobs");
        (jobs.jobs.max_age, jobs.tasks) = (Some(Time::from_secs(20)), Some(3));
        let topics = [TopicRule {
            keep: 1,
            keep_for: Some(Time::from_secs(20)),
            ..TopicRule::new("v")
        }];
        let queues = [jobs];
        for node in (HUB..HUB + sizes[0]).chain(A..A + sizes[1]) {
            let count = usize::from(node < A);
            let rules = Rules {
                services,
                queues: &queues[..count],
                topics: &topics[..count],
                ..plain_rules(&wide_limits())
            };
            world.mesh(node).input(node, Input::Rules(rules));
        }
        world.connect(A, HUB);
        world.pass(3);
        world
    }

    /// Connects the edge again, and lets each side take the other for one of this version.
    fn reconnect_as(&mut self, version: u8) {
        self.cut(A);
        self.connect(A, HUB);
        // These are the steps of Hello and Welcome.
        for (from, variant) in [(0, 0), (1, 2)] {
            self.step(STEP);
            let first = &mut self.line(A).in_flight[from][0];
            let mut bytes = first.to_vec();
            assert_eq!((bytes[0], bytes[2]), (0, variant));
            bytes[3] = version;
            *first = bytes.into();
        }
    }

    /// The oldest wait, as the last nodes of the edge and of the hub see it.
    fn oldest(&self) -> [Option<Wait>; 2] {
        let [hub, edge] = [0, 1].map(|it| self.sites[it].mesh.nodes.values().last().unwrap());
        let at_hub = hub.waits_of(&hub.known_edges()[0]);
        [edge.uplink().unwrap().waits, at_hub].map(|it| it.first().copied())
    }
}

#[test]
fn an_expired_request_does_not_run_after_a_break_in_either_version() {
    for (version, from, to) in [(2, A, HUB), (2, HUB, A), (1, A, HUB), (1, HUB, A)] {
        let mut world = World::apart(&[1, 1]);
        world.reconnect_as(version);
        let worker = world.dealer(to, "$zmesh.serve s 5");
        world.pass(3);
        world.line(A).is_stalled = [true; 2];
        let requester = world.dealer(from, "s old");
        // Version 1 tells no ages, so a break must also outlast the time between two pings.
        world.pass(if version == 1 { 11 } else { 8 });
        assert_error(&world.read(requester), "timeout");
        world.reconnect_as(version);
        assert_eq!(world.receive(worker), NOTHING, "{version} from {from}");
        world.dealer(from, "s new");
        assert_eq!(world.receive(worker).len(), 1, "{version} from {from}");
    }
}

#[test]
fn a_request_of_an_older_edge_survives_a_short_break_after_a_quiet_time() {
    let mut world = World::apart(&[1, 1]);
    world.reconnect_as(1);
    let worker = world.dealer(HUB, "$zmesh.serve s 5");
    world.pass(60);
    world.line(A).is_stalled = [true; 2];
    world.dealer(A, "s x");
    world.pass(1);
    world.reconnect_as(1);
    assert_eq!(world.receive(worker).len(), 1);
}

#[test]
fn only_the_expired_requests_of_a_stalled_line_are_dropped() {
    for (from, to) in [(A + 1, HUB + 1), (HUB + 1, A + 1)] {
        let mut world = World::with_expiry(&[2, 2]);
        let worker = world.dealer(to, "$zmesh.serve slow 50");
        world.pass(2);
        world.line(A).is_stalled = [true; 2];
        for _ in 0..5 {
            world.dealer(from, &format!("slow {}", "x".repeat(20_000)));
        }
        let requester = world.dealer(from, "$zmesh.request-within 1 slow 30000 alive");
        world.pass(7);
        world.line(A).is_stalled = [false; 2];
        world.pass(10);
        let [request] = &world.read(worker)[..] else {
            panic!("from {from}");
        };
        world.send(worker, &format!("{} late", split(request).0));
        assert_eq!(world.receive(requester), ["$zmesh.reply 1 late"]);
    }
}

#[test]
fn a_request_expires_at_its_own_deadline_while_it_waits_for_a_worker() {
    for (from, to) in [(A, HUB), (HUB, A)] {
        let mut world = World::new(&[1, 1]);
        let worker = world.dealer(to, "$zmesh.serve s 1");
        world.dealer(to, "s first");
        let first = world.receive(worker).remove(0);
        let requester = world.dealer(from, "$zmesh.request-within 1 s 1000 hasty");
        assert_error(&world.receive(requester), "timeout");
        world.send(worker, &format!("{} done", split(&first).0));
        assert_eq!(world.receive(worker), NOTHING);
    }
}

#[test]
fn the_age_and_the_delay_of_a_task_count_from_its_push_at_the_edge() {
    let mut world = World::with_expiry(&[2, 1]);
    world.cut(A);
    world.ask(A, "$zmesh.push 1 jobs old");
    world.pass(10);
    world.ask(A, "$zmesh.push 2 jobs young");
    world.connect(A, HUB);
    world.pass(8);
    let worker = world.dealer(HUB, "$zmesh.work jobs 10");
    assert_eq!(world.finish(worker), ["young"]);
    world.line(A).is_stalled[0] = true;
    world.ask(A, "$zmesh.push-later 3 jobs 6000 due");
    world.pass(5);
    world.line(A).is_stalled[0] = false;
    assert_eq!(world.finish(worker), ["due"]);
}

#[test]
fn keep_for_counts_from_the_write_at_the_edge() {
    let mut world = World::with_expiry(&[2, 1]);
    let subscriber = world.subscriber(HUB, &["v"]);
    world.cut(A);
    world.publish(A, "v1 expired");
    world.pass(12);
    world.publish(A, "v2 young");
    world.pass(10);
    world.connect(A, HUB);
    world.pass(2);
    assert_eq!(world.get(HUB, "v"), ["v2 young"]);
    assert_eq!(world.read(subscriber), ["v2 young"]);
    world.pass(7);
    assert_eq!(world.get(HUB, "v"), NOTHING);
}

#[test]
fn all_nodes_show_the_age_of_messages_behind_a_slow_line() {
    for (from, to) in [(A, HUB), (HUB, A)] {
        let mut world = World::new(&[2, 2]);
        world.subscriber(to, &["t"]);
        world.pass(2);
        assert_eq!(world.oldest(), [None; 2]);
        // Without acks, the window stays full.
        world.line(A).is_stalled[usize::from(from == A)] = true;
        for _ in 0..8 {
            world.publish(from, &format!("t {}", "x".repeat(50_000)));
            world.pass(1);
        }
        for wait in world.oldest().map(Option::unwrap) {
            let expected = (from == HUB, Item::Messages, Reason::Line);
            assert_eq!((wait.is_to_edge, wait.item, wait.reason), expected);
            assert!((6..=8).contains(&wait.age.as_secs()), "{wait:?}");
        }
        world.line(A).is_stalled = [false; 2];
        world.pass(10);
        assert_eq!(world.oldest(), [None; 2]);
    }
}

#[test]
fn both_sides_say_why_a_task_waits() {
    let mut world = World::with_expiry(&[2, 2]);
    for number in 0..4 {
        world.dealer(A, &format!("$zmesh.push {number} jobs a"));
    }
    let state = |it: Option<Wait>| it.map(|it| (it.item, it.reason, it.age.as_secs().div_ceil(5)));
    world.pass(8);
    let expected = Some((Item::Tasks, Reason::Hub, 2));
    assert_eq!(world.oldest().map(state), [expected; 2]);
    world.cut(A);
    world.pass(5);
    let expected = Some((Item::Tasks, Reason::Offline, 3));
    assert_eq!(world.oldest().map(state), [expected; 2]);
}

#[test]
fn the_timeout_of_a_caller_crosses_an_uplink() {
    for (from, to) in [(A, HUB), (HUB, A)] {
        let mut world = World::new(&[1, 1]);
        let worker = world.dealer(to, "$zmesh.serve s 1");
        world.pass(1);
        let requester = world.dealer(from, "s first");
        let first = world.receive(worker).remove(0);
        world.send(requester, "$zmesh.timeout 1000");
        world.send(requester, "s late");
        world.pass(2);

        world.send(worker, &format!("{} answer", split(&first).0));
        assert_eq!(world.receive(worker), NOTHING, "from {from}");
    }
}

#[test]
fn an_older_hub_takes_a_serial_consumer_for_a_sticky_one() {
    for (version, in_flight) in [(4, 1), (3, 2)] {
        let mut world = World::new(&[1, 1]);
        world.reconnect_as(version);
        let member = world.dealer(A, "$zmesh.subscribe t g 5 serial");
        assert_eq!(world.receive(member), ["$zmesh.subscribed t g"]);
        world.publish(HUB, "t 1");
        world.publish(HUB, "t 2");
        assert_eq!(world.receive(member).len(), in_flight, "{version}");
    }
}
