//! Who may open a link in a mesh with a key, and which threads encrypt.

use std::process::Command;

use chaos_tests::live::keys::write_secret;
use chaos_tests::live::language::compile_c;
use chaos_tests::live::{Mesh, socket, wait};
use chaos_tests::root;
use zmesh_node::keys::{KeyPair, public_key};
use zmesh_node::zmtp::handshake::{self, connect};

use super::keys::Keys;

#[test]
fn only_the_secret_key_of_the_mesh_opens_the_link_port() {
    let keys = Keys::new();
    keys.client("trader");
    let (mesh, runtime) = (keys.mesh(&[]), runtime());
    let read = |name| std::fs::read_to_string(keys.path(name)).unwrap();
    let pair = |name| Some(KeyPair::parse(&read(name)).unwrap());
    let server = public_key(&read("mesh.key")).unwrap();
    let opens = |own: Option<KeyPair>| {
        runtime.block_on(async {
            let stream = tokio::net::TcpStream::connect(mesh.nodes[0].status().link).await;
            let keys = own.map(|own| handshake::Keys { own, server });
            connect(&mut stream.unwrap(), "DEALER", keys).await.is_ok()
        })
    };
    let (client, stranger) = (pair("clients/trader.key_secret"), Some(KeyPair::generate()));
    let opened = [pair("mesh.key_secret"), client, stranger, None].map(opens);
    assert_eq!(opened, [true, false, false, false]);
}

#[test]
fn alone_a_task_of_many_packets_wakes_a_resting_link_and_gets_no_mark() {
    let keys = Keys::new();
    let key = keys.path("mesh.key_secret");
    let log = "--log=info,zmesh_node::link::session=debug";
    let mesh = Mesh::start_with(21, &["--key", &key, "--plain-clients=loopback", log]);
    let pusher = &mesh.nodes[0];
    let rests = |peer: &str| {
        let log = pusher.log();
        let lines = log.lines().filter(|it| it.contains("link rests"));
        lines
            .filter(|it| it.ends_with(&format!("peer=\"{peer}\"")))
            .count()
    };
    let owner = wait::until("a resting link", || {
        mesh.nodes.iter().position(|it| rests(&it.options.name) > 0)
    });
    let queue = mesh.topic_owned_by(owner, "jobs");
    let context = zmq::Context::new();
    let worker = socket::connect(&context, zmq::DEALER, &[mesh.nodes[owner].endpoint()]);
    worker
        .send_multipart(["$zmesh.work", &queue, "1"], 0)
        .unwrap();

    // The line comes one tick after the link's last ping. With eight probes of gossip, the
    // silence is longer than a stall.
    let name = &mesh.nodes[owner].options.name;
    let before = rests(name);
    wait::until_true("another rest", || rests(name) > before);
    let probes = || pusher.metric("zmesh_gossip_probes_total", "");
    let since = probes();
    wait::until_true("a long silence", || probes() >= since + 8);
    let client = socket::connect(&context, zmq::DEALER, &[pusher.endpoint()]);
    let body = "x".repeat(200_000);
    client
        .send_multipart(["$zmesh.push", "1", &queue, &body], 0)
        .unwrap();

    let task = socket::receive(&worker, wait::TIMEOUT).unwrap();
    assert!(task[1] == body.as_bytes());
    let id = String::from_utf8_lossy(&task[0]);
    assert!(!id.contains('.'), "{id} has a redelivery mark");
    let ack = socket::receive(&client, wait::TIMEOUT).unwrap();
    assert_eq!(ack[0], b"$zmesh.pushed");
}

fn runtime() -> tokio::runtime::Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().unwrap()
}

#[test]
fn a_removed_key_closes_its_links_and_opens_no_new_ones() {
    let keys = Keys::new();
    let (old, own) = (keys.path("mesh.key_secret"), keys.path("own.key_secret"));
    std::fs::copy(&old, &own).unwrap();
    let files = [&old, &own];
    let mesh = Mesh::start_each(2, |node, options| options.flags(&["--key", files[node]]));
    write_secret(own.as_ref(), &KeyPair::generate());
    mesh.nodes[1].signal("HUP");
    mesh.nodes[0].logged("link.down");
    wait::until_true("both nodes to refuse the other", || {
        let mut logs = mesh.nodes.iter().map(|it| it.log());
        logs.all(|it| it.contains("lacks the first key"))
    });
}

#[test]
fn other_threads_encrypt_a_burst_and_no_message_is_lost() {
    let keys = Keys::new();
    let mesh = Mesh::start_with(2, &["--key", &keys.path("mesh.key_secret")]);
    let server = public_key(&std::fs::read_to_string(keys.path("mesh.key")).unwrap());
    let folder = tempfile::tempdir().unwrap();
    let program = compile_c(&root().join("chaos-tests/clients/curve.c"), folder.path());
    let mut load = Command::new(program);
    load.args(["load", &mesh.nodes[0].endpoint(), &mesh.nodes[1].endpoint()]);
    let output = load
        .args([&server.unwrap().to_string(), "1000", "20000"])
        .output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
    // One node has only decrypted, and the other has only encrypted.
    assert!(mesh.nodes.iter().all(|it| it.thread("offload").is_some()));
}

#[test]
fn an_open_link_does_not_count_as_a_use_of_the_former_key() {
    let keys = Keys::new();
    let (new, old) = (keys.path("mesh.key_secret"), keys.path("old.key_secret"));
    let (pair, config) = (KeyPair::generate(), keys.path("zmesh.toml"));
    write_secret(old.as_ref(), &pair);
    std::fs::write(&config, format!("key = [{old:?}, {new:?}]")).unwrap();
    let mesh = Mesh::start_with(2, &["--config", &config]);
    std::fs::write(&config, format!("key = [{new:?}, {old:?}]")).unwrap();
    mesh.nodes.iter().for_each(|node| node.signal("HUP"));
    let name = "zmesh_key_last_used_timestamp_seconds";
    let label = format!("key=\"{}\"", &pair.public.to_string()[..8]);
    wait::until_true("the former key to age", || {
        let used = mesh.nodes[0].metric(name, &label);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        used > 0 && used + 2 < now
    });
}
