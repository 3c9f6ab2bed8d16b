// The main page: rates, members, ring, links, topics, slow subscribers, events.

import * as draw from "./draw.js";
import { Edges } from "./edges.js";
import { Endpoints } from "./endpoints.js";
import { fold } from "./happened.js";
import { findingsAbout, marked } from "./health.js";
import { Links } from "./links.js";
import { clientName, linkCell } from "./parts.js";
import { showPicture } from "./picture.js";
import { LOOK_BACK_MS } from "./rates.js";
import { Work } from "./work.js";

const { byId, bytes, count, make, micros, percent, rows, seconds, setText, spaced, table } = draw;

/// This name is not shown, because it means that the cluster has no name.
const DEFAULT_CLUSTER = "zmesh";

/// The filter appears with this number of members.
const FILTER_FROM = 13;

const STATES = { alive: "●", suspect: "◐", dead: "✕", left: "○" };

/// A histogram only tells the bucket of a time, not the time itself.
function latency(value, bounds) {
  const bound = (it) => micros(it).replace(".0 ", " ");
  return value === Infinity ? `> ${bound(bounds.at(-1))}` : `≤ ${bound(value)}`;
}

/// How full a node's memory or disk is, in tenths. Finer steps would keep moving the rows.
function fullness({ overview }) {
  const { memory_bytes: memory, memory_limit_bytes: limit, disk } = overview ?? {};
  const shares = [memory / limit, disk?.file_bytes / (disk?.file_bytes + (disk?.free_bytes ?? Infinity))];
  return Math.floor(10 * Math.max(0, ...shares.filter(Number.isFinite)));
}

const CHARTS = [
  ["taken", "Published", (value) => `${count(value)}/s`],
  ["delivered", "Delivered", (value) => `${count(value)}/s`],
  ["dropped", "Dropped", (value) => `${count(value)}/s`],
  ["p50", "Latency p50", latency],
  ["p99", "Latency p99", latency],
];

/// Charts of requests and tasks, shown if there are any.
const WORK_CHARTS = [
  ["requests", "Requests", (value) => `${count(value)}/s`],
  ["failed", "Requests failed", (value) => `${count(value)}/s`],
  ["answered99", "Request latency p99", latency],
  ["tasks", "Tasks done", (value) => `${count(value)}/s`],
  ["waiting", "Tasks waiting", count],
];

/// Charts in which anything above zero is bad.
const BAD = new Set(["dropped", "failed"]);

const MEMBERS = [
  "Name", "State", "Share of ring", ">RTT", ">Clients", ">Published/s", ">Delivered/s",
  ">Dropped/s", ">Requests/s", ">Pushed/s", ">Buffered", ">Links", ">Up for",
];

const number = (text, bad) => ({ text, class: bad ? "number bad" : "number" });

export class Page {
  constructor(rates) {
    this.rates = rates;
    this.mesh = null;
    this.selected = null;
    this.links = new Links();
    this.work = new Work();
    this.edges = new Edges();
    this.endpoints = new Endpoints();
    const put = (id, label, headings) => {
      const made = table(label, headings);
      byId(id).append(made.frame);
      return made.body;
    };
    this.members = put("members", "Members", MEMBERS);
    this.resources = put("resources", "Resources", ["Node", "Zone", ">Memory", ">Processor", ">Disk used", ">Disk free"]);
    this.topics = put("topics", "Topics", ["Topic", "Publishers at", ">Messages/s", ">Bytes/s"]);
    this.slow = put("slow", "Slow subscribers", [
      "Client", "At", "State", ">Buffered", ">Messages", ">Dropped", "When full",
    ]);
    const charts = [...CHARTS, ...WORK_CHARTS];
    this.charts = new Map(charts.map(([name, title]) => [name, this.chart(title)]));
  }

  /// The node that sends the data.
  get node() {
    return this.mesh?.node ?? "";
  }

  chart(title) {
    const value = make("strong", {}, "–");
    const picture = document.createElementNS("http://www.w3.org/2000/svg", "svg");
    for (const [name, text] of [
      ["viewBox", "0 0 120 30"], ["preserveAspectRatio", "none"], ["aria-hidden", "true"],
    ]) picture.setAttribute(name, text);
    const top = make("small");
    const heading = make("h3", {}, title);
    const whole = make("div", { class: "chart" }, heading, value, picture, top);
    byId("rates").append(whole);
    return { whole, value, picture, top };
  }

  show(mesh, findings, selected) {
    this.mesh = mesh;
    this.findings = findings;
    this.selected = selected;
    this.again();
  }

  select(node) {
    this.selected = node;
    if (this.mesh) this.again();
  }

