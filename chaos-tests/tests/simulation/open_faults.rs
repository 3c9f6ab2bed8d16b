//! A script for each open fault. It shows the fault as a client or an operator meets it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chaos_tests::sim::faults::Absence;
use chaos_tests::sim::network::HostId;
use chaos_tests::sim::process::ProcessId;
use chaos_tests::sim::watch::OpenFault;
use clap::ValueEnum;

use super::scripts::{FIRST, Mesh, NAMES};

const PUBLISH: &str = "$zmesh.publish";

#[test]
fn each_open_fault_shows_in_its_script() {
    let mut fixed = OpenFault::value_variants().to_vec();
    fixed.retain(|fault| !match fault {
        OpenFault::ResendReplacesLaterValue => resend_replaces_later_value(),
        OpenFault::FastClockUndoesValue => fast_clock_undoes_value(),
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

fn isolate(mesh: &mut Mesh, host: u16, seconds: u64) {
    let time = Duration::from_secs(seconds);
    mesh.0.take_away(HostId(host), Absence::Cut, time);
    mesh.0.enter_script();
}

/// The first attempt waits at a node that is cut off, and the second is acked on a third side.
fn resend_replaces_later_value() -> bool {
    let mut mesh = Mesh::start_with(3, |_| ());
    isolate(&mut mesh, 2, 90);
    mesh.run(35.0);
    isolate(&mut mesh, 1, 35);
    mesh.send_without_acks(ProcessId(2), PUBLISH, "old");
    let resender = mesh.send_without_acks(ProcessId(3), PUBLISH, "old");
    mesh.run(0.5);
    assert_eq!(mesh.0.receive(resender).len(), NAMES);
    let writer = mesh.send_without_acks(FIRST, PUBLISH, "new");
    mesh.run(80.0);
    let acks = mesh.0.receive(writer).into_iter();
    assert_eq!(acks.filter(|it| it[0] == "$zmesh.published").count(), NAMES);
    get(&mut mesh).is_some_and(|it| it.contains(&"old".into()))
}

fn fast_clock_undoes_value() -> bool {
    let skews = [0, 3600, 3600, 3600].map(Duration::from_secs);
    let mut mesh = Mesh::start_with(4, |plan| plan.site.skews = skews.into());
    mesh.send_to_all(PUBLISH, "old");
    isolate(&mut mesh, 0, 40);
    mesh.run(35.0);
    mesh.send_to_all(PUBLISH, "new");
    mesh.run(30.0);
    get(&mut mesh).is_some_and(|it| it.contains(&"old".into()))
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
