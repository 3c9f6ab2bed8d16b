// All queues, services or clients of the mesh. The node searches and sorts, and sends one page.

import { roleCell, stateCell } from "./client.js";
import { age, bytes, count, make, plural, rows, seconds, setText, spaced, table } from "./draw.js";
import { findingsAbout, marked } from "./health.js";
import { api, button, call, href, linkCell, right, toolbar } from "./parts.js";
import { queueCell } from "./work.js";

const PAGE = 50;

/// The search begins when no key was pressed for this long.
const TYPING_MS = 250;

const exact = (number) => number.toLocaleString("en");
const nodeCell = (name) => ({ ...linkCell("node", name), class: "" });

const findingsCell = ({ findings }) => ({
  text: findings.map((it) => spaced(it.name) + (it.muted ? " (muted)" : "")).join(", ") || "–",
  class: findings.length ? `long ${findings[0].level}` : "",
});

/// Each column has a heading, the key by which it sorts, and its cell. The empty key is the node's
/// default order. The columns that matter most come first, because a phone shows only those.
const KINDS = {
  queues: {
    title: "Work queues",
    about: "queue",
    sums: (it) => `${exact(it.waiting)} waiting, ${exact(it.delayed)} delayed, ${exact(it.in_flight)} in flight, ${plural(it.dead, "dead letter", "dead letters")}`,
    columns: [
      ["Queue", "name", (it) => marked(queueCell(it), it.findings)],
      [">Waiting", "waiting", (it) => right(count(it.ready))],
      [">Oldest", "oldest", (it) => right(age(it.oldest_seconds))],
      [">Workers", "workers", (it) => right(count(it.staff.workers))],
      [">In flight", "in_flight", (it) => right(count(it.given))],
      [">Delayed", "delayed", (it) => right(count(it.delayed))],
      [">Dead letters", "dead", (it) => right(count(it.dead))],
      [">Size", "bytes", (it) => right(bytes(it.bytes))],
      ["Findings", "", findingsCell],
      ["Owner", "node", (it) => nodeCell(it.owner)],
    ],
  },
  services: {
    title: "Services",
    about: "service",
    sums: (it) => `${exact(it.waiting)} waiting, ${exact(it.in_flight)} in flight, ${count(it.requests)} requests/s`,
    columns: [
      ["Service", "name", (it) => marked(linkCell("service", it.name), it.findings)],
      [">Requests/s", "requests", (it) => right(count(it.requests_per_second))],
      [">Failed/s", "failed", (it) => right(count(it.failed_per_second))],
      [">Workers", "workers", (it) => right(count(it.staff.workers))],
      [">Waiting", "waiting", (it) => right(count(it.waiting))],
      [">In flight", "in_flight", (it) => right(count(it.staff.outstanding))],
      ["Findings", "", findingsCell],
      ["Owner", "node", (it) => nodeCell(it.owner)],
    ],
  },
  clients: {
    title: "Clients",
    sums: (it) => `${exact(it.sent)} published, ${exact(it.received)} delivered, ${exact(it.dropped)} dropped`,
    columns: [
      ["Client", "name", ({ name, connection: it }) => linkCell("client", name, `${it.socket_type} ${it.peer} ${[it.client ?? it.name, it.program?.name].filter(Boolean).join(" ")}`.trim())],
      ["Role", null, (it) => roleCell(it.connection)],
      ["State", "", (it) => stateCell(it.connection)],
      ["At", "node", (it) => nodeCell(it.node)],
      [">Published", "sent", (it) => right(count(it.connection.taken_messages))],
      [">Delivered", "received", (it) => right(count(it.connection.delivered_messages))],
      [">Buffered", "bytes", (it) => right(bytes(it.connection.queue_bytes))],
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
      if (sort === null) return;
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

  show({ items, total, sums, silent, findings = [] }) {
    const { offset, sort, reverse } = this.query;
    if (offset && !items.length) return this.change({});
    [this.back.disabled, this.more.disabled] = [!offset, offset + PAGE >= total];
    setText(this.heading, total ? `${exact(offset + 1)} to ${exact(offset + items.length)} of ${exact(total)}` : "None found");
    setText(this.totals, `In all: ${this.sums(sums)}${silent.length ? `, without those of ${silent.join(", ")}` : ""}`);
    this.totals.classList.toggle("bad", silent.length > 0);
    const order = ["name", "node"].includes(sort) === reverse ? "descending" : "ascending";
    this.columns.forEach(([, key], at) => this.heads[at].setAttribute("aria-sort", key === sort ? order : "none"));
    const listed = items.map((it) => ({ ...it, findings: findingsAbout(findings, this.about, it.name) }));
    rows(this.list.body, listed, (it) => `${it.owner} ${it.name}`, (it) => this.columns.map(([, , cell]) => cell(it)));
  }

  close() {
    clearTimeout(this.timer);
  }
}
