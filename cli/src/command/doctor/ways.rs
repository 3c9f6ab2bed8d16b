//! Finds addresses that members cannot reach, and suggests a fix for each.

use std::collections::{BTreeMap, BTreeSet};

use zmesh_node::findings::overviews;

use super::survey::{Advertised, Failure, OtherNode, Survey};
use super::{Diagnosis, Finding};
use crate::address::Address;
use crate::output::counted;

/// An address of a member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    peer: String,
    port: String,
    address: String,
}

/// The members that tried an address.
#[derive(Debug, Default)]
struct Attempts {
    reached: BTreeSet<String>,
    /// The errors, by member.
    failed: BTreeMap<String, String>,
}

/// Adds findings about the addresses that members or this machine cannot reach, and about the other
/// nodes that the user named.
pub(super) fn judge(survey: &Survey, diagnosis: &mut Diagnosis) {
    for (name, reach) in &survey.reaches {
        let Err(error) = reach else { continue };
        let mut nodes = survey.mesh.nodes.iter();
        if nodes.any(|node| node.name == *name && node.error.is_some()) {
            continue; // Another finding reports that it does not respond.
        }
        diagnosis.problems.push(Finding::new(
            format!("{name} could not test the other members: {error}"),
            "the results below are incomplete; see the log of this member",
        ));
    }

    let tried = attempts_by_target(survey);
    for (target, attempts) in &tried {
        if !attempts.failed.is_empty() {
            diagnosis
                .problems
                .push(unreachable_address(target, attempts, &tried));
        }
    }

    from_here(survey, &tried, diagnosis);
    for (address, other_nodes) in &survey.other_nodes {
        diagnosis
            .problems
            .extend(of_other_node(survey, address, other_nodes));
    }
}

fn attempts_by_target(survey: &Survey) -> BTreeMap<Target, Attempts> {
    let mut all: BTreeMap<Target, Attempts> = BTreeMap::new();
    for (_, reach) in &survey.reaches {
        let Ok(reach) = reach else { continue };
        for attempt in &reach.attempts {
            let target = Target {
                peer: attempt.peer.clone(),
                port: attempt.port.clone(),
                address: attempt.address.clone(),
            };
            let attempts = all.entry(target).or_default();
            match &attempt.error {
                None => {
                    attempts.reached.insert(reach.node.clone());
                }
                Some(error) => {
                    attempts.failed.insert(reach.node.clone(), error.clone());
                }
            }
        }
    }
    all
}

/// The finding for an address that some members cannot reach.
fn unreachable_address(
    target: &Target,
    attempts: &Attempts,
    all: &BTreeMap<Target, Attempts>,
) -> Finding {
    let failed: Vec<&str> = attempts.failed.keys().map(String::as_str).collect();
    let errors: BTreeSet<&str> = attempts.failed.values().map(String::as_str).collect();
    let errors: Vec<&str> = errors.into_iter().collect();
    let text = format!(
        "{} address {} of {} cannot be reached by {}: {}",
        target.port,
        target.address,
        target.peer,
        failed.join(", "),
        errors.join("; ")
    );
    let is_peer_unreachable = all
        .iter()
        .filter(|(other, _)| other.peer == target.peer)
        .all(|(_, attempts)| attempts.reached.is_empty());
    Finding::new(
        text,
        remedy(target, attempts, &errors.join(" "), is_peer_unreachable),
    )
}

/// Advice for an unreachable address, based on the errors and on what else can be reached.
fn remedy(target: &Target, attempts: &Attempts, errors: &str, is_peer_unreachable: bool) -> String {
    let peer = &target.peer;
    let port = &target.port;
    let reached = !attempts.reached.is_empty();
    let errors = errors.to_lowercase();
    if errors.contains("lookup") || errors.contains("name or service") || errors.contains("resolv")
    {
        return format!(
            "they cannot resolve the name: start {peer} with an IP address as --advertise, or with \
             a name that all hosts can resolve"
        );
    }
    if reached {
        let reached: Vec<&str> = attempts.reached.iter().map(String::as_str).collect();
        return format!(
            "{} can reach it: check the firewalls and routes of the other members",
            reached.join(", ")
        );
    }
    if is_peer_unreachable {
        return format!(
            "no member can reach any port of {peer}: check whether it runs. Its --advertise must \
             be an address that the others can reach, and --bind must accept connections from them"
        );
    }
    if errors.contains("refused") {
        return format!(
            "other ports of {peer} can be reached: nothing listens on this one, or a firewall \
             rejects connections; check its --{}",
            flag(port)
        );
    }

    format!(
        "other ports of {peer} can be reached: open this one ({port}, --{}) in the firewall",
        flag(port)
    )
}

fn flag(port: &str) -> &'static str {
    match port {
        "gossip" => "gossip-port",
        "link" => "link-port",
        _ => "port",
    }
}

