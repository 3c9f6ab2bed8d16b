//! The commands for operators with a real mesh: top, explain, trace, check, doctor and events.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::{Output, Stdio};

use chaos_tests::live::options::zmesh;
use chaos_tests::live::port::ReservedPort;
use chaos_tests::live::raw::Raw;
use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{connect, publisher, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};
use serde_json::Value;
use zmesh_node::report;

/// Runs a command until it ends. Returns its exit code, stdout and stderr.
fn run(arguments: &[&str], node: &str) -> (i32, String, String) {
    let Output {
        status,
        stdout,
        stderr,
    } = zmesh()
        .args(arguments)
        .args(["--node", node])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (status.code().unwrap(), text(stdout), text(stderr))
}

/// The output of a command that ends with this code.
fn printed(code: i32, arguments: &[&str], node: &str) -> String {
    let (ended, stdout, stderr) = run(arguments, node);
    assert_eq!(ended, code, "{arguments:?}: {stdout}{stderr}");
    stdout
}

fn json(arguments: &[&str], node: &str) -> Value {
    serde_json::from_str(&printed(0, arguments, node)).unwrap()
}

#[test]
fn explain_shows_the_owner_the_reason_and_the_subscribers() {
    let mesh = Mesh::start_with(3, &["--topic", "T=topic"]);
    let topic = mesh.topic_owned_by(1, "T");
    let context = zmq::Context::new();
    let _reader = subscriber(&context, mesh.nodes[2].endpoint(), &["T", "other"]);
    let shown = printed(0, &["explain", &topic], &mesh.nodes[0].client);
    let line = |start: &str| {
        let mut lines = shown.lines();
        let found = lines.find(|line| line.split(' ').next() == Some(start));
        found.unwrap_or_else(|| panic!("no {start} in {shown}"))
    };
    assert!(line("owner").ends_with(" n2"), "{shown}");
    assert!(line("why").contains("ring"), "{shown}");
    assert!(line("wanted").ends_with("1 subscriber at 1 of 3 nodes"));
    assert!(line("n2").ends_with("owner"), "{shown}");
    for part in ["\"T\" ", " 127.0.0.1:", " drop-newest"] {
        assert!(line("n3").contains(part), "{part}: {shown}");
    }
    let text = format!("{topic} text");
    let answer = json(&["explain", &text, "--json"], &mesh.nodes[0].client);
    let answer: report::Explain = serde_json::from_value(answer).unwrap();
    assert_eq!((&*answer.key, &*answer.owner), (&*topic, "n2"));
    assert_eq!(answer.successors.len(), 2);
    let nodes = answer.nodes.iter();
    let nodes: Vec<(&str, &str, u32, &[String])> = nodes
        .map(|it| (&*it.name, &*it.owner, it.subscribers, &*it.prefixes))
        .collect();
    let prefixes = ["T".to_string()];
    let expected: [(&str, &str, u32, &[String]); 3] = [
        ("n1", "n2", 0, &[]),
        ("n2", "n2", 0, &[]),
        ("n3", "n2", 1, &prefixes),
    ];
    assert_eq!(nodes, expected);
}

