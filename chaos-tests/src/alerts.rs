//! Generates the rules of Prometheus from the catalogue of findings.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use zmesh_node::findings::catalogue::KINDS;
use zmesh_node::findings::{About, Kind, Severity, Source};

/// What follows this in a file of rules is generated.
const MARKER: &str = "  # Generated ";

const HEAD: &str = "  # Generated from node/src/findings/catalogue by `cargo run -p chaos-tests -- \
                    alerts`. Do not edit below.\n";

/// Adds the label `edge`, because a hub and its edges can have the same `cluster`.
const EDGE: &str = "on (job, cluster, node, instance) group_left (edge) zmesh:node_info";

/// The runbook at some node that answers.
const RUNBOOK: &str = "{{ with query `up{job=~\"zmesh.*\"} == 1` | sortByLabel `instance` }}\
                       http://{{ . | first | label `instance` }}/runbook{{ else }}docs/runbook.md\
                       {{ end }}";

/// The path of each file of rules, with the text that it should have.
pub fn files(root: &Path) -> Result<Vec<(String, String)>> {
    let mut files = Vec::new();
    for (name, generated) in [("alerts.yml", alerts()), ("recording.yml", descriptions())] {
        let path = format!("dashboards/rules/{name}");
        let text = fs::read_to_string(root.join(&path)).context(path.clone())?;
        let by_hand = text.split(MARKER).next().unwrap_or_default().trim_end();
        let text = format!("{by_hand}\n\n{HEAD}{generated}");
        files.push((path, text));
    }
    Ok(files)
}

/// Rewrites them. The current folder is the project's root.
pub fn write() -> Result<()> {
    let write = |(path, text): (String, _)| fs::write(&path, text).context(path);
    files(Path::new("."))?.into_iter().try_for_each(write)
}

fn alerts() -> String {
    let of_nodes = KINDS.iter().filter(|it| it.source == Source::Node);
    let rules: String = of_nodes.map(alert).collect();
    format!("  - name: zmesh-findings\n    rules:\n{rules}")
}

fn alert(kind: &Kind) -> String {
    let (name, alert) = (kind.name, kind.alert);
    let mut expression = format!("zmesh_finding{{finding=\"{name}\"}}");
    if !alert.bridges.is_zero() {
        expression = format!("max_over_time({expression}[{}])", duration(alert.bridges));
    }
    expression += " > 0";
    if !kind.about.is_of_one_node() {
        expression =
            format!("max by (job, cluster, edge, finding, subject) (({expression}) * {EDGE})");
    }
    if let Some(unless) = alert.unless {
        expression = format!("{expression} unless {unless}");
    }
    let mut rule = format!(
        "      - alert: {}\n        expr: {expression}\n",
        alert.name
    );
    for (key, time) in [("for", alert.after), ("keep_firing_for", alert.outlasts)] {
        if !time.is_zero() {
            let _ = writeln!(rule, "        {key}: {}", duration(time));
        }
    }
    let place = match kind.about.is_of_one_node() {
        true => "{{ $labels.node }}",
        false => "cluster {{ $labels.cluster }}{{ with $labels.job }}, job {{ . }}{{ end }}",
    };
    let (title, subject) = (kind.title, "{{ with $labels.subject }}: {{ . }}{{ end }}");
    let remedy = kind.remedy.replace("NAME", "{{ $labels.subject }}");
    let summary = quoted(&format!("{place}: {title}{subject}"));
    let description = quoted(&format!("To do: {remedy}."));
    let url = quoted(&format!("{RUNBOOK}#{}", alert.anchor()));
    let _ = writeln!(rule, "        labels: {{ {} }}", labels(kind).join(", "));
    rule += "        annotations:\n";
    for (key, text) in [
        ("summary", summary),
        ("description", description),
        ("runbook_url", url),
    ] {
        let _ = writeln!(rule, "          {key}: {text}");
    }
    rule
}

/// The subject also gets its usual label, by which users route and silence alerts.
fn labels(kind: &Kind) -> Vec<String> {
    let severity = match kind.alert.severity {
        Severity::Page => "page",
        Severity::Ticket => "ticket",
    };
    let subject = match kind.about {
        About::Member => Some("node"),
        About::Peer => Some("peer"),
        About::Reason => Some("reason"),
        About::Queue => Some("queue"),
        About::Service => Some("service"),
        About::Node | About::Endpoint | About::Edge | About::Mesh => None,
    };
    let mut labels = vec![format!("severity: {severity}, finding: {}", kind.name)];
    labels.extend(subject.map(|it| format!("{it}: '{{{{ $labels.subject }}}}'")));
    labels.extend(kind.alert.reason.map(|it| format!("reason: {it}")));
    labels
}

/// One series for each finding, with which boards show its text.
fn descriptions() -> String {
    let mut rules = String::from("  - name: zmesh-finding-info\n    rules:\n");
    for kind in KINDS {
        let (title, remedy) = (quoted(kind.title), quoted(kind.remedy));
        let (name, anchor) = (kind.name, kind.alert.anchor());
        let labels =
            format!("finding: {name}, runbook: {anchor}, title: {title}, remedy: {remedy}");
        rules += "      - record: zmesh:finding_info\n        expr: vector(1)\n";
        let _ = writeln!(rules, "        labels: {{ {labels} }}");
    }
    rules
}

fn duration(time: Duration) -> String {
    match time.as_secs() {
        seconds if seconds % 3600 == 0 => format!("{}h", seconds / 3600),
        seconds if seconds % 60 == 0 => format!("{}m", seconds / 60),
        seconds => format!("{seconds}s"),
    }
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
