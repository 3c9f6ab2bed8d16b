//! What the console asks for: searches, findings, tails, and the end of a connection.

use chaos_tests::live::raw::Raw;
use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use serde_json::Value;

use super::{call, post};

fn get(node: &Node, path: &str) -> Value {
    let (status, text) = call(node, &format!("GET {path}")).send().text();
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

#[test]
fn many_queues_hide_nothing_and_are_searched_in_pages() {
    let (mesh, context) = (Mesh::start(2), zmq::Context::new());
    let node = &mesh.nodes[0];
    let pusher = connect(&context, zmq::PUSH, &[node.endpoint()]);
    for number in (0..300).chain([123]) {
        pusher
            .send_multipart([format!("q{number:03}").as_str(), "x"], 0)
            .unwrap();
    }
    post(node, "push?queue=z", "x");
    let worker = connect(&context, zmq::DEALER, &[node.endpoint()]);
    worker.send_multipart(["$zmesh.work", "z", "1"], 0).unwrap();
    let id = receive(&worker, TIMEOUT).unwrap().remove(0);
    worker
        .send_multipart([b"$zmesh.reject", &id[..], b"no"], 0)
        .unwrap();
    let summary = wait::until("both totals", || {
        let text = get(node, "summary").to_string();
        (text.contains("1 dead letter") && text.contains("301 tasks wait")).then_some(text)
    });
    assert!(summary.len() < 20_000, "{summary}");
    for (query, first, total, waiting) in [
        ("", "z", 301, 301.0),
        ("sort=waiting", "q123", 301, 301.0),
        ("sort=name&reverse=true&offset=2", "q298", 301, 301.0),
        ("text=Q12", "q120", 10, 11.0),
        ("name=q007", "q007", 1, 1.0),
    ] {
        let page = get(node, &format!("search?limit=1&{query}"));
        assert!(
            page["items"][0]["name"] == first && page["items"][1].is_null(),
            "{page}"
        );
        assert!(
            page["total"] == total && page["sums"]["waiting"] == waiting,
            "{page}"
        );
    }
    assert_eq!(call(node, "GET search?sort=typo").send().status, 400);
}

#[test]
fn a_client_of_another_node_is_found_and_disconnected() {
    let mesh = Mesh::start(2);
    let (node, mut client) = (&mesh.nodes[0], Raw::subscriber(&mesh.nodes[1], "A"));
    let address = client.stream.local_addr().unwrap();
    let found = get(node, &format!("search?kind=clients&text={address}"));
    let id = &found["items"][0]["connection"]["id"];
    let former = format!("DELETE connections?node=n2&id={id}&peer=127.0.0.1:1");
    assert_eq!(call(node, &former).send().status, 404);
    let disconnect = || call(node, &format!("DELETE connections?node=n2&id={id}")).send();
    assert_eq!(disconnect().status, 200);
    client.until_closed();
    wait::until_true("its end", || disconnect().status == 404);
    assert_eq!(
        get(node, "node?node=n2")["closed_connections"]["operator"],
        1
    );
}

#[test]
fn a_tail_keeps_only_a_sample_and_blocks_no_publisher() {
    let mesh = Mesh::start_with(1, &["--queue", "A=block:64KiB"]);
    let (node, context) = (&mesh.nodes[0], zmq::Context::new());
    let reader = subscriber(&context, node.endpoint(), &["A"]);
    let (sender, body) = (publisher(&context, node.endpoint()), "ä".repeat(25_000));
    // On a busy machine, a tail can end before it is asked again.
    let sample = wait::until("a tail that has seen far more than a queue holds", || {
        let id = get(node, "tail?prefix=A")["id"].take();
        for _ in 0..80 {
            sender.send_multipart(["A", &body], 0).unwrap();
        }
        for _ in 0..80 {
            receive_data(&reader, TIMEOUT).unwrap();
        }
        let sample = get(node, &format!("tail?prefix=A&id={id}"));
        (sample["received"].as_u64() > Some(60)).then_some(sample)
    });
    assert_eq!(sample["messages"].as_array().unwrap().len(), 50);
    assert_eq!(sample["messages"][0]["frames"][1], "ä".repeat(999));
    assert_eq!(sample["messages"][0]["truncated"], true);
}
