//! Runs the examples unchanged, with all combinations of languages: publishers with subscribers,
//! and requesters with workers.

use chaos_tests::live::running::{Program, Running};
use chaos_tests::live::socket::{publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::TIMEOUT;
use chaos_tests::live::{Language, Mesh, language, options, wait};
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;

/// The commands that run an example in each language.
fn commands(name: &str, folder: &Path) -> [Command; 3] {
    Language::ALL.map(|it| it.example(name, folder))
}

/// The commands that run an example in each language in which it exists.
fn existing(name: &str, folder: &Path) -> Vec<Command> {
    let only_scripts = ["exchange", "positions"].contains(&name);
    let languages = Language::ALL.into_iter();
    languages
        .filter(|it| !(only_scripts && *it == Language::C))
        .map(|it| it.example(name, folder))
        .collect()
}

/// Starts an example with a socket instead of its nodes.
fn with_socket(mut example: Command, kind: zmq::SocketType) -> (zmq::Socket, Program) {
    let node = zmq::Context::new().socket(kind).unwrap();
    node.bind("tcp://127.0.0.1:*").unwrap();
    let address = node.get_last_endpoint().unwrap().unwrap();
    example.args([&address, &address]);
    (node, Program::start(example))
}

#[test]
fn every_publisher_reaches_every_subscriber() {
    let mesh = Mesh::start(3);
    let folder = tempfile::tempdir().unwrap();
    let mut subscribers: Vec<Running> = commands("subscriber", folder.path())
        .map(|mut it| {
            it.arg(mesh.nodes[2].endpoint())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap()
        })
        .map(Running)
        .into();
    wait::until_true("three subscribers to be ready", || {
        let held = mesh.nodes[2].subscriptions();
        held.iter().any(|it| it.ready && it.connections == 3)
    });
    let mut outputs: Vec<_> = subscribers
        .iter_mut()
        .map(|it| BufReader::new(it.0.stdout.take().unwrap()).lines())
        .collect();
    for mut publisher in commands("publisher", folder.path()) {
        let running = Running(publisher.arg(mesh.nodes[0].endpoint()).spawn().unwrap());
        for lines in &mut outputs {
            // The subscriber may still receive messages of the previous publisher.
            for _ in 0..2 {
                let line = lines.next().unwrap().unwrap();
                let (topic, price) = line.split_once(' ').unwrap();
                assert_eq!(topic, "STOCK.AAPL");
                assert!(price.parse::<u32>().unwrap() >= 20_000, "{line}");
            }
        }
        drop(running);
    }
}

#[test]
fn every_requester_works_with_every_worker() {
    let mesh = Mesh::start(3);
    let folder = tempfile::tempdir().unwrap();
    for mut worker in commands("worker", folder.path()) {
        let command = worker.arg(mesh.nodes[2].endpoint()).stdout(Stdio::piped());
        let mut worker = Running(command.spawn().unwrap());
        let workers = |count| {
            wait::until_true("the worker", || {
                mesh.nodes[2].metric("zmesh_workers", "") == count
            });
        };
        workers(1);
        for mut requester in commands("request", folder.path()) {
            requester.arg(mesh.nodes[0].endpoint());
            // The owner may learn of the worker slightly later than the worker's node.
            wait::until_true("an answer", || {
                let output = requester.output().unwrap();
                let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
                assert!(
                    stdout.is_empty() || stdout == "risk of AAPL x 100: ok\n",
                    "{stdout}"
                );
                output.status.success()
            });
        }
        let mut lines = BufReader::new(worker.0.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "AAPL 100");
        drop(worker);
        workers(0);
    }
}

#[test]
fn every_task_is_done_by_every_worker() {
    let mesh = Mesh::start(3);
    let folder = tempfile::tempdir().unwrap();
    for mut worker in commands("task_worker", folder.path()) {
        let command = worker.arg(mesh.nodes[2].endpoint()).stdout(Stdio::piped());
        let mut worker = Running(command.spawn().unwrap());
        let mut lines = BufReader::new(worker.0.stdout.take().unwrap()).lines();
        for mut pusher in commands("push", folder.path()) {
            assert!(
                pusher
                    .arg(mesh.nodes[0].endpoint())
                    .status()
                    .unwrap()
                    .success()
            );
            assert_eq!(lines.next().unwrap().unwrap(), "AAPL 100");
        }
        wait::until_true("the end of the tasks", || {
            let queues = mesh.nodes[0].queues();
            queues.iter().all(|it| it.ready + it.given == 0)
        });
    }
}

#[test]
fn the_pusher_and_the_job_worker_in_node_js_survive_faults() {
    check_job_examples(&[]);
}

#[test]
fn the_pusher_and_the_workers_in_node_js_take_a_key() {
    check_job_examples(&[
        "--key",
        "--worker=worker",
        "--worker=task_worker",
        "--worker=failover_worker",
    ]);
}

/// Runs `job_examples.py` with these flags on the examples in Node.js.
fn check_job_examples(flags: &[&str]) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/job_examples.py");
    let folder = tempfile::tempdir().unwrap();
    let example = Language::Node.example("NAME", folder.path());
    let mut python = language::python_with_libraries();
    python.arg("-B").arg(script).args(flags);
    python.arg("--zmesh").arg(options::program());
    python.arg(example.get_program()).args(example.get_args());
    let output = python.output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(output.status.success(), "{printed}");
}

