/** `job-runner.js ENDPOINT…` works through the queue of each shard that it owns, and counts every completion. */
import { setTimeout as delay } from 'node:timers/promises';
import { connect } from 'flotilla/store';

const client = await connect({ endpoints: process.argv.slice(2), timeoutMs: 20_000 });
const done = client.json<number>('done/');
const ttlSeconds = 4;

await client.shards('runners', { count: 4, ttlSeconds }, ({ index, signal }) =>
  client.queue<string>(`jobs/${index}`).work(
    async (job) => {
      await delay(100 * Math.random());
      await job.complete(async (tx) => tx.in(done).put(job.value, ((await tx.in(done).get(job.value)) ?? 0) + 1));
    },
    { concurrency: 3, maxAttempts: 100, ttlSeconds, signal },
  ),
);
