// The pages of a work queue and of a service.

import { age, bytes, count, make, nodeLink, plural, rows, seconds, setText, table } from "./draw.js";
import {
  acting, api, button, byReason, call, clientName, linkCell, outcome, payload, right, terms, toolbar,
} from "./parts.js";
import { sendForm } from "./send.js";
import { replica } from "./work.js";

/// How many tasks of each kind are listed.
const LISTED = 100;

/// Older nodes send only the frames as text.
const taskCell = (it) => ({ ...payload(it.payload?.length ? it.payload : it.frames, it.truncated), title: it.id });

const reasonCell = (it) => (it.reason ? payload([it.reason]) : "");

/// A table with a heading that counts its rows. An empty one is hidden.
class Listing {
  constructor(id, title, headings, ...buttons) {
    this.title = title;
    this.buttons = buttons;
    this.heading = make("h3", {}, title);
    this.table = table(title, headings);
    this.element = make("section", { id }, toolbar(this.heading, ...buttons), this.table.frame);
  }

  show(items, all, key, cells) {
    const shown = items.slice(0, LISTED);
    const first = all > shown.length ? `, the first ${shown.length} shown` : "";
    setText(this.heading, `${this.title} (${count(all)}${first})`);
    this.table.frame.hidden = !shown.length;
    for (const it of this.buttons) it.disabled = !all;
    rows(this.table.body, shown, key, cells);
  }
}

class Workers extends Listing {
  constructor() {
    super("workers", "Workers", ["Client", "At", ">In flight", ">Credit"]);
  }

  list(workers) {
    this.show(workers, workers.length, (it) => clientName(it.node, it.id), (it) => [
      linkCell("client", clientName(it.node, it.id), `client ${it.id}`),
      { text: it.node, make: () => nodeLink(it.node) },
      right(count(it.outstanding)),
      right(count(it.credit)),
    ]);
  }
}

function stateOf(queue) {
  if (!queue) return "no tasks and no workers";
  if (queue.paused) return "paused";
  return Number.isFinite(queue.outage_for_seconds) ? `in an outage for ${seconds(queue.outage_for_seconds)}` : "active";
}

export class QueuePage {
  constructor(name, parent, refresh) {
    this.title = `Queue ${name}`;
    this.name = name;
    this.refresh = refresh;
    this.facts = make("dl");
    this.outcome = outcome();
    const retry = this.action("Retry all", "POST", "dead-tasks", "retried");
    this.purge = this.action("Purge", "DELETE", "tasks", "purged", {}, `Remove all waiting and delayed tasks of ${name}?`);
    this.dead = new Listing("dead", "Dead letters", ["Payload", "Reason", ">Failures", "Actions"], retry);
    this.waiting = new Listing("waiting", "Waiting tasks", ["Payload", ">Failures", ">Due in", "Last failure"]);
    this.workers = new Workers();
    this.running = new Listing("running", "Tasks in flight", ["Payload", "Worker", ">Failures", ">In flight for", "Last failure"]);
    this.delayed = new Listing("delayed", "Delayed tasks", ["Payload", ">Failures", ">Due in", "Last failure"]);
    this.state = make("p", { id: "queue-state" });
    this.toggle = acting(button("Pause", () => this.pauseOrResume()));
    const lists = [this.dead, this.running, this.waiting, this.delayed, this.workers].map((it) => it.element);
    parent.append(toolbar(this.state, this.toggle, this.purge), this.facts, this.outcome.line, ...lists);
    // Only publishers fill the queue of a group.
    if (!name.startsWith("$group.")) parent.append(make("h3", { class: "acts" }, "Push a task"), sendForm("push", name));
  }

  async pauseOrResume() {
    await this.outcome.report(async () => {
      const { paused, missing } = await call(api(this.isPaused ? "resume" : "pause", { queue: this.name }), { method: "POST" });
      const result = paused ? "paused" : "resumed";
      if (missing) throw new Error(`${result}, but not at ${missing.join(", ")}: check it again later`);
      return result;
    });
    this.refresh();
  }

  /// A button that changes the queue. One that removes tasks asks first.
  action(text, method, path, done, query, question) {
    return acting(button(text, async () => {
      if (question && !confirm(question)) return;
      await this.outcome.report(async () => {
        let [tasks, answer, after] = [0, {}, undefined];
        // A long retry names the place at which it continues.
        do {
          after = answer.next;
          answer = await call(api(path, { queue: this.name, ...query, ...(after && { after }) }), { method });
          tasks += answer.tasks;
        } while (answer.next && answer.next !== after);
        const result = `${done} ${plural(tasks, "task", "tasks")}`;
        const absent = answer.missing ?? answer.silent ?? [];
        if (absent.length) throw new Error(`${result}, but more may be at ${absent.join(", ")}`);
        return result;
      });
      this.refresh();
    }));
  }

