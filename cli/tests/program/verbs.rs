//! What the verbs print, with a made-up node on the other side.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use zmesh_node::zmtp::greeting::{TOPIC, ready_to_send};

use crate::support::{Program, bound, http_answer, http_answers, run, subscription, zmesh};

#[test]
fn the_settings_in_force_are_printed_as_a_file_that_can_be_read() {
    let first = run(&[
        "node",
        "--print-config",
        "--name",
        "a",
        "--seed",
        "h:1",
        "--seed",
        "h:2",
    ]);
    assert_eq!(first.code, Some(0), "{}", first.stderr);
    assert!(
        first.stdout.contains("seed = [\"h:1\", \"h:2\"]"),
        "{}",
        first.stdout
    );
    let mut file = tempfile::NamedTempFile::new().expect("temporary file");
    file.write_all(first.stdout.as_bytes()).expect("written");
    let path = file.path().to_str().expect("UTF-8");
    let again = run(&["node", "--print-config", "--config", path]);
    assert_eq!(again.stdout, first.stdout);
}

#[test]
fn a_flag_may_contain_several_values_as_a_variable_may() {
    for (name, values) in [
        ("seed", "h:1, h:2"),
        ("queue", "A=block, B=block:1MiB"),
        ("topic", "A=topic, B=keep=1"),
        ("service", "A:deadline=1s, B"),
    ] {
        let arguments = ["node", "--print-config", "--name", "a"];
        let variable = format!("ZMESH_{}", name.to_uppercase());
        let by_variable = zmesh(&arguments).env(variable, values).output();
        let by_variable = by_variable.expect("it runs");
        assert!(by_variable.status.success(), "{name}");
        let by_flag = run(&[&arguments[..], &[&format!("--{name}"), values]].concat());
        assert_eq!(by_flag.stdout.as_bytes(), by_variable.stdout, "{name}");
    }
}

#[test]
fn a_rule_in_a_flag_may_begin_with_a_name_that_contains_a_comma() {
    for (flag, rule, name) in [
        ("--queue", "EUR,USD.=block", "EUR,USD."),
        ("--service", "a,b:deadline=2s", "a,b"),
    ] {
        let printed = run(&["node", "--print-config", "--name", "n", flag, rule]).stdout;
        assert!(printed.contains(&format!("\"{name}\"")), "{printed}");
    }
}

#[test]
fn an_answer_is_a_table_for_people_and_unchanged_for_machines() {
    let body = r#"{"topic": "a b", "partition": 7, "owner": "n1", "successors": ["n2"], "new": 1}"#;
    for json in [false, true] {
        let (address, server) = http_answer("200 OK", body);
        let mut arguments = vec!["owner", "a b", "--node", &address];
        arguments.extend(json.then_some("--json"));
        let run = run(&arguments);
        assert_eq!(run.code, Some(0), "{}", run.stderr);
        if json {
            assert_eq!(run.stdout, format!("{body}\n"));
        } else {
            assert!(run.stdout.contains("owner       n1"), "{}", run.stdout);
        }
        let request = server.join().expect("the server answered");
        assert!(
            request.starts_with("GET /api/v1/owner?topic=a"),
            "{request}"
        );
    }
}

#[test]
fn a_negative_answer_ends_with_exit_code_1() {
    let (address, _server) = http_answer("404 Not Found", "no owner: the view is empty\n");
    let run = run(&["owner", "T", "--node", &address]);
    assert_eq!(run.code, Some(1));
    assert!(
        run.stderr.contains("no owner: the view is empty"),
        "{}",
        run.stderr
    );
    assert_eq!(run.stdout, "");
}