#[test]
fn explain_shows_the_reason_and_time_of_the_last_drop() {
    let mesh = Mesh::start_with(1, &["--queue-size", "64KiB"]);
    let node = &mesh.nodes[0];
    let _slow = Raw::stuck(node, "T");
    let shown = printed(0, &["explain", "T"], &node.client);
    for part in ["LAST DROP", "queue_full, ", "s ago"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
}

#[test]
fn trace_prints_every_hop_across_three_nodes_and_reaches_no_client() {
    let mesh = Mesh::start_with(3, &["--topic", "T=topic"]);
    let topic = mesh.topic_owned_by(1, "T");
    let context = zmq::Context::new();
    let reader = subscriber(&context, mesh.nodes[2].endpoint(), &["T", ""]);
    let shown = printed(0, &["trace", "direct"], &mesh.nodes[0].client);
    assert!(shown.contains("n1    published  at this node"), "{shown}");
    let shown = printed(0, &["trace", &topic], &mesh.nodes[0].client);
    for hop in [
        "n1    published  and sent to the owner, n2",
        "n2    routed     to n3",
        "n3    delivered  to 1 subscriber",
        "n1    done       all subscribers have it",
    ] {
        assert!(shown.contains(hop), "{hop}: {shown}");
    }
    assert!(shown.contains("by the clock of n1"), "{shown}");
    assert!(shown.contains("by the clock of each node"), "{shown}");
    for (topic, server) in [(&*topic, "n2"), ("direct", "n1")] {
        let answer = json(&["trace", topic, "--json"], &mesh.nodes[0].client);
        let trace: report::Trace = serde_json::from_value(answer).unwrap();
        assert!(trace.done && trace.done_us.is_some(), "{trace:?}");
        let hops = trace.hops.iter();
        let hops: Vec<(&str, &str, String, u32)> = hops
            .map(|it| (&*it.node, &*it.what, it.to.join(" "), it.clients))
            .collect();
        let expected = [
            ("n1", "taken", server.into(), 0),
            (server, "served", "n3".into(), 0),
            ("n3", "delivered", String::new(), 1),
            ("n1", "done", String::new(), 0),
        ];
        assert_eq!(hops, expected);
    }
    let (code, _, stderr) = run(&["trace", "$zmesh.ready"], &mesh.nodes[0].client);
    assert_eq!(code, 2);
    assert!(stderr.contains("can be traced"), "{stderr}");
    let (code, _, stderr) = run(&["explain", "$group.mine"], &mesh.nodes[0].client);
    assert_eq!(code, 2);
    assert!(
        stderr.contains("what is published on them is dropped"),
        "{stderr}"
    );
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    sender.send_multipart([&topic, "last"], 0).unwrap();
    let message = receive_data(&reader, TIMEOUT).expect("the message comes");
    assert_eq!(message[1], b"last", "no traced message was delivered");
}

/// A server that answers one request with this JSON.
fn answers_once(body: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut question = Vec::new();
        let mut byte = [0];
        while !question.ends_with(b"\r\n\r\n") && stream.read(&mut byte).unwrap() > 0 {
            question.push(byte[0]);
        }
        let length = body.len();
        write!(
            stream,
            "HTTP/1.1 200 OK\r\ncontent-length: {length}\r\n\r\n{body}"
        )
        .unwrap();
    });
    address
}

#[test]
fn trace_reports_an_unfinished_message_and_exits_with_1() {
    let hop = |node: &str, what: &str, to: &str| report::Hop {
        node: node.into(),
        what: what.into(),
        to: vec![to.into()],
        ..report::Hop::default()
    };
    let trace = report::Trace {
        hops: vec![hop("n1", "taken", "n2"), hop("n2", "served", "n3")],
        ..report::Trace::default()
    };
    let node = answers_once(serde_json::to_string(&trace).unwrap());
    let shown = printed(1, &["trace", "T"], &node);
    assert!(shown.contains("NOT DONE in time: not delivered yet at n3"));
}

