//! Groups in a real mesh: each message goes to one of the members, which can be at any node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chaos_tests::live::options::zmesh;
use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{Message, connect, publisher, receive, refuses_all};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use serde_json::Value;
use zmesh_node::report;

use crate::jobs::{printed, run};

fn text(frame: &[u8]) -> String {
    String::from_utf8_lossy(frame).into_owned()
}

/// A DEALER socket that is a member of a group. All nodes know its subscription.
fn member(node: &Node, prefix: &str, group: &str, more: &[&str]) -> zmq::Socket {
    let socket = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let frames = [&["$zmesh.subscribe", prefix, group], more].concat();
    socket.send_multipart(&frames, 0).unwrap();
    let answer = receive(&socket, TIMEOUT).expect("every node knows in time");
    assert_eq!(
        answer,
        [
            &b"$zmesh.subscribed"[..],
            prefix.as_bytes(),
            group.as_bytes()
        ]
    );
    socket
}

fn done(socket: &zmq::Socket, message: &Message) {
    let frames = [&b"$zmesh.done"[..], &message[0]];
    socket.send_multipart(frames, 0).unwrap();
}

/// Waits until one of these members has a message, and returns its index.
fn next_comes(members: &[zmq::Socket]) -> usize {
    let mut items: Vec<zmq::PollItem> = members
        .iter()
        .map(|it| it.as_poll_item(zmq::POLLIN))
        .collect();
    let ready = zmq::poll(&mut items, TIMEOUT.as_millis() as i64).unwrap();
    assert!(ready > 0, "a message comes");
    items.iter().position(zmq::PollItem::is_readable).unwrap()
}

/// Returns the next message of any of these members, and the index of the member.
fn next(members: &[zmq::Socket]) -> (usize, Message) {
    let index = next_comes(members);
    (index, members[index].recv_multipart(0).unwrap())
}

#[test]
fn each_message_goes_to_one_member_and_members_get_equal_shares() {
    const COUNT: u32 = 6000;
    let mesh = Mesh::start(3);
    // One of the six members is at the first node, two are at the second, and three at the third.
    let nodes = [0, 1, 1, 2, 2, 2].map(|node| &mesh.nodes[node]);
    let members = nodes.map(|node| member(node, "STOCK.", "risk", &["20"]));
    let alone = member(&mesh.nodes[0], "", "audit", &["1000"]);
    let sender = publisher(&zmq::Context::new(), mesh.nodes[1].endpoint());
    for number in 0..COUNT {
        let topic = format!("STOCK.{}", number % 7);
        sender
            .send_multipart([&topic, &number.to_string(), ""], 0)
            .unwrap();
    }
    let (mut came, mut shares) = (BTreeSet::new(), [0.0; 6]);
    // All members work equally fast: while there are enough messages, each receives one in each
    // round.
    while came.len() < COUNT as usize {
        let enough = COUNT as usize - came.len() > 6 * 20;
        let patience = if enough { TIMEOUT } else { Duration::ZERO };
        let mut found = false;
        for (index, member) in members.iter().enumerate() {
            let Some(message) = receive(member, patience) else {
                assert!(!enough, "member {index} gets its share");
                continue;
            };
            assert!(came.insert(text(&message[2])), "one member gets it");
            assert_eq!((message.len(), &message[3][..]), (4, &b""[..]));
            shares[index] += 1.0;
            done(member, &message);
            found = true;
        }
        if !found {
            next_comes(&members);
        }
    }
    // Jain's fairness index: 1 for equal shares, 1/n if one member has everything.
    let (sum, squares) = shares.iter().fold((0.0, 0.0), |(sum, squares), it| {
        (sum + it, squares + it * it)
    });
    let fairness = sum * sum / (6.0 * squares);
    println!("shares {shares:?}: fairness {fairness:.4}");
    assert!(fairness >= 0.95, "{shares:?}");
    // Another group gets all messages as well.
    for _ in 0..COUNT {
        let message = receive(&alone, TIMEOUT).expect("all of them");
        assert!(came.remove(&text(&message[2])));
        done(&alone, &message);
    }
}

