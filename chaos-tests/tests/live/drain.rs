//! Draining a node: its reports, the effects on clients and other nodes, and the messages.

use std::io::{BufRead, BufReader};
use std::net::Shutdown;
use std::process::{Child, Output, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use chaos_tests::live::mesh::new_cluster;
use chaos_tests::live::options::{own_host, zmesh};
use chaos_tests::live::raw::{Raw, frame};
use chaos_tests::live::service::StopOnDrop;
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node, Options, http};
use zmesh_node::report;

/// Number of published messages of 16 KiB. They need more memory than sockets have, but less than a
/// queue.
const COUNT: u32 = 1000;

/// A time-out that no drain reaches.
const FOR_EVER: &[&str] = &["--drain-timeout", "1h"];

fn publish(socket: &zmq::Socket, topic: &str) {
    for number in 0..COUNT {
        let mut payload = vec![0; 16 << 10];
        payload[..4].copy_from_slice(&number.to_be_bytes());
        socket
            .send_multipart([topic.as_bytes(), &payload], 0)
            .unwrap();
    }
}

fn all_taken(node: &Node) {
    wait::until_true("everything to be taken", || {
        node.status().taken_messages >= u64::from(COUNT)
    });
}

/// A subscriber that reads nothing, with more messages than its socket can hold.
fn stalled(mesh: &Mesh, at: usize, publish_at: usize) -> (Raw, zmq::Context) {
    let node = &mesh.nodes[at];
    let slow = Raw::subscriber(node, "slow");
    let context = zmq::Context::new();
    let sender = publisher(&context, mesh.nodes[publish_at].endpoint());
    publish(&sender, "slow");
    all_taken(&mesh.nodes[publish_at]);
    wait::until_true("a queue that is not empty", || {
        let mut clients = node.clients().into_iter();
        clients.any(|it| it.socket_type == "SUB" && it.queue_messages > 100)
    });
    (slow, context)
}

fn read_all(slow: &mut Raw) {
    for number in 0..COUNT {
        assert_eq!(slow.frame().1, b"slow");
        assert_eq!(slow.frame().1[..4], number.to_be_bytes());
    }
}

fn ready(node: &Node) -> u16 {
    http::page(&node.client, "/readyz").map_or(0, |(status, _)| status)
}

fn drain(node: &Node) -> Option<report::Drain> {
    node.ask("/api/v1/drain")
}

fn is_flushing(node: &Node) {
    wait::until_true("the node to wait for its subscribers", || {
        drain(node).is_some_and(|it| it.waits_for.contains("subscribers"))
    });
}

fn ask_to_drain(node: &Node, json: bool) -> Child {
    let mut command = zmesh();
    command.args(["drain", "--node", &node.client]);
    command.args(json.then_some("--json"));
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("the program can be started")
}

/// The exit code and stdout.
fn output(asked: Child) -> (Option<i32>, String) {
    let Output {
        status,
        stdout,
        stderr,
    } = asked.wait_with_output().expect("it ends");
    eprint!("zmesh drain: {}", String::from_utf8_lossy(&stderr));
    (status.code(), String::from_utf8_lossy(&stdout).into_owned())
}

fn ends_successfully(node: &mut Node) {
    assert_eq!(node.wait_end(), Some(0));
    let log = node.log();
    assert!(log.contains("drained dropped_messages=0"), "{log}");
}

fn nothing_dropped(node: &Node) {
    let dropped = node.status().dropped_messages;
    assert_eq!(dropped.values().sum::<u64>(), 0, "{dropped:?}");
}

