/**
 * The entry point of `make sim PLANT_BUGS=1`. For each mutant, it searches for a seed that catches it, trying the recorded seed
 * first, and writes the results to `catching-seeds.ts`. Arguments select mutants by any part of their name.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { catchingSeeds } from './catching-seeds.ts';
import { type Hunter, isMutantApplicable, seedsFor, startHunter } from './hunt.ts';
import { type Mutant, mutants } from './mutants.ts';

const count = Number(process.env['SEEDS'] ?? 40);
const from = Number(process.env['FROM'] ?? 1);
const record = new URL('../../src/mutants/catching-seeds.ts', import.meta.url);

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

const wanted = process.argv.slice(2);
const chosen = mutants.filter(({ name }) => wanted.length === 0 || wanted.some((part) => name.includes(part)));
const found = new Map(Object.entries(catchingSeeds));
const left = [...chosen];
let missed = 0;

async function look(hunter: Hunter, mutant: Mutant): Promise<void> {
  const { name } = mutant;
  if (!isMutantApplicable(mutant)) {
    missed++;
    return print(`STALE PATCH  ${name}`);
  }
  const known = found.get(name);
  const seeds = seedsFor(mutant, from, count);
  const caught = await hunter.hunt(mutant, known === undefined ? seeds : [known, ...seeds]);
  if (!caught) missed++;
  if (caught) found.set(name, caught.seed);
  print(caught ? `caught  ${name}  seed ${caught.seed}: ${caught.violation.slice(0, 160)}` : `NOT CAUGHT  ${name}`);
}

async function lookAtThoseLeft(): Promise<void> {
  const hunter = startHunter();
  for (let mutant = left.shift(); mutant; mutant = left.shift()) await look(hunter, mutant);
  hunter.close();
}

await Promise.all([lookAtThoseLeft(), lookAtThoseLeft()]);
const lines = mutants.filter(({ name }) => found.has(name)).map(({ name }) => `  '${name}': ${found.get(name)},`);
const [head] = readFileSync(record, 'utf8').split('= {');
writeFileSync(record, `${head}= {\n${lines.join('\n')}\n};\n`);
print(`${chosen.length - missed} of ${chosen.length} caught`);
process.exitCode = missed > 0 ? 1 : 0;
