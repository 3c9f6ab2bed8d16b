// Serves "risk" at two nodes, and continues when one of them dies. Run a mesh (`zmesh dev`), then:
//   npm install && node failover_worker.js [tcp://127.0.0.1:5565 tcp://127.0.0.1:5575]
// If the mesh has a key, set ZMESH_SERVER_KEY to the file of its public key.
import { readFileSync } from "node:fs";
import { curveKeyPair, Dealer } from "zeromq";

// The options of a socket: the mesh's public key, and a new key pair for this program.
function encryption(keyFile) {
  if (!keyFile) return {};
  const key = readFileSync(keyFile, "utf8").match(/public-key\s*=\s*"(.{40})"/);
  if (!key) throw new Error(`${keyFile} contains no public key`);
  const own = curveKeyPair();
  return { curveServerKey: key[1], curvePublicKey: own.publicKey, curveSecretKey: own.secretKey };
}

const socket = new Dealer({
  immediate: true, // does not queue messages for a disconnected node
  heartbeatInterval: 2000, // detects a lost host
  ...encryption(process.env.ZMESH_SERVER_KEY),
});
const given = process.argv.slice(2);
const nodes = given.length > 0 ? given : ["tcp://127.0.0.1:5565", "tcp://127.0.0.1:5575"];
for (const node of nodes) socket.connect(node);
let sending = Promise.resolve();
const send = (frames) => (sending = sending.then(() => socket.send(frames)));
// Register every second, because a node may have restarted. ZeroMQ alternates between nodes.
const serve = () => nodes.forEach(() => send(["$zmesh.serve", "risk", "10"]));
serve();
setInterval(serve, 1000);
for await (const [request, ...order] of socket) {
  if (request.toString() === "$zmesh.error") {
    console.error(`${order[0]}: ${order[1]}`);
    continue;
  }
  if (order.length !== 2 || !/^\d{1,9}$/.test(order[1])) {
    send([request, "an order is [stock, amount]"]);
    continue;
  }
  const [stock, amount] = order;
  console.log(stock.toString(), amount.toString());
  send([request, Number(amount) <= 1000 ? "ok" : "too much"]);
}
