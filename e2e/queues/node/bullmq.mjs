// Without arguments, a worker whose jobs run until the key `released` exists. With COUNT and OPTIONS, it adds jobs.
import { setTimeout } from "node:timers/promises";
import { Queue, Worker } from "bullmq";
import Redis from "ioredis";

const connection = new Redis(process.env.BROKER, { maxRetriesPerRequest: null });
const [count, options] = process.argv.slice(2);

if (count) {
  const queue = new Queue("jobs", { connection });
  for (let added = 0; added < Number(count); added++) await queue.add("work", {}, JSON.parse(options));
  process.exit();
}
const work = async () => {
  await connection.incr("started");
  while (!(await connection.exists("released"))) await setTimeout(500);
};
new Worker("jobs", work, { connection, concurrency: 2 });
