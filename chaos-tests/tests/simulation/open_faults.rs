//! A script for each open fault. It shows the fault as a client or an operator meets it.

use chaos_tests::sim::watch::OpenFault;
use clap::ValueEnum;

use super::scripts::{FIRST, Mesh, NAMES};

const PUBLISH: &str = "$zmesh.publish";

#[test]
fn each_open_fault_shows_in_its_script() {
    let mut fixed = OpenFault::value_variants().to_vec();
    fixed.retain(|fault| !match fault {
        OpenFault::SubscriberKeepsLostValue => subscriber_keeps_lost_value(),
    });
    assert_eq!(fixed, [], "remove these, and turn their scripts into tests");
}

fn subscriber_keeps_lost_value() -> bool {
    let mut mesh = Mesh::start(4, 0);
    let subscriber = mesh.0.connect_subscriber(FIRST, &["v."]);
    mesh.send_to_all(PUBLISH, "value");
    assert_eq!(mesh.0.receive(subscriber).len(), NAMES);
    mesh.kill_all_but_first();
    mesh.node(FIRST).core.kept().stats().topics < NAMES && mesh.0.receive(subscriber).is_empty()
}
