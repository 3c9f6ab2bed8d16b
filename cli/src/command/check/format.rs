//! The output formats of `zmesh check`.

use std::collections::BTreeSet;
use std::fmt::Write;

use anyhow::Result;
use serde_json::json;
use zmesh_node::findings::catalogue::{CHECKS, KINDS};
use zmesh_node::findings::{Finding, Level, by_view, living, overviews};
use zmesh_node::report::current::{Mesh, Overview};

use super::Checked;
use crate::output::Align::Left;
use crate::output::{Table, printable};

/// Maximum number of findings in the Nagios line.
const MAX_FINDINGS: usize = 8;

/// A number in the performance data.
struct Measure {
    name: &'static str,
    help: &'static str,
    value: u64,
    /// Unit in performance data: `c` for counters, `B` for bytes.
    unit: &'static str,
}

fn measure(name: &'static str, value: u64, unit: &'static str, help: &'static str) -> Measure {
    Measure {
        name,
        help,
        value,
        unit,
    }
}

fn measures(checked: &Checked) -> Vec<Measure> {
    let mut all = message_measures(checked);
    all.extend(checked.mesh.iter().flat_map(of_work));
    all
}

/// The measures of members, links and messages. There are none without a snapshot.
fn message_measures(checked: &Checked) -> Vec<Measure> {
    let Some(mesh) = &checked.mesh else {
        return Vec::new();
    };

    let sum = |value: fn(&Overview) -> u64| overviews(mesh).map(value).sum::<u64>();
    let dead = mesh.members.iter().filter(|it| it.state == "dead").count();
    let silent = mesh.nodes.iter().filter(|it| it.error.is_some()).count();
    vec![
        measure("members", living(mesh), "", "Members held alive."),
        measure("dead", dead as u64, "", "Members held dead."),
        measure("views", by_view(mesh).len() as u64, "", "Different views."),
        measure("silent", silent as u64, "", "Members without an answer."),
        measure(
            "links_down",
            sum(|it| it.links_down.len() as u64),
            "",
            "Links that are down.",
        ),
        measure(
            "slow",
            sum(|it| it.slow.len() as u64),
            "",
            "Slow subscribers, at most 10 a node.",
        ),
        measure(
            "throttled",
            sum(|it| it.publishers_throttled.into()),
            "",
            "Publishers that are not read from now.",
        ),
        measure(
            "dropped_now",
            checked.dropped,
            "",
            "Messages dropped between the two snapshots.",
        ),
        measure(
            "queued_bytes",
            sum(|it| it.queued_bytes),
            "B",
            "Bytes that wait for subscribers.",
        ),
        measure(
            "undone_bytes",
            sum(|it| it.node.undone_bytes),
            "B",
            "Published bytes that some node has not acked.",
        ),
        measure(
            "taken",
            sum(|it| it.node.taken_messages),
            "c",
            "Messages published at nodes that answer.",
        ),
        measure(
            "delivered",
            sum(|it| it.node.delivered_messages),
            "c",
            "Messages delivered by nodes that answer.",
        ),
    ]
}

/// The numbers of requests and tasks.
fn of_work(mesh: &Mesh) -> [Measure; 4] {
    let sum = |value: fn(&Overview) -> u64| overviews(mesh).map(value).sum::<u64>();
    [
        measure(
            "answered",
            sum(|it| it.requests.answered.counts.iter().sum()),
            "c",
            "Requests answered, asked at nodes that answer.",
        ),
        measure(
            "failed",
            sum(|it| it.requests.failed_total.values().sum()),
            "c",
            "Requests that ended with an error, asked at nodes that answer.",
        ),
        measure(
            "tasks_waiting",
            sum(|it| it.tasks.ready),
            "",
            "Tasks that wait for a worker.",
        ),
        measure(
            "tasks_dead",
            sum(|it| it.tasks.dead),
            "",
            "Tasks that failed too often.",
        ),
    ]
}

