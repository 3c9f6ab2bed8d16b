//! A SUB socket that is connected to two nodes under one name misses nothing when the node that
//! delivers fails, and receives nothing twice while none fails.

use chaos_tests::live::load::{CLIENT_PORT, Loader, Publish};
use chaos_tests::live::named::Subscriber;
use chaos_tests::live::network::Network;
use chaos_tests::live::{Language, Mesh, wait};

/// The ways in which a node is stopped, in turn.
const WAYS: [&str; 4] = ["kill -9", "SIGSTOP", "drain", "network cut"];

/// Messages per second. This test runs beside others, with a debug build. `RATE` sets another one.
fn rate() -> u32 {
    let rate = std::env::var("RATE");
    rate.map_or(4000, |it| it.parse().expect("RATE is a number"))
}

/// How often the node that delivers is stopped: in each way, and once more after all of them.
const FAULTS: usize = WAYS.len() + 1;

/// The hosts of the two nodes that the subscriber is connected to. The publisher is connected to
/// the third one.
const NODES: [usize; 2] = [0, 1];
const PUBLISHERS_NODE: usize = 2;
const PROGRAMS: usize = 3;

struct Site {
    network: Network,
    mesh: Mesh,
    subscriber: Subscriber,
}

impl Site {
    fn start() -> Self {
        let network = Network::new(4);
        let ports = [CLIENT_PORT, CLIENT_PORT + 1, CLIENT_PORT + 2];
        let mesh = Mesh::start_each(3, |host, options| options.on(network.host(host), ports));
        let endpoints = NODES.map(|node| mesh.nodes[node].endpoint());
        let namespace = &network.host(PROGRAMS).namespace;
        let subscriber = Subscriber::start("desk".into(), namespace, endpoints);
        Self {
            network,
            mesh,
            subscriber,
        }
    }

    /// Whether a node delivers to the subscriber; `None` if the subscriber is not connected to it.
    fn delivers(&self, node: usize) -> Option<bool> {
        let clients = self.mesh.nodes[node].clients().into_iter();
        let mut named = clients.filter(|it| it.name.as_deref() == Some("desk"));
        named.next().map(|it| it.delivers)
    }

    /// Waits until both nodes have the subscriber, and everybody knows. Returns the one that
    /// delivers.
    fn wait_ready(&self) -> usize {
        self.mesh.settle();
        wait::until("one of two nodes to deliver", || {
            let held = NODES.map(|node| self.mesh.nodes[node].page("/api/v1/subscriptions"));
            let ready = |page: &Result<String, String>| {
                page.as_ref()
                    .is_ok_and(|it| it.contains("load.") && !it.contains("\"ready\":false"))
            };
            match NODES.map(|node| self.delivers(node)) {
                [Some(true), Some(false)] if held.iter().all(ready) => Some(NODES[0]),
                [Some(false), Some(true)] if held.iter().all(ready) => Some(NODES[1]),
                _ => None,
            }
        })
    }

    /// Waits until this node delivers.
    fn wait_replaced(&self, by: usize) {
        wait::until_true("the other node to take over", || {
            self.delivers(by) == Some(true)
        });
    }

    /// Stops a node in one of four ways until the other one has taken over.
    fn stop(&mut self, way: usize, node: usize) {
        let other = 1 - node;
        match way % WAYS.len() {
            0 => {
                self.mesh.nodes[node].kill();
                self.wait_replaced(other);
                self.mesh.nodes[node].restart();
            }
            1 => {
                self.mesh.nodes[node].signal("STOP");
                self.wait_replaced(other);
                self.mesh.nodes[node].signal("CONT");
            }
            2 => {
                self.mesh.nodes[node].signal("TERM");
                assert_eq!(self.mesh.nodes[node].wait_end(), Some(0));
                self.mesh.nodes[node].restart();
            }
            _ => {
                self.network.isolate(&[node]);
                self.wait_replaced(other);
                self.network.heal();
            }
        }
    }
}

/// Starts a publisher with this number.
fn publisher(site: &Site, number: u16) -> Loader {
    let publish = Publish {
        host: PUBLISHERS_NODE,
        language: Language::Python,
        rate: rate(),
        topics: 4,
        size: 100,
    };
    let host = site.network.host(PUBLISHERS_NODE);
    let mut publisher = publish.start(host, number, None);
    publisher.wait_lines("asked", 1);
    publisher.go();
    publisher
}

/// Ends a publisher, and waits until the subscriber has received all its messages, in addition to
/// these. Returns how many came again.
fn finish(site: &Site, mut publisher: Loader, before: u64) -> u64 {
    publisher.end();
    publisher.wait_lines("sent", 1);
    let expected = before + publisher.number("sent");
    wait::comes_true(|| site.subscriber.received().messages == expected);
    let received = site.subscriber.received();
    assert_eq!(received.messages, expected);
    received.again
}

#[test]
fn a_named_subscriber_misses_nothing_when_its_nodes_fail_in_turn() {
    let mut site = Site::start();
    site.wait_ready();
    let quiet = publisher(&site, 1);
    wait::until_true("some messages", || {
        site.subscriber.received().messages > rate().into()
    });
    assert_eq!(finish(&site, quiet, 0), 0, "no node has failed");
    let before = site.subscriber.received().messages;
    let publisher = publisher(&site, 2);
    for fault in 0..FAULTS {
        let node = site.wait_ready();
        let earlier = site.subscriber.received();
        site.stop(fault, node);
        wait::until_true("new messages", || {
            site.subscriber.received().messages > earlier.messages + 100
        });
        let came_again = site.subscriber.received().again - earlier.again;
        println!(
            "{}: {came_again} messages came again",
            WAYS[fault % WAYS.len()]
        );
    }
    let again = finish(&site, publisher, before);
    println!("nothing was lost, and {again} messages came again");
}
