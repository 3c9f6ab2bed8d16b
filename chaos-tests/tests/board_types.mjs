// Checks the Grafana boards against the types of @grafana/schema. Grafana ignores a wrong option
// without a word. The boards become a file of TypeScript, with one constant for each part.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import test from "node:test";

const ROOT = path.join(import.meta.dirname, "../..");
const FOLDER = path.join(ROOT, "dashboards/grafana");

// For each type of panel: its name in the package, and whether it has custom field options.
const PANELS = {
  bargauge: ["BarGauge", false],
  gauge: ["Gauge", false],
  heatmap: ["Heatmap", true],
  stat: ["Stat", false],
  "state-timeline": ["StateTimeline", true],
  table: ["Table", true],
  timeseries: ["TimeSeries", true],
};

// JSON has strings in place of enums, and Grafana fills in what is left out.
const PRELUDE = [
  'import * as schema from "@grafana/schema";',
  ...Object.values(PANELS).map(([name]) => {
    const folder = `@grafana/schema/dist/esm/raw/composable/${name.toLowerCase()}/panelcfg/x`;
    return `import * as ${name} from "${folder}/${name}PanelCfg_types.gen";`;
  }),
  "type Json<T> = T extends string ? `${T}` : T extends (infer Item)[] ? Json<Item>[]" +
    " : T extends object ? { [Key in keyof T]?: Json<T[Key]> } : T;",
  'type Field<Custom> = Omit<schema.FieldConfig, "custom"> & { custom: Custom };',
];

/** An override as the field options that it sets: `custom.width` becomes `{custom: {width}}`. */
function overridden({ id, value }) {
  return id.split(".").reduceRight((inner, key) => ({ [key]: inner }), value);
}

/** The parts of a board, each with its place, its type and its value. */
function* parts(file, { panels, ...board }) {
  yield [file, "schema.Dashboard", board];
  for (const { panels: collapsed, ...row } of panels.filter((it) => it.type === "row")) {
    yield [`${file}, ${row.title}`, "schema.RowPanel", row];
    assert.equal(row.collapsed, collapsed.length > 0, `${file}, ${row.title}: hidden panels`);
  }
  for (const panel of panels.flatMap((it) => it.panels ?? [it])) {
    const place = `${file}, ${panel.title}`;
    assert.ok(panel.type in PANELS, `${place}: add the type ${panel.type} to PANELS`);
    const [name, hasCustom] = PANELS[panel.type];
    const field = `Field<${hasCustom ? `${name}.FieldConfig` : "never"}>`;
    yield [place, "schema.Panel", panel];
    yield [place, `${name}.Options`, panel.options];
    yield [place, field, panel.fieldConfig.defaults];
    for (const property of panel.fieldConfig.overrides.flatMap((it) => it.properties)) {
      yield [place, field, overridden(property)];
    }
  }
}

/** What the compiler finds wrong in boards, which are pairs of a file's name and its content. */
function complaints(boards) {
  const all = boards.flatMap(([file, board]) => [...parts(file, board)]);
  const constants = all.map(
    ([, type, value], at) => `const part${at}: Json<${type}> = ${JSON.stringify(value)};`,
  );
  const output = compile([...PRELUDE, ...constants].join("\n"));
  const errors = output.split(/\n(?! )/).filter(Boolean);
  return errors.map((it) => {
    const line = Number(/boards\.ts\((\d+),/.exec(it)?.[1]) - 1;
    const [place] = all[line - PRELUDE.length] ?? ["the test itself"];
    return `${place}: ${it.replace(/\s+/g, " ")}`;
  });
}

/** The errors of the compiler. The file is within the project, so that it finds node_modules. */
function compile(source) {
  using folder = fs.mkdtempDisposableSync(path.join(ROOT, "target/boards-"));
  const file = path.join(folder.path, "boards.ts");
  fs.writeFileSync(file, source);
  const flags = ["--noEmit", "--strict", "--skipLibCheck", "--pretty", "false"];
  const tsc = spawnSync(path.join(ROOT, "node_modules/.bin/tsc"), [...flags, file], {
    encoding: "utf8",
  });
  assert.equal(tsc.status === 0, tsc.stdout === "", tsc.error ?? tsc.stderr);
  return tsc.stdout;
}

function read(file) {
  return JSON.parse(fs.readFileSync(path.join(FOLDER, file), "utf8"));
}

test("all boards have the types of Grafana", () => {
  const files = fs.readdirSync(FOLDER).filter((it) => it.endsWith(".json"));
  assert.ok(files.includes("mesh.json"));
  assert.deepEqual(complaints(files.map((file) => [file, read(file)])), []);
});

test("wrong options are found", () => {
  const board = read("mesh.json");
  const panel = (title) => board.panels.find((it) => it.title === title);
  board.graphTooltip = 7;
  panel("Views").options.colorMode = "backdrop";
  panel("Findings").options.showHeaders = true;
  panel("Findings").fieldConfig.overrides[0].properties.push({ id: "custom.width", value: "9" });
  panel("Messages").fieldConfig.defaults.custom.lineWidht = 1;
  const expected = [
    /^mesh.json: .*'7'/,
    /^mesh.json, Views: .*backdrop/,
    /^mesh.json, Findings: .*showHeaders/,
    /^mesh.json, Findings: .*'string' is not assignable to type 'number'/,
    /^mesh.json, Messages: .*lineWidht/,
  ];
  const found = complaints([["mesh.json", board]]);
  assert.equal(found.length, expected.length, found.join("\n"));
  expected.forEach((pattern, at) => assert.match(found[at], pattern));
});
