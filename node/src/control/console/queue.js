// The pages of a work queue and of a service.

import { age, bytes, count, make, plural, seconds, setText } from "./draw.js";
import { DeadLetters, LISTED, Listing, Settings, Workers } from "./listing.js";
import {
  acting, api, button, byReason, call, clientName, linkCell, outcome, payload, right, terms, toolbar,
} from "./parts.js";
import { sendForm } from "./send.js";
import { replica } from "./work.js";

/// Older nodes send only the frames as text.
const taskCell = (it) => ({ ...payload(it.payload?.length ? it.payload : it.frames, it.truncated), title: it.id });

const reasonCell = (it) => (it.reason ? payload([it.reason]) : "");

const WAITING = ["Payload", ">Failures", ">Age", ">Due in", "Last failure", "Actions"];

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
    const reason = () => ({ reason: this.dead.shown.reason });
    const retry = this.action("Retry all", "POST", "retry", "retried", reason);
    const discard = this.action("Discard all", "DELETE", "dead-tasks", "discarded", reason, () =>
      `Remove ${plural(this.dead.matching, "dead letter", "dead letters")} of ${name}?`);
    this.hurry = this.action("Retry failed tasks now", "POST", "retry", "retried", () => ({ failed: true }));
    this.purge = this.action("Purge", "DELETE", "tasks", "purged", undefined, () => `Remove all waiting and delayed tasks of ${name}?`);
    this.dead = new DeadLetters(refresh, retry, discard);
    this.waiting = new Listing("waiting", "Waiting tasks", WAITING);
    this.workers = new Workers();
    this.running = new Listing("running", "Tasks in flight", ["Payload", "Worker", ">Failures", ">In flight for", "Last failure"]);
    this.delayed = new Listing("delayed", "Delayed tasks", WAITING);
    this.settings = new Settings({ name });
    this.state = make("p", { id: "queue-state" });
    this.toggle = acting(button("Pause", () => this.pauseOrResume()));
    const lists = [this.dead, this.running, this.waiting, this.delayed, this.workers, this.settings].map((it) => it.element);
    parent.append(toolbar(this.state, this.toggle, this.purge, this.hurry), this.facts, this.outcome.line, ...lists);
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

  /// A button that changes the queue. One that removes tasks asks first. `parameters` and
  /// `question` are called at the click.
  action(text, method, path, done, parameters, question) {
    return acting(button(text, async () => {
      const query = parameters?.();
      if (question && !confirm(question())) return;
      await this.outcome.report(async () => {
        let tasks = 0;
        let answer = {};
        let after;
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

  async ask() {
    const list = (path, more) => call(api(path, { queue: this.name, limit: LISTED, ...more }));
    // A mesh with older nodes refuses these lists, and the rest of the page must still work.
    const newer = [list("running-tasks"), list("tasks", { delayed: true })].map((it) => it.catch(() => ({ tasks: [] })));
    const waiting = list("tasks", { without_delayed: true });
    const found = call(api("search", { name: this.name }));
    const settings = found.then(({ items }) => this.settings.ask(items[0]?.owner));
    const all = await Promise.all([found, this.dead.ask(this.name), waiting, ...newer, settings]);
    return all.flat();
  }

  findings([page]) {
    return page.findings;
  }

  show([{ items: parts, silent }, page, dead, waiting, running, delayed, settings]) {
    const sum = (field) => parts.reduce((all, it) => all + it[field], 0);
    const [queue] = parts;
    const doubt = silent.length ? `; tasks may be missing without ${silent.join(", ")}` : "";
    setText(this.state, `State: ${stateOf(queue)}${doubt}`);
    this.state.classList.toggle("bad", silent.length > 0);
    this.isPaused = queue?.paused;
    this.toggle.disabled = !queue;
    this.purge.disabled = !(sum("ready") + sum("delayed"));
    this.hurry.disabled = this.purge.disabled;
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
    this.dead.list([page, dead], (it) => [
      taskCell(it),
      payload([it.reason]),
      right(it.attempts),
      right(age(it.age_seconds)),
      { text: it.id, make: () => this.deadActions(it.id) },
    ]);
    const due = (it) => [
      taskCell(it),
      right(it.attempts),
      right(age(it.age_seconds)),
      right(it.delay_seconds ? seconds(it.delay_seconds) : "now"),
      reasonCell(it),
      it.delay_seconds && (it.attempts || it.reason) ? { text: it.id, make: () => this.retryNow(it.id) } : "",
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
    this.settings.show(settings);
  }

  retryNow(id) {
    return make("span", { class: "actions" }, this.action("Retry now", "POST", "dead-task", "retried", () => ({ id })));
  }

  deadActions(id) {
    const retry = this.action("Retry", "POST", "dead-task", "retried", () => ({ id }));
    const discard = this.action("Discard", "DELETE", "dead-task", "discarded", () => ({ id }), () => "Remove this dead letter?");
    return make("span", { class: "actions" }, retry, discard);
  }
}

export class ServicePage {
  constructor(name, parent) {
    this.title = `Service ${name}`;
    this.name = name;
    this.facts = make("dl");
    this.workers = new Workers();
    this.settings = new Settings({ name, service: true });
    parent.append(this.facts, this.workers.element, this.settings.element);
    parent.append(make("h3", { class: "acts" }, "Send a request"), sendForm("request", name));
  }

  async ask() {
    const found = await call(api("search", { kind: "services", name: this.name }));
    return [found, await this.settings.ask(found.items[0]?.owner)];
  }

  findings([page]) {
    return page.findings;
  }

  show([{ items: [service] }, settings]) {
    terms(this.facts, !service ? [["State", "no workers and no recent requests"]] : [
      ["Owner", service.owner],
      ["Waiting", count(service.waiting)],
      ["Requests", `${count(service.requests_per_second)}/s`],
      ["Failing", `${count(service.failed_per_second)}/s`],
      ["Answered", count(service.answered_total)],
      ["Failed", byReason(service.failed_total)],
    ]);
    this.workers.list(service?.workers ?? []);
    this.settings.show(settings);
  }
}
