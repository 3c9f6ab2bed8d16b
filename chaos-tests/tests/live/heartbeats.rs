//! Heartbeats: which clients get a PING, which PINGs get an answer, and that no active client is
//! disconnected.

use chaos_tests::live::mesh::settle;
use chaos_tests::live::raw::{Raw, frame, greeting, ready};
use chaos_tests::live::service::worker;
use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Mesh, Node, wait};

/// A PING with a time to live of 0.
const PING: &[u8] = b"\x04PING\0\0";

const PONG: &[u8] = b"\x04\x05\x04PONG";

/// A worker of this service that speaks ZMTP without a library, and handles one request at a time.
fn serve(node: &Node, greeting: &[u8; 64], service: &[u8]) -> Raw {
    let mut raw = Raw::with_greeting(&node.client, greeting, "DEALER");
    raw.send(&registration(service));
    raw
}

fn registration(service: &[u8]) -> Vec<u8> {
    message([b"$zmesh.serve", service, b"1"])
}

fn message(frames: [&[u8]; 3]) -> Vec<u8> {
    (0..3).flat_map(|at| frame(frames[at], at < 2)).collect()
}

/// Returns the next frame that is not a PING, and answers all PINGs.
fn next_frame(raw: &mut Raw) -> Vec<u8> {
    loop {
        let (_, body) = raw.frame();
        if !body.starts_with(PING) {
            return body;
        }
        raw.send(PONG);
    }
}

/// With a time to live in a PING, libzmq would close the connection if the node is slow. A PING to
/// a publisher that has ended would make its kernel drop unsent data.
#[test]
fn only_clients_that_wait_get_pings_and_none_with_a_time_to_live() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let others = ["PUSH", "DEALER"].map(|kind| Raw::modern(&node.client, kind));
    let mut publisher = Raw::modern(&node.client, "PUB");
    assert_eq!(publisher.frame(), (4, b"\x09SUBSCRIBE".to_vec()));
    // chumak (Erlang) announces ZMTP 3.1, but ends when it receives a PING.
    let mut zeros = greeting(1);
    zeros[8] = 0;
    let chumak = serve(node, &zeros, b"echo");
    let mut served = serve(node, &greeting(1), b"echo");
    let mut member = Raw::modern(&node.client, "DEALER");
    member.send(&message([b"$zmesh.subscribe", b"A", b"g"]));
    for expected in [&b"$zmesh.subscribed"[..], b"A", b"g"] {
        assert_eq!(member.frame().1, expected);
    }
    // A worker is given up after three PINGs without an answer. A member of a group need not answer
    // them: its host acks them, so it is there.
    for _ in 0..5 {
        assert_eq!(served.frame(), (4, PING.to_vec()));
        served.send(PONG);
        assert_eq!(member.frame(), (4, PING.to_vec()));
    }
    assert!(
        others
            .iter()
            .chain([&publisher, &chumak])
            .all(|it| !it.has_data())
    );
    node.wait_workers("echo", 2);
    assert_eq!(
        (node.queues()[0].workers.len(), node.clients().len()),
        (1, 6)
    );
}

/// Its REP socket refuses a request whose envelope is not empty.
#[test]
fn chumak_gets_requests_without_an_id() {
    let mesh = Mesh::start_with(1, &["--service", "echo:rep-port=0"]);
    let node = &mesh.nodes[0];
    let mut zeros = greeting(1);
    zeros[8] = 0;
    let address = node.worker_endpoint().replace("tcp://", "");
    let mut chumak = Raw::with_greeting(&address, &zeros, "REP");
    node.wait_workers("echo", 1);

    let caller = connect(&zmq::Context::new(), zmq::REQ, &[node.endpoint()]);
    caller.send_multipart(["echo", "question"], 0).unwrap();
    assert_eq!(
        [chumak.frame().1, chumak.frame().1],
        [&b""[..], b"question"]
    );
    chumak.send(&[frame(b"", true), frame(b"answer", false)].concat());
    assert_eq!(receive(&caller, TIMEOUT).unwrap().pop().unwrap(), b"answer");
}

#[test]
fn the_request_of_a_hung_worker_goes_to_another() {
    let mesh = Mesh::start_with(2, &["--service", "twice:idempotent=yes:deadline=2m"]);
    let [first, second] = &mesh.nodes[..] else {
        unreachable!("two were started")
    };
    // A client that only sends requests may leave replies unread for any time.
    let mut requester = Raw::connect(&first.client);
    requester.send(&[&greeting(1)[..], &ready("DEALER"), &frame(b"nobody", false)].concat());
    // It receives a request and then reads nothing more, not even a PING.
    let _hung = serve(first, &greeting(1), b"twice");
    first.wait_workers("twice", 1);
    let asking = connect(&zmq::Context::new(), zmq::REQ, &[second.endpoint()]);
    // More data than its socket can hold, so not even a PING reaches it.
    let body = vec![0; 20 << 20];
    asking.send_multipart([b"twice", &body[..]], 0).unwrap();
    wait::until_true("the request", || {
        let services = first.services();
        let mut workers = services.iter().flat_map(|it| &it.workers);
        workers.any(|it| it.outstanding == 1)
    });
    let other = worker(second, "twice", "1");
    let request = receive(&other, TIMEOUT).expect("it is asked instead");
    other.send_multipart([&request[0][..], b"done"], 0).unwrap();
    assert_eq!(receive(&asking, TIMEOUT).unwrap(), [b"done"]);
    first.wait_workers("twice", 1);
    assert_eq!(first.clients().len(), 1, "the requester has not gone");
}

