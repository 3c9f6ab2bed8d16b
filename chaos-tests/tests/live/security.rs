//! A mesh with a key: which clients, nodes and programs can connect, and what they may do.

mod handshakes;
pub(crate) mod keys;
mod links;
mod permissions;
mod recording;
mod securing;
mod workers;

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpStream;
use std::process::Stdio;

use chaos_tests::live::mesh::new_cluster;
use chaos_tests::live::network::Network;
use chaos_tests::live::options::{Options, zmesh};
use chaos_tests::live::raw::Raw;
use chaos_tests::live::running::Program;
use chaos_tests::live::{Client, Language, Mesh, Node, wait};
use keys::{Keys, bytes, connect, run};
use zmesh_node::keys::KeyPair;

#[test]
fn every_pattern_works_with_curve_in_every_language() {
    let keys = Keys::new();
    // Every library uses keys that `zmesh key` made, and keys that pyzmq made.
    let (own, of_pyzmq) = (keys.client("trader"), keys.client_of_pyzmq("pyzmq"));
    let mesh = keys.mesh(&[]);
    let [first, second, third] = &mesh.nodes[..] else {
        panic!("three nodes")
    };
    for language in Language::ALL {
        let mut subscriber = connect(language, "SUB", third, &of_pyzmq);
        subscriber.subscribe(&["STOCK."]);
        let mut publisher = connect(language, "XPUB", first, &own);
        publisher.reach(&mut subscriber);
        let long = "x".repeat(300_000);
        for payload in ["", "17", &long] {
            publisher.send(&["STOCK.A", payload]);
            subscriber.expect(&["STOCK.A", payload]);
        }
        let mut worker = connect(language, "DEALER", second, &own);
        worker.send(&["$zmesh.serve", "upper", "1"]);
        first.wait_workers("upper", 1);
        let mut requester = connect(language, "REQ", third, &of_pyzmq);
        requester.send(&["upper", "a"]);
        let id = bytes(&worker.receive()[0]);
        worker.send(&[&id[..], b"A"]);
        requester.expect(&["A"]);
        worker.send(&["$zmesh.unserve", "upper"]);
        worker.send(&["$zmesh.work", "jobs", "1"]);
        let mut pusher = connect(language, "PUSH", first, &of_pyzmq);
        pusher.send(&["jobs", "cat"]);
        let id = bytes(&worker.receive()[0]);
        worker.send(&[b"$zmesh.done", &id[..]]);
        worker.send(&["$zmesh.unwork", "jobs"]);
        let mut acked = connect(language, "DEALER", second, &own);
        acked.send(&["$zmesh.publish", "7", "STOCK.A", "18"]);
        acked.expect(&["$zmesh.published", "7", "1"]);
        subscriber.expect(&["STOCK.A", "18"]);
        let mut member = connect(language, "DEALER", second, &own);
        member.send(&["$zmesh.subscribe", "BILL.", "accounts"]);
        member.expect(&["$zmesh.subscribed", "BILL.", "accounts"]);
        publisher.send(&["BILL.1", "19"]);
        member.expect(&["BILL.1", "19"]);
        member.send(&["$zmesh.unsubscribe", "BILL.", "accounts"]);
        let known = first.clients();
        assert!(known.iter().all(|it| it.encrypted));
        let names: BTreeSet<_> = known.iter().map(|it| it.client.as_deref()).collect();
        assert_eq!(names, BTreeSet::from([Some("pyzmq"), Some("trader")]));
    }
    let key = format!("key=\"{}\"", &own[0][..8]);
    assert!(first.metric("zmesh_key_last_used_timestamp_seconds", &key) > 0);
}