#[test]
fn a_drained_node_hands_over_its_messages_and_ends_successfully() {
    for asked_by in ["TERM", "INT", "zmesh drain"] {
        let mut mesh = Mesh::start_with(2, FOR_EVER);
        let context = zmq::Context::new();
        let (here, there) = (mesh.nodes[0].endpoint(), mesh.nodes[1].endpoint());
        let readers = [here.clone(), there].map(|it| subscriber(&context, it, &["T"]));
        let sender = publisher(&context, here);
        publish(&sender, "T");
        all_taken(&mesh.nodes[0]);
        if asked_by == "zmesh drain" {
            let (code, printed) = output(ask_to_drain(&mesh.nodes[0], false));
            assert_eq!(code, Some(0), "{printed}");
            assert!(printed.starts_with("n1 drained in "), "{printed}");
            assert!(printed.ends_with(": 0 messages dropped\n"), "{printed}");
        } else {
            mesh.nodes[0].signal(asked_by);
        }
        for reader in &readers {
            for number in 0..COUNT {
                let message = receive_data(reader, TIMEOUT).expect("every message");
                assert_eq!(message[1][..4], number.to_be_bytes());
            }
        }
        ends_successfully(&mut mesh.nodes[0]);
        nothing_dropped(&mesh.nodes[1]);
    }
}

#[test]
fn a_draining_node_reports_this_and_still_accepts_clients() {
    let mut mesh = Mesh::start_with(2, FOR_EVER);
    let (mut slow, _context) = stalled(&mesh, 0, 1);
    let asked = ask_to_drain(&mesh.nodes[0], false);
    is_flushing(&mesh.nodes[0]);
    let node = &mesh.nodes[0];
    assert_eq!(ready(node), 503);
    assert_eq!(node.status().state, "leaving");
    let report = drain(node).expect("it answers until the end");
    assert!(
        report.queued.messages > 100 && report.clients.len() == 1,
        "{report:?}"
    );
    // It is still a member, but owns nothing.
    wait::until_true("its topics to go to the other node", || {
        let known = mesh.nodes[1].ask::<report::Members>("/api/v1/members");
        let mut known = known.into_iter().flat_map(|it| it.members);
        let leaving = known.find(|it| it.name == "n1").expect("it is known");
        assert_eq!(leaving.state, "alive");
        leaving.partitions == 0
    });
    drop(Raw::subscriber(node, "late"));
    // Another request gets the same response.
    let mut again = ask_to_drain(node, true);
    let mut line = String::new();
    let stderr = again.stderr.as_mut().expect("it is piped");
    BufReader::new(stderr).read_line(&mut line).unwrap();
    assert_eq!(line, "n1 is leaving\n");
    read_all(&mut slow);
    drop(slow);
    for asked in [asked, again] {
        let (code, printed) = output(asked);
        assert_eq!(code, Some(0), "{printed}");
    }
    ends_successfully(&mut mesh.nodes[0]);
}

#[test]
fn a_subscriber_that_never_reads_delays_the_drain_and_is_named() {
    for nodes in [1, 2] {
        let mut mesh = Mesh::start_with(nodes, &["--drain-timeout", "8s"]);
        let (slow, _context) = stalled(&mesh, 0, nodes - 1);
        let peer = slow.stream.local_addr().unwrap().to_string();
        let asked = ask_to_drain(&mesh.nodes[0], true);
        assert_eq!(mesh.nodes[0].wait_end(), Some(2));
        let log = mesh.nodes[0].log();
        let named = log.lines().find(|it| it.contains("has not read all"));
        assert!(named.is_some_and(|it| it.contains(&peer)), "{log}");
        let error = log.lines().find(|it| it.starts_with("error: "));
        let error = error.expect("the reason for the exit code");
        for part in ["left: ", "for 1 client", "--drain-timeout"] {
            assert!(error.contains(part), "{error}");
        }
        let (code, printed) = output(asked);
        assert_eq!(code, Some(1), "{printed}");
        let report: report::Drain = serde_json::from_str(&printed).expect("JSON");
        assert_eq!(report.state, "cut_short");
        assert_eq!(report.clients.len(), 1);
        assert_eq!(report.clients[0].peer, peer);
        assert!(report.dropped_messages["subscriber_gone"] > report.queued.messages);
        // Messages in the buffers of the operating system count as delivered.
        assert!(
            (100..=u64::from(COUNT)).contains(&report.queued.messages),
            "{report:?}"
        );
    }
}

