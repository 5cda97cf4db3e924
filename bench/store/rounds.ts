/**
 * Runs a store benchmark in rounds that alternate between Flotilla and etcd. Each round is validated. If a round is
 * invalid, the reason is printed and the round is repeated.
 */
import { errorMessageOf } from '@flotilla/base';
import type { Teardown } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import { deferred } from './load/lean-client.ts';
import type { SideName, StoreRow } from './row.ts';
import { type Side, findLeader, sideNames } from './sides.ts';
import { type Metered, type Usage, metered } from './usage.ts';

export interface Sample {
  /** The values measured in this round, one for each result row. */
  readonly values: readonly number[];
  readonly generatorCpuSeconds: number;
}

export interface RoundsOfBoth {
  readonly runs: number;
  readonly sides: readonly Side[];
  readonly say: (line: string) => void;
}

/**
 * The time limits for one round, with shared members and with freshly started members. They make a hung round fail
 * instead of blocking forever.
 */
const roundTimeoutMs = 120_000;
const freshRoundTimeoutMs = 900_000;

async function within<T>(timeoutMs: number, round: Promise<T>): Promise<T> {
  const { promise: late, reject } = deferred<never>();
  const timer = setTimeout(() => reject(new Error(`the round did not finish within ${timeoutMs / 1000} s`)), timeoutMs);
  try {
    return await Promise.race([round, late]);
  } finally {
    clearTimeout(timer);
  }
}

/** The result of a round that ran on a freshly started store. */
interface FreshRound {
  /** The values measured in this round, one for each result row. */
  readonly values: readonly number[];
  readonly generatorCpuSeconds?: number;
  readonly usage?: readonly Usage[];
}

export interface FreshRoundOptions {
  readonly rows: readonly Pick<StoreRow, 'name' | 'unit' | 'note'>[];
  readonly runs: number;
  readonly say: (line: string) => void;
  readonly measure: (scope: Teardown, side: SideName) => Promise<FreshRound>;
}

/**
 * Runs alternating rounds like `inRounds`, but each round starts and stops its own store members. A failed round is not
 * repeated, and fails the benchmark.
 */
export async function inFreshRounds({ rows, runs, say, measure }: FreshRoundOptions): Promise<readonly StoreRow[]> {
  const rounds: Record<SideName, FreshRound[]> = { flotilla: [], etcd: [] };
  for (let run = 0; run < runs; run++) {
    for (const side of sideNames) {
      const round = await withScope((scope) => within(freshRoundTimeoutMs, measure(scope, side)));
      rounds[side].push(round);
      say(
        `${side}: ${rows.map(({ name, unit }, i) => `${name}: ${shortNumber(round.values[i] ?? NaN)} ${unit}`).join('; ')}`,
      );
    }
  }
  const ofRounds = <T>(take: (round: FreshRound) => T): Record<SideName, readonly T[]> => ({
    flotilla: rounds.flotilla.map(take),
    etcd: rounds.etcd.map(take),
  });
  const hasCosts = rounds.flotilla.some(({ usage }) => usage !== undefined);
  const costs = {
    usage: ofRounds(({ usage }) => usage ?? []),
    generatorCpuSeconds: ofRounds(({ generatorCpuSeconds }) => generatorCpuSeconds ?? NaN),
  };
  return rows.map((row, i) => ({
    ...row,
    samples: ofRounds(({ values }) => values[i] ?? NaN),
    ...(i === 0 && hasCosts ? costs : {}),
  }));
}

export interface RoundOptions extends RoundsOfBoth {
  /** The result rows for which each round produces a value. */
  readonly rows: readonly Pick<StoreRow, 'name' | 'unit' | 'note'>[];
  /**
   * Runs one round of load against one store. It must throw if the round is invalid, in which case the round's results
   * are discarded.
   */
  readonly load: (side: Side) => Promise<Sample>;
}

/** The number of rejected rounds, counted over both stores, at which a benchmark fails. */
const maxAttempts = 4;

interface Round extends Sample {
  readonly usage: readonly Usage[];
}

/**
 * Runs `runs` rounds of `load` against each store, alternating between them, and repeats any round that throws.
 * @returns one result for each entry of `rows`; the resource use of the load is attached to the first
 * @throws Error the last round's error, if too many rounds were rejected
 */
export async function inRounds({ rows, runs, sides, say, load }: RoundOptions): Promise<readonly StoreRow[]> {
  const what = rows[0]?.name ?? '';
  const rounds: Record<SideName, Round[]> = { flotilla: [], etcd: [] };
  let rejected = 0;
  const acceptedRound = async (side: Side): Promise<Round> => {
    for (;;) {
      try {
        return await oneRound(side, load);
      } catch (error) {
        say(`${side.name}: ${what}: a round was rejected: ${errorMessageOf(error)}`);
        if (++rejected >= maxAttempts) throw error;
      }
    }
  };
  for (let run = 0; run < runs; run++) {
    for (const side of sides) {
      const round = await acceptedRound(side);
      rounds[side.name].push(round);
      say(`${side.name}: ${what}: ${round.values.map(shortNumber).join(', ')} ${rows[0]?.unit}`);
    }
  }
  const ofRounds = <T>(take: (round: Round) => T): Record<SideName, readonly T[]> => ({
    flotilla: rounds.flotilla.map(take),
    etcd: rounds.etcd.map(take),
  });
  const costs = {
    usage: ofRounds(({ usage }) => usage),
    generatorCpuSeconds: ofRounds(({ generatorCpuSeconds }) => generatorCpuSeconds),
  };
  return rows.map((row, i) => ({
    ...row,
    samples: ofRounds(({ values }) => values[i] ?? NaN),
    ...(i === 0 ? costs : {}),
  }));
}

/**
 * Runs a load and returns its result together with each member's resource use, with the leader first.
 * @throws Error if the leader changed during the load
 */
export async function meteredRound<T>(side: Side, load: () => Promise<T>): Promise<Metered<T>> {
  const before = await findLeader(side);
  const { result, usage } = await metered(side, load);
  const after = await findLeader(side);
  if (after.index !== before.index) throw new Error('the leader changed');
  const leader = usage[before.index];
  const others = usage.filter((_, index) => index !== before.index);
  return { result, usage: leader ? [leader, ...others] : others };
}

async function oneRound(side: Side, load: (side: Side) => Promise<Sample>): Promise<Round> {
  const { result, usage } = await within(
    roundTimeoutMs,
    meteredRound(side, () => load(side)),
  );
  return { ...result, usage };
}

export function shortNumber(value: number): string {
  return value >= 1_000 ? Math.round(value).toLocaleString('en') : value.toPrecision(3);
}

/**
 * Returns the percentile given by `fraction`, such as 0.99 for p99.
 * @param sorted the samples in ascending order; must not be empty
 */
export function percentile(sorted: ArrayLike<number>, fraction: number): number {
  return sorted[Math.min(sorted.length - 1, Math.ceil(fraction * sorted.length) - 1)] ?? NaN;
}
