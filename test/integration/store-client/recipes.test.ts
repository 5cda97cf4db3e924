/** Runs the same tests of semaphores, work queues and shards on Flotilla's store and on a real etcd. */
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import type { Job, Shard, StoreClient } from 'flotilla/store';
import t, { type Test } from 'tap';
import { missingTools } from '../../support/tools.ts';
import { type Members, collect, startMembers, storeCommands } from './members.ts';

const lost = { code: 'ETCD_LOCK_LOST' };
const times = <T>(length: number, make: (index: number) => T) => Array.from({ length }, (_, index) => make(index));
const empty = { waiting: 0, claimed: 0, failed: 0 };

for (const [name, command] of Object.entries(storeCommands)) {
  t.test(`the recipes work on ${name}`, { skip: missingTools('etcd', 'etcdctl') }, async (t) => {
    const store = await startMembers(t, command, 1);
    await t.test('semaphores', (t) => testSemaphores(t, store));
    await t.test('queues', (t) => testQueues(t, store));
    await t.test('shards', (t) => testShards(t, store));
    await t.test('an operation causes a few watch events, however many contend', (t) => testEvents(t, store));
  });
}

/** Revokes the leases of the keys under `prefix`, as if their process had died. */
async function expire(client: StoreClient, prefix: string): Promise<void> {
  const { kvs } = await client.etcd.kv.range({ key: prefix, rangeEnd: `${prefix}~` });
  for (const { lease } of kvs) await client.etcd.lease.revoke(lease);
}

const untilCounts = (queue: { counts(): Promise<object> }, counts: object) =>
  until(async () => JSON.stringify(await queue.counts()), { equals: JSON.stringify({ ...empty, ...counts }) });

async function testSemaphores(t: Test, store: Members): Promise<void> {
  const client = await store.connect(t);
  const semaphore = client.semaphore('three', 3);
  const held = await Promise.all(times(3, () => semaphore.acquire()));
  const order: number[] = [];
  const waiting = [];
  for (let index = 0; index < 4; index++) {
    waiting.push(semaphore.withPermit(() => order.push(index)));
    await until(() => client.count({ prefix: 'three/waiting/' }), { equals: index + 1 });
  }
  t.strictSame(order, [], 'a fourth caller waits');
  store.etcdctl('lease', 'revoke', held[1]?.leaseId ?? '');
  await t.rejects(async () => held[1]?.put('fenced', ''), lost);
  await Promise.all(waiting);
  t.strictSame(order, [0, 1, 2, 3]);
  await Promise.all(held.map((permit) => permit.release()));
  t.equal(await client.count({ prefix: 'three/' }), 0);
}

async function testQueues(t: Test, store: Members): Promise<void> {
  const client = await store.connect(t);

  await t.test('workers complete each item once, with their writes, and leave no keys', async (t) => {
    const [queue, done, stop] = [client.queue<number>('many'), client.json<number>('done/'), new AbortController()];
    const count = (job: Job<number>) =>
      job.complete(async (tx) => tx.in(done).put(`${job.value}`, ((await tx.in(done).get(`${job.value}`)) ?? 0) + 1));
    const workers = times(6, (index) => queue.work(count, { concurrency: 1 + 4 * index, signal: stop.signal }));
    await Promise.all(times(300, (index) => queue.add(index)));
    await untilCounts(queue, {});
    stop.abort();
    await Promise.all(workers);
    t.strictSame((await collect(done.list())).map(({ value }) => value).join(''), '1'.repeat(300));
    await until(() => client.count({ prefix: 'many/' }), { equals: 0 });
  });

  await t.test('an item returns when its worker is gone, whose writes are then refused', async (t) => {
    const [other, jobs, release] = [await store.connect(t), [] as Job<unknown>[], new AbortController()];
    await client.queue('lost').add('item');
    const working = other
      .queue('lost')
      .work((job) => (jobs.push(job) === 1 ? once(release.signal, 'abort') : undefined));
    const first = await until(() => jobs[0]);
    await expire(client, 'lost/members/');
    await untilCounts(client.queue('lost'), { waiting: 1 });
    await t.rejects(
      first.complete((tx) => tx.put('late', '')),
      lost,
    );
    release.abort();
    await untilCounts(client.queue('lost'), {});
    t.strictSame([jobs.map(({ attempt }) => attempt), await client.get('late')], [[1, 2], undefined]);
    await Promise.all([other.close(), working]);
  });

  await t.test('an item that keeps failing is set aside, also if its handler hides a failed completion', async (t) => {
    const [queue, seen, stop] = [client.queue<string>('failing'), [] as string[], new AbortController()];
    const [bad, worse] = await client.transact((tx) => ['bad', 'worse', 'good'].map((value) => queue.addIn(tx, value)));
    const handle = async (job: Job<string>) => {
      seen.push(job.value);
      if (job.value === 'bad') throw new Error('no luck');
      if (job.value === 'worse') await job.complete(() => Promise.reject(new Error('hidden'))).catch(String);
    };
    const working = queue.work(handle, { maxAttempts: 2, retryDelayMs: 1, signal: stop.signal });
    await untilCounts(queue, { failed: 2 });
    stop.abort();
    await working;
    t.equal(seen.toSorted().join(), 'bad,bad,good,worse,worse');
    t.strictSame(await collect(queue.failed()), [
      { id: bad, value: 'bad', attempts: 2, error: 'no luck' },
      { id: worse, value: 'worse', attempts: 2, error: 'hidden' },
    ]);
    t.strictSame(
      [await queue.retry(bad ?? ''), await queue.discard(worse ?? ''), await queue.retry('x')],
      [true, true, false],
    );
    t.strictSame(
      [await queue.counts(), await client.count({ prefix: 'failing/items/' })],
      [{ ...empty, waiting: 1 }, 1],
    );
  });

  await t.test('an item that kills its workers is set aside, and takes no other item with it', async (t) => {
    const [queue, stop] = [client.queue<string>('poison'), new AbortController()];
    await client.transact((tx) => ['poison', 'innocent'].map((value) => queue.addIn(tx, value)));
    let poisoning: Promise<unknown> | undefined;
    const handle = async ({ value, signal }: Job<string>) => {
      if (value === 'poison') poisoning = Promise.all([once(signal, 'abort'), expire(client, 'poison/members/')]);
      await poisoning;
      signal.throwIfAborted();
    };
    const working = queue.work(handle, { concurrency: 2, maxAttempts: 2, signal: stop.signal });
    await untilCounts(queue, { failed: 1 });
    stop.abort();
    await working;
    t.match(await collect(queue.failed()), [{ value: 'poison', attempts: 2, error: /vanished/ }]);
  });

  await t.test('a worker that stops lets its jobs finish', async (t) => {
    const [queue, stop] = [client.queue('stopping'), new AbortController()];
    await Promise.all([queue.add(1), queue.add(2)]);
    await queue.work(() => (stop.abort(), delay(50)), { signal: stop.signal });
    t.strictSame(await queue.counts(), { ...empty, waiting: 1 });
  });
}

