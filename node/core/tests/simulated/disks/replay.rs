//! Messages that a starting node acks before it knows all groups.

use zmesh_core::core::{ClientKind, Input, START_WAIT};
use zmesh_core::mesh::ClientId;
use zmesh_core::pubsub::DropReason::InterestUnknown;

use super::{CLIENT, Stored, Table};

/// The disks of a stopped mesh. Only `current` knows the group `shipping`.
struct Disks {
    outdated: Table,
    current: Table,
}

impl Stored {
    fn with_outdated_disk() -> (Self, Disks) {
        let mut stored = Self::new(3);
        stored.send(1, &["$zmesh.subscribe", "a.b", "billing", "9"]);
        stored.pass(3);
        let outdated = stored.kill(3);
        stored.pass(3);
        stored.send(1, &["$zmesh.subscribe", "a", "shipping", "9"]);
        stored.send(1, &["$zmesh.push", "1", "jobs", "x"]);
        let current = stored.kill(2);
        stored.kill(1);
        (stored, Disks { outdated, current })
    }

    /// Starts nodes together, and returns the first.
    fn start_all(&mut self, tables: Vec<Table>) -> u64 {
        let nodes = Vec::from_iter(tables.into_iter().map(|it| self.boot(it)));
        for node in &nodes {
            self.mesh.at(*node, |it, _| it.handle_lacking_seed(true));
        }
        self.pass(START_WAIT.as_secs() + 2);
        for node in &nodes {
            self.mesh.input(*node, Input::Joined);
            self.mesh.open(*node, CLIENT, ClientKind::Dealer);
        }
        self.pass(3);
        nodes[0]
    }

    fn publish(&mut self, node: u64, topic: &str, id: &str) {
        let acks = self.send(node, &["$zmesh.publish", id, topic, id]);
        assert!(acks[0].starts_with("$zmesh.published"), "{acks:?}");
    }

    /// The bodies of the messages that a group has.
    fn backlog(&mut self, node: u64, prefix: &str, group: &str) -> Vec<String> {
        let all = self.send(node, &["$zmesh.subscribe", prefix, group, "100"]);
        let messages = all.iter().filter(|it| !it.starts_with("$zmesh"));
        let bodies = messages.filter_map(|it| it.rsplit_once(' '));
        bodies.map(|it| it.1.to_owned()).collect()
    }

    fn missed(&self, node: u64) -> u64 {
        self.mesh.nodes[&node].router().stats().dropped[InterestUnknown as usize]
    }

    fn copied_bytes(&self, node: u64) -> usize {
        let mut tables = self.mesh.nodes[&node].tables().into_iter();
        tables.find(|it| it.table == "replay").unwrap().bytes
    }
}

#[test]
fn a_group_gets_what_nodes_have_acked_before_its_disk_returned() {
    for case in ["alone", "beside a new disk", "two new disks"] {
        let (mut stored, disks) = Stored::with_outdated_disk();
        let node = stored.start_all(match case {
            "alone" => vec![disks.outdated],
            "beside a new disk" => vec![Table::new(), disks.outdated],
            _ => vec![Table::new(), Table::new()],
        });
        let subscriber = ClientId(2);
        stored.mesh.open(node, subscriber, ClientKind::Subscriber);
        stored.mesh.subscribe(node, subscriber, b"a.c");
        for (topic, id) in [("a.a", "1"), ("a.b", "2"), ("a.c", "3"), ("z", "4")] {
            stored.publish(node, topic, id);
        }
        stored.publish(node, "a.a", "1");

        let returned = stored.start(disks.current);
        stored.publish(node, "a.a", "5");
        let shipping = stored.backlog(returned, "a", "shipping");
        assert_eq!(shipping, ["1", "2", "3", "5"], "{case}");
        assert_eq!(stored.backlog(node, "a.b", "billing"), ["2"], "{case}");
        assert_eq!(stored.missed(node), 0, "{case}");
    }
}

