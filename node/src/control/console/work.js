// Services and work queues: their workers, waiting requests and tasks, and failures.

import * as draw from "./draw.js";
import { findingsAbout, marked } from "./health.js";
import { byReason, linkCell, right } from "./parts.js";

const { age, byId, count, natural, rows, seconds, setText } = draw;

/// The columns that matter most come first, because a phone shows only those.
const SERVICES = [
  "Service", ">Requests/s", ">Failed/s", "Workers", ">Waiting", ">In flight", "Failed since start", "Owner",
];

const QUEUES = [
  "Queue", ">Waiting", ">Oldest", "Workers", ">In flight", ">Delayed", ">Done/s", ">Dead letters", "Owner", "Replica",
];

/// Workers with their nodes: `3: node1, node2 ×2`.
function workersCell({ workers, at }) {
  if (!workers) return { text: "none", class: "off" };
  const nodes = Object.entries(at).sort(([one], [other]) => natural(one, other));
  const named = nodes.slice(0, 6).map(([node, many]) => (many > 1 ? `${node} ×${many}` : node));
  if (nodes.length > 6) named.push("…");
  return { text: `${count(workers)}: ${named.join(", ")}`, class: "long" };
}

/// A link to a queue, which also says whether it is paused.
export const queueCell = ({ name, paused }) => linkCell("queue", name, paused ? `${name} (paused)` : name);

export function replica(queue) {
  if (!queue.copy) return "none";
  return queue.copied ? queue.copy : `${queue.copy}, incomplete for ${seconds(queue.uncopied_for_seconds ?? 0)}`;
}

/// Adds their findings to queues or services. Those with findings come first.
function withFindings(list, about, all) {
  const items = list.map((it) => ({ ...it, findings: findingsAbout(all, about, it.name) }));
  return items.sort((one, other) => !one.findings.length - !other.findings.length);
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
    /// For each queue, by owner and name: the time of the last data, the number of finished tasks,
    /// and their rate.
    this.seen = new Map();
  }

  /// The progress of a queue since the last data. Its counters restart at a new owner.
  pace(queue, at) {
    const before = this.seen.get(key(queue));
    if (before?.at === at) return before;
    const done = queue.done_total;
    if (!before || done < before.done) return { at, done, rate: null };
    return { at, done, rate: ((done - before.done) * 1000) / (at - before.at) };
  }

  /// Whether there were any requests or tasks.
  static any({ nodes, services, queues }) {
    const pushed = nodes.some(({ overview }) => overview?.tasks.pushed_total);
    return Boolean(services.length || queues.length || pushed);
  }

  show(mesh, findings) {
    const { services, queues, at_ms: at, nodes } = mesh;
    this.seen = new Map(queues.map((queue) => [key(queue), this.pace(queue, at)]));
    const sum = (of) => nodes.reduce((all, { overview }) => all + (overview ? of(overview) : 0), 0);
    this.title("services", "Services", services, sum((it) => it.requests.services));
    this.title("queues", "Work queues", queues, sum((it) => it.tasks.queues));
    rows(this.services, withFindings(services, "service", findings), key, (it) => this.service(it));
    rows(this.queues, withFindings(queues, "queue", findings), key, (it) => this.queue(it, this.seen.get(key(it))));
  }

  title(id, name, listed, all) {
    byId(id).classList.toggle("empty", !listed.length);
    const more = all > listed.length ? ` (${listed.length} of ${count(all)})` : "";
    setText(byId(`${id}-title`), `${name}${more}`);
  }

  service(it) {
    return [
      marked(linkCell("service", it.name), it.findings),
      right(count(it.requests_per_second)),
      right(count(it.failed_per_second)),
      workersCell(it.staff),
      right(count(it.waiting)),
      right(it.staff.workers ? `${count(it.staff.outstanding)} of ${count(it.staff.credit)}` : "–"),
      { text: byReason(it.failed_total), class: "long" },
      { text: it.owner, make: () => draw.nodeLink(it.owner) },
    ];
  }

  queue(it, { rate }) {
    return [
      marked(queueCell(it), it.findings),
      right(count(it.ready)),
      right(age(it.oldest_seconds)),
      workersCell(it.staff),
      right(count(it.given)),
      right(count(it.delayed)),
      right(count(rate)),
      right(count(it.dead)),
      { text: it.owner, make: () => draw.nodeLink(it.owner) },
      replica(it),
    ];
  }
}
