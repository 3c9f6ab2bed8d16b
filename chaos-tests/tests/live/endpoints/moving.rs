//! A program that binds comes late, restarts, and moves to other hosts under its name.

use std::fs;
use std::net::TcpListener;

use chaos_tests::live::network::Network;
use chaos_tests::live::wait;
use zmq::{PUB, PULL, PUSH, REP, REQ, SUB};

use super::{
    Site, bound, connected, endpoint, endpoints, next_text, reach, send, subscribed, wait_error,
    wait_state,
};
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

/// With pauses that grow, these attempts would take longer than a test waits.
#[test]
fn a_node_does_not_slow_down_while_its_program_is_away() {
    let forwarder = TcpListener::bind("127.0.0.1:0").unwrap();
    forwarder.set_nonblocking(true).unwrap();
    let address = format!("tcp://{}", forwarder.local_addr().unwrap());
    let _site = Site::start(&[&endpoint("connect", &address, PUB, "")]);
    let mut attempts = 0;
    wait::until_true("an attempt for each second of this wait", || {
        attempts += u64::from(forwarder.accept().is_ok());
        attempts > wait::TIMEOUT.as_secs()
    });
}

#[test]
fn a_reply_and_a_written_task_outlast_an_outage_of_the_programs_host() {
    let mut network = Network::new(2);
    let (home, far) = (network.host(0).clone(), network.host(1).clone());
    let bind = |kind| bound(kind, &format!("tcp://{}:0", far.address));
    let [(server, first), (puller, second)] = far.namespace.inside(|| [REP, PULL].map(bind));
    let text = endpoint("connect", &first, REP, "service = \"s\"")
        + &endpoint("connect", &second, PULL, "queue = \"q\"")
        + "[[service]]\nname = \"s\"\ndeadline = \"1h\"";
    let site = Site::start_with(&[&text], |it| it.on(&home, [0; 3]));
    let node = site.node(0);
    let client = |kind| connected(kind, &node.endpoint());
    let [requester, pusher] = home.namespace.inside(|| [REQ, PUSH].map(client));
    node.wait_workers("s", 1);
    wait_state(node, 1, "connected");
    send(&requester, &["s", "request"]);
    assert_eq!(next_text(&server), ["request"]);
    network.isolate(&[1]);
    send(&pusher, &["q", "task"]);
    wait_error(node, 0, "the network to it");
    network.heal();
    send(&server, &["reply"]);
    assert_eq!(next_text(&requester), ["reply"]);
    assert_eq!(next_text(&puller), ["task"]);
    assert_eq!(endpoints(node)[1].last_error, None);
}