#[test]
fn a_second_signal_ends_the_node_immediately() {
    let mut mesh = Mesh::start_with(1, FOR_EVER);
    let (_slow, _context) = stalled(&mesh, 0, 0);
    mesh.nodes[0].signal("TERM");
    is_flushing(&mesh.nodes[0]);
    // Two signals within 200 ms count as one.
    wait::until_true("the node to end", || {
        !mesh.nodes[0].is_running() || {
            mesh.nodes[0].signal("TERM");
            false
        }
    });
    assert_eq!(mesh.nodes[0].wait_end(), Some(2));
    let log = mesh.nodes[0].log();
    assert!(log.contains("by a second signal"), "{log}");
}

#[test]
fn a_single_node_delivers_the_queued_messages_before_it_ends() {
    let mut mesh = Mesh::start_with(1, FOR_EVER);
    let (mut slow, _context) = stalled(&mesh, 0, 0);
    mesh.nodes[0].signal("TERM");
    is_flushing(&mesh.nodes[0]);
    read_all(&mut slow);
    drop(slow);
    ends_successfully(&mut mesh.nodes[0]);
}

/// Number of messages that the buffers of the operating system can hold, but not that of the
/// subscriber alone.
const FEW: u32 = 60;

/// A subscriber that has read nothing, although the node has sent it everything.
fn sent_few(node: &Node) -> Raw {
    let slow = Raw::subscriber(node, "slow");
    let context = zmq::Context::new();
    let sender = publisher(&context, node.endpoint());
    for number in 0..FEW {
        let payload = number.to_be_bytes().repeat(4 << 10);
        sender.send_multipart([b"slow", &payload[..]], 0).unwrap();
    }
    wait::until_true("everything to be taken", || {
        node.status().taken_messages >= u64::from(FEW)
    });
    slow
}

#[test]
fn a_subscriber_that_has_not_read_what_was_sent_is_named() {
    let mut mesh = Mesh::start_with(1, &["--drain-timeout", "8s"]);
    let slow = sent_few(&mesh.nodes[0]);
    let peer = slow.stream.local_addr().unwrap().to_string();
    let asked = ask_to_drain(&mesh.nodes[0], false);
    assert_eq!(mesh.nodes[0].wait_end(), Some(2));
    let log = mesh.nodes[0].log();
    let named = log.lines().find(|it| it.contains("has not read all"));
    assert!(named.is_some_and(|it| it.contains(&peer)), "{log}");
    assert!(
        log.contains("sent data that 1 client did not read"),
        "{log}"
    );
    let (code, printed) = output(asked);
    assert_eq!(code, Some(1), "{printed}");
    assert!(
        printed.contains(&format!("SUB {peer} has not read the last data")),
        "{printed}"
    );
}

#[test]
fn a_slow_subscriber_that_sends_something_gets_everything() {
    let mut mesh = Mesh::start_with(1, FOR_EVER);
    let mut slow = sent_few(&mesh.nodes[0]);
    mesh.nodes[0].signal("TERM");
    wait::until_true("more time than clients have to close", || {
        drain(&mesh.nodes[0]).is_none_or(|it| it.seconds > 2.5)
    });
    slow.subscribe(b"other");
    for number in 0..FEW {
        assert_eq!(slow.frame().1, b"slow");
        assert_eq!(slow.frame().1[..4], number.to_be_bytes());
    }
    drop(slow);
    ends_successfully(&mut mesh.nodes[0]);
}

#[test]
fn a_joining_node_can_be_drained() {
    // A seed that never responds, and an address that is known in advance.
    let (host, ports) = (own_host(), [7000, 7001, 7002]);
    let options = Options::new("n1", &new_cluster()).at(&host, ports);
    let mut node = Node::spawn(options.seed(&format!("{host}:9")));
    node.client = format!("{host}:{}", ports[0]);
    wait::until_true("it to answer", || drain(&node).is_some());
    let (code, printed) = output(ask_to_drain(&node, false));
    assert_eq!(code, Some(0), "{printed}");
    ends_successfully(&mut node);
}

