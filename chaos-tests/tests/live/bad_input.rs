//! Invalid input on any port closes only that connection, and is counted with a reason.

use chaos_tests::live::raw::{Raw, frame, greeting, ready};
use chaos_tests::live::{Client, Language, Mesh, Node, http, language, wait};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

/// Two nodes with short time-outs, and a publisher and a subscriber that must not be affected.
struct Scene {
    mesh: Mesh,
    publisher: Client,
    subscriber: Client,
    sent: u32,
}

impl Scene {
    fn new() -> Self {
        let flags = ["--handshake-timeout", "1s", "--max-subscriptions", "100"];
        let mesh = Mesh::start_with(2, &flags);
        let mut publisher = Client::start(Language::C, "PUB", &[&mesh.nodes[0].endpoint()]);
        let mut subscriber = Client::start(Language::C, "SUB", &[&mesh.nodes[1].endpoint()]);
        publisher.reach(&mut subscriber);
        subscriber.subscribe(&["calm"]);
        Self {
            mesh,
            publisher,
            subscriber,
            sent: 0,
        }
    }

    fn node(&self) -> &Node {
        &self.mesh.nodes[0]
    }

    /// The three ports of the first node.
    fn ports(&self) -> [String; 3] {
        let node = self.node();
        [node.client.clone(), node.gossip.clone(), node.link.clone()]
    }

    /// Checks that the mesh and its clients still work.
    fn undisturbed(&mut self) {
        for _ in 0..10 {
            self.sent += 1;
            self.publisher.send(&["calm", &self.sent.to_string()]);
        }
        for number in self.sent - 9..=self.sent {
            self.subscriber.expect(&["calm", &number.to_string()]);
        }
        self.mesh.settle();
        for node in &self.mesh.nodes {
            let log = node.log();
            assert!(!log.contains("panicked"), "{log}");
        }
    }

    /// Opens a connection to each of these ports for each attack. The node must close all of them,
    /// and count each once with its reason.
    fn are_closed(&self, ports: &[Port], attacks: &[Attack]) {
        let mut open = Vec::new();
        let expected = ports.iter().map(|port| {
            let mut expected = port.closed(self.node());
            for (reason, bytes) in attacks {
                *expected.entry(reason.to_string()).or_default() += 1;
                let mut raw = Raw::connect(port.of(self.node()));
                raw.send(bytes);
                open.push(raw);
            }
            (port, expected)
        });
        let expected: Vec<_> = expected.collect();
        open.iter_mut().for_each(|raw| drop(raw.until_closed()));
        for (port, expected) in expected {
            wait::comes_true(|| port.closed(self.node()) == expected);
            assert_eq!(port.closed(self.node()), expected, "{port:?}");
        }
    }
}

/// The reason for which a node must close a connection, and the bytes that it received.
type Attack = (&'static str, Vec<u8>);

/// Pseudo-random bytes, equal for equal seeds.
fn noise(mut state: u64, length: usize) -> Vec<u8> {
    let mut next = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    (0..length).map(|_| next()).collect()
}

/// The first bytes of a TLS connection.
fn tls_hello() -> Vec<u8> {
    [&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3][..], &noise(7, 508)].concat()
}

/// The greeting of a ZMTP 1.0 peer without an identity, and a message.
const ZMTP_1: &[u8] = &[1, 0, 4, 0, b'a', b'b', b'c'];

/// The greeting of a ZMTP 2.0 peer: signature, revision 1, a PUB socket, no identity.
const ZMTP_2: &[u8] = &[0xff, 0, 0, 0, 0, 0, 0, 0, 1, 0x7f, 1, 1, 0, 0];

/// The header of a frame with 2^63 bytes.
const ENDLESS: &[u8] = &[2, 0x80, 0, 0, 0, 0, 0, 0, 0, 1, 2, 3];

fn opened(socket_type: &str, then: &[u8]) -> Vec<u8> {
    [&greeting(0)[..], &ready(socket_type), then].concat()
}

/// Other protocols, and random bytes.
fn unknown_protocols() -> Vec<Attack> {
    let mut attacks = vec![("old_zmtp", ZMTP_1.to_vec()), ("old_zmtp", ZMTP_2.to_vec())];
    for seed in 0..20 {
        let mut bytes = noise(seed, 400);
        // A first byte that is neither valid ZMTP nor a letter.
        bytes[0] = 0x80 | seed as u8;
        attacks.push(("not_zmtp", bytes.clone()));
        // This looks like the beginning of ZMTP, and sometimes even like a greeting.
        bytes[0] = 0xff;
        let is_greeting = bytes[9] & 1 == 1;
        attacks.push((if is_greeting { "mechanism" } else { "not_zmtp" }, bytes));
    }
    attacks
}

