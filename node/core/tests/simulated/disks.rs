//! Cores with disks: what acks wait for, and what happens over days and weeks.

mod answers;
mod backlogs;
mod backups;
mod clocks;
mod commands;
mod commits;
mod deferral;
mod followers;
mod full;
mod groups;
mod history;
mod jobs;
mod large_tasks;
mod memory;
mod moves;
mod news;
mod pages;
mod parking;
mod repairs;
mod replay;
mod replies;
mod room;
mod rules;
mod stale;
mod values;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use zmesh_core::core::{Batch, ClientKind, Core, Input, Rules};
use zmesh_core::disk::{FormatError, Rows, Write};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Output;
use zmesh_core::queues::Operation;
use zmesh_core::settings::TopicRule;
use zmesh_core::wire::queues::TaskId;

use crate::mesh::{Mesh, START};
use crate::support::{plain_rules, topology, wide_limits};

const DAY: Time = Time::from_secs(24 * 3600);
const CLIENT: ClientId = ClientId(1);
/// The node with this number has no disk.
const DISKLESS: u64 = 900;

pub(crate) type Table = BTreeMap<Vec<u8>, Vec<u8>>;

/// Nodes with disks and one client each.
struct Stored {
    mesh: Mesh<Core>,
    tables: BTreeMap<u64, Table>,
    /// The rows and the clocks of the next node.
    next: Rc<RefCell<(Rows, Time, Time)>>,
    /// How far the wall clock is ahead.
    wall: Time,
    /// This node's disk syncs nothing.
    stalled: Option<u64>,
    /// While the disks are full, they write only erasures, and keep the rest of their batches.
    is_full: bool,
    refused: BTreeMap<u64, Batch>,
    /// The number of stale tasks and topics.
    set_aside: usize,
    /// The rows of tasks that each batch has written and erased.
    task_rows: Vec<[usize; 2]>,
}

impl Stored {
    fn new(count: usize) -> Self {
        Self::with_limits(count, wide_limits())
    }

    fn with_limits(count: usize, limits: zmesh_core::core::Limits) -> Self {
        let next: Rc<RefCell<(Rows, Time, Time)>> = Rc::default();
        let shared = Rc::clone(&next);
        let mut mesh = Mesh::apart(0, START, move |me| {
            let (rows, now, wall) = shared.take();
            let mut core = Core::new(me, limits, now);
            core.handle(Input::Clock(wall), now);
            let topics = &[TopicRule {
                keep: 1,
                ..TopicRule::new("v")
            }];
            let rules = plain_rules(&limits);
            core.handle(Input::Rules(Rules { topics, ..rules }), now);
            if me.0 != DISKLESS {
                core.open_disk(rows, now);
            }
            core
        });
        mesh.tick = Time::from_millis(250);
        let mut it = Self {
            mesh,
            tables: BTreeMap::new(),
            next,
            wall: 20_000 * DAY,
            stalled: None,
            is_full: false,
            refused: BTreeMap::new(),
            set_aside: 0,
            task_rows: Vec::new(),
        };
        (0..count).for_each(|_| _ = it.start(Table::new()));
        it
    }

    /// Starts a node with this disk, and returns its number.
    fn start(&mut self, table: Table) -> u64 {
        let node = self.boot(table);
        self.pass(2);
        assert!(!self.mesh.nodes[&node].is_restoring());
        self.mesh.input(node, Input::Joined);
        self.mesh.open(node, CLIENT, ClientKind::Dealer);
        self.pass(6);
        node
    }

    /// The same, but the node has not merged its disk yet.
    fn boot(&mut self, table: Table) -> u64 {
        let (mut rows, now) = (Rows::default(), self.mesh.now);
        table.iter().for_each(|it| rows.read(it.0, it.1).unwrap());
        self.next.replace((rows, now, self.wall + now));
        self.mesh.join();
        let node = *self.mesh.ids().last().unwrap();
        self.tables.insert(node, table);
        for (from, to) in self.mesh.pairs() {
            if from == node || to == node {
                self.mesh.input(to, Input::LinkAccepted(Instance(from)));
            }
        }
        node
    }

    fn kill(&mut self, node: u64) -> Table {
        self.mesh.end(node);
        self.refused.remove(&node);
        self.tables.remove(&node).unwrap()
    }

    /// Ends a node that announces its departure, whether or not its drain is complete.
    fn leave(&mut self, node: u64) {
        self.mesh.crash(node);
        for other in self.mesh.ids() {
            let mut view = topology(other, &self.mesh.ids(), &self.mesh.ids());
            view.left.insert(Instance(node));
            self.mesh.input(other, Input::Topology(view));
        }
    }