#[test]
fn a_group_gets_the_messages_from_before_its_consumer_joined_an_outdated_node() {
    let (mut stored, disks) = Stored::with_outdated_disk();
    let node = stored.start_all(vec![disks.outdated]);
    stored.publish(node, "a", "1");
    assert_eq!(stored.backlog(node, "a", "shipping"), [""; 0]);
    stored.start(disks.current);
    let late = stored.read(node);
    assert!(late.len() == 1 && late[0].ends_with(" a 1"), "{late:?}");
}

#[test]
fn a_group_that_begins_at_a_met_peer_gets_no_earlier_messages_but_reports_them() {
    let (mut stored, disks) = Stored::with_outdated_disk();
    let node = stored.start_all(vec![disks.outdated, Table::new()]);
    stored.publish(node, "a", "1");
    let peer = *stored.mesh.ids().last().unwrap();
    assert_eq!(stored.backlog(peer, "a", "audit"), [""; 0]);
    stored.pass(3);
    // An absent disk may know the group.
    assert_eq!((stored.read(peer).len(), stored.missed(node)), (0, 1));
}

#[test]
fn a_peer_counts_as_met_although_another_has_not_caught_up() {
    let (mut stored, disks) = Stored::with_outdated_disk();
    let peer = stored.start_all(vec![Table::new()]);
    let slow = stored.start_all(vec![disks.outdated]);
    let node = stored.boot(Table::new());
    stored.mesh.separated.insert((node, slow));
    stored.pass(2);
    stored.mesh.input(node, Input::Joined);
    stored.mesh.open(node, CLIENT, ClientKind::Dealer);
    stored.pass(1);
    stored.publish(node, "a", "1");
    assert!(!stored.mesh.nodes[&node].mesh().is_agreed());
    assert!(stored.copied_bytes(node) > 0);

    assert_eq!(stored.backlog(peer, "a", "audit"), [""; 0]);
}

#[test]
fn unacked_messages_count_as_missed_only_if_a_group_was_unknown() {
    for (is_outdated, missed) in [(true, 2), (false, 0)] {
        let (mut stored, disks) = Stored::with_outdated_disk();
        let first = match is_outdated {
            true => disks.outdated,
            false => disks.current.clone(),
        };
        let (node, publisher) = (stored.start_all(vec![first]), ClientId(2));
        stored.mesh.open(node, publisher, ClientKind::Publisher);
        for body in [b"1", b"2"] {
            stored.mesh.send_frames(node, publisher, &[b"a", body]);
        }
        stored.start(disks.current);
        assert_eq!(stored.missed(node), missed);
    }
}

#[test]
fn the_copies_are_freed_when_the_node_knows_all_groups() {
    let mut stored = Stored::new(2);
    stored.publish(1, "a", "1");
    assert_eq!(stored.copied_bytes(1), 0);

    let [first, second] = [1, 2].map(|it| stored.kill(it));
    let node = stored.start_all(vec![first]);
    stored.publish(node, "a", "2");
    assert!(stored.copied_bytes(node) > 0);
    stored.start(second);
    assert_eq!(stored.copied_bytes(node), 0);
}

#[test]
fn the_messages_beyond_the_budget_count_as_missed() {
    for (further_groups, delivered) in [(0, 10), (3, 5)] {
        let (mut stored, mut disks) = Stored::with_outdated_disk();
        let current = stored.start_all(vec![disks.current]);
        for group in 0..further_groups {
            stored.backlog(current, "a", &format!("group{group}"));
        }
        stored.send(current, &["$zmesh.push", "2", "jobs", "x"]);
        disks.current = stored.kill(current);

        let node = stored.start_all(vec![disks.outdated]);
        stored.mesh.input(node, Input::Memory(Some(64 << 20)));
        let body = "x".repeat(100_000);
        for id in 0..15 {
            stored.send(node, &["$zmesh.publish", &id.to_string(), "a", &body]);
            assert!(stored.copied_bytes(node) <= 1 << 20);
        }
        let returned = stored.start(disks.current);
        assert_eq!(stored.backlog(returned, "a", "shipping").len(), delivered);
        assert_eq!(stored.missed(node), 15 - delivered as u64);
    }
}
