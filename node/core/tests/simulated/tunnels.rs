//! Tunnels: bytes without gaps, credit, a fair share of the link, and the choice of the server.

use bytes::Bytes;
use rand::RngExt;
use zmesh_core::core::{Core, Input, TunnelStatus, Tunnels};
use zmesh_core::mesh::{Instance, Time};
use zmesh_core::output::{Output, TunnelId};
use zmesh_core::wire::{Carried, tunnels::Message};

use crate::each_seed;
use crate::mesh::{Machine, Mesh, START};
use crate::support::wide_limits;

const SECOND: Time = Time::from_secs(1);

/// A node, and its end of a connection.
type End = (u64, TunnelId);

/// Clients are at node 1. The other nodes have offered two names, one node after the other.
struct World(Mesh<Core>);

impl World {
    fn new(seed: u64, count: u64) -> Self {
        let mut world = Self(Mesh::of_seed(seed, count, |me| {
            Core::new(me, wide_limits(), START)
        }));
        world.0.accept_links();
        (1..=count).for_each(|node| world.0.input(node, Input::Joined));
        for node in 2..=count {
            world.at(node, |it| ["k/a", "k/b"].map(|name| it.offer(name)));
            world.0.pass(SECOND);
        }
        world
    }

    fn at<T>(&mut self, node: u64, input: impl FnOnce(&mut Tunnels<'_>) -> T) -> T {
        self.0.at(node, |it, now| input(&mut it.tunnels(now)))
    }

    fn connect(&mut self, name: &str, is_running: bool) -> [End; 2] {
        self.0.outputs.clear();
        let client = self
            .at(1, |it| it.open(name, String::new()))
            .expect("a server");
        self.0.carry_all();
        let dial = self.0.outputs.iter().find_map(|it| match it {
            (node, Output::DialTunnel(id, ..)) => Some((*node, *id)),
            _ => None,
        });
        let (node, id) = dial.expect("a node dials");
        self.at(node, |it| it.handle_dialed(id, is_running));
        self.0.carry_all();
        [(1, client), (node, id)]
    }

    fn status(&mut self, (node, id): End) -> TunnelStatus {
        self.at(node, |it| it.status(id)).unwrap()
    }

    /// Sends as much as there is room for.
    fn send(&mut self, end: End, bytes: &[u8]) -> usize {
        let count = self.status(end).room.min(bytes.len());
        if count > 0 {
            self.at(end.0, |it| {
                it.handle_read(end.1, Bytes::copy_from_slice(&bytes[..count]))
            });
        }
        count
    }

    fn receive(&mut self, end: End) -> Vec<u8> {
        let mut all = Vec::new();
        loop {
            let bytes = self.status(end).unwritten;
            if bytes.is_empty() {
                return all;
            }
            self.at(end.0, |it| it.handle_written(end.1, bytes.len()));
            all.extend_from_slice(&bytes);
        }
    }
}

#[test]
fn all_bytes_arrive_before_the_close_despite_broken_links_and_false_deaths() {
    let bytes: Vec<u8> = (0..100_000_u32).flat_map(u32::to_le_bytes).collect();
    each_seed(|seed| {
        let mut world = World::new(seed, 2);
        let [client, server] = world.connect("k/a", true);
        let (mut rest, mut received) = (&bytes[..], Vec::new());
        for _ in 0..1000 {
            let count = world.0.rng.random_range(1..70_000).min(rest.len());
            rest = &rest[world.send(client, &rest[..count])..];
            if rest.is_empty() {
                break;
            }
            match world.0.rng.random_range(0..8) {
                0 => world.0.reset_some_link(),
                1 => {
                    let node = world.0.some_node();
                    world.0.misreport_until(node, 3 - node, START);
                    world.0.link(node, 3 - node);
                    world.0.correct_expired();
                }
                2 => world.0.carry_all(),
                3 => received.extend(world.receive(server)),
                _ => _ = world.0.deliver(),
            }
        }
        world.at(1, |it| it.remove(client.1));
        world.0.carry_all();
        assert!(!world.status(server).is_ended);
        received.extend(world.receive(server));
        assert!(received == bytes && world.status(server).is_ended);
    });
}

#[test]
fn a_stalled_reader_stops_only_its_own_sender() {
    let mut world = World::new(0, 2);
    let [stalled, other] = [(); 2].map(|()| world.connect("k/a", true));
    let mut waiting = 0;
    for round in 0..25 {
        waiting += world.send(stalled[0], &vec![0; 1 << 20]);
        world.send(other[0], b"next");
        world.0.carry_all();
        assert_eq!(world.receive(other[1]), b"next");
        if round < 15 {
            waiting -= world.receive(stalled[1]).len();
        }
    }
    assert!((1 << 20..=2 << 20).contains(&waiting), "{waiting}");
}

#[test]
fn data_beyond_the_credit_closes_the_connection() {
    let mut world = World::new(0, 2);
    let ends = world.connect("k/a", true);
    world.0.intercept = |_, _, message| {
        if let Carried::Tunnel(Message::Data(_, body)) = message {
            body.0 = vec![0; 1 << 20].into();
        }
    };
    world.send(ends[0], b"a");
    world.0.carry_all();
    assert_eq!(ends.map(|it| world.status(it).is_ended), [true; 2]);
}

#[test]
fn a_session_that_ends_in_one_direction_closes_both_ends_without_a_gap() {
    let mut world = World::new(0, 2);
    let [client, server] = world.connect("k/a", true);
    world.send(client, b"first");
    world.0.carry_all();
    world.send(client, b"lost");
    world
        .0
        .at(1, |it, _| Machine::take_message(it, Instance(2)));
    world.send(client, b"later");
    world.0.input(1, Input::LinkDown(Instance(2)));
    for _ in 0..250 {
        world.0.wait(SECOND / 10);
        world.0.at(2, |it, now| it.handle_pong(Instance(1), now));
        world.0.carry_all();
    }
    assert!(world.status(client).is_closed && !world.status(server).is_closed);
    world.0.link(1, 2);
    world.0.pass(10 * SECOND);
    assert_eq!(world.receive(server), b"first");
    assert!(world.status(server).is_closed);
    world.connect("k/a", true);
}

#[test]
fn a_busy_tunnel_fills_a_slow_link_but_keeps_its_queue_short() {
    for (bytes_per_ms, latency_ms) in [(125, 1), (2000, 1), (2000, 100)] {
        let mut world = World::new(0, 2);
        let [client, server] = world.connect("k/a", true);
        let (mut link, mut busy_until) = (std::collections::VecDeque::new(), 0);
        let (mut received, zeros) = (0, vec![0; 256 << 10]);
        for ms in (0..6000).step_by(2) {
            world.0.wait(SECOND / 500);
            world.send(client, &zeros);
            while let Some(message) = world
                .0
                .at(1, |it, _| Machine::take_message(it, Instance(2)))
            {
                busy_until = busy_until.max(ms);
                if let Carried::Tunnel(Message::Data(_, body)) = &message {
                    busy_until += body.len().div_ceil(bytes_per_ms);
                }
                assert!(busy_until < ms + 150, "a queue of {} ms", busy_until - ms);
                link.push_back((busy_until + latency_ms, message));
            }
            while link.front().is_some_and(|it| it.0 <= ms) {
                let (_, message) = link.pop_front().unwrap();
                world
                    .0
                    .at(2, |it, now| it.handle_message(Instance(1), message, now))
                    .unwrap();
            }
            received += world.receive(server).len();
            world.0.carry(2, 1);
        }
        assert!(
            received > 3600 * bytes_per_ms,
            "{received} at {bytes_per_ms}"
        );
    }
}

#[test]
fn one_node_serves_a_group_until_it_dies_and_not_again_when_it_returns() {
    let mut world = World::new(0, 3);
    let old = world.connect("k/a", true);
    world.at(1, |it| it.offer("k/b"));
    world.0.pass(SECOND);
    assert_eq!([old[1].0, world.connect("k/b", true)[1].0], [2, 2]);
    world.0.view_of(1, &[1, 3], &[1, 3]);
    world.0.view_of(3, &[1, 3], &[1, 3]);
    let new = world.connect("k/b", true);
    world.0.update_views();
    world.0.pass(SECOND);
    assert_eq!([new[1].0, world.connect("k/a", true)[1].0], [3, 3]);
    assert_eq!(old.map(|it| world.status(it).is_closed), [true; 2]);
    assert_eq!(new.map(|it| world.status(it).is_closed), [false; 2]);
}

#[test]
fn a_node_that_was_cut_off_takes_no_tunnel_from_a_healthy_one() {
    let mut world = World::new(0, 3);
    let ends = world.connect("k/a", true);
    world.0.pass(SECOND);
    world.0.view_of(3, &[3], &[3]);
    world.0.outputs.clear();
    let own = world.at(3, |it| it.open("k/a", String::new())).unwrap();
    let dial = world.0.outputs.iter().find_map(|it| match it {
        (3, Output::DialTunnel(id, ..)) => Some(*id),
        _ => None,
    });
    world.at(3, |it| {
        it.handle_dialed(dial.expect("it serves itself"), true)
    });
    world.0.update_views();
    world.0.pass(SECOND);
    assert_eq!(ends.map(|it| world.status(it).is_closed), [false; 2]);
    assert!(world.status((3, own)).is_closed);
}

#[test]
fn nodes_take_turns_until_one_reaches_its_program() {
    let mut world = World::new(0, 4);
    let mut server = |name, is_running| world.connect(name, is_running)[1].0;
    assert_eq!([(); 4].map(|()| server("k/a", false)), [2, 3, 4, 2]);
    assert_eq!(server("k/a", true), 3);
    // One closed port does not cut the program's other connections.
    assert_eq!([(); 2].map(|()| server("k/b", false)), [3, 3]);
}

#[test]
fn clients_that_do_not_read_or_close_prevent_no_failover() {
    let mut world = World::new(0, 3);
    let [stalled, ended] = [(); 2].map(|()| world.connect("k/a", true)[1]);
    world.send(stalled, &vec![0; 1 << 20]);
    world.at(2, |it| it.handle_end(ended.1));
    assert_eq!([(); 2].map(|()| world.connect("k/a", false)[1].0), [2, 3]);
}

#[test]
fn a_drain_waits_until_the_last_bytes_are_acked() {
    let mut world = World::new(0, 2);
    let [client, _] = world.connect("k/a", true);
    world.0.input(1, Input::Withdrawal);
    world.send(client, b"last");
    world.at(1, |it| it.remove(client.1));
    world.0.carry(1, 2);
    assert!(!world.0.nodes[&1].is_drained());
    world.0.carry_all();
    assert!(world.0.nodes[&1].is_drained());
}
