//! A program that binds comes late, restarts, and moves to other hosts under its name.

use std::fs;

use chaos_tests::live::network::Network;
use zmq::{PUB, SUB};

use super::{Site, bound, connected, endpoint, reach, subscribed, wait_error};
use crate::networks::with_files;

#[test]
fn messages_flow_again_after_a_program_has_started_restarted_moved_and_lost_its_host() {
    let mut network = Network::new(4);
    let folder = tempfile::tempdir().unwrap();
    let [hosts, switch] = ["hosts", "nsswitch.conf"].map(|it| folder.path().join(it));
    fs::write(&hosts, "").unwrap();
    fs::write(&switch, "hosts: files\n").unwrap();
    let files = [(&*hosts, "/etc/hosts"), (&*switch, "/etc/nsswitch.conf")];
    // The node only reads from one socket, and has unacked bytes for the other when its host dies.
    let text = endpoint(
        "connect",
        "tcp://program.test:7000",
        PUB,
        "topic = \"from\"",
    ) + &endpoint("connect", "tcp://program.test:7001", SUB, "topic = \"to\"");
    let home = network.host(0).clone();
    let site = Site::start_with(&[&text, ""], |it| with_files(it.on(&home, [0; 3]), &files));
    let client = |kind| connected(kind, &site.node(1).endpoint());
    let (sender, reader) = home.namespace.inside(|| (client(PUB), client(SUB)));
    let reader = subscribed(reader, "from");
    let name = |network: &Network, host| {
        let line = format!("{} program.test\n", network.host(host).address);
        fs::write(&hosts, line).unwrap();
    };
    let run_at = |network: &Network, host| {
        let bind = || (bound(PUB, "tcp://*:7000").0, bound(SUB, "tcp://*:7001").0);
        let (publisher, subscriber) = network.host(host).namespace.inside(bind);
        let subscriber = subscribed(subscriber, "");
        reach(&sender, &subscriber, &["to"]);
        reach(&publisher, &reader, &[]);
        (publisher, subscriber)
    };
    wait_error(site.node(0), 0, "check the name of the host");
    name(&network, 1);
    wait_error(site.node(0), 0, "start the program");
    drop(run_at(&network, 1));
    drop(run_at(&network, 1));
    name(&network, 2);
    let _vanishing = run_at(&network, 2);
    network.isolate(&[2]);
    name(&network, 3);
    run_at(&network, 3);
}