#[test]
fn a_member_without_credit_gets_messages_like_a_subscriber() {
    let mesh = Mesh::start(2);
    let members = [0, 1].map(|node| member(&mesh.nodes[node], "A", "g", &[]));
    let longer = [member(&mesh.nodes[0], "AB", "g", &[])];
    let sender = publisher(&zmq::Context::new(), mesh.nodes[0].endpoint());
    for number in 0..100 {
        let number = number.to_string();
        sender.send_multipart(["A", &number], 0).unwrap();
        sender.send_multipart(["AB", &number], 0).unwrap();
        sender.send_multipart(["B", &number], 0).unwrap();
    }
    let came: BTreeSet<Message> = (0..100).map(|_| next(&members).1).collect();
    assert_eq!(came.len(), 100);
    assert!(came.iter().all(|message| message[0] == b"A"));
    // If a topic matches two prefixes of a group, the longer one applies.
    for number in 0..100 {
        let (_, message) = next(&longer);
        assert_eq!(message, [b"AB", number.to_string().as_bytes()]);
    }
    for socket in members.iter().chain(&longer) {
        let prefix = if socket as *const _ == &longer[0] {
            "AB"
        } else {
            "A"
        };
        socket
            .send_multipart(["$zmesh.unsubscribe", prefix, "g"], 0)
            .unwrap();
    }
    wait::until_true("no member", || {
        let explained: Option<report::Explain> = mesh.nodes[1].ask("/api/v1/explain?topic=AB");
        explained.is_some_and(|it| it.nodes.iter().all(|node| node.prefixes.is_empty()))
    });
}

#[test]
fn topics_can_stay_together_and_in_order() {
    const TOPICS: usize = 40;
    let mesh = Mesh::start(3);
    let members = [0, 1, 2].map(|node| member(&mesh.nodes[node], "T", "g", &["5", "sticky"]));
    let sender = publisher(&zmq::Context::new(), mesh.nodes[0].endpoint());
    for number in 0..50 * TOPICS {
        let topic = format!("T{}", number % TOPICS);
        sender
            .send_multipart([&topic, &number.to_string()], 0)
            .unwrap();
    }
    let mut whose: BTreeMap<String, usize> = BTreeMap::new();
    let mut last: BTreeMap<String, usize> = BTreeMap::new();
    for _ in 0..50 * TOPICS {
        let (index, message) = next(&members);
        let topic = text(&message[1]);
        let number: usize = text(&message[2]).parse().unwrap();
        assert_eq!(
            *whose.entry(topic.clone()).or_insert(index),
            index,
            "{topic}"
        );
        let before = last.insert(topic, number);
        assert!(before.is_none_or(|before| before + TOPICS == number));
        done(&members[index], &message);
    }
    let used: BTreeSet<usize> = whose.into_values().collect();
    assert_eq!(used.len(), 3, "topics are shared out");
}

#[test]
fn messages_resent_after_a_crash_are_deduplicated_for_groups() {
    let mut mesh = Mesh::start(3);
    let listening = member(&mesh.nodes[2], "fills", "books", &[]);
    let publish = |node: &Node, ids: std::ops::Range<u32>| {
        let socket = zmq::Context::new().socket(zmq::DEALER).unwrap();
        socket.set_identity(b"desk").unwrap();
        socket.set_linger(0).unwrap();
        socket.connect(&node.endpoint()).unwrap();
        for id in ids.clone() {
            let id = id.to_string();
            socket
                .send_multipart(["$zmesh.publish", &id, "fills", &id], 0)
                .unwrap();
        }
        for _ in ids {
            let answer = receive(&socket, TIMEOUT).expect("an answer");
            assert_eq!(
                (text(&answer[0]), text(&answer[2])),
                ("$zmesh.published".into(), "1".into())
            );
        }
    };
    publish(&mesh.nodes[0], 0..100);
    mesh.nodes[0].kill();
    publish(&mesh.nodes[1], 0..200);
    let mut came = BTreeMap::new();
    while came.len() < 200 {
        let message = receive(&listening, TIMEOUT).expect("all of them");
        *came.entry(text(&message[1])).or_insert(0) += 1;
    }
    publish(&mesh.nodes[1], 100..201);
    let last = receive(&listening, TIMEOUT).expect("the new one alone");
    assert_eq!(last, [&b"fills"[..], b"200"]);
    assert!(came.values().all(|times| *times == 1), "{came:?}");
}

