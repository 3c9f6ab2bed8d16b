// The details of a node, with its links and clients, or of a topic, with its path. Also opens
// the other pages.

import { stateCell } from "./client.js";
import {
  byId, bytes, clock, count, make, micros, nodeLink, plural, rows, seconds, setText, table,
} from "./draw.js";
import { fold } from "./happened.js";
import { PAGES } from "./pages.js";
import { api, byReason, call as ask, href, linkCell, pause, right, terms as facts } from "./parts.js";

const EVERY_MS = 2000;
const CLIENTS = 50;
const PREFIXES = 100;

const heading = (text) => make("h3", {}, text);

export class Detail {
  constructor(health) {
    this.health = health;
    this.what = null;
    this.name = "";
    this.mesh = null;
    /// Increases with each opened item, so that a late response is not shown for the next item.
    this.turn = 0;
    this.parts = null;
  }

  /// The node whose details are open.
  get node() {
    return this.what === "node" ? this.name : null;
  }

  open(what, name) {
    this.turn += 1;
    this.page?.close?.();
    this.page = null;
    if (!this.what) this.from = document.activeElement;
    [this.what, this.name] = [what ?? null, name ?? ""];
    this.health.select(what, name);
    byId("detail").hidden = !what;
    document.body.classList.toggle("open", Boolean(what));
    if (!what) {
      if (this.from?.isConnected) this.from.focus();
      this.from = null;
      return;
    }
    byId("detail-body").replaceChildren();
    byId("detail-body").classList.remove("old");
    if (PAGES[what]) this.page = new PAGES[what](name, byId("detail-body"), () => this.look((this.turn += 1)), what);
    else this.parts = what === "node" ? this.nodeParts() : this.topicParts();
    setText(byId("detail-title"), this.page?.title ?? `${what === "node" ? "Node" : "Topic"} ${name}`);
    const asks = !this.page || this.page.ask;
    setText(byId("detail-say"), asks ? "Loading…" : "");
    if (what === "topic") byId("topic").value = name;
    byId("detail-title").focus();
    if (asks) this.look(this.turn);
  }

  async look(turn) {
    if (document.hidden) {
      setTimeout(() => turn === this.turn && this.look(turn), EVERY_MS);
      return;
    }
    let [said, delay] = ["", this.page?.everyMs ?? EVERY_MS];
    try {
      const answer = await (this.page?.ask() ?? (this.what === "node" ? this.askNode() : this.askTopic()));
      if (turn !== this.turn) return;
      byId("detail-body").classList.remove("old");
      delay = pause(answer, delay, this.page?.longestPauseMs);
      if (this.page?.findings) this.health.select(this.what, this.name, this.page.findings(answer));
      if (this.page) this.page.show(answer);
      else if (this.what === "node") this.showNode(answer);
      else this.showTopic(answer);
    } catch (error) {
      if (turn !== this.turn) return;
      byId("detail-body").classList.add("old");
      this.health.select(this.what, this.name);
      said = `✕ No data: ${error.message}. Retrying.`;
    }
    setText(byId("detail-say"), said);
    setTimeout(() => turn === this.turn && this.look(turn), delay);
  }

  nodeParts() {
    const parts = {
      facts: make("dl"),
      links: table("Links of the node", ["Link to", "State", ">RTT", ">Messages", ">Bytes", ">Buffered", ">Sessions"]),
      clients: table("Clients of the node", [
        "Client", "Type", "State", ">Buffered", ">Messages", ">Dropped", ">Published", ">Delivered", "When full", ">Age",
      ]),
      clientsTitle: heading("Clients"),
      prefixes: table("Subscriptions of the node", ["Prefix", ">Clients", "Known to all members"]),
      prefixesTitle: heading("Subscriptions"),
    };
    parts.live = make(
      "div", { hidden: "" }, heading("Links"), parts.links.frame, parts.clientsTitle, parts.clients.frame,
      parts.prefixesTitle, parts.prefixes.frame,
    );
    parts.absent = make("div");
    byId("detail-body").append(parts.facts, parts.live, parts.absent);
    return parts;
  }

  askNode() {
    const node = this.name;
    const isKnown = this.mesh?.members.some((it) => it.name === node);
    if (isKnown && !this.mesh.nodes.some((it) => it.name === node && it.overview)) return null;
    const paths = ["node", "links", "subscriptions"].map((path) => api(path, { node }));
    return Promise.all([...paths, api("search", { kind: "clients", node, limit: CLIENTS })].map((it) => ask(it)));
  }

