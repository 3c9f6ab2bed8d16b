// Services and work queues: their workers, waiting requests and tasks, and failures.

import * as draw from "./draw.js";
import { linkCell } from "./parts.js";

const { byId, count, natural, rows, seconds, setText } = draw;

const SERVICES = [
  "Service", "Owner", "Workers", ">In flight", ">Waiting", ">Requests/s", ">Failed/s", "Failed since start",
];

const QUEUES = [
  "Queue", "Owner", "Replica", "Workers", ">Waiting", ">In flight", ">Done/s", ">Dead letters",
];

/// An incomplete replica is a problem after this time. It is normal when nodes join or leave.
const COPY_LATE_S = 10;

const number = (text, bad) => ({ text, class: bad ? "number bad" : "number" });

/// Workers with their nodes: `3: node1, node2 ×2`.
function staffText({ workers, at }) {
  const nodes = Object.entries(at).sort(([one], [other]) => natural(one, other));
  const named = nodes.slice(0, 6).map(([node, many]) => (many > 1 ? `${node} ×${many}` : node));
  if (nodes.length > 6) named.push("…");
  return `${count(workers)}: ${named.join(", ")}`;
}

const isOrphaned = (queue) => queue.ready > 0 && !queue.staff.workers;
const isLate = (queue) => queue.uncopied_for_seconds >= COPY_LATE_S;
const fails = (service) => service.failed_per_second > 0;

/// The worst problem of a queue, if it has one.
export function queueState(queue) {
  if (queue.paused) return "! paused";
  if (Number.isFinite(queue.outage_for_seconds)) return "! all tasks fail";
  if (queue.dead) return "! dead letters";
  if (isOrphaned(queue)) return "! no workers";
  return isLate(queue) ? "! no replica" : "";
}

function troubledFirst(list, inTrouble) {
  return [...list.filter(inTrouble), ...list.filter((it) => !inTrouble(it))];
}

/// While a queue or a service moves, two owners may report it.
const key = (it) => JSON.stringify([it.owner, it.name]);

export class Work {
  constructor() {
    const put = (id, label, headings) => {
      const made = draw.table(label, headings);
      byId(id).append(made.frame);
      return made.body;
    };
    this.services = put("services", "Services", SERVICES);
    this.queues = put("queues", "Work queues", QUEUES);
    /// For each queue, by owner and name: the time of the last data, the numbers of finished tasks
    /// and dead letters, the rate, and the time of the last new dead letter.
    this.seen = new Map();
  }

  /// The progress of a queue since the last data. Its counters restart at a new owner.
  pace(queue, at) {
    const before = this.seen.get(key(queue));
    if (before?.at === at) return before;
    const { done_total: done, dead_total: dead } = queue;
    if (!before || done < before.done) return { at, done, dead, rate: null, died: null };
    const rate = ((done - before.done) * 1000) / (at - before.at);
    return { at, done, dead, rate, died: dead > before.dead ? at : before.died };
  }

  /// Whether there were any requests or tasks.
  static any({ nodes, services, queues }) {
    const pushed = nodes.some(({ overview }) => overview?.tasks.pushed_total);
    return Boolean(services.length || queues.length || pushed);
  }

  show(mesh) {
    const { services, queues, at_ms: at, nodes } = mesh;
    this.seen = new Map(queues.map((queue) => [key(queue), this.pace(queue, at)]));
    const sum = (of) => nodes.reduce((all, { overview }) => all + (overview ? of(overview) : 0), 0);
    this.title("services", "Services", services, sum((it) => it.requests.services));
    this.title("queues", "Work queues", queues, sum((it) => it.tasks.queues));
    rows(this.services, troubledFirst(services, fails), key, (it) => this.service(it));
    const sorted = troubledFirst(queues, queueState);
    rows(this.queues, sorted, key, (it) => this.queue(it, this.seen.get(key(it))));
  }

  title(id, name, listed, all) {
    byId(id).classList.toggle("empty", !listed.length);
    const more = all > listed.length ? ` (${listed.length} of ${count(all)})` : "";
    setText(byId(`${id}-title`), `${name}${more}`);
  }

  service(it) {
    const failed = Object.entries(it.failed_total).map(([code, many]) => `${count(many)} ${code}`);
    return [
      linkCell("service", it.name),
      { text: it.owner, make: () => draw.nodeLink(it.owner) },
      it.staff.workers ? { text: staffText(it.staff), class: "long" } : { text: "! none", class: "bad" },
      number(it.staff.workers ? `${count(it.staff.outstanding)} of ${count(it.staff.credit)}` : "–"),
      number(count(it.waiting)),
      number(count(it.requests_per_second)),
      number(fails(it) ? `! ${count(it.failed_per_second)}` : "0", fails(it)),
      { text: failed.join(", ") || "none", class: "long" },
    ];
  }

  queue(it, { rate, died }) {
    const orphaned = isOrphaned(it);
    const none = { text: orphaned ? "! none" : "none", class: orphaned ? "bad" : "off" };
    return [
      linkCell("queue", it.name, it.paused ? `${it.name} (paused)` : it.name),
      { text: it.owner, make: () => draw.nodeLink(it.owner) },
      this.copy(it),
      it.staff.workers ? { text: staffText(it.staff), class: "long" } : none,
      number(orphaned ? `! ${count(it.ready)}` : count(it.ready), orphaned),
      number(count(it.given)),
      number(count(rate)),
      number(died ? `! ${count(it.dead)}` : count(it.dead), it.dead > 0),
    ];
  }

  copy(it) {
    if (!it.copy) return { text: "none", class: "off", title: "there is no other node" };
    if (it.copied) return `✓ ${it.copy}`;
    const late = seconds(it.uncopied_for_seconds ?? 0);
    return { text: `${it.copy}, incomplete for ${late}`, class: isLate(it) ? "bad" : "" };
  }
}