#[test]
fn a_loss_counts_as_accepted_only_if_all_nodes_confirm_it() {
    let confirmed = r#"{"members": ["n3"], "silent": []}"#;
    let unconfirmed = r#"{"members": ["n3"], "silent": ["n2"]}"#;
    for (body, code) in [(confirmed, 0), (unconfirmed, 1)] {
        let (address, _server) = http_answer("200 OK", body);
        let run = run(&["accept-loss", "--yes", "--node", &address]);
        assert_eq!(run.code, Some(code), "{}", run.stderr);
        assert_eq!(run.stderr.contains("not confirmed by n2"), code == 1);
    }
}

#[test]
fn a_response_from_a_foreign_http_server_is_an_error() {
    let (address, _server) = http_answer("200 OK", "<html>hello</html>");
    let other = run(&["status", "--node", &address]);
    assert_eq!(other.code, Some(2));
    let (address, _server) = http_answer("404 Not Found", "nothing here");
    let other = run(&["status", "--node", &address]);
    assert_eq!(other.code, Some(2));
    assert!(
        other.stderr.contains("is it a zmesh node"),
        "{}",
        other.stderr
    );
}

#[test]
fn payloads_are_published_as_they_were_given() {
    let (socket, address) = bound(zmq::SUB);
    socket.set_subscribe(b"").expect("an option");
    let program = Program::start(&["pub", "--node", &address, "T", "one", "-2", ""]);
    for payload in ["one", "-2", ""] {
        let frames = socket.recv_multipart(0).expect("a message");
        assert_eq!(frames, [b"T".to_vec(), payload.as_bytes().to_vec()]);
    }
    let run = program.run();
    assert_eq!(run.code, Some(0), "{}", run.stderr);
}

#[test]
fn a_line_is_published_without_waiting_for_the_next_one() {
    let (socket, address) = bound(zmq::SUB);
    socket.set_subscribe(b"").expect("an option");
    let mut program = Program::start(&["pub", "--node", &address, "T"]);
    let mut stdin = program.stdin();
    for line in [&b"first"[..], b"\xff\x00", b"third"] {
        stdin.write_all(&[line, b"\n"].concat()).expect("written");
        assert_eq!(socket.recv_multipart(0).expect("a message"), [b"T", line]);
    }
    drop(stdin);
    assert_eq!(program.run().code, Some(0));
}

#[test]
fn a_pipe_continues_when_its_node_is_back() {
    let (mut socket, address) = bound(zmq::SUB);
    socket.set_subscribe(b"").expect("an option");
    let mut program = Program::start(&["pub", "--node", &address, "T"]);
    let mut stdin = program.stdin();
    for line in ["first", "second", "third"] {
        writeln!(stdin, "{line}").expect("written");
        let frames = socket.recv_multipart(0).expect("a message");
        assert_eq!(frames, [b"T", line.as_bytes()]);
        drop(socket);
        socket = zmq::Context::new().socket(zmq::SUB).expect("a socket");
        socket.set_rcvtimeo(20_000).expect("an option");
        socket.set_subscribe(b"").expect("an option");
        let endpoint = format!("tcp://{address}");
        // A process that another test starts holds the old listener until its `exec`.
        let deadline = Instant::now() + Duration::from_secs(20);
        while let Err(error) = socket.bind(&endpoint) {
            assert!(Instant::now() < deadline, "{endpoint}: {error}");
            std::thread::yield_now();
        }
    }
    // The node is back, and has nothing more to take. libzmq subscribes only while it receives.
    std::thread::spawn(move || socket.recv_bytes(0));
    drop(stdin);
    let run = program.run();
    assert_eq!(run.code, Some(0), "{}", run.stderr);
}

