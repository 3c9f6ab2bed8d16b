//! Groups that come from a disk or a backup.

use zmesh_core::core::{ClientKind, Input, START_WAIT};
use zmesh_core::disk::Rows;
use zmesh_core::mesh::{ClientId, Instance};
use zmesh_core::pubsub::DropReason::{self, InterestUnknown};

use super::{CLIENT, Stored, Table, write};
use crate::support::topology;

impl Stored {
    /// The group for `a` has a credit, and that for `b` has none.
    fn with_groups(nodes: usize) -> Self {
        let mut stored = Self::new(nodes);
        stored.send(1, &["$zmesh.subscribe", "a", "billing", "9"]);
        stored.send(1, &["$zmesh.subscribe", "b", "audit"]);
        stored
    }

    /// Restarts the only node.
    fn replace(&mut self, node: u64) -> u64 {
        let node = self.restart(node);
        self.forget_predecessor(node);
        node
    }

    /// Gossip does not list a replaced process as dead.
    fn forget_predecessor(&mut self, node: u64) {
        let all = self.mesh.ids();
        self.mesh
            .input(node, Input::Topology(topology(node, &all, &all)));
    }

    /// Whether each group gets a message.
    fn collects(&mut self, node: u64) -> [bool; 2] {
        ["a", "b"].map(|topic| {
            let id = self.mesh.now.as_secs().to_string();
            let answers = self.send(node, &["$zmesh.publish", &id, topic, "x"]);
            answers.contains(&format!("$zmesh.published {id} 1"))
        })
    }

    fn expired(&self, node: u64) -> Vec<&[u8]> {
        self.mesh.nodes[&node].router().expired_groups().collect()
    }
}

#[test]
fn a_disk_remembers_credits_and_warnings() {
    let mut stored = Stored::with_groups(1);
    let node = stored.replace(1);
    assert_eq!(stored.collects(node), [true; 2]);
    stored.pass(30);
    let node = stored.replace(node);
    assert_eq!(stored.expired(node), [b"$group.billing a"]);
    assert_eq!(stored.collects(node), [false; 2]);
}

#[test]
fn a_node_that_starts_without_its_seeds_keeps_the_groups_with_a_credit() {
    let mut stored = Stored::with_groups(1);
    let node = stored.replace(1);
    stored.mesh.at(node, |it, now| {
        it.handle_silent_seeds(&["b:5556".into()], now)
    });
    stored.pass(700);
    assert_eq!(stored.collects(node), [true, false]);
}

#[test]
fn a_node_that_misses_the_members_on_its_disk_keeps_its_groups_until_they_are_forgotten() {
    let mut stored = Stored::with_groups(1);
    let mut table = stored.kill(1);
    write(&mut table, &Rows::of_members(["b".into()]));
    let node = stored.boot(table);
    stored.forget_predecessor(node);
    stored.pass(START_WAIT.as_secs() + 2);
    stored.mesh.input(node, Input::Joined);
    stored.mesh.open(node, CLIENT, ClientKind::Dealer);
    stored.pass(60);
    assert_eq!(stored.collects(node), [true, false]);
    stored.mesh.at(node, |it, now| it.forget_member("b", now));
    stored.pass(32);
    assert_eq!(stored.expired(node), [b"$group.billing a"]);
}

#[test]
fn the_groups_of_a_backup_collect_messages() {
    // Only the first page names them. Without it, the backup is like one of 0.2.1.
    for (cursor, collects) in [(&[][..], [true; 2]), (&[0; 3], [true, false])] {
        let (mut source, mut table, mut rows) =
            (Stored::with_groups(1), Table::new(), Rows::default());
        source.send(1, &["$zmesh.publish", "1", "a", "x"]);
        let page = source
            .mesh
            .at(1, |it, now| it.read_backup(cursor, None, now));
        write(&mut table, &page.unwrap().rows);
        table.iter().for_each(|it| rows.read(it.0, it.1).unwrap());
        let mut target = Stored::new(1);
        for part in rows.into_parts() {
            target.mesh.at(1, |it, now| it.add_backup(part, false, now));
        }
        assert_eq!(target.collects(1), collects);
        target.pass(30);
        assert_eq!(target.expired(1), [b"$group.billing a"]);
    }
}

