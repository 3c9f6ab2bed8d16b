// What the pages of queues, services, clients and messages share.

import { make, setText } from "./draw.js";

/// A path of the API with its query.
export const api = (path, query = {}) => `/api/v1/${path}?${new URLSearchParams(query)}`;

/// Sends a request. Throws the node's reason if it fails. An answer with `missing` has only a part
/// of the data.
export async function call(path, options) {
  const response = await fetch(path, options);
  const isPartial = response.status === 503 && response.headers.get("content-type") === "application/json";
  if (!response.ok && !isPartial) throw new Error((await response.text()).trim() || `status ${response.status}`);
  return response.json();
}

export const href = (page, name) => `#${page}=${encodeURIComponent(name)}`;

/// A cell with a link to a page.
export const linkCell = (page, name, text = name) => ({
  text,
  class: "long",
  make: () => make("a", { href: href(page, name) }, text),
});

export const clientName = (node, id) => `${id}@${node}`;

/// Some names with links to their pages, as the parts of a warning.
export function linked(page, names, most = 3) {
  const links = names.slice(0, most).flatMap((name) => [", ", { text: name, href: href(page, name) }]);
  return [...links.slice(1), ...(names.length > most ? [", …"] : [])];
}

export const right = (text) => ({ text, class: "number" });

/// The most characters of a payload that are shown.
export const SHOWN = 2000;

/// A frame as text. Binary frames come as Base64.
export const frameText = (frame) => (typeof frame === "string" ? frame : `base64:${frame.base64}`);

/// A cell with the frames of a message, one on each line.
export function payload(frames) {
  const text = frames.map(frameText).join("\n");
  return { text: text.length > SHOWN ? `${text.slice(0, SHOWN)}…` : text, class: "payload" };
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