#[test]
fn nodes_that_leave_together_wait_for_messages_but_not_for_each_other() {
    let mut mesh = Mesh::start_with(3, FOR_EVER);
    let context = zmq::Context::new();
    let endpoints: Vec<String> = mesh.nodes.iter().map(Node::endpoint).collect();
    let topics: Vec<String> = (0..3).map(|at| mesh.topic_owned_by(at, "all")).collect();
    let readers: Vec<zmq::Socket> = endpoints
        .iter()
        .map(|it| subscriber(&context, it.clone(), &["all"]))
        .collect();
    let senders: Vec<zmq::Socket> = endpoints
        .iter()
        .map(|it| publisher(&context, it.clone()))
        .collect();
    // Each publishes on a topic that the next node owns.
    for (at, sender) in senders.iter().enumerate() {
        publish(sender, &topics[(at + 1) % 3]);
    }
    mesh.nodes.iter().for_each(all_taken);
    mesh.nodes.iter().for_each(|node| node.signal("TERM"));
    for reader in &readers {
        let mut next = [0; 3];
        for _ in 0..3 * COUNT {
            let message = receive_data(reader, TIMEOUT).expect("every message");
            let topic = topics.iter().position(|it| it.as_bytes() == message[0]);
            let next = &mut next[topic.expect("one of the topics")];
            assert_eq!(message[1][..4], u32::to_be_bytes(*next));
            *next += 1;
        }
    }
    mesh.nodes.iter_mut().for_each(ends_successfully);
}

#[test]
fn a_leaving_node_waits_for_the_messages_of_another_leaving_node() {
    let flags = ["--queue-policy", "block", "--queue-size", "1MiB"];
    let flags = [FOR_EVER, &flags, &["--connection-budget", "1MiB"]].concat();
    let mut mesh = Mesh::start_with(2, &flags);
    let topic = mesh.topic_owned_by(0, "T");
    let mut slow = Raw::subscriber(&mesh.nodes[1], &topic);
    let mut fast = Raw::handshake(&mesh.nodes[0].client, "PUB");
    let name = topic.clone();
    let publishing = thread::spawn(move || {
        for number in 0..COUNT {
            let mut payload = vec![0; 16 << 10];
            payload[..4].copy_from_slice(&number.to_be_bytes());
            fast.send(&[frame(name.as_bytes(), true), frame(&payload, false)].concat());
        }
        fast.stream.shutdown(Shutdown::Write).unwrap();
        fast.until_closed();
    });
    wait::until_true("the publisher to be throttled", || {
        mesh.nodes[0].clients().iter().any(|it| it.paused)
    });
    mesh.nodes.iter().for_each(|node| node.signal("TERM"));
    wait::until_true("the publisher to be sent away", || {
        drain(&mesh.nodes[0]).is_some_and(|it| it.waits_for.contains("senders"))
    });
    for number in 0..COUNT {
        assert_eq!(slow.frame().1, topic.as_bytes());
        assert_eq!(slow.frame().1[..4], number.to_be_bytes());
    }
    drop(slow);
    publishing.join().unwrap();
    mesh.nodes.iter_mut().for_each(ends_successfully);
}

#[test]
fn a_drain_ends_although_messages_keep_arriving() {
    let mut mesh = Mesh::start_with(2, FOR_EVER);
    let (mut slow, context) = stalled(&mesh, 0, 1);
    let sender = publisher(&context, mesh.nodes[1].endpoint());
    mesh.nodes[0].signal("TERM");
    is_flushing(&mesh.nodes[0]);
    let mut read = 0;
    while slow.stream.peek(&mut [0]).unwrap() > 0 {
        assert_eq!(slow.frame().1, b"slow");
        let expected = if read < COUNT {
            read.to_be_bytes()
        } else {
            *b"more"
        };
        assert_eq!(slow.frame().1[..4], expected);
        // New messages replace the delivered ones, so the queue never becomes empty by itself.
        sender.send_multipart(["slow", "more"], 0).unwrap();
        read += 1;
    }
    assert!(read >= COUNT);
    drop(slow);
    ends_successfully(&mut mesh.nodes[0]);
    nothing_dropped(&mesh.nodes[1]);
}

