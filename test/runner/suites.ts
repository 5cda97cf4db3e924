/** Which test files a run consists of, and at which size and seed. */
import { randomInt } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { workspaces } from '../workspaces.ts';

export const root = fileURLToPath(new URL('../../', import.meta.url));

/** `short` is `make test`, `all` is CI, and `full` is `make test-long`. */
export const suites = ['short', 'all', 'full'] as const;
export type Suite = (typeof suites)[number];

export const isLong = (file: string): boolean => file.endsWith('.long.test.ts');

/** Splits the value of `ONLY` or `RERUN` at spaces and commas. */
export const splitWords = (text: string): readonly string[] => text.split(/[\s,]+/).filter((word) => word !== '');

/** Returns the path of every test file in the repository, sorted. */
export function allTestFiles(): readonly string[] {
  const folders = ['test', ...[...workspaces.values()].map((directory) => `${directory}/test`)];
  return folders
    .filter((folder) => existsSync(join(root, folder)))
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
    )
    .filter((file) => file.endsWith('.test.ts'))
    .toSorted();
}

/** The tests of the packages and of the project's own scripts, and the README's first steps. None needs `make tools`. */
function isShort(file: string): boolean {
  if (isLong(file)) return false;
  return /^(packages\/|test\/((runner|mutation)\/)?[^/]+$)/.test(file) || basename(file) === 'newcomer.test.ts';
}

/**
 * Returns the files of `suite`. `only` narrows them to the paths that contain one of its parts, which spaces or commas separate.
 * @throws if a part matches no file, so that a typo does not look like a green run
 */
export function selectFiles(
  files: readonly string[],
  { suite, only = '' }: { readonly suite: Suite; readonly only?: string | undefined },
): readonly string[] {
  const inSuite = suite === 'short' ? files.filter(isShort) : files;
  const parts = splitWords(only);
  const unmatched = parts.find((part) => !inSuite.some((file) => file.includes(part)));
  if (unmatched !== undefined) throw new Error(`ONLY: no test file of this run has "${unmatched}" in its path`);
  return parts.length === 0 ? inSuite : inSuite.filter((file) => parts.some((part) => file.includes(part)));
}

/** Returns the variables that `sized` and `seed` read. Only the `full` suite draws a fresh seed. */
export function sizeAndSeed(
  suite: Suite | undefined,
  { SIZE = 'small', SEED }: NodeJS.ProcessEnv,
): { readonly SIZE: string; readonly SEED: string } {
  if (SIZE !== 'small' && SIZE !== 'full') throw new Error(`SIZE must be small or full, not "${SIZE}"`);
  if (SEED && !/^\d+$/.test(SEED)) throw new Error(`SEED must be a whole number, not "${SEED}"`);
  // Tests add to the seed and multiply it, so it stays far below 2^31.
  if (suite === 'full') return { SIZE: 'full', SEED: SEED || String(randomInt(2, 1_000_000)) };
  return { SIZE, SEED: SEED || '1' };
}

/** Returns the files of `make test` to run after `saved` have changed: each saved test file, and the tests of each other file's package. */
export function testsAffectedBy(saved: readonly string[], files: readonly string[]): readonly string[] {
  const affects = (path: string, file: string): boolean =>
    path.endsWith('.test.ts') || !path.startsWith('packages/')
      ? path === file
      : file.startsWith(path.replace(/\/(src|test)\/.*/, '/test/'));
  return files.filter((file) => isShort(file) && saved.some((path) => affects(path, file)));
}