  ask() {
    const list = (path, more) => call(api(path, { queue: this.name, limit: LISTED, ...more }));
    // A mesh with older nodes refuses these lists, and the rest of the page must still work.
    const newer = [list("running-tasks"), list("tasks", { delayed: true })].map((it) => it.catch(() => ({ tasks: [] })));
    const waiting = list("tasks", { without_delayed: true });
    return Promise.all([call(api("search", { name: this.name })), list("dead-tasks"), waiting, ...newer]);
  }

  findings([page]) {
    return page.findings;
  }

  show([{ items: parts, silent }, dead, waiting, running, delayed]) {
    const sum = (field) => parts.reduce((all, it) => all + it[field], 0);
    const [queue] = parts;
    const doubt = silent.length ? `; tasks may be missing without ${silent.join(", ")}` : "";
    setText(this.state, `State: ${stateOf(queue)}${doubt}`);
    this.state.classList.toggle("bad", silent.length > 0);
    this.isPaused = queue?.paused;
    this.toggle.disabled = !queue;
    this.purge.disabled = !(sum("ready") + sum("delayed"));
    setText(this.toggle, this.isPaused ? "Resume" : "Pause");
    terms(this.facts, !queue ? [] : [
      ["Waiting", count(sum("ready"))],
      ["Oldest waiting task", age(queue.oldest_seconds)],
      ["In flight", count(sum("given"))],
      ["Delayed", count(sum("delayed"))],
      ["Owner", parts.map((it) => it.owner).join(", ")],
      ["Replica", replica(queue)],
      ["Size", bytes(sum("bytes"))],
      ["On disks", queue.disks],
      ["Done at this owner", count(sum("done_total"))],
      ["Redelivered", count(sum("again_total"))],
    ]);
    this.dead.show(dead.tasks, sum("dead"), (it) => it.id, (it) => [
      taskCell(it),
      payload([it.reason]),
      right(it.attempts),
      { text: it.id, make: () => this.deadActions(it.id) },
    ]);
    const due = (it) => [
      taskCell(it),
      right(it.attempts),
      right(it.delay_seconds ? seconds(it.delay_seconds) : "now"),
      reasonCell(it),
    ];
    // An older owner lists delayed tasks among the waiting ones.
    const delayedIds = new Set(delayed.tasks.map((it) => it.id));
    this.waiting.show(waiting.tasks.filter((it) => !delayedIds.has(it.id)), sum("ready"), (it) => it.id, due);
    this.delayed.show(delayed.tasks, sum("delayed"), (it) => it.id, due);
    this.running.show(running.tasks, sum("given"), (it) => `${it.id} ${it.node}`, (it) => [
      taskCell(it),
      it.node ? linkCell("client", clientName(it.node, it.worker)) : "lost",
      right(it.attempts),
      right(seconds(it.age_seconds)),
      reasonCell(it),
    ]);
    this.workers.list(parts.flatMap((it) => it.workers));
  }

  deadActions(id) {
    const retry = this.action("Retry", "POST", "dead-task", "retried", { id });
    const discard = this.action("Discard", "DELETE", "dead-task", "discarded", { id }, "Remove this dead letter?");
    return make("span", { class: "actions" }, retry, discard);
  }
}

export class ServicePage {
  constructor(name, parent) {
    this.title = `Service ${name}`;
    this.name = name;
    this.facts = make("dl");
    this.workers = new Workers();
    parent.append(this.facts, this.workers.element, make("h3", { class: "acts" }, "Send a request"), sendForm("request", name));
  }

  ask() {
    return call(api("search", { kind: "services", name: this.name }));
  }

  findings(page) {
    return page.findings;
  }

  show({ items: [service] }) {
    terms(this.facts, !service ? [["State", "no workers and no recent requests"]] : [
      ["Owner", service.owner],
      ["Waiting", count(service.waiting)],
      ["Requests", `${count(service.requests_per_second)}/s`],
      ["Failing", `${count(service.failed_per_second)}/s`],
      ["Answered", count(service.answered_total)],
      ["Failed", byReason(service.failed_total)],
    ]);
    this.workers.list(service?.workers ?? []);
  }
}
