//! Pushers that wait at full queues neither fill the memory of small nodes nor block other queues.

use std::collections::BTreeSet;

use zmesh_partition::Partition;

use super::*;
use crate::support::ring;

const BUDGET: usize = 200_000;
const QUEUES: usize = 8;

fn small_nodes(count: usize) -> Stored {
    let mut limits = wide_limits();
    (limits.queues.all_bytes, limits.queues.shared_bytes) = (BUDGET, BUDGET / 8);
    limits.queues.uncommitted_bytes = BUDGET;
    let mut stored = Stored::with_limits(count, limits);
    for node in stored.mesh.ids() {
        stored.mesh.input(node, Input::Memory(Some(32 * BUDGET)));
    }
    stored
}

/// One client at node 1 for each queue. Each has twenty numbered tasks without an ack.
#[derive(Default)]
struct Pushers {
    sent: [usize; QUEUES],
    acked: [usize; QUEUES],
}

impl Pushers {
    /// Pushes until all queues are full.
    fn fill(&mut self, stored: &mut Stored) {
        for _ in 0..8 {
            for queue in 0..QUEUES {
                let client = ClientId(100 + queue as u32);
                if self.sent[queue] == 0 {
                    stored.mesh.open(1, client, ClientKind::Dealer);
                }
                let answers = stored.mesh.read(1, client);
                let acks = answers.iter().filter(|it| it[0] == b"$zmesh.pushed");
                self.acked[queue] += acks.count();
                while self.sent[queue] < self.acked[queue] + 20 {
                    let (id, name) = (format!("{queue} {}", self.sent[queue]), format!("q{queue}"));
                    let body = format!("{:<1000}", self.sent[queue]);
                    let frames = ["$zmesh.push", &id, &name, &body].map(str::as_bytes);
                    stored.mesh.send_frames(1, client, &frames);
                    self.sent[queue] += 1;
                }
            }
            stored.pass_in_steps(1, Time::from_millis(125));
        }
    }
}

/// Kills the nodes other than node 1 in turn, and returns the stored tasks after each restart.
fn restart_in_turn(stored: &mut Stored, pushers: &mut Pushers) -> Vec<usize> {
    let mut counts = Vec::new();
    for _ in 0..8 {
        pushers.fill(stored);
        let oldest = *stored.mesh.ids().iter().nth(1).unwrap();
        let table = stored.kill(oldest);
        pushers.fill(stored);
        let node = stored.boot(table);
        stored.mesh.input(node, Input::Memory(Some(32 * BUDGET)));
        stored.pass(2);
        stored.mesh.input(node, Input::Joined);
        stored.pass(2);
        let stats = stored.mesh.nodes.values().map(|it| it.queues().stats());
        counts.push(stats.map(|it| it.ready).sum());
    }
    counts
}

#[test]
fn restarts_do_not_make_full_queues_grow_without_end() {
    let mut stored = small_nodes(3);
    let counts = restart_in_turn(&mut stored, &mut Pushers::default());
    assert!(counts[7] * 1128 < 3 * BUDGET, "{counts:?}");
    assert!(counts[7] < counts[3] + 20, "{counts:?}");
}

#[test]
fn deferred_tasks_follow_in_order_when_workers_make_room() {
    let (mut stored, mut pushers) = (small_nodes(3), Pushers::default());
    restart_in_turn(&mut stored, &mut pushers);
    for (queue, sent) in pushers.sent.iter().enumerate() {
        let (worker, name) = (ClientId(200 + queue as u32), format!("q{queue}"));
        stored.mesh.open(1, worker, ClientKind::Dealer);
        let frames = ["$zmesh.work", &name, "50"].map(str::as_bytes);
        stored.mesh.send_frames(1, worker, &frames);
        let mut numbers: Vec<usize> = Vec::new();
        for _ in 0..60 {
            stored.pass_in_steps(1, Time::from_millis(250));
            for task in stored.mesh.read(1, worker) {
                numbers.push(String::from_utf8_lossy(&task[1]).trim().parse().unwrap());
                (stored.mesh).send_frames(1, worker, &[b"$zmesh.done", &task[0]]);
            }
        }
        assert_eq!(numbers, Vec::from_iter(0..*sent), "{name}");
    }
}

