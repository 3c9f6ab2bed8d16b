//! Links and HTTP through a third member, and how operators see relays and members on standby.

use chaos_tests::live::browser::Browser;
use chaos_tests::live::keys::write_secret;
use chaos_tests::live::network::Network;
use chaos_tests::live::raw::{Raw, greeting, ready};
use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::{Mesh, Node, Options, mesh::new_cluster, wait};
use serde_json::Value;
use tempfile::TempDir;
use zmesh_core::mesh::Instance;
use zmesh_core::wire::{Head, Hello, encode_head};
use zmesh_node::keys::KeyPair;
use zmesh_node::report::current::Links;

use crate::disks::fill;
use crate::jobs::{printed, run};

const PORTS: [u16; 3] = [5555, 5556, 5557];

fn key_flag(folder: &TempDir) -> String {
    let key = folder.path().join("mesh.key_secret");
    write_secret(&key, &KeyPair::generate());
    format!("--key={}", key.display())
}

/// Waits until a command on the node's host prints this text. Returns all that it prints.
fn wait_printed(node: &Node, command: &[&str], text: &str) -> String {
    let mut args = command.to_vec();
    args.extend(node.options.key_flag().map(String::as_str));
    wait::until(text, || {
        let output = node.options.inside(|| run(node, &args));
        String::from_utf8(output.stdout)
            .ok()
            .filter(|it| it.contains(text))
    })
}

/// Returns a function that sends the next number from one node to another, and expects it there.
fn stream(from: &Node, to: &Node) -> impl FnMut() + use<> {
    let receiver = to
        .options
        .inside(|| subscriber(&zmq::Context::new(), to.endpoint(), &["A"]));
    let sender = from
        .options
        .inside(|| publisher(&zmq::Context::new(), from.endpoint()));
    let mut numbers = (0..).map(|it| format!("A {it}"));
    move || {
        let message = numbers.next().unwrap();
        sender.send(&message, 0).unwrap();
        assert_eq!(
            receive_data(&receiver, wait::TIMEOUT).unwrap(),
            [message.as_bytes()]
        );
    }
}

#[test]
fn a_cut_link_is_relayed_outlives_its_relay_and_returns() {
    let mut network = Network::new(4);
    let mut mesh = Mesh::start_each(4, |host, it| it.on(network.host(host), PORTS));
    let ([from, to], relays) = mesh.nodes.split_first_chunk_mut().unwrap();
    let relay = || {
        from.ask::<Links>("/api/v1/links")
            .unwrap()
            .links
            .remove(0)
            .relay
    };
    let mut pass_one = stream(from, to);
    network.cut_one_way(0, 1);
    pass_one();
    let name = wait::until("the relay", relay);
    wait_printed(from, &["doctor"], &format!("n1 to n2 is relayed by {name}"));
    assert!(from.ask::<Value>("/api/v1/node?node=n2").is_some());
    assert_eq!(from.metric("zmesh_link_relayed", "peer=\"n2\""), 1);
    let first = relays
        .iter_mut()
        .find(|it| it.options.name == name)
        .unwrap();
    assert!(first.metric("zmesh_relay_bytes_total", "") > 0);
    first.kill();
    pass_one();
    network.heal();
    wait::until_true("the direct link, and idle relays", || {
        pass_one();
        let mut running = relays.iter().filter(|it| it.options.name != name);
        relay().is_none() && running.all(|it| it.metric("zmesh_relay_connections", "") == 0)
    });
    pass_one();
}

#[test]
fn with_a_key_a_node_joins_behind_a_firewall_that_refuses_one_member() {
    let (network, folder) = (Network::new(3), tempfile::tempdir().unwrap());
    for (host, other) in [(1, 2), (2, 1)] {
        let rules = format!(
            "add table ip wall; add chain ip wall in {{ type filter hook input priority 0; }}; \
             add rule ip wall in ip saddr {} tcp flags == syn reject with tcp reset",
            network.host(other).address
        );
        network.host(host).namespace.run("nft", &[&rules], "");
    }
    let (key, cluster) = (key_flag(&folder), new_cluster());
    let options = |name, host| {
        let options = Options::new(name, &cluster).on(network.host(host), PORTS);
        options.flags(&[&key, "--plain-clients=allow"])
    };
    let bridge = Node::start(options("a", 0));
    let [b, c] = [("b", 1), ("c", 2)]
        .map(|(name, host)| Node::start(options(name, host).seed(&bridge.gossip)));
    stream(&b, &c)();
    // Only c can report its own link.
    wait_printed(&b, &["check"], "WARNING - link from b to c is relayed by");
    wait_printed(&b, &["check"], "; link from c to b is relayed by");
    for node in [bridge, b, c] {
        assert!(!node.log().contains("member.dead"));
    }
}

