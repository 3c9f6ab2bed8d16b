//! Topics with kept messages: new subscribers receive the last values, also after the death of
//! nodes.

use chaos_tests::live::mesh::settle;
use chaos_tests::live::options::zmesh;
use chaos_tests::live::socket::{Message, connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::token::tokens;
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Client, Language, Mesh, Node, http};
use zmesh_node::report;

/// Keeps the last message of topics that begin with `STATE.`.
const LAST: [&str; 2] = ["--topic", "STATE.=keep=1"];

/// Publishes messages at the first node until a subscriber at the last one has them.
fn publish(mesh: &Mesh, messages: &[[&str; 2]]) {
    let context = zmq::Context::new();
    let last = mesh.nodes.last().expect("there are nodes").endpoint();
    let subscriber = subscriber(&context, last, &["STATE."]);
    let publisher = publisher(&context, mesh.nodes[0].endpoint());
    for message in messages {
        publisher.send_multipart(message, 0).unwrap();
        let received = receive_data(&subscriber, TIMEOUT).expect("it arrives");
        assert_eq!(received, message.map(str::as_bytes));
    }
}

/// The messages that a new subscriber of a prefix receives before it is ready, sorted.
fn kept(node: &Node, prefix: &str) -> Vec<Message> {
    let context = zmq::Context::new();
    let socket = connect(&context, zmq::SUB, &[node.endpoint()]);
    for prefix in ["$zmesh.ready", prefix] {
        socket.set_subscribe(prefix.as_bytes()).unwrap();
    }
    let messages = std::iter::from_fn(|| receive(&socket, TIMEOUT));
    let mut messages: Vec<Message> = messages.take_while(|it| it[0] != b"$zmesh.ready").collect();
    messages.sort_unstable();
    messages
}

fn frames(messages: &[[&str; 2]]) -> Vec<Message> {
    let frames = |message: &[&str; 2]| message.map(|frame| frame.as_bytes().to_vec()).to_vec();
    messages.iter().map(frames).collect()
}

#[test]
fn a_new_subscriber_receives_the_last_values() {
    let mesh = Mesh::start_with(3, &LAST);
    let messages = [
        ["STATE.a", "1"],
        ["STATE.b", "1"],
        ["STATE.a", "2"],
        ["STATE.c", "1"],
        ["STATE.c", ""],
    ];
    publish(&mesh, &messages);
    let last = frames(&[["STATE.a", "2"], ["STATE.b", "1"]]);
    for node in &mesh.nodes {
        assert_eq!(kept(node, ""), last);
        assert_eq!(kept(node, "STATE.b"), last[1..]);
        assert_eq!(kept(node, "STATE.c"), [[[0; 0]; 0]; 0]);
    }
}

#[test]
fn a_subscriber_at_two_nodes_receives_the_last_values_once() {
    let mut mesh = Mesh::start_with(3, &LAST);
    // Together more than a node reads ahead for a subscriber.
    let topics: Vec<String> = (1000..3000)
        .map(|number| format!("STATE.{number}"))
        .collect();
    let value = "x".repeat(1000);
    let messages: Vec<[&str; 2]> = topics.iter().map(|topic| [&**topic, &*value]).collect();
    publish(&mesh, &messages);
    let context = zmq::Context::new();
    let endpoints = [mesh.nodes[0].endpoint(), mesh.nodes[1].endpoint()];
    let socket = connect(&context, zmq::SUB, &endpoints);
    for prefix in ["$zmesh.client.desk", "$zmesh.ready", "STATE."] {
        socket.set_subscribe(prefix.as_bytes()).unwrap();
    }
    let received = std::iter::from_fn(|| receive(&socket, TIMEOUT));
    let first = received.take_while(|it| it[0] != b"$zmesh.ready");
    assert_eq!(first.count(), messages.len());
    let node = wait::until("a node to deliver", || {
        (0..2).find(|node| {
            let mut clients = mesh.nodes[*node].clients().into_iter();
            clients.any(|it| it.delivers)
        })
    });
    let publisher = publisher(&context, mesh.nodes[2].endpoint());
    let mut update = |number: usize| {
        let message = [topics[number * 50].clone(), number.to_string()];
        publisher.send_multipart(&message, 0).unwrap();
        let received = receive_data(&socket, TIMEOUT).expect("it arrives");
        assert_eq!(received, message.map(String::into_bytes));
    };
    (0..20).for_each(&mut update);
    mesh.nodes[node].signal("TERM");
    assert_eq!(mesh.nodes[node].wait_end(), Some(0));
    (20..40).for_each(&mut update);
}

