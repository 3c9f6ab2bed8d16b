//! A slow subscriber: it does not affect others, it is notified of missing messages, and rules can
//! give some topics their own queue.

use chaos_tests::live::raw::Raw;
use chaos_tests::live::running::Program;
use chaos_tests::live::service::worker;
use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Language, Mesh, Node};
use zmesh_node::report;

/// Number of published messages. They exceed the queue and the socket buffers of a slow subscriber.
const COUNT: u32 = 3000;

/// Size of each message.
const SIZE: usize = 16 << 10;

/// The body of a message. It begins with its number, as text of eight digits.
fn payload(number: u32) -> Vec<u8> {
    let mut payload = vec![b'.'; SIZE];
    payload[..8].copy_from_slice(format!("{number:<8}").as_bytes());
    payload
}

fn number(payload: &[u8]) -> u32 {
    let text = String::from_utf8_lossy(&payload[..8]);
    text.trim().parse().expect("a number")
}

fn last(mesh: &Mesh) -> &Node {
    mesh.nodes.last().unwrap()
}

/// The subscriber at the last node that has queued or dropped messages.
fn slow_one(mesh: &Mesh) -> report::Connection {
    wait::until("a connection that does not keep up", || {
        let mut clients = last(mesh).clients().into_iter();
        clients.find(|it| it.queue_messages > 0 || it.dropped_messages > 0)
    })
}

/// Waits until the node has received all messages, and only those for a full queue are unacked.
fn all_taken(node: &Node, count: u32) {
    wait::until_true("everything to be taken and done", || {
        let status = node.status();
        status.taken_messages >= u64::from(count) && status.undone_bytes == 0
    });
}

#[test]
fn a_hung_subscriber_delays_no_others_and_its_losses_are_counted() {
    for nodes in [1, 2] {
        let mesh = Mesh::start_with(nodes, &["--queue-size", "1MiB"]);
        let _slow = Raw::subscriber(last(&mesh), "T");
        let context = zmq::Context::new();
        let healthy = subscriber(&context, last(&mesh).endpoint(), &["T"]);
        let sender = publisher(&context, mesh.nodes[0].endpoint());
        // Publish as fast as the active subscriber reads, so that only the other one loses
        // messages.
        const AT_ONCE: u32 = 30;
        for first in (0..COUNT).step_by(AT_ONCE as usize) {
            for number in first..first + AT_ONCE {
                let frames = [&b"T"[..], &payload(number)];
                sender.send_multipart(frames, 0).unwrap();
            }
            for expected in first..first + AT_ONCE {
                let message = receive_data(&healthy, TIMEOUT).expect("the healthy one gets all");
                assert_eq!(number(&message[1]), expected);
            }
        }
        all_taken(&mesh.nodes[0], COUNT);
        let slow = slow_one(&mesh);
        assert!(
            slow.dropped_messages > 0 && slow.full_for_seconds.is_some(),
            "{slow:?}"
        );
        // The queue may exceed its limit by the last record.
        assert!(slow.queue_bytes < 2 << 20, "{slow:?}");
        assert_eq!(slow.dropped_by_reason["queue_full"], slow.dropped_messages);
        let frames = 4 + 9;
        assert_eq!(slow.dropped_bytes % slow.dropped_messages, 0);
        assert!(slow.dropped_bytes / slow.dropped_messages <= (SIZE + frames) as u64);
        assert!(slow.seconds_since_drop.is_some());
        let seen = slow.delivered_messages + slow.queue_messages + slow.dropped_messages;
        assert_eq!(seen, u64::from(COUNT));
        let dropped = last(&mesh).status().dropped_messages;
        assert_eq!(dropped.values().sum::<u64>(), slow.dropped_messages);
        assert_eq!(dropped["queue_full"], slow.dropped_messages);
    }
}

/// Starts the Python program, which reads only on request.
fn reader(endpoint: &str) -> Program {
    let mut command = Language::Python.program("slow");
    command.args([endpoint, "T"]);
    let program = Program::start(command);
    assert_eq!(program.read_line(), "open");
    program
}

/// Lets it read. Returns its output before `end`.
fn read(reader: &mut Program, mesh: &Mesh, sender: &zmq::Socket) -> Vec<String> {
    reader.write_line("");
    wait::until_true("an empty queue, which has room for the end", || {
        let clients = last(mesh).clients();
        clients.iter().all(|it| it.queue_messages == 0)
    });
    sender.send_multipart(["T", "end"], 0).unwrap();
    let lines = std::iter::repeat_with(|| reader.read_line());
    lines.take_while(|line| line != "end").collect()
}