#[test]
fn check_is_ok_then_critical_when_a_node_is_killed_in_every_format() {
    let mut mesh = Mesh::start(3);
    let node = mesh.nodes[0].client.clone();
    let check = ["check", "--interval", "1s"];
    let line = printed(0, &check, &node);
    let begin = format!(
        "ZMESH OK - 3 nodes of cluster {} in one view | ",
        mesh.cluster
    );
    assert!(line.starts_with(&begin), "{line}");
    assert!(line.contains("members=3;;;0 ") && line.lines().count() == 1);
    let more = printed(2, &["check", "--members", "4"], &node);
    assert!(more.contains("3 members instead of 4"), "{more}");
    printed(1, &["check", "--members", "2"], &node);

    mesh.nodes.remove(2).kill();
    let line = wait::until("the check to be critical", || {
        let (code, line, _) = run(&check, &node);
        (code == 2 && line.contains("n3 is dead")).then_some(line)
    });
    assert!(line.starts_with("ZMESH CRITICAL - "), "{line}");
    let by_format = |format| {
        let (code, text, _) = run(&["check", "--format", format], &node);
        assert_eq!(code, 2, "{text}");
        text
    };
    let json: Value = serde_json::from_str(&by_format("json")).unwrap();
    assert_eq!(json["status"], "CRITICAL");
    assert_eq!(json["checks"]["members"], "CRITICAL");
    assert_eq!(json["measures"]["dead"], 1);
    let text = by_format("prometheus");
    assert!(text.contains("\nzmesh_check_dead{"), "{text}");
    assert!(text.contains("check=\"members\"} 2\n"), "{text}");
    // The expected number is now the remaining one, because the dead node was removed permanently.
    wait::until_true("two to be enough", || {
        run(&["check", "--members", "2"], &node).0 == 0
    });
}

#[test]
fn check_fails_for_no_node_a_foreign_server_and_wrong_arguments() {
    let closed = ReservedPort::at("127.0.0.1");
    let unused = closed.address().to_string();
    let line = printed(2, &["check"], &unused);
    assert!(line.starts_with("ZMESH CRITICAL - no node answers at"));
    // The other commands report the same error.
    for verb in [&["doctor"][..], &["top", "--once"], &["explain", "T"]] {
        let (code, _, stderr) = run(verb, &unused);
        assert_eq!(code, 2, "{verb:?}");
        assert!(stderr.contains("no node answers at"), "{stderr}");
    }
    let (code, _, stderr) = run(&["check", "--membres", "3"], &unused);
    assert_eq!(code, 3, "{stderr}");
    assert!(stderr.contains("--members"), "{stderr}");
    let another = answers_once("{}".into());
    let line = printed(3, &["check"], &another);
    assert!(line.starts_with("ZMESH UNKNOWN - "), "{line}");
}

#[test]
fn check_warns_of_a_slow_subscriber_and_of_a_drain_that_hangs() {
    // The warning lasts only for the second half of the timeout.
    let flags = ["--queue-size", "64KiB", "--drain-timeout", "45s"];
    let mesh = Mesh::start_with(2, &flags);
    let _slow = Raw::stuck(&mesh.nodes[1], "T");
    let asked = &mesh.nodes[0].client;
    let line = printed(1, &["check", "--interval", "1s"], asked);
    assert!(line.contains("1 slow subscriber at n2"), "{line}");
    mesh.nodes[1].signal("TERM");
    wait::until_true("the drain to be reported", || {
        let (code, line, _) = run(&["check", "--interval", "1s"], asked);
        code == 1 && line.contains("n2 has been leaving for")
    });
}

#[test]
fn check_warns_of_tasks_without_workers() {
    let mesh = Mesh::start(2);
    let sender = connect(&zmq::Context::new(), zmq::PUSH, &[mesh.nodes[0].endpoint()]);
    for _ in 0..3 {
        sender.send_multipart(["jobs", "a"], 0).unwrap();
    }
    wait::until_true("tasks without a worker", || {
        let unattended = |node: &Node| node.metric("zmesh_tasks_unattended", "");
        mesh.nodes.iter().map(unattended).sum::<u64>() == 3
    });
    let line = printed(1, &["check"], &mesh.nodes[1].client);
    let expected = "3 tasks wait in jobs, which has no workers";
    assert!(line.contains(expected), "{line}");
    assert!(line.contains(" tasks_waiting=3;;;0"), "{line}");
}