#[test]
fn the_last_values_survive_each_node() {
    let mut mesh = Mesh::start_with(3, &LAST);
    let topics: Vec<String> = (10..60).map(|number| format!("STATE.{number}")).collect();
    let messages: Vec<[&str; 2]> = topics.iter().map(|topic| [&**topic, "value"]).collect();
    publish(&mesh, &messages);
    for number in 0..3 {
        mesh.nodes[number].kill();
        let others = mesh.nodes.iter().enumerate();
        let others: Vec<&Node> = others
            .filter(|(at, _)| *at != number)
            .map(|it| it.1)
            .collect();
        settle(&others);
        assert_eq!(kept(others[0], "STATE."), frames(&messages));
        mesh.nodes[number].restart();
        mesh.settle();
        assert_eq!(kept(&mesh.nodes[number], "STATE."), frames(&messages));
    }
}

/// Publishes messages, and waits until their owners have kept them.
fn keep(node: &Node, messages: &[[&str; 2]]) {
    let context = zmq::Context::new();
    let dealer = connect(&context, zmq::DEALER, &[node.endpoint()]);
    for (number, [topic, value]) in messages.iter().enumerate() {
        let frames = ["$zmesh.publish", &number.to_string(), topic, value];
        dealer.send_multipart(frames, 0).unwrap();
    }
    for _ in messages {
        let acked = receive(&dealer, TIMEOUT).expect("an ack");
        assert_eq!(acked[0], b"$zmesh.published", "{acked:?}");
    }
}

#[test]
fn a_node_hands_its_values_over_before_it_ends() {
    let mut mesh = Mesh::start_with(1, &LAST);
    let value = "x".repeat(300 << 10);
    let topics: Vec<String> = (100..300).map(|it| format!("STATE.{it}")).collect();
    let messages: Vec<[&str; 2]> = topics.iter().map(|it| [it, &*value]).collect();
    keep(&mesh.nodes[0], &messages);
    let next = Node::start(mesh.next_options().flags(&LAST));
    mesh.nodes[0].signal("TERM");
    assert_eq!(mesh.nodes[0].wait_end(), Some(0));
    let found = kept(&next, "STATE.");
    assert!(found == frames(&messages), "{} values", found.len());
}

#[test]
fn an_answer_about_values_is_complete_or_fails_while_topics_move() {
    let mut mesh = Mesh::start_with(1, &LAST);
    let value = "x".repeat(300 << 10);
    let large: Vec<String> = (0..100).map(|it| format!("STATE.large.{it}")).collect();
    let small: Vec<String> = (0..100).map(|it| format!("STATE.small.{it}")).collect();
    let large = large.iter().map(|it| [&**it, &*value]);
    let messages: Vec<[&str; 2]> = large.chain(small.iter().map(|it| [&**it, "1"])).collect();
    keep(&mesh.nodes[0], &messages);
    let next = Node::start(mesh.next_options().flags(&LAST));
    mesh.nodes.push(next);
    wait::until_true("all values to be at both nodes", || {
        let path = "/api/v1/values?prefix=STATE.small.";
        let (status, body) = http::page(&mesh.nodes[0].client, path).expect("an answer");
        if status != 503 {
            let found: report::Values = serde_json::from_str(&body).expect("JSON");
            assert!(found.silent.is_empty(), "{:?}", found.silent);
            assert_eq!(found.values.len(), small.len());
        }
        let overview = mesh.nodes[1].ask::<report::Overview>("/api/v1/overview");
        overview.is_some_and(|it| it.kept.topics as usize == messages.len())
    });
}