#[test]
fn a_message_with_an_id_is_delivered_once_in_all_languages() {
    let mesh = Mesh::start(3);
    let folder = tempfile::tempdir().unwrap();
    let context = zmq::Context::new();
    let listening = subscriber(&context, mesh.nodes[2].endpoint(), &["STOCK."]);
    for (mut publisher, node) in commands("acked_publisher", folder.path())
        .into_iter()
        .zip(&mesh.nodes)
    {
        let output = publisher.arg(node.endpoint()).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "receivers: 1\n");
    }
    let after = publisher(&context, mesh.nodes[0].endpoint());
    after.send_multipart(["STOCK.AAPL", "last"], 0).unwrap();
    for body in ["20100", "last"] {
        let got = receive_data(&listening, TIMEOUT).expect("a message");
        assert_eq!(got, [b"STOCK.AAPL", body.as_bytes()]);
    }
}

#[test]
fn members_of_a_group_share_the_messages_in_all_languages() {
    let mesh = Mesh::start(3);
    let folder = tempfile::tempdir().unwrap();
    let (sender, lines) = channel();
    let members = commands("group_subscriber", folder.path()).into_iter();
    let members: Vec<Running> = members
        .zip(&mesh.nodes)
        .map(|(mut member, node)| {
            let command = member.arg(node.endpoint()).stdout(Stdio::piped());
            let mut member = Running(command.spawn().unwrap());
            let (sender, name) = (sender.clone(), node.options.name.clone());
            let stdout = member.0.stdout.take().unwrap();
            std::thread::spawn(move || {
                let lines = BufReader::new(stdout).lines().map_while(Result::ok);
                lines.for_each(|line| drop(sender.send((name.clone(), line))));
            });
            member
        })
        .collect();
    wait::until_true("three members", || {
        let queues = mesh.nodes[0].queues();
        queues.iter().any(|it| it.workers.len() == 3)
    });
    let after = publisher(&zmq::Context::new(), mesh.nodes[0].endpoint());
    for price in 0..300 {
        after
            .send_multipart(["STOCK.AAPL", &price.to_string()], 0)
            .unwrap();
    }
    let came: Vec<(String, String)> = (0..300)
        .map(|_| lines.recv_timeout(TIMEOUT).expect("each quote is printed"))
        .collect();
    let nodes: BTreeSet<&String> = came.iter().map(|(node, _)| node).collect();
    let quotes: BTreeSet<&String> = came.iter().map(|(_, line)| line).collect();
    assert_eq!((nodes.len(), quotes.len()), (3, 300), "{came:?}");
    assert!(quotes.contains(&"STOCK.AAPL 7".to_string()));
    drop(members);
}

#[test]
fn workers_print_the_errors_of_their_node() {
    let context = zmq::Context::new();
    let folder = tempfile::tempdir().unwrap();
    let names = ["worker", "task_worker", "group_subscriber"];
    let workers = names.map(|name| commands(name, folder.path()));
    let exchanges =
        [Language::Python, Language::Node].map(|it| it.example("exchange", folder.path()));
    for worker in workers.into_iter().flatten().chain(exchanges) {
        // A socket instead of a node, which refuses the registration of the worker.
        let node = context.socket(zmq::ROUTER).unwrap();
        node.bind("tcp://127.0.0.1:*").unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "exec \"$@\" 2>&1", "sh"]);
        command.arg(worker.get_program()).args(worker.get_args());
        command.arg(node.get_last_endpoint().unwrap().unwrap());
        let worker = Program::start(command);
        let asked = receive(&node, TIMEOUT).expect("it asks for work");
        let error = ["$zmesh.error", "bad_request", "a credit is 1 to 10000", ""];
        let error = error.map(str::as_bytes);
        let message = [&asked[0][..]].into_iter().chain(error);
        node.send_multipart(message, 0).unwrap();
        assert_eq!(worker.read_line(), "bad_request: a credit is 1 to 10000");
    }
}

#[test]
fn workers_refuse_a_malformed_message_and_continue() {
    for (name, malformed, valid, done) in [
        ("worker", "AAPL abc", "AAPL 100", "ok"),
        ("failover_worker", "AAPL abc", "AAPL 100", "ok"),
        ("task_worker", "hello", "AAPL 100", "$zmesh.done"),
        ("exchange", "hello", "1 AAPL 100 7", "$zmesh.publish"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        for worker in existing(name, folder.path()) {
            let (node, _worker) = with_socket(worker, zmq::ROUTER);
            let asked = receive(&node, TIMEOUT).expect("it asks for work");
            for (body, expected) in [(malformed, "an order is"), (valid, done)] {
                let frames = ["id"].into_iter().chain(body.split(' '));
                let message = [&asked[0][..]].into_iter().chain(frames.map(str::as_bytes));
                node.send_multipart(message, 0).unwrap();
                let answer = loop {
                    let message = receive(&node, TIMEOUT).expect("an answer");
                    // It also repeats its registration.
                    if message[1] != asked[1] {
                        break String::from_utf8(message[1..].join(&b' ')).unwrap();
                    }
                };
                assert!(answer.contains(expected), "{name}: {answer}");
            }
        }
    }
}

#[test]
fn subscribers_continue_after_a_malformed_message() {
    for (name, malformed, valid, printed) in [
        ("subscriber", "STOCK.A", "STOCK.A 5", "STOCK.A 5"),
        ("failover_subscriber", "FOREX.A 1", "FOREX.A 2 7-1", " 2"),
        ("positions", "FILL.A 7 x 1", "FILL.A 8 100 2", "now 100"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        for subscriber in existing(name, folder.path()) {
            let (node, subscriber) = with_socket(subscriber, zmq::XPUB);
            receive(&node, TIMEOUT).expect("it subscribes");
            for message in [malformed, valid] {
                node.send_multipart(message.split(' '), 0).unwrap();
            }
            while !subscriber.read_line().ends_with(printed) {}
        }
    }
}
