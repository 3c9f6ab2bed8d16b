// One picture of the mesh: its nodes on a circle, by zone, and the links with problems.

import { byId, colour, make, natural, svg } from "./draw.js";
import { href } from "./parts.js";

const RADIUS = 78;

/// With more members, only those with problems have a name, and healthy links are left out.
const SMALL = 12;

/// The most links that are drawn.
const LINKS = 300;

/// The states of a link, the worst first.
const STATES = ["down", "relayed", "slow", "up"];

const point = (turn, radius) => [Math.sin(turn * 2 * Math.PI) * radius, -Math.cos(turn * 2 * Math.PI) * radius];

/// The ends of names differ most often.
const short = (name) => (name.length > 10 ? `${name.slice(0, 3)}…${name.slice(-6)}` : name);

/// One link for each pair, in the worse state of its two directions.
function linksOf(nodes, members) {
  const all = [];
  for (const { name: from, overview } of nodes.filter((it) => it.overview)) {
    const relays = new Map(Object.entries(overview.links_relayed ?? {}));
    for (const { name: to, state } of members.filter((it) => it.name !== from)) {
      const isDown = state === "dead" || overview.links_down.includes(to);
      const rank = [isDown, relays.has(to), overview.links_slow?.includes(to), members.length <= SMALL].indexOf(true);
      if (rank >= 0) all.push({ from, to, rank, via: relays.get(to) });
    }
  }
  all.sort((one, other) => other.rank - one.rank);
  const pairs = new Map(all.map((it) => [JSON.stringify([it.from, it.to].sort()), it]));
  return [...pairs.values()].sort((one, other) => other.rank - one.rank).slice(-LINKS);
}

function zoneArc(zone, members) {
  const own = members.filter((it) => it.zone === zone);
  const margin = 0.4 / members.length;
  const [from, to] = [own[0].turn - margin, own.at(-1).turn + margin];
  const d = `M${point(from, RADIUS)}A${RADIUS} ${RADIUS} 0 ${Number(to - from > 0.5)} 1 ${point(to, RADIUS)}`;
  return svg("path", { class: "zone", d, stroke: colour(zone) }, svg("title", {}, `zone ${zone}`));
}

function dot({ name, state, turn }, isSmall) {
  const [[cx, cy], [x, y]] = [point(turn, RADIUS), point(turn, RADIUS + 18)];
  const isBad = state !== "alive";
  const anchor = Math.abs(x) < 10 ? "middle" : x > 0 ? "start" : "end";
  const label = svg("text", { x, y: y + 4, "text-anchor": anchor }, `${isBad ? "✕ " : ""}${short(name)}`);
  const parts = [svg("title", {}, `${name}: ${state}`), svg("circle", { cx, cy, r: isSmall ? 8 : 2.5 })];
  return svg("a", { href: href("node", name), class: isBad ? "bad" : null, tabindex: -1 }, ...parts, isSmall || isBad ? label : "");
}

function legend(zones) {
  const sample = (attributes) => svg("svg", { viewBox: "0 0 22 8" }, svg("path", { d: "M0 4H22", ...attributes }));
  return [
    zones.map((it) => make("li", {}, sample({ class: "zone", stroke: colour(it) }), ` zone ${it}`)),
    STATES.map((it) => make("li", {}, sample({ class: it }), ` ${it}`)),
  ].map((items) => make("ul", { class: "legend" }, ...items));
}

export function showPicture(mesh) {
  const silent = new Set(mesh.nodes.filter((it) => it.error).map((it) => it.name));
  const members = mesh.members
    .filter((it) => it.state !== "left")
    .sort((one, other) => natural(one.zone, other.zone))
    .map(({ name, zone, state }, at, all) => ({ name, zone, state: silent.has(name) ? "no response" : state, turn: at / all.length }));
  const places = new Map(members.map((it) => [it.name, point(it.turn, RADIUS)]));
  const links = linksOf(mesh.nodes.filter((it) => places.has(it.name)), members);
  const [figure, drawn] = [byId("picture"), JSON.stringify([members, links])];
  if (figure.drawn === drawn) return;
  figure.drawn = drawn;
  const lines = links.map(({ from, to, rank, via }) => {
    // A relayed link bends towards its relay.
    const d = `M${places.get(from)}Q${places.get(via) ?? places.get(to)} ${places.get(to)}`;
    return svg("path", { class: STATES[rank], d }, svg("title", {}, `${from} to ${to}: ${STATES[rank]}${via ? ` by ${via}` : ""}`));
  });
  const zones = [...new Set(members.map((it) => it.zone))].filter(Boolean);
  const picture = svg("svg", { viewBox: "-170 -110 340 220", role: "img", "aria-label": "The members and links of the tables" });
  picture.append(...zones.map((it) => zoneArc(it, members)), ...lines, ...members.map((it) => dot(it, members.length <= SMALL)));
  figure.replaceChildren(picture, ...legend(zones));
}
