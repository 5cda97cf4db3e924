/**
 * Measures three standalone members that have too little CPU time, because of busy loops or of their own clients. If
 * etcd is installed, the two stores take turns.
 */
import { spawn } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import type { Teardown } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import { missingTools } from '#support/tools.js';
import type { Benchmark, Goal, Row } from './benchmark.ts';
import { etcd, flotillaStore } from './members.ts';
import { Samples } from './samples.ts';
import { openFlood } from './store/load/flood.ts';
import { paths, putFrame } from './store/load/messages.ts';
import { type Side, findLeader, startSide } from './store/sides.ts';

type Result = readonly [row: Omit<Row, 'side' | 'samples'>, sample: number];
type Load = (scope: Teardown, side: Side, scale: number) => Promise<readonly Result[]>;

const none: Goal = { of: 'max', is: 'at most', bound: 0 };
const value = Buffer.alloc(256, 'x');

async function readTerm(client: EtcdClient): Promise<number> {
  const statuses = await Promise.all(client.endpoints.map((endpoint) => client.maintenance.status(endpoint)));
  return Math.max(...statuses.map(({ raftTerm }) => raftTerm));
}

const besideBusyLoops =
  (count: number): Load =>
  async (scope, { store, client }, scale) => {
    const termBefore = await readTerm(client);
    const loops = Array.from({ length: count }, () => spawn('sh', ['-c', 'while :; do :; done'], { stdio: 'ignore' }));
    const endLoops = (): void => loops.forEach((loop) => loop.kill('SIGKILL'));
    scope.teardown(endLoops);
    const writers = Array.from({ length: 3 }, () => createEtcdClient(store));
    scope.teardown(() => writers.forEach((writer) => writer.close()));
    const seconds = 60 * scale;
    const endMs = performance.now() + 1000 * seconds;
    const writes = { done: 0, failed: 0 };
    const write = async ({ kv }: EtcdClient, key: string): Promise<void> => {
      while (performance.now() < endMs) {
        await kv.put({ key, value }).then(
          () => writes.done++,
          () => writes.failed++,
        );
      }
    };
    await Promise.all(writers.flatMap((writer, w) => Array.from({ length: 8 }, (_, i) => write(writer, `${w}/${i}`))));
    endLoops();
    const of = `${count} busy loops`;
    return [
      [{ name: `${of}: writes`, unit: '/s', goal: { of: 'ratio', is: 'at least', bound: 1 } }, writes.done / seconds],
      [{ name: `${of}: failed writes`, unit: 'times', goal: none }, writes.failed],
      [{ name: `${of}: new terms`, unit: 'times', goal: none }, (await readTerm(client)) - termBefore],
    ];
  };

const overloaded: Load = async (scope, side, scale) => {
  const { endpoint } = await findLeader(side);
  const flood = await openFlood(endpoint, paths.put, putFrame({ key: 'overload', value }));
  const bystander = createEtcdClient({ endpoints: [endpoint] });
  scope.teardown(() => flood.close());
  scope.teardown(() => bystander.close());
  const { counts } = flood;
  /** Sends as many puts as `due` asks for, and returns the rate of the successful ones. */
  const offer = async (seconds: number, due: (elapsedSeconds: number, offered: number) => number): Promise<number> => {
    const [startMs, before] = [performance.now(), { ...counts }];
    let elapsed = 0;
    for (; elapsed < seconds; elapsed = (performance.now() - startMs) / 1000) {
      flood.offer(due(elapsed, counts.offered - before.offered));
      await delay(1);
    }
    return (counts.succeeded - before.succeeded) / elapsed;
  };
  const saturate = (): number => 2000 - (counts.offered - counts.ended);
  await offer(5 * scale, saturate);
  const best = await offer(5 * scale, saturate);
  const [kept, renewalMs] = await Promise.all([
    offer(10 * scale, (elapsed, offered) => 3 * best * elapsed - offered),
    renewLeases(bystander, 10 * scale),
  ]);
  const endedMs = performance.now();
  await until('every put has ended', () => counts.ended === counts.offered);
  const within = (bound: number) => ({ unit: 'ms', goal: { of: 'median', is: 'at most', bound } }) as const;
  return [
    [{ name: 'overload: best rate', unit: '/s' }, best],
    [
      { name: 'overload: rate kept', unit: '%', goal: { of: 'median', is: 'at least', bound: 80 } },
      (100 * kept) / best,
    ],
    [{ name: 'overload: slowest refusal', ...within(2000) }, flood.longestRefusalMs],
    [{ name: 'overload: slowest renewal of a lease or a Lease object', ...within(2000) }, renewalMs],
    [{ name: 'overload: last response', ...within(2000) }, performance.now() - endedMs],
  ];
};

/** Renews a lease and writes a Lease object as an API server does, and returns the longest time that this took. */
async function renewLeases({ kv, lease }: EtcdClient, seconds: number): Promise<number> {
  const endMs = performance.now() + 1000 * (seconds - 1);
  const { id } = await lease.grant({ ttlSeconds: 5 });
  const key = '/registry/leases/kube-node-lease/bench';
  let [longestMs, revision] = [0, 0];
  for (; performance.now() < endMs; await delay(200)) {
    const sentMs = performance.now();
    const compare = [{ key, target: 'modRevision', result: 'equal', operand: revision }] as const;
    const [{ header }, { ttlSeconds }] = await Promise.all([
      kv.txn({ compare, success: [{ type: 'put', key, value }] }),
      lease.keepAliveOnce(id),
    ]);
    if (ttlSeconds === 0) throw new Error('a lease has expired during the overload');
    [longestMs, revision] = [Math.max(longestMs, performance.now() - sentMs), header.revision];
  }
  return longestMs;
}

export const benchmark: Benchmark = {
  runs: 3,
  async run({ runs, scale = 1, say }) {
    const commands = { flotilla: flotillaStore(), etcd: etcd() };
    const names = missingTools('etcd') === false ? (['flotilla', 'etcd'] as const) : (['flotilla'] as const);
    const samples = new Samples();
    const measure = async (side: Side['name'], load: Load): Promise<void> => {
      const results = await withScope(async (scope) => load(scope, await startSide(scope, side, commands), scale));
      for (const [{ goal, ...row }, sample] of results) {
        samples.add({ ...row, side, ...(side === 'flotilla' && goal && { goal }) }, sample);
        say(`${side}, ${row.name}: ${sample.toFixed(2)} ${row.unit}`);
      }
    };
    for (let run = 0; run < runs; run++) {
      for (const count of [20, 60]) for (const side of names) await measure(side, besideBusyLoops(count));
      await measure('flotilla', overloaded);
    }
    return samples.rows();
  },
};
