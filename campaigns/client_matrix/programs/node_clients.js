// ioredis and node-redis with default options. ../drivers.py describes the requests.
const fs = require("fs");
const readline = require("readline");
const Redis = require("ioredis");
const { createClient, createCluster } = require("redis");

const port = 6379;
const clients = new Map();
// Both libraries report each lost connection as an event, and their manuals require a listener.
const ignore = () => {};

function create(library, topology, host, password, caFile) {
  const hasTimeouts = library.endsWith("+timeouts");
  const tls = caFile && { ca: fs.readFileSync(caFile) };
  if (library.startsWith("ioredis")) {
    const timeouts = hasTimeouts && { socketTimeout: 5000, connectTimeout: 2000 };
    return topology === "Cluster"
      ? new Redis.Cluster([{ host, port }], { redisOptions: { password, tls, ...timeouts } })
      : new Redis({ host, password, tls, ...timeouts });
  }
  const socket = tls ? { tls: true, ...tls } : {};
  if (hasTimeouts) Object.assign(socket, { socketTimeout: 5000, reconnectStrategy: () => 200 });
  return topology === "Cluster"
    ? createCluster({ rootNodes: [{ socket: { host, port } }], defaults: { password, socket } })
    : createClient({ password, socket: { host, ...socket } });
}

async function perform(id, verb, words) {
  if (verb === "open") {
    clients.set(id, create(...words).on("error", ignore));
    if (words[0].startsWith("node-redis")) await clients.get(id).connect();
  } else if (verb !== "close") {
    await clients.get(id)[verb](...words);
  } else {
    await clients.get(id).disconnect();
  }
}

readline.createInterface({ input: process.stdin }).on("close", process.exit).on("line", async (line) => {
  const [id, verb, ...words] = line.trim().split(" ");
  const began = performance.now();
  const problem = await perform(id, verb, words).then(() => "", (error) => `${error.constructor.name}: ${error.message}`);
  console.log(`reply ${id} ${Math.round(performance.now() - began)} ${problem.replace(/\s+/g, " ")}`);
});
