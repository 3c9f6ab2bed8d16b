//! Nodes under programs that stand between them and the kernel, and answer differently than it.
#![cfg(target_os = "linux")]

use std::time::Duration;

use chaos_tests::live::socket::{publisher, receive_data, subscriber};
use chaos_tests::live::{Mesh, wait};

/// The node links to a member, reports its metrics, and drains while a client is connected.
fn check(wrapper: &[&str]) {
    let mut mesh = Mesh::start_each(2, |node, it| match node {
        0 => it.wrapped(wrapper),
        _ => it,
    });
    let context = zmq::Context::new();
    let subscriber = subscriber(&context, mesh.nodes[0].endpoint(), &["topic"]);
    let publisher = publisher(&context, mesh.nodes[1].endpoint());
    wait::until("a message", || {
        publisher.send_multipart(["topic", "body"], 0).unwrap();
        receive_data(&subscriber, Duration::ZERO)
    });
    let node = &mut mesh.nodes[0];
    assert!(node.metric("process_resident_memory_bytes", "") > 0);
    node.signal("TERM");
    assert_eq!(node.wait_end(), Some(0), "{}", node.log());
}

/// Docker runs the image of another architecture like this.
#[test]
fn a_node_works_and_drains_under_qemu() {
    check(&[&format!("qemu-{}", std::env::consts::ARCH)]);
}

#[test]
fn alone_a_node_works_and_drains_under_valgrind() {
    let _alone = crate::alone();
    check(&["valgrind", "--quiet", "--tool=none"]);
}