#[test]
fn a_paused_worker_stays_connected_and_can_register_again() {
    let mesh = Mesh::start_with(1, &["--service", "echo:idempotent=yes:deadline=2m"]);
    let node = &mesh.nodes[0];
    let mut stopped = serve(node, &greeting(1), b"echo");
    node.wait_workers("echo", 1);
    let asking = connect(&zmq::Context::new(), zmq::REQ, &[node.endpoint()]);
    asking.send_multipart(["echo", "1"], 0).unwrap();
    let old = next_frame(&mut stopped);
    assert_eq!(next_frame(&mut stopped), b"1");
    // From here on, it answers no PING.
    node.wait_workers("echo", 0);
    let other = worker(node, "echo", "1");
    let request = receive(&other, TIMEOUT).expect("it is asked instead");
    other
        .send_multipart([&request[0][..], b"other"], 0)
        .unwrap();
    assert_eq!(receive(&asking, TIMEOUT).unwrap(), [b"other"]);
    drop(other);
    node.wait_workers("echo", 0);
    // It continues: its old reply is ignored, and then it registers again.
    stopped.send(
        &[
            frame(&old, true),
            frame(b"late", false),
            registration(b"echo"),
        ]
        .concat(),
    );
    asking.send_multipart(["echo", "2"], 0).unwrap();
    let new = loop {
        let id = next_frame(&mut stopped);
        let body = next_frame(&mut stopped);
        if body == b"2" {
            break id;
        }
    };
    stopped.send(&[frame(&new, true), frame(b"again", false)].concat());
    assert_eq!(receive(&asking, TIMEOUT).unwrap(), [b"again"]);
    assert_eq!(node.refused(), 0);
}

#[test]
fn a_paused_rep_socket_later_sends_the_correct_reply() {
    let mesh = Mesh::start_with(
        1,
        &["--service", "echo:idempotent=yes:deadline=2m:rep-port=0"],
    );
    let node = &mesh.nodes[0];
    let address = node.worker_endpoint();
    let address = address.trim_start_matches("tcp://");
    let mut stopped = Raw::modern(address, "REP");
    let asking = connect(&zmq::Context::new(), zmq::REQ, &[node.endpoint()]);
    asking.send_multipart(["echo", "1"], 0).unwrap();
    let request = |raw: &mut Raw| {
        let mut frames = vec![next_frame(raw)];
        while frames.last().is_some_and(|it| !it.is_empty()) {
            frames.push(next_frame(raw));
        }
        (frames, next_frame(raw))
    };
    let answer = |raw: &mut Raw, frames: &[Vec<u8>], body: &[u8]| {
        let envelope = frames.iter().flat_map(|it| frame(it, true));
        raw.send(&envelope.chain(frame(body, false)).collect::<Vec<u8>>());
    };
    let (old, body) = request(&mut stopped);
    assert_eq!(body, b"1");
    let other = worker(node, "echo", "1");
    let moved = receive(&other, TIMEOUT).expect("it is asked instead");
    other.send_multipart([&moved[0][..], b"other"], 0).unwrap();
    assert_eq!(receive(&asking, TIMEOUT).unwrap(), [b"other"]);
    drop(other);
    node.wait_workers("echo", 0);
    asking.send_multipart(["echo", "2"], 0).unwrap();
    answer(&mut stopped, &old, b"late");
    let (new, body) = request(&mut stopped);
    assert_eq!(body, b"2");
    answer(&mut stopped, &new, b"again");
    assert_eq!(receive(&asking, TIMEOUT).unwrap(), [b"again"]);
}

/// The node's PINGs are behind messages that its socket does not read yet.
#[test]
fn a_slow_group_member_without_credit_stays_a_member() {
    const COUNT: u32 = 2000;
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let context = zmq::Context::new();
    let member = connect(&context, zmq::DEALER, &[]);
    member.set_rcvhwm(10).unwrap();
    member.connect(&node.endpoint()).unwrap();
    let join = ["$zmesh.subscribe", "A", "g"];
    member.send_multipart(join, 0).unwrap();
    let answer = receive(&member, TIMEOUT).expect("it is a member");
    assert_eq!(answer[0], b"$zmesh.subscribed");
    let sender = publisher(&context, node.endpoint());
    for number in 0..COUNT {
        let frames = [&b"A"[..], &number.to_be_bytes(), &[0; 100]];
        sender.send_multipart(frames, 0).unwrap();
    }
    wait::until_true("all to be written", || {
        node.queues()[0].done_total == u64::from(COUNT)
    });
    // The node gives up a worker that has begun to leave PINGs unanswered later.
    let _stopped = serve(node, &greeting(1), b"echo");
    node.wait_workers("echo", 1);
    node.wait_workers("echo", 0);
    assert_eq!(node.queues()[0].workers.len(), 1);
    for number in 0..COUNT {
        let message = receive(&member, TIMEOUT).expect("all of them");
        assert_eq!(message[1], number.to_be_bytes());
    }
}