#[test]
fn doctor_prints_one_line_for_a_healthy_mesh() {
    let mut mesh = Mesh::start(3);
    let node = mesh.nodes[0].client.clone();
    let refused = |mesh: &Mesh| -> u64 {
        let nodes = mesh.nodes.iter();
        nodes
            .map(|it| it.metric("zmesh_links_refused_total", ""))
            .sum()
    };
    let before = refused(&mesh);
    let shown = printed(0, &["doctor"], &node);
    let begin = format!("no problems: the 3 members of cluster {}", mesh.cluster);
    assert!(shown.starts_with(&begin), "{shown}");
    assert_eq!(shown.lines().count(), 1, "{shown}");
    let answer = json(&["doctor", "--json"], &node);
    assert_eq!(answer["ok"], true);
    assert_eq!(answer["attempts"], 18);
    // The first test connection ended long before the second one. The node must not count them as
    // refused.
    assert_eq!(refused(&mesh), before);
    mesh.nodes.remove(2).kill();
    wait::until_true("the dead one to be a problem", || {
        let (code, shown, _) = run(&["doctor"], &node);
        code == 1 && shown.contains("PROBLEM  n3 is dead")
    });
}

#[test]
fn doctor_names_a_wrong_advertised_address() {
    let mesh = Mesh::start(2);
    let wrong = mesh.next_options().flags(&["--advertise", "127.9.9.9"]);
    let wrong = Node::start(wrong);
    let [port, gossip, _] = wrong.options.ports;
    let really = format!("127.0.0.1:{port}");
    let expected = format!("cannot reach the gossip address 127.9.9.9:{gossip} of n3");
    // Ask the node itself, and name it to the command at another node.
    let shown = printed(1, &["doctor"], &really);
    assert!(shown.contains(&expected), "{shown}");
    assert!(shown.contains("--advertise"), "{shown}");
    let shown = printed(1, &["doctor", &really], &mesh.nodes[0].client);
    assert!(shown.contains(&expected), "{shown}");
    assert!(shown.contains("n3 at 127.0.0.1:"), "{shown}");
    // It is no problem to name a node that is already a member.
    printed(0, &["doctor", &mesh.nodes[1].client], &mesh.nodes[0].client);
}

#[test]
fn doctor_names_a_member_that_hangs() {
    let mesh = Mesh::start(3);
    mesh.nodes[2].signal("STOP");
    wait::until_true("it to be named", || {
        let (_, shown, _) = run(&["doctor"], &mesh.nodes[0].client);
        shown.contains("n3 does not answer n1") || shown.contains("n3 is dead")
    });
    let (code, shown, _) = run(&["check"], &mesh.nodes[2].client);
    assert!(code == 2 && shown.contains("hangs"), "{shown}");
}

fn events(arguments: &[&str], node: &Node) -> Program {
    let mut command = zmesh();
    command.arg("events").args(arguments);
    command.args(["--node", &node.client]);
    Program::start(command)
}

/// Waits until a node has a subscribed client.
fn wait_followed(node: &Node) {
    wait::until_true("a subscriber to the node's events", || {
        let mut clients = node.clients().into_iter();
        clients.any(|it| it.socket_type == "SUB" && it.subscriptions > 0)
    });
}

#[test]
fn events_prints_a_line_when_a_member_dies_and_ends_after_the_count() {
    let mut mesh = Mesh::start(3);
    let mut people = events(&["member.dead", "--count", "1"], &mesh.nodes[0]);
    wait_followed(&mesh.nodes[0]);
    let scripts = events(&["--json", "member."], &mesh.nodes[1]);
    wait_followed(&mesh.nodes[1]);
    mesh.nodes.remove(2).kill();
    let line = people.read_line();
    assert!(
        line.contains("  n1        member.dead        member n3 is dead"),
        "{line}"
    );
    assert_eq!(people.wait_end(), Some(0));
    let dead = std::iter::repeat_with(|| scripts.read_line())
        .map(|line| serde_json::from_str::<report::Event>(&line).unwrap())
        .find(|event| event.event == "member.dead")
        .unwrap();
    assert_eq!((&*dead.node, &*dead.subject), ("n2", "n3"));
}

