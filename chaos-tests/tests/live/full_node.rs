//! A node with `max-connections` clients refuses more of them, but still answers HTTP.

use chaos_tests::live::raw::{Raw, greeting};
use chaos_tests::live::socket::subscriber;
use chaos_tests::live::{Mesh, http, wait};

#[test]
fn a_full_node_refuses_clients_but_answers_http() {
    let mesh = Mesh::start_with(1, &["--max-connections", "3"]);
    let node = &mesh.nodes[0];
    let context = zmq::Context::new();
    let connect = |_| subscriber(&context, node.endpoint(), &["A"]);
    let clients: Vec<zmq::Socket> = (0..3).map(connect).collect();
    let before = node.closed("too_many_connections");
    let mut fourth = Raw::connect(&node.client);
    fourth.send(&greeting(0));
    assert!(fourth.until_closed().is_empty(), "it is refused");
    wait::until_true("it to be counted", || {
        node.closed("too_many_connections") > before
    });
    for path in ["/livez", "/readyz", "/metrics"] {
        assert_eq!(http::page(&node.client, path).unwrap().0, 200, "{path}");
    }
    assert_eq!(node.clients().len(), clients.len());
    let checked = crate::jobs::run(node, &["check"]);
    let warning = b"ZMESH WARNING - n1 refuses new clients";
    assert!(checked.stdout.starts_with(warning), "{checked:?}");
}

#[test]
fn probes_are_answered_while_idle_connections_and_streams_take_all_slots() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let starts = [
        "GET /api/v1/stream HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "GET /",
    ];
    let open = |start: &&str| {
        let mut raw = Raw::connect(&node.client);
        raw.send(start.as_bytes());
        raw
    };
    let _held: Vec<Raw> = starts.iter().cycle().take(600).map(open).collect();
    for path in ["/livez", "/readyz"] {
        assert_eq!(http::page(&node.client, path).unwrap().0, 200, "{path}");
    }
}
