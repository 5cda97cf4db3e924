/**
 * Compares `connect()` of `flotilla/store` with the npm package `etcd3` on one member of Flotilla's store
 * (`workloads.ts`), and its recipes with those of etcd's Go client on etcd (`recipe-workloads.ts`). The sides alternate,
 * and each run has a new process.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { programPath } from '#support/programs.js';
import { withScope } from '#support/scope.js';
import type { Benchmark, Row } from '../benchmark.ts';
import { type MemberCommand, etcd, flotillaStore, startMembers } from '../members.ts';
import { Samples } from '../samples.ts';

const scriptPath = (name: string): string => fileURLToPath(new URL(`./${name}.js`, import.meta.url));
const comparedRecipes = ['lock', 'queue'];
const recipes = [...comparedRecipes, 'semaphore', 'shards', 'registration', 'TTL key', 'update'];
const recipeSeconds = 3;

/** Runs a program whose last argument is the endpoint of a new store, and returns its output. */
function runOn(store: MemberCommand, [program = '', ...args]: readonly string[]): Promise<string> {
  return withScope(async (scope) => {
    const { endpoints } = await startMembers(scope, store, 1);
    return (await promisify(execFile)(program, [...args, ...endpoints])).stdout;
  });
}

async function measureCalls(samples: Samples, side: Row['side'], scale: number): Promise<void> {
  const goal = side === 'flotilla' && ({ goal: { of: 'ratio', is: 'at least', bound: 1 } } as const);
  const output = await runOn(flotillaStore(), [process.execPath, scriptPath('workloads'), side, String(scale)]);
  for (const [name, rate] of Object.entries(JSON.parse(output) as Record<string, number>)) {
    samples.add({ name: `store client: ${name}`, side, unit: '/s', ...goal }, rate);
  }
}

async function measureRecipe(
  samples: Samples,
  side: Row['side'],
  args: readonly [string, string, string],
): Promise<void> {
  const [recipe, contenders] = args;
  const isOurs = side === 'flotilla';
  const isCompared = comparedRecipes.includes(recipe);
  if (!isOurs && !isCompared) return;
  const output = await (isOurs
    ? runOn(flotillaStore(), [process.execPath, scriptPath('recipe-workloads'), ...args])
    : runOn(etcd(programPath('etcd')), [programPath('recipes'), ...args]));
  const goal = isOurs && isCompared && ({ goal: { of: 'ratio', is: 'at least', bound: 2 } } as const);
  samples.add({ name: `store client: ${recipe}, ${contenders} contenders`, side, unit: '/s', ...goal }, Number(output));
}

export const benchmark: Benchmark = {
  runs: 5,
  async run({ runs, scale = 1, say }) {
    const samples = new Samples();
    for (let round = 0; round < runs; round++) {
      const sidesWith = (peer: Row['side']): Row['side'][] =>
        round % 2 === 0 ? ['flotilla', peer] : [peer, 'flotilla'];
      for (const side of sidesWith('etcd3')) await measureCalls(samples, side, scale);
      for (const recipe of recipes) {
        for (const contenders of ['10', '1000']) {
          const args = [recipe, contenders, String(recipeSeconds * scale)] as const;
          for (const side of sidesWith('etcd')) await measureRecipe(samples, side, args);
        }
        say(`round ${round + 1}: ${recipe}`);
      }
    }
    return samples.rows();
  },
};
