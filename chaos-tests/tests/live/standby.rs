//! Nodes that own no data because of their link port, their disk, their weight or their crashes.

use std::fs;
use std::net::TcpListener;

use chaos_tests::live::options::own_host;
use chaos_tests::live::socket::{connect, receive};
use chaos_tests::live::stored::StoredMesh;
use chaos_tests::live::{Mesh, Node, http, wait};
use zmesh_node::report::current::Members;

use crate::disks::{fill, wait_for};

const KEEP: &str = "--topic=STATE.=keep=1";

fn wait_for_owners(nodes: &[&Node], count: usize) {
    wait::until_true(&format!("a ring of {count}"), || {
        let views = Vec::from_iter(nodes.iter().map(|it| it.status()));
        let mut all = views.iter();
        all.all(|it| it.view_size as usize == count && it.view_hash == views[0].view_hash)
    });
}

#[test]
fn a_node_with_a_closed_link_port_owns_nothing_and_delays_nobody() {
    let (mesh, host) = (Mesh::start_with(2, &[KEEP]), own_host());
    let listen = |_| TcpListener::bind((&*host, 0)).unwrap();
    let [client, gossip, silent] = [(); 3].map(listen);
    let [client, gossip] = [client, gossip].map(|it| it.local_addr().unwrap().port());
    let link = silent.local_addr().unwrap().port();
    let ports = format!("--advertise={host}:{client},{gossip},{link}");
    let options = mesh.next_options().at(&host, [client, gossip, 0]);
    let closed = Node::start(options.flags(&[KEEP, &ports]));
    closed.logged("owns no data: its links or new connections fail");
    wait_for_owners(&[&mesh.nodes[0], &mesh.nodes[1], &closed], 2);
    fill(&mesh.nodes[0]);
    wait_for(&mesh.nodes[1], 10, 10);
    for (node, status, state) in [
        (&closed, 503, "unreachable"),
        (&mesh.nodes[0], 200, "ready"),
    ] {
        let client = connect(&zmq::Context::new(), zmq::DEALER, &[node.endpoint()]);
        client.send("$zmesh.notices", 0).unwrap();
        assert_eq!(
            receive(&client, wait::TIMEOUT).unwrap()[1],
            state.as_bytes()
        );
        let page = http::page(&node.client, "/readyz").unwrap();
        assert_eq!(page, (status, format!("{state}\n")));
    }
}

#[test]
fn a_node_with_weight_0_keeps_the_data_of_the_last_owner() {
    for signal in ["KILL", "TERM"] {
        let mut mesh = Mesh::start_with(1, &[KEEP]);
        let spare = Node::start(mesh.next_options().flags(&[KEEP, "--weight=0"]));
        wait_for_owners(&[&mesh.nodes[0], &spare], 1);
        fill(&spare);
        assert!(spare.queues().iter().all(|it| it.owner == "n1"));
        mesh.nodes[0].signal(signal);
        assert_eq!(mesh.nodes[0].wait_end(), (signal == "TERM").then_some(0));
        spare.logged("owns data only because no other can");
        wait_for(&spare, 10, 10);
    }
}

