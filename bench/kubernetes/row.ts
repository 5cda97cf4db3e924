/** The interface of a row of `make bench-kubernetes`, and the helpers with which it keeps to its time. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Teardown } from '#e2e/support/cluster.js';
import type { Goal } from '../benchmark.ts';
import type { Side } from './control-planes.ts';
import type { ProcessUsage } from './usage.ts';

export interface Quantity {
  readonly title: string;
  /** `ratio` is ours divided by Kubernetes' of the same turn. */
  readonly goal?: Goal;
}

/** The cost of a cluster at rest. */
export interface CurvePoint {
  readonly nodes: number;
  readonly pods: number;
  readonly cpuPercent: number;
  readonly pssMiB: number;
  readonly processes: readonly ProcessUsage[];
}

/** The result of one turn. It is filled as the turn goes on, so a turn that fails still has what it measured. */
export interface Sample<Key extends string = string> {
  readonly figures: Partial<Record<Key, number>>;
  /** By phase. */
  readonly usage: Record<string, readonly ProcessUsage[]>;
  readonly curve: CurvePoint[];
  /** Time limits that were reached, and errors. */
  readonly problems: string[];
}

export interface Turn<Key extends string = string> {
  readonly scope: Teardown;
  readonly side: Side;
  readonly sample: Sample<Key>;
  readonly scale: number;
  /** Applies the scale to a count. */
  readonly scaled: (count: number) => number;
  /** Replaces the row's time limit. */
  readonly limitSeconds: number | undefined;
  /** This side's median in another row, from this run or the kept results. */
  readonly earlier: (row: string, key: string) => number | undefined;
  readonly say: (line: string) => void;
}

export interface Row<Key extends string = string> {
  /** The default number of turns for each side. */
  readonly runs: number;
  /** The name of the side that runs Kubernetes' programs, as the table shows it. Undefined if Flotilla is measured alone. */
  readonly peer: string | undefined;
  readonly quantities: Readonly<Record<Key, Quantity>>;
  run(turn: Turn<Key>): Promise<void>;
}

export const atLeast = (bound: number, of: Goal['of'] = 'median'): Goal => ({ of, is: 'at least', bound });
export const atMost = (bound: number, of: Goal['of'] = 'median'): Goal => ({ of, is: 'at most', bound });

export const secondsSince = (startMs: number): number => (performance.now() - startMs) / 1000;

interface Awaited {
  /** Such as "pods are Ready". */
  readonly what: string;
  readonly count: () => number;
  readonly total: number;
  readonly seconds: number;
}

/** Waits until the count reaches its total, and says how far it is. @returns false, with a problem noted, if time runs out */
export async function reach(
  { sample, say }: Pick<Turn, 'sample' | 'say'>,
  { what, count, total, seconds }: Awaited,
): Promise<boolean> {
  const startMs = performance.now();
  const progress = (): string => `${count()} of ${total} ${what} after ${secondsSince(startMs).toFixed(0)} s`;
  const ticker = setInterval(() => say(progress()), 15_000);
  while (count() < total && secondsSince(startMs) < seconds) await sleep(20);
  clearInterval(ticker);
  if (count() < total) sample.problems.push(`out of time: ${progress()}`);
  return count() >= total;
}
