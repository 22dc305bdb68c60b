// BullMQ in a role of campaigns/full_queues/libraries.py: node bullmq_queue.js ROLE URL

const { randomBytes } = require("crypto");
const { appendFileSync } = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const { Queue, Worker } = require("bullmq");

const [role, url] = process.argv.slice(2);
const { FIRST_JOB, JOB_BYTES, WORK_MS, BACK_OFF_MS } = process.env;
const connection = { url };
const queue = new Queue("jobs", { connection });
const KINDS = [
  ["retried", { attempts: 4, backoff: 1000 }],
  ["first", {}],
  ["last", { delay: 1000 }],
];

const note = (event, number) => appendFileSync("events", `${event} ${number}\n`);

async function perform({ name, data, attemptsMade }) {
  await sleep(Number(WORK_MS));
  if (name === "last" || (name === "retried" && attemptsMade)) return note("completed", data.number);
  note("ran", data.number);
  if (name === "retried") throw new Error("the first attempt fails");
  await queue.add("last", data);
}

async function produce() {
  for (let number = Number(FIRST_JOB); ; number++) {
    const [name, options] = KINDS[number % KINDS.length];
    try {
      await queue.add(name, { number, payload: randomBytes((JOB_BYTES * 3) / 4).toString("base64") }, options);
      note("accepted", number);
    } catch (error) {
      if (!error.message.includes("maxmemory")) throw error;
      note("refused", number);
      await sleep(Number(BACK_OFF_MS));
    }
  }
}

if (role === "producer") {
  produce();
} else {
  const worker = new Worker("jobs", perform, { connection, ...(role === "recovery" && { stalledInterval: 1000 }) });
  worker.on("error", (error) => console.error(error.message));
  process.on("SIGTERM", () => worker.close().then(() => process.exit(0)));
}
