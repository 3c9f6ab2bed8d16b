//! Checks of the boards that need no Prometheus.

use std::collections::BTreeSet;

use zmesh_node::metrics::METRICS;

use super::expression::{groups, kept, legend_labels, mentions, metrics};
use super::model::{Board, GridPos, Panel, Target};
use super::{BOARDS, NOT_ON_A_BOARD, PROCESS_METRICS};

/// Current panel types of Grafana 10 and later.
const PANEL_TYPES: [&str; 7] = [
    "timeseries",
    "stat",
    "table",
    "heatmap",
    "state-timeline",
    "bargauge",
    "gauge",
];
/// Number of columns of a board.
const COLUMNS: u32 = 24;
/// Recording rules that boards may use, with their labels.
const RULES: [(&str, &[&str]); 4] = [
    ("zmesh:messages_unaccounted", &["cluster"]),
    ("zmesh:messages_unexplained", &["cluster"]),
    ("zmesh:views", &["cluster"]),
    (CATALOGUE, &["finding", "title", "remedy", "runbook"]),
];

/// The texts of all findings. They belong to no cluster.
const CATALOGUE: &str = "zmesh:finding_info";

/// The labels of a metric or rule, or `None` if it does not exist.
fn labels(name: &str) -> Option<Vec<&'static str>> {
    let own = ["cluster", "node"];
    if let Some(metric) = METRICS.iter().find(|metric| metric.name == name) {
        return Some([&own[..], metric.labels, &["le"]].concat());
    }
    if PROCESS_METRICS.iter().any(|(process, ..)| *process == name) {
        return Some(own.into());
    }
    let rule = RULES.iter().find(|(rule, _)| *rule == name);
    rule.map(|(_, labels)| labels.to_vec())
}

/// The metrics that a board shows.
pub fn shown(board: &Board) -> BTreeSet<String> {
    let targets = board.panels.iter().flat_map(|panel| &panel.targets);
    targets.flat_map(|target| metrics(&target.expr)).collect()
}

/// The problems of a board.
pub fn complaints(name: &str, board: &Board) -> Vec<String> {
    let mut found = Vec::new();
    let uid = format!("zmesh-{name}");
    if board.uid != uid {
        found.push(format!("its uid is {}, not {uid}", board.uid));
    }
    if board.schema_version != 39 {
        found.push(format!("its schemaVersion is {}", board.schema_version));
    }
    let ids: BTreeSet<u32> = board.panels.iter().map(|panel| panel.id).collect();
    if ids.len() != board.panels.len() {
        found.push("two panels have the same id".into());
    }
    for variable in &board.templating.list {
        let (name, kind) = (&variable.name, &variable.kind);
        if kind == "query" && !asks_for(board, name) {
            found.push(format!("no panel uses its variable {name}"));
        }
        if kind == "datasource" && variable.current["value"] != "default" {
            found.push(format!("{name} does not begin with the default source"));
        }
    }
    for (number, panel) in board.panels.iter().enumerate() {
        let wrong = of_panel(panel).into_iter();
        found.extend(wrong.map(|what| format!("{}: {what}", panel.title)));
        for other in &board.panels[number + 1..] {
            if overlap(panel.grid_pos, other.grid_pos) {
                found.push(format!("{} overlaps {}", panel.title, other.title));
            }
        }
    }
    found
        .iter()
        .map(|what| format!("{name}.json: {what}"))
        .collect()
}

fn asks_for(board: &Board, variable: &str) -> bool {
    let mut targets = board.panels.iter().flat_map(|panel| &panel.targets);
    targets.any(|target| target.expr.contains(&format!("${variable}")))
}

fn overlap(a: GridPos, b: GridPos) -> bool {
    a.x < b.x + b.w && b.x < a.x + a.w && a.y < b.y + b.h && b.y < a.y + a.h
}

fn of_panel(panel: &Panel) -> Vec<String> {
    let mut found = Vec::new();
    if !PANEL_TYPES.contains(&panel.kind.as_str()) {
        found.push(format!("the type {} is not supported", panel.kind));
    }
    if panel.description.is_empty() {
        found.push("no description: explain the panel, and what to do".into());
    }
    if panel.field_config.defaults.unit.is_empty() {
        found.push("no unit".into());
    }
    if panel.grid_pos.x + panel.grid_pos.w > COLUMNS {
        found.push(format!("it extends beyond column {COLUMNS}"));
    }
    let references: BTreeSet<&str> = panel.targets.iter().map(|it| it.ref_id.as_str()).collect();
    if references.len() != panel.targets.len() || references.is_empty() {
        found.push("each target needs its own refId".into());
    }
    found.extend(panel.targets.iter().flat_map(of_target));
    found.extend(misleading(panel).map(String::from));
    found
}

