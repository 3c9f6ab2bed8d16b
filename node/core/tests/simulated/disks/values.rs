//! Many values on their way between nodes and to disks: what each step may carry, and who waits.

use std::cell::Cell;

use zmesh_core::wire::Carried;
use zmesh_core::wire::values::Message;

use super::*;
use crate::support::message;

const MIB: usize = 1 << 20;
const PUBLISHER: ClientId = ClientId(2);

/// These fill several windows and batches.
const TOPICS: usize = 300;
const BYTES: usize = 100_000;

thread_local! {
    /// The bytes of the values in all copies, and in the largest piece.
    static COPIED: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
    /// The number of offered pieces.
    static OFFERED: Cell<usize> = const { Cell::new(0) };
}

impl Stored {
    /// Nodes with large values. Their copies are counted from now on.
    fn filled(nodes: usize) -> Self {
        let mut stored = Self::new(nodes);
        stored.keep(1);
        stored.fill((0..TOPICS).map(|it| format!("v.{it}.")), BYTES);
        stored
    }

    fn keep(&mut self, keep: u32) {
        let topics = &[TopicRule {
            keep,
            ..TopicRule::new("v")
        }];
        for node in self.mesh.ids() {
            let rules = Rules {
                topics,
                kept_size: 256 * MIB,
                ..plain_rules(&wide_limits())
            };
            self.mesh.input(node, Input::Rules(rules));
        }
        self.mesh.carry_all();
    }

    fn fill(&mut self, names: impl Iterator<Item = String>, bytes: usize) {
        self.mesh.open(1, PUBLISHER, ClientKind::Publisher);
        for name in names {
            let chunk = message(&[name.as_bytes(), &vec![b'x'; bytes]]);
            self.mesh.send_chunk(1, PUBLISHER, &chunk);
            self.mesh.carry_all();
        }
        self.settle();
        COPIED.take();
        self.mesh.intercept = |_, _, message| {
            let Carried::Values(message) = message else {
                return;
            };
            let offer = match &*message {
                Message::Merge(piece) => piece.offer,
                Message::Delta(_, piece) => piece.offer,
                _ => return,
            };
            let bytes: usize = message.bodies().map(|it| it.len()).sum();
            COPIED.set((COPIED.get().0 + bytes, COPIED.get().1.max(bytes)));
            OFFERED.set(OFFERED.get() + usize::from(offer.is_some()));
        };
    }

    /// Lets each disk write one batch. Returns the number of their topics.
    fn step(&mut self, time: Time) -> usize {
        self.mesh.tick = time;
        self.mesh.pass(time);
        let is_due = |it: &mut (u64, Output)| it.1 == Output::Disk && Some(it.0) != self.stalled;
        let mut topics = 0;
        for (node, _) in Vec::from_iter(self.mesh.outputs.extract_if(.., is_due)) {
            let batch = self.mesh.at(node, |it, now| it.take_batch(now)).unwrap();
            let mut part = Table::new();
            write(&mut part, &batch.rows);
            let bytes: usize = part.values().map(Vec::len).sum();
            assert!(bytes < 5 * MIB, "a batch has {bytes} bytes");
            topics += batch.rows.topics();
            self.sync(node, batch);
        }
        topics
    }

    /// Lets all moves end. Returns the number of written topics.
    fn settle(&mut self) -> usize {
        let written = (0..60).map(|_| self.step(Time::from_millis(100))).sum();
        assert_eq!(self.left(), 0);
        written
    }

    fn left(&self) -> usize {
        let all = self.mesh.nodes.values().map(|it| it.values().moving());
        all.map(|it| it.unreplicated.items + it.handing_off.items)
            .sum()
    }

    /// Starts nodes with these disks. They have just claimed their partitions.
    fn add(&mut self, tables: Vec<Table>, keep: u32) -> u64 {
        let nodes = Vec::from_iter(tables.into_iter().map(|it| self.boot(it)));
        self.keep(keep);
        while self.mesh.nodes.values().any(Core::is_restoring) {
            self.mesh.pass(Time::from_millis(1));
        }
        for node in &nodes {
            self.mesh.input(*node, Input::Joined);
            self.mesh.open(*node, CLIENT, ClientKind::Dealer);
        }
        self.mesh.carry_all();
        nodes[0]
    }

    /// The number of disks that have each large value.
    fn copies(&self) -> Vec<usize> {
        let mut copies = BTreeMap::<_, usize>::new();
        for (key, _) in self
            .tables
            .values()
            .flatten()
            .filter(|it| it.1.len() >= BYTES)
        {
            *copies.entry(key).or_default() += 1;
        }
        copies.into_values().collect()
    }

    /// The answers to a command after so many batches.
    fn answers(&mut self, frames: &[&str], batches: usize) -> Vec<String> {
        let frames = Vec::from_iter(frames.iter().map(|it| it.as_bytes()));
        self.mesh.send_frames(1, CLIENT, &frames);
        (0..batches).for_each(|_| _ = self.step(Time::from_millis(5)));
        self.mesh.carry_all();
        let answers = self.mesh.read(1, CLIENT).into_iter();
        answers
            .map(|it| String::from_utf8_lossy(&it[0]).into())
            .collect()
    }
}

/// The topics of a new node, in the order in which they move.
fn topics_of(node: u64, stored: &Stored) -> Vec<String> {
    let partition = |it: &String| zmesh_partition::Partition::of_topic(it.as_bytes());
    let ring = crate::support::ring(&stored.mesh.ids());
    let mut all = Vec::from_iter((0..TOPICS).map(|it| format!("v.{it}.")));
    all.retain(|it| ring.owner(partition(it)) == Some(Instance(node)));
    all.sort_by_key(partition);
    all
}

