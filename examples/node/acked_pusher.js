// Pushes each line of its input into the queue "downloads", and loses none when nodes fail.
// It exits with 0 when all are acked. Run a mesh (`zmesh dev`) and job_worker, then:
//   echo http://127.0.0.1:5555/metrics | node acked_pusher.js [tcp://HOST:PORT ...]
// If the mesh has a key, set ZMESH_SERVER_KEY to the file of its public key.
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { curveKeyPair, Dealer } from "zeromq";

const QUEUE = "downloads";
const WINDOW = 100; // the most unacked tasks
const TICK_MS = 500;
const SILENCE_MS = 3000; // a node that is not ready or does not answer for this long is given up

// The mesh deduplicates by this name and the task's id, which is the number of its line.
const name = randomUUID();
const input = Readable.from(createInterface({ input: process.stdin }));
const unacked = new Map();
let lines = 0;

const isFinished = () => input.readableEnded && unacked.size === 0;

// Uses one node, until all tasks are acked or the node fails.
async function pushAt(node, socket) {
  // A send fails only if the connection has ended. The silence then leads to the next node.
  const send = (...frames) => socket.send(frames).catch(() => {});
  const push = (id) => send("$zmesh.push", id, QUEUE, unacked.get(id));
  const toResend = new Set(unacked.keys());
  let isReady = false;
  let heardAt = performance.now();
  let tickAt = 0;
  await send("$zmesh.notices");
  while (!isFinished() && performance.now() - heardAt < SILENCE_MS) {
    if (isReady && performance.now() >= tickAt) {
      tickAt = performance.now() + TICK_MS;
      // In order, because a full queue refuses all tasks until its first refused one comes again.
      for (const id of unacked.keys()) if (toResend.delete(id)) await push(id);
      await send("$zmesh.sync", "ping");
    }
    for (let line; isReady && unacked.size < WINDOW && (line = input.read()) !== null; ) {
      unacked.set(String(++lines), line);
      await push(String(lines));
    }
    const [kind, ...rest] = (await socket.receive().catch(() => [])).map(String);
    if (kind === "$zmesh.notice") {
      const [state] = rest;
      console.error(`${node} is ${state}`);
      if (state === "leaving" || state === "closed") return;
      if (state === "ready" || state === "unreachable") isReady = state === "ready";
    } else if (kind === "$zmesh.pushed") {
      if (unacked.delete(rest[0])) console.log(`pushed ${rest[0]}`);
    } else if (kind === "$zmesh.error") {
      const [code, text, id] = rest;
      if (code !== "busy" && code !== "timeout") throw new Error(`${code}: ${text}`);
      if (toResend.size === 0) console.error(`${code}: ${text}`);
      toResend.add(id);
    }
    if (kind && isReady) heardAt = performance.now();
  }
}

// The options of a socket: the mesh's public key, and a new key pair for this program.
function encryption(keyFile) {
  if (!keyFile) return {};
  const key = readFileSync(keyFile, "utf8").match(/public-key\s*=\s*"(.{40})"/);
  if (!key) throw new Error(`${keyFile} contains no public key`);
  const own = curveKeyPair();
  return { curveServerKey: key[1], curvePublicKey: own.publicKey, curveSecretKey: own.secretKey };
}

const keys = encryption(process.env.ZMESH_SERVER_KEY); // the same for all nodes
const given = process.argv.slice(2);
const nodes = given.length > 0 ? given : [5555, 5565, 5575].map((it) => `tcp://127.0.0.1:${it}`);
for (let turn = 0; !isFinished(); turn++) {
  const node = nodes[turn % nodes.length];
  const socket = new Dealer({
    routingId: name,
    reconnectInterval: -1, // a hidden reconnect would lose the notices and the open pushes
    linger: 0,
    sendTimeout: 0,
    receiveTimeout: 50,
    ...keys,
  });
  console.error(`connecting to ${node}`);
  socket.connect(node);
  await pushAt(node, socket);
  socket.close();
}
