//! A subscriber whose host is lost, while its queue throttles publishers.

use chaos_tests::live::network::Network;
use chaos_tests::live::raw::{Raw, frame};
use chaos_tests::live::{Node, Options, mesh, wait};
use zmesh_node::report;

const COUNT: u32 = 1000;

/// TCP alone would need a quarter of an hour to notice this.
#[test]
fn a_dead_host_throttles_publishers_for_half_a_minute_and_a_slow_one_stays() {
    let mut network = Network::new(3);
    let flags = ["--queue-size", "1MiB", "--queue-policy", "block"];
    let options = Options::new("n1", &mesh::new_cluster()).flags(&flags);
    let node = Node::start(options.on(network.host(0), [5555, 5556, 5557]));
    let subscribe = |host| {
        let open = || Raw::handshake(&node.client, "SUB");
        let mut raw = network.host(host).namespace.inside(open);
        raw.subscribe(b"topic");
        raw
    };
    let (dead, mut slow) = (subscribe(1), subscribe(2));
    wait::until_true("both subscriptions", || {
        let held = node.ask::<report::Subscriptions>("/api/v1/subscriptions");
        held.is_some_and(|it| it.subscriptions.iter().any(|it| it.connections == 2))
    });
    let open = || Raw::handshake(&node.client, "PUB");
    let mut publisher = network.host(0).namespace.inside(open);
    network.isolate(&[1]);
    // More data than all buffers can hold. Publishing continues when the slow subscriber reads.
    let sending = std::thread::spawn(move || {
        let payload = vec![0; 100 << 10];
        for number in 0..COUNT {
            let frames = [frame(b"topic", true), frame(&number.to_be_bytes(), true)];
            publisher.send(&[&frames.concat()[..], &frame(&payload, false)].concat());
        }
        publisher
    });
    wait::until_true("the publisher to wait", || {
        node.clients().iter().any(|it| it.paused)
    });
    let gone = || node.closed("host_unreachable") == 1;
    assert!(wait::comes_true(gone) || wait::comes_true(gone));
    assert_eq!(node.clients().len(), 2, "the slow one and the publisher");
    for expected in 0..COUNT {
        let frames = [slow.frame().1, slow.frame().1, slow.frame().1];
        assert_eq!(frames[1], expected.to_be_bytes());
    }
    drop((sending.join(), dead));
}