#[test]
fn mesh_events_come_from_all_members_including_new_ones() {
    let mut mesh = Mesh::start(2);
    let events = events(&["--mesh", "member.dead"], &mesh.nodes[0]);
    mesh.nodes.iter().for_each(wait_followed);
    mesh.nodes.push(Node::start(mesh.next_options()));
    mesh.settle();
    wait_followed(&mesh.nodes[2]);
    mesh.nodes.remove(1).kill();
    let lines = [events.read_line(), events.read_line()];
    for node in ["n1", "n3"] {
        let expected = format!("  {node}        member.dead        member n2 is dead");
        let times = lines.iter().filter(|line| line.contains(&expected)).count();
        assert_eq!(times, 1, "{lines:?}");
    }
}

#[test]
fn top_without_a_terminal_prints_one_snapshot() {
    let mesh = Mesh::start(3);
    let node = &mesh.nodes[1].client;
    for arguments in [&["top"][..], &["top", "--once"]] {
        let shown = printed(0, arguments, node);
        let begin = format!("{}: 3 alive, one view; ", mesh.cluster);
        assert!(shown.starts_with(&begin), "{shown}");
        for part in [
            "\nn1    ready ",
            "Links of n2\n",
            "\nTopics\n",
            "Clients of n2\n",
            "\nServices\n",
            "\nQueues\n",
        ] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        assert!(!shown.contains('\u{1b}'), "{shown}");
    }
    let answer = json(&["top", "--json"], node);
    assert_eq!(answer["nodes"].as_array().unwrap().len(), 3);
}

#[cfg(target_os = "linux")]
mod on_a_terminal {
    use super::*;
    use chaos_tests::live::terminal::Terminal;
    use std::process::Command;

    fn top(mesh: &Mesh) -> Terminal {
        let mut command = zmesh();
        command.args(["top", "--node", &mesh.nodes[0].client]);
        let terminal = Terminal::start(&mut command, 80, 24);
        for text in ["n1", "n2", "n3", "q leave"] {
            terminal.wait_shown(text);
        }
        terminal
    }

    #[test]
    fn top_shows_three_nodes_and_leaves_the_terminal_as_it_was() {
        let mesh = Mesh::start(3);
        let mut terminal = top(&mesh);
        assert!(!terminal.is_as_before(), "it is taken over");
        terminal.press("2");
        terminal.wait_shown("SESSIONS");
        terminal.press("4");
        terminal.wait_shown("Clients of n1");
        terminal.press("n");
        terminal.wait_shown("none");
        terminal.press("q");
        assert!(terminal.wait_end().success());
        wait::until_true("the terminal as it was", || terminal.is_as_before());
    }

    #[test]
    fn top_restores_the_terminal_on_ctrl_c_and_on_a_signal() {
        let mesh = Mesh::start(3);
        let mut terminal = top(&mesh);
        terminal.press("\u{3}");
        assert!(terminal.wait_end().success());
        wait::until_true("the terminal as it was", || terminal.is_as_before());
        let mut terminal = top(&mesh);
        let pid = terminal.pid().to_string();
        let sent = Command::new("kill").args(["-s", "TERM", &pid]).status();
        assert!(sent.unwrap().success());
        assert!(terminal.wait_end().success());
        wait::until_true("the terminal as it was", || terminal.is_as_before());
    }

    #[test]
    fn top_shows_a_killed_node_as_dead_and_reports_when_no_node_answers() {
        let mut mesh = Mesh::start(3);
        let mut terminal = top(&mesh);
        mesh.nodes.remove(2).kill();
        terminal.wait_shown("1 dead");
        mesh.nodes.clear();
        terminal.wait_shown("OLD, no answer");
        terminal.press("\u{1b}");
        assert!(terminal.wait_end().success());
        wait::until_true("the terminal as it was", || terminal.is_as_before());
    }
}
