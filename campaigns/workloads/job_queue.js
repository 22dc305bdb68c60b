// A BullMQ producer and worker. REDIS_PASSWORD=... node job_queue.js PREFIX HOST:PORT...
//
// REDIS_USERNAME names an ACL user. REDIS_CA_FILE enables TLS, and HOST_IPS then maps Pod names to IPs in JSON.
//
// An empty input line asks for more acknowledged jobs. A number pauses the worker until the next empty line, and adds
// that many large jobs. The reply is the total number of acknowledged jobs. At the end of the input, the program
// drains the queue, and prints the acknowledged jobs that have not completed and all error messages.

const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { Cluster } = require("ioredis");
const { Queue, Worker } = require("bullmq");

const PAUSE_MS = 20;
const JOBS_PER_REQUEST = 20;
const PAYLOAD_BYTES = [500, 4_000, 15_000, 60_000];

const [prefix, ...addresses] = process.argv.slice(2);
const { REDIS_USERNAME: username, REDIS_PASSWORD: password, REDIS_CA_FILE, HOST_IPS } = process.env;

// This program runs outside the cluster's DNS. TLS still verifies each member's host name.
function lookup(host, { all }, done) {
  const address = JSON.parse(HOST_IPS)[host.split(".")[0]];
  setImmediate(done, null, all ? [{ address, family: 4 }] : address, 4);
}

const tls = REDIS_CA_FILE ? { ca: readFileSync(REDIS_CA_FILE), lookup } : undefined;
const redisOptions = { username, password, tls, maxRetriesPerRequest: null };
const dnsLookup = (host, done) => done(null, host);
const options = () => ({ prefix, connection: new Cluster(addresses, { redisOptions, dnsLookup }) });

const payload = (jobId, size) => "".padEnd(size, jobId);
async function work({ id, data }) {
  if (data.size && data.payload !== payload(id, data.size)) throw new Error(`${id} has a wrong payload`);
}

// Connection errors are expected. A job whose reply was lost stalls, and BullMQ runs the job again.
const errors = new Set();
const record = (error) => errors.add(error.message);
const queue = new Queue("jobs", options()).on("error", record);
const worker = new Worker("jobs", work, { ...options(), concurrency: 8, maxStalledCount: 100 }).on("error", record);

const acknowledged = [];
let isProducing = true;

async function produce() {
  for (let number = 0; isProducing; number++) {
    // BullMQ would reuse the generated ID of a lost job, which would hide the loss.
    const jobId = `job-${number}`;
    await queue.add("work", {}, { jobId }).then(() => acknowledged.push(jobId), record);
    await sleep(PAUSE_MS);
  }
}

async function addBacklog(count) {
  await worker.pause();
  const jobs = Array.from({ length: count }, (_, at) => {
    const [jobId, size] = [`large-${acknowledged.length + at}`, PAYLOAD_BYTES[at % PAYLOAD_BYTES.length]];
    return { name: "work", data: { size, payload: payload(jobId, size) }, opts: { jobId } };
  });
  acknowledged.push(...(await queue.addBulk(jobs)).map((job) => job.id));
}

async function waitForJobs() {
  if (worker.isPaused()) worker.resume();
  const wanted = acknowledged.length + JOBS_PER_REQUEST;
  while (acknowledged.length < wanted) await sleep(PAUSE_MS);
}

async function main() {
  const producer = produce();
  for await (const line of createInterface({ input: process.stdin })) {
    await (line ? addBacklog(Number(line)) : waitForJobs());
    console.log(acknowledged.length);
  }
  isProducing = false;
  await producer;
  while (await queue.getJobCountByTypes("waiting", "active")) await sleep(10 * PAUSE_MS);
  const completed = new Set(await queue.getRanges(["completed"], 0, -1));
  const lost = acknowledged.filter((jobId) => !completed.has(jobId));
  process.stdout.write(`${JSON.stringify({ lost, errors: [...errors] })}\n`, () => process.exit(0));
}

main();
