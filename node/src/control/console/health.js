// The findings of the node, the worst first. Green appears only if there is no problem.

import { byId, make, plural } from "./draw.js";
import { href } from "./parts.js";

const STYLES = { CRITICAL: ["bad", "✕"], WARNING: ["warning", "!"], OK: ["note", "Note:"], good: ["good", "✓"] };

/// Where the findings of a check lead, unless their subject has a page.
const TARGETS = {
  copies: "#queues=",
  dead_letters: "#queues=",
  dead_tasks: "#queues=",
  drops: "runbook#zmeshdrops",
  edges: "#edges-title",
  endpoints: "#endpoints-title",
  links: "#links-title",
  requests: "#services=",
  settings: "runbook#zmeshconfigdrift",
  slow: "#slow-title",
  workers: "#queues=",
};

const SUBJECT_PAGES = { dead_letters: "queue", requests: "service", workers: "queue" };

function target({ check, subject }, { members }) {
  if (subject && SUBJECT_PAGES[check]) return href(SUBJECT_PAGES[check], subject);
  if (members.some((it) => it.name === subject)) return href("node", subject);
  return TARGETS[check] ?? "#members-title";
}

function goodNews({ nodes, edges }) {
  const sum = (of) => nodes.reduce((all, it) => all + (it.overview ? of(it.overview) : 0), 0);
  const texts = {
    alive: `${plural(nodes.length, "member", "members")} alive`,
    view: nodes.length > 1 ? `all ${nodes.length} have the same view` : "one view",
  };
  if (nodes.length > 1) texts.linked = `${plural(sum((it) => it.links_up), "link", "links")} up`;
  if (edges?.uplink?.hub_node) texts.uplink = `uplink to ${edges.uplink.hub_node} online`;
  return Object.entries(texts).map(([check, text]) => ({ check, status: "good", parts: [{ text }] }));
}

function item({ check, status, parts }, prefix) {
  const [style, mark] = STYLES[status];
  const texts = parts.flatMap((it, at) => [at ? "; " : " ", it.href ? make("a", { href: it.href }, it.text) : it.text]);
  return make("li", { id: `${prefix}-${check}`, class: style }, mark, ...texts);
}

/// The side panel can cover the list, so it repeats what is critical.
function draw(facts) {
  const critical = facts.filter((it) => it.status === "CRITICAL");
  for (const [id, prefix, shown] of [["health", "fact", facts], ["detail-health", "detail-fact", critical]]) {
    const [list, drawn] = [byId(id), JSON.stringify(shown)];
    if (list.drawn !== drawn) list.replaceChildren(...shown.map((it) => item(it, prefix)));
    list.drawn = drawn;
  }
}

export function showHealth({ mesh, findings, truncated = [] }) {
  const facts = new Map();
  for (const finding of findings) {
    const { check, status, text } = finding;
    if (!facts.has(check)) facts.set(check, { check, status, parts: [] });
    facts.get(check).parts.push({ text, href: target(finding, mesh) });
  }
  for (const check of truncated) facts.get(check).parts.push({ text: "and more", href: target({ check }, mesh) });
  const isHealthy = findings.every((it) => it.status === "OK");
  draw([...(isHealthy ? goodNews(mesh) : []), ...facts.values()]);
}

export function showUnknown() {
  draw([{ check: "node", status: "CRITICAL", parts: [{ text: "this node does not answer, so the state of the mesh is unknown" }] }]);
}
