//! What a drain waits for.

use zmesh_core::core::{ClientKind, Input};
use zmesh_core::disk::Rows;
use zmesh_core::life::{Act, Connections, Event, Reach};
use zmesh_core::mesh::{ClientId, Instance, Time};
use zmesh_core::output::Output;
use zmesh_gossip::{Member, Role, Standby, State};

use super::{Node, beside_disk};
use crate::mesh::Edge;
use crate::support::{member, message, messages};

const WORKER: ClientId = ClientId(1);

impl Node {
    /// Begins a drain of 30 s, together with the first `count` members.
    fn leave(&mut self, count: usize) {
        self.life
            .leave(&mut self.core, Time::from_secs(30), self.now);
        self.members[..count]
            .iter_mut()
            .for_each(|it| it.leaving = true);
        self.publish();
    }

    /// Returns the steps that the drain takes in this time.
    fn drain(&mut self, seconds: u64) -> Vec<Act> {
        let connections = Connections {
            are_flushed: true,
            ..Connections::default()
        };
        let mut acts = Vec::new();
        for _ in 0..4 * seconds {
            self.now += Time::from_millis(250);
            self.core.handle(Input::Timeout, self.now);
            self.sync();
            while let Some(event) = self.life.poll(&mut self.core, |_| connections, self.now) {
                if let Event::Drain(act) = event {
                    acts.push(act);
                }
                self.sync();
            }
        }
        acts
    }

    fn sync(&mut self) {
        while let Some(output) = self.core.poll_output() {
            if output == Output::Disk {
                self.is_writing = self.core.take_batch(self.now).is_some();
            }
            if self.is_writing && self.syncs {
                self.is_writing = false;
                self.core.handle_synced(self.now);
            }
        }
    }

    /// Whether the drain leaves data on the disk, and how many members run without that data.
    fn unmoved(&self) -> (bool, usize) {
        let unmoved = self.life.unmoved(&self.core);
        (unmoved.is_on_disk, unmoved.running_members)
    }

    fn send(&mut self, client: ClientId, frames: &[&[u8]]) {
        self.core.handle_frames(client, &message(frames), self.now);
    }

    /// A single node with a disk, and the id of the job that its worker runs.
    fn with_job() -> (Self, Vec<u8>) {
        let (mut node, pusher) = (Self::new(1), ClientId(2));
        node.core.open_disk(Rows::default(), node.now);
        let mut node = node.join();
        for (client, kind) in [(WORKER, ClientKind::Dealer), (pusher, ClientKind::Pusher)] {
            node.core
                .handle(Input::ClientOpened(client, kind), node.now);
        }
        node.send(WORKER, &[b"$zmesh.work", b"jobs", b"1"]);
        node.send(pusher, &[b"jobs", b"body"]);
        node.pass(5);
        let task = node.core.take_bytes(WORKER, node.now).unwrap();
        (node, messages(&task)[0][0].clone())
    }
}

#[test]
fn senders_are_stopped_at_once_only_if_all_other_nodes_stop_too() {
    for (count, leaving, expected) in [(1, 1, false), (3, 2, false), (3, 3, true)] {
        let mut node = Node::new(count).join();
        node.leave(leaving);
        let stops = node.drain(1).contains(&Act::StopAllSenders);
        assert_eq!(stops, expected, "{leaving} of {count}");
    }
}

#[test]
fn the_last_node_waits_for_a_running_job() {
    let (mut node, id) = Node::with_job();
    node.leave(1);
    assert!(!node.drain(20).contains(&Act::CloseSenders));
    node.send(WORKER, &[b"$zmesh.done", &id]);
    assert!(node.drain(2).contains(&Act::Leave));
    assert_eq!(node.life.abandoned(&node.core).jobs, 0);
}

#[test]
fn a_job_that_outlasts_the_drain_is_counted() {
    let (mut node, _) = Node::with_job();
    node.leave(1);
    assert!(node.drain(29).contains(&Act::Leave));
    assert_eq!(node.life.abandoned(&node.core).jobs, 1);
}

#[test]
fn owners_that_stop_too_are_kept_for_the_outcome_of_a_job() {
    let (mut node, id) = Node::with_job();
    node.members.push(member(2));
    node.leave(2);
    assert!(!node.drain(10).contains(&Act::AnnounceHandOff));
    node.send(WORKER, &[b"$zmesh.done", &id]);
    assert!(node.drain(2).contains(&Act::AnnounceHandOff));
}

#[test]
fn publishers_stay_connected_while_the_disk_is_busy() {
    let mut node = beside_disk(false);
    node.syncs = false;
    while !node.is_writing {
        node.pass(1);
    }

    node.leave(1);
    assert!(!node.drain(1).contains(&Act::CloseSenders));
    assert!(node.life.waits_for().contains("disk"));
    node.core.handle_synced(node.now);
    (node.syncs, node.is_writing) = (true, false);
    assert!(node.drain(1).contains(&Act::CloseSenders));
}

fn set_unreachable(member: &mut Member) {
    member.set_role(Role::new(false, Some(Standby::Unreachable), 0));
}

#[test]
fn an_unreachable_node_reports_the_members_that_run_without_its_data() {
    let (mut node, _) = Node::with_job();
    node.members.extend([member(2), member(3)]);
    set_unreachable(&mut node.members[0]);
    node.leave(1);
    assert!(node.drain(40).contains(&Act::Leave));
    assert_eq!(node.unmoved(), (true, 2));

    node.leave(3);
    assert_eq!(node.unmoved(), (true, 2), "the drain has ended");
}

#[test]
fn only_members_that_are_known_to_keep_running_count_as_lacking_the_data() {
    type Change = fn(&mut Member);
    let cases: [(&str, Change, bool, (bool, usize)); 7] = [
        ("takes over", |_| {}, false, (false, 0)),
        ("is unreachable", set_unreachable, false, (true, 1)),
        ("stops too", |it| it.leaving = true, false, (true, 0)),
        ("stops unlinked", |it| it.leaving = true, true, (true, 0)),
        ("has left", |it| it.state = State::Left, true, (true, 0)),
        ("is silent", |it| it.state = State::Dead, false, (true, 0)),
        ("only gossips", |it| it.state = State::Dead, true, (true, 1)),
    ];
    for (case, change, is_heard, expected) in cases {
        let (mut node, _) = Node::with_job();
        node.members.push(member(2));
        change(&mut node.members[1]);
        node.life.handle_reach(Reach {
            unlinked: is_heard.then_some(Instance(2)).into_iter().collect(),
            ..Reach::default()
        });
        node.leave(1);
        assert_eq!(node.unmoved(), expected, "the other member {case}");
    }
}

#[test]
fn an_unreachable_node_without_data_leaves_nothing_on_its_disk() {
    let mut node = Node::new(1);
    node.core.open_disk(Rows::default(), node.now);
    let mut node = node.join();
    node.members.push(member(2));
    set_unreachable(&mut node.members[0]);
    node.leave(1);
    assert!(node.core.mesh().stops_on_disk());
    assert_eq!(node.unmoved(), (false, 0));
}
