// Jobs of BullMQ: at once, delayed, by priority, repeated after a failure, and a flow of a parent and its children.
// node bullmq.js PORT [cluster]

const { Redis, Cluster } = require("ioredis");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");

const [port, kind] = process.argv.slice(2);
// BullMQ keeps the keys of a queue in one slot by a hash tag in its prefix.
const prefix = kind === "cluster" ? "{jobs}" : "jobs";
const redisOptions = { password: process.env.REDIS_PASSWORD, maxRetriesPerRequest: null };
const connect = () =>
  kind === "cluster"
    ? new Cluster([{ host: "127.0.0.1", port: Number(port) }], { redisOptions })
    : new Redis(Number(port), "127.0.0.1", redisOptions);

function expect(found, wanted) {
  if (JSON.stringify(found) !== JSON.stringify(wanted)) {
    throw new Error(`expected ${JSON.stringify(wanted)}, found ${JSON.stringify(found)}`);
  }
}

async function main() {
  const connections = [connect(), connect(), connect(), connect()];
  const queue = new Queue("sums", { connection: connections[0], prefix });
  // By default, the first XREAD starts at "$" and misses a job that finishes before that XREAD arrives.
  const events = new QueueEvents("sums", { connection: connections[1], prefix, lastEventId: "0-0" });
  await events.waitUntilReady();
  const work = async (job) => {
    if (job.name === "flaky" && job.attemptsMade < 1) throw new Error("once more");
    if (job.name === "total") {
      return Object.values(await job.getChildrenValues()).reduce((sum, one) => sum + one, 0);
    }
    return job.data.numbers.reduce((sum, one) => sum + one, 0);
  };
  const worker = new Worker("sums", work, { connection: connections[2], prefix });
  const flows = new FlowProducer({ connection: connections[3], prefix });

  const jobs = await queue.addBulk([
    { name: "now", data: { numbers: [1, 2] } },
    { name: "later", data: { numbers: [3, 4] }, opts: { delay: 200 } },
    { name: "urgent", data: { numbers: [5, 6] }, opts: { priority: 1 } },
    { name: "flaky", data: { numbers: [7, 8] }, opts: { attempts: 2, backoff: 50 } },
  ]);
  expect(await Promise.all(jobs.map((job) => job.waitUntilFinished(events, 20000))), [3, 7, 11, 15]);

  const child = (numbers) => ({ name: "part", queueName: "sums", data: { numbers } });
  const flow = await flows.add({ name: "total", queueName: "sums", children: [child([1, 1]), child([2, 2])] });
  expect(await flow.job.waitUntilFinished(events, 20000), 6);
  expect(await queue.getJobCounts("completed", "failed"), { completed: 7, failed: 0 });

  await queue.obliterate({ force: true });
  await Promise.all([worker.close(), events.close(), queue.close(), flows.close()]);
  await Promise.all(connections.map((one) => one.quit()));
  console.log("all jobs done");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