  /// What the others know about a node that does not answer.
  showAbsent() {
    const { parts, mesh, name } = this;
    const member = mesh.members.find((it) => it.name === name);
    const error = mesh.nodes.find((it) => it.name === name)?.error;
    facts(parts.facts, [
      ["State", error ? `${member.state}, no response: ${error}` : member.state],
      ["Started", new Date(member.epoch).toLocaleString()],
      ["Clients and HTTP", member.client],
      ["Gossip", member.gossip],
      ["Links", member.link],
      ["Weight, zone", `${member.weight}, ${member.zone || "none"}`],
    ]);
    const events = fold(mesh.events.filter((it) => it.subject === name));
    parts.live.hidden = true;
    const lines = events.map((it) => make("div", {}, make("time", {}, clock(it.at)), ` ${it.text}`));
    parts.absent.replaceChildren(heading("Events"), ...lines);
  }

  showNode(answers) {
    if (!answers) return this.showAbsent();
    const [node, { links }, { subscriptions }, clients] = answers;
    const { parts } = this;
    parts.live.hidden = false;
    parts.absent.replaceChildren();
    const member = this.mesh?.members.find((it) => it.name === this.name);
    facts(parts.facts, [
      ["State", node.state],
      ["Version", node.version],
      ["Up for", seconds(node.uptime_seconds)],
      ["Clients and HTTP", node.client],
      ["Gossip", node.gossip],
      ["Links", node.link],
      ["View", `${node.view_hash}, ${plural(node.view_size, "member", "members")}`],
      ["Partitions", node.partitions],
      ["Weight, zone", `${member?.weight ?? "–"}, ${member?.zone || "none"}`],
      ["Unacked messages", bytes(node.undone_bytes)],
      ["Dropped since start", byReason(node.dropped_messages)],
      ["Connections closed", byReason(node.closed_connections)],
      ...this.work(),
    ]);
    rows(parts.links.body, links, (it) => it.peer, (it) => [
      { text: it.peer, make: () => nodeLink(it.peer) },
      it.state === "up" && !it.relay ? "✓ up" : { text: it.relay ? `! via ${it.relay}` : `✕ ${it.state}`, class: "bad" },
      right(micros(it.rtt_us)),
      right(count(it.messages)),
      right(bytes(it.bytes)),
      right(bytes(it.pending_bytes)),
      right(it.sessions),
    ]);
    this.showClients(clients);
    const listed = subscriptions.slice(0, PREFIXES);
    this.heads(parts.prefixesTitle, "Subscriptions", subscriptions.length, listed.length);
    rows(parts.prefixes.body, listed, (it) => it.prefix, (it) => [
      { text: it.prefix || "(everything)", class: "long" },
      right(it.connections),
      it.ready ? "✓ yes" : { text: "not yet", class: "bad" },
    ]);
  }

  /// Requests, tasks and last values of a node.
  work() {
    const overview = this.mesh?.nodes.find((it) => it.name === this.name)?.overview;
    if (!overview) return [];
    const { requests, tasks, kept, disk, moving } = overview;
    return [
      ["Requests in flight", count(requests.in_flight)],
      ["Requests failed", byReason(requests.failed_total)],
      ["Tasks in queues here", `${count(tasks.ready)} waiting, ${count(tasks.given)} in flight`],
      ["Dead letters here", count(tasks.dead)],
      ["Uncommitted tasks", count(tasks.untaken)],
      ["Last values here", `${plural(kept.topics, "topic", "topics")}, ${bytes(kept.bytes)} of ${bytes(kept.limit_bytes)}`],
      ["Last values evicted", count(kept.evicted_total)],
      ["Data left to move", bytes(moving?.bytes ?? 0)],
      ["Disk", disk ? (disk.error ?? `${bytes(disk.file_bytes)} used`) : "none"],
    ];
  }

  heads(title, what, all, shown) {
    const most = all > shown ? `, first ${shown} shown` : "";
    setText(title, `${what} (${all}${most})`);
  }

