// A form that publishes a message, sends a request, or pushes a task.

import { make, plural } from "./draw.js";
import { api, call, outcome, payload } from "./parts.js";

/// For each route: its button, its parameter, and how its response is shown.
const ROUTES = {
  publish: {
    verb: "Publish",
    parameter: "topic",
    say: (it) => `published, with ${plural(it.receivers, "receiver", "receivers")}`,
  },
  request: {
    verb: "Request",
    parameter: "service",
    query: { frames: true },
    say: (it) => `reply: ${payload(it.frames).text}`,
  },
  push: { verb: "Push", parameter: "queue", say: () => "pushed" },
};

/// The form for one route and name, or for all of them if none is given.
export function sendForm(route, name) {
  const options = Object.entries(ROUTES).map(([value, it]) => make("option", { value }, `${it.verb} to ${it.parameter}`));
  const kind = make("select", { id: "send-kind", "aria-label": "What to send" }, ...options);
  const target = make("input", { id: "send-name", "aria-label": "Name", required: "", autocomplete: "off", spellcheck: "false" });
  const body = make("textarea", { id: "send-body", "aria-label": "Payload", placeholder: "payload", rows: 2, spellcheck: "false" });
  const { line, report } = outcome();
  const choice = make("div", { class: "row", hidden: route ? "" : null }, kind, target);
  const submit = make("button", {}, route ? ROUTES[route].verb : "Send");
  const form = make("form", { id: "send", class: "acts" }, choice, make("div", { class: "row" }, body, submit), line);
  [kind.value, target.value] = [route ?? "publish", name];
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const { parameter, query, say } = ROUTES[kind.value];
    const path = api(kind.value, { [parameter]: target.value, ...query });
    // A second click at a slow node would send it twice.
    submit.disabled = true;
    await report(async () => say(await call(path, { method: "POST", body: body.value })));
    submit.disabled = false;
  });
  return form;
}
