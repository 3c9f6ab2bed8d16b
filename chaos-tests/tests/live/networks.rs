//! Slow and distant networks, mapped ports, DNS failures and load balancers.

use std::fs;
use std::time::Duration;

use chaos_tests::live::keys::write_secret;
use chaos_tests::live::mesh::{new_cluster, settle};
use chaos_tests::live::options::zmesh;
use chaos_tests::live::raw::{Raw, frame};
use chaos_tests::live::relay::{Distant, Path, Relay};
use chaos_tests::live::socket::{connect, publisher, receive, receive_data, subscriber};
use chaos_tests::live::wait::{self, TIMEOUT};
use chaos_tests::live::{Mesh, Node, Options};
use zmesh_node::keys::KeyPair;

const LOOPBACK: &str = "127.0.0.1";

#[test]
fn only_the_subscriber_behind_a_slow_link_misses_messages_and_it_learns_which() {
    let mesh = Mesh::start_with(1, &["--link-compression", "off"]);
    let path = Path {
        bytes_per_second: Some(1_000_000),
        ..Path::default()
    };
    let options = mesh.next_options().flags(&["--queue-size", "1MiB"]);
    let (here, distant) = (
        &mesh.nodes[0],
        Distant::spawn(options, LOOPBACK, path).ready(),
    );
    settle(&[here, &distant.node]);
    let context = zmq::Context::new();
    let near = subscriber(&context, here.endpoint(), &["A"]);
    let far = subscriber(&context, distant.node.endpoint(), &["A"]);
    far.set_subscribe(b"$zmesh.dropped").unwrap();
    let sender = connect(&context, zmq::PUB, &[here.endpoint()]);
    let dropped = || here.metric("zmesh_messages_dropped_total", "slow_link");
    let number = |frame: &[u8]| String::from_utf8_lossy(frame).parse::<u64>().unwrap();
    // A PUB socket drops messages until it is connected.
    wait::until("the connection", || {
        sender.send("A", 0).unwrap();
        receive_data(&near, Duration::from_millis(100))
    });
    let next = |socket: &zmq::Socket| {
        let all = std::iter::repeat_with(|| receive_data(socket, TIMEOUT).unwrap());
        all.into_iter().find(|it| it.len() > 1).unwrap()
    };
    let mut sent = 0_u64;
    wait::until_true("a full backlog", || {
        // One message at a time would be slower than the link on a busy machine.
        let burst = sent..sent + 200;
        for index in burst.clone() {
            let frames = [b"A", index.to_string().as_bytes(), &[0; 10_000]].map(<[u8]>::to_vec);
            sender.send_multipart(frames, 0).unwrap();
        }
        sent = burst.end;

        for index in burst {
            assert_eq!(number(&next(&near)[1]), index);
        }
        dropped() > 100
    });
    let (mut expected, mut missed) = (0, 0);
    while expected < sent {
        let message = next(&far);
        if message[0] == b"A" {
            assert_eq!(number(&message[1]), expected);
            expected += 1;
        } else {
            expected += number(&message[1]);
            missed += number(&message[1]);
        }
    }
    assert_eq!((expected, missed), (sent, dropped()));
}

#[test]
fn links_with_a_key_open_at_a_round_trip_of_two_seconds() {
    let folder = tempfile::tempdir().unwrap();
    let key = folder.path().join("mesh.key_secret");
    write_secret(&key, &KeyPair::generate());
    let flags = ["--key", key.to_str().unwrap(), "--plain-clients", "allow"];
    let cluster = new_cluster();
    let start = |options: Options| {
        let path = Path {
            delay: Duration::from_secs(1),
            ..Path::default()
        };
        Distant::spawn(options.flags(&flags), LOOPBACK, path).ready()
    };
    let first = start(Options::new("a", &cluster));
    let seed = format!("tcp://{LOOPBACK}:{}", first.relays[1].port);
    let second = start(Options::new("b", &cluster).seed(&seed));
    let context = zmq::Context::new();
    for (from, to) in [(&first.node, &second.node), (&second.node, &first.node)] {
        from.logged("member.discovered");
        let topic = &from.options.name;
        let receiver = subscriber(&context, to.endpoint(), &[topic]);
        let sender = publisher(&context, from.endpoint());
        wait::until("a message", || {
            sender.send(topic, 0).unwrap();
            receive_data(&receiver, Duration::from_millis(500))
        });
        assert!(!from.log().contains("heartbeat_timeout"));
    }
}

#[test]
fn a_purge_is_confirmed_over_a_slow_link_although_tasks_keep_arriving() {
    let cluster = new_cluster();
    let start = |options: Options| {
        // Each change waits for over a second, as it does behind the pieces of a move.
        let link = Path {
            delay: Duration::from_millis(600),
            ..Path::default()
        };
        let paths = [Path::default(), Path::default(), link];
        let options = options.flags(&["--work-queue", "prefix=jobs:tasks=1"]);
        Distant::spawn_with(options, LOOPBACK, paths).ready()
    };
    let first = start(Options::new("a", &cluster));
    let seed = format!("tcp://{LOOPBACK}:{}", first.relays[1].port);
    let second = start(Options::new("b", &cluster).seed(&seed));
    let nodes = [&first.node, &second.node];
    settle(&nodes);

    // Each task that is purged makes room for the next one.
    let pusher = connect(&zmq::Context::new(), zmq::PUSH, &[first.node.endpoint()]);
    for _ in 0..500 {
        pusher.send_multipart(["jobs", "task"], 0).unwrap();
    }
    let is_full = |node: &&Node| node.queues().iter().any(|it| it.ready > 0);
    wait::until_true("a full queue", || nodes.iter().any(is_full));
    for node in nodes {
        let purge = ["queue", "purge", "jobs", "--yes", "--node", &node.client];
        wait::until_true("a confirmed purge", || {
            zmesh().args(purge).output().unwrap().status.success()
        });
    }
    wait::until_true("further tasks", || nodes.iter().any(is_full));
}

