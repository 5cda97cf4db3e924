/**
 * Measures a load in two steps, which yield two result rows. The first is maximum throughput. The second is p99 latency
 * at a fixed rate, the same for both stores: 70 % of etcd's throughput. If a store does not sustain that rate, the
 * report says so, because its latency was then measured under a lighter load.
 */
import { summarizeSamples } from '../../statistics.ts';
import type { StoreRow } from '../row.ts';
import type { Side } from '../sides.ts';
import { type RoundsOfBoth, inRounds, percentile } from '../rounds.ts';

/** The result of one round of calls. */
export interface Driven {
  readonly perSecond: number;
  /** The latency of each call in milliseconds, in ascending order. Required only for fixed-rate rounds. */
  readonly latenciesMs: readonly number[];
  readonly generatorCpuSeconds: number;
}

export interface Driving extends RoundsOfBoth {
  readonly name: string;
  /**
   * Runs and validates one round against a store: at `rate` calls per second if given, and otherwise as fast as
   * responses arrive.
   */
  readonly drive: (side: Side, rate?: number) => Promise<Driven>;
}

const offeredShare = 0.7;
/**
 * The fraction of the offered request rate that a store must achieve for a round to count as having sustained that
 * rate.
 */
const keptShare = 0.97;

export async function throughputThenLatency({ name, drive, ...rounds }: Driving): Promise<readonly StoreRow[]> {
  const [throughput] = await inRounds({
    ...rounds,
    rows: [{ name, unit: 'calls/s' }],
    load: async (side) => {
      const { perSecond, generatorCpuSeconds } = await drive(side);
      return { values: [perSecond], generatorCpuSeconds };
    },
  });
  if (!throughput) throw new Error(`${name} was not measured`);
  const rate = offeredShare * summarizeSamples(throughput.samples.etcd).median;
  const [p99, share] = await inRounds({
    ...rounds,
    rows: [
      { name: `${name}: p99 at 70 % of etcd`, unit: 'ms' },
      { name: `${name}: share of the offered rate`, unit: '' },
    ],
    load: async (side) => {
      const { perSecond, latenciesMs, generatorCpuSeconds } = await drive(side, rate);
      return { values: [percentile(latenciesMs, 0.99), perSecond / rate], generatorCpuSeconds };
    },
  });
  if (!p99 || !share) throw new Error(`the latency of ${name} was not measured`);
  const keptRounds = {
    flotilla: share.samples.flotilla.filter((kept) => kept >= keptShare).length,
    etcd: share.samples.etcd.filter((kept) => kept >= keptShare).length,
  };
  return [throughput, { ...p99, offered: { perSecond: rate, keptRounds } }];
}
