// Adds jobs until the server is full. A worker that starts only then must complete them all.
// node bullmq_drain.js PORT JOB_BYTES

const { randomBytes } = require("crypto");
const { Queue, Worker } = require("bullmq");

const [port, jobBytes] = process.argv.slice(2).map(Number);
const connection = { host: "127.0.0.1", port, password: process.env.REDIS_PASSWORD };

async function fill() {
  const queue = new Queue("full", { connection });
  for (let added = 0; ; added++) {
    try {
      await queue.add("job", randomBytes(jobBytes / 2).toString("hex"), { removeOnComplete: true });
    } catch (error) {
      if (!error.message.includes("OOM") || added === 0) throw error;
      return added;
    }
  }
}

fill().then((left) => {
  const worker = new Worker("full", async () => {}, { connection, concurrency: 8 });
  worker.on("error", (error) => console.error(error.message));
  worker.on("completed", () => {
    if (--left === 0) process.stdout.write("all jobs done\n", () => process.exit(0));
  });
});
