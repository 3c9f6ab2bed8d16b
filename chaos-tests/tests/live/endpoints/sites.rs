//! Endpoints between two meshes, and the loops that they must not make.

use std::net::TcpStream;
use std::time::Duration;

use chaos_tests::live::mesh::new_cluster;
use chaos_tests::live::network::Network;
use chaos_tests::live::{Node, Options};
use zmq::{PUB, SUB};

use super::{
    Site, connected, endpoint, free_address, ipc, next_text, reach, send, subscribed, wait_error,
    wait_state,
};
use crate::security::keys::Keys;

const ONLY_OUTWARDS: &str = "table inet wall {\n chain input {\n\
    type filter hook input priority 0\n\
    iifname \"eth0\" tcp flags & (syn | ack) == syn drop\n\
    iifname \"eth0\" meta l4proto udp drop\n }\n}\n";

/// For the clients of the test, which is in none of the namespaces.
const LOCAL: &str = "[[endpoint]]\nbind = \"ipc://local\"\n";

#[test]
fn a_mesh_that_can_only_connect_outwards_imports_and_exports_topics_with_its_key() {
    let (network, keys) = (Network::new(2), Keys::new());
    let (open, walled) = (network.host(0), network.host(1));
    walled.namespace.run("nft", &["-f", "-"], ONLY_OUTWARDS);
    keys.client("branch");
    let [secret, clients] = ["mesh.key_secret", "clients"].map(|it| keys.path(it));
    let secured = format!("key = [{secret:?}]\nclients = {clients:?}\n");
    let local = format!("{secured}plain-clients = \"loopback\"\n{LOCAL}");
    let hub = Site::start_with(&[&secured, &local], |it| it.on(open, [0; 3]));
    let [server, own] = ["mesh.key", "clients/branch.key_secret"].map(|it| keys.path(it));
    let crossing = |socket, prefix: &str| {
        let more = format!("prefixes = [{prefix:?}]\nserver-key = {server:?}\nkey = {own:?}");
        endpoint("connect", &hub.node(0).endpoint(), socket, &more)
    };
    let text = crossing(PUB, "hub.") + &crossing(SUB, "branch.");
    let branch = Site::start_with(&[&text, LOCAL], |it| it.on(walled, [0; 3]));
    let inwards = branch.node(0).client.parse().unwrap();
    let knock = || TcpStream::connect_timeout(&inwards, Duration::from_millis(200));
    assert!(open.namespace.inside(knock).is_err());
    for (from, to, topic) in [(&hub, &branch, "hub.a"), (&branch, &hub, "branch.a")] {
        let sender = connected(PUB, &ipc(&from.folder, "local"));
        let reader = subscribed(connected(SUB, &ipc(&to.folder, "local")), "");
        reach(&sender, &reader, &[topic]);
        for frames in [["private", "1"], [topic, "2"], [topic, "3"]] {
            send(&sender, &frames);
        }
        let got = [next_text(&reader), next_text(&reader)];
        assert_eq!(got, [[topic, "2"], [topic, "3"]]);
    }
    let known = hub.node(0).clients().into_iter();
    let known: Vec<_> = known.map(|it| (it.encrypted, it.client)).collect();
    assert_eq!(known, vec![(true, Some("branch".into())); 2]);
}

#[test]
fn a_node_does_not_start_with_prefixes_that_make_a_loop() {
    let hub = free_address();
    let flag = format!("connect={hub},socket=PUB,prefix=a.,connect={hub},socket=SUB,prefix=a.b");
    let mut node = Node::spawn(Options::new("n1", &new_cluster()).flags(&["--endpoint", &flag]));
    assert_eq!(node.wait_end(), Some(2));
    node.logged("\"a.b\" would be imported and exported in a loop");
}

#[test]
fn an_export_is_refused_as_long_as_another_node_imports_its_topics() {
    let hub = Site::start(&["", ""]);
    let crossing =
        |node, socket, prefixes| endpoint("connect", &hub.node(node).endpoint(), socket, prefixes);
    let branch = Site::start(&[&crossing(0, PUB, "prefixes = [\"a.\"]"), ""]);
    wait_state(branch.node(0), 0, "connected");
    branch.reload(1, &crossing(1, SUB, "prefixes = [\"a.b\"]"));
    assert!(wait_error(branch.node(1), 0, "\"a.b\" would go in a loop").is_down());
    let at_branch = subscribed(connected(SUB, &branch.node(1).endpoint()), "a.");
    let sender = connected(PUB, &hub.node(0).endpoint());
    reach(&sender, &at_branch, &["a.b"]);
    for number in ["1", "2", "3"] {
        send(&sender, &["a.b", number]);
        assert_eq!(next_text(&at_branch), ["a.b", number]);
    }
    branch.reload(0, "");
    wait_state(branch.node(1), 0, "connected");
    let at_hub = subscribed(connected(SUB, &hub.node(0).endpoint()), "a.");
    let sender = connected(PUB, &branch.node(0).endpoint());
    reach(&sender, &at_hub, &["a.b"]);
}

#[test]
fn an_endpoint_to_a_node_of_its_own_mesh_is_refused() {
    let site = Site::start(&["", ""]);
    let to = |node, socket| endpoint("connect", &site.node(node).endpoint(), socket, "");
    site.reload(0, &(to(0, PUB) + &to(1, SUB)));
    for index in [0, 1] {
        assert!(wait_error(site.node(0), index, "a node of the same mesh").is_down());
    }
}
