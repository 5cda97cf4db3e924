/**
 * Measures how much a compaction slows down clients. Single-key puts and linearizable reads run at a fixed rate, first
 * without a compaction and then during a compaction of 200,000 superseded versions, in the same round. The result is
 * the p99 latency during compactions divided by the p99 latency without.
 *
 * Each round writes 20,000 keys of 256 B ten times, runs the baseline load, and then runs a compaction under the same
 * load. The compaction is `physical`, so its response marks its end. This repeats until enough latencies have been
 * sampled during compactions. Latency is measured from the time at which a call was scheduled to be sent.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Teardown } from '#support/cluster.js';
import { keyAt } from '../load/key-rotation.ts';
import { type LeanConnection, callLean, connectLean } from '../load/lean-client.ts';
import { paths, putFrame, rangeFrame } from '../load/messages.ts';
import { fill, generateValue } from '../load/preload.ts';
import type { SideName, StoreBenchmark } from '../row.ts';
import { type Commands, type Side, findLeader, readStoreRevision, startSide } from '../sides.ts';
import { inFreshRounds, percentile } from '../rounds.ts';

const keyCount = 20_000;
const versions = 10;
const valueBytes = 256;
/** The rate of puts, and also of reads, in the steady load. It is far below the capacity of both stores. */
const callsPerSecond = 400;
/** The minimum number of put latencies, and of read latencies, to collect before computing a 99th percentile. */
const enoughLatencies = 800;
const settleMs = 1_500;
const compactionTimeoutMs = 60_000;

const value = generateValue(valueBytes);
const kinds = ['puts', 'reads'] as const;
type Latencies = Record<(typeof kinds)[number], number[]>;

/**
 * Sends puts and reads at a fixed rate and records their latencies. `end()` stops sending and waits for all outstanding
 * responses.
 */
class SteadyLoad {
  readonly #connection: LeanConnection;
  readonly #latencies: Latencies = { puts: [], reads: [] };
  readonly #calls = new Set<Promise<void>>();
  readonly #startMs = performance.now();
  readonly #timer: NodeJS.Timeout;
  #sent = 0;
  #fault: unknown;

  constructor(connection: LeanConnection) {
    this.#connection = connection;
    this.#timer = setInterval(() => this.#sendDue(), 1);
  }

  async end(): Promise<Latencies> {
    clearInterval(this.#timer);
    await Promise.all(this.#calls);
    if (this.#fault !== undefined) throw this.#fault as Error;
    return this.#latencies;
  }

  #sendDue(): void {
    const elapsedMs = performance.now() - this.#startMs;
    while (this.#sent < (elapsedMs * callsPerSecond) / 1000) {
      const dueMs = this.#startMs + (this.#sent * 1000) / callsPerSecond;
      const key = keyAt((this.#sent * 7919) % keyCount);
      this.#sent++;
      this.#call('puts', dueMs, callLean(this.#connection, paths.put, putFrame({ key, value })));
      this.#call('reads', dueMs, callLean(this.#connection, paths.range, rangeFrame({ key })));
    }
  }

  #call(kind: keyof Latencies, dueMs: number, call: Promise<unknown>): void {
    const answered = call.then(
      () => void this.#latencies[kind].push(performance.now() - dueMs),
      (error: unknown) => void (this.#fault ??= error),
    );
    this.#calls.add(answered);
    void answered.finally(() => this.#calls.delete(answered));
  }
}

async function overwrite(side: Side): Promise<void> {
  const leader = await findLeader(side);
  for (let i = 0; i < versions; i++) await fill(leader, { keyCount, valueBytes });
  await delay(settleMs);
}

async function measure(
  scope: Teardown,
  name: SideName,
  commands: Commands,
  seconds: number,
): Promise<readonly number[]> {
  const side = await startSide(scope, name, commands);
  const { endpoint } = await findLeader(side);
  const connection = await connectLean(endpoint);
  scope.teardown(() => connection.close());
  const atRest: Latencies = { puts: [], reads: [] };
  const during: Latencies = { puts: [], reads: [] };
  const compactionsMs: number[] = [];
  const add = (to: Latencies, more: Latencies): void => kinds.forEach((kind) => void to[kind].push(...more[kind]));
  while (during.puts.length < enoughLatencies) {
    await overwrite(side);
    const rest = new SteadyLoad(connection);
    await delay(seconds * 1000);
    add(atRest, await rest.end());
    const revision = await readStoreRevision(side);
    const load = new SteadyLoad(connection);
    const beganMs = performance.now();
    await side.client.kv.compact({ revision, physical: true }, { timeoutMs: compactionTimeoutMs });
    compactionsMs.push(performance.now() - beganMs);
    add(during, await load.end());
  }
  const figures = kinds.flatMap((kind) => {
    const duringMs = at(during[kind], 0.99);
    return [duringMs / at(atRest[kind], 0.99), duringMs];
  });
  return [...figures, at(compactionsMs, 0.5)];
}

function at(samples: readonly number[], fraction: number): number {
  return percentile(
    [...samples].sort((a, b) => a - b),
    fraction,
  );
}

export const benchmark: StoreBenchmark = {
  run: ({ runs, seconds, say, commands }) =>
    inFreshRounds({
      rows: [
        ...kinds.flatMap((kind) => [
          { name: `compaction: p99 of ${kind} during, by that at rest`, unit: 'times' },
          { name: `compaction: p99 of ${kind} during`, unit: 'ms' },
        ]),
        { name: 'compaction of 200,000 versions', unit: 'ms' },
      ],
      runs,
      say,
      measure: async (scope, side) => ({ values: await measure(scope, side, commands, seconds) }),
    }),
};
