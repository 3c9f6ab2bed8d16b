//! The commands when their shell command fails, their worker ends, or their node is lost.

use std::io::{self, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::symlink;
use std::process::Command;
use std::thread;

use chaos_tests::live::running::Program;
use chaos_tests::live::{Mesh, Node, options, wait};

use crate::jobs::{printed, run};

/// Notes the id of a child that hangs and ignores SIGTERM.
const HANGS: &str = "trap '' TERM; sleep 300 & echo $! >pid; wait";

fn zmesh(node: &str, args: &[&str]) -> Command {
    let mut command = options::zmesh();
    command.args(args).args(["--node", node]);
    command
}

/// Starts a worker for `name`, and gives it work. Returns it, and the process id that its command
/// has written to the file `pid`.
fn busy(node: &Node, verb: &str, name: &str, script: &str) -> (Program, String) {
    let folder = tempfile::tempdir().unwrap();
    let mut command = zmesh(&node.client, &[verb, name, "--command", script]);
    command.current_dir(folder.path());
    let worker = Program::start(command);
    if verb == "reply" {
        node.wait_workers(name, 1);
    }
    let send = if verb == "reply" { "request" } else { "push" };
    let _sender = Program::start(zmesh(&node.client, &[send, name, "hang"]));
    let pid = wait::until("the command", || {
        let text = std::fs::read_to_string(folder.path().join("pid")).ok()?;
        text.strip_suffix('\n').map(String::from)
    });
    (worker, pid)
}

fn is_running(pid: &str) -> bool {
    let state = Command::new("ps").args(["-o", "stat=", "-p", pid]).output();
    !matches!(state.unwrap().stdout.trim_ascii(), [] | [b'Z', ..])
}

#[test]
fn the_children_of_a_command_end_with_its_worker() {
    let mesh = Mesh::start(1);
    for (verb, signal) in [("pull", "TERM"), ("pull", "KILL"), ("reply", "TERM")] {
        let (worker, pid) = busy(&mesh.nodes[0], verb, signal, HANGS);
        assert!(is_running(&pid));
        wait::until_true("the end of the child", || {
            worker.signal(signal);
            !is_running(&pid)
        });
    }
}

#[test]
fn workers_run_several_commands_and_finish_them_after_a_signal() {
    let mesh = Mesh::start_with(1, &["--service", "serve:deadline=60s"]);
    let node = &mesh.nodes[0];
    let script = "touch $(cat); until test -e go; do sleep 0.05; done; echo done $TASK_DELIVERY";
    for (verb, send) in [("serve", "call"), ("work", "push")] {
        let folder = tempfile::tempdir().unwrap();
        let mut command = zmesh(&node.client, &[verb, verb, "--command", script]);
        command.arg("--concurrency=2").current_dir(folder.path());
        let mut worker = Program::start(command);
        if verb == "serve" {
            node.wait_workers(verb, 1);
        }
        let senders = ["a", "b"].map(|body| {
            let sender = Program::start(zmesh(&node.client, &[send, verb, body, "--timeout=60s"]));
            wait::until_true("the command", || folder.path().join(body).exists());
            sender
        });
        worker.signal("TERM");
        std::fs::write(folder.path().join("go"), "").unwrap();
        for sender in &senders {
            match verb {
                "serve" => assert_eq!(sender.read_line(), "done"),
                _ => assert_eq!(worker.read_line(), "done 1"),
            }
        }
        assert_eq!(worker.wait_end(), Some(0));
    }
}

#[test]
fn a_hung_command_is_ended_at_the_time_limit_and_its_worker_continues() {
    let mesh = Mesh::start_with(1, &["--work-queue", "jobs:time-limit=8s:attempts=1"]);
    let script = format!("grep next && exit; {HANGS}");
    let (worker, pid) = busy(&mesh.nodes[0], "pull", "jobs", &script);
    printed(&mesh.nodes[0], &["push", "jobs", "next"]);
    assert_eq!(worker.read_line(), "next");
    wait::until_true("the end of the child", || !is_running(&pid));
}

#[test]
fn a_failed_command_gives_its_requester_an_error() {
    let mesh = Mesh::start(1);
    let node = &mesh.nodes[0];
    let reply = ["reply", "s", "--command", "echo half; eval $(cat)"];
    let _worker = Program::start(zmesh(&node.client, &reply));
    node.wait_workers("s", 1);
    for end in ["exit 3", "kill -9 $$"] {
        let output = run(node, &["request", "s", end]);
        assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0));
        assert!(output.stderr.starts_with(b"failed: "), "{output:?}");
    }
    assert_eq!(printed(node, &["request", "s", "exit 0"]), "half\n");
}

