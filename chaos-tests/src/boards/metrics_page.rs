//! Generates `docs/metrics.md` from the metrics catalogue of the node and the boards.

use std::fmt::Write;

use zmesh_node::metrics::{Kind, METRICS};

use super::check::shown;
use super::model::Board;
use super::{NOT_ON_A_BOARD, PROCESS_METRICS};

const HEAD: &str = "\
# Metrics

Every node serves `GET /metrics` at its client address. All series have the labels `cluster`
(the mesh's name) and `node` (the node's name). Counters start at 0 when a node starts.
In a mesh of over 50 members, each node has the series with the label `peer` only for its ten worst
or busiest links.

A published message goes to every *interested node*, which is a node with a matching subscriber.
Each node counts what happens to the messages that it handles, and its counts always satisfy the
three equations below. The equations abbreviate the names of the metrics: for example, `taken`
stands for `zmesh_messages_taken_total`.

- `taken` counts the messages that a node has received from publishers. Each has been acked by all
  interested nodes (`done`), was dropped at this node, or is still on its way (`undone`):
  `taken = done + dropped{place=\"origin\"} + undone`.
- A message that a node has sent to a subscriber's node (`routed`) is acked, dropped, or waiting
  for its ack: `routed = acked + dropped{place=\"owner\"} + unacked`. In this equation, leave out
  the drops that have the reason `interest_unknown`, because those messages were never sent.
- A message for one of the node's own subscribers is delivered, dropped, or still in that
  subscriber's buffer: `matched = delivered + dropped{place=\"subscriber\"} + queued`.

The dashboards are in [dashboards/grafana](../dashboards/grafana). This page is generated from the
code and the dashboards by `cargo run -p chaos-tests -- metrics > docs/metrics.md`.

| metric | type | labels | meaning | dashboards |
|---|---|---|---|---|
";

/// The text of the page.
pub fn page(boards: &[(&str, Board)]) -> String {
    let mut page = String::from(HEAD);
    for metric in METRICS {
        let kind = match metric.kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram(_) => "histogram",
        };
        let labels: Vec<String> = metric.labels.iter().map(|it| format!("`{it}`")).collect();
        let labels = labels.join(", ");
        row(&mut page, boards, metric.name, [kind, &labels, metric.help]);
    }
    page.push_str("\nMetrics of the process, on Linux:\n\n");
    page.push_str("| metric | type | labels | meaning | dashboards |\n|---|---|---|---|---|\n");
    for (name, kind, help) in PROCESS_METRICS {
        row(&mut page, boards, name, [kind, "", help]);
    }
    page.push_str("\nThe dashboards leave out the following metrics. Each entry says why:\n\n");
    for (name, why) in NOT_ON_A_BOARD {
        line(&mut page, &format!("- `{name}`: {why}."));
    }
    page
}

fn row(page: &mut String, boards: &[(&str, Board)], name: &str, cells: [&str; 3]) {
    let on = boards
        .iter()
        .filter(|(_, board)| shown(board).contains(name));
    let on: Vec<&str> = on.map(|(file, _)| *file).collect();
    let [kind, labels, help] = cells;
    let help = help.replace('|', "\\|");
    let on = if on.is_empty() {
        "(below)".into()
    } else {
        on.join(", ")
    };
    line(
        page,
        &format!("| `{name}` | {kind} | {labels} | {help} | {on} |"),
    );
}

fn line(page: &mut String, line: &str) {
    writeln!(page, "{line}").expect("a string takes any text");
}
