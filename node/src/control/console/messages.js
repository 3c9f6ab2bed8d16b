// The live tail of a prefix, with a form to send messages.

import { clock, count, make, plural, rows, setText, table } from "./draw.js";
import { SHOWN, api, button, frameText, linkCell, payload, prefixForm, toolbar } from "./parts.js";
import { sendForm } from "./send.js";

/// How many messages stay on the page.
const KEPT = 100;

const DRAW_EVERY_MS = 200;

/// The topic and the payload of an event, shortened.
function read(data) {
  const { topic, frames } = JSON.parse(data);
  return { topic: frameText(topic).slice(0, SHOWN), body: payload(frames) };
}

export class MessagesPage {
  constructor(prefix, parent) {
    this.title = "Messages";
    this.prefix = prefix;
    this.latest = [];
    [this.received, this.dropped] = [0, 0];
    this.status = make("p", { id: "tail-say", role: "status" });
    this.counts = make("h3");
    this.toggle = button("Pause", () => (this.source ? this.pause("Paused.") : this.listen()));
    this.list = table("Messages, the newest first", ["Time", "Topic", "Payload"]);
    this.list.frame.id = "tail";
    parent.append(
      make("h3", {}, "Send"), sendForm(null, prefix),
      make("h3", {}, "Live tail"), prefixForm("messages", prefix, "Follow"), this.status,
      toolbar(this.counts, this.toggle), this.list.frame,
    );
    this.timer = setInterval(() => this.draw(), DRAW_EVERY_MS);
    this.listen();
  }

  listen() {
    const source = new EventSource(api("subscribe", { prefix: this.prefix }));
    this.source = source;
    setText(this.toggle, "Pause");
    setText(this.status, "Subscribing…");
    source.addEventListener("message", ({ data }) => this.add(data));
    source.addEventListener("ready", () => setText(this.status, "● Subscribed at all nodes."));
    source.addEventListener("dropped", ({ data }) => (this.dropped += JSON.parse(data).count));
    source.addEventListener("error", () => {
      if (source.readyState === EventSource.CLOSED) this.pause("✕ The node refuses this prefix.");
      else setText(this.status, "✕ The stream is lost, so messages are missing. Retrying.");
    });
  }

  /// A paused page is no subscriber, so that it cannot slow publishers down.
  pause(why) {
    this.source?.close();
    this.source = null;
    setText(this.toggle, "Continue");
    setText(this.status, why);
  }

  /// At high rates, most messages are never shown. So only large ones are parsed at once.
  add(data) {
    this.received += 1;
    const content = data.length > SHOWN ? read(data) : { data };
    this.latest.push({ number: this.received, at: Date.now(), ...content });
    if (this.latest.length > 2 * KEPT) this.latest.splice(0, KEPT);
  }

  draw() {
    const dropped = this.dropped ? `, ${count(this.dropped)} dropped because this page is too slow` : "";
    setText(this.counts, `${plural(this.received, "message", "messages")}${dropped}`);
    rows(this.list.body, this.latest.slice(-KEPT).reverse(), (it) => it.number, (it) => {
      const { topic, body } = it.data ? read(it.data) : it;
      return [clock(it.at), linkCell("topic", topic), body];
    });
  }

  close() {
    this.pause("");
    clearInterval(this.timer);
  }
}
