// Does the tasks of the queue "orders". Run a mesh (`zmesh dev`), then:
//   npm install && node task_worker.js [tcp://127.0.0.1:5575]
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

const socket = new Dealer(encryption(process.env.ZMESH_SERVER_KEY));
socket.connect(process.argv[2] ?? "tcp://127.0.0.1:5575");
let sending = Promise.resolve();
const send = (frames) => (sending = sending.then(() => socket.send(frames)));
const work = () => send(["$zmesh.work", "orders", "10"]);
work();
setInterval(work, 1000); // repeated, because the node may have restarted
for await (const [task, ...order] of socket) {
  if (task.toString() === "$zmesh.error") {
    console.error(`${order[0]}: ${order[1]}`);
    continue;
  }
  if (order.length !== 2) {
    send(["$zmesh.failed", task, "an order is [stock, amount]"]);
    continue;
  }
  const [stock, amount] = order;
  const again = task.includes(".") ? " (perhaps not for the first time)" : "";
  console.log(stock.toString(), amount.toString() + again);
  send(["$zmesh.done", task]);
}