/// One line: the status, the reasons and, after `|`, the performance data.
pub(super) fn nagios(checked: &Checked) -> String {
    let unmuted = checked.findings.partition_point(|it| !it.muted);
    let (findings, muted) = checked.findings.split_at(unmuted);
    let mut summary = match &checked.mesh {
        Some(mesh) if findings.is_empty() => healthy_summary(mesh),
        Some(mesh) if checked.level == Level::Minor => {
            format!(
                "{}; minor: {}",
                healthy_summary(mesh),
                summary_line(findings)
            )
        }
        Some(_) => summary_line(findings),
        // Such an error names its own remedy.
        None => String::from_iter(checked.findings.iter().map(|it| &*it.text)),
    };
    if !muted.is_empty() {
        summary += &format!("; muted: {}", summary_line(muted));
    }

    let performance: Vec<String> = measures(checked)
        .iter()
        .map(|it| format!("{}={}{};;;0", it.name, it.value, it.unit))
        .collect();
    // A `|` in a name would start the performance data.
    let summary = printable(&summary).replace('|', "/");
    let line = format!("ZMESH {} - {summary}", checked.level.status());
    if performance.is_empty() {
        line
    } else {
        format!("{line} | {}", performance.join(" "))
    }
}

fn healthy_summary(mesh: &Mesh) -> String {
    let number = living(mesh);
    let nodes = if number == 1 { "node" } else { "nodes" };
    format!("{number} {nodes} of cluster {} in one view", mesh.cluster)
}

/// The worst are first, because monitoring programs may cut the line. Each remedy is named once.
fn summary_line(findings: &[Finding]) -> String {
    let mut remedies = BTreeSet::new();
    let texts = findings.iter().take(MAX_FINDINGS).map(|finding| {
        if !finding.muted && remedies.insert(&finding.remedy) {
            format!("{} ({})", finding.text, finding.remedy)
        } else {
            finding.text.clone()
        }
    });
    let more = findings.len().saturating_sub(MAX_FINDINGS);
    let more = (more > 0).then(|| format!("and {more} more"));
    texts.chain(more).collect::<Vec<_>>().join("; ")
}

/// Text for the textfile collector of node_exporter.
pub(super) fn prometheus(checked: &Checked) -> String {
    let target = label(&checked.target);
    let cluster = checked.mesh.as_ref().map_or("", |mesh| &mesh.cluster);
    let cluster = label(cluster);
    let labels = format!("target=\"{target}\",cluster=\"{cluster}\"");
    let mut text = String::new();
    let mut gauge = |name: &str, help: &str, samples: &[(String, u64)]| {
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} gauge");
        for (labels, value) in samples {
            let _ = writeln!(text, "{name}{{{labels}}} {value}");
        }
    };

    let levels = "0 OK, 1 WARNING, 2 CRITICAL, 3 UNKNOWN.";
    gauge(
        "zmesh_check_status",
        &format!("Status of the mesh: {levels}"),
        &[(labels.clone(), checked.level.code().into())],
    );

    let found: Vec<(String, u64)> = CHECKS
        .iter()
        .map(|check| {
            let level = level_of(checked, check);
            (format!("{labels},check=\"{check}\""), level.code().into())
        })
        .collect();

    let help = format!("Result of each check: {levels}");
    gauge("zmesh_check_result", &help, &found);
    for measure in measures(checked) {
        let name = format!("zmesh_check_{}", measure.name);
        gauge(&name, measure.help, &[(labels.clone(), measure.value)]);
    }
    text
}

/// The worst level of one check. If the node did not respond, the levels of all checks but the
/// first are unknown.
fn level_of(checked: &Checked, check: &str) -> Level {
    let worst = checked
        .findings
        .iter()
        .filter(|it| it.check == check)
        .map(|it| it.level)
        .max_by_key(|level| level.code());
    worst.unwrap_or(match checked.mesh {
        Some(_) => Level::Minor,
        None => Level::Unknown,
    })
}