  /// Draws the last data again.
  again() {
    const { mesh } = this;
    if (!mesh) return;
    const cluster = mesh.cluster === DEFAULT_CLUSTER ? "" : mesh.cluster;
    setText(byId("cluster"), cluster);
    document.title = `zmesh ${cluster}`.trim();
    this.overviews = new Map(mesh.nodes.map((node) => [node.name, node]));
    this.views = this.groupViews();
    this.work.show(mesh, this.findings);
    this.edges.show(mesh);
    this.endpoints.show(mesh);
    showPicture(mesh);
    this.showResources();
    this.showCharts();
    this.showMembers();
    draw.ring(byId("ring"), mesh.members, this.selected);
    this.links.show(mesh);
    this.showTopics();
    this.showSlow();
    this.showEvents();
  }

  /// Names of nodes by the view hash that they hold, the most nodes first.
  groupViews() {
    const views = new Map();
    for (const { name, overview } of this.mesh.nodes) {
      if (!overview) continue;
      const hash = overview.node.view_hash;
      views.set(hash, [...(views.get(hash) ?? []), name]);
    }
    return [...views].sort(([, one], [, other]) => other.length - one.length);
  }

  showCharts() {
    const { history, latest, bounds } = this.rates;
    const now = this.mesh.at_ms;
    // The history begins when the page is opened.
    const from = history[0]?.at ?? now;
    const watched = Math.round((now - from) / 1000);
    const period = now - from > 0.95 * LOOK_BACK_MS ? seconds(LOOK_BACK_MS / 1000) : `${watched} s`;
    for (const [name] of WORK_CHARTS) {
      this.charts.get(name).whole.hidden = !Work.any(this.mesh);
    }
    for (const [name, , format] of [...CHARTS, ...WORK_CHARTS]) {
      const { value, picture, top } = this.charts.get(name);
      const points = history.map((one) => [one.at, one[name]]);
      const shown = latest ? latest[name] : null;
      setText(value, shown === null ? "–" : format(shown, bounds));
      value.classList.toggle("bad", BAD.has(name) && shown > 0);
      draw.spark(picture, points, from, now);
      const known = points.map(([, one]) => one).filter((one) => one !== null);
      setText(top, known.length && watched ? `highest in ${period}: ${format(Math.max(...known), bounds)}` : "no data");
    }
  }

  showMembers() {
    const { members } = this.mesh;
    const many = members.length >= FILTER_FROM;
    byId("filter-label").hidden = !many;
    const filter = many ? byId("filter").value.trim().toLowerCase() : "";
    const shown = members
      .filter((it) => `${it.name} ${this.state(it).text} ${it.zone}`.toLowerCase().includes(filter))
      .sort((one, other) => this.rank(one) - this.rank(other));
    setText(byId("members-title"), many ? `Members (${members.length})` : "Members");
    const all = members.reduce((sum, member) => sum + member.partitions, 0) || 1;
    // Relative to the largest share. Otherwise the bars would be invisible with a hundred members.
    this.most = Math.max(...members.map((member) => member.partitions), 1) / all;
    rows(this.members, shown, (it) => it.id, (it) => this.member(it, it.partitions / all));
  }

  /// Members that do not answer come first, and then those with findings.
  rank(member) {
    if (this.state(member).bad) return 0;
    return findingsAbout(this.findings, "node", member.name).length ? 1 : 2;
  }

  /// The state of a member as text, and whether it has stopped answering.
  state(member) {
    const { error, overview } = this.overviews.get(member.name) ?? {};
    const mark = STATES[member.state] ?? "?";
    if (error) return { text: `${mark} ${member.state}, no response`, bad: true, title: error };
    const phase = overview?.node.state ?? "ready";
    const more = member.state === "alive" && phase !== "ready" ? `, ${phase}` : "";
    const standby = member.standby ? `, ${member.in_view ? "" : "standby: "}${spaced(member.standby)}` : "";
    const bad = member.state === "dead" || member.state === "suspect";
    return { text: `${mark} ${member.state}${more}${standby}`, bad };
  }

