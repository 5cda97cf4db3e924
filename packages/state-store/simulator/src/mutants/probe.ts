/**
 * The child process that `startHunter` spawns. It runs seeds with one mutant active until a seed fails a check, and
 * reports that seed and the violation.
 */
import { register } from 'node:module';
import { activateMutant } from './dormant.ts';
import type { Outcome, Task } from './hunt.ts';

// Stack traces are turned off, because only the first line of a violation is reported.
Error.stackTraceLimit = 0;

register('./hooks.js', import.meta.url);
// The simulator is imported dynamically, because only modules that are loaded after the module hook in `hooks.ts` is
// registered get mutants.
const { runSeed } = await import('../run/run-seed.ts');

async function outcomeOf({ name, operator, seeds }: Task): Promise<Outcome> {
  activateMutant(name);
  for (const seed of seeds) {
    const [violation] = (await runSeed(seed, { operator })).violation?.split('\n') ?? [];
    if (violation !== undefined) return { caught: { seed, violation } };
  }
  return {};
}

process.on('message', (task: Task) => void outcomeOf(task).then((outcome) => process.send?.(outcome)));