/// Addresses that this machine cannot reach. If other members can reach them, that may be intended.
fn from_here(survey: &Survey, tried: &BTreeMap<Target, Attempts>, diagnosis: &mut Diagnosis) {
    let mut only_here: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for seen in &survey.seen {
        for advertised in &seen.unreached {
            let known = tried
                .iter()
                .find(|(target, _)| target.peer == seen.name && target.port == advertised.port);
            match known {
                Some((_, attempts)) if attempts.reached.is_empty() => {} // Reported above.
                Some(_) => only_here
                    .entry(&seen.name)
                    .or_default()
                    .push(format!("{} {}", advertised.port, advertised.address)),
                None => diagnosis
                    .problems
                    .push(untested_address(&seen.name, advertised)),
            }
        }
    }
    for (name, addresses) in only_here {
        diagnosis.notes.push(Finding::new(
            format!("this machine cannot reach {name}: {}", addresses.join(", ")),
            "other members can; programs on this machine need only the client address",
        ));
    }
}

/// The finding for an address that only this machine has tried.
fn untested_address(name: &str, advertised: &Advertised) -> Finding {
    Finding::new(
        format!(
            "this machine cannot reach the {} address {} of {name}",
            advertised.port, advertised.address
        ),
        format!(
            "no member has tested it. The --advertise of {name} must be an address that all \
             members can reach, and its --bind must accept connections from them"
        ),
    )
}

/// The findings for another node on the command line, which should be in the mesh.
fn of_other_node(
    survey: &Survey,
    address: &Address,
    other: &Result<OtherNode, Failure>,
) -> Vec<Finding> {
    let other = match other {
        Ok(other) => other,
        Err(failure) => return Vec::from_iter(unexamined_finding(survey, address, failure)),
    };
    let node = &other.node;
    let mesh = &survey.mesh;
    if node.cluster != mesh.cluster {
        return vec![Finding::new(
            format!(
                "{} at {address} is in cluster {}, not {}",
                node.name, node.cluster, mesh.cluster
            ),
            "start it with the same --cluster",
        )];
    }
    if let Some(finding) = duplicate_finding(survey, address, other) {
        return vec![finding];
    }
    let living = mesh.nodes.iter().any(|other| {
        let advertised = other.overview.as_ref().map(|it| &it.node.gossip);
        other.name == node.name && advertised.is_none_or(|gossip| *gossip == node.gossip)
    });
    if living {
        return Vec::new();
    }

    let mut found = vec![Finding::new(
        format!(
            "{} at {address} runs, but according to {}, it is not a member; its own view has {}",
            node.name,
            mesh.node,
            counted(node.view_size.into(), "member")
        ),
        format!(
            "its --seed must be the gossip address of a member, such as {}, and the members must \
             be able to reach its own gossip address {}; its log lists seeds that do not respond",
            gossip_of(survey),
            node.gossip
        ),
    )];
    found.extend(
        other
            .unreached
            .iter()
            .map(|advertised| untested_address(&node.name, advertised)),
    );
    found
}

fn unexamined_finding(survey: &Survey, address: &Address, failure: &Failure) -> Option<Finding> {
    let is_member = overviews(&survey.mesh).any(|it| it.node.client == address.to_string());
    Some(match failure {
        Failure::NoAnswer(error) => Finding::new(
            format!("{address} does not respond: {error}"),
            "start the node, or open its port in the firewall. If it does not start, its log names \
             the cause. For IPv6, it needs --bind ::",
        ),
        // It was examined through the mesh.
        Failure::NoPassword if is_member => return None,
        Failure::NoPassword => Finding::new(
            format!("{address} runs, but cannot be examined without a password"),
            "use --key FILE with the secret key of the mesh, or --http-token FILE",
        ),
        Failure::OtherPassword => Finding::new(
            format!(
                "{address} runs, but has another key or password than {}",
                survey.mesh.node
            ),
            "give all nodes the same --key, and the same --http-token if they have one",
        ),
    })
}

/// The finding for a node with the name or the address of a member, as on a cloned host.
fn duplicate_finding(survey: &Survey, address: &Address, other: &OtherNode) -> Option<Finding> {
    let name = &other.node.name;
    let gossip = &other.node.gossip;
    if other.has_namesake {
        return Some(Finding::new(
            format!("{name} at {address} is not a member: another process has its name"),
            "stop it, and give it its own --name or host name, its own --advertise, and an empty \
             data folder, because the old one keeps the name. If clients have used it, first save \
             their data with `zmesh backup`",
        ));
    }

    let mut members = overviews(&survey.mesh).map(|it| &it.node);
    let member = &members
        .find(|it| it.gossip == *gossip && it.name != *name)?
        .name;
    Some(Finding::new(
        format!("{name} at {address} is not a member: it advertises {gossip}, as {member} does"),
        "set its --advertise and --bind to an address at which the members reach its own host",
    ))
}