#[test]
fn a_pipe_does_not_close_its_side_before_its_node_is_back() {
    let node = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = node.local_addr().expect("bound").to_string();
    let mut program = Program::start(&["pub", "--node", &address, "T"]);
    let mut stdin = program.stdin();
    drop(node.accept().expect("the check of the port"));
    let (mut first, _) = node.accept().expect("a client");
    let signature = b"\xff\0\0\0\0\0\0\0\0\x7f\x03\0NULL";
    let ready = ready_to_send("SUB", TOPIC, b"");
    let greeting = [&signature[..], &[0; 48], &ready, b"\0\x01\x01"].concat();
    first.write_all(&greeting).expect("written");
    stdin.write_all(b"line\n").expect("written");
    let mut received = Vec::new();
    while !received.ends_with(b"line") {
        let mut byte = [0];
        first.read_exact(&mut byte).expect("more");
        received.extend(byte);
    }
    first.shutdown(Shutdown::Write).expect("open");
    stdin.write_all(b"next\n").expect("written");
    let _second = node.accept().expect("the next connection");
    first.set_nonblocking(true).expect("an option");
    let end = first.read(&mut [0]).expect_err("the first one is open");
    assert_eq!(end.kind(), ErrorKind::WouldBlock);
}

#[test]
fn a_line_that_no_node_accepts_is_an_error() {
    let (socket, address) = bound(zmq::SUB);
    socket.set_subscribe(b"").expect("an option");
    let mut program = Program::start(&["pub", "--node", &address, "T", "--timeout", "1s"]);
    let mut stdin = program.stdin();
    stdin.write_all(b"first\n").expect("written");
    socket.recv_multipart(0).expect("a message");
    drop(socket);
    // The program can send some lines before it notices the end of the connection.
    std::thread::spawn(move || while stdin.write_all(b"more\n").is_ok() {});
    let run = program.run();
    assert_eq!(run.code, Some(2));
    assert!(run.stderr.contains("no node answers"), "{}", run.stderr);
}

#[test]
fn messages_are_printed_as_json_and_counted() {
    let (socket, address) = bound(zmq::XPUB);
    let program = Program::start(&["sub", "--node", &address, "T", "--count", "2", "--json"]);
    subscription(&socket, "T");
    for frames in [&[&b"T1"[..], b"\xff"][..], &[b"T2"], &[b"T3"]] {
        socket.send_multipart(frames, 0).expect("sent");
    }
    let run = program.run();
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let lines: Vec<Value> = run
        .stdout
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    let first = json!({"topic": "T1", "frames": [{"base64": "/w=="}], "size": 3});
    assert_eq!(
        lines,
        [first, json!({"topic": "T2", "frames": [], "size": 2})]
    );
}

#[test]
fn a_ready_notice_is_reported_but_does_not_count_as_a_message() {
    let (socket, address) = bound(zmq::XPUB);
    let program = Program::start(&["sub", "--node", &address, "T", "S", "--count", "1"]);
    subscription(&socket, "T");
    for frames in [["$zmesh.ready", "T"], ["$zmesh.ready", "S"], ["T", "first"]] {
        socket.send_multipart(frames, 0).expect("sent");
    }
    let run = program.run();
    assert_eq!(run.stdout, "T\tfirst\n");
    assert_eq!(run.stderr, "subscribed: waiting for messages\n");
}

#[test]
fn a_drop_notice_is_reported_at_the_gap_but_does_not_count_as_a_message() {
    let (socket, address) = bound(zmq::XPUB);
    let arguments = ["sub", "--node", &address, "T", "--count", "2"];
    let program = Program::start(&arguments);
    subscription(&socket, "T");
    let notice = ["$zmesh.dropped", "12", "queue_full", "15", ""];
    for frames in [&["T", "1"][..], &notice, &["T", "14"]] {
        socket.send_multipart(frames, 0).expect("sent");
    }
    let run = program.run();
    assert_eq!(run.stdout, "T\t1\nT\t14\n");
    assert_eq!(
        run.stderr,
        "12 messages are missing here (queue_full), 15 in all: read faster\n"
    );
}

