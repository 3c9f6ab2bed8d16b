//! Nodes whose rules differ lose no values, and the tools name the setting and the nodes.
#![cfg(target_os = "linux")]

use std::net::TcpListener;
use std::process::Command;

use chaos_tests::live::browser::Browser;
use chaos_tests::live::mesh::new_cluster;
use chaos_tests::live::options::{Options, own_host, zmesh};
use chaos_tests::live::running::Program;
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node};

const RULE: [&str; 2] = ["--topic", "STATE.=keep=1"];

/// Enough for each node to own some of them.
const TOPICS: usize = 60;

/// Publishes a value of each topic, with acks.
fn publish(node: &Node) {
    let context = zmq::Context::new();
    let socket = connect(&context, zmq::DEALER, &[node.endpoint()]);
    for topic in (0..TOPICS).map(|number| format!("STATE.{number}")) {
        socket
            .send_multipart(["$zmesh.publish", &topic, &topic, "1"], 0)
            .unwrap();
        assert_eq!(
            receive(&socket, TIMEOUT).expect("an ack")[0],
            b"$zmesh.published"
        );
    }
}

/// Runs a command against a node. Returns its exit code and its output.
fn run(node: &Node, words: &[&str]) -> (Option<i32>, String) {
    let output = zmesh()
        .args(words)
        .args(["--node", &node.client])
        .output()
        .unwrap();
    (
        output.status.code(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

fn values(node: &Node) -> usize {
    let (code, lines) = run(node, &["get", "STATE."]);
    assert_eq!(code, Some(0));
    lines.lines().count()
}

/// Three nodes, of which only the last one has these flags.
fn with_one_odd_node(flags: &[&str]) -> Mesh {
    Mesh::start_each(3, |number, options| match number {
        2 => options.flags(flags),
        _ => options,
    })
}

#[test]
fn values_survive_while_the_only_node_with_the_rule_restarts() {
    let mut mesh = with_one_odd_node(&RULE);
    publish(&mesh.nodes[0]);
    mesh.nodes[2].signal("TERM");
    assert_eq!(mesh.nodes[2].wait_end(), Some(0));
    mesh.nodes[0].logged("1 at n3 (absent), 0 at n1 n2; 1 applies for another 60 min");
    let (code, line) = wait::until("the others to agree", || {
        Some(run(&mesh.nodes[0], &["check"])).filter(|(code, _)| *code != Some(2))
    });
    assert!(code == Some(0) && line.contains("n3 (absent)"), "{line}");
    // This node only hears of the rule from the others.
    let newcomer = Node::start(mesh.next_options().seed(&mesh.nodes[0].gossip));
    assert_eq!(values(&newcomer), TOPICS);
    mesh.nodes[2].restart();
    assert_eq!(values(&mesh.nodes[2]), TOPICS);

    mesh.nodes[2].options.flags.clear();
    mesh.nodes[2].restart();
    mesh.nodes[0].logged("settings no longer differ");
    assert_ne!(run(&mesh.nodes[0], &["get", "STATE."]).0, Some(0));
}

#[test]
fn a_node_that_no_link_reaches_gets_the_rule_by_gossip() {
    let (cluster, host) = (new_cluster(), own_host());
    let [client, gossip, silent] = [(); 3].map(|()| TcpListener::bind((&*host, 0)).unwrap());
    let [client, gossip] = [client, gossip].map(|it| it.local_addr().unwrap().port());
    let link = silent.local_addr().unwrap().port();
    let ports = format!("--advertise={host}:{client},{gossip},{link}");
    let options = Options::new("closed", &cluster).at(&host, [client, gossip, 0]);
    let closed = Node::start(options.flags(&[&ports]));
    let options = Options::new("ruled", &cluster).seed(&closed.gossip);
    let mut ruled = Node::spawn(options.flags(&RULE));
    closed.logged("1 at ruled, 0 at closed; 1 applies");
    ruled.kill();
    publish(&closed);
    assert_eq!(values(&closed), TOPICS);
}

#[test]
fn check_doctor_console_and_log_name_the_setting_and_the_nodes() {
    let mesh = with_one_odd_node(&["--topic", "<b>|\x1b=keep=1", "--kept-size", "1MiB"]);
    let keep = r#"keep differs for the topics "<b>|\x1b": 1 at n3, 0 at n1 n2; 1 applies"#;
    let size = "kept-size differs: 256MiB at n1 n2, 1MiB at n3";
    for node in &mesh.nodes {
        assert!(node.logged(keep).contains("WARN"));
        node.logged(size);
    }
    let node = &mesh.nodes[0];
    let (code, line) = run(node, &["check"]);
    assert!(
        line.contains(&keep.replace('|', "/")) && line.contains(size),
        "{line}"
    );
    assert_eq!(code, Some(1), "{line}");
    let (code, text) = run(node, &["doctor"]);
    assert!(text.contains(&format!("PROBLEM  {keep}")), "{text}");
    assert!(text.contains(&format!("PROBLEM  {size}")), "{text}");
    assert_eq!(code, Some(1));

    let browser = Browser::start(1280, 800, false);
    browser.open(&format!("http://{}/", node.client));
    browser.wait_text("#health", keep);
    browser.wait_text("#health", size);
    browser.wait_text("#events", keep);
    assert_eq!(browser.count("main b"), 0);
    assert_eq!(browser.complaints(), [""; 0]);
}

/// A shell that runs a command line in another folder, without the settings of the test.
fn shell(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.env_clear().current_dir("/");
    command.args(["-c", &format!("exec {line} 2>&1")]);
    command
}

#[test]
fn the_restart_hint_of_dev_starts_an_equal_node() {
    let folder = tempfile::tempdir().unwrap();
    // The addresses of a real mesh must not be used.
    let settings = "topic = [\"STATE.=keep=1\"]\nname = \"real\"\nbind = \"127.0.0.2\"\n\
                    gossip-port = 1\nseed = [\"127.0.0.1:1\"]\n";
    std::fs::write(folder.path().join("it's $HOME.toml"), settings).unwrap();
    let mut command = Command::new("sh");
    command
        .args(["-c", "exec \"$@\" 2>&1", "sh"])
        .arg(zmesh().get_program());
    command.args([
        "dev",
        "--nodes",
        "2",
        "--port",
        "0",
        "--config",
        "it's $HOME.toml",
    ]);
    command.env_clear().current_dir(folder.path());
    command.env("ZMESH_WORK_QUEUE", "a b;c:attempts=2, d:time=1m");
    command
        .env("ZMESH_MAX_FRAMES", "77")
        .env("ZMESH_KEY", "missing");
    let mut dev = Program::start(command);
    let line_with = |part: &str| {
        wait::until(part, || {
            Some(dev.read_line()).filter(|it| it.contains(part))
        })
    };
    let row = line_with("node2 ");
    let [_, client, gossip, link, pid] = row.split_whitespace().collect::<Vec<_>>()[..] else {
        panic!("a row: {row}");
    };
    let drained = zmesh().args(["drain", "--node", client]).output().unwrap();
    assert!(drained.status.success(), "{drained:?}");
    line_with(&format!("(pid {pid}) ended"));
    let hint = line_with(" --name node2 ");

    let printed = shell(&format!("{hint} --print-config")).output().unwrap();
    let printed = String::from_utf8(printed.stdout).unwrap();
    for part in [
        "STATE.",
        "\"a b;c\"",
        "\"1m\"",
        "max-frames = 77",
        "drain-timeout = \"5s\"",
    ] {
        assert!(printed.contains(part), "{part} in {printed} from {hint}");
    }
    // The user's shell can have the variables that the nodes did not get.
    let mut again = shell(&hint);
    again.env("ZMESH_KEY", "missing");
    let again = Program::start(again);
    let ready = wait::until("the node", || {
        Some(again.read_line()).filter(|it| it.starts_with("ready"))
    });
    assert_eq!(
        ready,
        format!("ready name=node2 client={client} gossip={gossip} link={link}")
    );
    let checked = zmesh()
        .args(["check", "--members", "2", "--node", client])
        .output()
        .unwrap();
    assert!(checked.status.success(), "{checked:?}");
    dev.signal("TERM");
    assert_eq!(dev.wait_end(), Some(0));
}

#[test]
fn dev_refuses_a_file_that_its_nodes_or_clients_could_not_use() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (settings, error) in [
        ("topik = 1", "topic"),
        ("key = \"mesh.key_secret\"", "--key FILE"),
    ] {
        std::fs::write(file.path(), settings).unwrap();
        let mut command = zmesh();
        command
            .args(["dev", "--port", "0", "--config"])
            .arg(file.path());
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(error),
            "{output:?}"
        );
    }
}
