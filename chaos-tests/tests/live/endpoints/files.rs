//! The files of `ipc://` endpoints.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use chaos_tests::live::Node;
use chaos_tests::live::service::worker;
use zmq::{PUB, REQ, SUB};

use super::{ANY_PORT, Site, connected, ipc, next, next_text, reach, send, subscribed};

fn like_the_client_port(address: &str) -> String {
    format!("[[endpoint]]\nbind = \"{address}\"\n")
}

#[test]
fn an_endpoint_without_a_socket_type_is_like_the_client_port() {
    let text = like_the_client_port;
    let site = Site::start(&[&text("ipc://zmesh.sock"), &text(ANY_PORT)]);
    let file = ipc(&site.folder, "zmesh.sock");
    let reader = subscribed(connected(SUB, &file), "$zmesh.ready");
    let reader = subscribed(reader, "a");
    while next_text(&reader) != ["$zmesh.ready", "a"] {}
    reach(&connected(PUB, &site.address(1, 0)), &reader, &["a"]);
    let (worker, requester) = (worker(site.node(1), "echo", "1"), connected(REQ, &file));
    send(&requester, &["echo", "body"]);
    worker.send_multipart(next(&worker), 0).unwrap();
    assert_eq!(next_text(&requester), ["body"]);
}

#[test]
fn the_file_has_its_mode_and_is_removed_when_the_node_stops() {
    let texts = ["ipc://usual", "ipc://own"].map(like_the_client_port);
    let mut site = Site::start(&[&(texts.concat() + "mode = \"606\"\n")]);
    let paths = ["usual", "own"].map(|it| site.folder.path().join(it));
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(paths.each_ref().map(mode), [0o660, 0o606]);
    site.node(0).signal("TERM");
    assert_eq!(site.mesh.nodes[0].wait_end(), Some(0));
    assert!(!paths.iter().any(|it| it.exists()));
}

#[test]
fn a_node_replaces_the_file_of_a_killed_node_but_not_of_a_running_one() {
    let mut site = Site::start(&[&like_the_client_port("ipc://socket")]);
    let file = ipc(&site.folder, "socket");
    site.mesh.nodes[0].kill();
    assert!(site.folder.path().join("socket").exists());
    site.mesh.nodes[0].restart();
    let flag = format!("bind={file}");
    let mut second = Node::spawn(site.mesh.next_options().flags(&["--endpoint", &flag]));
    assert_ne!(second.wait_end(), Some(0));
    assert!(second.log().contains(&file), "{}", second.log());
    let reader = subscribed(connected(SUB, &file), "a");
    reach(&connected(PUB, &site.node(0).endpoint()), &reader, &["a"]);
}