    fn pass(&mut self, seconds: u64) {
        self.pass_in_steps(4 * seconds as u32, Time::from_millis(250));
    }

    fn pass_in_steps(&mut self, steps: u32, step: Time) {
        self.mesh.tick = step;
        for _ in 0..steps {
            self.mesh.pass(step);
            let is_due =
                |it: &mut (u64, Output)| it.1 == Output::Disk && Some(it.0) != self.stalled;
            for (node, _) in Vec::from_iter(self.mesh.outputs.extract_if(.., is_due)) {
                let batch = self.mesh.at(node, |it, now| it.take_batch(now));
                self.sync(node, batch.unwrap());
            }
            for (node, mut batch) in std::mem::take(&mut self.refused) {
                batch.absorb(
                    self.mesh
                        .at(node, |it, now| it.handle_full(0, now))
                        .unwrap(),
                );
                self.sync(node, batch);
            }
        }
    }

    fn sync(&mut self, node: u64, mut batch: Batch) {
        let table = self.tables.get_mut(&node).unwrap();
        self.set_aside += batch
            .stale
            .as_ref()
            .map_or(0, |it| it.tasks() + it.topics());
        batch.erase_stale();
        if self.is_full && batch.needs_room() {
            batch.take_erasures().iter().for_each(|it| write(table, it));
            self.refused.insert(node, batch);
        } else {
            write(table, &batch.rows);
            self.task_rows.push(backlogs::task_rows(&batch.rows));
            self.mesh.at(node, |it, now| it.handle_synced(now));
        }
    }

    /// Kills a node, and starts it again.
    fn restart(&mut self, node: u64) -> u64 {
        let table = self.kill(node);
        self.start(table)
    }

    /// Finishes the first task of `jobs`.
    fn finish(&mut self, node: u64) {
        let task = self.send(node, &["$zmesh.work", "jobs", "1"]).remove(0);
        self.send(node, &["$zmesh.unwork", "jobs"]);
        self.send(node, &["$zmesh.done", task.split(' ').next().unwrap()]);
    }

    /// Sends a message, and returns what arrives within three seconds, with spaces between frames.
    fn send(&mut self, node: u64, frames: &[&str]) -> Vec<String> {
        let frames = Vec::from_iter(frames.iter().map(|it| it.as_bytes()));
        self.mesh.send_frames(node, CLIENT, &frames);
        self.read(node)
    }

    fn read(&mut self, node: u64) -> Vec<String> {
        self.pass(3);
        let text = |it: Vec<Vec<u8>>| String::from_utf8(it.join(&b' ')).unwrap();
        self.mesh.read(node, CLIENT).into_iter().map(text).collect()
    }

    /// The number of ready and of delayed tasks, and the values.
    fn state(&mut self, node: u64) -> ([usize; 2], Vec<String>) {
        let mut values = self.send(node, &["$zmesh.get", "v"]);
        assert!(values.pop().unwrap().starts_with("$zmesh.end"));
        let stats = || self.mesh.nodes.values().map(|it| it.queues().stats());
        let tasks = [
            stats().map(|it| it.ready).sum(),
            stats().map(|it| it.delayed).sum(),
        ];
        (tasks, values)
    }

    /// Node 2 dies with a task and a value, which then end at node 1. Returns its disk.
    fn miss_ends(&mut self) -> Table {
        self.send(1, &["$zmesh.push", "1", "jobs", "task"]);
        self.send(1, &["$zmesh.publish", "2", "v", "old"]);
        let table = self.kill(2);
        self.finish(1);
        self.send(1, &["$zmesh.publish", "3", "v", ""]);
        table
    }
}

pub(crate) fn write(table: &mut Table, rows: &Rows) {
    let written = rows.write(|write| {
        match write {
            Write::Put(key, value) => drop(table.insert(key.into(), value.clone())),
            Write::Erase(key) => drop(table.remove(key)),
            Write::EraseRange(from, to) => table.retain(|it, _| !(from..to).contains(&&it[..])),
        }
        Ok::<(), ()>(())
    });
    written.unwrap();
}

#[test]
fn acks_wait_for_the_disks_of_both_nodes() {
    let messages = [
        ["$zmesh.push", "1", "jobs", "task"],
        ["$zmesh.publish", "2", "v", "value"],
    ];
    for stalled in [1, 2] {
        let mut stored = Stored::new(2);
        for message in messages {
            stored.stalled = Some(stalled);
            assert_eq!(stored.send(1, &message), [""; 0], "{message:?}");
            stored.stalled = None;
            assert!(stored.read(1)[0].starts_with(&format!("{}ed ", message[0])));
        }
    }
}