#[test]
fn clients_without_a_valid_key_are_refused_until_their_key_is_known() {
    let keys = Keys::new();
    let mesh = keys.mesh(&[]);
    let node = &mesh.nodes[0];
    let refused = |reason: &str| {
        wait::until_true(reason, || node.closed(reason) > 0);
        node.logged(&format!("reason=\"{reason}\" error="))
    };
    let open = Client::start(Language::Python, "SUB", &[&node.endpoint()]);
    refused("encryption");
    drop(open);
    let mut own = keys.client("late");
    let file = keys.path("clients/late.key");
    let moved = keys.path("late.key");
    fs::rename(&file, &moved).unwrap();
    let other = KeyPair::generate().public.to_string();
    let mesh_key = std::mem::replace(&mut own[0], other);
    let wrong = connect(Language::Python, "SUB", node, &own);
    refused("server_key");
    drop(wrong);
    own[0] = mesh_key;
    let mut late = connect(Language::Python, "SUB", node, &own);
    refused("unknown_key");
    // The client does not have to restart, because its library retries.
    fs::rename(&moved, &file).unwrap();
    node.signal("HUP");
    late.subscribe(&["A"]);
    // Remove the key again.
    fs::rename(&file, &moved).unwrap();
    let before = node.closed("unknown_key");
    node.signal("HUP");
    wait::until_true("it is disconnected", || {
        node.closed("unknown_key") > before && node.clients().is_empty()
    });
}

#[test]
fn a_node_without_the_key_is_refused_and_both_logs_show_the_reason() {
    let keys = Keys::new();
    let mesh = keys.mesh(&[]);
    let stranger = Node::start(mesh.next_options());
    // This node is the seed of the other one.
    mesh.nodes[2].logged("gossip of a node without the right key refused");
    stranger.logged("this node needs it, too: --key");
    assert_eq!(stranger.status().view_size, 1);
    assert_eq!(mesh.nodes[0].status().view_size, 3);
}

#[test]
fn the_commands_work_with_the_key_of_the_mesh_or_of_a_client() {
    let keys = Keys::new();
    let mesh = keys.mesh(&[]);
    let node = &mesh.nodes[0].client;
    for verb in [
        "sub",
        "sub A --group g",
        "pub A 1",
        "request S 1",
        "pull Q",
        "push Q 1",
    ] {
        let verb: Vec<&str> = verb.split(' ').collect();
        let refused = run(&[&verb[..], &["--node", node]].concat());
        assert_eq!(refused.status.code(), Some(2), "{verb:?}");
        let printed = String::from_utf8_lossy(&refused.stderr).into_owned();
        assert!(printed.contains("--key"), "{verb:?}: {printed}");
    }
    let key = keys.path("mesh.key_secret");
    let members = run(&["members", "--node", node, "--key", &key]);
    assert!(members.status.success(), "{members:?}");
    keys.client("shell");
    let own = keys.path("clients/shell.key_secret");
    mesh.nodes.iter().for_each(|node| node.signal("HUP"));
    let server = keys.path("mesh.key");
    let as_client = ["--key", &own, "--server-key", &server];
    let mut subscribe = zmesh();
    subscribe.args(["sub", "A", "--count", "2", "--node", &mesh.nodes[2].client]);
    subscribe.args(as_client).stdout(Stdio::piped());
    let subscribed = subscribe.spawn().unwrap();
    wait::until_true("the subscription", || {
        mesh.nodes[2]
            .clients()
            .iter()
            .any(|it| it.subscriptions > 0)
    });
    wait::until_true("it is ready", || {
        let subscriptions = mesh.nodes[0].page("/api/v1/explain?topic=A");
        subscriptions.is_ok_and(|it| it.contains(&mesh.nodes[2].options.name))
    });
    for access in [&["--key", &key[..]][..], &as_client] {
        let published = run(&[&["pub", "A", "1", "--node", node], access].concat());
        assert!(published.status.success(), "{published:?}");
    }
    let output = subscribed.wait_with_output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout).lines().count(), 2);
}

#[test]
fn commands_of_the_same_user_on_the_same_host_need_no_key() {
    let keys = Keys::new();
    let folder = tempfile::tempdir().unwrap();
    let command = |arguments: &[&str]| {
        let mut command = zmesh();
        command
            .args(arguments)
            .env("XDG_RUNTIME_DIR", folder.path());
        command
    };
    let key = keys.path("mesh.key_secret");
    let log = keys.path("log");
    let mut node = command(&["node", "--key", &key, "--log", "debug"]);
    node.args(["--port", "0", "--gossip-port", "0", "--link-port", "0"]);
    node.stderr(fs::File::create(&log).unwrap());
    let mut node = Program::start(node);
    let ready = node.read_line();
    let address = ready.split(" client=").nth(1).unwrap();
    let address = address.split(' ').next().unwrap();
    let files = || fs::read_dir(folder.path().join("zmesh")).unwrap().flatten();
    assert_eq!(files().count(), 2, "the token, and the socket for reloads");
    let status = ["status", "--node", address];
    let answered = command(&status).output().unwrap();
    assert!(answered.status.success(), "{answered:?}");
    // Other users cannot find the file.
    let elsewhere = tempfile::tempdir().unwrap();
    let mut other = command(&status);
    other.env("XDG_RUNTIME_DIR", elsewhere.path());
    other.env("TMPDIR", elsewhere.path());
    assert_eq!(other.output().unwrap().status.code(), Some(2));
    node.signal("TERM");
    assert_eq!(node.wait_end(), Some(0));
    assert_eq!(files().count(), 0);
    let password = run(&["key", "--http-password", &key]).stdout;
    let password = String::from_utf8(password).unwrap();
    assert!(!fs::read_to_string(&log).unwrap().contains(password.trim()));
}

