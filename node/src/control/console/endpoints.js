// The endpoints of all nodes, with their state and last error.

import { byId, count, nodeLink, rows, seconds, setText, table } from "./draw.js";

const HEADINGS = ["Node", "Endpoint", "Socket", "Name", "State", ">Connections", "Last error"];

/// Maximum number of rows.
const LISTED = 200;

const isDown = (endpoint) => endpoint.state === "down";

/// The endpoints that the nodes list. A node of an older version has no such field.
const listed = ({ nodes }) =>
  nodes.flatMap(({ name: node, overview }) =>
    (overview?.endpoints ?? []).map((it, index) => ({ ...it, node, key: `${index} ${node}` })),
  );

const total = (mesh) =>
  mesh.nodes.reduce((sum, it) => sum + (it.overview?.unlisted_endpoints ?? 0), listed(mesh).length);

function cells(endpoint) {
  const { node, last_error: error } = endpoint;
  const down = isDown(endpoint);
  // The API has its released name for this state.
  const state = `${endpoint.state === "standby" ? "passive" : endpoint.state} for ${seconds(endpoint.state_seconds)}`;
  const lastError = error ? `${seconds(endpoint.last_error_seconds)} ago: ${error}` : "–";
  return [
    { text: node, make: () => nodeLink(node) },
    { text: `${endpoint.role} ${endpoint.address}`, class: "long" },
    endpoint.socket ?? "any",
    { text: endpoint.name ?? "–", class: "long" },
    down ? { text: `✕ ${state}`, class: "bad" } : state,
    { text: count(endpoint.connections), class: "number" },
    { text: lastError, class: down ? "long bad" : "long quiet" },
  ];
}

export class Endpoints {
  constructor() {
    const { frame, body } = table("Endpoints", HEADINGS);
    byId("endpoints").append(frame);
    this.body = body;
  }

  show(mesh) {
    const downFirst = listed(mesh).sort((one, other) => isDown(other) - isDown(one));
    const [shown, all] = [downFirst.slice(0, LISTED), total(mesh)];
    byId("endpoints-section").hidden = !all;
    const more = all > shown.length ? ` (${shown.length} of ${count(all)})` : "";
    setText(byId("endpoints-title"), `Endpoints${more}`);
    rows(this.body, shown, (it) => it.key, cells);
  }
}
