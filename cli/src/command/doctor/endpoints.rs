//! Finds endpoints of several nodes that double the messages of one publisher.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_node::findings::overviews;
use zmesh_node::report::current::{Endpoint, Mesh, Node};
use zmesh_node::settings::EndpointAddress;

use super::{Diagnosis, Finding};

pub(super) fn judge(mesh: &Mesh, diagnosis: &mut Diagnosis) {
    diagnosis.notes.extend(shared_publishers(mesh));
}

fn endpoints(mesh: &Mesh) -> impl Iterator<Item = (&Node, &Endpoint)> {
    overviews(mesh).flat_map(|it| it.endpoints.iter().map(|endpoint| (&it.node, endpoint)))
}

/// A program that binds a PUB or XPUB socket.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Publisher<'a> {
    address: &'a str,
    /// The host of the node, if the address means another program on each host.
    host: Option<&'a str>,
    /// With different topics, no subscriber gets the same message twice.
    topic: Option<&'a str>,
}

impl<'a> Publisher<'a> {
    fn behind(node: &'a Node, endpoint: &'a Endpoint) -> Option<Self> {
        let publishes = matches!(endpoint.socket.as_deref(), Some("PUB" | "XPUB"));
        (publishes && endpoint.role == "connect").then(|| Self {
            address: &endpoint.address,
            host: is_local(&endpoint.address).then(|| host_of(node)),
            topic: endpoint.name.as_deref(),
        })
    }
}

fn is_local(address: &str) -> bool {
    // Windows does not parse `ipc://`, but may examine nodes that have it.
    address.starts_with("ipc://")
        || address
            .parse()
            .is_ok_and(|it: EndpointAddress| it.is_local())
}

/// The host that a node advertises. All loopback addresses are one host.
fn host_of(node: &Node) -> &str {
    match node.client.rsplit_once(':') {
        Some((host, _)) if !is_local(&format!("tcp://{}", node.client)) => host,
        _ => "localhost",
    }
}

fn shared_publishers(mesh: &Mesh) -> Vec<Finding> {
    let mut by_publisher: BTreeMap<Publisher, Vec<(&str, &Endpoint)>> = BTreeMap::new();
    for (node, endpoint) in endpoints(mesh) {
        if let Some(publisher) = Publisher::behind(node, endpoint) {
            let connected = by_publisher.entry(publisher).or_default();
            connected.push((&node.name, endpoint));
        }
    }

    let findings = by_publisher.iter().filter_map(|(publisher, connected)| {
        let names = doubling_nodes(connected);
        let address = publisher.address;
        (!names.is_empty()).then(|| {
            let names = names.join(" ");
            Finding::new(
                format!(
                    "{names} connect to the same publisher {address}: its messages arrive once \
                     from each of them"
                ),
                "give this endpoint `failover = true` and the same prefixes on all of these nodes, \
                 or keep it on only one",
            )
        })
    });
    findings.collect()
}

/// The nodes that take messages of a publisher which another node takes too.
fn doubling_nodes<'a>(connected: &[(&'a str, &Endpoint)]) -> Vec<&'a str> {
    let names: BTreeSet<&str> = connected
        .iter()
        .filter(|(name, one)| {
            connected
                .iter()
                .filter(|(other, _)| other != name)
                .any(|(_, other)| !alternate(one, other) && overlap(one, other))
        })
        .map(|(name, _)| *name)
        .collect();
    names.into_iter().collect()
}

/// Whether only one of them connects at a time.
fn alternate(one: &Endpoint, other: &Endpoint) -> bool {
    let prefixes = |it: &Endpoint| BTreeSet::from_iter(it.prefixes.clone());
    one.failover && other.failover && prefixes(one) == prefixes(other)
}

