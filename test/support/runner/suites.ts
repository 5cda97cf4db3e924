/** Determines which test files belong to a run, and the size and seed that they run with. */
import { randomInt } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { journeys } from '../../journeys.ts';
import { workspaces } from '../workspaces.ts';

export const root = fileURLToPath(new URL('../../../', import.meta.url));

/**
 * `make test` runs the suite `short`, and CI runs `integration` after it. `make test-all` runs `all`, and
 * `make test-long` runs the same files as `full`.
 */
export const suites = ['short', 'integration', 'all', 'full'] as const;
export type Suite = (typeof suites)[number];

export const isLong = (file: string): boolean => file.endsWith('.long.test.ts');

export const isUnitTest = (file: string): boolean => /^packages\/.*(?<!\.long|\.integration)\.test\.ts$/.test(file);

/** Returns true for the files of `make test`, which need no root, no other program and no type check. */
export const isShort = (file: string): boolean => isUnitTest(file) || file === 'test/e2e/core.test.ts';

const isIntegrationTest = (file: string): boolean => !isShort(file) && !isLong(file) && !file.startsWith('test/e2e/');

const membership: Readonly<Record<Suite, (file: string) => boolean>> = {
  short: isShort,
  integration: (file) => isIntegrationTest(file) || Object.values(journeys).includes(file),
  all: () => true,
  full: () => true,
};

/** Returns the package that contains a path, or else its folder in `test/` or `tools/`, at most two levels deep. */
export function folderOf(path: string): string {
  return path.startsWith('packages/')
    ? path.replace(/(\/test\/|#).*/, '')
    : (/^\w+(\/[\w-]+(?=\/)){0,2}/.exec(path)?.[0] ?? path);
}

/** Returns the absolute path of a test's compiled JavaScript file. */
export const compiledPath = (file: string): string =>
  join(root, file.replace(/^tools\/|(?<=^|\/)test\//, 'dist-$&').replace(/\.ts$/, '.js'));

/** Splits the value of `ONLY` or `RERUN` at spaces and commas. */
export const splitWords = (text: string): readonly string[] => text.split(/[\s,]+/).filter((word) => word !== '');

/** Returns the path of every test file in the repository, sorted. */
export function allTestFiles(): readonly string[] {
  const folders = ['test', 'tools', ...[...workspaces.values()].map((directory) => `${directory}/test`)];
  return folders
    .filter((folder) => existsSync(join(root, folder)))
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
    )
    .filter((file) => file.endsWith('.test.ts') && !basename(file).startsWith('.'))
    .toSorted();
}

/** `ONLY=core` stands for the store, the API server, the scheduler and the controllers, and their foundation. */
const coreGroups = ['packages/foundation/', 'packages/state-store/', 'packages/control-plane/'];

/**
 * Returns the test files of `suite`. If `only` is given, returns only the paths that contain one of its words, which
 * are separated by spaces or commas.
 * @throws Error if a word of `only` matches no file, so that a typo does not look like a successful run
 */
export function selectFiles(
  files: readonly string[],
  { suite, only = '' }: { readonly suite: Suite; readonly only?: string | undefined },
): readonly string[] {
  const inSuite = files.filter(membership[suite]);
  const parts = splitWords(only).flatMap((word) => (word === 'core' ? coreGroups : word));
  const unmatched = parts.find((part) => !inSuite.some((file) => file.includes(part)));
  if (unmatched !== undefined) {
    const hint = files.some((file) => file.includes(unmatched)) ? '. To run such files, use make test-all' : '';
    throw new Error(`ONLY: no test file of this run has "${unmatched}" in its path${hint}`);
  }
  return parts.length === 0 ? inSuite : inSuite.filter((file) => parts.some((part) => file.includes(part)));
}

/**
 * Returns the environment variables `SIZE` and `SEED` for a run, which tests read through `sized` and `seed`. Only the
 * `full` suite defaults to a random seed.
 */
export function sizeAndSeed(
  suite: Suite | undefined,
  { SIZE = 'small', SEED }: NodeJS.ProcessEnv,
): { readonly SIZE: string; readonly SEED: string } {
  if (SIZE !== 'small' && SIZE !== 'full') throw new Error(`SIZE must be small or full, not "${SIZE}"`);
  if (SEED && !/^\d+$/.test(SEED)) throw new Error(`SEED must be a whole number, not "${SEED}"`);
  // Keep the random seed far below 2^31, because tests add to it and multiply it.
  if (suite === 'full') return { SIZE: 'full', SEED: SEED || String(randomInt(2, 1_000_000)) };
  return { SIZE, SEED: SEED || '1' };
}

/**
 * Returns the files of `make test` to run after the files in `saved` have changed. A saved test file selects itself,
 * and any other file selects the tests of its package.
 */
export function testsAffectedBy(saved: readonly string[], files: readonly string[]): readonly string[] {
  const affects = (path: string, file: string): boolean =>
    path.endsWith('.test.ts') || !path.startsWith('packages/')
      ? path === file
      : file.startsWith(path.replace(/\/(src|test)\/.*/, '/test/'));
  return files.filter((file) => isShort(file) && saved.some((path) => affects(path, file)));
}