/// The ways in which a panel with correct data would still mislead.
fn misleading(panel: &Panel) -> impl Iterator<Item = &'static str> {
    let (field, is_graph) = (&panel.field_config.defaults, panel.kind == "timeseries");
    let expressions = || panel.targets.iter().map(|it| it.expr.as_str());
    let has = |part: &str| expressions().any(|it| it.contains(part));
    let has_states = ["zmesh_links{", "zmesh_members{", "zmesh_requests_total{"].map(has);
    let is_unlimited = |it: &Target| {
        let is_chosen = it.expr.contains("topk(") || it.expr.contains("bottomk(");
        it.legend_format.contains("{{node}}") && !is_chosen
    };
    let faults = [
        (
            panel.targets.iter().any(is_unlimited),
            "it has a series for each node: choose the worst with topk, or use a table",
        ),
        (
            has("increase(") && has("$__rate_interval"),
            "its intervals overlap, so events count several times: use `offset $__interval`",
        ),
        (
            field.thresholds["steps"][0]["color"] == "green" || has("vector(0)"),
            "it is green while its value is unknown",
        ),
        (
            has("or 0 *") || matches!(field.no_value.as_deref(), Some("none" | "0")),
            "it shows absent data as zero",
        ),
        (
            expressions().all(|it| it.ends_with(" > 0")),
            "it says \"No data\" when all is well: add a line at zero, from the same metric",
        ),
        (
            is_graph && has("topk(") && !has("@ end()"),
            "topk chooses anew at each step: choose once, with `@ end()`",
        ),
        (
            is_graph && field.unit == "percentunit" && field.max.is_none(),
            "its axis has no maximum",
        ),
        (
            is_graph && has_states.contains(&true) && panel.field_config.overrides.is_empty(),
            "its good and bad states have no fixed colours",
        ),
        (field.unit == "cps", "its unit does not say what is counted"),
    ];
    faults.into_iter().filter(|it| it.0).map(|it| it.1)
}

fn of_target(target: &Target) -> Vec<String> {
    let mut found = Vec::new();
    let expression = &target.expr;
    let metrics = metrics(expression);
    let known: Vec<_> = metrics.iter().map(|name| (name, labels(name))).collect();
    for (name, _) in known.iter().filter(|(_, labels)| labels.is_none()) {
        found.push(format!("{name} does not exist"));
    }
    let has: BTreeSet<&str> = known.into_iter().filter_map(|it| it.1).flatten().collect();
    for label in groups(expression).iter().flatten() {
        if !has.contains(label.as_str()) {
            found.push(format!("no metric of {expression} has the label {label}"));
        }
    }
    for label in legend_labels(&target.legend_format) {
        let there = match kept(expression) {
            Some(kept) => kept.iter().any(|kept| kept == label),
            None => has.contains(label),
        };
        if !there {
            found.push(format!(
                "the legend uses {label}, but {expression} removes this label"
            ));
        }
    }
    let chosen = expression.matches(r#"{cluster=~"$cluster""#).count();
    let mentions = mentions(expression);
    let of_clusters = mentions.iter().filter(|name| *name != CATALOGUE).count();
    if chosen == 0 || chosen != of_clusters {
        found.push(format!("{expression} does not filter by $cluster"));
    }
    found
}

/// Metrics that no board shows, without a reason.
pub fn not_shown(boards: &[(&str, Board)]) -> Vec<String> {
    assert_eq!(boards.len(), BOARDS.len(), "all boards");
    let shown: BTreeSet<String> = boards.iter().flat_map(|(_, board)| shown(board)).collect();
    let process = PROCESS_METRICS.iter().map(|(name, ..)| *name);
    let all: BTreeSet<&str> = METRICS.iter().map(|it| it.name).chain(process).collect();
    let mut found = Vec::new();
    for name in &all {
        let excused = NOT_ON_A_BOARD.iter().any(|(other, _)| other == name);
        match (shown.contains(*name), excused) {
            (false, false) => found.push(format!(
                "{name} is on no board: put it on one, or into NOT_ON_A_BOARD with the reason"
            )),
            (true, true) => found.push(format!("{name} is on a board and in NOT_ON_A_BOARD")),
            _ => {}
        }
    }
    for (name, _) in NOT_ON_A_BOARD
        .iter()
        .filter(|(name, _)| !all.contains(name))
    {
        found.push(format!("NOT_ON_A_BOARD names {name}, which does not exist"));
    }
    found
}