#[test]
fn an_unsubscribed_prefix_still_yields_after_a_restart() {
    let mut stored = Stored::with_groups(1);
    stored.send(1, &["$zmesh.unsubscribe", "a", "billing"]);
    let node = stored.replace(1);
    stored.send(node, &["$zmesh.subscribe", "", "billing", "9"]);
    let answers = stored.send(node, &["$zmesh.publish", "1", "a", "x"]);
    assert!(answers.iter().any(|it| it.ends_with(" a x")), "{answers:?}");
}

#[test]
fn a_returning_disk_does_not_repeat_a_message_that_has_moved_to_another_prefix() {
    for prefixes in [&["abc", "ab"][..], &["abc", "ab", "abc"]] {
        let mut stored = Stored::new(2);
        stored.send(1, &["$zmesh.subscribe", "abc", "billing", "9"]);
        stored.send(1, &["$zmesh.publish", "1", "abc", "x"]);
        let outdated = stored.kill(2);

        let mut delivered = Vec::new();
        for prefix in &prefixes[1..] {
            stored.mesh.input(1, Input::ClientClosed(CLIENT));
            stored.mesh.open(1, CLIENT, ClientKind::Dealer);
            stored.send(1, &["$zmesh.subscribe", prefix, "billing", "9"]);
            stored.pass(35);
            delivered = stored.read(1);
            assert_eq!(delivered.len(), 1, "{prefixes:?}");
        }
        let id = delivered[0].strip_suffix(" abc x").unwrap();
        stored.send(1, &["$zmesh.done", id]);

        // The idempotency key expires, which would hide the repetition.
        stored.forget_predecessor(1);
        stored.pass(300);
        stored.start(outdated);
        stored.pass(60);
        assert_eq!(stored.read(1), [""; 0], "{prefixes:?}");
    }
}

#[test]
fn a_disk_brings_its_groups_to_a_node_that_has_started_empty() {
    let mut stored = Stored::with_groups(1);
    let table = stored.kill(1);
    let empty = stored.start(Table::new());
    stored.start(table);
    assert_eq!(stored.collects(empty), [true; 2]);
}

#[test]
fn a_cut_off_node_counts_the_messages_for_an_unheard_group_after_both_sides_have_restarted() {
    for (topic, missed) in [("new", 1), ("a", 0), ("other", 0)] {
        let mut stored = Stored::with_groups(2);
        let outdated = stored.kill(2);
        stored.send(1, &["$zmesh.subscribe", "new", "shipping", "9"]);
        let current = stored.kill(1);
        let alone = stored.boot(outdated);
        stored.pass(START_WAIT.as_secs() + 2);
        stored.mesh.input(alone, Input::Joined);
        stored.mesh.open(alone, CLIENT, ClientKind::Dealer);
        stored.pass(3);
        assert!(stored.send(alone, &["$zmesh.publish", "1", topic, "x"])[0].contains("published"));
        let outdated = stored.kill(alone);
        let [node, _] = [outdated, current].map(|it| stored.boot(it));
        stored.pass(START_WAIT.as_secs() + 5);
        let dropped = stored.mesh.nodes[&node].router().stats().dropped;
        assert_eq!(dropped[InterestUnknown as usize], missed, "{topic}");
    }
}