#[test]
fn zmesh_dev_is_open_even_if_the_environment_has_a_key() {
    let keys = Keys::new();
    let mut command = zmesh();
    command.args(["dev", "--nodes", "2", "--port", "0"]);
    command.env("ZMESH_KEY", keys.path("mesh.key_secret"));
    let mut dev = Program::start(command);
    while dev.read_line() != "Ctrl-C ends them all." {}
    dev.signal("TERM");
    assert_eq!(dev.wait_end(), Some(0));
}

#[test]
fn zmesh_dev_can_have_a_key() {
    let keys = Keys::new();
    let key = keys.path("mesh.key_secret");
    let mut command = zmesh();
    command.args([
        "dev", "--demo", "--nodes", "2", "--port", "0", "--key", &key,
    ]);
    let mut dev = Program::start(command);
    let line = wait::until("the command to try", || {
        Some(dev.read_line()).filter(|it| it.contains(" sub --node "))
    });
    assert!(line.contains(&format!("--key {key}")), "{line}");
    // The printed command must work unchanged, and receive the encrypted quotes of the demo.
    let words: Vec<&str> = line.split_whitespace().skip(1).collect();
    let quotes = run(&[&words[..], &["--count", "1"]].concat());
    assert!(quotes.status.success(), "{quotes:?}");
    assert!(String::from_utf8_lossy(&quotes.stdout).contains("STOCK."));
    dev.signal("TERM");
    assert_eq!(dev.wait_end(), Some(0));
}

#[test]
fn the_example_connects_with_the_public_key_in_every_language() {
    let keys = Keys::new();
    let (secret, public) = (keys.path("mesh.key_secret"), keys.path("mesh.key"));
    let mesh = Mesh::start_with(1, &["--key", &secret]);
    let node = &mesh.nodes[0];
    let folder = tempfile::tempdir().unwrap();
    let subscribers = Language::ALL.map(|language| {
        let mut command = language.example("secure_subscriber", folder.path());
        command.args([&public, &node.endpoint()]);
        Program::start(command)
    });
    wait::until_true("the subscriptions", || {
        let clients = node.clients();
        clients.iter().filter(|it| it.subscriptions > 0).count() == 3
    });
    let quote = ["pub", "STOCK.AAPL", "187.32", "--key", &secret];
    let published = run(&[&quote[..], &["--node", &node.client]].concat());
    assert!(published.status.success(), "{published:?}");
    for subscriber in &subscribers {
        assert_eq!(subscriber.read_line(), "STOCK.AAPL 187.32");
    }
}

#[test]
fn doctor_reports_which_key_is_wrong() {
    let keys = Keys::new();
    let known = keys.client("known");
    let mesh = keys.mesh(&[]);
    keys.client("unknown");
    let node = &mesh.nodes[0].client;
    let [server, other] = [keys.path("mesh.key"), keys.path("clients/known.key")];
    let secret = |name| keys.path(&format!("clients/{name}.key_secret"));
    let [own, unknown] = ["known", "unknown"].map(secret);
    let ask = |server: &str, own: &str| {
        let asked = run(&[
            "doctor",
            "--node",
            node,
            "--server-key",
            server,
            "--key",
            own,
        ]);
        let printed = [asked.stdout, asked.stderr].concat();
        String::from_utf8(printed).unwrap()
    };
    assert!(ask(&server, &own).contains("the keys are correct"));
    assert!(ask(&server, &unknown).contains("does not accept the key of this side"));
    assert!(ask(&other, &own).contains("its public key differs"));
    let options = ["--server-key", &server, "--key", &own, "--json"];
    let asked = run(&[&["doctor", "--node", node], &options[..]].concat());
    let found: serde_json::Value = serde_json::from_slice(&asked.stdout).unwrap();
    assert_eq!(found["ok"], true);
    assert_eq!(found["problems"], serde_json::json!([]));
    let note = found["notes"][0]["text"].as_str().unwrap();
    assert!(note.contains("the keys are correct"), "{note}");
    assert!(
        ask(&known[0], &own).contains("the keys are correct"),
        "the key itself"
    );
}

