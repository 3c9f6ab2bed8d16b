//! Keys and permissions at endpoints.

use chaos_tests::live::keys::write_secret;
use chaos_tests::live::language::unchanged_program;
use chaos_tests::live::network::Network;
use chaos_tests::live::running::Program;
use chaos_tests::live::{Language, socket, wait};
use zmesh_node::keys::KeyPair;
use zmq::{PUB, PULL, SUB, XPUB};

use super::{
    ANY_PORT, Site, bound, connected, endpoint, endpoints, free_address, next, next_text, reach,
    send, subscribed, wait_error, wait_until,
};
use crate::security::keys::{Keys, connect_to};

#[test]
fn a_curve_server_of_pyzmq_needs_its_server_key_and_the_key_that_it_knows() {
    let (address, own) = (free_address(), KeyPair::generate());
    let mut program = Program::start(unchanged_program("curve-pub", &address));
    program.write_line(&own.public.to_string());
    let server = format!("server-key = {:?}", program.read_line());
    let with = |keys: &str| endpoint("connect", &address, PUB, keys);
    let site = Site::start(&[&with(""), ""]);
    assert!(wait_error(site.node(0), 0, "set server-key").is_down());
    let path = site.folder.path().join("own.key_secret");
    let keys = format!("{server}\nkey = \"own.key_secret\"");
    write_secret(&path, &KeyPair::generate());
    site.reload(0, &with(&keys));
    let refused = wait_until(site.node(0), 0, "the refusal of the key", |it| {
        let error = it.last_error.as_ref();
        error.is_some_and(|it| !it.contains("set server-key"))
    });
    assert!(refused.is_down());
    write_secret(&path, &own);
    site.reload(0, &with(&keys));
    let reader = subscribed(connected(SUB, &site.node(1).endpoint()), "");
    assert_eq!(next_text(&reader)[0], "secret");
    assert!(site.node(0).clients()[0].encrypted);
}

#[test]
fn the_rule_that_an_endpoint_names_restricts_its_program() {
    let ((feed, first), (_puller, second)) = (bound(PUB, ANY_PORT), bound(PULL, ANY_PORT));
    let text = [
        endpoint("connect", &first, PUB, "client = \"guest\""),
        endpoint(
            "connect",
            &second,
            PULL,
            "client = \"guest\"\nqueue = \"q\"",
        ),
        endpoint("bind", ANY_PORT, SUB, "client = \"guest\""),
        "[[client]]\nname = \"guest\"\npublish = [\"in.\"]\nsubscribe = [\"out.\"]\n".into(),
        "work = []\n".into(),
    ];
    let site = Site::start(&[&text.concat(), ""]);
    assert!(wait_error(site.node(0), 1, "work").is_down());
    let passes_only = |sender: &zmq::Socket, reader: zmq::Socket, topic| {
        let reader = subscribed(reader, "");
        reach(sender, &reader, &[topic]);
        send(sender, &["other"]);
        send(sender, &[topic]);
        assert_eq!(next_text(&reader), [topic]);
    };
    let other = site.node(1).endpoint();
    passes_only(&feed, connected(SUB, &other), "in.");
    let guest = connected(SUB, &site.address(0, 2));
    passes_only(&connected(PUB, &other), guest, "out.");
    assert!(site.node(0).metric("zmesh_denied_total", "publish") > 0);
}

#[test]
fn bound_endpoints_obey_plain_clients_and_ipc_counts_as_loopback() {
    let (network, keys) = (Network::new(2), Keys::new());
    let home = network.host(0);
    let text = |plain: &str| {
        let (key, tcp) = (keys.path("mesh.key_secret"), &home.address);
        format!("key = [{key:?}]\nplain-clients = {plain:?}\n")
            + &endpoint("bind", "ipc://near", PUB, "")
            + &endpoint("bind", &format!("tcp://{tcp}:0"), PUB, "")
    };
    let site = Site::start_with(&[&text("refuse")], |it| it.on(home, [0; 3]));
    let node = site.node(0);
    let wait_refused = |before| {
        wait::until_true("a refusal", || node.closed("encryption") > before);
    };
    let connections = || Vec::from_iter(endpoints(node).iter().map(|it| it.connections));
    let (file, port) = (site.address(0, 0), site.address(0, 1));
    let refused = connected(XPUB, &file);
    wait_refused(0);
    assert_eq!(connections(), [0, 0]);
    drop(refused);
    site.reload(0, &text("loopback"));
    let near = connected(XPUB, &file);
    assert_eq!(next(&near), [[1]]);
    let from_afar = || network.host(1).namespace.inside(|| connected(XPUB, &port));
    let before = node.closed("encryption");
    let refused = from_afar();
    wait_refused(before);
    assert_eq!(connections(), [1, 0]);
    drop(refused);
    site.reload(0, &text("allow"));
    assert_eq!(next(&from_afar()), [[1]]);
}

#[test]
fn a_plain_server_gets_the_username_and_the_password() {
    let context = zmq::Context::new();
    let [guard, publisher] = [zmq::REP, PUB].map(|it| socket::connect(&context, it, &[]));
    guard.bind("inproc://zeromq.zap.01").unwrap();
    publisher.set_plain_server(true).unwrap();
    let address = free_address();
    publisher.bind(&address).unwrap();
    let site = Site::start(&[""]);
    std::fs::write(site.folder.path().join("password"), "open sesame\n").unwrap();
    let login = "username = \"ali\"\npassword-file = \"password\"";
    site.reload(0, &endpoint("connect", &address, PUB, login));
    for status in ["400", "200"] {
        let request = next_text(&guard);
        assert_eq!(request[5..], ["PLAIN", "ali", "open sesame"]);
        send(&guard, &["1.0", &request[1], status, "", "", ""]);
        wait_error(site.node(0), 0, "check username");
    }
    let reader = subscribed(connected(SUB, &site.node(0).endpoint()), "a");
    reach(&publisher, &reader, &["a"]);
}

#[test]
fn a_bound_endpoint_with_its_own_key_admits_only_programs_that_use_it() {
    // The node itself has no key.
    let keys = Keys::new();
    let own = format!("queue = \"q\"\nkey = {:?}", keys.path("mesh.key_secret"));
    let text = endpoint("bind", ANY_PORT, PULL, &own);
    let site = Site::start(&[&text]);
    let address = site.address(0, 0);
    let _refused = connected(PULL, &address);
    wait_error(site.node(0), 0, "the public key of this endpoint");
    let mut puller = connect_to(Language::Python, "PULL", &[&address], &keys.client("a"));
    let pusher = connected(zmq::PUSH, &site.node(0).endpoint());
    for task in ["before", "after"] {
        send(&pusher, &["q", task]);
        puller.expect(&[task]);
        site.reload(0, &format!("{text}[[service]]\nname = {task:?}\n"));
    }
    assert_eq!(site.node(0).closed("server_key"), 0);
}
