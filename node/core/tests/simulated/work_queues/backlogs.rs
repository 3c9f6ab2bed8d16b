//! Backlogs that move through a window, and work on many tasks in steps.

use std::collections::BTreeSet;

use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::names::groups;
use zmesh_core::output::Grouped;
use zmesh_core::queues::Limits;
use zmesh_core::wire::queues::{Affinity, Change, Message};

use super::net::{Net, nodes, owners};
use crate::support::message;

const TASKS: usize = 600;
const BODY: usize = 500;
const WINDOW: usize = 64 << 10;
const PUSHER: u32 = 1;
const WORKER: u32 = 2;

/// Three nodes with a backlog, whose links carry their messages one round at a time.
struct Backlog {
    net: Net,
    owner: u64,
    replica: u64,
    third: u64,
    pushed: usize,
    /// The bodies that links have carried in pieces, and the most tasks of a link in one round.
    bodies: usize,
    burst: usize,
}

impl Backlog {
    fn new() -> Self {
        Self::with_room(usize::MAX)
    }

    fn with_room(queue_tasks: usize) -> Self {
        let limits = Limits {
            window_bytes: WINDOW,
            queue_tasks,
            ..Limits::default()
        };
        let [owner, replica, third] = owners("q", &nodes(3))[..] else {
            panic!("there are three nodes");
        };
        let mut net = Net::new(3, limits);
        for node in nodes(3) {
            net.at(node, |it, _| it.handle_pusher_opened(ClientId(PUSHER)));
        }
        let mut it = Self {
            net,
            owner,
            replica,
            third,
            pushed: 0,
            bodies: 0,
            burst: 0,
        };
        (0..TASKS).for_each(|_| it.push(third));
        it.net.carry_all();
        it
    }

    fn push(&mut self, node: u64) {
        let body = format!("{:BODY$}", self.pushed);
        self.net.push(node, PUSHER, "q", body.as_bytes());
        self.pushed += 1;
    }

    fn set_ring(&mut self, members: &[u64]) {
        let (all, members) = (self.net.ids(), BTreeSet::from_iter(members.iter().copied()));
        all.iter()
            .for_each(|node| self.net.view_of(*node, &all, &members));
    }

    fn drain_owner(&mut self) {
        self.set_ring(&[self.replica, self.third]);
    }

    fn rounds(&mut self, count: usize) {
        for _ in 0..count {
            self.net.wait(Time::from_millis(20));
            for (from, to) in self.net.pairs() {
                if !self.net.separated.contains(&(from, to)) {
                    self.carry(from, to);
                }
            }
        }
    }

    fn carry(&mut self, from: u64, to: u64) {
        let mut tasks = 0;
        while let Some(message) = self.net.at(from, |it, _| it.take_message(Instance(to))) {
            if let Message::Handoff { piece, .. }
            | Message::Replicate {
                change: Change::Merge(piece) | Change::Backlog(piece),
                ..
            } = &message
            {
                tasks += piece.tasks.len();
                self.bodies += piece.tasks.len() - piece.omitted.len();
            }
            self.net.at(to, |it, now| {
                it.handle_message(Instance(from), message, now)
            });
        }
        self.burst = self.burst.max(tasks);
        // This answers the barriers.
        self.net.carry(from, to);
    }

    /// The tasks that are not where they belong.
    fn left(&self) -> usize {
        let all = self.net.nodes.values().map(|it| it.moving());
        all.map(|it| it.handing_off.items + it.unreplicated.items)
            .sum()
    }

    fn settle(&mut self) {
        let is_settled = (0..2000).any(|_| {
            self.rounds(1);
            self.left() == 0
        });
        assert!(is_settled, "{} tasks are left", self.left());
        self.rounds(TASKS / 20);
    }

    fn uncommitted(&self) -> usize {
        self.net
            .nodes
            .values()
            .map(|it| it.uncommitted().len())
            .sum()
    }

    /// Ends a node without delivering any message.
    fn kill(&mut self, node: u64) {
        self.net.nodes.remove(&node);
        self.set_ring(&Vec::from_iter(self.net.ids()));
    }

