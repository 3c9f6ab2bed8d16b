//! The commands for jobs: acked pushes, `pull --command`, files, operations, and several nodes.

use std::process::{Command, Output, Stdio};

use chaos_tests::live::running::Program;
use chaos_tests::live::terminal::Terminal;
use chaos_tests::live::{Mesh, Node, options, wait};
use zmesh_node::report;

fn zmesh(node: &str, args: &[&str]) -> Command {
    let mut command = options::zmesh();
    command.args(args).args(["--node", node]);
    command.stdin(Stdio::null());
    command
}

pub(crate) fn run(node: &Node, args: &[&str]) -> Output {
    zmesh(&node.client, args).output().unwrap()
}

/// What a command prints. It must succeed.
pub(crate) fn printed(node: &Node, args: &[&str]) -> String {
    let output = run(node, args);
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The numbers of ready, delayed, given and dead tasks.
fn counts(node: &Node, queue: &str) -> Option<[u64; 4]> {
    let queue = node.queues().into_iter().find(|it| it.name == queue)?;
    Some([queue.ready, queue.delayed, queue.given, queue.dead])
}

fn wait_counts(node: &Node, queue: &str, expected: [u64; 4]) {
    wait::until_true("the tasks", || counts(node, queue) == Some(expected));
}

fn dead(node: &Node, queue: &str) -> Vec<report::DeadTask> {
    let path = format!("/api/v1/dead-tasks?queue={queue}");
    node.ask::<report::DeadTasks>(&path).unwrap().tasks
}

#[test]
fn acked_tasks_are_listed_and_stay_purged_when_the_owner_dies() {
    let mut mesh = Mesh::start(3);
    let queue = &mesh.topic_owned_by(0, "jobs");
    for node in &mesh.nodes {
        printed(node, &["push", queue, "once", "--id", "17"]);
    }
    let node = &mesh.nodes[1];
    printed(node, &["push", queue, "tomorrow", "--after", "1d"]);
    assert_eq!(counts(node, queue), Some([1, 1, 0, 0]));
    let listed = printed(node, &["queue", "tasks", queue]);
    assert!(listed.contains("once") && listed.contains("tomorrow"));
    printed(node, &["queue", "purge", queue]);
    printed(node, &["push", queue, "kept", "--ack"]);
    printed(node, &["push", queue, "delayed", "--after", "1d"]);
    mesh.nodes[0].kill();
    let nodes = format!("{},{}", mesh.nodes[0].client, mesh.nodes[2].client);
    let pulled = zmesh(&nodes, &["pull", queue, "--ack", "--count", "1"]).output();
    assert_eq!(pulled.unwrap().stdout, b"kept\n");
    wait_counts(&mesh.nodes[2], queue, [0, 1, 0, 0]);
}

#[test]
fn a_purge_that_races_a_death_and_a_join_leaves_no_task() {
    let mut mesh = Mesh::start(3);
    let queues = Vec::from_iter((0..20).map(|it| mesh.topic_owned_by(0, &format!("q{it}."))));
    for queue in &queues {
        printed(&mesh.nodes[1], &["push", queue, "task", "--ack"]);
    }
    let joining = Node::spawn(mesh.next_options().seed(&mesh.nodes[1].gossip));
    mesh.nodes[0].kill();
    let node = &mesh.nodes[1];
    let purge = |queue: &str| {
        let path = format!("http://{}/api/v1/tasks?queue={queue}", node.client);
        wait::until_true("the purge", || ureq::delete(&path).call().is_ok());
    };
    std::thread::scope(|scope| queues.iter().for_each(|it| _ = scope.spawn(|| purge(it))));
    for queue in &queues {
        printed(node, &["push", queue, "later", "--ack"]);
        assert_eq!(printed(node, &["pull", queue, "--count", "1"]), "later\n");
    }
    drop(joining);
}

#[test]
fn an_id_that_waited_at_a_paused_owner_adds_no_second_task() {
    let mesh = Mesh::start(3);
    let context = zmq::Context::new();
    let queues = Vec::from_iter((0..8).map(|it| mesh.topic_owned_by(0, &format!("q{it}."))));
    let dealer = |node: &Node| {
        let socket = context.socket(zmq::DEALER).unwrap();
        socket.set_identity(b"desk").unwrap();
        socket.set_linger(0).unwrap();
        socket.connect(&node.endpoint()).unwrap();
        socket
    };
    let receive = |socket| chaos_tests::live::socket::receive(socket, wait::TIMEOUT).unwrap();
    let push = |socket: &zmq::Socket, id: &str| {
        for queue in &queues {
            let message = ["$zmesh.push", &format!("{id}{queue}"), queue, id];
            socket.send_multipart(message, 0).unwrap();
        }
    };
    let (paused, other, worker) = (
        dealer(&mesh.nodes[0]),
        dealer(&mesh.nodes[1]),
        dealer(&mesh.nodes[2]),
    );
    let work = |id: &str| {
        for _ in &queues {
            let task = receive(&worker);
            assert_eq!(task[1], id.as_bytes());
            worker
                .send_multipart([b"$zmesh.done", &task[0][..]], 0)
                .unwrap();
        }
        wait::until_true("the acks", || {
            mesh.nodes[2].queues().iter().all(|it| it.given == 0)
        });
    };
    for queue in &queues {
        worker
            .send_multipart(["$zmesh.work", queue, "1"], 0)
            .unwrap();
    }
    push(&paused, "first");
    work("first");
    mesh.nodes[0].signal("STOP");
    push(&paused, "resent");
    push(&other, "resent");
    work("resent");
    mesh.nodes[0].signal("CONT");
    (0..2 * queues.len()).for_each(|_| _ = receive(&paused));
    push(&paused, "last");
    work("last");
}

#[test]
fn a_command_acks_by_its_exit_code_and_dead_letters_are_handled_one_by_one() {
    let mesh = Mesh::start_with(1, &["--work-queue", "prefix=jo:attempts=2"]);
    let node = &mesh.nodes[0];
    for code in ["0", "65", "1"] {
        printed(node, &["push", "jobs", code, "--ack"]);
    }
    let pull = ["pull", "jobs", "--command", "exit $(cat)"];
    let mut worker = Program::start(zmesh(&node.client, &pull));
    wait_counts(node, "jobs", [0, 0, 0, 2]);
    worker.signal("TERM");
    assert_eq!(worker.wait_end(), Some(0));
    let mut letters = dead(node, "jobs");
    letters.sort_by_key(|it| it.attempts);
    let failures = letters.iter().map(|it| (&it.frames[0][..], it.attempts));
    assert_eq!(Vec::from_iter(failures), [("65", 1), ("1", 2)]);
    printed(node, &["queue", "retry", "jobs", &letters[0].id]);
    assert_eq!(counts(node, "jobs"), Some([1, 0, 0, 1]));
    let discard = ["queue", "discard", "jobs", &letters[1].id];
    printed(node, &discard);
    assert_eq!(counts(node, "jobs"), Some([1, 0, 0, 0]));
    assert!(!run(node, &discard).status.success());
    printed(node, &["queue", "delete", "jobs"]);
    wait::until_true("the queue to end", || counts(node, "jobs").is_none());
}

#[test]
fn a_long_command_keeps_its_task_at_the_next_node() {
    let mut mesh = Mesh::start_with(2, &["--work-queue", "prefix=jobs:time=8s"]);
    let queue = &mesh.topic_owned_by(1, "jobs");
    let folder = tempfile::tempdir().unwrap();
    let script = "echo started $(cat); until [ -e end ]; do sleep 0.05; done";
    let nodes = format!("{},{}", mesh.nodes[0].client, mesh.nodes[1].client);
    let mut pull = zmesh(&nodes, &["pull", queue, "--command", script]);
    pull.current_dir(folder.path());
    let worker = Program::start(pull);
    printed(&mesh.nodes[1], &["push", queue, "long", "--ack"]);
    assert_eq!(worker.read_line(), "started long");
    let other = Program::start(zmesh(&mesh.nodes[1].client, &["pull", queue]));
    // A delayed task is the clock: it outlasts the time of the long one.
    let wait = |node: &Node| {
        printed(node, &["push", queue, "later", "--after", "9s"]);
        assert_eq!(other.read_line(), "later");
    };
    wait(&mesh.nodes[1]);
    mesh.nodes[0].kill();
    wait(&mesh.nodes[1]);
    std::fs::write(folder.path().join("end"), "").unwrap();
    wait_counts(&mesh.nodes[1], queue, [0; 4]);
    assert_eq!(other.end(), [""; 0]);
}

#[test]
fn the_first_timeout_of_a_queue_is_logged_with_the_remedy() {
    let mesh = Mesh::start_with(1, &["--work-queue", "group=desk:time=100ms"]);
    let (node, context) = (&mesh.nodes[0], zmq::Context::new());
    let member = chaos_tests::live::socket::connect(&context, zmq::DEALER, &[node.endpoint()]);
    let join = ["$zmesh.subscribe", "a", "desk", "1"];
    member.send_multipart(join, 0).unwrap();
    chaos_tests::live::socket::receive(&member, wait::TIMEOUT).unwrap();
    printed(node, &["pub", "a", "1", "--ack"]);
    let line = node.logged("was not done in time");
    assert!(line.contains("$zmesh.working") && line.contains("100ms"));
}

#[test]
fn a_file_is_one_message_and_arrives_unchanged() {
    let mesh = Mesh::start_with(1, &["--topic", "STATE.=keep=1"]);
    let (node, file) = (&mesh.nodes[0], tempfile::NamedTempFile::new().unwrap());
    let bytes = Vec::from_iter((0..=255).cycle().take(100_000));
    std::fs::write(&file, &bytes).unwrap();
    let file = file.path().to_str().unwrap();
    for (send, receive) in [("pub", "sub"), ("push", "pull")] {
        printed(node, &[send, "STATE.a", "--ack", "--file", file]);
        let output = run(node, &[receive, "STATE.a", "--raw", "--count", "1"]);
        assert!(output.stdout == bytes, "{receive}");
    }
    let reply = ["reply", "size", "--command", "wc -c"];
    let _workers = [(); 2].map(|()| Program::start(zmesh(&node.client, &reply)));
    node.wait_workers("size", 2);
    let sizes = printed(node, &["request", "size", "--all", "--file", file]);
    assert_eq!(
        sizes.lines().filter(|it| it.starts_with("10000")).count(),
        2
    );
}

#[test]
fn destructive_commands_ask_on_a_terminal() {
    let mesh = Mesh::start_with(2, &["--topic", "STATE.=keep=1"]);
    let node = &mesh.nodes[0];
    for topic in ["STATE.a1", "STATE.a2", "STATE.b"] {
        printed(node, &["pub", topic, "1", "--ack"]);
    }
    printed(node, &["push", "jobs", "a", "--ack"]);
    for (answer, values, tasks) in [("\n", 3, 1), ("y\n", 1, 0)] {
        for args in [&["delete", "STATE.a"][..], &["queue", "purge", "jobs"]] {
            let mut terminal = Terminal::start(&mut zmesh(&node.client, args), 120, 20);
            terminal.wait_shown("[y/N]");
            terminal.press(answer);
            assert_eq!(terminal.wait_end().success(), tasks == 0);
        }
        assert_eq!(printed(node, &["get", "STATE."]).lines().count(), values);
        assert_eq!(counts(node, "jobs"), Some([tasks, 0, 0, 0]));
    }
}