#[test]
fn a_stalled_disk_delays_no_ordinary_message() {
    let mut stored = Stored::new(2);
    stored.stalled = Some(1);
    stored.send(1, &["$zmesh.push", "1", "jobs", "task"]);
    let subscriber = ClientId(2);
    stored.mesh.open(2, subscriber, ClientKind::Subscriber);
    stored.mesh.subscribe(2, subscriber, b"news");
    stored.pass(1);
    let acks = stored.send(1, &["$zmesh.publish", "2", "news", "today"]);
    assert_eq!(acks, ["$zmesh.published 2 1"]);
    assert_eq!(stored.mesh.read(2, subscriber).len(), 1);
}

#[test]
fn a_disk_is_set_aside_only_when_the_mesh_has_forgotten_what_it_missed() {
    for (days, set_aside) in [(6, 0), (8, 2)] {
        let mut stored = Stored::new(2);
        let table = stored.miss_ends();
        stored.pass_in_steps(days * 48, DAY / 48);
        stored.pass(20);
        let node = stored.start(table);
        assert_eq!(stored.state(node), ([0, 0], vec![]), "{days} days");
        assert_eq!(stored.set_aside, set_aside, "{days} days");
    }
}

#[test]
fn finished_ids_do_not_age_while_the_mesh_is_down() {
    let mut stored = Stored::new(2);
    let (old, current) = (stored.miss_ends(), stored.kill(1));
    stored.wall += 365 * DAY;
    stored.start(current);
    stored.pass(120);
    let node = stored.start(old);
    assert_eq!(stored.state(node), ([0, 0], vec![]));
    assert_eq!(stored.set_aside, 0);
}

#[test]
fn delays_continue_while_a_node_is_down() {
    let mut stored = Stored::new(1);
    stored.send(1, &["$zmesh.push-later", "1", "jobs", "86400000", "a"]);
    stored.send(1, &["$zmesh.push-later", "2", "jobs", "864000000", "b"]);
    let table = stored.kill(1);
    stored.wall += 2 * DAY;
    let node = stored.start(table);
    assert_eq!(stored.state(node).0, [1, 1]);
}

#[test]
fn ids_that_are_resent_after_a_restart_change_nothing() {
    let mut stored = Stored::new(1);
    let messages = [
        ["$zmesh.push", "1", "jobs", "task"],
        ["$zmesh.publish", "2", "v", "old"],
    ];
    messages.iter().for_each(|it| _ = stored.send(1, it));
    stored.send(1, &["$zmesh.publish", "3", "v", "new"]);
    let table = stored.kill(1);
    let node = stored.start(table);
    for message in messages {
        assert_eq!(stored.send(node, &message).len(), 1);
    }
    let values = vec!["$zmesh.value v new".to_string()];
    assert_eq!(stored.state(node), ([1, 0], values));
}

#[test]
fn all_nodes_of_a_restarted_mesh_keep_the_messages_of_groups() {
    let mut stored = Stored::new(2);
    for group in 0..8 {
        stored.send(1, &["$zmesh.subscribe", "news", &group.to_string(), "1"]);
    }
    stored.send(2, &["$zmesh.publish", "1", "news", "today"]);
    let tables = [stored.kill(1), stored.kill(2)];
    let nodes = tables.map(|table| stored.start(table));
    stored.pass(700);
    assert_eq!(stored.state(nodes[0]).0, [8, 0]);
}

#[test]
fn a_drain_waits_for_a_stuck_disk_only_if_no_node_stays() {
    for (nodes, is_drained) in [(2, true), (1, false)] {
        let mut stored = Stored::new(nodes);
        stored.stalled = Some(1);
        stored.send(1, &["$zmesh.push", "1", "jobs", "task"]);
        let take = |it: &mut Core, now| it.take_batch(now);
        assert!(stored.mesh.at(1, take).is_some());
        stored.mesh.input(1, Input::Leaving);
        stored.pass(5);
        assert_eq!(stored.mesh.nodes[&1].is_disk_drained(), is_drained);
    }
}

