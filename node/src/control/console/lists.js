// All queues, services or clients of the mesh. The node searches and sorts, and sends one page.

import { bytes, count, make, rows, seconds, setText, slowness, table } from "./draw.js";
import { api, button, call, href, linkCell, right, toolbar } from "./parts.js";
import { queueState } from "./work.js";

const PAGE = 50;

/// The search begins when no key was pressed for this long.
const TYPING_MS = 250;

const exact = (number) => number.toLocaleString("en");
const state = (problem) => (problem ? { text: problem, class: "bad" } : "✓");
const nodeCell = (name) => ({ ...linkCell("node", name), class: "" });

/// Each column has a heading, the key by which it sorts, and its cell. Without a key, problems come first.
const KINDS = {
  queues: {
    title: "Work queues",
    sums: (it) => `${exact(it.waiting)} waiting, ${exact(it.delayed)} delayed, ${exact(it.in_flight)} in flight, ${exact(it.dead)} dead`,
    columns: [
      ["Queue", "name", (it) => linkCell("queue", it.name)],
      ["State", "", (it) => state(queueState(it))],
      ["Owner", "node", (it) => nodeCell(it.owner)],
      [">Workers", "workers", (it) => right(count(it.staff.workers))],
      [">Waiting", "waiting", (it) => right(count(it.ready))],
      [">Delayed", "delayed", (it) => right(count(it.delayed))],
      [">In flight", "in_flight", (it) => right(count(it.given))],
      [">Dead", "dead", (it) => right(count(it.dead))],
      [">Size", "bytes", (it) => right(bytes(it.bytes))],
    ],
  },
  services: {
    title: "Services",
    sums: (it) => `${exact(it.waiting)} waiting, ${exact(it.in_flight)} in flight, ${count(it.requests)} requests/s`,
    columns: [
      ["Service", "name", (it) => linkCell("service", it.name)],
      ["State", "", (it) => state(it.failed_per_second ? "! failing" : !it.staff.workers && "! no workers")],
      ["Owner", "node", (it) => nodeCell(it.owner)],
      [">Workers", "workers", (it) => right(count(it.staff.workers))],
      [">Waiting", "waiting", (it) => right(count(it.waiting))],
      [">In flight", "in_flight", (it) => right(count(it.staff.outstanding))],
      [">Requests/s", "requests", (it) => right(count(it.requests_per_second))],
      [">Failed/s", "failed", (it) => right(count(it.failed_per_second))],
    ],
  },
  clients: {
    title: "Clients",
    sums: (it) => `${exact(it.sent)} sent, ${exact(it.received)} received, ${exact(it.dropped)} dropped`,
    columns: [
      ["Client", "name", ({ name, connection: it }) => linkCell("client", name, `${it.socket_type} ${it.peer} ${it.client ?? it.name ?? ""}`.trim())],
      ["State", "", ({ connection: it }) => state(slowness(it) || (it.paused && "! throttled"))],
      ["At", "node", (it) => nodeCell(it.node)],
      [">Sent", "sent", (it) => right(count(it.connection.taken_messages))],
      [">Received", "received", (it) => right(count(it.connection.delivered_messages))],
      [">Waiting", "bytes", (it) => right(bytes(it.connection.queue_bytes))],
      [">Dropped", "dropped", (it) => right(count(it.connection.dropped_messages))],
      [">Age", "age", (it) => right(seconds(it.connection.age_seconds))],
    ],
  },
};

export class ListPage {
  constructor(text, parent, refresh, kind) {
    Object.assign(this, KINDS[kind], { refresh });
    this.query = { kind, text, sort: "", reverse: false, offset: 0, limit: PAGE };
    const turn = (step) => () => this.change({ offset: Math.max(0, this.query.offset + step) });
    [this.back, this.more] = [button("Previous", turn(-PAGE)), button("Next", turn(PAGE))];
    [this.heading, this.totals] = [make("h3"), make("p", { id: "totals" })];
    this.list = table(this.title, this.columns.map(([heading]) => heading));
    this.list.frame.id = "list";
    this.heads = this.list.frame.querySelectorAll("th");
    this.columns.forEach(([, sort], at) => {
      const choose = () => this.change({ sort, reverse: sort === this.query.sort && !this.query.reverse });
      this.heads[at].replaceChildren(button(this.heads[at].textContent, choose));
    });
    parent.append(this.searchField(), this.totals, toolbar(this.heading, this.back, this.more), this.list.frame);
  }

  searchField() {
    const input = make("input", { id: "search", type: "search", autocomplete: "off", spellcheck: "false", value: this.query.text });
    input.addEventListener("input", () => {
      history.replaceState(null, "", href(this.query.kind, input.value));
      clearTimeout(this.timer);
      this.timer = setTimeout(() => this.change({ text: input.value }), TYPING_MS);
    });
    return make("label", { class: "row" }, "Search", input);
  }

  change(query) {
    Object.assign(this.query, { offset: 0 }, query);
    this.refresh();
  }

  ask() {
    return call(api("search", Object.entries(this.query).filter(([, value]) => value)));
  }

  show({ items, total, sums, silent }) {
    const { offset, sort, reverse } = this.query;
    if (offset && !items.length) return this.change({});
    [this.back.disabled, this.more.disabled] = [!offset, offset + PAGE >= total];
    setText(this.heading, total ? `${exact(offset + 1)} to ${exact(offset + items.length)} of ${exact(total)}` : "None found");
    setText(this.totals, `In all: ${this.sums(sums)}${silent.length ? `, without those of ${silent.join(", ")}` : ""}`);
    this.totals.classList.toggle("bad", silent.length > 0);
    const order = ["name", "node"].includes(sort) === reverse ? "descending" : "ascending";
    this.columns.forEach(([, key], at) => this.heads[at].setAttribute("aria-sort", key === sort ? order : "none"));
    rows(this.list.body, items, (it) => `${it.owner} ${it.name}`, (it) => this.columns.map(([, , cell]) => cell(it)));
  }

  close() {
    clearTimeout(this.timer);
  }
}
