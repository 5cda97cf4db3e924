/**
 * The implementation of `make mutation`. It inserts a random sample of bugs (mutants) into one package, and counts how
 * many of them the package's unit and integration tests detect.
 *
 * `PACKAGE` names the package. `SEED` selects the sample (default: a new seed), and `MUTANTS` sets its size (default:
 * 40). `ONLY` selects different test files. `SOURCES` limits the sample to source files whose path
 * contains that string.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { seededRandomness } from '@flotilla/base';
import { allTestFiles, isLong, root, selectFiles, sizeAndSeed } from '#support/runner/suites.js';
import { packageDirectory } from './package-directory.ts';
import { compileInto, copyRepository } from './copy.ts';
import { type Mutant, type Source, findMutants, plantMutants } from './mutants.ts';
import type { Plan } from './trial.ts';

const { PACKAGE, MUTANTS, ONLY, SOURCES = '' } = process.env;
const directory = packageDirectory(PACKAGE);
const { SEED } = sizeAndSeed('full', process.env);
const testFiles = selectFiles(
  allTestFiles().filter((file) => !isLong(file)),
  { suite: 'all', only: ONLY || `${directory}/test/` },
);

/**
 * The package's source files to mutate. The dashboard's components (`.tsx`) are excluded, because they run only in a
 * browser.
 */
const sources: readonly Source[] = readdirSync(join(root, directory, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((file) => /(?<![.]d)[.]c?ts$/.test(file) && file.includes(SOURCES))
  .map((file) => `${directory}/src/${file}`)
  .toSorted()
  .map((name) => ({ name, content: readFileSync(join(root, name), 'utf8') }));

/** Returns a one-line description of a mutant, such as `plan/ports.ts:12: a > b → a >= b`. */
function describeMutant({ fileName, location: { start, end }, replacement }: Mutant): string {
  const lines = sources.find(({ name }) => name === fileName)?.content.split('\n') ?? [];
  const original = [...lines.slice(start.line, end.line), lines[end.line]?.slice(0, end.column)].join(' ');
  const brief = (code: string): string => code.replaceAll(/\s+/g, ' ').replace(/^(.{80}).+/, '$1…');
  const file = fileName.slice(`${directory}/src/`.length);
  return `${file}:${start.line + 1}: ${brief(original.slice(start.column))} → ${brief(replacement)}`;
}

/** Returns `size` mutants chosen uniformly at random, in source order. */
function drawSample(mutants: readonly Mutant[], size: number): readonly Mutant[] {
  const randomness = seededRandomness(Number(SEED));
  const drawn = new Set<number>();
  while (drawn.size < Math.min(size, mutants.length)) drawn.add(Math.floor(randomness.next() * mutants.length));
  return mutants.filter((_, index) => drawn.has(index));
}

async function runTrial(workDirectory: string, sample: readonly Mutant[]): Promise<number> {
  const [copy, controlDirectory] = [join(workDirectory, 'repository'), join(workDirectory, 'control')];
  for (const path of [copy, controlDirectory]) mkdirSync(path);
  const { files, mutants } = await plantMutants(sample, { sources, controlDirectory });
  const plan: Plan = { testFiles, mutants: mutants.map((one) => ({ id: one.id, description: describeMutant(one) })) };
  for (const [name, content] of Object.entries({ 'plan.json': JSON.stringify(plan), active: '', reached: '' })) {
    writeFileSync(join(controlDirectory, name), content);
    // Make the file world-writable, because some tests run the code as another user.
    chmodSync(join(controlDirectory, name), 0o666);
  }
  copyRepository(copy);
  compileInto(copy, files);
  const inCopy = { cwd: copy, stdio: 'inherit' } as const;
  execFileSync(process.execPath, ['packages/cli/scripts/bundle.js'], inCopy);
  const trial = [process.execPath, 'dist-tools/mutation/trial.js', controlDirectory];
  return spawnSync(join(root, 'tools/mutation/isolate.sh'), [workDirectory, ...trial], inCopy).status ?? 1;
}

const all = await findMutants(sources);
const sample = drawSample(all, Number(MUTANTS || 40));
console.log(`${PACKAGE}: ${sample.length} of ${all.length} mutants, SEED=${SEED}, ${testFiles.length} test files`);

// Ignore SIGINT in this process. Ctrl-C then stops only the child that runs the tests, and this process can still
// remove its temporary copy of the repository.
process.on('SIGINT', () => undefined);
const workDirectory = mkdtempSync(join(tmpdir(), 'flotilla-mutation-'));
try {
  chmodSync(workDirectory, 0o755);
  process.exitCode = await runTrial(workDirectory, sample);
} finally {
  rmSync(workDirectory, { recursive: true, force: true });
}