#[test]
fn bad_input_on_the_client_port_is_closed_with_a_counted_reason() {
    let mut scene = Scene::new();
    let greeted = |then: &[u8]| [&greeting(0)[..], then].concat();
    let mut curve = greeting(0);
    curve[12..17].copy_from_slice(b"CURVE");
    let subscriptions = (0..200).map(|number| frame(format!("\x01{number}").as_bytes(), false));
    let subscriptions: Vec<Vec<u8>> = subscriptions.collect();
    let endless_command = [&[6], &ENDLESS[1..]].concat();
    let mut attacks = unknown_protocols();
    attacks.extend([
        ("tls", tls_hello()),
        ("mechanism", curve.to_vec()),
        ("bad_handshake", greeted(&endless_command)),
        ("bad_handshake", greeted(&frame(b"a message", false))),
        ("bad_handshake", greeted(b"\x04\x04\x03abc")),
        // Incomplete properties.
        ("bad_handshake", greeted(b"\x04\x08\x05READY\x0bS")),
        // Reserved flags.
        ("bad_frame", opened("PUB", &[0xf8, 1, b'a'])),
        ("message_too_large", opened("PUB", &endless_command)),
        (
            "too_many_subscriptions",
            opened("SUB", &subscriptions.concat()),
        ),
    ]);
    let types = ["REP", "ROUTER", "PULL", "PAIR", "STREAM", "NONSENSE"];
    attacks.extend(types.map(|it| ("unsupported_socket_type", opened(it, &[]))));
    // Handshakes that never end.
    let whole = opened("PUB", &[]);
    let lengths = [0, 1, 9, 10, 11, 12, 33, 63, 64, 65, 70, whole.len() - 1];
    attacks.extend(lengths.map(|it| ("handshake_timeout", whole[..it].to_vec())));
    scene.are_closed(&[Port::Client], &attacks);
    scene.undisturbed();
}

#[test]
fn invalid_http_is_answered_or_closed_without_other_effects() {
    let mut scene = Scene::new();
    let endless_header = [b"GET / HTTP/1.1\r\nX: ".to_vec(), vec![b'a'; 1 << 20]].concat();
    let many_headers = ["GET / HTTP/1.1\r\n".into(), "A: b\r\n".repeat(10_000)].concat();
    let garbage = [
        &b"GET \x00\x01\x02\r\n\r\n"[..],
        b"POST / HTTP/9.9\r\n\r\n",
        b"GET GET GET GET\r\n\r\n",
    ];
    for bytes in garbage
        .into_iter()
        .chain([&endless_header[..], many_headers.as_bytes()])
    {
        let mut raw = Raw::connect(&scene.node().client);
        raw.send(bytes);
        raw.until_closed();
    }
    scene.undisturbed();
}

#[test]
fn a_health_check_is_answered_although_others_hold_all_connections() {
    let mesh = Mesh::start(1);
    let address = &mesh.nodes[0].client;
    let held = (0..300).map(|_| {
        let mut raw = Raw::connect(address);
        raw.send(b"GET /api/v1/drain?wait=60 HTTP/1.1\r\nHost: x\r\n\r\n");
        raw
    });
    let _held: Vec<Raw> = held.collect();
    assert_eq!(http::page(address, "/livez").expect("an answer").0, 200);
}