fn gossip_of(survey: &Survey) -> &str {
    let own = survey.mesh.members.iter().find(|it| it.me);
    own.map_or("HOST:GOSSIPPORT", |member| &member.gossip)
}

#[cfg(test)]
mod tests {
    use super::super::survey::Seen;
    use super::*;
    use zmesh_node::report::current::{Mesh, Node, Reach, ReachAttempt};

    fn attempt(peer: &str, port: &str, error: Option<&str>) -> ReachAttempt {
        ReachAttempt {
            peer: peer.into(),
            port: port.into(),
            address: format!("10.0.0.9:{port}"),
            error: error.map(Into::into),
            ms: 1,
        }
    }

    fn survey(reaches: Vec<(&str, Vec<ReachAttempt>)>) -> Survey {
        let reaches = reaches.into_iter().map(|(node, attempts)| {
            let reach = Reach {
                node: node.into(),
                attempts,
            };
            (node.to_string(), Ok(reach))
        });
        Survey {
            mesh: Mesh::default(),
            reaches: reaches.collect(),
            seen: Vec::new(),
            other_nodes: Vec::new(),
            read_only: None,
        }
    }

    fn diagnosis(survey: &Survey) -> Diagnosis {
        let mut diagnosis = Diagnosis::default();
        judge(survey, &mut diagnosis);
        diagnosis
    }

    #[test]
    fn an_unreachable_address_is_named_once_with_all_affected_members() {
        let refused = Some("Connection refused");
        let ports = |error| {
            ["client", "gossip", "link"]
                .map(|it| attempt("c", it, error))
                .into()
        };
        let found = diagnosis(&survey(vec![("a", ports(refused)), ("b", ports(refused))]));
        assert_eq!(found.problems.len(), 3);
        let text = &found.problems[1].text;
        assert_eq!(
            text,
            "gossip address 10.0.0.9:gossip of c cannot be reached by a, b: Connection refused"
        );
        let remedy = &found.problems[1].remedy;
        assert!(
            ["whether it runs", "--advertise", "--bind"]
                .iter()
                .all(|part| remedy.contains(part)),
            "{remedy}"
        );
        assert!(
            diagnosis(&survey(vec![("a", ports(None))]))
                .problems
                .is_empty()
        );
    }

    #[test]
    fn one_port_or_one_host_points_to_the_firewall() {
        let one_port = vec![
            attempt("c", "client", None),
            attempt("c", "link", Some("no answer in time")),
        ];
        let found = diagnosis(&survey(vec![("a", one_port)]));
        let remedy = &found.problems[0].remedy;
        assert!(
            remedy.contains("--link-port") && remedy.contains("firewall"),
            "{remedy}"
        );
        let one_host = survey(vec![
            ("a", vec![attempt("c", "link", None)]),
            ("b", vec![attempt("c", "link", Some("timed out"))]),
        ]);
        let remedy = &diagnosis(&one_host).problems[0].remedy;
        assert!(remedy.starts_with("a can reach it"), "{remedy}");
    }

    #[test]
    fn an_address_unreachable_from_here_is_only_a_note_if_a_member_reaches_it() {
        let seen = |name: &str| Seen {
            name: name.into(),
            unreached: vec![Advertised {
                port: "link",
                address: "10.0.0.9:1".into(),
            }],
            ..Seen::default()
        };
        let mut both = survey(vec![("a", vec![attempt("c", "link", None)])]);
        both.seen = vec![seen("c")];
        let found = diagnosis(&both);
        assert_eq!((found.problems.len(), found.notes.len()), (0, 1));
        both.seen = vec![seen("lonely")];
        let found = diagnosis(&both);
        assert_eq!((found.problems.len(), found.notes.len()), (1, 0));
        assert!(found.problems[0].text.contains("10.0.0.9:1"));
    }

    #[test]
    fn the_reason_why_a_node_is_not_a_member_is_reported() {
        let of = |cluster: &str| OtherNode {
            node: Node {
                name: "x".into(),
                cluster: cluster.into(),
                gossip: "10.9.9.9:5556".into(),
                ..Node::default()
            },
            unreached: Vec::new(),
            has_namesake: false,
        };
        let mut survey = survey(Vec::new());
        let address: Address = "127.0.0.1:1".parse().expect("valid");
        for (other, expected) in [
            (Err(Failure::NoAnswer("nobody".into())), "does not respond"),
            (Ok(of("other")), "is in cluster other"),
            (Ok(of("")), "is not a member"),
        ] {
            survey.other_nodes = vec![(address.clone(), other)];
            let found = diagnosis(&survey);
            assert!(found.problems[0].text.contains(expected), "{found:?}");
        }
    }
}
