//! Event streams and POST requests.

use std::thread;

use chaos_tests::live::socket::{connect, publisher, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::web::Call;
use chaos_tests::live::{Mesh, Node};
use serde_json::json;
use zmesh_node::report::Connection;

use super::{call, post, subscribe};

#[test]
fn a_stream_has_last_values_then_ready_then_messages() {
    let mesh = Mesh::start_with(2, &["--topic", "STOCK.=keep=1"]);
    let [one, other] = [&mesh.nodes[0], &mesh.nodes[1]];
    post(one, "publish?topic=STOCK.A", "1\n2");
    let mut stream = call(other, "GET subscribe?prefix=STOCK.&prefix=%5Cxff").send();
    let value = json!({"topic": "STOCK.A", "frames": ["1\n2"]});
    assert_eq!(stream.until_ready(), [value]);
    assert_eq!(
        post(one, "publish?topic=%ff", [0xfe, 0]),
        r#"{"receivers":1}"#
    );
    let binary = json!({"topic": {"base64": "/w=="}, "frames": [{"base64": "/gA="}]});
    assert_eq!(stream.event(), Some(("message".into(), binary)));
    let large = "ä".repeat(1_000_000);
    post(one, "publish?topic=STOCK.B", large.clone());
    assert!(stream.event().unwrap().1["frames"][0] == large);
    let client = other.clients().remove(0);
    assert_eq!([client.protocol, client.socket_type], ["http", "SUB"]);
    // The owner of a topic with last values is not the node of its publishers.
    let topic = mesh.topic_owned_by(1, "STOCK.");
    wait::until_true("the topic at its publisher's node", || {
        post(one, &format!("publish?topic={topic}"), "3");
        one.page("/api/v1/topics").unwrap().contains(&topic)
    });
    assert!(!other.page("/api/v1/topics").unwrap().contains(&topic));
}

#[test]
fn an_idempotency_key_holds_across_nodes_and_protocols_but_not_across_topics() {
    let mesh = Mesh::start(2);
    let mut stream = subscribe(&mesh.nodes[0], "prefix=");
    for path in ["publish?topic=a", "publish?topic=b", "push?queue=jobs"] {
        for node in &mesh.nodes {
            let request = call(node, &format!("POST {path}")).header("Idempotency-Key", "1");
            assert_eq!(request.body("x").send().status, 200);
        }
    }
    let dealer = connect(
        &zmq::Context::new(),
        zmq::DEALER,
        &[mesh.nodes[1].endpoint()],
    );
    for (frames, ack) in [
        (
            &["$zmesh.publish-keyed", "7", "1", "a", "x"][..],
            "$zmesh.published",
        ),
        (
            &["$zmesh.push-keyed", "7", "1", "jobs", "0", "x"],
            "$zmesh.pushed",
        ),
    ] {
        dealer.send_multipart(frames, 0).unwrap();
        assert_eq!(
            receive(&dealer, TIMEOUT).unwrap()[..2],
            [ack.as_bytes(), b"7"]
        );
    }
    for _ in 0..2 {
        post(&mesh.nodes[1], "publish?topic=c", "x");
    }
    let mut topics = [(); 4].map(|()| stream.event().unwrap().1["topic"].to_string());
    topics.sort();
    assert_eq!(topics.concat(), r#""a""b""c""c""#);
    post(&mesh.nodes[0], "push?queue=jobs&delay=600000", "later");
    let queue = mesh.nodes[0].queues().remove(0);
    assert_eq!((queue.ready, queue.delayed), (1, 1));
}

#[test]
fn replies_and_errors_have_their_status() {
    let mesh = Mesh::start_with(1, &["--max-message", "1KiB", "--service", "s:deadline=8s"]);
    let node = &mesh.nodes[0];
    let worker = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    worker
        .send_multipart(["$zmesh.serve", "s", "9"], 0)
        .unwrap();
    node.wait_workers("s", 1);
    for (query, answer, expected) in [
        ("", &["ID", "a", "b"][..], (200, "ab")),
        (
            "&frames=true",
            &["ID", "a", "b"],
            (200, r#"{"frames":["a","b"]}"#),
        ),
        (
            "",
            &["$zmesh.fail-request", "ID", "no"],
            (502, "failed: no "),
        ),
        ("", &[], (504, "timeout: ")),
    ] {
        let request = call(node, &format!("POST request?service=s{query}")).body("question");
        let response = thread::spawn(|| request.send().text());
        let received = receive(&worker, TIMEOUT).unwrap();
        assert_eq!(received[1], b"question");
        let frames = answer.iter().map(|it| {
            if *it == "ID" {
                &received[0]
            } else {
                it.as_bytes()
            }
        });
        worker.send_multipart(frames, 0).unwrap();
        let (status, text) = response.join().unwrap();
        assert!(
            status == expected.0 && text.starts_with(expected.1),
            "{status} {text}"
        );
    }
    for (line, length, status, text) in [
        ("POST request?service=nobody", 1, 503, "no_worker: "),
        ("POST publish", 1, 400, "?topic="),
        ("POST publish?topic=$zmesh.ready", 1, 400, "reserved"),
        ("POST publish?topic=a", 20_000_000, 413, "--max-message"),
        ("POST push?queue=q&delay=soon", 1, 400, "milliseconds"),
        ("POST push?queue=q&dealy=1", 1, 400, "dealy is unknown"),
        ("GET subscribe", 0, 400, "?prefix="),
        (
            "GET subscribe?prefix=$zmesh.client.desk",
            0,
            400,
            "WebSocket",
        ),
    ] {
        let response = call(node, line).body(vec![b'x'; length]).send().text();
        assert!(
            response.0 == status && response.1.contains(text),
            "{line}: {response:?}"
        );
    }
}

/// Publishes until a condition holds. Returns the number of messages.
fn flood(node: &Node, condition: impl Fn() -> bool) -> u64 {
    // The limit is an amount, because the time to fill the socket buffers depends on the machine.
    for sent in 1..=5000 {
        post(node, "publish?topic=bulk", vec![b'x'; 20_000]);
        if sent % 20 == 0 && condition() {
            return sent;
        }
    }
    panic!("100 MB have not filled the queue");
}

#[test]
fn a_stream_that_is_not_read_learns_exactly_what_it_has_missed() {
    let mesh = Mesh::start_with(1, &["--queue-size", "64KiB"]);
    let node = &mesh.nodes[0];
    let mut stream = subscribe(node, "prefix=bulk");
    let mut missing = flood(node, || node.clients()[0].dropped_messages > 0);
    let mut gaps = 0;
    while missing > 0 {
        let (name, data) = stream.event().unwrap();
        gaps += u32::from(name == "dropped");
        missing -= data["count"].as_u64().unwrap_or(1);
    }
    assert!(gaps > 0);
}

#[test]
fn a_stream_that_is_not_read_is_closed_by_the_policy_disconnect() {
    let flags = ["--queue-size", "64KiB", "--queue-policy", "disconnect"];
    let mesh = Mesh::start_with(1, &flags);
    let node = &mesh.nodes[0];
    let mut stream = subscribe(node, "prefix=bulk");
    flood(node, || node.closed("slow_subscriber") > 0);
    let last = std::iter::from_fn(|| stream.event()).last().unwrap();
    assert!(last.0 == "message" || last.1["reason"] == "slow_subscriber");
}

#[test]
fn the_policy_block_makes_posts_wait_at_any_node() {
    const POSTS: usize = 60;
    let mesh = Mesh::start_with(2, &["--queue-size", "64KiB", "--queue-policy", "block"]);
    for node in &mesh.nodes {
        let mut stream = subscribe(&mesh.nodes[0], "prefix=bulk");
        let publish = |_| _ = post(node, "publish?topic=bulk", vec![b'x'; 500_000]);
        thread::scope(|scope| {
            let posting = scope.spawn(|| (0..POSTS).for_each(publish));
            let waits = |it: &Connection| it.paused && it.age_seconds > 1.0;
            wait::until_true("a waiting POST", || node.clients().iter().any(waits));
            let queued = mesh.nodes[0]
                .clients()
                .into_iter()
                .map(|it| it.queue_messages);
            assert!(queued.sum::<u64>() < 10 && !posting.is_finished());
            assert!((0..POSTS).all(|_| stream.event().unwrap().0 == "message"));
        });
    }
}

#[test]
fn streams_take_no_slot_of_the_api_and_none_that_is_reserved() {
    const STREAMS: usize = 300;
    let mesh = Mesh::start_with(1, &["--max-connections", &(STREAMS + 1).to_string()]);
    let node = &mesh.nodes[0];
    let sender = publisher(&zmq::Context::new(), node.endpoint());
    let open = || {
        // The node may not have noticed yet that an earlier request has ended.
        let mut stream = wait::until("a stream", || {
            Some(call(node, "GET subscribe?prefix=a").send()).filter(|it| it.status == 200)
        });
        stream.until_ready();
        stream
    };
    let mut streams = Vec::from_iter((0..STREAMS).map(|_| open()));
    let (status, text) = call(node, "GET subscribe?prefix=a").send().text();
    assert!(
        status == 503 && text.contains("--max-connections"),
        "{text}"
    );
    // A browser would not try again after this status.
    let mut refused = call(node, "GET subscribe?prefix=a")
        .header("Accept", "text/event-stream")
        .send();
    assert_eq!(
        (refused.status, &refused.event().unwrap().0[..]),
        (200, "closed")
    );
    for line in ["GET /readyz", "GET /api/v1/node"] {
        assert_eq!(Call::new(&node.client, line).send().status, 200);
    }
    sender.send("a", 0).unwrap();
    assert!(
        streams
            .iter_mut()
            .all(|it| it.event().unwrap().1["topic"] == "a")
    );
}

#[test]
fn a_node_that_stops_delivers_everything_to_its_streams() {
    let mut mesh = Mesh::start(2);
    let mut stream = subscribe(&mesh.nodes[1], "prefix=bulk");
    let sent = flood(&mesh.nodes[0], || {
        mesh.nodes[1].clients()[0].queue_messages > 0
    });
    mesh.nodes[1].signal("TERM");
    mesh.nodes[1].logged("leaves");
    let mut events = Vec::from_iter(std::iter::from_fn(|| stream.event()));
    assert_eq!(events.pop().unwrap().1["reason"], "leaving");
    assert_eq!(events.len() as u64, sent);
    assert_eq!(mesh.nodes[1].wait_end(), Some(0));
}
