//! Which parts of the traffic between two nodes are readable.

use super::keys::{Keys, connect};
use chaos_tests::live::mesh::{new_cluster, settle};
use chaos_tests::live::options::{Options, own_host};
use chaos_tests::live::recorder::Recorder;
use chaos_tests::live::{Client, Language, Node};

/// Ports for clients, gossip and links, on an address that only this test uses.
const PORTS: [u16; 3] = [5555, 5556, 5557];

const TOPIC: &str = "QUITE-SECRET-TOPIC";
const PAYLOAD: &str = "QUITE-SECRET-PAYLOAD";
const NAME: &str = "quite-secret-name";

/// Two nodes that are connected only through recording proxies.
struct Recorded {
    nodes: [Node; 2],
    gossip: Vec<Recorder>,
    links: Vec<Recorder>,
}

impl Recorded {
    fn start(flags: &[&str]) -> Self {
        let (cluster, hosts) = (new_cluster(), [own_host(), own_host()]);
        let mut recorders = [Vec::new(), Vec::new(), Vec::new()];
        let advertised = hosts.clone().map(|host| {
            let proxies = own_host();
            for (port, recorders) in PORTS.iter().zip(&mut recorders) {
                let [from, to] = [&proxies, &host].map(|host| format!("{host}:{port}"));
                recorders.push(Recorder::start(&from, &to));
            }
            proxies
        });
        let [_, gossip, links] = recorders;
        let start = |node: usize, seeds: &[&str]| {
            let options = Options::new(&format!("{NAME}{node}"), &cluster);
            let options = options.at(&hosts[node], PORTS).flags(flags);
            let options = options.flags(&["--advertise", &advertised[node]]);
            Node::start(seeds.iter().fold(options, |it, seed| it.seed(seed)))
        };
        let first = start(0, &[]);
        let second = start(1, &[&first.gossip]);
        settle(&[&first, &second]);
        Self {
            nodes: [first, second],
            gossip,
            links,
        }
    }

    /// Sends a message from one node to the other. Returns which of these appear as plain text in
    /// the traffic: the names of nodes in gossip and on links, the topic, and the payload.
    fn readable(&self, client: impl Fn(&str, &Node) -> Client) -> [bool; 4] {
        let mut subscriber = client("SUB", &self.nodes[1]);
        subscriber.subscribe(&[TOPIC]);
        let mut publisher = client("XPUB", &self.nodes[0]);
        publisher.reach(&mut subscriber);
        publisher.send(&[TOPIC, PAYLOAD]);
        subscriber.expect(&[TOPIC, PAYLOAD]);
        let has = |recorders: &[Recorder], text: &str| {
            recorders.iter().any(|it| it.contains(text.as_bytes()))
        };
        [
            has(&self.gossip, NAME),
            has(&self.links, NAME),
            has(&self.links, TOPIC),
            has(&self.links, PAYLOAD),
        ]
    }
}

#[test]
fn the_traffic_between_nodes_is_unreadable_with_a_key() {
    let keys = Keys::new();
    let own = keys.client("trader");
    let open = Recorded::start(&[]);
    let plain =
        |kind: &str, node: &Node| Client::start(Language::Python, kind, &[&node.endpoint()]);
    assert_eq!(open.readable(plain), [true; 4]);
    drop(open);
    let secured = Recorded::start(&["--key", &keys.path("mesh.key_secret")]);
    let encrypted = |kind: &str, node: &Node| connect(Language::Python, kind, node, &own);
    assert_eq!(secured.readable(encrypted), [false; 4]);
    let server_hello = b"\x7f\x03\x16\x03\x03";
    assert!(secured.links.iter().all(|it| it.contains(server_hello)));
}
