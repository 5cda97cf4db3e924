/** Rounds: one side after the other, again and again, each checked; what disturbed a round is said, and the round repeated. */
import { errorMessageOf } from '@flotilla/base';
import type { Teardown } from '#e2e/support/cluster.js';
import { withScope } from '#e2e/support/scope.js';
import { deferred } from './load/lean-client.ts';
import type { SideName, StoreRow } from './row.ts';
import { type Side, findLeader, sideNames } from './sides.ts';
import { type Metered, type Usage, metered } from './usage.ts';

export interface Sample {
  /** One for each of the rows. */
  readonly values: readonly number[];
  readonly generatorCpuSeconds: number;
}

export interface RoundsOfBoth {
  readonly runs: number;
  readonly sides: readonly Side[];
  readonly say: (line: string) => void;
}

/** Beyond these a round hangs: that is a finding, and must end by itself. */
const roundTimeoutMs = 120_000;
const freshRoundTimeoutMs = 900_000;

async function within<T>(timeoutMs: number, round: Promise<T>): Promise<T> {
  const { promise: late, reject } = deferred<never>();
  const timer = setTimeout(() => reject(new Error(`no end after ${timeoutMs / 1000} s`)), timeoutMs);
  try {
    return await Promise.race([round, late]);
  } finally {
    clearTimeout(timer);
  }
}

/** A round with members of its own. */
interface FreshRound {
  /** One for each of the rows. */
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

/** Like `inRounds`, where each round starts and ends its own members. A round that fails fails the row. */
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
  /** The rows that one round measures. */
  readonly rows: readonly Pick<StoreRow, 'name' | 'unit' | 'note'>[];
  /** One round of load on a side. Throws when anything was not as it must be: then nothing of it counts. */
  readonly load: (side: Side) => Promise<Sample>;
}

/** Rejected rounds of one row, on both sides together, until the row is given up. */
const maxAttempts = 4;

interface Round extends Sample {
  readonly usage: readonly Usage[];
}

/**
 * @returns a row for each that was asked for; what the load cost stands in the first
 * @throws Error when too many rounds were rejected: the last reason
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

/** Runs a load with its costs, the leader's first. @throws Error when the leader changed meanwhile */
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

/** @param sorted ascending, at least one */
export function percentile(sorted: ArrayLike<number>, fraction: number): number {
  return sorted[Math.min(sorted.length - 1, Math.ceil(fraction * sorted.length) - 1)] ?? NaN;
}
