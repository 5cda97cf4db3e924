/**
 * Measures the resources that store members use during a load: CPU time, peak memory and bytes written (from the
 * kernel), and write-ahead log syncs (from the members' metrics).
 */
import { readCpuSeconds, peakRssMiB, resetPeakRss, writtenMiB } from '../proc.ts';
import type { Side } from './sides.ts';

/** The resource use of one store member during one round. */
export interface Usage {
  readonly cpuSeconds: number;
  /** The member's peak resident memory during the round. */
  readonly peakRssMiB: number;
  /** The data written to the file system during the round, whether or not it has been flushed to disk. */
  readonly writtenMiB: number;
  readonly syncsPerSecond: number;
}

interface Reading {
  readonly atMs: number;
  readonly members: readonly { readonly cpuSeconds: number; readonly writtenMiB: number; readonly syncs: number }[];
}

/** The metric that counts fsyncs of the write-ahead log. Flotilla's store and etcd export it under the same name. */
const syncMetric = 'etcd_disk_wal_fsync_duration_seconds_count';

async function syncsOf(endpoint: string): Promise<number> {
  const response = await fetch(`http://${endpoint}/metrics`);
  const [, count] = new RegExp(`^${syncMetric}(?:\\{[^}]*\\})? (\\S+)$`, 'm').exec(await response.text()) ?? [];
  if (count === undefined) throw new Error(`${endpoint} does not export the metric ${syncMetric}`);
  return Number(count);
}

async function readingOf({ store }: Side): Promise<Reading> {
  const members = await Promise.all(
    store.endpoints.map(async (endpoint, index) => {
      const pid = store.pidOf(index);
      return { cpuSeconds: readCpuSeconds(pid), writtenMiB: writtenMiB(pid), syncs: await syncsOf(endpoint) };
    }),
  );
  return { atMs: performance.now(), members };
}

export interface Metered<T> {
  readonly result: T;
  /** The usage of each member, in the order of the endpoints. */
  readonly usage: readonly Usage[];
}

/** Runs `load` and returns its result together with each member's resource use during that time. */
export async function metered<T>(side: Side, load: () => Promise<T>): Promise<Metered<T>> {
  const before = await readingOf(side);
  for (const index of side.store.endpoints.keys()) resetPeakRss(side.store.pidOf(index));
  const result = await load();
  const after = await readingOf(side);
  const seconds = (after.atMs - before.atMs) / 1000;
  const usage = after.members.map((member, index) => {
    const earlier = before.members[index] ?? member;
    return {
      cpuSeconds: member.cpuSeconds - earlier.cpuSeconds,
      peakRssMiB: peakRssMiB(side.store.pidOf(index)),
      writtenMiB: member.writtenMiB - earlier.writtenMiB,
      syncsPerSecond: (member.syncs - earlier.syncs) / seconds,
    };
  });
  return { result, usage };
}
