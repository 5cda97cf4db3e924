/** Provides a temporary directory in which the test files of one run share results that are slow to produce. */
import { existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** The environment variable in which the runner passes the run's shared directory to each test file. */
export const runVariable = 'TEST_RUN_DIRECTORY';

let own: string | undefined;

/** Returns this process's run directory, which is created on the first call and removed at exit. */
export function runDirectory(): string {
  if (own !== undefined) return own;
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-test-run-'));
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  return (own = directory);
}

/**
 * Returns the run's shared directory `name`. If no earlier test file of this run has created it, calls `fill` to create
 * its contents. The caller must not modify the directory.
 */
export async function oncePerRun(name: string, fill: (directory: string) => Promise<void>): Promise<string> {
  const directory = join(process.env[runVariable] ?? runDirectory(), name);
  if (existsSync(directory)) return directory;
  const draft = mkdtempSync(`${directory}-`);
  await fill(draft);
  try {
    renameSync(draft, directory);
  } catch (error) {
    // The rename fails if another test file has created the same directory in the meantime. Its contents are equally
    // good.
    if (!existsSync(directory)) throw error;
  }
  return directory;
}
