//! Resends and wrong clocks bring no value back after a network partition, and lost ones end.

use std::time::Duration;

use chaos_tests::sim::disk::DiskPlan;
use chaos_tests::sim::faults::Absence;
use chaos_tests::sim::network::HostId;

use super::scripts::{FIRST, Mesh, NAMES};

const PUBLISH: &str = "$zmesh.publish";

/// Writes some values in a whole mesh, and some while the first node is cut off.
fn check(skews: [u64; 4], before: &[&str], isolated: &[&str]) {
    let mut mesh = Mesh::start_with(4, |plan| {
        plan.site.skews = skews.map(Duration::from_secs).into();
        plan.values.keep = 1;
    });
    before.iter().for_each(|it| mesh.send_to_all(PUBLISH, it));
    (mesh.0).take_away(HostId(0), Absence::Cut, Duration::from_secs(43));
    mesh.0.enter_script();
    mesh.run(35.0);
    isolated.iter().for_each(|it| mesh.send_to_all(PUBLISH, it));
    mesh.run(30.0);
    let client = mesh.command(FIRST, &[b"$zmesh.get", b"v."]);
    let values = mesh.0.receive(client);
    assert_eq!(values.iter().filter(|it| it[2] == "new").count(), NAMES);
}

#[test]
fn a_resend_at_an_isolated_node_replaces_no_later_value() {
    check([0; 4], &["old", "new"], &["old"]);
}

#[test]
fn fast_clocks_undo_no_value_of_an_isolated_node() {
    check([0, 3600, 3600, 3600], &["old"], &["new"]);
}

#[test]
fn a_value_returns_that_a_resend_has_overwritten_at_an_isolated_node() {
    check([0; 4], &["old"], &["new", "old"]);
}

/// Its disk must have the overwritten values, and keep their keys for longer than usual.
#[test]
fn such_a_value_also_returns_after_a_restart_of_that_node() {
    for wait in [1, 150] {
        let mut mesh = Mesh::start_with(3, |plan| {
            (plan.disks, plan.values.keep) = (DiskPlan::everywhere(3), 1);
        });
        mesh.send_to_all(PUBLISH, "old");
        (mesh.0).take_away(HostId(0), Absence::Cut, Duration::from_secs(60 + wait));
        mesh.0.enter_script();
        mesh.run(35.0);
        mesh.send_to_all(PUBLISH, "new");
        mesh.send_to_all(PUBLISH, "old");
        mesh.run(wait as f64);
        // Each write of the disk erases old keys.
        mesh.command(
            FIRST,
            &["$zmesh.push", "id", "q.other", "x"].map(str::as_bytes),
        );
        mesh.0.kill(FIRST);
        let node = mesh.0.start(HostId(0), false);
        mesh.run(50.0);
        let client = mesh.command(node, &[b"$zmesh.get", b"v."]);
        let values = mesh.0.receive(client);
        assert_eq!(values.iter().filter(|it| it[2] == "new").count(), NAMES);
    }
}

#[test]
fn a_subscriber_gets_a_deletion_for_each_lost_value() {
    let mut mesh = Mesh::start(4, 0);
    let subscriber = mesh.0.connect_subscriber(FIRST, &["v."]);
    mesh.send_to_all(PUBLISH, "value");
    assert_eq!(mesh.0.receive(subscriber).len(), NAMES);
    mesh.kill_all_but_first();
    let lost = NAMES - mesh.node(FIRST).core.values().stats().topics;
    let deletions = mesh.0.receive(subscriber);
    assert!(lost > 0 && deletions.iter().all(|it| it[1].is_empty()));
    assert_eq!(deletions.len(), lost);
}
