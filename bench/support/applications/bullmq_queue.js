// A BullMQ producer and worker with default options. A unit is one job that is added, processed and completed.
// `__init__.py` describes the input and output of this program.
"use strict";

const assert = require("node:assert/strict");
const readline = require("node:readline");
const { Queue, Worker } = require("bullmq");

// Only a lost job or a hung server reaches this timeout.
const TIMEOUT_MS = 120_000;
const connection = { host: "127.0.0.1", port: Number(process.argv[2]), password: process.env.REDIS_PASSWORD };
if (process.env.SSL_CERT_FILE) {
  connection.tls = { servername: "localhost", ca: require("node:fs").readFileSync(process.env.SSL_CERT_FILE) };
}

// Returns the same order as `bursts.py`.
function order(number) {
  return {
    id: number,
    email: `customer${number}@example.com`,
    address: { street: `${number % 200} Harbour Road`, city: "Wellington", postcode: "6011" },
    items: [1, 2, 3].map((line) => ({
      sku: `SKU-${String((number + line) % 1000).padStart(6, "0")}`,
      quantity: line,
      cents: 1999 + (number % 500),
    })),
  };
}

function invoice({ id, items }) {
  return { order: id, cents: items.reduce((sum, item) => sum + item.quantity * item.cents, 0) };
}

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main() {
  const waiting = new Set(); // Orders that were added and not yet processed.
  let total = 0;
  let completed = 0;
  let finishBurst;

  const queue = new Queue("invoices", { connection });
  const processJob = async ({ data }) => {
    assert(waiting.delete(data.id), `order ${data.id} was processed twice`);
    assert.deepEqual(data, order(data.id));
    return invoice(data);
  };
  const worker = new Worker("invoices", processJob, { connection });
  queue.on("error", fail);
  worker.on("error", fail);
  worker.on("failed", (_job, error) => fail(error));
  worker.on("completed", () => ++completed === total && finishBurst());

  for await (const line of readline.createInterface({ input: process.stdin })) {
    const first = total;
    total += Number(line);
    const finished = new Promise((resolve) => (finishBurst = resolve));
    const timer = setTimeout(() => fail(`Only ${completed} of ${total} jobs completed.`), TIMEOUT_MS);
    for (let number = first; number < total; number++) {
      waiting.add(number);
      await queue.add("invoice", order(number));
    }
    await finished;
    clearTimeout(timer);
    assert.equal(waiting.size, 0, "a completed job was never processed");
    console.log("done");
  }

  await worker.close();
  const counts = Object.entries(await queue.getJobCounts()).filter(([, count]) => count);
  assert.deepEqual(counts, [["completed", total]]);
  for (let number = 0; number < total; number++) {
    const job = await queue.getJob(String(number + 1));
    assert.deepEqual([job.returnvalue, job.attemptsMade], [invoice(order(number)), 1]);
  }
  await queue.close();
}

main().catch(fail);
