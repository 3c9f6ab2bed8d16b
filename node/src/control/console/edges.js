// The edges of a hub, or the uplink of an edge.

import { byId, count, rows, seconds, setText, table } from "./draw.js";

const COUNTS = [">Tasks", ">Values", ">Messages", ">Refused"];
const HEADINGS = ["Edge", "State", "Version", "Node of the hub", ">Last contact", ...COUNTS, "Oldest"];

const oldest = (it) => (it ? `${seconds(it.seconds)}: ${it.kind} for the ${it.to} (${it.reason})` : "–");

function cells({ name, state, version, node, last_contact_seconds: silence, backlog, waiting }) {
  return [
    { text: name, class: "long" },
    state === "online" ? state : { text: `✕ ${state}`, class: "bad" },
    version ?? "–",
    node ?? "–",
    { text: `${seconds(silence)} ago`, class: "number" },
    { text: count(backlog.tasks), class: "number" },
    { text: count(backlog.values), class: "number" },
    { text: count(backlog.messages ?? 0), class: "number" },
    { text: count(backlog.refused), class: backlog.refused ? "number bad" : "number" },
    oldest(waiting?.[0]),
  ];
}

const asEdge = (it) => ({ ...it, node: it.hub_node, last_contact_seconds: it.hub_node ? 0 : it.state_seconds });

export class Edges {
  constructor() {
    const { frame, body } = table("Edges", HEADINGS);
    byId("edges").append(frame);
    this.body = body;
  }

  show(mesh) {
    const { edges = [], online = 0, offline = 0, uplink } = mesh.edges ?? {};
    const version = mesh.nodes.find((it) => it.name === mesh.node)?.overview?.node.version;
    const shown = uplink ? [{ ...asEdge(uplink), version }] : edges;
    byId("edges-section").hidden = !shown.length;
    setText(byId("edges-title"), uplink ? "Uplink" : `Edges (${count(online)} of ${count(online + offline)} online)`);
    rows(this.body, shown, (it) => `${it.client} ${it.name}`, cells);
  }
}