#[test]
fn bad_input_on_the_ports_between_nodes_is_closed_with_a_counted_reason() {
    let mut scene = Scene::new();
    let half = greeting(0);
    let mut attacks = unknown_protocols();
    attacks.extend([
        ("not_zmtp", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
        ("unsupported_socket_type", opened("PUB", &[])),
        ("message_too_large", opened("DEALER", ENDLESS)),
        // Reserved flags.
        ("bad_frame", opened("DEALER", &[0xf8, 1, b'a'])),
        (
            "too_many_frames",
            opened("DEALER", &[1, 0].repeat(1_000_000)),
        ),
        ("handshake_timeout", half[..40].to_vec()),
        ("handshake_timeout", half.to_vec()),
        ("handshake_timeout", Vec::new()),
    ]);
    scene.are_closed(&Port::BETWEEN_NODES, &attacks);
    scene.are_closed(&[Port::Gossip], &[("not_zmtp", tls_hello())]);
    scene.are_closed(&[Port::Link], &[("mechanism", tls_hello())]);
    let noise = opened("DEALER", &frame(&noise(3, 200), false).repeat(50));
    scene.are_closed(&[Port::Link], &[("bad_message", noise.clone())]);
    // A member of a later version could send the same bytes to the gossip port, so the node first
    // waits for a readable packet.
    let mut stranger = Raw::connect(Port::Gossip.of(scene.node()));
    stranger.send(&noise);
    scene.undisturbed();
}

#[test]
fn every_gossip_packet_that_cannot_be_read_is_counted() {
    let mut scene = Scene::new();
    let packets: Vec<u8> = (0..1000)
        .flat_map(|seed| frame(&noise(seed, 200), false))
        .collect();
    let mut raw = Raw::connect(Port::Gossip.of(scene.node()));
    raw.send(&opened("DEALER", &packets));
    wait::until_true("each of them to be counted", || {
        let metric = "zmesh_gossip_packets_rejected_total";
        http::metric(&scene.node().client, metric, "").is_ok_and(|count| count == 1000.0)
    });
    scene.undisturbed();
}

/// A DEALER socket with heartbeats does this if it connects to the wrong port.
#[test]
fn an_early_ping_is_answered_without_other_effects() {
    let mut scene = Scene::new();
    for port in Port::BETWEEN_NODES {
        let mut raw = Raw::handshake(port.of(scene.node()), "DEALER");
        raw.send(b"\x04\x0b\x04PING\0\0abcd");
        assert_eq!(raw.frame(), (4, b"\x04PONGabcd".to_vec()), "{port:?}");
        // The node still works while the connection is open.
        scene.undisturbed();
    }
}

/// A port of a node.
#[derive(Clone, Copy, Debug)]
enum Port {
    Client,
    Gossip,
    Link,
}

impl Port {
    const BETWEEN_NODES: [Self; 2] = [Self::Gossip, Self::Link];

    fn of(self, node: &Node) -> &str {
        match self {
            Self::Client => &node.client,
            Self::Gossip => &node.gossip,
            Self::Link => &node.link,
        }
    }

    /// Number of connections that the node closed because of a client's error, by reason.
    fn closed(self, node: &Node) -> BTreeMap<String, u64> {
        let metric = match self {
            Self::Client => "zmesh_connections_closed_total{reason=\"",
            Self::Gossip => "zmesh_gossip_connections_closed_total{reason=\"",
            Self::Link => "zmesh_links_refused_total{reason=\"",
        };
        let page = node.page("/metrics").expect("the metrics");
        let samples = page.lines().filter_map(|line| {
            let (reason, rest) = line.strip_prefix(metric)?.split_once('"')?;
            let count = rest.rsplit_once(' ')?.1.parse().ok()?;
            let is_error = count > 0 && !["peer_closed", "io"].contains(&reason);
            is_error.then(|| (reason.to_string(), count))
        });
        samples.collect()
    }
}

#[test]
fn two_thousand_silent_connections_are_closed_and_memory_stays_bounded() {
    let mut scene = Scene::new();
    for address in scene.ports() {
        let (host, port) = address.rsplit_once(':').unwrap();
        let before = scene.node().memory();
        let mut crowd = Command::new(language::python())
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/clients/silent.py"))
            .args([host, port, "2000"])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(crowd.stdout.take().unwrap())
            .lines()
            .map(Result::unwrap);
        assert_eq!(
            lines.next().as_deref(),
            Some("2000"),
            "{address} takes 2000 connections"
        );
        scene.undisturbed();
        let more = scene.node().memory().saturating_sub(before);
        assert!(
            more < 64 << 20,
            "2000 silent connections take {} MiB",
            more >> 20
        );
        assert_eq!(
            lines.next().as_deref(),
            Some("closed"),
            "{address} closes them"
        );
        crowd.wait().unwrap();
    }
    scene.undisturbed();
    wait::until_true("each of them to be counted", || {
        scene.node().closed("handshake_timeout") >= 2000
    });
    for port in Port::BETWEEN_NODES {
        wait::until_true("each of them to be counted", || {
            // Some are refused, because there are too many.
            port.closed(scene.node()).values().sum::<u64>() >= 2000
        });
    }
}

#[test]
fn memory_does_not_grow_with_bad_input() {
    let mut scene = Scene::new();
    let frames = [1, 0].repeat(1_000_000);
    let mut attack = |times| {
        for (address, socket_type) in scene.ports().iter().zip(["PUB", "DEALER", "DEALER"]) {
            let endless = opened(socket_type, ENDLESS);
            let attacks = [endless, opened(socket_type, &frames), tls_hello()];
            for bytes in attacks.iter().cycle().take(times) {
                let mut raw = Raw::connect(address);
                raw.send(bytes);
                raw.end();
                raw.until_closed();
            }
        }
        scene.undisturbed();
        scene.node().memory()
    };
    let warm = attack(30);
    let after = attack(150);
    let (warm_mib, after_mib) = (warm >> 20, after >> 20);
    assert!(
        after < warm + (32 << 20),
        "from {warm_mib} to {after_mib} MiB"
    );
}

#[test]
fn a_client_that_disappears_in_the_middle_of_a_message_leaves_nothing_behind() {
    let mut scene = Scene::new();
    for length in [1, 2, 9, 500] {
        let mut raw = Raw::handshake(&scene.node().client, "PUB");
        raw.send(
            &[
                &frame(b"calm", true)[..],
                &frame(&[1; 1000], false)[..length],
            ]
            .concat(),
        );
    }
    scene.undisturbed();
    wait::until_true("their connections to be gone", || {
        scene.node().clients().len() == 1
    });
}