#[test]
fn the_example_worker_gets_whole_names_from_a_list_of_windows() {
    let (mesh, folder) = (Mesh::start(1), tempfile::tempdir().unwrap());
    let node = &mesh.nodes[0];
    let names = ["my  cat.jpg", "cat's.jpg", "größe *.jpg"];
    let text = format!("\u{feff}{}\r\n", names.join("\r\n"));
    let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let (list, mut writer) = io::pipe().unwrap();
    writer.write_all(&bytes).unwrap();
    drop(writer);
    let pushed = zmesh(&node.client, &["push", "q"]).stdin(list).status();
    assert!(pushed.unwrap().success());
    let help = printed(node, &["pull", "--help"]);
    let example = help.split('\'').find(|it| it.contains("./resize")).unwrap();
    symlink("/bin/echo", folder.path().join("resize")).unwrap();
    let mut pull = zmesh(&node.client, &["pull", "q", "--command", example]);
    pull.current_dir(folder.path());
    let worker = Program::start(pull);
    assert_eq!(names.map(|_| worker.read_line()), names);
}

#[test]
fn a_subscriber_leaves_a_node_that_hangs() {
    let meshes = [Mesh::start(1), Mesh::start(1)];
    let (first, second) = (&meshes[0].nodes[0], &meshes[1].nodes[0]);
    let nodes = format!("{},{}", first.client, second.client);
    let subscriber = Program::start(zmesh(&nodes, &["sub", "news"]));
    first.wait_subscribed("news");
    first.signal("STOP");
    second.wait_subscribed("news");
    printed(second, &["pub", "news", "after"]);
    assert_eq!(subscriber.read_line(), "news\tafter");
}

/// An address that leads to the node. Like a host that has lost power, it reveals the end of a
/// ZeroMQ connection only when the client sends something.
fn forgetful_host(node: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let carry = |client: TcpStream, node: String| -> io::Result<()> {
        let (node, mut first) = (TcpStream::connect(node)?, [0]);
        client.peek(&mut first)?;
        thread::scope(|scope| {
            scope.spawn(|| {
                let _ = io::copy(&mut &client, &mut &node);
                node.shutdown(Shutdown::Both)
            });
            let _ = io::copy(&mut &node, &mut &client);
            (if first == [0xff] { &node } else { &client }).shutdown(Shutdown::Both)
        })
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let node = node.clone();
            thread::spawn(move || carry(client, node));
        }
    });
    address
}

#[test]
fn subscribers_connect_again_to_a_host_that_has_forgotten_them() {
    let mut mesh = Mesh::start(1);
    let node = &mut mesh.nodes[0];
    let host = forgetful_host(node.client.clone());
    let _programs = [&["sub", "news"][..], &["events"]].map(|it| Program::start(zmesh(&host, it)));
    let wait_for_both = |node: &Node| {
        node.wait_subscribed("news");
        wait::until_true("the subscriber of events", || {
            node.clients()
                .iter()
                .filter(|it| it.socket_type == "SUB")
                .count()
                == 2
        });
    };
    wait_for_both(node);
    node.restart();
    wait_for_both(node);
}

#[test]
fn dev_prints_the_address_of_the_console() {
    let mut command = options::zmesh();
    command.args(["dev", "--nodes", "1", "--port", "0"]);
    let dev = Program::start(command);
    let url = wait::until("the address", || {
        dev.read_line().strip_prefix("console: ").map(String::from)
    });
    assert!(ureq::get(url).call().is_ok());
}
