/**
 * Benchmarks transactions under the lock service with a single client. Each transaction is four sequential calls:
 * acquire a lock, read a key, put the key if it still exists, and release the lock.
 */
import { withScope } from '#support/scope.js';
import { keyAt } from '../load/key-rotation.ts';
import { type LeanConnection, callLean, connectLean } from '../load/lean-client.ts';
import {
  FieldReader,
  lockFrame,
  paths,
  putExistingFrame,
  putFrame,
  rangeFrame,
  unlockFrame,
} from '../load/messages.ts';
import { generateValue } from '../load/preload.ts';
import type { StoreBenchmark } from '../row.ts';
import { type Side, findLeader, readStoreRevision, startSides } from '../sides.ts';
import { type Sample, inRounds } from '../rounds.ts';

/**
 * The name of the lock. It must not be a prefix of any benchmark key, because the lock service treats every key under
 * the name as a waiter for the lock.
 */
const lockName = 'lock';
const pair = { key: keyAt(0), value: generateValue(256) };
/** The TTL of the lock's lease. It is longer than the whole benchmark, so that the lease does not expire. */
const ttlSeconds = 3_600;
const warmUpSeconds = 6;
/**
 * The number of revisions that one transaction adds: it creates the lock key, puts the data key, and deletes the lock
 * key.
 */
const revisionsEach = 3;

function lockKeyIn(answer: Buffer): Buffer {
  const reader = new FieldReader().reset(answer, 0, answer.length);
  while (reader.next()) if (reader.field === 2) return answer.subarray(reader.start, reader.end);
  throw new Error('a lock was answered without its key');
}

async function transact(connection: LeanConnection, lease: bigint): Promise<void> {
  const key = lockKeyIn(await callLean(connection, paths.lock, lockFrame(lockName, lease)));
  await callLean(connection, paths.range, rangeFrame({ key: pair.key }));
  await callLean(connection, paths.txn, putExistingFrame(pair));
  await callLean(connection, paths.unlock, unlockFrame(key));
}

async function load(side: Side, lease: bigint, seconds: number): Promise<Sample> {
  const { endpoint } = await findLeader(side);
  const connection = await connectLean(endpoint);
  try {
    await callLean(connection, paths.put, putFrame(pair));
    const before = await readStoreRevision(side);
    const cpuBefore = process.cpuUsage();
    const startMs = performance.now();
    let done = 0;
    for (; performance.now() - startMs < seconds * 1000; done++) await transact(connection, lease);
    const elapsed = (performance.now() - startMs) / 1000;
    const { user, system } = process.cpuUsage(cpuBefore);
    if ((await readStoreRevision(side)) - before !== done * revisionsEach)
      throw new Error('not every transaction took effect');
    return { values: [done / elapsed], generatorCpuSeconds: (user + system) / 1e6 };
  } finally {
    connection.close();
  }
}

export const benchmark: StoreBenchmark = {
  run: ({ runs, seconds, say, commands }) =>
    withScope(async (scope) => {
      const sides = await startSides(scope, commands);
      const leases = new Map<Side, bigint>();
      for (const side of sides) {
        const { id } = await side.client.lease.grant({ ttlSeconds });
        leases.set(side, id);
        await load(side, id, warmUpSeconds);
      }
      const rows = [{ name: 'transactions under the lock service, 1 in flight', unit: 'txns/s' }];
      return inRounds({ rows, runs, sides, say, load: (side) => load(side, leases.get(side) ?? 0n, seconds) });
    }),
};
