/**
 * Benchmarks a store with a million keys of 256 B. It loads the keys through the leader, in transactions of 100 puts
 * with 16 in flight, and then reads the leader's memory use. Finally it stops a follower with SIGTERM, restarts it, and
 * measures the time from its spawn until it serves.
 *
 * It verifies that each transaction succeeded and incremented the revision by one, and that all keys can be counted,
 * also through the restarted follower.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { createEtcdClient } from '@flotilla/store-client';
import type { Teardown } from '#support/cluster.js';
import { readProcessMemory } from '../../proc.ts';
import { keyCount, loadMillion, prefix, prefixEnd } from '../load/million-keys.ts';
import type { SideName, StoreBenchmark } from '../row.ts';
import { untilServes } from '../serving.ts';
import { type Commands, type Side, findLeader, startSide } from '../sides.ts';
import { inFreshRounds, meteredRound } from '../rounds.ts';
import type { Usage } from '../usage.ts';

/**
 * The delay between loading the keys and measuring memory use. Loading leaves garbage, which is collected at an
 * unpredictable time.
 */
const settleMs = 3_000;
const countTimeoutMs = 60_000;

async function checkCount(endpoint: string): Promise<void> {
  const client = createEtcdClient({ endpoints: [endpoint], attemptTimeoutMs: countTimeoutMs });
  try {
    const range = { key: prefix, rangeEnd: prefixEnd, countOnly: true };
    const { count } = await client.kv.range(range, { timeoutMs: countTimeoutMs });
    if (count !== keyCount) throw new Error(`${count} keys at ${endpoint}, not ${keyCount}`);
  } finally {
    client.close();
  }
}

async function restartFollower({ store }: Side, leader: number): Promise<number> {
  const index = (leader + 1) % store.endpoints.length;
  const endpoint = store.endpoints[index] ?? '';
  const pid = store.pidOf(index);
  process.kill(pid, 'SIGTERM');
  const spawned = await store.bringBack(index, pid);
  await untilServes(endpoint);
  const tookMs = performance.now() - spawned;
  await checkCount(endpoint);
  return tookMs;
}

interface MillionRound {
  readonly values: readonly number[];
  readonly generatorCpuSeconds: number;
  readonly usage: readonly Usage[];
}

async function measure(scope: Teardown, name: SideName, commands: Commands): Promise<MillionRound> {
  const side = await startSide(scope, name, commands);
  const cpuBefore = process.cpuUsage();
  const { result: keysPerSecond, usage } = await meteredRound(side, () => loadMillion(side));
  const { user, system } = process.cpuUsage(cpuBefore);
  const leader = await findLeader(side);
  await checkCount(leader.endpoint);
  await delay(settleMs);
  const { rssMiB } = readProcessMemory(side.store.pidOf(leader.index));
  const restartMs = await restartFollower(side, leader.index);
  return { values: [keysPerSecond, restartMs, rssMiB], generatorCpuSeconds: (user + system) / 1e6, usage };
}

export const benchmark: StoreBenchmark = {
  run: ({ runs, say, commands }) =>
    inFreshRounds({
      rows: [
        { name: 'load of 1,000,000 keys', unit: 'keys/s' },
        { name: 'restart of a member with 1,000,000 keys', unit: 'ms' },
        { name: 'memory of the leader with 1,000,000 keys', unit: 'MiB' },
      ],
      runs,
      say,
      measure: (scope, side) => measure(scope, side, commands),
    }),
};