/// Whether some message crosses both endpoints.
fn overlap(one: &Endpoint, other: &Endpoint) -> bool {
    let one = &one.prefixes;
    let other = &other.prefixes;
    let is_shared = |a: &String| other.iter().any(|b| a.starts_with(b) || b.starts_with(a));
    one.is_empty() || other.is_empty() || one.iter().any(is_shared)
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::report::current::{MeshNode, Overview};

    const FEED: &str = "tcp://feed:1";

    fn publisher(address: &str) -> Endpoint {
        Endpoint {
            role: "connect".into(),
            address: address.into(),
            socket: Some("PUB".into()),
            state: "connected".into(),
            ..Endpoint::default()
        }
    }

    fn overview(name: &str, host: &str, endpoints: Vec<Endpoint>) -> Overview {
        let node = Node {
            name: name.into(),
            client: format!("{host}:5555"),
            ..Node::default()
        };
        Overview {
            node,
            endpoints,
            ..Overview::default()
        }
    }

    fn diagnose(overviews: impl IntoIterator<Item = Overview>) -> Diagnosis {
        let nodes = overviews.into_iter().map(|overview| MeshNode {
            overview: Some(overview),
            ..MeshNode::default()
        });
        let mesh = Mesh {
            nodes: nodes.collect(),
            ..Mesh::default()
        };
        let mut diagnosis = Diagnosis::default();
        judge(&mesh, &mut diagnosis);
        diagnosis
    }

    /// The notes about two nodes on these hosts, each with one endpoint.
    fn notes(hosts: [&str; 2], [a, b]: [Endpoint; 2]) -> Vec<String> {
        let nodes = [
            overview("a", hosts[0], vec![a]),
            overview("b", hosts[1], vec![b]),
        ];
        diagnose(nodes)
            .notes
            .into_iter()
            .map(|it| it.text)
            .collect()
    }

    #[test]
    fn nodes_that_take_the_same_messages_of_a_publisher_are_a_note() {
        let check = |is_noted: bool, change: fn(&mut Endpoint, &mut Endpoint)| {
            let (mut a, mut b) = (publisher(FEED), publisher(FEED));
            change(&mut a, &mut b);
            let both = format!("{a:?} {b:?}");
            let text = "a b connect to the same publisher tcp://feed:1: its messages arrive once \
                        from each of them";
            let expected = Vec::from_iter(is_noted.then_some(text));
            assert_eq!(notes(["h1", "h2"], [a, b]), expected, "{both}");
        };
        check(true, |_, _| {});
        check(true, |a, _| a.socket = Some("XPUB".into()));
        check(true, |a, _| a.failover = true);
        check(false, |a, b| (a.failover, b.failover) = (true, true));
        check(true, |a, b| {
            (a.failover, b.failover, a.prefixes) = (true, true, vec!["A".into()])
        });
        check(true, |a, _| a.prefixes = vec!["A".into()]);
        check(true, |a, b| {
            (a.prefixes, b.prefixes) = (vec!["A".into()], vec!["AB".into()])
        });
        check(false, |a, b| {
            (a.prefixes, b.prefixes) = (vec!["A".into()], vec!["B".into()])
        });
        check(false, |a, _| a.name = Some("other".into()));
        check(false, |a, _| a.address = "tcp://feed:2".into());
        check(false, |a, _| a.socket = Some("PUSH".into()));
        check(false, |a, b| {
            (a.role, b.role) = ("bind".into(), "bind".into())
        });
    }

    #[test]
    fn a_local_address_is_the_same_publisher_only_on_the_same_host() {
        for address in ["tcp://127.0.0.1:1", "tcp://localhost:1", "ipc:///run/feed"] {
            let count = |hosts| notes(hosts, [publisher(address), publisher(address)]).len();
            assert_eq!(count(["10.0.0.1", "10.0.0.2"]), 0, "{address}");
            assert_eq!(count(["10.0.0.1", "10.0.0.1"]), 1, "{address}");
            assert_eq!(count(["127.0.0.2", "[::1]"]), 1, "{address}");
        }
    }
}
