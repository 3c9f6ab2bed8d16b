//! Collects the data that the doctor examines.

use std::collections::VecDeque;
use std::io::IsTerminal;
use std::sync::Mutex;
use std::thread;

use anyhow::{Result, bail};
use zmesh_node::report::current::{Endpoints, Members, Mesh, Node, Reach};

use crate::address::Address;
use crate::http::{Answer, Forbidden, Unauthorized};
use crate::output::printable;
use crate::{access, date, http, stderr};

/// Maximum number of concurrent queries.
const MAX_CONCURRENT: usize = 16;
/// With more nodes than this, a message says that the examination takes a while.
const MANY: usize = 20;

/// The collected data.
pub(super) struct Survey {
    pub(super) mesh: Mesh,
    /// Each living member's attempts to reach the others, or why it did not answer.
    pub(super) reaches: Vec<(String, Result<Reach, String>)>,
    /// The living members as seen from this machine.
    pub(super) seen: Vec<Seen>,
    /// The other nodes on the command line, or why they did not answer.
    pub(super) other_nodes: Vec<(Address, Result<OtherNode, Failure>)>,
    /// Why the members may not be asked to reach each other.
    pub(super) read_only: Option<String>,
}

/// A member as seen from this machine.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) name: String,
    /// Advertised addresses that this machine cannot reach.
    pub(super) unreached: Vec<Advertised>,
    /// Its metrics, if this machine can reach it.
    pub(super) metrics: Option<String>,
    /// Seconds by which its clock is ahead of this machine's, if this machine can reach it.
    pub(super) ahead: Option<i64>,
}

/// An advertised address of a member.
#[derive(Clone, Debug)]
pub(super) struct Advertised {
    /// `client`, `gossip` or `link`.
    pub(super) port: &'static str,
    pub(super) address: String,
}

/// A node that should be in the mesh.
pub(super) struct OtherNode {
    pub(super) node: Node,
    pub(super) unreached: Vec<Advertised>,
    /// Whether the mesh reaches another process under its name.
    pub(super) has_namesake: bool,
}

/// Why a node could not be examined.
pub(super) enum Failure {
    NoAnswer(String),
    /// It needs a password, and this command has none.
    NoPassword,
    /// It refuses the password with which this command has examined the mesh.
    OtherPassword,
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        match (error.is::<Unauthorized>(), access::token()) {
            (false, _) => Self::NoAnswer(format!("{error:#}")),
            (true, None) => Self::NoPassword,
            (true, Some(_)) => Self::OtherPassword,
        }
    }
}

impl Survey {
    /// Queries the node, the other members through it, and the other members directly.
    pub(super) fn take(node: &Address, others: &[Address]) -> Result<Self> {
        let body = match http::get(node, "mesh", &[])? {
            Answer::Body(body) => body,
            Answer::Refused(reason) => {
                bail!("{node} has no answer: {}: try again", printable(&reason))
            }
        };
        let mut mesh: Mesh = http::read(node, &body)?;
        add_unlisted_endpoints(node, &mut mesh);

        let nodes: Vec<(String, Node)> = mesh.nodes.iter().map(|it| of_member(&mesh, it)).collect();
        if std::io::stderr().is_terminal() && nodes.len() > MANY {
            stderr::print(&format!("asking {} members", nodes.len()));
        }

        let members = map_concurrently(&nodes, |(name, advertised)| {
            let seen = probe_from_here(name, advertised);
            (
                (name.clone(), probe_from_member(node, advertised, &seen)),
                seen,
            )
        });
        let (mut reaches, seen): (Vec<_>, _) = members.into_iter().unzip();
        let is_forbidden = |(_, reach): &mut (_, Result<Reach>)| {
            reach.as_ref().is_err_and(|it| it.is::<Forbidden>())
        };
        let forbidden = reaches.extract_if(.., is_forbidden).last();
        let read_only = forbidden.and_then(|(_, reach)| Some(reach.err()?.to_string()));
        let describe =
            |(name, reach): (_, Result<_>)| (name, reach.map_err(|it| format!("{it:#}")));
        let reaches = reaches.into_iter().map(describe).collect();
        let other_nodes = map_concurrently(others, |address| {
            (address.clone(), other_node(node, address))
        });
        Ok(Self {
            mesh,
            reaches,
            seen,
            other_nodes,
            read_only,
        })
    }

    /// The number of connection attempts between members.
    pub(super) fn attempts(&self) -> usize {
        self.reaches
            .iter()
            .filter_map(|(_, reach)| reach.as_ref().ok())
            .map(|reach| reach.attempts.len())
            .sum()
    }
}

/// Asks for all endpoints of the members whose overview lists only some.
fn add_unlisted_endpoints(node: &Address, mesh: &mut Mesh) {
    let overviews = mesh.nodes.iter_mut().filter_map(|it| it.overview.as_mut());
    for overview in overviews.filter(|it| it.unlisted_endpoints > 0) {
        let query = [("node", overview.node.name.as_str())];
        if let Ok(Answer::Body(body)) = http::get(node, "endpoints", &query)
            && let Ok(Endpoints { endpoints }) = http::read(node, &body)
        {
            overview.endpoints = endpoints;
            overview.unlisted_endpoints = 0;
        }
    }
}

