//! A node that was away, or is alone, does not act on what it believes.

use zmesh_core::names::CURRENT_TOPIC;
use zmesh_gossip::{Role, Standby};
use zmesh_partition::Partition;

use super::followers::{first_cursor, follow, set};
use super::*;
use crate::support::{member, ring};

const QUEUES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

impl Stored {
    /// Node 2 dies with a task in each queue, and node 1 purges them. Returns the disk of node 2.
    fn miss_purges(&mut self) -> Table {
        for queue in QUEUES {
            self.send(1, &["$zmesh.push", queue, queue, "task"]);
        }
        let table = self.kill(2);
        self.pass(3);
        for queue in QUEUES {
            let purge = |it: &mut Core, now| it.operate(&queue.into(), Operation::Purge, now);
            assert_eq!(self.mesh.at(1, purge).tasks, 1);
        }
        self.pass(1);
        table
    }

    fn join_with_worker(&mut self, node: u64) {
        self.mesh.input(node, Input::Joined);
        self.mesh.open(node, CLIENT, ClientKind::Dealer);
        for queue in QUEUES {
            let frames = ["$zmesh.work", queue, "1"].map(str::as_bytes);
            self.mesh.send_frames(node, CLIENT, &frames);
        }
    }

    /// Node 3 returns with purged tasks, and nothing but pings reaches it from node 1 for 15 s.
    fn with_slow_return() -> Self {
        let mut stored = Self::new(2);
        let table = stored.miss_purges();
        // It enters the ring while its old copies wait for the other disk.
        stored.mesh.leaving.insert(3);
        stored.stalled = Some(1);
        stored.boot(table);
        stored.mesh.intercept = |mesh, ends, _| {
            if ends == (1, 3) && !mesh.nodes[&3].is_restoring() {
                mesh.separated.insert(ends);
            }
        };
        while stored.mesh.nodes[&3].is_restoring() {
            stored.pass_in_steps(1, Time::from_millis(50));
        }
        stored.mesh.intercept = |_, _, _| {};
        stored.mesh.separated.insert((1, 3));
        stored.mesh.leaving.clear();
        stored.view_at_once();
        stored.join_with_worker(3);
        stored.pass(12);
        assert_eq!(stored.read(3), [""; 0]);
        stored.stalled = None;
        stored
    }

    fn view_at_once(&mut self) {
        self.mesh
            .ids()
            .into_iter()
            .for_each(|it| self.mesh.update_view(it));
    }

    fn overdue_news(&self, node: u64) -> Vec<Instance> {
        self.mesh.nodes[&node].mesh().overdue_news(self.mesh.now)
    }
}

#[test]
fn a_returning_owner_waits_for_a_slow_peer_without_a_time_limit() {
    let mut stored = Stored::with_slow_return();
    assert_eq!(stored.overdue_news(3), [Instance(1)]);
    stored.mesh.separated.clear();
    assert_eq!(stored.read(3), [""; 0]);
    assert_eq!(stored.overdue_news(3), []);

    for queue in QUEUES {
        stored.send(1, &["$zmesh.push", &queue.repeat(2), queue, "new"]);
    }
    assert_eq!(stored.read(3).len(), QUEUES.len());
}

#[test]
fn a_returning_owner_does_not_wait_for_a_dead_peer() {
    let mut stored = Stored::with_slow_return();
    stored.kill(1);
    stored.pass(3);
    assert!(!stored.read(3).is_empty());
    assert_eq!(stored.overdue_news(3), []);
}

#[test]
fn a_returning_owner_does_not_wait_for_a_flapping_peer() {
    for (reason, is_awaited) in [(Standby::Weightless, true), (Standby::Flapping, false)] {
        let mut stored = Stored::with_slow_return();
        let mut record = member(1);
        record.set_role(Role::new(false, Some(reason), 0));
        let mut view = topology(3, &stored.mesh.ids(), &[3].into());
        view.record = member(3).encode().into();
        view.peers[0].record = record.encode().into();
        stored.mesh.input(3, Input::Topology(view));
        stored.pass(15);
        assert_eq!(!stored.overdue_news(3).is_empty(), is_awaited, "{reason:?}");
        assert_eq!(stored.read(3).is_empty(), is_awaited, "{reason:?}");
    }
}