fn reader(socket_type: &str, node: &Node) -> Client {
    Client::start(Language::Python, socket_type, &[&node.endpoint()])
}

#[test]
fn a_dealer_socket_reads_the_last_values_without_a_subscription() {
    let mesh = Mesh::start_with(3, &["--topic", "STATE.=keep=2"]);
    let messages = [
        ["STATE.a", "1"],
        ["STATE.a", "2"],
        ["STATE.a", "3"],
        ["STATE.b", ""],
    ];
    keep(&mesh.nodes[0], &messages);
    for node in &mesh.nodes {
        let mut dealer = reader("DEALER", node);
        for _ in 0..2 {
            dealer.send(&["$zmesh.get", "STATE."]);
            dealer.expect(&["$zmesh.value", "STATE.a", "2"]);
            dealer.expect(&["$zmesh.value", "STATE.a", "3"]);
            dealer.expect(&["$zmesh.end", "STATE.", "2"]);
        }
        dealer.send(&["$zmesh.get", "STATE.b"]);
        dealer.expect(&["$zmesh.end", "STATE.b", "0"]);
        let mut req = reader("REQ", node);
        req.send(&["$zmesh.get", "STATE."]);
        let values = ["2", "STATE.a", "2", "2", "STATE.a", "3"];
        req.expect(&[&["$zmesh.values", "", "2"], &values[..]].concat());
    }
}

#[test]
fn a_req_socket_reads_many_values_in_pages() {
    let mesh = Mesh::start_with(3, &LAST);
    let value = "x".repeat(1000);
    let topics: Vec<String> = (1000..4000).map(|it| format!("STATE.{it}")).collect();
    let messages: Vec<[&str; 2]> = topics.iter().map(|it| [it, &*value]).collect();
    keep(&mesh.nodes[0], &messages);
    let context = zmq::Context::new();
    let req = connect(&context, zmq::REQ, &[mesh.nodes[1].endpoint()]);
    let (mut found, mut next, mut pages) = (Vec::new(), Vec::new(), 0);
    loop {
        req.send_multipart([b"$zmesh.get", &b"STATE."[..], &next], 0)
            .unwrap();
        let page = receive(&req, TIMEOUT).expect("a page");
        let [kind, after, count, frames @ ..] = &page[..] else {
            panic!("{page:?}");
        };
        assert_eq!(kind, b"$zmesh.values");
        let here = frames.chunks(3).map(|it| it[1..].to_vec());
        let before = found.len();
        found.extend(here);
        assert_eq!((found.len() - before).to_string().as_bytes(), count);
        assert!(found.len() - before < 1500, "a page has a limit");
        pages += 1;
        next = after.clone();
        if next.is_empty() {
            break;
        }
    }
    found.sort_unstable();
    assert!(found == frames(&messages) && pages > 1, "{pages} pages");
    // A DEALER socket gets them at its own pace.
    let dealer = connect(&context, zmq::DEALER, &[mesh.nodes[2].endpoint()]);
    dealer.send_multipart(["$zmesh.get", ""], 0).unwrap();
    let received = std::iter::from_fn(|| receive(&dealer, TIMEOUT));
    let received: Vec<Message> = received.take(3001).collect();
    let (end, values) = received.split_last().expect("an end");
    assert_eq!(end[..], [&b"$zmesh.end"[..], b"", b"3000"]);
    let mut values: Vec<Message> = values.iter().map(|it| it[1..].to_vec()).collect();
    values.sort_unstable();
    assert!(values == found);
}