#[test]
fn a_group_that_begins_behind_a_cut_is_reported_if_either_side_restarts() {
    for (restarted, is_new, missed) in [(1, true, 1), (2, true, 1), (1, false, 0), (2, false, 0)] {
        let mut stored = Stored::with_groups(2);
        stored.mesh.separated.extend([(1, 2), (2, 1)]);
        for (node, other) in [(1, 2), (2, 1)] {
            let mut view = topology(node, &[node].into(), &[node].into());
            view.dead.insert(Instance(other));
            stored.mesh.input(node, Input::Topology(view));
        }
        stored.pass(3);
        let (prefix, group) = if is_new {
            ("new", "shipping")
        } else {
            ("a", "billing")
        };
        stored.send(2, &["$zmesh.subscribe", prefix, group, "9"]);
        stored.restart(restarted);
        let nodes = stored.mesh.ids();
        nodes.iter().for_each(|it| stored.forget_predecessor(*it));
        stored.pass(3);
        let count = |it| stored.mesh.nodes[it].router().stats().dropped[InterestUnknown as usize];
        assert_eq!(nodes.iter().map(count).sum::<u64>(), missed, "{restarted}");
    }
}

/// A node with `min-copies = 2` has joined while its seed was silent.
fn without_seed(stored: &mut Stored, table: Table) -> u64 {
    let node = stored.boot(table);
    stored.forget_predecessor(node);
    stored.mesh.input(node, Input::MinCopies(2));
    stored.mesh.at(node, |it, now| {
        it.handle_silent_seeds(&["b:5556".into()], now)
    });
    stored.pass(START_WAIT.as_secs() + 2);
    stored.mesh.input(node, Input::Joined);
    stored.mesh.open(node, CLIENT, ClientKind::Dealer);
    node
}

#[test]
fn a_node_with_a_new_disk_acks_nothing_until_it_knows_the_groups() {
    let mut stored = Stored::with_groups(1);
    let seed = stored.kill(1);
    let node = without_seed(&mut stored, Table::new());
    for id in ["1", "2"] {
        assert_eq!(stored.send(node, &["$zmesh.publish", id, "a", id]), [""; 0]);
    }
    let seed = stored.start(seed);
    let acks = ["$zmesh.published 1 1", "$zmesh.published 2 1"];
    assert_eq!(stored.read(node), acks);
    let all = stored.send(seed, &["$zmesh.subscribe", "a", "billing", "9"]);
    let messages = all[1..].iter().filter_map(|it| it.rsplit_once(" a "));
    assert_eq!(
        Vec::from_iter(messages.map(|it| it.1)),
        ["1", "2"],
        "{all:?}"
    );
}

#[test]
fn the_subscribers_of_a_node_with_a_new_disk_do_not_wait_for_its_seeds() {
    let mut stored = Stored::new(0);
    let (node, subscriber) = (without_seed(&mut stored, Table::new()), ClientId(2));
    stored.mesh.open(node, subscriber, ClientKind::Subscriber);
    stored.mesh.subscribe(node, subscriber, b"a");
    assert_eq!(
        stored.send(node, &["$zmesh.publish", "1", "a", "x"]),
        [""; 0]
    );
    assert_eq!(stored.mesh.read(node, subscriber).len(), 1);
    stored.mesh.input(node, Input::MinCopies(1));
    assert_eq!(stored.read(node), ["$zmesh.published 1 1"]);
}

#[test]
fn the_wait_for_the_groups_ends_with_a_timeout_or_a_drain() {
    for drains in [false, true] {
        let mut stored = Stored::new(0);
        let node = without_seed(&mut stored, Table::new());
        stored.send(node, &["$zmesh.publish", "1", "a", "x"]);
        let undone = |it: &Stored| it.mesh.nodes[&node].router().stats().undone_bytes;
        assert!(undone(&stored) > 0);
        let age = stored.mesh.nodes[&node]
            .router()
            .longest_ack(stored.mesh.now);
        assert!(!age.is_zero());
        match drains {
            true => stored.mesh.input(node, Input::Leaving),
            false => stored.pass(30),
        }
        let answers = stored.read(node);
        assert!(
            answers[0].starts_with("$zmesh.error timeout"),
            "{answers:?}"
        );
        assert_eq!(undone(&stored), 0);
    }
}

