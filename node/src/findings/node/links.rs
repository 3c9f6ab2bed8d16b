//! The findings about the links of a node.

use crate::findings::catalogue::*;
use crate::findings::words::{bytes, some_of};
use crate::findings::{Facts, Finding, Signal};

/// A healthy link sends this much in a fraction of a second.
const BACKLOG_BYTES: u64 = 8_000_000;

/// At about 4 % packet loss, an idle link has this many lossy seconds out of 60.
const LOSSY_SECONDS: u32 = 5;
const SUSPICIOUS_SECONDS: u32 = 2;

/// The findings about this node's links that are lossy, down, relayed or behind.
pub(super) fn findings(facts: Facts) -> Vec<Finding> {
    let name = facts.name();
    let overview = facts.overview;
    let links = &facts.local.links;
    let mut found = lossy_links(name, links);
    // Report an unreachable member once, instead of each link from or to it.
    let is_unreachable = |name: &str| {
        facts
            .members
            .iter()
            .any(|it| it.name == name && it.standby.as_deref() == Some("unreachable"))
    };
    let down: Vec<_> = overview
        .links_down
        .iter()
        .filter(|it| !is_unreachable(it))
        .collect();
    if !down.is_empty() && !is_unreachable(name) {
        let peers = some_of(&down);
        found.push(LINK_DOWN.found(name, format!("link from {name} to {peers} is down")));
    }

    let relayed = overview.links_relayed.iter();
    let relayed: Vec<_> = relayed
        .map(|(to, by)| format!("to {to} is relayed by {by}"))
        .collect();
    if !relayed.is_empty() {
        let text = format!(
            "link from {name} {}",
            some_of(&relayed).replace(" to ", ", to ")
        );
        found.push(LINK_RELAYED.found(name, text));
    }

    for link in links.iter().filter(|it| it.pending_bytes > BACKLOG_BYTES) {
        let size = bytes(link.pending_bytes);
        let peer = &link.peer;
        let text = format!("{size} wait for the link from {name} to {peer}");
        found.push(LINK_BACKLOG.found(peer, text));
    }
    found
}

/// If most of a node's links are lossy, the node itself is blamed. Otherwise the peers of the lossy
/// links are blamed.
fn lossy_links(name: &str, links: &[Signal]) -> Vec<Finding> {
    // A saturated line drops packets on all links that share it. If that does harm, it shows as a
    // backlog.
    if links.iter().any(|it| it.is_congested) {
        return Vec::new();
    }
    let with = |seconds| links.iter().filter(move |it| it.lossy_seconds >= seconds);
    let suspicious = with(SUSPICIOUS_SECONDS).count();
    if with(LOSSY_SECONDS).count() > 0 && suspicious > 1 && 2 * suspicious > links.len() {
        let text = format!("the links of {name} lose packets");
        return vec![LINK_LOSSY.found(name, text)];
    }
    let found = with(LOSSY_SECONDS).map(|Signal { peer, .. }| {
        let text = format!("the link from {name} to {peer} loses packets");
        LINK_LOSSY.found(peer, text)
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_that_most_lossy_links_share_is_blamed() {
        let blamed = |seconds: &[u32]| {
            let links = (0..).zip(seconds).map(|(number, seconds)| Signal {
                peer: format!("p{number}"),
                lossy_seconds: *seconds,
                ..Signal::default()
            });
            let found = lossy_links("me", &Vec::from_iter(links));
            found
                .into_iter()
                .map(|it| it.subject)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(blamed(&[4, 4]), "");
        assert_eq!(blamed(&[9]), "p0");
        assert_eq!(blamed(&[1, 9]), "p1");
        assert_eq!(blamed(&[3, 9]), "me");
        assert_eq!(blamed(&[0, 0, 9, 9]), "p2 p3");
    }

    #[test]
    fn nobody_is_blamed_while_the_node_fills_its_line() {
        let links = [true, false].map(|is_congested| Signal {
            lossy_seconds: 30,
            is_congested,
            ..Signal::default()
        });
        assert!(lossy_links("me", &links).is_empty());
    }
}
