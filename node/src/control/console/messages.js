// The live tail of a prefix, with a form to send messages.

import { clock, count, make, plural, rows, setText, table } from "./draw.js";
import { api, button, call, frameText, linkCell, payload, prefixForm, toolbar } from "./parts.js";
import { sendForm } from "./send.js";

/// How many messages stay on the page.
const KEPT = 100;

export class MessagesPage {
  constructor(prefix, parent, refresh) {
    // The node ends a tail five seconds after its last request.
    [this.everyMs, this.longestPauseMs] = [500, 3000];
    this.title = "Messages";
    this.prefix = prefix;
    this.latest = [];
    [this.received, this.skipped] = [0, 0];
    this.status = make("p", { id: "tail-say", role: "status" });
    this.counts = make("h3");
    this.toggle = button("Pause", () => {
      this.isPaused = !this.isPaused;
      setText(this.toggle, this.isPaused ? "Continue" : "Pause");
      refresh();
    });
    this.list = table("Messages, the newest first", ["Time", "Topic", "Payload"]);
    this.list.frame.id = "tail";
    parent.append(
      make("h3", { class: "acts" }, "Send"), sendForm(null, prefix),
      make("h3", {}, "Live tail"), prefixForm("messages", prefix, "Follow"), this.status,
      toolbar(this.counts, this.toggle), this.list.frame,
    );
  }

  ask() {
    return this.isPaused ? Promise.resolve(null) : call(api("tail", { prefix: this.prefix, id: this.id ?? "" }));
  }

  show(sample) {
    if (!sample) return setText(this.status, "Paused.");
    const { id, ready, received, messages } = sample;
    if (this.id !== undefined && id !== this.id) this.gap = ` Messages before ${clock(Date.now())} may be missing.`;
    this.id = id;
    setText(this.status, ready ? `● Subscribed at all nodes.${this.gap ?? ""}` : "Subscribing…");
    const added = messages.map((it, at) => ({ ...it, number: this.received + at, at: Date.now() }));
    this.latest = [...added.reverse(), ...this.latest].slice(0, KEPT);
    this.received += received;
    this.skipped += received - messages.length;
    const skipped = this.skipped ? `, ${count(this.skipped)} of them skipped` : "";
    setText(this.counts, `${plural(this.received, "message", "messages")}${skipped}`);
    rows(this.list.body, this.latest, (it) => it.number, ({ at, frames: [topic, ...rest], truncated }) => [
      clock(at), linkCell("topic", frameText(topic)), payload(rest, truncated),
    ]);
  }
}
