// The tables on the pages of a work queue and of a service.

import { count, make, nodeLink, rows, setText, table } from "./draw.js";
import { api, button, call, clientName, linkCell, right, toolbar } from "./parts.js";

/// How many items a table lists.
export const LISTED = 100;

/// A table with a heading that counts its rows. An empty one is hidden.
export class Listing {
  constructor(id, title, headings, ...buttons) {
    this.title = title;
    this.buttons = buttons;
    this.heading = make("h3", {}, title);
    this.table = table(title, headings);
    this.tools = toolbar(this.heading, ...buttons);
    this.element = make("section", { id }, this.tools, this.table.frame);
  }

  show(items, all, key, cells) {
    const shown = items.slice(0, LISTED);
    setText(this.heading, `${this.title} (${this.range(shown.length, all)})`);
    this.table.frame.hidden = !shown.length;
    for (const it of this.buttons) it.disabled = !all;
    rows(this.table.body, shown, key, cells);
  }

  range(shown, all) {
    return all > shown ? `${count(all)}, the first ${shown} shown` : count(all);
  }
}

export class Workers extends Listing {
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

/// Dead letters in pages, with a filter for their reason.
export class DeadLetters extends Listing {
  constructor(refresh, ...buttons) {
    super("dead", "Dead letters", ["Payload", "Reason", ">Failures", ">Age", "Actions"], ...buttons);
    this.refresh = refresh;
    /// The wanted page and reason. `shown` has those of the rows, and the buttons act on these.
    this.wanted = { offset: 0, reason: "" };
    this.shown = this.wanted;
    this.back = button("Previous", () => this.turn({ offset: Math.max(0, this.shown.offset - LISTED) }));
    this.more = button("Next", () => this.turn({ offset: this.shown.offset + LISTED }));
    const input = make("input", { id: "reason", type: "search", autocomplete: "off", spellcheck: "false" });
    input.addEventListener("input", () => this.turn({ offset: 0, reason: input.value }));
    this.filter = make("div", { class: "row", hidden: "" }, make("label", { for: "reason" }, "Reason contains"), input, this.back, this.more);
    this.tools.after(this.filter);
  }

  turn(change) {
    this.wanted = { ...this.wanted, ...change };
    for (const it of this.buttons) it.disabled = true;
    this.refresh();
  }

  async ask(queue) {
    const { wanted } = this;
    return [wanted, await call(api("dead-tasks", { queue, limit: LISTED, ...wanted }))];
  }

  list([asked, { tasks, matching, silent }], cells) {
    this.shown = asked;
    this.silent = silent ?? [];
    this.matching = matching;
    const { offset, reason } = asked;
    this.show(tasks, matching, (it) => it.id, cells);
    this.filter.hidden = !matching && !reason;
    this.back.hidden = this.more.hidden = matching <= LISTED && !offset;
    this.back.disabled = !offset;
    this.more.disabled = offset + LISTED >= matching;
    // The last page has been retried or discarded.
    if (offset && offset >= matching) this.turn({ offset: Math.floor(Math.max(0, matching - 1) / LISTED) * LISTED });
  }

  range(shown, all) {
    const { offset, reason } = this.shown;
    const total = reason ? `${count(all)} with this reason` : count(all);
    const range = shown && all > shown ? `${offset + 1} to ${offset + shown} of ${total}` : total;
    return this.silent.length ? `${range}, without those of ${this.silent.join(", ")}` : range;
  }
}

/// The settings of a queue or service, each with the rule that it comes from.
export class Settings {
  constructor(query) {
    this.query = query;
    this.heading = make("h3");
    this.table = table("Settings", ["Setting", "Value", "From"]);
    this.element = make("section", { id: "settings", hidden: "" }, this.heading, this.table.frame);
  }

  /// Asks the owner, whose rules apply to the tasks. An older one does not show them.
  ask(owner) {
    return call(api("settings", { ...this.query, ...(owner && { node: owner }) })).catch(() => null);
  }

  show(answer) {
    this.element.hidden = !answer;
    if (!answer) return;
    setText(this.heading, `Settings (edition ${answer.edition} at ${answer.node})`);
    rows(this.table.body, answer.settings, (it) => it.key, (it) => [it.key, it.value, { text: it.rule ?? "default", class: "long" }]);
  }
}
