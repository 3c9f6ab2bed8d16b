// Downloads the URLs in the queue "downloads". Its jobs can take any time, and go on when nodes
// fail. After SIGTERM or Ctrl-C, it finishes them and exits. Run a mesh (`zmesh dev`), then:
//   npm install && node job_worker.js [tcp://HOST:PORT ...]
// If the mesh has a key, set ZMESH_SERVER_KEY to the file of its public key.
import { readFileSync } from "node:fs";
import { curveKeyPair, Dealer } from "zeromq";

const QUEUE = "downloads";
const CREDIT = 4; // jobs at a time
const TICK_MS = 500; // must be well below the queue's `time`
const SILENCE_MS = 3000; // a node that is not ready or does not answer for this long is given up
const KEPT_ACKS = 100; // a node that dies can lose the last acks, so the next one gets them again

// Put your job here. It can run twice. Move computations into a worker thread or a child process:
// they would block the event loop, and with it the reports that keep the task.
async function download(id, url, signal) {
  const response = await fetch(url, { signal });
  const body = await response.arrayBuffer();
  if (!response.ok) throw new Error(`status ${response.status}`);
  console.log(`${id} ${url}: ${body.byteLength} bytes`);
}

const jobs = new Map(); // by the id without its redelivery mark
const outcomes = [];
const acks = [];
let isStopping = false;

const withoutMark = (id) => id.split(".")[0];

function start(id, url) {
  const running = jobs.get(withoutMark(id));
  if (running) {
    running.id = id; // a redelivery: the job goes on, with the new mark
    return;
  }
  const job = { id, abort: new AbortController() };
  jobs.set(withoutMark(id), job);
  download(id, url, job.abort.signal).then(
    () => outcomes.push({ job, failure: null }),
    (error) => outcomes.push({ job, failure: String(error.cause ?? error) }),
  );
}

async function finish(send, { job, failure }) {
  if (jobs.get(withoutMark(job.id)) !== job) return; // its time limit has ended it
  jobs.delete(withoutMark(job.id));
  job.abort.abort();
  if (failure === null) {
    if (acks.push(job.id) > KEPT_ACKS) acks.shift();
    await send("$zmesh.done", job.id);
  } else {
    console.error(`${job.id} has failed: ${failure}`);
    await send("$zmesh.failed", job.id, failure); // only once, because each uses an attempt
  }
}

async function handleError(send, [code, text, id]) {
  if (code === "denied") throw new Error(`${code}: ${text}`);
  const job = jobs.get(withoutMark(id));
  if (code === "time_limit" && job?.id === id) await finish(send, { job, failure: code });
  else console.error(`${code}: ${text}`);
}

// Uses one node until it fails or leaves, or the worker stops. Returns whether the node has
// confirmed that it has all reports, and sends no more tasks.
async function workAt(node, socket) {
  // A send fails only if the connection has ended. The silence then leads to the next node.
  const send = (...frames) => socket.send(frames).catch(() => {});
  let [isReady, isLeaving, isRegistered] = [false, false, false];
  let heardAt = performance.now();
  let tickAt = 0;
  let changes = 0; // counts the starts and ends of jobs, so that an outdated sync is recognized
  await send("$zmesh.notices");
  for (const id of acks) await send("$zmesh.done", id);
  while (performance.now() - heardAt < SILENCE_MS) {
    const isEnding = isStopping || isLeaving;
    if (isReady && (performance.now() >= tickAt || (isEnding && isRegistered))) {
      tickAt = performance.now() + TICK_MS;
      // These reports keep the tasks, and claim those that came from another node.
      for (const job of jobs.values()) await send("$zmesh.working", job.id);
      if (isEnding && isRegistered) {
        await send("$zmesh.unwork", QUEUE);
        isRegistered = false;
      } else if (!isEnding && jobs.size < CREDIT) {
        await send("$zmesh.work", QUEUE, String(CREDIT));
        isRegistered = true;
      }
      await send("$zmesh.sync", isEnding ? String(changes) : "ping");
    }
    for (; outcomes.length > 0; changes++) await finish(send, outcomes.shift());
    const [kind, ...rest] = (await socket.receive().catch(() => [])).map(String);
    if (kind === "$zmesh.notice") {
      const [state] = rest;
      console.error(`${node} is ${state}`);
      if (state === "closed") return false;
      if (state === "leaving") isLeaving = true;
      if (state === "ready" || state === "unreachable") isReady = state === "ready";
    } else if (kind === "$zmesh.synced") {
      if (rest[0] === String(changes) && (isLeaving || jobs.size === 0)) return true;
    } else if (kind === "$zmesh.error") {
      await handleError(send, rest);
    } else if (kind) {
      start(kind, rest[0]);
      await send("$zmesh.working", kind);
      changes++;
    }
    if (kind && isReady) heardAt = performance.now();
  }
  return false;
}

// The options of a socket: the mesh's public key, and a new key pair for this program.
function encryption(keyFile) {
  if (!keyFile) return {};
  const key = readFileSync(keyFile, "utf8").match(/public-key\s*=\s*"(.{40})"/);
  if (!key) throw new Error(`${keyFile} contains no public key`);
  const own = curveKeyPair();
  return { curveServerKey: key[1], curvePublicKey: own.publicKey, curveSecretKey: own.secretKey };
}

for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => (isStopping = true));
const keys = encryption(process.env.ZMESH_SERVER_KEY); // the same for all nodes
const given = process.argv.slice(2);
const nodes = given.length > 0 ? given : [5555, 5565, 5575].map((it) => `tcp://127.0.0.1:${it}`);
for (let turn = 0, lastTries = 0; ; turn++) {
  const node = nodes[turn % nodes.length];
  const socket = new Dealer({
    reconnectInterval: -1, // a hidden reconnect would lose the notices and the last acks
    linger: 0,
    sendTimeout: 0,
    receiveTimeout: 50,
    ...keys,
  });
  console.error(`connecting to ${node}`);
  socket.connect(node);
  const isConfirmed = await workAt(node, socket);
  socket.close();
  if (isStopping && jobs.size === 0) {
    if (isConfirmed) break;
    if (++lastTries > nodes.length) throw new Error("no node has confirmed the last acks");
  }
}
