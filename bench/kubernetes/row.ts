/**
 * Defines the interface of one benchmark (a "row") of `make bench NAME=kubernetes`, and helpers for its goals and time
 * limits.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Teardown } from '#support/cluster.js';
import type { Goal } from '../benchmark.ts';
import type { Side } from './control-planes.ts';
import type { ProcessUsage } from './usage.ts';

export interface Quantity {
  readonly title: string;
  /**
   * The goal for this quantity. A `ratio` goal applies to Flotilla's value divided by Kubernetes' value from the same
   * round.
   */
  readonly goal?: Goal;
}

/** The CPU and memory use of an idle cluster at one size. */
export interface CurvePoint {
  readonly nodes: number;
  readonly pods: number;
  readonly cpuPercent: number;
  readonly pssMiB: number;
  readonly processes: readonly ProcessUsage[];
}

/**
 * The result of one run of a benchmark against one system. It is filled in during the run, so a run that fails keeps
 * its partial measurements.
 */
export interface Sample<Key extends string = string> {
  readonly figures: Partial<Record<Key, number>>;
  /** The CPU and memory use of each process, keyed by the name of the benchmark phase. */
  readonly usage: Record<string, readonly ProcessUsage[]>;
  readonly curve: CurvePoint[];
  /** Messages about timeouts and errors that occurred during the run. */
  readonly problems: string[];
}

export interface Turn<Key extends string = string> {
  readonly scope: Teardown;
  readonly side: Side;
  readonly sample: Sample<Key>;
  readonly scale: number;
  /** Multiplies a count by `scale` and rounds up. */
  readonly scaled: (count: number) => number;
  /** If set, overrides the benchmark's default time limit. */
  readonly limitSeconds: number | undefined;
  /**
   * Returns the median of figure `key` that the same system achieved in another benchmark, taken from this invocation
   * or from the saved results.
   */
  readonly earlier: (row: string, key: string) => number | undefined;
  readonly say: (line: string) => void;
}

export interface Row<Key extends string = string> {
  /** The default number of runs for each compared system. */
  readonly runs: number;
  /**
   * The label, in the result table, of the upstream Kubernetes setup that Flotilla is compared with. Undefined if
   * Flotilla is measured alone.
   */
  readonly peer: string | undefined;
  readonly quantities: Readonly<Record<Key, Quantity>>;
  run(turn: Turn<Key>): Promise<void>;
}

export const atLeast = (bound: number, of: Goal['of'] = 'median'): Goal => ({ of, is: 'at least', bound });
export const atMost = (bound: number, of: Goal['of'] = 'median'): Goal => ({ of, is: 'at most', bound });

export const secondsSince = (startMs: number): number => (performance.now() - startMs) / 1000;

interface Awaited {
  /** Describes the counted condition in progress messages, for example "pods are Ready". */
  readonly what: string;
  readonly count: () => number;
  readonly total: number;
  readonly seconds: number;
}

/**
 * Waits until `count()` reaches `total`, and prints the progress every 15 s.
 * @returns false if `seconds` pass first; the timeout is also recorded in `sample.problems`
 */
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