/// The escaped value of a label.
fn label(text: &str) -> String {
    let text = text.replace('\\', "\\\\").replace('"', "\\\"");
    text.replace('\n', "\\n")
}

/// One JSON object.
pub(super) fn json(checked: &Checked) -> Result<String> {
    let measures = measures(checked);
    let measures: serde_json::Map<String, serde_json::Value> = measures
        .iter()
        .map(|it| (it.name.into(), it.value.into()))
        .collect();
    let checks: serde_json::Map<String, serde_json::Value> = CHECKS
        .iter()
        .map(|check| ((*check).into(), level_of(checked, check).status().into()))
        .collect();
    Ok(serde_json::to_string(&json!({
        "status": checked.level.status(),
        "code": checked.level.code(),
        "target": checked.target,
        "cluster": checked.mesh.as_ref().map(|mesh| &mesh.cluster),
        "checks": checks,
        "findings": checked.findings,
        "measures": measures,
    }))?)
}

/// All findings that exist.
pub(super) fn catalogue(is_json: bool) -> Result<String> {
    if is_json {
        let entries: Vec<_> = KINDS.iter().map(|it| it.entry()).collect();
        return Ok(serde_json::to_string(&json!({ "findings": entries }))?);
    }
    let mut table = Table::new(&["FINDING", "LEVEL", "ALERT", "MEANING"].map(|it| (it, Left)));
    for kind in KINDS {
        table.row([kind.name, kind.level.name(), kind.alert.name, kind.title].map(String::from));
    }
    Ok(table.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use zmesh_node::findings::catalogue::{MEMBER_DEAD, SUBSCRIBER_SLOW};

    fn checked(level: Level, findings: Vec<Finding>, mesh: Option<Mesh>) -> Checked {
        Checked {
            target: "127.0.0.1:5555".into(),
            level,
            findings,
            mesh,
            dropped: 3,
        }
    }

    #[test]
    fn nagios_gets_one_line_with_each_remedy_once_and_one_bar() {
        let findings = vec![
            MEMBER_DEAD.found("", "a|b\nis dead"),
            MEMBER_DEAD.found("", "so is c"),
        ];
        let line = nagios(&checked(Level::Critical, findings, Some(Mesh::default())));
        let expected = format!(
            "ZMESH CRITICAL - a/b\\nis dead ({}); so is c | members=0;;;0 ",
            MEMBER_DEAD.remedy
        );
        assert!(line.starts_with(&expected), "{line}");
        assert!(line.contains(" dropped_now=3;;;0 "), "{line}");
        assert_eq!((line.lines().count(), line.matches('|').count()), (1, 1));
    }

    #[test]
    fn there_are_no_measurements_if_no_node_answers() {
        let findings = vec![*super::super::no_snapshot_finding(
            &"127.0.0.1:1".parse().expect("an address"),
            Level::Critical,
            "nobody".into(),
        )];
        let gone = checked(Level::Critical, findings, None);
        assert_eq!(nagios(&gone), "ZMESH CRITICAL - nobody");
        let text = prometheus(&gone);
        assert!(text.contains("check=\"node\"} 2\n"), "{text}");
        assert!(text.contains("check=\"links\"} 3\n"), "{text}");
        assert!(!text.contains("zmesh_check_members"), "{text}");
    }

    #[test]
    fn json_has_the_verdict_of_each_check() {
        let findings = vec![SUBSCRIBER_SLOW.found("a", "slow")];
        let text = json(&checked(Level::Warning, findings, Some(Mesh::default())));
        let json: serde_json::Value = serde_json::from_str(&text.expect("JSON")).expect("JSON");
        assert_eq!(json["status"], "WARNING");
        assert_eq!(json["checks"]["slow"], "WARNING");
        assert_eq!(json["checks"]["links"], "OK");
        assert_eq!(json["findings"][0]["subject"], "a");
    }
}