/// Checks the output of the reader: each notice must state the exact number of messages missing at
/// this point.
fn check(lines: &[String], reason: &str) -> u64 {
    let (mut next, mut notified, mut total) = (0, 0, 0);
    for line in lines {
        if let Ok(number) = line.parse::<u64>() {
            assert_eq!(
                number,
                next + notified,
                "the notice reports {notified} missing after {next}"
            );
            (next, notified) = (number + 1, 0);
            continue;
        }
        let words: Vec<&str> = line.split(' ').collect();
        let ["dropped", count, why, sum, ""] = words[..] else {
            panic!("{line}");
        };
        let count: u64 = count.parse().unwrap();
        assert_eq!(why, reason);
        notified += count;
        total += count;
        assert_eq!(sum, total.to_string());
    }
    assert_eq!(
        next + notified,
        u64::from(COUNT),
        "a notice reports the last ones"
    );
    total
}

#[test]
fn a_slow_reader_in_python_learns_where_messages_are_missing() {
    for (policy, reason) in [
        ("drop-newest", "queue_full"),
        ("drop-oldest", "queue_oldest"),
    ] {
        let mesh = Mesh::start_with(2, &["--queue-size", "1MiB", "--queue-policy", policy]);
        let context = zmq::Context::new();
        let mut reader = reader(&last(&mesh).endpoint());
        let sender = publisher(&context, mesh.nodes[0].endpoint());
        for number in 0..COUNT {
            let frames = [&b"T"[..], &payload(number)];
            sender.send_multipart(frames, 0).unwrap();
        }
        all_taken(&mesh.nodes[0], COUNT);
        let slow = slow_one(&mesh);
        assert!(slow.dropped_messages > 0, "{slow:?}");
        let lines = read(&mut reader, &mesh, &sender);
        assert_eq!(check(&lines, reason), slow.dropped_messages);
    }
}

/// Number of orders that are published after many prices and lines.
const ORDERS: u32 = 20;

/// Queue rules for prices and orders, but not for lines.
const RULES: &str = r#"
queue-size = "1MiB"

[[queue]]
prefix = "live."
policy = "drop-oldest"
size = "256KiB"

[[queue]]
prefix = "order."
policy = "block"
"#;

fn flood(mesh: &Mesh, sender: &zmq::Socket) {
    let send = |topic: &str, number| {
        let frames = [topic.as_bytes(), &payload(number)];
        sender.send_multipart(frames, 0).unwrap();
    };
    for number in 0..COUNT {
        send("live.price", number);
        send("log.line", number);
    }
    all_taken(&mesh.nodes[0], 2 * COUNT);
    // The queue now drops prices and lines, but orders have their own space.
    (0..ORDERS).for_each(|number| send("order.new", number));
    all_taken(&mesh.nodes[0], 2 * COUNT + ORDERS);
}

#[test]
fn topics_with_a_rule_have_their_own_queue() {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(file.path(), RULES).unwrap();
    let config = file.path().to_str().unwrap();
    let mesh = Mesh::start_with(2, &["--config", config]);
    let mut slow = Raw::subscriber(last(&mesh), "");
    let context = zmq::Context::new();
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    flood(&mesh, &sender);
    let connection = slow_one(&mesh);
    let part = |prefix: &str| {
        let found = connection.queue.iter().find(|it| it.prefix == prefix);
        found.unwrap_or_else(|| panic!("{prefix:?} in {connection:?}"))
    };
    let (live, rest, orders) = (part("live."), part(""), part("order."));
    assert_eq!(
        (&*live.policy, live.limit_bytes),
        ("drop-oldest", 256 << 10)
    );
    assert_eq!((&*rest.policy, rest.limit_bytes), ("drop-newest", 1 << 20));
    assert_eq!((&*orders.policy, orders.limit_bytes), ("block", 1 << 20));
    assert_eq!(
        (orders.messages, orders.dropped_messages),
        (ORDERS.into(), 0)
    );
    assert!(
        live.dropped_messages > 0 && live.full_for_seconds.is_some(),
        "{live:?}"
    );
    assert!(
        rest.dropped_messages > 0 && rest.full_for_seconds.is_some(),
        "{rest:?}"
    );
    let by_reason = &connection.dropped_by_reason;
    assert_eq!(by_reason["queue_oldest"], live.dropped_messages);
    assert_eq!(by_reason["queue_full"], rest.dropped_messages);
    let mut seen: [Vec<u32>; 3] = Default::default();
    while seen[2].len() < ORDERS as usize {
        let (_, topic) = slow.frame();
        let (_, payload) = slow.frame();
        let kinds = [&b"live.price"[..], b"log.line", b"order.new"];
        let kind = kinds
            .iter()
            .position(|it| *it == topic)
            .expect("one of them");
        seen[kind].push(number(&payload));
    }
    let [live, rest, orders] = seen;
    assert_eq!(live.last(), Some(&(COUNT - 1)), "the newest prices");
    assert!(
        rest.iter().copied().eq(0..rest.len() as u32),
        "the first lines"
    );
    assert!(orders.iter().copied().eq(0..ORDERS), "all orders");
    assert!(live.is_sorted_by(|one, other| one < other));
}

