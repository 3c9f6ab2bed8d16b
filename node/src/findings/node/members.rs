//! The findings about the life of a node, and about the members that it knows.

use std::net::SocketAddr;

use crate::findings::catalogue::*;
use crate::findings::words::some_of;
use crate::findings::{Facts, Finding, standby};
use crate::report::current::{Drain, Member};

/// The largest mesh that is tested. Each further member adds to the work of all others.
const SUPPORTED_MEMBERS: usize = 250;

/// The findings about the members that this node knows, and about its own joining and draining.
pub(super) fn findings(facts: Facts) -> Vec<Finding> {
    let name = facts.name();
    let mut found: Vec<_> = facts.members.iter().filter_map(of_member).collect();
    let is_listed = |name: &String| facts.members.iter().any(|it| it.name == *name);
    let unreturned = facts.local.unreturned.iter().filter(|it| !is_listed(it));
    found.extend(unreturned.map(|it| dead(it, "has not returned since the mesh restarted")));
    if facts.overview.node.state == "joining" {
        found.push(NODE_JOINING.found(name, format!("{name} is joining")));
    }
    found.extend(alone_finding(facts).or_else(|| seeds_gone(facts)));
    found.extend(too_large(facts));
    found.extend(awaited_peers(facts));
    found.extend(facts.local.drain.as_ref().and_then(slow_drain));
    found
}

fn too_large(facts: Facts) -> Option<Finding> {
    let is_live = |it: &&Member| matches!(it.state.as_str(), "alive" | "suspect");
    let live = facts.members.iter().filter(is_live).count();
    let text = || format!("the mesh has {live} members, and zmesh supports {SUPPORTED_MEMBERS}");
    (live > SUPPORTED_MEMBERS).then(|| MESH_TOO_LARGE.found("", text()))
}

fn awaited_peers(facts: Facts) -> Vec<Finding> {
    if facts.queues.is_empty() {
        return Vec::new();
    }
    let name = facts.name();
    facts
        .local
        .overdue_news
        .iter()
        .map(|peer| {
            let text = format!("{name} delivers no tasks until {peer} has said which are finished");
            DELIVERIES_WAIT.found(peer, text)
        })
        .collect()
}

fn of_member(member: &Member) -> Option<Finding> {
    let name = &member.name;
    Some(match member.state.as_str() {
        "suspect" => MEMBER_SUSPECT.found(name, format!("{name} is suspect: it does not answer")),
        "dead" => dead(name, "is dead"),
        _ => {
            let explanation = standby::explain(member)?;
            explanation.kind?.found(name, explanation.text)
        }
    })
}

fn dead(name: &str, state: &str) -> Finding {
    MEMBER_DEAD
        .found(name, format!("{name} {state}"))
        .advise(MEMBER_DEAD.remedy.replace("NAME", name))
}

fn alone_finding(facts: Facts) -> Option<Finding> {
    let node = &facts.overview.node;
    let name = facts.name();
    if node.silent_seeds.is_empty() || !standby::is_alone(facts.members, node) {
        return None;
    }

    let is_local = |address: &String| {
        let parsed = address.parse::<SocketAddr>();
        address.starts_with("localhost:") || parsed.is_ok_and(|it| it.ip().is_loopback())
    };
    let remedy = if is_local(&node.gossip) && !node.silent_seeds.iter().all(is_local) {
        format!("{name} listens only on its own host: start it with --bind 0.0.0.0")
    } else {
        format!(
            "a --seed is the gossip address of a running node, by default its client port + 1. \
             That node must reach {}, and have the same --key and --cluster: check its --bind, \
             firewalls, port mappings and --advertise. The log of {name} may name the cause",
            node.gossip
        )
    };

    let seeds = some_of(&node.silent_seeds);
    let text = format!("{name} is alone: no seed has let it in ({seeds})");
    Some(NODE_ALONE.found(name, text).advise(remedy))
}

fn seeds_gone(facts: Facts) -> Option<Finding> {
    let seeds = &facts.overview.gone_seeds;
    let name = facts.name();
    let text = || format!("no seed of {name} is a live member ({})", some_of(seeds));
    (!seeds.is_empty()).then(|| SEEDS_GONE.found(name, text()))
}

fn slow_drain(drain: &Drain) -> Option<Finding> {
    let text = format!(
        "{} has been leaving for {:.0} s of {:.0}: it waits for {}",
        drain.node, drain.seconds, drain.timeout_seconds, drain.waits_for
    );
    (2.0 * drain.seconds >= drain.timeout_seconds).then(|| DRAIN_SLOW.found(&drain.node, text))
}