#[test]
fn get_names_the_silent_nodes_of_all_pages() {
    let pages = [
        r#"{"values": [], "next": "a", "silent": ["n2"]}"#,
        r#"{"values": [], "next": null, "silent": []}"#,
    ];
    let (address, server) = http_answers("200 OK", &pages);
    let run = run(&["get", "--node", &address]);
    assert_eq!(run.code, Some(1), "{}", run.stderr);
    assert!(run.stderr.contains("did not answer: n2"), "{}", run.stderr);
    let request = server.join().expect("the server answered");
    assert!(request.contains("after=a"), "{request}");
}

#[test]
fn a_list_of_queues_fails_if_a_node_is_silent() {
    let (address, _server) = http_answer("200 OK", r#"{"queues": [], "silent": ["n2"]}"#);
    let run = run(&["queues", "--json", "--node", &address]);
    assert_eq!(run.code, Some(1), "{}", run.stderr);
    assert!(run.stderr.contains("without n2"), "{}", run.stderr);
}

#[test]
fn a_list_of_tasks_fails_if_a_node_is_silent() {
    let mut queue = json!(zmesh_node::report::current::Queue::default());
    queue["name"] = json!("q");
    let queues: &str = json!({"queues": [queue]}).to_string().leak();
    for action in ["dead", "tasks", "running"] {
        let answers = [queues, r#"{"tasks": [], "silent": ["n2"]}"#];
        let (address, _server) = http_answers("200 OK", &answers);
        let run = run(&["queue", action, "q", "--node", &address]);
        assert_eq!(run.code, Some(1), "{}", run.stderr);
        assert!(run.stderr.contains("without n2"), "{}", run.stderr);
    }
}

/// How a node that drains answers, in this state.
fn drain(state: &str) -> &'static str {
    let nothing = json!({"messages": 0, "bytes": 0});
    let answer = json!({
        "node": "n1", "state": state, "waits_for": "", "seconds": 1.0, "timeout_seconds": 30.0,
        "dropped_messages": {}, "undone": nothing, "unacked": nothing, "queued": nothing,
        "nodes": [], "clients": [],
    });
    answer.to_string().leak()
}

#[test]
fn a_node_that_exits_without_a_drain_result_is_an_error() {
    let (address, _server) = http_answer("200 OK", drain("leaving"));
    let run = run(&["drain", "--node", &address]);
    assert_eq!(run.code, Some(2), "{}", run.stdout);
    assert!(run.stderr.contains("without a word"), "{}", run.stderr);
}

#[test]
fn drain_prints_the_result_that_the_node_reports() {
    let (address, server) = http_answer("200 OK", drain("drained"));
    let run = run(&["drain", "--node", &address]);
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    assert_eq!(run.stdout, "n1 drained in 1.0 s: 0 messages dropped\n");
    let request = server.join().expect("the server answered");
    assert_eq!(request, "POST /api/v1/drain HTTP/1.1");
}

#[test]
fn a_broken_pipe_is_not_an_error() {
    let (socket, address) = bound(zmq::XPUB);
    let mut program = Program::start(&["sub", "--node", &address, "--timeout", "2m"]);
    subscription(&socket, "");
    socket.send_multipart(["T", "first"], 0).expect("sent");
    let mut lines = program.stdout();
    assert_eq!(lines.next().expect("a line").expect("text"), "T\tfirst");
    drop(lines);

    // A process that another test is just starting has a copy of the pipe until it calls `exec`.
    // So the next line can still be written, and only a later one breaks the pipe.
    let deadline = Instant::now() + Duration::from_secs(60);
    while !program.has_ended() {
        assert!(Instant::now() < deadline, "the program ignores the pipe");
        socket.send_multipart(["T", "more"], 0).expect("sent");
        socket.poll(zmq::POLLIN, 10).expect("a valid socket");
    }
    assert_eq!(program.run().code, Some(0));
}

#[test]
fn a_timeout_without_messages_ends_with_exit_code_1() {
    let (_socket, address) = bound(zmq::XPUB);
    let run = run(&["sub", "--node", &address, "--timeout", "200ms"]);
    assert_eq!(run.code, Some(1), "{}", run.stderr);
}
