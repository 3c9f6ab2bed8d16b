// The entry point: receives the stream of data, and opens the details that the URL names.

import { Detail } from "./detail.js";
import { byId, natural, seconds, setText } from "./draw.js";
import { Page } from "./page.js";
import { Rates } from "./rates.js";

/// After this time without data, the stream is lost. A node sends every second, or every three
/// seconds while it waits for a node that does not respond.
const SILENT_MS = 6000;

/// After an error, the stream is lost if it does not return within this time. Nodes end the stream
/// regularly.
const BACK_BY_MS = 2500;

/// Time before the next attempt, and time-out of an attempt.
const AGAIN_MS = 2000;
const GIVE_UP_MS = 10_000;

const rates = new Rates();
const page = new Page(rates);
const detail = new Detail();

const stream = { source: null, opened: 0, heard: 0, failed: false, ended: false };

function show(mesh) {
  for (const list of [mesh.members, mesh.nodes, mesh.services, mesh.queues]) {
    list.sort((one, other) => natural(one.name, other.name));
  }
  rates.take(mesh);
  detail.mesh = mesh;
  page.show(mesh, detail.node);
}

function open() {
  stream.source?.close();
  stream.opened = Date.now();
  const source = new EventSource("/api/v1/stream");
  stream.source = source;
  source.addEventListener("mesh", (message) => {
    stream.heard = Date.now();
    stream.failed = false;
    show(JSON.parse(message.data));
    tell();
  });
  source.addEventListener("error", () => {
    stream.failed = true;
    source.close();
    tell();
  });
}

/// Shows whether the data is live.
function tell() {
  const silent = Date.now() - stream.heard;
  const lost = silent > SILENT_MS || (stream.failed && silent > BACK_BY_MS);
  document.body.classList.toggle("lost", stream.heard > 0 && lost);
  const live = byId("live");
  live.classList.toggle("bad", lost && (stream.heard > 0 || stream.failed));
  if (!stream.heard) {
    const failed = "✕ This node does not respond, or too many consoles are open. Retrying";
    setText(live, stream.failed ? failed : "Connecting…");
  } else if (lost) {
    const ago = seconds(silent / 1000);
    setText(live, `✕ Stream lost: no data from this node for ${ago}. Retrying`);
  } else {
    setText(live, `● live, seen from ${page.node}`);
  }
}

function watch() {
  if (stream.ended) return;
  const since = Date.now() - Math.max(stream.opened, stream.heard);
  if (since > (stream.failed ? AGAIN_MS : GIVE_UP_MS)) open();
  tell();
}

function openWhatTheAddressSays() {
  const [, what, name] = /^#(node|topic|queue|service|client|messages|values)=(.*)$/.exec(location.hash) ?? [];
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

/// Shows a saved response of /api/v1/mesh instead of the stream.
window.render = (mesh) => {
  if (!stream.ended) rates.clear();
  stream.ended = true;
  stream.source?.close();
  byId("live").classList.remove("bad");
  setText(byId("live"), "saved data, not live");
  show(mesh);
};

openWhatTheAddressSays();
open();
setInterval(watch, 500);
