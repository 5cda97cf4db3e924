/** `recipe-workloads.js RECIPE CONTENDERS SECONDS ENDPOINT` measures one recipe of `flotilla/store`, and prints its rate. */
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { type StoreClient, connect } from 'flotilla/store';

// These three are the same as in tools/programs/recipes/main.go.
const clientCount = 10;
const backlog = 1000;
const warmUpMs = 5000;

const [recipe = '', contenders, seconds, endpoint = ''] = process.argv.slice(2);
const clients = await Promise.all(Array.from({ length: clientCount }, () => connect({ endpoints: [endpoint] })));
const clientOf = (index: number): StoreClient => clients[index % clientCount] as StoreClient;
let done = 0;

async function repeat(operate: () => Promise<unknown>): Promise<void> {
  for (; ; done++) await operate();
}

/** Each starts one contender. */
const recipes: Readonly<Record<string, (client: StoreClient, index: number) => Promise<unknown>>> = {
  lock: (client) => repeat(() => client.withLock('lock', () => undefined)),
  semaphore: (client) => repeat(() => client.semaphore('semaphore', 3).withPermit(() => undefined)),
  update: (client) => repeat(() => client.json<number>().update('count', (count = 0) => count + 1)),
  'TTL key': (client, index) => repeat(() => client.put(`expiring/${index}`, '', { ttlSeconds: 600 })),
  registration: (client, index) => repeat(async () => (await client.register(`services/${index}`, '')).close()),
  queue(client) {
    const queue = client.queue('queue');
    return queue.work(async (job) => {
      await job.complete((tx) => queue.addIn(tx, job.value));
      done++;
    });
  },
  /** There is a shard for each member. The first one joins until it owns a shard, and leaves, again and again. */
  shards(client, index) {
    const count = Number(contenders);
    if (index > 0) return client.shards('shards', { count }, ({ signal }) => once(signal, 'abort'));
    return repeat(() => {
      const leave = new AbortController();
      return client.shards('shards', { count, signal: leave.signal }, () => leave.abort());
    });
  },
};

for (let index = Number(contenders) - 1; index >= 0; index--) {
  void recipes[recipe]?.(clientOf(index), index);
  // Members are really processes of their own, and one thread can't renew their leases while a thousand join at once.
  if (recipe === 'queue' || recipe === 'shards') await clientOf(index).put('pace', '');
}
if (recipe === 'queue') {
  await Promise.all(Array.from({ length: backlog }, () => clientOf(0).queue('queue').add('item')));
}
await delay(warmUpMs);
const [before, startMs] = [done, performance.now()];
await delay(1000 * Number(seconds));
process.stdout.write(String((1000 * (done - before)) / (performance.now() - startMs)), () => process.exit(0));