    /// A worker must get all tasks in the order of their pushes. Returns how many had a mark.
    fn assert_order(&mut self, node: u64) -> usize {
        self.net.send(node, WORKER, &["$zmesh.work", "q", "1000"]);
        let (mut numbers, mut marked) = (Vec::new(), 0);
        for _ in 0..2000 {
            for [id, body] in self.net.receive(node, WORKER) {
                self.net.send(node, WORKER, &["$zmesh.done", &id]);
                numbers.push(body.trim().parse::<usize>().unwrap());
                marked += usize::from(id.contains('.'));
            }
            self.rounds(usize::from(numbers.len() < self.pushed));
        }
        assert_eq!(numbers, Vec::from_iter(0..self.pushed));
        marked
    }
}

#[test]
fn a_restart_sends_each_body_twice_through_the_window() {
    let mut it = Backlog::new();
    it.drain_owner();
    it.settle();
    assert_eq!(it.net.nodes[&it.owner].tasks_left(), 0);
    it.set_ring(&[1, 2, 3]);
    it.settle();
    assert!(
        (2 * TASKS..2 * TASKS + 30).contains(&it.bodies),
        "{}",
        it.bodies
    );
    assert!(it.burst * BODY <= WINDOW, "{}", it.burst);
    assert_eq!(it.assert_order(it.third), 0);
}

#[test]
fn a_moving_queue_takes_tasks_and_delivers_them_behind_its_backlog() {
    for dies in [false, true] {
        let mut it = Backlog::new();
        if dies {
            it.kill(it.owner)
        } else {
            it.drain_owner()
        }
        for node in [it.third, it.replica] {
            it.push(node);
            it.rounds(3);
        }
        assert!(
            it.uncommitted() == 0 && it.left() > TASKS / 2,
            "{}",
            it.left()
        );
        assert_eq!(it.assert_order(it.third), if dies { TASKS } else { 0 });
    }
}

#[test]
fn a_replica_that_was_filled_between_pushes_has_the_order_of_its_owner() {
    let mut it = Backlog::new();
    it.kill(it.replica);
    it.push(it.owner);
    it.settle();
    it.kill(it.owner);
    it.assert_order(it.third);
}

#[test]
fn a_full_queue_keeps_its_room_for_its_backlog() {
    let mut it = Backlog::with_room(TASKS + 5);
    it.drain_owner();
    it.rounds(1);
    (0..20).for_each(|_| it.push(it.third));
    it.settle();
    assert_eq!(it.uncommitted(), 15);
}

#[test]
fn a_move_that_ends_at_any_point_keeps_all_tasks_in_order() {
    for (rounds, fault) in (0..48)
        .step_by(6)
        .flat_map(|it| (0..4).map(move |fault| (it, fault)))
    {
        let mut it = Backlog::new();
        it.drain_owner();
        it.push(it.third);
        it.rounds(rounds);
        match fault {
            0 => it.kill(it.owner),
            1 => it.kill(it.replica),
            2 => it.set_ring(&[1, 2, 3]),
            _ => it
                .net
                .pairs()
                .into_iter()
                .for_each(|(from, to)| it.net.link(from, to)),
        }
        it.assert_order(it.third);
    }
}

#[test]
fn a_task_that_an_incomplete_replica_has_acked_survives_a_new_link() {
    let mut it = Backlog::new();
    it.set_ring(&[it.owner, it.third]);
    it.push(it.third);
    it.rounds(3);
    assert_eq!(it.uncommitted(), 0);
    it.net.link(it.owner, it.third);
    it.rounds(1);
    it.kill(it.owner);
    it.settle();
    it.assert_order(it.third);
}

#[test]
fn a_waiting_task_is_acked_only_when_the_new_replica_has_it() {
    let mut it = Backlog::new();
    it.push(it.owner);
    it.kill(it.replica);
    it.rounds(3);
    assert!(it.uncommitted() == 0 && it.left() > TASKS / 2);
    let stored = it.net.nodes[&it.third].stored_tasks(&"q".into());
    assert!(
        stored
            .iter()
            .any(|it| it.ends_with(TASKS.to_string().as_bytes()))
    );
}

#[test]
fn a_new_link_resends_no_backlog() {
    let mut it = Backlog::new();
    it.net.link(it.owner, it.replica);
    it.settle();
    assert!(it.bodies < 15, "{}", it.bodies);
    assert_eq!(it.net.nodes[&it.replica].moving().replicas.items, TASKS);
}