#[test]
fn a_refused_command_names_the_key_that_it_needs() {
    let keys = Keys::new();
    keys.client("trader");
    let [secret, public, password] =
        ["mesh.key_secret", "mesh.key", "password"].map(|it| keys.path(it));
    let own = keys.path("clients/trader.key_secret");
    fs::write(&password, "a-password-of-its-own").unwrap();
    let mesh = Mesh::start_with(1, &["--key", &secret]);
    let flags = ["--key", &secret, "--http-token", &password];
    let other = Node::start(mesh.next_options().flags(&flags));
    let node = &mesh.nodes[0];
    for (node, access, advice) in [
        (node, &[][..], "use --key FILE"),
        (node, &["--key", &own], "does not accept this key"),
        (
            node,
            &["--key", &own, "--server-key", &public],
            "does not accept the key of a client",
        ),
        (
            node,
            &["--http-token", &password],
            "does not accept the password",
        ),
        (&other, &["--key", &secret], "not made from the key"),
    ] {
        // Where no node has left its password for this user.
        let mut command = zmesh();
        command.env("XDG_RUNTIME_DIR", keys.path("clients"));
        command.env("TMPDIR", keys.path("clients"));
        command.args(["members", "--node", &node.client]);
        let refused = command.args(access).output().unwrap();
        let error = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(2), "{error}");
        assert!(error.contains(advice), "{access:?}: {error}");
    }
}

#[test]
fn names_chosen_by_clients_are_hidden_without_a_password() {
    let keys = Keys::new();
    let own = keys.client("trader");
    let mesh = keys.mesh(&[]);
    let node = &mesh.nodes[0];
    let mut subscriber = connect(Language::Python, "SUB", node, &own);
    subscriber.subscribe(&["SECRET"]);
    let mut publisher = connect(Language::Python, "XPUB", node, &own);
    publisher.reach(&mut subscriber);
    publisher.send(&["SECRET", "1"]);
    subscriber.expect(&["SECRET", "1"]);
    wait::until_true("the topic to be counted", || {
        node.page("/metrics").is_ok_and(|it| it.contains("SECRET"))
    });
    let open = ureq::get(format!("http://{}/metrics", node.client)).call();
    let open = open.unwrap().body_mut().read_to_string().unwrap();
    assert!(open.contains("zmesh_ready") && !open.contains("SECRET"));
}

#[test]
fn too_many_unknown_connections_between_nodes_close_the_oldest() {
    let keys = Keys::new();
    let mesh = keys.mesh(&[]);
    let node = &mesh.nodes[0];
    // Any client can complete the handshake on these ports, because gossip packets are encrypted
    // individually.
    let strangers: Vec<Raw> = (0..1100)
        .map(|_| Raw::handshake(&node.gossip, "DEALER"))
        .collect();
    wait::until_true("the oldest to go", || {
        let closed = "zmesh_gossip_connections_closed_total";
        node.metric(closed, "too_many_connections") > 0
    });
    drop(strangers);
    let strangers = (0..1100).map(|_| TcpStream::connect(&node.link).unwrap());
    let strangers: Vec<TcpStream> = strangers.collect();
    wait::until_true("the oldest to go", || {
        node.metric("zmesh_links_refused_total", "too_many_connections") > 0
    });
    drop(strangers);
}

#[test]
fn a_node_that_is_open_to_a_network_logs_the_commands_that_secure_it() {
    let network = Network::new(1);
    let options = Options::new("n1", &new_cluster()).on(network.host(0), [5555, 5556, 5557]);
    let node = Node::start(options);
    let warning = node.logged("WARN");
    for part in [
        "nothing is encrypted",
        "`zmesh key mesh`",
        "`zmesh node --key mesh.key_secret`",
    ] {
        assert!(warning.contains(part), "{warning}");
    }
    assert_eq!(node.status().encryption, "off");
}
