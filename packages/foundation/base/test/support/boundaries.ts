/** Tests documented limits from both sides, each under a cap on memory and time. */
import { readFileSync, writeFileSync } from 'node:fs';
import { errorMessageOf } from '@flotilla/base';
import type { Test } from 'tap';
import { fullSizeOnlyUnless } from './test-run.ts';

export interface Boundary {
  /** The largest amount that is accepted, as the docs state it. */
  readonly limit: number;
  /** How far from the limit both attempts stay, where the docs say "about" or an envelope counts. Default: exact. */
  readonly margin?: number;
  /** Uses this amount, and throws if it is refused. */
  attempt(amount: number, t: Test): unknown;
  /** Matches the message of the refusal. */
  readonly refusal: RegExp;
  /** The most that both attempts may add to the process's resident memory, in MiB. Default: 256. */
  readonly maxMebibytes?: number;
  readonly isExpensive?: boolean;
}

export const kibibyte = 1024;
export const mebibyte = 1024 ** 2;
const timeoutMs = 240_000;

export function testBoundaries(t: Test, boundaries: Readonly<Record<string, Boundary>>): void {
  for (const [subject, boundary] of Object.entries(boundaries)) {
    const { limit, margin = 0, refusal, maxMebibytes, isExpensive = false } = boundary;
    const options = { timeout: timeoutMs, ...fullSizeOnlyUnless(!isExpensive) };
    const tryBothSides = async (t: Test): Promise<void> => {
      const outcomeOf = async (amount: number): Promise<string> => {
        try {
          await boundary.attempt(amount, t);
          return 'accepted';
        } catch (error) {
          return errorMessageOf(error).slice(0, 1_000);
        }
      };
      t.equal(await outcomeOf(limit - margin), 'accepted', 'just below');
      t.match(await outcomeOf(limit + Math.max(1, margin)), refusal, 'just above');
    };
    void t.test(`the limit on ${subject} is ${limit}`, options, withMemoryCap(tryBothSides, maxMebibytes));
  }
}

/** Wraps a test's body, which then fails if it adds more than `maxMebibytes` to the process's resident memory. */
export function withMemoryCap(body: (t: Test) => Promise<void>, maxMebibytes = 256): (t: Test) => Promise<void> {
  return async (t) => {
    const readGrowth = watchPeakMemory();
    await body(t);
    const grown = Math.round(readGrowth() / mebibyte);
    t.ok(grown <= maxMebibytes, `memory grew by ${grown} of at most ${maxMebibytes} MiB`);
  };
}

/** Turns an observation into a refusal whose message matches `exceeded`. */
export function refuseIf(isExceeded: boolean): void {
  if (isExceeded) throw new Error('exceeded');
}
export const exceeded = /^exceeded$/u;

/** Returns a function that returns how far resident memory has risen. Only Linux can tell the peak. */
function watchPeakMemory(): () => number {
  const before = process.memoryUsage.rss();
  if (process.platform !== 'linux') return () => process.memoryUsage.rss() - before;
  writeFileSync('/proc/self/clear_refs', '5');
  return () => Number(/^VmHWM:\s*(\d+)/mu.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]) * kibibyte - before;
}