#[test]
fn a_full_queue_throttles_only_publishers_of_its_topics() {
    let budgets = ["--connection-budget", "1MiB", "--node-budget", "1MiB"];
    let flags = [&["--queue", "order.=block:64KiB"][..], &budgets].concat();
    let mesh = Mesh::start_with(2, &flags);
    let _slow = Raw::subscriber(last(&mesh), "order.");
    let context = zmq::Context::new();
    let prices = subscriber(&context, last(&mesh).endpoint(), &["price."]);
    let node = &mesh.nodes[0];
    let orders: Vec<zmq::Socket> = (0..3)
        .map(|_| publisher(&context, node.endpoint()))
        .collect();
    // Each publisher alone exceeds the socket buffers, so none can finish.
    for (number, socket) in (0..COUNT).flat_map(|n| orders.iter().map(move |it| (n, it))) {
        let frames = [&b"order.new"[..], &payload(number)];
        socket.send_multipart(frames, 0).unwrap();
    }
    let held_back = || node.metric("zmesh_publishers_throttled", "") >= 3;
    wait::until_true("all publishers of orders to be held back", held_back);
    // More than the budget of this publisher, so it would be throttled if the queue were full.
    let sender = publisher(&context, node.endpoint());
    for number in 0..300 {
        let frames = [&b"price.new"[..], &payload(number)];
        sender.send_multipart(frames, 0).unwrap();
    }
    for expected in 0..300 {
        let message = receive_data(&prices, TIMEOUT).expect("all prices come");
        assert_eq!(number(&message[1]), expected);
    }
    // They continue for a moment whenever the kernel enlarges a buffer.
    wait::until_true("the orders to wait still", held_back);
}

#[test]
fn requests_work_while_a_subscriber_throttles_all_publishers() {
    let flags = [
        "--queue-policy",
        "block",
        "--queue-size",
        "1MiB",
        "--connection-budget",
        "1MiB",
        "--node-budget",
        "1MiB",
    ];
    let mesh = Mesh::start_with(1, &flags);
    let node = &mesh.nodes[0];
    let _slow = Raw::subscriber(last(&mesh), "T");
    let context = zmq::Context::new();
    let sender = publisher(&context, node.endpoint());
    for number in 0..COUNT {
        sender
            .send_multipart([&b"T"[..], &payload(number)], 0)
            .unwrap();
    }
    let held_back = || node.metric("zmesh_publishers_throttled", "") == 1;
    wait::until_true("the publisher to be held back", held_back);
    let worker = worker(node, "service", "1");
    let asking = connect(&context, zmq::REQ, &[node.endpoint()]);
    for _ in 0..10 {
        asking.send_multipart(["service", "body"], 0).unwrap();
        let request = receive(&worker, TIMEOUT).expect("a request");
        worker
            .send_multipart([&request[0][..], b"done"], 0)
            .unwrap();
        assert_eq!(receive(&asking, TIMEOUT).expect("an answer"), [b"done"]);
    }
    // Acked publishers get an error if there is no memory for their messages.
    let publishers: Vec<zmq::Socket> = (0..20)
        .map(|_| connect(&context, zmq::DEALER, &[node.endpoint()]))
        .collect();
    for socket in &publishers {
        let frames = [b"$zmesh.publish", &b"7"[..], b"T", &[0; 300 << 10]];
        socket.send_multipart(frames, 0).unwrap();
    }
    wait::until_true("one to be refused", || {
        let mut answers = publishers.iter().map(|it| it.recv_multipart(zmq::DONTWAIT));
        answers.any(|it| it.is_ok_and(|answer| answer[1] == b"busy"))
    });
}