#[test]
fn invalid_messages_get_an_error_with_the_remedy() {
    let mesh = Mesh::start(1);
    let long = "x".repeat(10_000);
    let socket = member(&mesh.nodes[0], "A", "g", &[]);
    let wrong: [&[&str]; 13] = [
        &["$zmesh.subscribe"],
        &["$zmesh.subscribe", "A"],
        &["$zmesh.subscribe", "A", ""],
        &["$zmesh.subscribe", "A", "two words"],
        &["$zmesh.subscribe", "A", &long],
        &["$zmesh.subscribe", &long, "g"],
        &["$zmesh.subscribe", "$zmesh.event.", "g"],
        &["$zmesh.subscribe", "A", "g", "0"],
        &["$zmesh.subscribe", "A", "g", "9223372036854775808"],
        &["$zmesh.subscribe", "A", "g", "many"],
        &["$zmesh.subscribe", "A", "g", "1", "glue"],
        &["$zmesh.unsubscribe", "A"],
        &["$zmesh.unsubscribe", "B", "g"],
    ];
    refuses_all(&socket, &wrong);
    let sender = publisher(&zmq::Context::new(), mesh.nodes[0].endpoint());
    sender.send_multipart(["A", "x"], 0).unwrap();
    assert_eq!(receive(&socket, TIMEOUT).expect("it lives"), [b"A", b"x"]);
}

#[test]
fn members_on_the_command_line_share_the_messages() {
    let mesh = Mesh::start(2);
    let members = [0, 1].map(|node| {
        let address = &mesh.nodes[node].client;
        let mut command = zmesh();
        command.args(["sub", "A", "--group", "g", "--sticky", "--node", address]);
        Program::start(command)
    });
    wait::until_true("both to take part", || {
        let explained: Option<report::Explain> = mesh.nodes[0].ask("/api/v1/explain?topic=A");
        let takes_part = |it: &report::ExplainNode| it.prefixes == ["A (group g)"];
        explained.is_some_and(|it| it.nodes.iter().filter(|it| takes_part(it)).count() == 2)
    });
    let sender = publisher(&zmq::Context::new(), mesh.nodes[0].endpoint());
    for number in 0..100 {
        let (topic, number) = (format!("A{}", number % 20), number.to_string());
        sender.send_multipart([&topic, &number], 0).unwrap();
    }
    wait::until_true("all to be done", || {
        let queues = mesh.nodes[0].queues();
        queues.iter().any(|it| it.done_total == 100)
    });
    let [one, other] = members.map(Program::end);
    assert!(!one.is_empty() && !other.is_empty(), "each has its part");
    let lines: BTreeSet<&String> = one.iter().chain(&other).collect();
    assert_eq!((lines.len(), one.len() + other.len()), (100, 100));
    assert!(lines.contains(&"A7\t27".to_string()));
}

#[test]
fn a_member_on_the_command_line_with_a_count_returns_the_other_messages() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let keeper = member(node, "A", "g", &["1"]);
    let sender = publisher(&zmq::Context::new(), node.endpoint());
    for number in 0..10 {
        sender
            .send_multipart(["A", &number.to_string()], 0)
            .unwrap();
    }
    let first = receive(&keeper, TIMEOUT).expect("a message");
    let printed = (0..7).map(|_| {
        let mut command = zmesh();
        command.args(["sub", "A", "--group", "g", "--count", "1"]);
        let output = command.args(["--node", &node.client]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        text(&output.stdout).trim().to_string()
    });
    let expected: Vec<String> = (1..8).map(|number| format!("A\t{number}")).collect();
    assert_eq!(printed.collect::<Vec<_>>(), expected);
    // No other member has received the next messages, so they have no redelivery mark.
    keeper
        .send_multipart([&b"$zmesh.done"[..], &first[0]], 0)
        .unwrap();
    let next = receive(&keeper, TIMEOUT).expect("the next message");
    assert_eq!((&next[2][..], next[0].contains(&b'.')), (&b"8"[..], false));
}

#[test]
fn a_queue_shows_how_long_its_group_still_collects() {
    const QUEUE: &str = "$group.billing ORDER.";
    let mesh = Mesh::start_with(2, &["--work-queue=group-prefix=:absence=24h"]);
    // The absence runs at the other node.
    let node = &mesh.nodes[0];
    let group = || {
        let output = run(node, &["queue", QUEUE, "--json"]);
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        report["group"].clone()
    };
    let consumer = member(&mesh.nodes[1], "ORDER.", "billing", &["1"]);
    wait::until_true("the consumer", || group()["state"] == "attended");

    drop(consumer);
    let left = wait::until("the absence", || group()["absence_left_seconds"].as_f64());
    assert!(left > 0.0 && left <= 86_400.0, "{left}");
    // An empty queue may have gone, so only the text is certain, and not the exit code.
    let is_shown = || {
        let text = text(&run(node, &["queue", QUEUE]).stdout);
        text.contains("yes, without a consumer for another")
    };
    wait::until_true("the line of an empty group", is_shown);

    printed(node, &["pub", "ORDER.new", "17", "--ack"]);
    wait::until_true("the backlog", || {
        node.queues().iter().any(|it| it.ready == 1)
    });
    wait::until_true("the line of a group with a backlog", is_shown);
}
