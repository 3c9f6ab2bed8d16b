//! Compares the members: roles, versions, settings, clocks. These differences may be intended.

use std::collections::BTreeMap;

use zmesh_node::findings::standby;
use zmesh_node::report::current::Member;

use super::survey::Survey;
use super::{Diagnosis, Finding};

/// The smallest difference between two clocks that is reported. HTTP dates have whole seconds.
const MIN_SKEW_SECONDS: i64 = 3;

pub(super) fn judge(survey: &Survey, diagnosis: &mut Diagnosis) {
    diagnosis.notes.extend(wrong_mesh(survey));
    diagnosis.notes.extend(on_standby(survey));
    diagnosis.notes.extend(versions(survey));
    // The hashes of the settings only add something if no named difference explains them.
    let mut differences = survey.mesh.differences.iter();
    if differences.all(|it| it.ends_in_seconds.is_some()) {
        diagnosis.notes.extend(differing_settings(survey));
    }
    diagnosis.notes.extend(clock_skew(survey));
    diagnosis.notes.extend(refused_joins(survey));
}

/// The members that are on standby without a fault. With `zmesh init --data-hosts`, these are most
/// of a fleet, so several with weight 0 share one note.
fn on_standby(survey: &Survey) -> Vec<Finding> {
    let is_weightless = |it: &&Member| !it.in_view && it.standby.as_deref() == Some("weight_0");
    let members = survey.mesh.members.iter();
    let (weightless, mut single): (Vec<_>, Vec<_>) = members.partition(is_weightless);

    let mut notes = Vec::new();
    match weightless.len() {
        0 | 1 => single.extend(weightless),
        count => notes.push(Finding::new(
            format!("{count} members are on standby: their weight is 0"),
            "`zmesh members` names them. If one should own data, start it with a higher --weight",
        )),
    }
    let explained = single.into_iter().filter_map(standby::explain);
    for explanation in explained.filter(|it| it.kind.is_none()) {
        let remedy = "if it should own data, start it with a higher --weight";
        notes.push(Finding::new(explanation.text, remedy));
    }
    notes
}

/// The names grouped by value, as `a b: VALUE / c: VALUE`; `None` if all values are equal.
fn describe_difference<'a>(values: impl Iterator<Item = (&'a str, String)>) -> Option<String> {
    let mut by_value: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, value) in values {
        by_value.entry(value).or_default().push(name);
    }
    let sides: Vec<String> = by_value
        .iter()
        .map(|(value, names)| format!("{}: {value}", names.join(" ")))
        .collect();
    (sides.len() > 1).then(|| sides.join(" / "))
}

fn nodes(survey: &Survey) -> impl Iterator<Item = &zmesh_node::report::current::Node> {
    survey
        .mesh
        .nodes
        .iter()
        .filter_map(|node| Some(&node.overview.as_ref()?.node))
}

/// Other members may have found a node whose own seeds are silent.
fn wrong_mesh(survey: &Survey) -> impl Iterator<Item = Finding> {
    let found = nodes(survey).filter(|it| !standby::is_alone(&survey.mesh.members, it));
    found.filter(|it| !it.silent_seeds.is_empty()).map(|node| {
        let name = &node.name;
        let seeds = node.silent_seeds.join(" ");
        Finding::new(
            format!("{name} may be in the wrong mesh: no seed has let it in ({seeds})"),
            "a --seed is the gossip address of a running node, by default its client port + 1",
        )
    })
}

fn versions(survey: &Survey) -> Option<Finding> {
    let versions = nodes(survey).map(|node| (&*node.name, node.version.clone()));
    Some(Finding::new(
        format!("versions differ: {}", describe_difference(versions)?),
        "this is normal during an upgrade; upgrade the remaining nodes",
    ))
}

/// Settings that the nodes do not tell each other, and those of earlier versions.
fn differing_settings(survey: &Survey) -> Option<Finding> {
    let hashes = survey.seen.iter().filter_map(|seen| {
        let metrics = seen.metrics.as_deref()?;
        let (_, hash) = metric_samples(metrics, "zmesh_config_hash").next()?;
        Some((&*seen.name, format!("{hash:.0}")))
    });
    Some(Finding::new(
        format!("settings differ: {}", describe_difference(hashes)?),
        "compare the output of `zmesh node --print-config` on both nodes",
    ))
}

/// A finding if two members' clocks differ by at least `MIN_SKEW_SECONDS`.
fn clock_skew(survey: &Survey) -> Option<Finding> {
    let known: Vec<(&str, i64)> = survey
        .seen
        .iter()
        .filter_map(|seen| Some((&*seen.name, seen.ahead?)))
        .collect();
    let (last, least) = known.iter().min_by_key(|(_, ahead)| ahead)?;
    let (first, most) = known.iter().max_by_key(|(_, ahead)| ahead)?;
    // The clock that is further from the median is wrong. This machine's breaks a tie.
    let mut all: Vec<_> = known.iter().map(|(_, ahead)| *ahead).collect();
    if known.len().is_multiple_of(2) {
        all.push(0);
    }
    all.sort_unstable();

    let median = all[all.len() / 2];
    let skew = most - least;
    (skew >= MIN_SKEW_SECONDS).then(|| {
        Finding::new(
            if median - least > most - median {
                format!("the clock of {last} is {skew} s behind that of {first}")
            } else {
                format!("the clock of {first} is {skew} s ahead of that of {last}")
            },
            "the mesh works, but the times of events and traces cannot be compared: use NTP",
        )
    })
}