/// The options of a node that sees these files instead of those of the system.
pub(crate) fn with_files(options: Options, files: &[(&std::path::Path, &str)]) -> Options {
    let mount = |(own, at): &(&std::path::Path, _)| format!("mount --bind {} {at};", own.display());
    let script = files.iter().map(mount).collect::<String>() + "exec \"$@\"";
    options.wrapped(&["unshare", "-rm", "sh", "-ec", &script, "sh"])
}

#[test]
fn a_link_returns_at_its_last_address_while_dns_is_down() {
    let folder = tempfile::tempdir().unwrap();
    let [hosts, switch] = ["hosts", "nsswitch.conf"].map(|it| folder.path().join(it));
    fs::write(&hosts, format!("{LOOPBACK} b.test\n")).unwrap();
    fs::write(&switch, "hosts: files\n").unwrap();
    let files = [(&*hosts, "/etc/hosts"), (&*switch, "/etc/nsswitch.conf")];
    let mesh = Mesh::start_each(1, |_, options| with_files(options, &files));
    let options = with_files(mesh.next_options(), &files);
    let distant = Distant::spawn(options, "b.test", Path::default()).ready();
    settle(&[&mesh.nodes[0], &distant.node]);
    let context = zmq::Context::new();
    let receiver = subscriber(&context, distant.node.endpoint(), &["A"]);
    fs::write(&hosts, "").unwrap();
    distant.relays.iter().for_each(Relay::reset);
    let sender = publisher(&context, mesh.nodes[0].endpoint());
    sender.send("A", 0).unwrap();
    assert_eq!(receive_data(&receiver, TIMEOUT).unwrap(), [b"A"]);
}

#[test]
fn an_edge_connects_if_each_round_trip_of_its_handshake_is_within_the_timeout() {
    let hub = Mesh::start(1);
    let path = Path {
        delay: Duration::from_millis(200),
        ..Path::default()
    };
    // The first answer takes 0.8 s, and the last one 1.2 s.
    let relay = Relay::start(&hub.nodes[0].client, path);
    let uplink = format!("{LOOPBACK}:{}", relay.port);
    let edge = Mesh::start_with(1, &["--uplink", &uplink, "--handshake-timeout", "1s"]);
    let context = zmq::Context::new();
    let worker = connect(&context, zmq::DEALER, &[hub.nodes[0].endpoint()]);
    worker.send_multipart(["$zmesh.work", "q", "1"], 0).unwrap();
    let pusher = connect(&context, zmq::DEALER, &[edge.nodes[0].endpoint()]);
    let push = ["$zmesh.push", "1", "q", "task"];
    pusher.send_multipart(push, 0).unwrap();
    assert_eq!(receive(&worker, TIMEOUT).unwrap().last().unwrap(), b"task");
}

#[test]
fn a_named_subscriber_loses_nothing_where_the_system_reports_no_acks() {
    // QEMU passes on too little of TCP_INFO, like a kernel before 4.6.
    let qemu = format!("qemu-{}", std::env::consts::ARCH);
    let mut mesh = Mesh::start_each(2, |node, options| match node {
        0 => options.wrapped(&[&qemu]),
        _ => options,
    });
    let relay = Relay::start(&mesh.nodes[0].client, Path::default());
    let context = zmq::Context::new();
    let endpoint = format!("tcp://{LOOPBACK}:{}", relay.port);
    let receiver = connect(&context, zmq::SUB, &[]);
    for prefix in ["$zmesh.client.desk", "A"] {
        receiver.set_subscribe(prefix.as_bytes()).unwrap();
    }
    let delivers = |node: &Node| {
        let mut clients = node.clients().into_iter();
        clients.find(|it| it.name.is_some()).map(|it| it.delivers)
    };
    for (node, endpoint) in [(0, endpoint), (1, mesh.nodes[1].endpoint())] {
        receiver.connect(&endpoint).unwrap();
        mesh.nodes[node].wait_subscribed("A");
        let is_settled = || delivers(&mesh.nodes[node]) == Some(node == 0);
        wait::until_true("the first node to deliver", is_settled);
    }
    relay.cut();
    let sender = connect(&context, zmq::DEALER, &[mesh.nodes[1].endpoint()]);
    let bodies: Vec<String> = (0..1000).map(|it| format!("{it:02000}")).collect();
    for (id, body) in bodies.iter().enumerate() {
        let frames = ["$zmesh.publish", &id.to_string(), "A", body];
        sender.send_multipart(frames, 0).unwrap();
        assert_eq!(receive(&sender, TIMEOUT).unwrap()[0], b"$zmesh.published");
    }
    mesh.nodes[0].kill();
    for body in bodies {
        assert!(receive(&receiver, TIMEOUT).unwrap()[1] == body.as_bytes());
    }
}

#[test]
fn a_waiting_requester_and_an_idle_subscriber_get_pings() {
    let mesh = Mesh::start_with(1, &["--service", "slow:deadline=1m"]);
    let node = &mesh.nodes[0];
    let worker = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
    let serve = ["$zmesh.serve", "slow", "1"];
    worker.send_multipart(serve, 0).unwrap();
    node.wait_workers("slow", 1);
    let [mut requester, mut idle] = ["DEALER", "SUB"].map(|it| Raw::modern(&node.client, it));
    requester.send(&[frame(b"slow", true), frame(b"question", false)].concat());
    idle.subscribe(b"A");
    for client in [&mut requester, &mut idle] {
        assert!(client.frame().1.starts_with(b"\x04PING"));
    }
}