#[test]
fn copies_follow_the_disk_of_their_receiver_and_operations_overtake_them() {
    let mut stored = Stored::filled(1);
    let node = stored.add(vec![Table::new()], 1);
    assert!(
        (MIB..3 * MIB).contains(&COPIED.get().0),
        "{:?}",
        COPIED.get()
    );
    assert!(stored.mesh.nodes[&node].mesh().is_agreed());
    let mut topics = topics_of(node, &stored);
    let last = topics.pop().unwrap();
    assert_eq!(
        stored.answers(&["$zmesh.get", &last], 0),
        ["$zmesh.value", "$zmesh.end"]
    );
    let set = ["$zmesh.publish", "1", &topics.pop().unwrap(), "new"];
    assert_eq!(stored.answers(&set, 3), ["$zmesh.published"]);
    assert!(stored.left() > TOPICS / 2);
    stored.settle();
    assert_eq!(stored.copies(), [2; TOPICS - 1]);
    assert!(
        COPIED.get().0 < TOPICS * BYTES * 11 / 10,
        "{:?}",
        COPIED.get()
    );
}

#[test]
fn two_disks_have_each_value_at_every_point_of_a_move() {
    let mut stored = Stored::filled(2);
    let node = stored.add(vec![Table::new()], 1);
    // The stalled disk falls behind its node's memory.
    for step in 0..100 {
        stored.stalled = (step < 30 || step % 2 == 0).then_some(node);
        stored.step(Time::from_millis(250));
        let copies = stored.copies();
        assert!(
            copies.len() == TOPICS && copies.iter().all(|it| *it >= 2),
            "step {step}"
        );
    }
    assert_eq!((stored.left(), stored.copies()), (0, vec![2; TOPICS]));
}

#[test]
fn a_slow_move_repeats_no_offer_and_makes_no_node_overdue() {
    let mut stored = Stored::filled(1);
    OFFERED.take();
    let node = stored.add(vec![Table::new()], 1);
    for step in 0..40 {
        stored.stalled = (step % 5 > 0).then_some(node);
        stored.step(Time::from_millis(500));
        assert_eq!(
            stored.mesh.nodes[&node].mesh().coverage(),
            zmesh_core::mesh::Coverage::Complete
        );
    }
    stored.stalled = None;
    stored.settle();
    // Each partition takes a digest and a copy.
    assert!(
        OFFERED.get() <= 2 * topics_of(node, &stored).len() + 10,
        "{}",
        OFFERED.get()
    );
}

#[test]
fn after_a_death_only_the_lost_copies_are_sent() {
    let mut stored = Stored::filled(3);
    let lost = stored.mesh.nodes[&3].values().stats().topics;
    stored.kill(3);
    assert_eq!(stored.settle(), lost);
    assert_eq!(
        (COPIED.get().0 / BYTES, stored.copies()),
        (lost, vec![2; TOPICS])
    );
}

#[test]
fn after_a_power_failure_no_value_is_written_again() {
    let mut stored = Stored::filled(2);
    let tables = [1, 2].map(|it| stored.kill(it));
    stored.add(tables.into(), 1);
    assert_eq!(stored.settle(), 0);
    assert!(COPIED.get().0 < 3 * MIB, "{:?}", COPIED.get());
}

#[test]
fn a_long_history_moves_in_pieces_and_takes_a_message_meanwhile() {
    let mut stored = Stored::new(1);
    stored.keep(1000);
    stored.fill(std::iter::repeat_n("v".into(), 120), BYTES);
    stored.add(vec![Table::new()], 1000);
    let set = ["$zmesh.publish", "1", "v", &"y".repeat(BYTES)];
    assert_eq!(stored.answers(&set, 0), [""; 0]);
    while stored.mesh.read(1, CLIENT).is_empty() {
        stored.step(Time::from_millis(50));
    }
    assert_eq!(stored.copies(), [2; 121]);
    assert!(COPIED.get().1 < MIB / 2);
}

#[test]
fn a_restore_sends_the_replica_only_the_added_topics() {
    let [mut source, mut target] = [Stored::new(1), Stored::new(2)];
    // These topics share a partition.
    source.fill(["v added".into()].into_iter(), BYTES);
    target.fill((0..5).map(|it| format!("v {it}")), BYTES);
    let (mut rows, table) = (Rows::default(), source.kill(1));
    table.iter().for_each(|it| rows.read(it.0, it.1).unwrap());
    for part in rows.into_parts() {
        for node in [1, 2] {
            target
                .mesh
                .at(node, |it, now| it.add_backup(part.clone(), false, now));
        }
    }
    target.settle();
    assert_eq!((COPIED.get().0 / BYTES, target.copies()), (1, vec![2; 6]));
}

#[test]
fn many_reads_take_several_steps() {
    let mut stored = Stored::new(1);
    stored.fill((0..500).map(|it| format!("v.{it}")), 1);
    for _ in 0..10 {
        stored.mesh.send_frames(1, CLIENT, &[b"$zmesh.get", b"v"]);
    }
    let first = stored.mesh.read(1, CLIENT).len();
    assert!((500..3000).contains(&first), "{first}");
    stored.pass_in_steps(3, Time::from_millis(1));
    assert_eq!(first + stored.mesh.read(1, CLIENT).len(), 10 * 501);
}