#[test]
fn small_tasks_of_another_node_do_not_starve_a_deferred_large_one() {
    let mut stored = small_nodes(3);
    restart_in_turn(&mut stored, &mut Pushers::default());
    let (other, large) = (*stored.mesh.ids().last().unwrap(), "x".repeat(BUDGET / 4));
    stored.kill(*stored.mesh.ids().iter().nth(1).unwrap());
    stored.mesh.open(other, CLIENT, ClientKind::Dealer);
    stored.pass(5);
    let worker = ClientId(200);
    stored.mesh.open(1, worker, ClientKind::Dealer);
    (stored.mesh).send_frames(1, worker, &[b"$zmesh.work", b"busy", b"1"]);

    let mut sizes = Vec::new();
    for step in 0..60 {
        // The worker always has a next task, unless the pushes are held back.
        for number in 0..if step == 0 { 5 } else { 1 } {
            let id = format!("{step} {number}");
            let frames = ["$zmesh.push", &id, "busy", "x"].map(str::as_bytes);
            stored.mesh.send_frames(1, CLIENT, &frames);
        }
        if step == 5 {
            let frames = ["$zmesh.push", "large", "busy", &large].map(str::as_bytes);
            stored.mesh.send_frames(other, CLIENT, &frames);
        }
        stored.pass_in_steps(2, Time::from_millis(125));
        for task in stored.mesh.read(1, worker) {
            sizes.push(task[1].len());
            (stored.mesh).send_frames(1, worker, &[b"$zmesh.done", &task[0]]);
        }
    }
    assert!(sizes.contains(&large.len()), "{sizes:?}");
}

#[test]
fn a_deferred_message_keeps_its_place_among_the_prefixes_of_its_group() {
    let mut stored = Stored::new(2);
    let prefixes = Vec::from_iter((0..24).map(|it| format!("p{it:02}")));
    let ring = ring(&BTreeSet::from([1, 2, 3]));
    let group = (0..).map(|it| format!("g{it}")).find(|it| {
        let partition = Partition::of_topic(format!("$group.{it} p").as_bytes());
        ring.owners(partition).map(|it| it.0).next() == Some(3)
    });
    for prefix in &prefixes {
        stored.send(
            1,
            &["$zmesh.subscribe", prefix, group.as_ref().unwrap(), "100"],
        );
    }
    // The new owner waits for node 2, so it does not know the sizes of its queues.
    let until = stored.mesh.now + Time::from_secs(1);
    stored.mesh.cut((2, 3), until);
    let new = stored.boot(Table::new());
    stored.mesh.input(new, Input::Memory(Some(1 << 30)));

    let publisher = ClientId(100);
    stored.mesh.open(1, publisher, ClientKind::Dealer);
    for (number, prefix) in prefixes.iter().enumerate() {
        let body = "x".repeat(if number < 12 { 70_000 } else { 1 });
        let frames = ["$zmesh.publish", prefix, prefix, &body].map(str::as_bytes);
        stored.mesh.send_frames(1, publisher, &frames);
    }
    stored.pass(2);
    stored.mesh.input(new, Input::Joined);
    stored.pass(10);
    let messages = stored.mesh.read(1, CLIENT);
    let topics = messages.iter().map(|it| String::from_utf8_lossy(&it[1]));
    assert_eq!(Vec::from_iter(topics), prefixes);
    assert!(
        messages[0][0].ends_with(b".1"),
        "the first one was deferred"
    );
}

#[test]
fn large_tasks_that_wait_at_a_full_queue_leave_room_for_small_ones() {
    let (mut stored, body) = (small_nodes(1), "x".repeat(BUDGET / 2));
    assert_eq!(stored.send(1, &["$zmesh.push", "1", "other", "x"]).len(), 1);
    for client in (100..110).map(ClientId) {
        stored.mesh.open(1, client, ClientKind::Dealer);
        let id = client.0.to_string();
        let frames = ["$zmesh.push", &id, "full", &body].map(str::as_bytes);
        stored.mesh.send_frames(1, client, &frames);
        stored.pass_in_steps(1, Time::from_millis(250));
    }
    stored.pass(3);
    assert!(stored.table_bytes(1, "pushes") >= 2 * BUDGET);

    // Only a client that can get an error is still read.
    stored.mesh.open(1, ClientId(200), ClientKind::Pusher);
    let mut may_read = |client| stored.mesh.at(1, |it, _| it.may_read(client));
    assert!(may_read(CLIENT) && !may_read(ClientId(200)));
    let answers = stored.send(1, &["$zmesh.push", "2", "other", "x"]);
    assert_eq!(answers, ["$zmesh.pushed 2"]);
    let answers = stored.send(1, &["$zmesh.push", "3", "full", "x"]);
    assert!(answers[0].contains("busy"), "{answers:?}");
}