#[test]
fn a_wrong_hint_loses_no_body() {
    for is_replica in [false, true] {
        let mut it = Backlog::new();
        it.set_ring(&[if is_replica { it.owner } else { it.third }, it.third]);
        let ids = vec![zmesh_core::wire::queues::IdRange {
            origin: it.third,
            first: 0,
            last: u64::MAX,
        }];
        let (hint, from) = (
            Message::Has {
                queue: "q".into(),
                ids,
            },
            Instance(it.third),
        );
        it.net
            .at(it.owner, |it, now| it.handle_message(from, hint, now));
        it.settle();
        it.kill(it.owner);
        it.kill(it.replica);
        it.assert_order(it.third);
    }
}

#[test]
fn workers_get_a_backlog_whose_pieces_get_no_acks() {
    let mut it = Backlog::new();
    it.net.separated.insert((it.third, it.replica));
    it.drain_owner();
    it.assert_order(it.replica);
}

#[test]
fn a_replica_is_promoted_in_steps() {
    let mut it = Backlog::new();
    it.kill(it.owner);
    let mut ready = vec![0];
    for _ in 0..TASKS / 4 {
        ready.push(it.net.nodes[&it.replica].stats().ready);
        it.rounds(1);
    }
    assert_eq!(ready.last(), Some(&TASKS));
    assert!(
        ready.windows(2).all(|it| it[1] - it[0] <= TASKS / 10),
        "{ready:?}"
    );
}

#[test]
fn new_tasks_wait_for_the_replica_of_a_sender_that_dies() {
    let mut it = Backlog::new();
    it.drain_owner();
    it.settle();
    it.set_ring(&[1, 2, 3]);
    it.net.send(it.third, WORKER, &["$zmesh.work", "q", "1000"]);
    it.push(it.third);
    it.rounds(4);
    it.kill(it.replica);
    it.assert_order(it.third);
}

#[test]
fn a_sticky_member_gets_a_backlog_that_is_indexed_in_steps() {
    let mut net = Net::new(
        1,
        Limits {
            window_bytes: WINDOW,
            ..Limits::default()
        },
    );
    let (queue, bodies) = (
        groups::name(b"g", b""),
        Vec::from_iter((0..TASKS).map(|it| it.to_string())),
    );
    for body in &bodies {
        let grouped = Grouped {
            queue: queue.clone(),
            body: message(&[b"A", body.as_bytes()]),
            receipt: None,
            publisher: None,
        };
        net.at(1, |it, now| it.handle_grouped(&[grouped], now));
    }
    net.at(1, |it, now| {
        it.handle_member(ClientId(WORKER), queue, Some(1000), Affinity::Sticky, now)
    });
    assert_eq!(net.nodes[&1].stats().given, 0);
    net.pass(Time::from_secs(3));
    let received = net.read(1, ClientId(WORKER));
    assert!(
        received
            .iter()
            .map(|it| &it[2][..])
            .eq(bodies.iter().map(String::as_bytes))
    );
}

#[test]
fn a_former_owner_counts_down_and_misses_no_workers() {
    let mut it = Backlog::new();
    it.drain_owner();
    it.rounds(8);
    let former = &it.net.nodes[&it.owner];
    assert!((2..TASKS).contains(&former.tasks_left()));
    assert!(former.busiest(1).is_empty() && former.stats().unattended == 0);
}

#[test]
fn a_queue_counts_as_unreplicated_while_the_tasks_of_its_dead_owner_wait_for_their_merge() {
    let limits = Limits {
        window_bytes: 4 << 10,
        ..Limits::default()
    };
    let mut net = Net::new(3, limits);
    let names = (0..).map(|it| format!("q{it}"));
    let queues = Vec::from_iter(
        names
            .filter(|it| owners(it, &nodes(3)) == [1, 2, 3])
            .take(8),
    );
    for queue in &queues {
        (0..50).for_each(|_| net.push(3, PUSHER, queue, &[b'x'; BODY]));
    }
    net.carry_all();
    net.kill(1);

    // No time passes, so the merges get no further turn. A new task has a replica at once.
    for queue in &queues {
        net.push(3, PUSHER, queue, b"new");
        net.carry_all();
        let stats = net.nodes[&2].stats();
        assert_eq!((stats.queues, stats.unreplicated), (8, 8));
        let replica = net.nodes[&2].queue(queue.as_bytes()).unwrap().replica;
        assert_eq!(replica, Some((Instance(3), false)));
    }
    net.pass(Time::from_secs(60));
    assert_eq!(net.nodes[&2].stats().unreplicated, 0);
}
