// Checks with promtool what the first screen of the board Mesh shows for given series.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import test from "node:test";

const BOARD = new URL("../../dashboards/grafana/mesh.json", import.meta.url);
const { panels } = JSON.parse(fs.readFileSync(BOARD, "utf8"));

const at = (node) => `cluster="c",node="${node}",instance="${node}:5555"`;
const old = (node) => [`zmesh_build_info{${at(node)}}`, 1];
const healthy = (node) => [old(node), [`zmesh_finding{${at(node)},finding="member_dead"}`, 0]];
const found = (node, finding, level, subject) => [
  `zmesh_finding{${at(node)},finding="${finding}",level="${level}",subject="${subject}"}`,
  1,
];
const RULES = ['zmesh:finding_info{finding="member_dead",title="Dead",remedy="start it"}', 1];

function expression(panel) {
  return panel.targets[0].expr.replaceAll("$cluster", "c").replace(/\$__\w+/g, "1m");
}

/** Asserts that each expression gives exactly these sets of labels. */
function check(series, expressions, rows) {
  const unit = {
    interval: "1m",
    input_series: series.map(([series, value]) => ({ series, values: String(value) })),
    promql_expr_test: expressions.map((expr) => ({
      expr: `group without (remedy) (${expr})`,
      eval_time: "0m",
      exp_samples: rows.map((row) => ({ labels: `{${row}}`, value: 1 })),
    })),
  };
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "zmesh-boards-"));
  const file = path.join(folder, "test.yml");
  fs.writeFileSync(file, JSON.stringify({ tests: [unit] }));
  const run = spawnSync("promtool", ["test", "rules", file], { encoding: "utf8" });
  fs.rmSync(folder, { recursive: true });
  assert.equal(run.status, 0, run.error ?? run.stdout + run.stderr);
}

function checkTable(series, ...rows) {
  check(series, [expression(panels.find((it) => it.title === "Findings"))], rows);
}

test("a healthy mesh has one row that says so", () => {
  checkTable([RULES, ...healthy("a")], 'rank="3",level="ok",title="No findings"');
});

test("a dead member has one row, however many nodes report it", () => {
  const reports = ["a", "b"].map((node) => found(node, "member_dead", "critical", "z"));
  const row = 'rank="1",level="critical",title="Dead",subject="z"';
  checkTable([RULES, old("a"), old("b"), ...reports], row);
});

test("a muted finding shows below the green row, and only while it has a case", () => {
  const muted = (subject, cases) => [
    `zmesh_finding_muted{${at("a")},finding="queue_full",subject="${subject}"}`,
    cases,
  ];
  checkTable(
    [RULES, ...healthy("a"), muted("jobs", 1), muted("mails", 0)],
    'rank="3",level="ok",title="No findings"',
    'rank="4",level="muted",title="queue_full",subject="jobs",node="a"',
  );
});

test("findings show without the rules", () => {
  checkTable(
    [old("a"), found("a", "queue_full", "minor", "jobs")],
    'rank="2",level="unknown",title="Prometheus lacks the rules"',
    'rank="3",level="minor",title="queue_full",subject="jobs",node="a"',
  );
});

test("alerts show, except those of findings and of other clusters", () => {
  const alert = (labels) => [`ALERTS{alertstate="pending",severity="page",${labels}}`, 1];
  const alerts = [
    alert('alertname="ZmeshNodeDown",instance="b:5555"'),
    alert('alertname="ZmeshMemberDead",cluster="c",finding="member_dead"'),
    alert('alertname="ZmeshViewsDisagree",cluster="other"'),
  ];
  checkTable(
    [RULES, ...healthy("a"), ...alerts],
    'rank="1",level="critical",title="ZmeshNodeDown, pending",subject="b:5555"',
  );
});

test("absent data is not healthy", () => {
  const unknown = 'rank="2",level="unknown"';
  checkTable([RULES], `${unknown},title="No node responds to Prometheus"`);
  const mixed = [RULES, ...healthy("a"), old("b")];
  checkTable(mixed, `${unknown},title="A node reports no findings",node="b"`);
  check([old("a")], panels.filter((it) => it.type === "stat").map(expression), []);
});