#[test]
fn restarts_of_all_nodes_with_weight_0_move_no_data_and_fail_no_get() {
    let (mut stored, host) = (StoredMesh::start(3, &["--min-copies=2"]), own_host());
    let folders = tempfile::tempdir().unwrap();
    let mut others = Vec::from_iter((0..3).map(|number| {
        let mut options = stored.mesh.next_options().at(&host, [0; 3]);
        options.name = format!("web{number}");
        let folder = format!("--data-dir={}/{number}", folders.path().display());
        Node::start(options.flags(&[KEEP, "--weight=0", "--min-copies=2", &folder]))
    }));
    fill(&others[0]);
    stored.mesh.nodes[2].signal("TERM");
    stored.mesh.nodes[2].wait_end();
    let [first, second] = [0, 1].map(|it| &stored.mesh.nodes[it]);
    wait_for_owners(&[first, second], 2);
    wait_for(first, 10, 10);

    let view = first.status().view_hash;
    let client = connect(&zmq::Context::new(), zmq::DEALER, &[first.endpoint()]);
    let check = || {
        client.send_multipart(["$zmesh.get", "STATE."], 0).unwrap();
        let answers = std::iter::repeat_with(|| receive(&client, wait::TIMEOUT).unwrap());
        let kinds = Vec::from_iter(answers.take(11).map(|mut it| it.remove(0)));
        assert_eq!(kinds[10], b"$zmesh.end");
        assert_eq!(first.status().view_hash, view);
    };
    for signal in ["TERM", "KILL"] {
        others.iter().for_each(|it| it.signal(signal));
        others.iter_mut().for_each(|it| _ = it.wait_end());
        wait::until_true("the end of the others", || {
            check();
            let members = first.ask::<Members>("/api/v1/members").unwrap().members;
            members.iter().filter(|it| it.state == "alive").count() == 2
        });
        others.iter_mut().for_each(Node::spawn_again);
        wait::until_true("their return", || {
            check();
            others
                .iter()
                .all(|it| it.page("/readyz").is_ok_and(|it| it == "ready\n"))
        });
        others.iter_mut().for_each(Node::wait_ready);
    }
    for node in &others {
        wait_for(node, 10, 10);
        assert!(!node.log().contains("owns data only because"));
    }
}

#[test]
fn a_node_with_a_full_disk_hands_its_data_off_until_there_is_room() {
    let (stored, folder) = (StoredMesh::start(2, &[]), tempfile::tempdir().unwrap());
    let path = folder.path().to_str().unwrap();
    let script = format!("mount -t tmpfs -o size=16m none {path} && exec \"$0\" \"$@\"");
    let options = stored
        .mesh
        .next_options()
        .flags(&[KEEP, "--data-dir", path]);
    let full = Node::start(options.wrapped(&["unshare", "--mount", "sh", "-c", &script]));
    let nodes = [&stored.mesh.nodes[0], &stored.mesh.nodes[1], &full];
    wait_for_owners(&nodes, 3);
    fill(&full);
    let ballast = format!("/proc/{}/root{path}/ballast", full.pid());
    assert!(fs::write(&ballast, vec![1; 16 << 20]).is_err());
    let client = connect(&zmq::Context::new(), zmq::DEALER, &[full.endpoint()]);
    let body = "x".repeat(300_000);
    for queue in (0..10).map(|it| format!("q{it}")) {
        wait::until_true("the ack", || {
            let push = ["$zmesh.push", "large", &queue, &body];
            client.send_multipart(push, 0).unwrap();
            receive(&client, wait::TIMEOUT).unwrap()[0] == b"$zmesh.pushed"
        });
    }
    full.logged("owns no data: its disk keeps failing");
    wait_for_owners(&nodes, 2);
    wait_for(nodes[0], 20, 10);
    fs::remove_file(ballast).unwrap();
    wait_for_owners(&nodes, 3);
    wait_for(nodes[0], 20, 10);
}

#[test]
fn a_node_waits_after_its_second_crash_but_not_after_a_clean_restart() {
    let host = own_host();
    let mut mesh = Mesh::start_each(3, |_, options| options.at(&host, [0; 3]));
    for (signal, waits) in [("KILL", false), ("KILL", true), ("TERM", false)] {
        let node = &mut mesh.nodes[2];
        node.signal(signal);
        node.wait_end();
        let start = node.log().len();
        node.restart();
        let log = wait::until("the log of its start", || {
            Some(node.log().split_off(start)).filter(|it| it.contains("is ready for clients"))
        });
        let has_waited = log.contains("failed and returned several times");
        assert_eq!(has_waited, waits, "after {signal}");
        wait_for_owners(&Vec::from_iter(&mesh.nodes), 3 - usize::from(waits));
    }
}
