//! A script for each open fault. It shows the fault as a client or an operator meets it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chaos_tests::sim::process::ProcessId;
use chaos_tests::sim::watch::OpenFault;
use clap::ValueEnum;

use super::scripts::{FIRST, Mesh, NAMES};

const PUBLISH: &str = "$zmesh.publish";

#[test]
fn each_open_fault_shows_in_its_script() {
    let mut fixed = OpenFault::value_variants().to_vec();
    fixed.retain(|fault| !match fault {
        OpenFault::DrainHidesLostValues => drain_hides_lost_values(),
        OpenFault::GetHidesMissingValues => get_hides_missing_values(),
        OpenFault::SubscriberKeepsLostValue => subscriber_keeps_lost_value(),
    });
    assert_eq!(fixed, [], "remove these, and turn their scripts into tests");
}

/// All values, unless the get fails.
fn get(mesh: &mut Mesh) -> Option<Vec<Bytes>> {
    let client = mesh.command(FIRST, &[b"$zmesh.get", b"v."]);
    let mut messages = mesh.0.receive(client);
    messages.pop().filter(|it| it[0] == "$zmesh.end")?;
    Some(messages.into_iter().map(|it| it[2].clone()).collect())
}

fn drain_hides_lost_values() -> bool {
    let mut mesh = Mesh::start(3, 0);
    mesh.send_to_all(PUBLISH, "value");
    for id in mesh.0.ids() {
        mesh.0.leave(id);
    }
    let (end, mut reported) = (mesh.0.now + Duration::from_secs(40), BTreeMap::new());
    while mesh.0.step(end) {
        for id in mesh.0.ids() {
            reported.insert(id, mesh.node(id).core.kept().topics_left());
        }
    }
    reported.values().sum::<usize>() < NAMES
}

fn get_hides_missing_values() -> bool {
    let mut mesh = Mesh::start(4, 4);
    mesh.send_to_all(PUBLISH, "value");
    mesh.kill_all_but_first();
    get(&mut mesh).is_some_and(|it| it.len() < NAMES)
}

fn subscriber_keeps_lost_value() -> bool {
    let mut mesh = Mesh::start(4, 0);
    let subscriber = mesh.0.connect_subscriber(FIRST, &["v."]);
    mesh.send_to_all(PUBLISH, "value");
    assert_eq!(mesh.0.receive(subscriber).len(), NAMES);
    mesh.kill_all_but_first();
    mesh.node(FIRST).core.kept().stats().topics < NAMES && mesh.0.receive(subscriber).is_empty()
}
