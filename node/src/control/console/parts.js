// What the pages of queues, services, clients and messages share.

import { count, make, setText } from "./draw.js";

/// A request is given up after this time. A service may take longer to reply.
const READ_TIMEOUT_MS = 10_000;

/// An open page reads about so many bytes a millisecond, but does not pause for longer than this.
const BYTES_PER_MS = 20;
const LONGEST_PAUSE_MS = 30_000;

const sizes = new WeakMap();

/// The time until the next request after these answers. Large ones are repeated less often.
export function pause(answers, least, most = LONGEST_PAUSE_MS) {
  const size = [answers].flat().reduce((all, it) => all + (sizes.get(it) ?? 0), 0);
  return Math.max(least, Math.min(size / BYTES_PER_MS, most));
}

/// A URL of the API with its query. Behind a proxy, the page can have any path.
export const api = (path, query = {}) =>
  new URL(`api/v1/${path}?${new URLSearchParams(query)}`, location.origin + location.pathname);

/// Sends a request. Throws the node's reason if it fails. An answer with `missing` has only a part
/// of the data.
export async function call(path, options = { signal: AbortSignal.timeout(READ_TIMEOUT_MS), cache: "no-store" }) {
  const response = await fetch(path, options);
  const [kind, text] = [response.headers.get("content-type") ?? "", await response.text()];
  const isPartial = response.status === 503 && kind === "application/json";
  // The error page of a proxy is HTML.
  if (!response.ok && !isPartial) throw new Error((kind.startsWith("text/plain") && text.trim()) || `status ${response.status}`);
  const answer = JSON.parse(text);
  sizes.set(answer, text.length);
  return answer;
}

export const href = (page, name) => `#${page}=${encodeURIComponent(name)}`;

/// A cell with a link to a page.
export const linkCell = (page, name, text = name) => ({
  text,
  class: "long",
  make: () => make("a", { href: href(page, name) }, text),
});

export const clientName = (node, id) => `${id}@${node}`;

export const right = (text) => ({ text, class: "number" });

/// Counts by their reason: `3 timeout, 1 no_worker`.
export const byReason = (counts) =>
  Object.entries(counts).map(([reason, many]) => `${count(many)} ${reason}`).join(", ") || "none";

/// The most characters of a payload that are shown.
const SHOWN = 2000;

/// A frame as text. Binary frames come as Base64.
export const frameText = (frame) => (typeof frame === "string" ? frame : `base64:${frame.base64}`);

/// A cell with the frames of a message, one on each line.
export function payload(frames, truncated = false) {
  const text = frames.map(frameText).join("\n");
  return { text: truncated || text.length > SHOWN ? `${text.slice(0, SHOWN)}…` : text, class: "payload" };
}

/// Fills a list of terms and their values.
export function terms(list, pairs) {
  const drawn = JSON.stringify(pairs);
  if (list.drawn === drawn) return;
  list.drawn = drawn;
  const items = pairs.flatMap(([term, text]) => [make("dt", {}, term), make("dd", {}, String(text))]);
  list.replaceChildren(...items);
}

export function button(text, action) {
  const element = make("button", { type: "button" }, text);
  element.addEventListener("click", action);
  return element;
}

/// Marks an element that changes something. A read-only login does not see it.
export function acting(element) {
  element.classList.add("acts");
  return element;
}

/// A heading with buttons beside it.
export const toolbar = (heading, ...buttons) =>
  make("div", { class: "title tools" }, heading, make("span", {}, ...buttons));

/// A line that reports the outcome of an action.
export function outcome() {
  const line = make("p", { class: "outcome", role: "status" });
  const report = async (action) => {
    line.classList.remove("bad");
    setText(line, "…");
    try {
      setText(line, `✓ ${await action()}`);
    } catch (error) {
      line.classList.add("bad");
      setText(line, `✕ ${error.message}`);
    }
  };
  return { line, report };
}

/// A form that opens a page for another prefix.
export function prefixForm(page, prefix, verb) {
  const input = make("input", { id: "prefix", autocomplete: "off", spellcheck: "false", placeholder: "all topics" });
  input.value = prefix;
  const form = make("form", { class: "row" }, make("label", { for: "prefix" }, "Prefix"), input, make("button", {}, verb));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = href(page, input.value);
  });
  return form;
}