  member(member, share) {
    const overview = this.overviews.get(member.name)?.overview;
    const rates = this.rates.nodes.get(member.name);
    const state = this.state(member);
    const odd = overview && this.views.length > 1 && overview.node.view_hash !== this.views[0][0];
    const view = odd ? `, other view ${overview.node.view_hash.slice(0, 6)}` : "";
    const waiting = overview ? overview.queued_bytes + overview.link_pending_bytes : null;
    const down = overview?.links_down.length ?? 0;
    const links = overview && (down ? `! ${overview.links_up} of ${overview.links_up + down}` : overview.links_up);
    const chosen = member.name === this.selected ? "chosen" : "";
    const findings = findingsAbout(this.findings, "node", member.name);
    return [
      marked({ text: member.name, class: chosen, make: () => draw.nodeLink(member.name) }, findings),
      { text: state.text + view, class: state.bad || odd ? "bad" : findings[0]?.level ?? `state-${member.state}`, title: state.title },
      { text: percent(share), bar: share / this.most },
      number(member.me ? "here" : micros(member.rtt_us)),
      number(overview ? count(overview.node.connections) : "–"),
      number(count(rates?.taken)),
      number(count(rates?.delivered)),
      number(rates?.dropped > 0 ? `! ${count(rates.dropped)}` : count(rates?.dropped), rates?.dropped > 0),
      number(count(rates?.requests)),
      number(count(rates?.pushed)),
      number(waiting === null ? "–" : bytes(waiting)),
      number(links ?? "–", down),
      number(overview ? seconds(overview.node.uptime_seconds) : "–"),
    ];
  }

  showResources() {
    const size = (value) => (Number.isFinite(value) ? bytes(value) : "–");
    const zones = new Map(this.mesh.members.map((it) => [it.name, it.zone]));
    const ranks = new Map(this.mesh.members.map((it) => [it.name, this.rank(it)]));
    const rank = (node) => (node.overview?.disk?.error ? 0 : (ranks.get(node.name) ?? 0));
    const nodes = this.mesh.nodes.toSorted((one, other) => rank(one) - rank(other) || fullness(other) - fullness(one));
    rows(this.resources, nodes, (it) => it.name, ({ name, overview }) => {
      const { memory_bytes: memory, memory_limit_bytes: limit, disk } = overview ?? {};
      const cpu = this.rates.nodes.get(name)?.cpu;
      return [
        { text: name, make: () => draw.nodeLink(name) },
        zones.get(name) || "–",
        number(`${size(memory)}${limit ? ` of ${bytes(limit)}` : ""}`),
        { ...number(Number.isFinite(cpu) ? percent(cpu) : "–"), title: "100 % is one core" },
        number(disk?.error ? "! failing" : size(disk?.file_bytes), disk?.error),
        number(size(disk?.free_bytes)),
      ];
    });
  }

  showTopics() {
    // Adds up the rates of all nodes with publishers of a topic.
    const topics = new Map();
    for (const { name, overview } of this.mesh.nodes) {
      for (const topic of overview?.topics ?? []) {
        const sum = topics.get(topic.topic) ?? { ...topic, messages_per_second: 0, bytes_per_second: 0, by: [] };
        sum.messages_per_second += topic.messages_per_second;
        sum.bytes_per_second += topic.bytes_per_second;
        sum.by.push(name);
        topics.set(topic.topic, sum);
      }
    }
    const all = [...topics.values()];
    all.sort((one, other) => other.messages_per_second - one.messages_per_second);
    const top = all.slice(0, 20);
    byId("topics").classList.toggle("empty", !top.length);
    rows(this.topics, top, (it) => it.topic, (it) => [
      { text: it.topic, make: () => draw.topicLink(it.topic), class: "long" },
      { text: it.by.join(", "), class: "long" },
      number(count(it.messages_per_second)),
      number(bytes(it.bytes_per_second)),
    ]);
  }

  showSlow() {
    const all = this.mesh.nodes.flatMap(({ name, overview }) =>
      (overview?.slow ?? []).map((client) => ({ ...client, node: name })),
    );
    all.sort((one, other) => other.queue_bytes - one.queue_bytes);
    byId("slow").classList.toggle("empty", !all.length);
    rows(this.slow, all.slice(0, 50), (it) => `${it.node} ${it.id}`, (it) => [
      linkCell("client", clientName(it.node, it.id), it.peer),
      { text: it.node, make: () => draw.nodeLink(it.node) },
      { text: draw.slowness(it), class: "bad" },
      number(bytes(it.queue_bytes)),
      number(count(it.queue_messages)),
      number(count(it.dropped_messages)),
      it.queue_policy,
    ]);
  }

  showEvents() {
    const list = byId("events");
    const lines = fold(this.mesh.events).slice(0, 60);
    const drawn = JSON.stringify(lines);
    if (list.drawn === drawn) return;
    list.drawn = drawn;
    const items = lines.map(({ at, bad, text }) => {
      const time = make("time", { datetime: new Date(at).toISOString() }, draw.clock(at));
      return make("li", { class: bad ? "bad" : null }, time, ` ${bad ? "! " : ""}${text}`);
    });
    list.replaceChildren(...items);
  }
}
