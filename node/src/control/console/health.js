// The findings that the nodes report, the worst first. The console adds none of its own, except
// that it has no data.

import { byId, make, plural, setText } from "./draw.js";
import { button, href } from "./parts.js";

/// The levels, the worst first, with their marks. `unknown` stands for a level of a newer node.
const MARKS = { critical: "✕", unknown: "?", warning: "!", minor: "•", muted: "◦" };
const LEVELS = Object.keys(MARKS);

/// How many findings a list shows at first. More would fill the screen.
const SHOWN = 4;

/// The worst first. The sort is stable, so the node's order holds within a level.
const sorted = (findings) => findings
  .map((it) => (it.muted ? { ...it, level: "muted" } : it))
  .sort((one, other) => LEVELS.indexOf(one.level) - LEVELS.indexOf(other.level));

/// Those about one node, queue or service, the worst first.
export const findingsAbout = (findings, about, subject) =>
  sorted(findings.filter((it) => it.about === about && it.subject === subject));

/// Adds the mark and the colour of the worst of these findings to a cell with a link.
export function marked(cell, findings) {
  const [worst] = findings;
  if (!worst) return cell;
  const mark = `${MARKS[worst.level]} `;
  return {
    text: mark + cell.text,
    class: `${cell.class ?? ""} ${worst.level}`,
    title: findings.map((it) => it.text).join("\n"),
    make: () => make("span", {}, mark, cell.make()),
  };
}

/// The page of its subject, or else that of the node that reports it.
function target({ about, subject, node }, members) {
  if (about === "queue" || about === "service") return subject ? href(about, subject) : href(`${about}s`, "");
  const name = about === "node" && members.has(subject) ? subject : node;
  return members.has(name) ? href("node", name) : null;
}

/// At most `SHOWN` findings. Each kind gets a place before any gets a second, but minor and muted
/// ones only get the places that are left.
function firstOf(findings) {
  const kinds = findings.filter((it, at) => findings.findIndex(({ name }) => name === it.name) === at);
  const ranked = [...new Set([...kinds, ...findings])];
  const rank = (it) => ["minor", "muted"].indexOf(it.level);
  const chosen = ranked.sort((one, other) => rank(one) - rank(other)).slice(0, SHOWN);
  return findings.filter((it) => chosen.includes(it));
}

function byLevel(findings) {
  const counts = LEVELS.map((level) => [findings.filter((it) => it.level === level).length, level]);
  return counts.filter(([many]) => many).map((it) => it.join(" ")).join(", ");
}

/// One finding. Its elements stay while its numbers change, so that its links keep the focus.
class Item {
  constructor() {
    [this.level, this.text, this.remedy] = [make("strong"), make("a", { class: "text" }), make("span")];
    this.runbook = make("a", { class: "runbook" }, "Runbook");
    this.element = make("li", {}, this.level, " ", this.text, make("p", {}, this.remedy, " ", this.runbook));
  }

  show({ name, subject, level, text, remedy, runbook }, page) {
    this.element.className = level;
    this.element.dataset.finding = name;
    setText(this.level, `${MARKS[level]} ${level}`);
    this.level.title = subject ? `${name}:${subject}` : name;
    setText(this.text, text);
    if (page) this.text.href = page;
    else this.text.removeAttribute("href");
    this.runbook.href = `runbook#${runbook}`;
    if (remedy === this.drawn) return;
    this.drawn = remedy;
    const parts = remedy.split("`").map((it, at) => (at % 2 ? make("code", {}, it) : it));
    this.remedy.replaceChildren("Remedy: ", ...parts, ".");
  }
}

class List {
  constructor(id) {
    this.items = new Map();
    this.list = make("ul");
    this.toggle = button("", () => {
      this.isOpen = !this.isOpen;
      this.show(...this.last);
    });
    this.unlisted = make("span", {}, " There are more: ", make("code", {}, "zmesh doctor"), " lists them.");
    byId(id).append(this.list, make("div", { class: "rest" }, this.toggle, this.unlisted));
    this.show([], new Set());
  }

  show(findings, members, isTruncated = false) {
    this.last = [findings, members, isTruncated];
    const first = firstOf(findings);
    const items = new Map();
    for (const finding of this.isOpen ? findings : first) {
      // A node can report several findings with one name and subject.
      let key = JSON.stringify([finding.name, finding.subject, finding.node]);
      while (items.has(key)) key += "+";
      items.set(key, this.items.get(key) ?? new Item());
      items.get(key).show(finding, target(finding, members));
    }
    if ([...items.keys()].join() !== [...this.items.keys()].join()) {
      this.list.replaceChildren(...[...items.values()].map((it) => it.element));
    }
    this.items = items;
    const rest = findings.filter((it) => !first.includes(it));
    this.toggle.hidden = !rest.length;
    this.toggle.setAttribute("aria-expanded", Boolean(this.isOpen));
    setText(this.toggle, this.isOpen ? "Show fewer" : `Show ${rest.length} more (${byLevel(rest)})`);
    this.unlisted.hidden = !isTruncated || (rest.length > 0 && !this.isOpen);
  }
}

function allIsWell({ nodes, edges }, hasMuted) {
  const links = nodes.reduce((all, it) => all + it.overview.links_up, 0);
  const facts = [`${plural(nodes.length, "member", "members")} alive`];
  if (nodes.length > 1) facts.push(`${plural(links, "link", "links")} up`);
  if (edges?.uplink?.hub_node) facts.push(`uplink to ${edges.uplink.hub_node} online`);
  return `✓ No findings${hasMuted ? " except muted ones" : ""}: ${facts.join(", ")}`;
}

const NO_DATA = {
  name: "node_silent",
  level: "critical",
  text: "this node sends no data, so the state of the mesh is unknown",
  remedy: "check that it runs, or open the console of another member",
  runbook: "zmeshnodedown",
};

export class Health {
  constructor() {
    [this.main, this.panel] = [new List("health"), new List("detail-health")];
    [this.findings, this.members] = [[], new Set()];
    this.select();
  }

  show({ mesh, findings, truncated = [] }) {
    this.members = new Set(mesh.members.map((it) => it.name));
    this.draw(sorted(findings), truncated.length > 0);
    if (findings.some((it) => !it.muted)) return;
    const hasData = mesh.nodes.length > 0 && mesh.nodes.every((it) => it.overview);
    this.say(hasData ? allIsWell(mesh, findings.length > 0) : "No findings, but the data of some members is missing", hasData);
  }

  showUnknown() {
    this.draw([NO_DATA], false);
  }

  draw(findings, isTruncated) {
    this.findings = findings;
    if (findings.some((it) => !it.muted)) this.say("", false);
    this.main.show(findings, this.members, isTruncated);
    this.drawPanel();
  }

  say(text, isGood) {
    setText(byId("verdict"), text);
    byId("verdict").classList.toggle("good", isGood);
  }

  /// Names the subject of the side panel. Its page may know findings that the summary leaves out.
  select(about, subject, known = []) {
    this.selected = { about, subject, known };
    this.drawPanel();
  }

  /// The side panel can cover the list, so it repeats what is critical.
  drawPanel() {
    const { about, subject, known } = this.selected;
    const isOwn = (it) => Boolean(subject) && target(it, this.members) === href(about, subject);
    const own = this.findings.filter(isOwn);
    const more = known.filter((it) => !own.some(({ name }) => name === it.name));
    const critical = this.findings.filter((it) => it.level === "critical" && !isOwn(it));
    this.panel.show([...sorted([...own, ...more]), ...critical], this.members);
  }
}
