//! What operators see of endpoints, and of programs that need one.

use chaos_tests::live::options::zmesh;
use chaos_tests::live::{Node, wait};
use zmq::{PUB, PUSH, SUB};

use super::{
    ANY_PORT, Site, bound, connected, endpoint, endpoints, free_address, send, wait_error,
    wait_state, wait_until,
};

/// The exit code and the output of a command.
fn run(command: &str, node: &Node) -> (Option<i32>, String) {
    let output = zmesh().args([command, "--node", &node.client]).output();
    let output = output.unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    (output.status.code(), text)
}

/// Waits until `doctor` prints this text, or no longer. Returns its exit code.
fn doctor(node: &Node, part: &str, is_printed: bool) -> Option<i32> {
    let mut last = (None, String::new());
    let is_met = wait::comes_true(|| {
        last = run("doctor", node);
        last.1.contains(part) == is_printed
    });
    assert!(is_met, "{part}: {}", last.1);
    last.0
}

#[test]
fn an_endpoint_that_is_down_appears_in_the_api_the_metrics_connections_and_doctor() {
    let address = free_address();
    let text = endpoint("connect", &address, PUB, "topic = \"feed\"")
        + &endpoint("bind", ANY_PORT, SUB, "prefixes = [\"a.\"]");
    let site = Site::start(&[&text, ""]);
    let node = site.node(0);
    let states = ["listening", "connected", "standby", "down"];
    let counts = || states.map(|it| node.metric("zmesh_endpoints", &format!("state=\"{it}\"")));
    let row = || {
        let (_, table) = run("connections", node);
        let row = table.lines().find(|it| it.starts_with("connect "));
        row.unwrap_or_else(|| panic!("{table}")).to_string()
    };
    let down = wait_error(node, 0, "start the program");
    assert_eq!([&*down.role, &down.address], ["connect", &address]);
    assert_eq!(
        down.socket.zip(down.name),
        Some(("PUB".into(), "feed".into()))
    );
    assert_eq!(endpoints(node)[1].prefixes, ["a."]);
    assert_eq!(counts(), [1, 0, 0, 1]);
    for part in [&address, "PUB", "feed", "down for", "start the program"] {
        assert!(row().contains(part), "{part}: {}", row());
    }
    let problem = format!("endpoint connect {address} of n1 is down");
    assert_eq!(doctor(site.node(1), &problem, true), Some(1));
    let _program = bound(PUB, &address);
    let up = wait_until(node, 0, "a connection", |it| it.connections == 1);
    assert!(up.state == "connected" && up.last_error.is_some(), "{up:?}");
    assert_eq!(counts(), [1, 1, 0, 0]);
    assert!(row().contains("connected for"), "{}", row());
    assert_eq!(node.clients()[0].endpoint, Some(address));
    doctor(site.node(1), &problem, false);
}

#[test]
fn a_wrong_socket_type_is_the_last_error() {
    let (_program, address) = bound(PUSH, ANY_PORT);
    let text = endpoint("connect", &address, PUB, "") + &endpoint("bind", ANY_PORT, PUB, "");
    let site = Site::start(&[&text]);
    // ZeroMQ may close the connection before it has told its type.
    let hints = ["the program has a PUSH socket", "check socket"];
    let wrong = wait_until(site.node(0), 0, "a hint", |it| {
        let error = it.last_error.as_deref().unwrap_or_default();
        hints.iter().any(|hint| error.contains(hint))
    });
    assert!(wrong.is_down());
    let _other = connected(PUSH, &site.address(0, 1));
    wait_error(site.node(0), 1, "this port is for PUB sockets");
}

#[test]
fn doctor_notes_nodes_at_the_same_publisher_unless_they_have_failover() {
    let (_program, address) = bound(PUB, ANY_PORT);
    let text = |more| endpoint("connect", &address, PUB, more);
    let site = Site::start(&[&text(""), &text("")]);
    for node in &site.mesh.nodes {
        wait_state(node, 0, "connected");
    }
    let note = format!("n1 n2 connect to the same publisher {address}");
    doctor(site.node(0), &note, true);
    for node in [0, 1] {
        site.reload(node, &text("failover = true"));
    }
    doctor(site.node(0), &note, false);
}

#[test]
fn doctor_suggests_an_endpoint_for_a_pusher_that_names_no_queue() {
    let site = Site::start(&["", ""]);
    let pusher = connected(PUSH, &site.node(0).endpoint());
    for number in 0..100 {
        send(&pusher, &[&format!("{{\"job\":{number}}}")]);
    }
    let note = " queues have only got tasks of one frame";
    doctor(site.node(1), note, true);
    doctor(site.node(1), "[[endpoint]] with socket = \"PUSH\"", true);
}