/// Joins refused since the nodes started.
fn refused_joins(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::new();
    for seen in &survey.seen {
        let metrics = seen.metrics.as_deref().unwrap_or_default();
        for (labels, count) in metric_samples(metrics, "zmesh_joins_refused_total") {
            if count < 1.0 {
                continue;
            }

            let label = |name: &str| {
                let start = labels.find(&format!("{name}=\""))? + name.len() + 2;
                labels[start..].split('"').next()
            };
            let reason = label("reason").unwrap_or("unknown");
            let by = match label("by") {
                Some("seed") => format!("a seed has refused {} {count:.0} times", seen.name),
                _ => format!("{} has refused joins {count:.0} times", seen.name),
            };
            findings.push(Finding::new(
                format!("{by} since it started: another {reason}"),
                "the log contains both values: a --seed belongs to another mesh, or a node has \
                 another --cluster or version",
            ));
        }
    }
    findings
}

/// The samples of a metric: labels and value.
fn metric_samples<'a>(page: &'a str, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
    page.lines().filter_map(move |line| {
        let rest = line.strip_prefix(name)?;
        let (labels, value) = rest.rsplit_once(' ')?;
        let is_other_metric = !labels.is_empty() && !labels.starts_with('{');
        if is_other_metric {
            return None;
        }
        Some((labels, value.parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::super::survey::Seen;
    use super::*;
    use zmesh_node::report::current::{Mesh, MeshNode, Node, Overview};

    fn seen(name: &str, ahead: i64, metrics: &str) -> Seen {
        Seen {
            name: name.into(),
            ahead: Some(ahead),
            metrics: Some(metrics.into()),
            ..Seen::default()
        }
    }

    fn survey(seen: Vec<Seen>, views: &[(&str, &str)]) -> Survey {
        let nodes = views.iter().map(|(name, view)| {
            let node = Node {
                name: (*name).into(),
                version: (*view).into(),
                ..Node::default()
            };
            MeshNode {
                name: (*name).into(),
                overview: Some(Overview {
                    node,
                    ..Overview::default()
                }),
                ..MeshNode::default()
            }
        });
        let mesh = Mesh {
            nodes: nodes.collect(),
            ..Mesh::default()
        };
        Survey {
            mesh,
            reaches: Vec::new(),
            seen,
            other_nodes: Vec::new(),
            read_only: None,
        }
    }

    fn texts(survey: &Survey) -> (Vec<String>, Vec<String>) {
        let mut diagnosis = Diagnosis::default();
        judge(survey, &mut diagnosis);
        let texts = |all: Vec<Finding>| all.into_iter().map(|it| it.text).collect();
        (texts(diagnosis.problems), texts(diagnosis.notes))
    }

    #[test]
    fn versions_that_differ_are_a_note() {
        let (problems, notes) = texts(&survey(Vec::new(), &[("a", "x"), ("b", "y"), ("c", "y")]));
        assert!(problems.is_empty());
        assert_eq!(notes, ["versions differ: a: x / b c: y"]);
        let (problems, notes) = texts(&survey(Vec::new(), &[("a", "x"), ("b", "x")]));
        assert!(problems.is_empty() && notes.is_empty());
    }

    #[test]
    fn several_members_with_weight_0_share_one_note() {
        let mut survey = survey(Vec::new(), &[]);
        let member = |name: &str| Member {
            name: name.into(),
            standby: Some("weight_0".into()),
            ..Member::default()
        };
        survey.mesh.members.push(member("a"));
        assert_eq!(texts(&survey).1, ["a is on standby: its weight is 0"]);
        survey.mesh.members.push(member("b"));
        let note = "2 members are on standby: their weight is 0";
        assert_eq!(texts(&survey).1, [note]);
    }

    #[test]
    fn clocks_settings_and_refusals_are_notes() {
        let page = "zmesh_config_hash{node=\"b\"} 7\nzmesh_joins_refused_total{by=\"this\",\
                    reason=\"cluster\"} 2\nzmesh_joins_refused_total{by=\"seed\"} 0\n";
        let seen = vec![
            seen("a", -1, "zmesh_config_hash{node=\"a\"} 8\n"),
            seen("b", 4, page),
        ];
        let (problems, notes) = texts(&survey(seen, &[]));
        assert!(problems.is_empty());
        assert_eq!(
            notes,
            [
                "settings differ: b: 7 / a: 8",
                "the clock of b is 5 s ahead of that of a",
                "b has refused joins 2 times since it started: another cluster",
            ]
        );
    }

    #[test]
    fn the_clock_that_differs_from_most_is_blamed() {
        let seen = vec![seen("a", 61, ""), seen("b", 0, ""), seen("c", 60, "")];
        let (_, notes) = texts(&survey(seen, &[]));
        assert_eq!(notes, ["the clock of b is 61 s behind that of a"]);
    }
}