/// Asks a node, without a key, to relay a connection. Returns all that arrives.
fn request(relay: &Node, target: &[u8], port: &str) -> String {
    let mut command = ready("RELAY");
    for (name, value) in [("X-Target", target), ("X-Port", port.as_bytes())] {
        let lengths = ([name.len() as u8], (value.len() as u32).to_be_bytes());
        command.extend([&lengths.0, name.as_bytes(), &lengths.1, value].concat());
    }
    command[1] = command.len() as u8 - 2;
    let mut raw = Raw::connect(&relay.link);
    raw.send(&[&greeting(1)[..], &command].concat());
    raw.end();
    String::from_utf8_lossy(&raw.until_closed()).into()
}

#[test]
fn with_a_key_a_relay_serves_only_members_and_only_towards_their_link_ports() {
    let (folder, cluster) = (tempfile::tempdir().unwrap(), new_cluster());
    let key = key_flag(&folder);
    let options = |name| Options::new(name, &cluster).flags(&[&key]);
    let strict = Node::start(options("strict"));
    // These two take a peer without a key for a member.
    let [lenient, target] = ["lenient", "target"].map(|it| {
        Node::start(
            options(it)
                .seed(&strict.gossip)
                .flags(&["--plain-nodes=allow"]),
        )
    });
    let mut link = Raw::handshake(&target.link, "DEALER");
    let hello = Hello::new(cluster.clone(), "test".into(), [1; 16], Instance(1));
    link.send(&encode_head(&Head::Hello(hello), false));
    let (_, hello) = link.frame();
    // The oldest version and an empty list follow the instance.
    let instance = &hello[hello.len() - 18..][..8];
    for (target, port, answer) in [
        (instance, "link", "READY"),
        (instance, "client", "only connects to link ports"),
        (&[7; 8], "link", "no direct link to this member"),
        (b"short", "link", "no direct link to this member"),
    ] {
        wait::until_true(answer, || request(&lenient, target, port).contains(answer));
    }
    let answer = request(&strict, instance, "link");
    assert!(!answer.contains("READY") && !answer.contains("ERROR"));
}

#[test]
fn a_member_with_weight_0_is_healthy_and_the_console_shows_faults() {
    let (keep, folder) = ("--topic=STATE.=keep=1", tempfile::tempdir().unwrap());
    let mesh = Mesh::start_with(2, &[keep]);
    let spare = Node::start(mesh.next_options().flags(&[keep, "--weight=0"]));
    let node = &mesh.nodes[0];
    wait_printed(node, &["members"], "n3 is on standby: its weight is 0");
    wait_printed(node, &["check", "--members=3"], "ZMESH OK");
    assert!(printed(node, &["doctor"]).contains("n3 is on standby"));
    assert_eq!(spare.metric("zmesh_standby", "weight_0"), 1);
    fill(node);
    let file = folder.path().join("backup");
    assert!(printed(&spare, &["backup", file.to_str().unwrap()]).contains("10 tasks"));

    let browser = Browser::start(1280, 900, false);
    browser.open(&format!("http://{}/", node.client));
    browser.wait_text("#members", "alive, standby: weight 0");
    let mut faulty: Value = node.ask("/api/v1/mesh").unwrap();
    faulty["members"][2]["standby"] = "disk_failing".into();
    faulty["nodes"][0]["overview"]["links_relayed"]["n2"] = "n3".into();
    crate::console::render(&browser, &serde_json::from_value(faulty).unwrap());
    assert_eq!(browser.count("#picture > svg .relayed"), 1);
    let shown = browser.text("body");
    for text in [
        "1 relayed",
        "via n3",
        "n3 is on standby: its disk keeps failing",
    ] {
        assert!(shown.contains(text), "{text}: {shown}");
    }
}

#[test]
fn an_unreachable_member_is_reported_and_delays_no_backup() {
    let (network, folder) = (Network::new(3), tempfile::tempdir().unwrap());
    let mesh = Mesh::start_each(3, |host, it| it.on(network.host(host), PORTS));
    network.close_port(2, PORTS[2], "drop");
    let node = &mesh.nodes[0];
    wait_printed(
        node,
        &["members"],
        "n3 is on standby: its links or new connections fail (open",
    );
    let found = wait_printed(node, &["check"], "CRITICAL - n3 is on standby");
    assert!(!found.contains("joining"), "{found}");
    let file = folder.path().join("backup");
    node.options
        .inside(|| printed(node, &["backup", file.to_str().unwrap()]));
}

#[test]
fn a_path_that_drops_full_packets_is_relayed() {
    let (network, cluster) = (Network::new(3), new_cluster());
    let to = &network.host(2).address;
    network.drop_sent(1, &format!("ip daddr {to} meta length > 1200"));
    let options = |name, host| Options::new(name, &cluster).on(network.host(host), PORTS);
    let bridge = Node::start(options("a", 0));
    let [b, c] = [("b", 1), ("c", 2)]
        .map(|(name, host)| Node::start(options(name, host).seed(&bridge.gossip)));
    b.logged("relayed by a");
    stream(&b, &c)();
}