#[test]
fn a_wrong_get_gets_an_error_that_names_the_remedy() {
    let mesh = Mesh::start_with(1, &LAST);
    let long = "x".repeat(5000);
    let cases = [
        (&["$zmesh.get"][..], "[$zmesh.get, prefix]"),
        (&["$zmesh.get", "STATE.", "7"], "from the last reply"),
        (&["$zmesh.get", "STATE.", "", ""], "[$zmesh.get, prefix]"),
        (&["$zmesh.get", &long], "at most"),
        (&["$zmesh.get", "OTHER."], "`keep`"),
    ];
    let context = zmq::Context::new();
    for kind in [zmq::DEALER, zmq::REQ] {
        let socket = connect(&context, kind, &[mesh.nodes[0].endpoint()]);
        for (frames, remedy) in cases {
            socket.send_multipart(frames, 0).unwrap();
            let error = receive(&socket, TIMEOUT).expect("an error");
            assert_eq!(error[..2], [&b"$zmesh.error"[..], b"bad_request"]);
            let text = String::from_utf8_lossy(&error[2]);
            assert!(text.contains(remedy), "{frames:?}: {text}");
        }
    }
}

#[test]
fn a_get_is_complete_or_fails_while_a_node_dies() {
    let mut mesh = Mesh::start_with(3, &LAST);
    let topics: Vec<String> = (0..200).map(|it| format!("STATE.{it}")).collect();
    let messages: Vec<[&str; 2]> = topics.iter().map(|topic| [&**topic, "value"]).collect();
    keep(&mesh.nodes[0], &messages);
    mesh.nodes[2].kill();
    let mut dealer = reader("DEALER", &mesh.nodes[0]);
    let deadline = std::time::Instant::now() + TIMEOUT;
    loop {
        dealer.send(&["$zmesh.get", "STATE."]);
        let mut count = 0;
        let last = loop {
            let message = dealer.receive();
            if message[0] != tokens(&["$zmesh.value"])[0] {
                break message;
            }
            count += 1;
        };
        if last == tokens(&["$zmesh.end", "STATE.", "200"]) {
            assert_eq!(count, 200);
            return;
        }
        assert_eq!(last[..2], tokens(&["$zmesh.error", "timeout"]));
        assert!(std::time::Instant::now() < deadline, "no get succeeds");
    }
}

#[test]
fn get_reports_when_no_values_are_kept() {
    let mesh = Mesh::start_with(1, &LAST);
    let get = |prefix| {
        let mut command = zmesh();
        command.args(["get", prefix, "--node", &mesh.nodes[0].client]);
        command.output().unwrap()
    };
    let kept = get("STATE.");
    assert!(kept.status.success() && kept.stdout.is_empty());
    assert!(!String::from_utf8_lossy(&kept.stderr).contains("`keep`"));
    let other = get("OTHER.");
    assert!(!other.status.success());
    assert!(String::from_utf8_lossy(&other.stderr).contains("`keep`"));
}

#[test]
fn sub_prints_the_last_values_and_exits() {
    let mesh = Mesh::start_with(2, &LAST);
    keep(&mesh.nodes[0], &[["STATE.a", "1"], ["STATE.b", "2"]]);
    let cases = [
        (&["STATE."][..], 0, "STATE.a\t1\nSTATE.b\t2\n", ""),
        (&["STATE.a", "STATE."], 0, "STATE.a\t1\nSTATE.b\t2\n", ""),
        (&["--count", "1", "STATE.b"], 0, "STATE.b\t2\n", ""),
        (&["STATE.c"], 1, "", ""),
        (&["OTHER."], 2, "", "`keep`"),
        (&["STATE.", "--group", "g"], 2, "", "--group"),
    ];
    for (arguments, code, expected, error) in cases {
        let mut command = zmesh();
        command.args(["sub", "--last", "--node", &mesh.nodes[1].client]);
        let output = command.args(arguments).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {stderr}");
        assert!(stderr.contains(error), "{arguments:?}: {stderr}");
        let mut lines: Vec<&[u8]> = output.stdout.split_inclusive(|it| *it == b'\n').collect();
        lines.sort_unstable();
        assert_eq!(lines.concat(), expected.as_bytes(), "{arguments:?}");
    }
}
