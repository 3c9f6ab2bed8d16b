// The links between nodes: all of them in a small mesh, only those that are down, relayed or behind in a large one.

import { byId, bytes, count, micros, nodeLink, plural, rows, setText, table } from "./draw.js";
import { api, call } from "./parts.js";

/// Maximum number of nodes for a table with a column for each node.
const MATRIX = 6;

/// Time between two queries for all links.
const EVERY_MS = 3000;

const LISTED = 50;

/// The relayed links of a node, as pairs of peer and relay.
const relaysOf = (overview) => Object.entries(overview.links_relayed ?? {});

export class Links {
  constructor() {
    this.drawn = null;
    this.known = new Map();
    this.asked = 0;
  }

  /// The number of links that are down or relayed, and a summary as text.
  say({ nodes }) {
    let [up, missing, relayed, waiting] = [0, 0, 0, 0];
    for (const { overview } of nodes) {
      if (!overview) continue;
      up += overview.links_up;
      missing += overview.links_down.length;
      relayed += relaysOf(overview).length;
      waiting += overview.link_pending_bytes;
    }
    const wait = waiting ? `, ${bytes(waiting)} buffered` : "";
    const text = missing ? `${missing} of ${up + missing} links down` : `${plural(up, "link", "links")} up`;
    return { faulty: missing + relayed, text: `${text}${relayed ? `, ${relayed} relayed` : ""}${wait}` };
  }

  show(mesh) {
    const names = mesh.nodes.map((node) => node.name);
    const small = names.length > 1 && names.length <= MATRIX;
    const kind = JSON.stringify(small ? names : "list");
    if (kind !== this.drawn) {
      this.drawn = kind;
      const heads = small ? ["from \\ to", ...names] : ["From", "No link to", "Relayed to", ">Buffered"];
      const { frame, body } = table("Links", heads);
      byId("links").replaceChildren(frame);
      this.body = body;
    }
    const { faulty, text } = this.say(mesh);
    const more = faulty || small ? "" : ". Select a node to see its links.";
    byId("links").hidden = false;
    setText(byId("links-say"), names.length < 2 ? "There is no other live node." : `${faulty ? "! " : "✓ "}${text}${more}`);
    byId("links-say").className = faulty ? "bad" : "";
    if (small) this.matrix(mesh, names);
    else this.list(mesh);
  }

  matrix(mesh, names) {
    this.ask(names);
    rows(this.body, mesh.nodes, (it) => it.name, ({ name, overview }) => [
      { text: name, make: () => nodeLink(name) },
      ...names.map((peer) => this.cell(name, overview, peer)),
    ]);
  }

  cell(name, overview, peer) {
    if (name === peer) return { text: "·", class: "off" };
    if (!overview) return { text: "?", title: "no response" };
    if (overview.links_down.includes(peer)) return { text: "✕ down", class: "bad" };
    const relay = new Map(relaysOf(overview)).get(peer);
    if (relay) return { text: `! via ${relay}`, class: "bad", title: "the direct link fails: see zmesh doctor" };
    if (overview.links_slow?.includes(peer)) return "! slow";
    const link = this.known.get(name)?.find((it) => it.peer === peer);
    if (!link) return "✓";
    const wait = link.pending_bytes ? `, ${bytes(link.pending_bytes)}` : "";
    const title = `${count(link.messages)} messages, ${bytes(link.bytes)}, ${link.sessions} sessions`;
    return { text: `✓ ${link.rtt_us ? micros(link.rtt_us) : ""}${wait}`, title };
  }

  list(mesh) {
    const some = (names) => (names.length > 8 ? `${names.slice(0, 8).join(", ")} and ${names.length - 8} more` : names.join(", "));
    const faulty = ({ overview }) => overview.links_down.length + relaysOf(overview).length;
    const wrong = mesh.nodes.filter((it) => it.overview && (faulty(it) || it.overview.link_pending_bytes));
    wrong.sort((one, other) => faulty(other) - faulty(one));
    byId("links").hidden = !wrong.length;
    rows(this.body, wrong.slice(0, LISTED), (it) => it.name, ({ name, overview }) => [
      { text: name, make: () => nodeLink(name) },
      overview.links_down.length
        ? { text: `✕ ${some(overview.links_down)}`, class: "bad" }
        : "–",
      relaysOf(overview).length
        ? { text: `! ${some(relaysOf(overview).map(([peer, relay]) => `${peer} via ${relay}`))}`, class: "bad" }
        : "–",
      { text: bytes(overview.link_pending_bytes), class: "number" },
    ]);
  }

  /// Queries the links of these nodes regularly, while the page is visible.
  async ask(names) {
    const now = Date.now();
    if (document.hidden || now - this.asked < EVERY_MS) return;
    this.asked = now;
    await Promise.all(
      names.map(async (name) => {
        try {
          this.known.set(name, (await call(api("links", { node: name }))).links);
        } catch {
          this.known.delete(name);
        }
      }),
    );
  }
}
