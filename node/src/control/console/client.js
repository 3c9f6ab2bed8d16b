// The page of one client connection.

import { bytes, count, make, nodeLink, rows, seconds, slowness, table } from "./draw.js";
import { acting, api, button, call, linkCell, outcome, right, terms, toolbar } from "./parts.js";

const PROTOCOLS = { http: "HTTP", websocket: "WebSocket" };

const prefixesOf = ({ prefixes = [] }) => prefixes.map((it) => it || "(everything)");

/// What a client subscribes to and works for. Older nodes do not say.
export function roleCell(client) {
  const roles = [["subscribes to", prefixesOf(client)], ["works for", client.work_queues], ["serves", client.services]];
  const lines = roles.filter(([, names]) => names?.length).map(([verb, names]) => `${verb} ${names.join(", ")}`);
  return { text: `${lines.join("; ") || "–"}${client.truncated ? ", and more" : ""}`, class: "long" };
}

export function stateCell(client) {
  const text = slowness(client) || (client.paused && "! throttled");
  return text ? { text, class: "bad" } : { text: "connected" };
}

export class ClientPage {
  /// The name is `ID@NODE`.
  constructor(name, parent) {
    const [id, ...node] = name.split("@");
    [this.id, this.node] = [Number(id), node.join("@")];
    this.name = name;
    this.title = `Client ${id} at ${this.node}`;
    this.facts = make("dl");
    const part = (title, headings) => {
      const { frame, body } = table(title, headings);
      return { body, section: make("section", { hidden: "" }, make("h3", {}, title), frame) };
    };
    this.queue = part("Its buffer", ["Prefix", "When full", ">Messages", ">Bytes", ">Limit", ">Dropped"]);
    this.work = part("Works for", ["Name", "Kind", ">In flight", ">Credit"]);
    this.denied = part("Denied", ["Right", ">Times", "First names"]);
    const place = make("p", {}, "Connected to ", nodeLink(this.node));
    const { line, report } = outcome();
    const question = "Disconnect this client? The messages in its buffer are lost, and it may connect again.";
    this.button = button("Disconnect", () => confirm(question) && report(() => this.disconnect()));
    this.button.disabled = true;
    parent.append(toolbar(place, acting(this.button)), line, this.facts, this.queue.section, this.work.section, this.denied.section);
  }

  async disconnect() {
    await call(api("connections", { node: this.node, id: this.id, peer: this.seen.peer }), { method: "DELETE" });
    return "disconnected";
  }

  ask() {
    const { name, node } = this;
    const queries = [{ kind: "clients", name, node }, { kind: "services", worker: name }, { kind: "queues", worker: name }];
    return Promise.all(queries.map((it) => call(api("search", it))));
  }

  show([clients, services, queues]) {
    const client = clients.items[0]?.connection;
    if (!client && clients.silent.includes(this.node)) throw new Error(`${this.node} does not answer`);
    // After a restart of the node, another client can have the id.
    const seen = this.seen ?? client;
    this.hasEnded ||= !client || client.peer !== seen.peer || client.age_seconds < seen.age_seconds;
    this.button.disabled = this.hasEnded;
    if (this.hasEnded) {
      for (const it of [this.queue, this.work, this.denied]) it.section.hidden = true;
      terms(this.facts, [["State", "this connection has ended"], ["Address", seen?.peer ?? "unknown"]]);
      return;
    }
    this.seen = client;
    const own = (kind) => ({ name, workers }) =>
      workers.filter((it) => it.node === this.node && it.id === this.id).map((it) => ({ ...it, kind, name }));
    const work = [...services.items.flatMap(own("service")), ...queues.items.flatMap(own("queue"))];
    const protocol = PROTOCOLS[client.protocol] ?? `ZMTP ${client.zmtp}`;
    const role = client.delivers ? "active" : "passive";
    terms(this.facts, [
      ["State", stateCell(client).text],
      ["Address", client.peer],
      ["Program", [client.program?.name, client.program?.pid && `pid ${client.program.pid}`, client.program?.library].filter(Boolean).join(", ") || "unknown"],
      ["Socket", `${client.socket_type} over ${protocol}${client.encrypted ? ", encrypted" : ""}`],
      ["Connected for", seconds(client.age_seconds)],
      ["Rights of", client.client ?? "no named client"],
      ["Failover name", client.name ? `${client.name}, ${role}` : "none"],
      ["Endpoint", client.endpoint ?? "client port"],
      ["Role", roleCell(client).text],
      ["Subscriptions", count(client.subscriptions)],
      ["Published", count(client.taken_messages)],
      ["Delivered", count(client.delivered_messages)],
      ["Buffered", `${count(client.queue_messages)}, ${bytes(client.queue_bytes)}`],
      ["Dropped", count(client.dropped_messages)],
    ]);
    const fill = ({ section, body }, items, cells) => {
      section.hidden = !items.length;
      rows(body, items, (it) => JSON.stringify(cells(it).slice(0, 2)), cells);
    };
    fill(this.queue, client.subscriptions ? client.queue : [], (it) => [
      { text: it.prefix || "(no rule)", class: "long" },
      it.policy,
      right(count(it.messages)),
      right(bytes(it.bytes)),
      right(bytes(it.limit_bytes)),
      right(count(it.dropped_messages)),
    ]);
    fill(this.work, work, (it) => [linkCell(it.kind, it.name), it.kind, right(it.outstanding), right(it.credit)]);
    fill(this.denied, Object.entries(client.denied), ([name, times]) => [
      name,
      right(count(times)),
      { text: client.denied_names[name]?.join(", "), class: "long" },
    ]);
  }
}
