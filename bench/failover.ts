/**
 * Measures how long writes stall when the store's leader is killed (kill -9) or stopped gracefully (SIGTERM). One
 * client, configured with all endpoints, keeps one write in flight. The "gap" is the longest time between two
 * acknowledgments, from the last one before the signal until the process has exited and writes succeed again. Flotilla
 * and etcd are measured with the same client, which times out a write after 100 ms.
 *
 * The benchmark runs first against the store of a full cluster, and then against a standalone three-member store. If
 * etcd is installed, the standalone store alternates with a three-member etcd, and those rows report ratios.
 */
import { until } from '@flotilla/base/test/support/until';
import { type EtcdClient, createEtcdClient } from '@flotilla/store-client';
import { type Cluster, startCluster } from '#support/cluster.js';
import { isAlive } from '#support/processes.js';
import { missingTools } from '#support/tools.js';
import { startWriteStream } from '#support/write-stream.js';
import type { Benchmark, BenchmarkContext, Row } from './benchmark.ts';
import { type Store, etcd, flotillaStore, startMembers, untilWhole } from './members.ts';
import { Samples } from './samples.ts';
import { withScope } from '#support/scope.js';

const blows = [
  { signal: 'SIGKILL', name: 'gap after kill -9 of the leader' },
  { signal: 'SIGTERM', name: 'gap after SIGTERM of the leader' },
] as const;

const writeTimeoutMs = 100;
/** The number of acknowledged writes to wait for before the signal is sent, and again after the leader has exited. */
const writesAround = 200;

/** A store whose leader the benchmark kills, with the labels for its result rows. */
export interface Subject {
  readonly side: Row['side'];
  /** The prefix of this store's row names, such as "whole cluster". */
  readonly of: string;
  readonly store: Store;
}

interface Gaps {
  /** The longest time between two acknowledged writes while the leader was being stopped and replaced. */
  readonly gapMs: number;
  /**
   * The longest time between two acknowledged writes before the signal. This baseline shows the stalls that the machine
   * itself causes.
   */
  readonly undisturbedMs: number;
}

async function strikeLeader(store: Store, signal: NodeJS.Signals): Promise<Gaps> {
  const client = createEtcdClient(store);
  try {
    const leader = await untilWhole(client);
    const pid = store.pidOf(leader);
    const gaps = await gapsAround(client, { pid, signal });
    await store.bringBack(leader, pid);
    await untilWhole(client);
    return gaps;
  } finally {
    client.close();
  }
}

interface Blow {
  readonly pid: number;
  readonly signal: NodeJS.Signals;
}

async function gapsAround(client: EtcdClient, { pid, signal }: Blow): Promise<Gaps> {
  const stream = startWriteStream(client, { prefix: 'bench/', timeoutMs: writeTimeoutMs });
  const { acknowledged } = stream;
  try {
    await until('writes flow', () => acknowledged.length > writesAround);
    const undisturbedMs = stream.longestGapMs();
    const last = acknowledged.length - 1;
    process.kill(pid, signal);
    await until('the leader has ended', () => !isAlive(pid));
    const since = acknowledged.length;
    await until('writes go on', () => acknowledged.length > since + writesAround);
    return { gapMs: stream.longestGapMs(last), undisturbedMs };
  } finally {
    await stream.stop();
  }
}

/**
 * Repeatedly stops the leader of each store, first with SIGKILL and then with SIGTERM, alternating between the stores.
 * @returns result rows with how long writes stalled after each signal, and with the longest stall before the signal
 */
export async function strikeInRounds(
  subjects: readonly Subject[],
  { runs, say }: BenchmarkContext,
): Promise<readonly Row[]> {
  const samples = new Samples();
  for (const { signal, name } of blows) {
    for (let run = 0; run < runs; run++) {
      for (const { side, of, store } of subjects) {
        const { gapMs, undisturbedMs } = await strikeLeader(store, signal);
        samples.add({ name: `${of}: ${name}`, side, unit: 'ms' }, gapMs);
        samples.add({ name: `${of}: longest gap before any signal`, side, unit: 'ms' }, undisturbedMs);
        say(`${side}, ${of}: ${name}: ${gapMs.toFixed(1)} ms (before: ${undisturbedMs.toFixed(1)} ms)`);
      }
    }
  }
  return samples.rows();
}

function storeOf(cluster: Cluster): Store {
  const nameOf = (index: number): string => `store-${index + 1}`;
  return {
    ...cluster.store,
    pidOf: (index) => cluster.pidOf(nameOf(index)),
    // The cluster's supervisor restarts the member, so this only waits until the member is running again.
    async bringBack(index, oldPid) {
      const startMs = performance.now();
      await cluster.untilBack(nameOf(index), oldPid);
      return startMs;
    },
  };
}

export const benchmark: Benchmark = {
  runs: 10,
  async run(context) {
    const inCluster = await withScope(async (scope) => {
      const store = storeOf(await startCluster(scope));
      return strikeInRounds([{ side: 'flotilla', of: 'whole cluster', store }], context);
    });
    const bare = await withScope(async (scope) => {
      const of = 'three members';
      const ours: Subject = { side: 'flotilla', of, store: await startMembers(scope, flotillaStore()) };
      const noEtcd = missingTools('etcd');
      if (noEtcd !== false) {
        context.say(`${noEtcd}: no ratios`);
        return strikeInRounds([ours], context);
      }
      const peer: Subject = { side: 'etcd', of, store: await startMembers(scope, etcd()) };
      return strikeInRounds([ours, peer], context);
    });
    return [...inCluster, ...bare];
  },
};
