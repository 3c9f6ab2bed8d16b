// The entry point: polls the state of the mesh, and opens the details that the URL names.
//
// The console has no streams, because all tabs of a browser share six connections to a node.

import { Detail } from "./detail.js";
import { byId, natural, seconds, setText } from "./draw.js";
import { Health } from "./health.js";
import { Page } from "./page.js";
import { api, call } from "./parts.js";
import { Rates } from "./rates.js";

const EVERY_MS = 1000;

/// After this time without data, the connection is lost. A node answers within three seconds, even
/// while it waits for a node that does not respond.
const SILENT_MS = 6000;

const rates = new Rates();
const page = new Page(rates);
const health = new Health();
const detail = new Detail(health);

const polling = { last: null, heard: Date.now(), error: null, ended: false };

function show(summary) {
  const { mesh, findings } = summary;
  health.show(summary);
  for (const list of [mesh.members, mesh.nodes, mesh.services, mesh.queues]) {
    list.sort((one, other) => natural(one.name, other.name));
  }
  document.body.classList.toggle("read-only", Boolean(summary.read_only));
  rates.take(mesh);
  detail.mesh = mesh;
  page.show(mesh, findings, detail.node);
}

async function poll() {
  const { last } = polling;
  const asked = call(api("summary", { events_hash: last?.events_hash ?? "" }));
  const summary = await asked.catch((error) => void (polling.error = error.message));
  if (polling.ended) return;
  setTimeout(poll, EVERY_MS);
  if (summary) {
    if (summary.events_hash === last?.events_hash) summary.mesh.events = last.mesh.events;
    Object.assign(polling, { last: summary, heard: Date.now(), error: null });
    show(summary);
  }
  tell();
}

/// Shows whether the data is live.
function tell() {
  if (polling.ended) return;
  const silent = Date.now() - polling.heard;
  const lost = silent > SILENT_MS || polling.error !== null;
  document.body.classList.toggle("lost", lost);
  const live = byId("live");
  live.classList.toggle("bad", lost);
  if (lost) {
    const why = polling.error ? ` (${polling.error})` : "";
    setText(live, `✕ Connection lost: no data from this node for ${seconds(silent / 1000)}${why}. Retrying`);
    health.showUnknown();
  } else if (polling.last) {
    setText(live, `● live, seen from ${page.node}${polling.last.read_only ? ", read-only" : ""}`);
  }
}

function openWhatTheAddressSays() {
  const [, what, name] = /^#(node|topic|queues?|services?|clients?|messages|values)=(.*)$/.exec(location.hash) ?? [];
  try {
    detail.open(what, decodeURIComponent(name ?? ""));
  } catch (error) {
    if (!(error instanceof URIError)) throw error;
    detail.open();
  }
  page.select(detail.node);
}

byId("explain").addEventListener("submit", (event) => {
  event.preventDefault();
  location.hash = `topic=${encodeURIComponent(byId("topic").value)}`;
});
byId("filter").addEventListener("input", () => page.again());
byId("close").addEventListener("click", () => (location.hash = ""));
document.addEventListener("keydown", (event) => {
  if (event.key === "Escape" && detail.what) location.hash = "";
});
addEventListener("hashchange", openWhatTheAddressSays);

/// Shows a saved response of /api/v1/summary instead of live data.
window.render = (summary) => {
  if (!polling.ended) rates.clear();
  polling.ended = true;
  byId("live").classList.remove("bad");
  setText(byId("live"), "saved data, not live");
  show(summary);
};

openWhatTheAddressSays();
poll();
setInterval(tell, 500);