#[test]
fn the_last_node_to_drain_acks_nothing_if_only_the_others_had_disks() {
    let mut stored = Stored::new(1);
    stored.mesh.number_from(DISKLESS);
    stored.start(Table::new());
    stored.kill(1);
    stored.pass(3);
    for (id, expected) in [("1", "$zmesh.pu"), ("2", "$zmesh.error timeout")] {
        for verb in ["$zmesh.push", "$zmesh.publish"] {
            let answers = stored.send(DISKLESS, &[verb, id, "v", "body"]);
            assert!(answers[0].starts_with(expected), "{answers:?}");
        }
        stored.mesh.input(DISKLESS, Input::Leaving);
    }
}

#[test]
fn backups_travel_in_format_1_and_a_newer_format_is_refused() {
    assert_eq!(Rows::default().to_bytes()[0], 1);
    assert_eq!(Rows::from_bytes(&[4]), Err(FormatError::Newer(4)));
}

#[test]
fn a_retry_holds_when_a_disk_returns_that_has_missed_it() {
    for (away, stays) in [(1, 2), (2, 1)] {
        let mut stored = Stored::new(2);
        stored.send(1, &["$zmesh.push", "1", "jobs", "task"]);
        let task = stored.send(1, &["$zmesh.work", "jobs", "1"]).remove(0);
        let id = task.split(' ').next().unwrap();
        stored.send(1, &["$zmesh.unwork", "jobs"]);
        stored.send(1, &["$zmesh.reject", id, "no"]);
        let outdated = stored.kill(away);
        stored.pass(3);
        let retry = Operation::Retry(TaskId::parse(id.as_bytes()).unwrap());
        let retry = |it: &mut Core, now| it.operate(&"jobs".into(), retry, now);
        assert_eq!(stored.mesh.at(stays, retry).tasks, 1);
        stored.pass(1);
        let mut tables = [stored.kill(stays), outdated];
        tables.rotate_left(away as usize - 1);
        let nodes = tables.map(|mut table| {
            // They would wait for each other.
            table.remove(&[1][..]);
            stored.start(table)
        });
        assert_eq!(stored.state(nodes[0]).0, [1, 0], "{away}");
    }
}

#[test]
fn the_messages_of_groups_stay_although_an_empty_node_starts_first() {
    let mut stored = Stored::new(1);
    stored.send(1, &["$zmesh.subscribe", "news", "readers", "1"]);
    stored.send(1, &["$zmesh.publish", "1", "news", "today"]);
    let table = stored.kill(1);
    stored.start(Table::new());
    stored.pass_in_steps(700, Time::from_secs(1));
    let node = stored.start(table);
    stored.pass(120);
    assert_eq!(stored.state(node).0, [1, 0]);
}

#[test]
fn a_node_that_drains_before_it_has_merged_its_disk_delays_no_claim() {
    let mut stored = Stored::new(2);
    stored.send(1, &["$zmesh.publish", "1", "v", "old"]);
    stored.mesh.leaving.insert(3);
    let leaving = stored.boot(Table::new());
    stored.mesh.input(leaving, Input::Leaving);
    stored.kill(2);
    stored.pass(3);
    assert!(stored.mesh.nodes[&leaving].is_restoring());
    assert_eq!(stored.state(1).1.len(), 1);
}

#[test]
fn a_returning_owner_waits_for_the_ids_that_were_finished_without_it() {
    let mut stored = Stored::new(2);
    let queues = Vec::from_iter((0..10).map(|it| format!("q{it}")));
    for queue in &queues {
        stored.send(1, &["$zmesh.push", queue, queue, "task"]);
    }
    let table = stored.kill(2);
    for queue in &queues {
        let task = stored.send(1, &["$zmesh.work", queue, "1"]).remove(0);
        stored.send(1, &["$zmesh.unwork", queue]);
        stored.send(1, &["$zmesh.done", task.split(' ').next().unwrap()]);
    }
    // It enters the ring while its old copies wait for the other disk.
    stored.mesh.leaving.insert(3);
    stored.stalled = Some(1);
    let node = stored.boot(table);
    while stored.mesh.nodes[&node].is_restoring() {
        stored.pass_in_steps(1, Time::from_millis(50));
    }
    stored.pass_in_steps(6, Time::from_millis(50));
    stored.mesh.input(node, Input::Joined);
    stored.mesh.open(node, CLIENT, ClientKind::Dealer);
    stored.mesh.leaving.clear();
    stored.mesh.update_views();
    for queue in &queues {
        let frames = ["$zmesh.work", queue, "1"].map(str::as_bytes);
        stored.mesh.send_frames(node, CLIENT, &frames);
    }
    stored.pass_in_steps(30, Time::from_millis(50));
    stored.stalled = None;
    assert_eq!(stored.read(node), [""; 0]);
}