#[test]
fn a_node_whose_disk_remembers_the_mesh_acks_ordinary_messages_alone() {
    let mut stored = Stored::with_groups(1);
    let mut table = stored.kill(1);
    write(&mut table, &Rows::of_members(["b".into()]));
    let node = without_seed(&mut stored, table);
    let acks = stored.send(node, &["$zmesh.publish", "1", "news", "x"]);
    assert_eq!(acks, ["$zmesh.published 1 0"]);
}

#[test]
fn a_node_with_a_new_disk_waits_for_the_groups_of_a_member_that_is_still_starting() {
    let mut stored = Stored::with_groups(1);
    let mut table = stored.kill(1);
    write(&mut table, &Rows::of_members(["absent".into()]));
    let (seed, node) = (stored.boot(table), stored.boot(Table::new()));
    stored.mesh.input(node, Input::MinCopies(2));
    stored.pass(3);
    stored.mesh.input(node, Input::Joined);
    stored.mesh.open(node, CLIENT, ClientKind::Dealer);
    assert_eq!(
        stored.send(node, &["$zmesh.publish", "1", "a", "x"]),
        [""; 0]
    );
    stored.pass(START_WAIT.as_secs());
    stored.mesh.input(seed, Input::Joined);
    assert_eq!(stored.read(node), ["$zmesh.published 1 1"]);
}

fn dropped(stored: &Stored, reason: DropReason) -> u64 {
    let all = stored.mesh.nodes.values().map(|it| it.router().stats());
    all.map(|it| it.dropped[reason as usize]).sum()
}

#[test]
fn a_held_message_that_a_reload_releases_counts_as_missed() {
    let mut stored = Stored::with_groups(1);
    let seed = stored.kill(1);
    let node = without_seed(&mut stored, Table::new());
    stored.send(node, &["$zmesh.publish", "1", "a", "x"]);
    stored.mesh.input(node, Input::MinCopies(1));
    assert_eq!(stored.read(node), ["$zmesh.published 1 0"]);
    let table = stored.kill(node);
    stored.boot(table);
    stored.boot(seed);
    stored.pass(START_WAIT.as_secs() + 5);
    assert_eq!(dropped(&stored, InterestUnknown), 1);
}

#[test]
fn a_disk_reports_that_several_nodes_have_run_without_its_groups() {
    for (newcomers, losses) in [(1, 0), (2, 1)] {
        let mut stored = Stored::with_groups(1);
        let seed = stored.kill(1);
        let first = stored.start(Table::new());
        stored.forget_predecessor(first);
        if newcomers == 2 {
            let second = stored.start(Table::new());
            stored.forget_predecessor(second);
        }
        stored.start(seed);
        assert_eq!(dropped(&stored, InterestUnknown), losses, "{newcomers}");
    }
}

#[test]
fn two_nodes_count_the_messages_for_a_group_that_only_an_absent_disk_knows() {
    let mut stored = Stored::new(3);
    let outdated = stored.kill(3);
    stored.pass(3);
    stored.send(1, &["$zmesh.subscribe", "a", "billing", "9"]);
    stored.send(1, &["$zmesh.publish", "1", "a", "x"]);
    let current = stored.kill(2);
    stored.kill(1);
    let nodes = [outdated, Table::new()].map(|it| stored.boot(it));
    stored.pass(START_WAIT.as_secs() + 2);
    for node in nodes {
        stored.mesh.input(node, Input::Joined);
        stored.mesh.open(node, CLIENT, ClientKind::Dealer);
    }
    stored.pass(3);
    let acks = stored.send(nodes[0], &["$zmesh.publish", "2", "a", "x"]);
    assert_eq!(acks, ["$zmesh.published 2 0"]);
    let [outdated, _] = nodes.map(|it| stored.kill(it));
    stored.boot(outdated);
    stored.boot(current);
    stored.pass(START_WAIT.as_secs() + 5);
    assert_eq!(dropped(&stored, InterestUnknown), 1);
}