async function testShards(t: Test, store: Members): Promise<void> {
  const client = await store.connect(t);
  const owners = new Map<number, { member: string; shard: Shard }>();
  let [starts, overlaps] = [0, 0];
  const join = (member: string, count = 12) => {
    const stop = new AbortController();
    const left = client.shards('shards', { count, signal: stop.signal }, async (shard) => {
      starts++;
      if (owners.has(shard.index)) overlaps++;
      owners.set(shard.index, { member, shard });
      await once(shard.signal, 'abort');
      await delay(20);
      owners.delete(shard.index);
    });
    return { left, leave: () => (stop.abort(), left) };
  };
  const untilSpread = (expected: string) =>
    until(
      () =>
        [...owners.values()]
          .map(({ member }) => member)
          .sort()
          .join(''),
      { equals: expected },
    );

  const a = join('a');
  await untilSpread('a'.repeat(12));
  const [b, before] = [join('b'), [...owners.values()]];
  await untilSpread('aaaaaabbbbbb');
  await t.rejects(async () => before.find(({ shard }) => shard.signal.aborted)?.shard.put('late', ''), lost);
  const c = join('c');
  await untilSpread('aaaabbbbcccc');
  await t.rejects(join('d', 13).left, /the live members of "shards" have 12 shards/);
  await a.leave();
  await untilSpread('bbbbbbcccccc');
  t.strictSame({ starts, overlaps }, { starts: 12 + 6 + 4 + 4, overlaps: 0 }, 'only the necessary shards have moved');
  await expire(client, 'shards/members/');
  await until(() => starts > 26);
  await untilSpread('bbbbbbcccccc');
  await Promise.all([b.leave(), c.leave()]);
  await t.rejects(
    client.shards('shards', { count: 2 }, () => Promise.reject(new TypeError('a bug'))),
    /a bug/,
  );
  await until(() => client.count({ prefix: 'shards/' }), { equals: 0 });
}

async function testEvents(t: Test, store: Members): Promise<void> {
  const [client, contenders] = [await store.connect(t), 60];
  const measure = async (what: string, run: () => Promise<unknown>) => {
    const before = await store.eventsSent();
    await run();
    const events = (await store.eventsSent()) - before;
    t.ok(events <= 5 * contenders, `${what}: ${events} events`);
  };
  await measure('lock', () => Promise.all(times(contenders, () => client.withLock('hot', () => delay(1)))));
  await measure('semaphore', () =>
    Promise.all(times(contenders, () => client.semaphore('warm', 2).withPermit(() => delay(1)))),
  );
  const [queue, stop] = [client.queue('idle'), new AbortController()];
  const workers = times(contenders, () => queue.work(String, { signal: stop.signal }));
  await until(() => client.count({ prefix: 'idle/idle/' }), { equals: contenders });
  await measure('queue', async () => {
    // In a burst, the count would depend on how many items arrive before a busy client has cancelled a watch.
    for (let index = 0; index < contenders; index++) {
      await queue.add(index);
      await untilCounts(queue, {});
    }
  });
  stop.abort();
  await Promise.all(workers);
}
