/** Compares the tests that a file skipped with the list in `allowed-skips.ts`. */
import { allowedSkips, sampledFiles } from './allowed-skips.ts';
import type { Skip } from './run-file.ts';

const sampleReason = 'not in the sample: make test-long';

export const pathEndsWith = (file: string, end: string): boolean => `/${file}`.endsWith(`/${end}`);

interface Entry {
  readonly description: string;
  readonly dependsOnMachine: boolean;
  covers(skip: Skip): boolean;
}

function findEntries(file: string): readonly Entry[] {
  const named = allowedSkips.flatMap(({ reason, tests, dependsOnMachine = false }) =>
    Object.entries(tests)
      .flatMap(([end, titles]) => (pathEndsWith(file, end) ? titles : []))
      .map((title) => ({
        description: title,
        dependsOnMachine,
        covers: (skip: Skip) => skip.reason === reason && ` > ${skip.test}`.endsWith(` > ${title}`),
      })),
  );
  if (!sampledFiles.some((end) => pathEndsWith(file, end))) return named;
  const covers = ({ reason }: Skip): boolean => reason === sampleReason;
  return [...named, { description: 'the cases outside its sample', dependsOnMachine: false, covers }];
}

/** Returns a failure message for each skip that `allowed-skips.ts` does not list for this file. */
export function findUnlistedSkips(file: string, skips: readonly Skip[]): readonly string[] {
  const entries = findEntries(file);
  return skips
    .filter((skip) => !entries.some((entry) => entry.covers(skip)))
    .map(
      ({ test, reason }) =>
        `skip "${reason}" is not in test/support/runner/allowed-skips.ts: ${test || 'the whole file'}`,
    );
}

/**
 * Returns a failure message for each test that `allowed-skips.ts` lists for this file but that was not skipped. Call it
 * only if the file ran to completion in a small test run, such as that of `make test`.
 */
export function findStaleEntries(file: string, skips: readonly Skip[]): readonly string[] {
  return findEntries(file)
    .filter((entry) => !entry.dependsOnMachine && !skips.some((skip) => entry.covers(skip)))
    .map(({ description }) => `test/support/runner/allowed-skips.ts lists a skip that did not happen: ${description}`);
}

/**
 * Returns the failure messages for the skips of one process. If several files shared it, each title begins with the
 * file's path.
 */
export function checkSkips(
  files: readonly string[],
  skips: readonly Skip[],
  { isWholeSmallRun }: { readonly isWholeSmallRun: boolean },
): readonly string[] {
  const fileOf = ({ test }: Skip): string | undefined => files.find((file) => test.startsWith(file)) ?? files[0];
  return files.flatMap((file) => {
    const own = skips.filter((skip) => fileOf(skip) === file);
    return [...findUnlistedSkips(file, own), ...(isWholeSmallRun ? findStaleEntries(file, own) : [])];
  });
}
