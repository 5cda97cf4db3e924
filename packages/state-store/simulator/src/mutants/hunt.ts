/** Looks for seeds that catch mutants: in another process, because what was loaded once stays as it was. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { seededRandomness } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { seedsFrom } from '../farm/farm.ts';
import { type Plan, drawPlan } from '../plan/plan.ts';
import { Chance } from '../environment/chance.ts';
import { bodyAround } from './dormant.ts';
import type { Mutant, SeedTrait } from './mutants.ts';

const packages = new URL('../../../', import.meta.url);
const probe = fileURLToPath(new URL('probe.js', import.meta.url));
/** A run throws much away: a large nursery makes for few collections. */
const semiSpaceMb = 32;

export interface Catch {
  readonly seed: number;
  readonly violation: string;
}

export interface Hunter {
  /**
   * The first of the seeds that catches the mutant; without a mutant, the first that fails anyway. One hunt at a time.
   * @throws when the hunter's process exits.
   */
  hunt(mutant: Mutant | undefined, seeds: readonly number[]): Promise<Catch | undefined>;
  close(): void;
}

/** The message to a hunter's process. */
export interface Task {
  readonly name: string | undefined;
  readonly seeds: readonly number[];
}

/** The answer of a hunter's process. */
export interface Outcome {
  readonly caught?: Catch;
}

const has: Readonly<Record<SeedTrait, (plan: Plan) => boolean>> = {
  'changing members': ({ membership }) => membership !== undefined,
  'joint configurations': ({ membership }) => membership?.transition === 'implicit',
  elections: ({ candidates }) => candidates > 0,
};

/** Whether the patched code still exists: otherwise the mutant would prove nothing. */
export function isMutantApplicable(mutant: Mutant): boolean {
  return bodyAround(readFileSync(new URL(mutant.file, packages), 'utf8'), mutant) !== undefined;
}

/**
 * Returns `count` seeds from `from` on. Seeds whose mix of faults suits the mutant come first; they are searched among
 * ten times as many seeds.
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
      child.send({ name: mutant?.name, seeds } satisfies Task);
      const [{ caught }] = (await once(child, 'message', { signal: ended.signal })) as [Outcome];
      return caught;
    },
    close: () => void child.kill(),
  };
}
