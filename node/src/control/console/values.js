// The last values of a prefix.

import { age, make, plural, rows, setText, table } from "./draw.js";
import { api, button, call, linkCell, payload, prefixForm, right, toolbar } from "./parts.js";

const PAGE = 100;

export class ValuesPage {
  constructor(prefix, parent, refresh) {
    this.title = "Last values";
    this.prefix = prefix;
    /// The cursors of the pages up to this one.
    this.cursors = [];
    this.next = null;
    const turn = (change) => () => {
      change();
      this.more.disabled = true;
      refresh();
    };
    this.back = button("Previous", turn(() => this.cursors.pop()));
    this.more = button("Next", turn(() => this.cursors.push(this.next)));
    [this.back.disabled, this.more.disabled] = [true, true];
    this.heading = make("h3");
    this.list = table("Last values", ["Topic", "Newest value", ">Kept", ">Age"]);
    this.list.frame.id = "values";
    const tools = toolbar(this.heading, this.back, this.more);
    parent.append(prefixForm("values", prefix, "Show"), tools, this.list.frame);
  }

  ask() {
    const after = this.cursors.length ? { after: this.cursors.at(-1) } : {};
    return call(api("values", { prefix: this.prefix, limit: PAGE, ages: true, ...after }));
  }

  show({ values, next, silent }) {
    this.next = next;
    [this.back.disabled, this.more.disabled] = [!this.cursors.length, next === null];
    const page = this.cursors.length || next !== null ? ` on page ${this.cursors.length + 1}` : "";
    const missing = silent.length ? `, without those of ${silent.join(", ")}` : "";
    setText(this.heading, `${plural(values.length, "topic", "topics")}${page}${missing}`);
    rows(this.list.body, values, (it) => it.topic, ({ topic, messages, payloads, age_seconds }) => {
      const [first, ...rest] = (payloads ?? messages).at(-1) ?? [""];
      // In a message of one frame, the value follows the topic and a space.
      const value = rest.length ? rest : [first.base64 ? first : first.slice(topic.length + 1)];
      return [linkCell("messages", topic), payload(value), { text: messages.length, class: "number" }, right(age(age_seconds))];
    });
  }
}
