/**
 * Searches for simulator seeds that catch mutants. The search runs in a child process (a hunter), because modules that
 * this process has already loaded cannot be patched.
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { seededRandomness } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { seedsFrom } from '../farm/farm.ts';
import { type Plan, drawPlan } from '../plan/plan.ts';
import { Chance } from '../environment/chance.ts';
import type { Operator } from '../plan/run-report.ts';
import { bodyAround } from './dormant.ts';
import type { Mutant, SeedTrait } from './mutants.ts';

const packages = new URL('../../../', import.meta.url);
const probe = fileURLToPath(new URL('probe.js', import.meta.url));
/**
 * The V8 semi-space size of the child process, in MiB. A run creates many short-lived objects, so a large young
 * generation reduces garbage collection.
 */
const semiSpaceMb = 32;

interface Catch {
  readonly seed: number;
  readonly violation: string;
}

export interface Hunter {
  /**
   * Returns the first seed that fails with the mutant active, or undefined if none fails. Without a mutant, the seeds
   * run on the unmodified code. Only one hunt may run at a time.
   * @throws if the child process exits
   */
  hunt(mutant: Mutant | undefined, seeds: readonly number[]): Promise<Catch | undefined>;
  close(): void;
}

/** A request to the child process: run these seeds with the named mutant active. */
export interface Task {
  readonly name: string | undefined;
  readonly operator: Operator;
  readonly seeds: readonly number[];
}

/** The child process's response to a `Task`. `caught` is absent if no seed failed. */
export interface Outcome {
  readonly caught?: Catch;
}

const has: Readonly<Record<SeedTrait, (plan: Plan) => boolean>> = {
  'changing members': ({ membership }) => membership !== undefined,
  'joint configurations': ({ membership }) => membership?.transition === 'implicit',
  elections: ({ candidates }) => candidates > 0,
};

/** Returns true if the code that the mutant patches still exists. Otherwise the mutant is stale and tests nothing. */
export function isMutantApplicable(mutant: Mutant): boolean {
  return bodyAround(readFileSync(new URL(mutant.file, packages), 'utf8'), mutant) !== undefined;
}

/**
 * Returns `count` seeds to try on a mutant, starting at `from`. Seeds whose runs have the fault profile, trait or
 * scenario that the mutant asks for come first, and are chosen from the first `10 * count` seeds.
 */
export function seedsFor({ profile, needs, scenario }: Mutant, from: number, count: number): readonly number[] {
  const seeds = seedsFrom(from, 10 * count);
  const suits = (seed: number): boolean => {
    const plan = drawPlan(seed, new Chance(seededRandomness(seed)).fork());
    const isMixed = profile === undefined || plan.profile === profile;
    return (
      isMixed && (needs === undefined || has[needs](plan)) && (scenario === undefined || plan.scenario === scenario)
    );
  };
  return [...new Set([...seeds.filter(suits).slice(0, count), ...seeds])].slice(0, count);
}

export function startHunter(): Hunter {
  const child = spawn(process.execPath, [`--max-semi-space-size=${semiSpaceMb}`, probe], {
    stdio: ['inherit', 'inherit', 'inherit', 'ipc'],
  });
  const ended = new AbortController();
  child.on('exit', (code, signal) => ended.abort(`the process that runs mutants ended with ${code ?? signal}`));
  return {
    async hunt(mutant, seeds) {
      child.send({ name: mutant?.name, operator: mutant?.operator ?? 'careful', seeds } satisfies Task);
      const [{ caught }] = (await once(child, 'message', { signal: ended.signal })) as [Outcome];
      return caught;
    },
    close: () => void child.kill(),
  };
}
