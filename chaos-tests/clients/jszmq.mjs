// Uses each pattern of jszmq between two nodes, and prints what arrives.
// Usage: node jszmq.mjs ws://FIRST ws://SECOND

import { once } from "node:events";
import zmq from "jszmq";

const [first, second] = process.argv.slice(2);

function open(Socket, address) {
  const socket = new Socket();
  socket.connect(address);
  return socket;
}

const next = async (socket) => (await once(socket, "message")).map(String);

const subscriber = open(zmq.Sub, `${first}/sub`);
subscriber.subscribe("$zmesh.ready");
subscriber.subscribe("news");
await next(subscriber);
const publisher = open(zmq.Pub, `${second}/pub`);
// A PUB socket drops messages until it is connected.
const sending = setInterval(() => publisher.send(["news", "x".repeat(1_000_000), "end"]), 100);
const [topic, large, last] = await next(subscriber);
clearInterval(sending);
console.log(topic, large.length, last);

const server = open(zmq.Rep, `${first}/rep?service=upper`);
server.on("message", (text) => server.send(String(text).toUpperCase()));
const client = open(zmq.Req, `${second}/req`);
let reply;
do {
  client.send(["upper", "hello"]);
  reply = await next(client);
} while (reply[1] === "no_worker");
console.log(...reply);

open(zmq.Push, `${first}/push`).send(["jobs", "task"]);
console.log(...(await next(open(zmq.Pull, `${second}/pull?queue=jobs`))));

const dealer = open(zmq.Dealer, `${first}/dealer`);
dealer.send(["$zmesh.push", "7", "other", "task"]);
console.log(...(await next(dealer)));
process.exit(0);