  showClients({ items, total }) {
    const { clients, clientsTitle } = this.parts;
    this.heads(clientsTitle, "Clients", total, items.length);
    rows(clients.body, items, (it) => it.name, ({ name, connection: it }) => [
      { ...linkCell("client", name, it.peer), class: "" },
      it.socket_type,
      stateCell(it),
      right(bytes(it.queue_bytes)),
      right(count(it.queue_messages)),
      right(count(it.dropped_messages)),
      right(count(it.taken_messages)),
      right(count(it.delivered_messages)),
      // Messages for other clients are never dropped.
      /SUB/.test(it.socket_type) ? it.queue_policy : "–",
      right(seconds(it.age_seconds)),
    ]);
  }

  topicParts() {
    const parts = {
      why: make("p"),
      way: make("ol", { class: "way" }),
      nodes: table("The topic at every node", [
        "Node", ">Subscribers", "Prefixes", "Clients", "Sends to", "When full", ">Unacked", "Last drop",
      ]),
      at: make("p", { class: "quiet" }),
    };
    byId("detail-body").append(
      make("p", {}, make("a", { href: href("messages", this.name) }, "Show its messages")),
      heading("Path"), parts.why, parts.way, heading("At each node"), parts.nodes.frame, parts.at,
    );
    return parts;
  }

  askTopic() {
    return ask(api("explain", { topic: this.name }));
  }

  showTopic(explain) {
    const { parts } = this;
    const { nodes, owner } = explain;
    const isDirect = nodes.some((it) => it.order === "publisher");
    const next = explain.successors.slice(0, 3).join(", ");
    const listed = this.mesh?.nodes
      .flatMap((node) => node.overview?.topics ?? [])
      .find((topic) => topic.topic === explain.topic);
    const cut = listed && listed.partition !== explain.partition
      ? " The list contains a longer or binary topic, and only its first part is explained here." : "";
    const byOwner =
      `One order for all publishers, through the topic's owner ${owner}: ${explain.why}. ` +
      `${next ? `Next owners: ${next}.` : "There is no other node."}`;
    setText(parts.why, `${isDirect ? "Each publisher's messages stay in order." : byOwner}${cut}`);
    const wanting = nodes.filter((it) => it.subscribers);
    const who = wanting.slice(0, 12).map((it) => `${it.name} (${it.subscribers})`);
    if (wanting.length > 12) who.push(`and ${wanting.length - 12} more`);
    const receivers = (explain.groups ?? []).map((it) => `group ${it}`);
    if (explain.followers) receivers.push(`followers (${explain.followers})`);
    if (who.length) receivers.unshift(`Subscribers at ${who.join(", ")}`);
    const steps = [
      "The publisher's node",
      ...(isDirect ? [] : [`${owner}, the owner`]),
      receivers.join("; ") || "No subscribers",
    ];
    const drawn = JSON.stringify(steps);
    if (parts.drawn !== drawn) parts.way.replaceChildren(...steps.map((step) => make("li", {}, step)));
    parts.drawn = drawn;
    const first = [...nodes].sort((one, other) => other.subscribers - one.subscribers);
    rows(parts.nodes.body, first, (it) => it.name, (it) => this.topicAt(it, owner));
    setText(parts.at, `Updated at ${clock(Date.now())}`);
  }

  topicAt(it, owner) {
    const name = { text: it.name, make: () => nodeLink(it.name) };
    if (it.error) {
      const bad = { text: `✕ no data: ${it.error}`, class: "bad" };
      return [name, "", bad, "", "", "", "", ""];
    }
    const drop = it.last_drop;
    const more = it.subscribers > it.clients.length ? ", …" : "";
    return [
      name,
      right(it.subscribers),
      { text: it.prefixes.map((prefix) => prefix || "(everything)").join(", ") || "–", class: "long" },
      { text: it.clients.length ? it.clients.join(",\n") + more : "–", class: "lines" },
      this.sendsTo(it, owner),
      it.queue_policy,
      right(it.moving ? `${it.undone_messages}, moving` : it.undone_messages),
      drop ? { text: `${drop.reason}, ${seconds(drop.seconds_ago)} ago`, class: "long bad" } : "none",
    ];
  }

  /// Where a node sends the messages of this topic. With one order, this is the owner, unless the
  /// link to it is down, or the node sees another owner.
  sendsTo(it, owner) {
    if (it.order === "publisher") return "directly";
    if (it.sends_to && it.sends_to !== it.owner) {
      return { text: `${it.sends_to}: link to ${it.owner} is down`, class: "long bad" };
    }
    return it.owner === owner ? it.owner : { text: `≠ ${it.owner}`, class: "bad" };
  }
}