/// Their first PINGs are behind megabytes that the node does not read.
#[test]
fn throttled_publishers_with_heartbeats_stay_connected_and_lose_nothing() {
    const PUBLISHERS: usize = 6;
    const COUNT: u32 = 1000;
    let mesh = Mesh::start_with(1, &["--queue-size", "1MiB", "--queue-policy", "block"]);
    let node = &mesh.nodes[0];
    let mut slow = Raw::subscriber(node, "slow");
    let context = zmq::Context::new();
    let connect = || {
        let sender = context.socket(zmq::XPUB).unwrap();
        sender.set_heartbeat_ivl(3000).unwrap();
        sender.set_sndhwm(0).unwrap();
        sender.connect(&node.endpoint()).unwrap();
        assert_eq!(receive(&sender, TIMEOUT).expect("a subscription"), [[1]]);
        sender
    };
    let senders: Vec<zmq::Socket> = (0..PUBLISHERS).map(|_| connect()).collect();
    let payload = vec![0; 16 << 10];
    for (sender, number) in senders.iter().zip(0u8..) {
        for count in 0..COUNT {
            let frames = [&b"slow"[..], &[number], &count.to_be_bytes(), &payload];
            sender.send_multipart(frames, 0).unwrap();
        }
    }
    // Their time-out equals the interval of their PINGs.
    let have_stayed = |seconds: f64| {
        let clients = node.clients().into_iter();
        let mut publishers = clients.filter(|it| it.socket_type == "XPUB");
        publishers.all(|it| it.age_seconds > seconds)
    };
    wait::until_true("more than twice their patience", || have_stayed(8.0));
    let mut received = [0; PUBLISHERS];
    for _ in 0..PUBLISHERS as u32 * COUNT {
        let frames = [(); 4].map(|()| slow.frame().1);
        let count = &mut received[usize::from(frames[1][0])];
        assert_eq!(frames[2], u32::to_be_bytes(*count));
        *count += 1;
    }
    assert!(have_stayed(8.0), "the same connections");
    assert_eq!(node.closed("peer_closed"), 0);
}

#[test]
fn a_paused_node_keeps_its_clients_and_delivers_what_was_sent_meanwhile() {
    let mesh = Mesh::start(3);
    let (paused, other) = (&mesh.nodes[0], &mesh.nodes[1]);
    let context = zmq::Context::new();
    let receivers = [paused, other].map(|it| subscriber(&context, it.endpoint(), &["A"]));
    let sender = publisher(&context, paused.endpoint());
    let registrations = [
        ["$zmesh.serve", "echo", "1"],
        ["$zmesh.work", "jobs", "1"],
        ["$zmesh.subscribe", "B", "g"],
    ];
    let _workers = registrations.map(|registration| {
        let socket = connect(&context, zmq::DEALER, &[paused.endpoint()]);
        socket.send_multipart(registration, 0).unwrap();
        socket
    });
    let wait_registered = || {
        other.wait_workers("echo", 1);
        let consumers = || other.queues().into_iter().flat_map(|it| it.workers).count();
        wait::until_true("the consumers", || consumers() == 2);
    };
    wait_registered();
    let addresses = || Vec::from_iter(paused.clients().iter().map(|it| it.peer.clone()));
    let before = addresses();

    paused.signal("STOP");
    settle(&[other, &mesh.nodes[2]]);
    sender.send("A", 0).unwrap();
    // The pause outlasts the time after which a node gives up a silent worker.
    let _silent = serve(other, &greeting(1), b"silent");
    other.wait_workers("silent", 1);
    other.wait_workers("silent", 0);
    assert!(other.logged("incoming link failed").contains("peer=\"n1\""));
    paused.signal("CONT");

    mesh.settle();
    wait_registered();
    for receiver in &receivers {
        assert_eq!(receive_data(receiver, TIMEOUT).unwrap(), [b"A"]);
    }
    assert_eq!((before.len(), addresses()), (5, before));
}

#[test]
fn nightly_the_log_names_a_node_that_sends_no_acks() {
    let mesh = Mesh::start(2);
    let (node, paused) = (&mesh.nodes[0], &mesh.nodes[1]);
    let context = zmq::Context::new();
    let _receiver = subscriber(&context, paused.endpoint(), &["A"]);
    let sender = publisher(&context, node.endpoint());
    paused.signal("STOP");
    sender.send("A", 0).unwrap();
    assert!(node.logged("sends no acks").contains("node=\"n2\""));
}