/// Publishes thousands of numbered messages per second on `T`, until `stop` is set.
fn publish_on(sender: &zmq::Socket, sent: &AtomicU64, stop: &AtomicBool) {
    while !stop.load(Ordering::SeqCst) {
        let number = sent.fetch_add(1, Ordering::SeqCst).to_string();
        sender.send_multipart(["T", &number], 0).unwrap();
        thread::sleep(Duration::from_micros(200));
    }
}

/// Runs a test while the second node gets numbered messages on `T`. The test has a subscriber at
/// the first node, and knows how many messages were sent.
fn while_publishing(mesh: &mut Mesh, test: impl FnOnce(&mut Mesh, &zmq::Socket, &AtomicU64)) {
    let context = zmq::Context::new();
    let reader = subscriber(&context, mesh.nodes[0].endpoint(), &["T"]);
    let sender = publisher(&context, mesh.nodes[1].endpoint());
    let (stop, sent) = (&AtomicBool::new(false), &AtomicU64::new(0));
    thread::scope(|scope| {
        scope.spawn(move || publish_on(&sender, sent, stop));
        let _stopper = StopOnDrop(stop);
        test(mesh, &reader, sent);
    });
}

#[test]
fn a_leaving_node_withdraws_its_subscriptions_so_that_no_message_is_dropped() {
    let mut mesh = Mesh::start_with(2, FOR_EVER);
    while_publishing(&mut mesh, |mesh, reader, _| {
        for _ in 0..1000 {
            receive_data(reader, TIMEOUT).expect("what is published");
        }
        mesh.nodes[0].signal("TERM");
        ends_successfully(&mut mesh.nodes[0]);
    });
    nothing_dropped(&mesh.nodes[1]);
}

#[test]
fn publishers_of_a_restarted_node_lose_nothing() {
    let mut mesh = Mesh::start_with(2, FOR_EVER);
    while_publishing(&mut mesh, |mesh, reader, sent| {
        let mut next = 0;
        let mut until = |target: u64| {
            while next < target {
                let message = receive_data(reader, TIMEOUT).expect("what is published");
                assert_eq!(message[1], next.to_string().as_bytes());
                next += 1;
            }
        };
        until(1000);
        // The other node has a seed, so it can join again.
        mesh.nodes[1].signal("TERM");
        ends_successfully(&mut mesh.nodes[1]);
        mesh.nodes[1].restart();
        // All messages that were sent while the node was down, and some more.
        until(sent.load(Ordering::SeqCst) + 1000);
    });
}

#[test]
fn a_large_message_that_has_begun_to_arrive_is_read_before_its_connection_ends() {
    let mesh = Mesh::start(2);
    let receiver = subscriber(&zmq::Context::new(), mesh.nodes[1].endpoint(), &["A"]);
    let mut sender = Raw::handshake(&mesh.nodes[0].client, "PUB");
    let _subscription = sender.frame();
    let message = [frame(b"A", true), frame(&[7; 100_000], false)].concat();
    sender.send(&message[..50_000]);
    // A second publisher shows when the node closes connections.
    let mut idle = Raw::handshake(&mesh.nodes[0].client, "PUB");
    let _subscription = idle.frame();
    mesh.nodes[0].signal("TERM");
    idle.until_closed();
    assert!(!sender.is_closed(), "ZeroMQ would drop the rest");
    sender.send(&message[50_000..]);
    assert_eq!(receive_data(&receiver, TIMEOUT).unwrap()[1], [7; 100_000]);
}
