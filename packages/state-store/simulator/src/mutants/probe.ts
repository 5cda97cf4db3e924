/** The process of a hunter. It runs seeds with one mutant awake until a seed breaks a promise, and answers which seed and which promise. */
import { register } from 'node:module';
import { activateMutant } from './dormant.ts';
import type { Outcome, Task } from './hunt.ts';

// Only the first line of a violation is told, without its stack.
Error.stackTraceLimit = 0;

register('./hooks.js', import.meta.url);
// Only what is loaded from now on gets mutants.
const { runSeed } = await import('../run/run-seed.ts');

async function outcomeOf({ name, seeds }: Task): Promise<Outcome> {
  activateMutant(name);
  for (const seed of seeds) {
    const [violation] = (await runSeed(seed)).violation?.split('\n') ?? [];
    if (violation !== undefined) return { caught: { seed, violation } };
  }
  return {};
}

process.on('message', (task: Task) => void outcomeOf(task).then((outcome) => process.send?.(outcome)));