#[test]
fn a_returning_owner_also_asks_a_peer_that_was_silent_for_a_moment() {
    let mut stored = Stored::with_slow_return();
    stored.mesh.unheard.insert((1, 3));
    stored.mesh.unheard.insert((3, 1));
    stored.mesh.input(3, Input::ClientClosed(CLIENT));
    stored.pass(3);
    assert_eq!(stored.overdue_news(3), []);

    stored.mesh.unheard.clear();
    stored.pass(6);
    stored.join_with_worker(3);
    assert_eq!(stored.read(3), [""; 0]);
    assert_eq!(stored.overdue_news(3), [Instance(1)]);
}

/// The node without a copy of `v` has been cut off for longer than data is awaited. Returns it with
/// a cursor.
fn left_alone(min_copies: u8) -> (Stored, u64, String) {
    let mut stored = Stored::new(3);
    (1..=3).for_each(|it| stored.mesh.input(it, Input::MinCopies(min_copies)));
    set(&mut stored, 1, "a");
    let cursor = first_cursor(&mut stored);
    let ring = ring(&stored.mesh.ids());
    let row = Vec::from_iter(ring.owners(Partition::of_topic(b"v")).map(|it| it.0));
    let (others, alone) = (&row[..2], &row[2..]);
    for other in others {
        for ends in [(*other, row[2]), (row[2], *other)] {
            stored.mesh.separated.insert(ends);
            stored.mesh.unheard.insert(ends);
        }
        stored.mesh.view_of(*other, others, others);
    }
    stored.mesh.view_of(row[2], alone, alone);
    stored.pass(700);
    (stored, row[2], cursor)
}

#[test]
fn a_node_that_is_alone_with_min_copies_reports_a_gap_only_after_accept_loss() {
    let (mut stored, node, mut cursor) = left_alone(1);
    assert_eq!(follow(&mut stored, node, &mut cursor), "gap");

    let (mut stored, node, mut cursor) = left_alone(2);
    assert_eq!(follow(&mut stored, node, &mut cursor), "timeout");
    assert_eq!(stored.mesh.at(node, Core::accept_loss).len(), 2);
    stored.pass(1);
    assert_eq!(follow(&mut stored, node, &mut cursor), "gap");
}

#[test]
fn a_node_that_is_alone_with_min_copies_completes_no_snapshot_of_a_watcher() {
    const WATCHER: ClientId = ClientId(2);
    for (min_copies, completes) in [(1, true), (2, false)] {
        let (mut stored, node, _) = left_alone(min_copies);
        stored.mesh.open(node, WATCHER, ClientKind::Subscriber);
        for prefix in [CURRENT_TOPIC, b"v"] {
            stored.mesh.subscribe(node, WATCHER, prefix);
        }
        stored.pass(3);
        let marks = stored.mesh.read(node, WATCHER).concat();
        assert!(marks.contains(&b"begin".to_vec()));
        assert_eq!(marks.contains(&b"complete".to_vec()), completes);
    }
}

#[test]
fn a_node_that_was_alone_with_min_copies_has_spoiled_no_cursor() {
    let (mut stored, node, mut cursor) = left_alone(2);
    assert_eq!(follow(&mut stored, node, &mut cursor), "timeout");
    stored.mesh.unheard.clear();
    let pairs = std::mem::take(&mut stored.mesh.separated);
    stored.view_at_once();
    for (from, to) in pairs {
        stored.mesh.input(to, Input::LinkAccepted(Instance(from)));
        stored.mesh.link(from, to);
    }
    stored.pass(10);
    set(&mut stored, node, "b");
    assert_eq!(follow(&mut stored, node, &mut cursor), "ok b");
}

#[test]
fn a_node_whose_link_returns_before_its_gossip_has_spoiled_no_cursor() {
    let (mut stored, node, mut cursor) = left_alone(2);
    // After a pause, the others cannot vouch for the last statement of the absent node.
    stored.mesh.wait(Time::from_secs(5));
    stored.pass(5);

    stored.mesh.unheard.clear();
    let pairs = std::mem::take(&mut stored.mesh.separated);
    stored.mesh.update_view(node);
    for (from, to) in pairs {
        stored.mesh.input(to, Input::LinkAccepted(Instance(from)));
        stored.mesh.link(from, to);
    }
    stored.pass(2);
    stored.view_at_once();
    stored.pass(10);
    set(&mut stored, node, "b");
    assert_eq!(follow(&mut stored, node, &mut cursor), "ok b");
}