/// Name and addresses of a living member, from the member itself or else from the node that was
/// asked.
fn of_member(mesh: &Mesh, node: &zmesh_node::report::current::MeshNode) -> (String, Node) {
    if let Some(overview) = &node.overview {
        return (node.name.clone(), overview.node.clone());
    }
    let member = mesh.members.iter().find(|it| it.name == node.name);
    let known = member.map(|member| Node {
        client: member.client.clone(),
        gossip: member.gossip.clone(),
        link: member.link.clone(),
        ..Node::default()
    });
    (node.name.clone(), known.unwrap_or_default())
}

/// Lets a member try to reach the others. The request goes through the given node, or else
/// directly if the member responds to this machine.
fn probe_from_member(node: &Address, advertised: &Node, seen: &Seen) -> Result<Reach> {
    let through = read_reach(node, &[("node", &seen.name)]);
    through.or_else(|error| {
        if seen.metrics.is_some()
            && let Ok(client) = advertised.client.parse()
            && let Ok(reach) = read_reach(&client, &[])
        {
            return Ok(reach);
        }
        Err(error)
    })
}

fn read_reach(node: &Address, query: &[(&str, &str)]) -> Result<Reach> {
    match http::post(node, "reach", query)? {
        Answer::Body(body) => http::read(node, &body),
        Answer::Refused(reason) => bail!(reason),
    }
}

fn probe_from_here(name: &str, advertised: &Node) -> Seen {
    let mut seen = Seen {
        name: name.into(),
        unreached: unreachable_addresses(advertised),
        ..Seen::default()
    };
    let is_reachable = seen.unreached.iter().all(|it| it.port != "client");
    if is_reachable
        && let Ok(client) = advertised.client.parse::<Address>()
        && let Ok((page, date)) = http::get_page(&client, "/metrics")
    {
        let remote = date.as_deref().and_then(date::of_http);
        seen.ahead = remote.map(|remote| remote - (date::now_ms() / 1000) as i64);
        seen.metrics = Some(page);
    }
    seen
}

/// The addresses of a node that refuse connections from this machine.
fn unreachable_addresses(advertised: &Node) -> Vec<Advertised> {
    let all = [
        ("client", &advertised.client),
        ("gossip", &advertised.gossip),
        ("link", &advertised.link),
    ];
    let closed = all.into_iter().filter(|(_, address)| {
        let address = address.parse::<Address>();
        !address.is_ok_and(|address| address.is_there())
    });
    closed
        .map(|(port, address)| Advertised {
            port,
            address: address.clone(),
        })
        .collect()
}

fn other_node(asked: &Address, address: &Address) -> Result<OtherNode, Failure> {
    let node: Node = match http::get(address, "node", &[])? {
        Answer::Body(body) => http::read(address, &body)?,
        Answer::Refused(reason) => return Err(Failure::NoAnswer(reason)),
    };
    let own = epoch(address, &[]);
    let member = epoch(asked, &[("node", &node.name)]);
    let differs = own.is_some() && member.is_some() && own != member;
    Ok(OtherNode {
        // A restart between the two questions also changes the epoch.
        has_namesake: differs && epoch(address, &[]) == own,
        unreached: unreachable_addresses(&node),
        node,
    })
}

/// The boot time of the process that answers. A clone has the same name and addresses.
fn epoch(node: &Address, query: &[(&str, &str)]) -> Option<u64> {
    let Answer::Body(body) = http::get(node, "members", query).ok()? else {
        return None;
    };
    let Members { members, .. } = http::read(node, &body).ok()?;
    Some(members.iter().find(|it| it.me)?.epoch)
}

/// Calls `ask` for each item, some of them concurrently. The results keep the order of the items.
fn map_concurrently<T: Sync, R: Send>(items: &[T], ask: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let left: Mutex<VecDeque<(usize, &T)>> = Mutex::new(items.iter().enumerate().collect());
    let done = Mutex::new(Vec::with_capacity(items.len()));
    thread::scope(|scope| {
        for _ in 0..items.len().min(MAX_CONCURRENT) {
            scope.spawn(|| {
                loop {
                    let next = left
                        .lock()
                        .expect("no thread panics with the lock")
                        .pop_front();
                    let Some((index, item)) = next else { return };
                    let answer = ask(item);
                    let mut done = done.lock().expect("no thread panics with the lock");
                    done.push((index, answer));
                }
            });
        }
    });

    let mut done = done.into_inner().expect("no thread panics with the lock");
    done.sort_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, answer)| answer).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_results_keep_the_order_of_their_items() {
        let items: Vec<usize> = (0..100).collect();
        assert_eq!(map_concurrently(&items, |it| it * 2)[..3], [0, 2, 4]);
        assert!(map_concurrently(&[] as &[usize], |it| *it).is_empty());
    }
}
