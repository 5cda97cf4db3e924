/** A temporary directory for what the test files of one run share: their joined modules, and results that are costly to make. */
import { existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './suites.ts';

/** The environment variable by which the runner tells a test file where the directory of its run is. */
export const runVariable = 'TEST_RUN_DIRECTORY';

let own: string | undefined;

/** Returns this process's own directory, which is removed at its exit. It lies in the repository, where the libraries are found. */
export function runDirectory(): string {
  if (own !== undefined) return own;
  const directory = mkdtempSync(join(root, 'dist-test', 'run-'));
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  return (own = directory);
}

/** Returns a directory that `fill` has filled, here or in an earlier test file of this run. The caller must not change it. */
export async function oncePerRun(name: string, fill: (directory: string) => Promise<void>): Promise<string> {
  const directory = join(process.env[runVariable] ?? runDirectory(), name);
  if (existsSync(directory)) return directory;
  const draft = mkdtempSync(`${directory}-`);
  await fill(draft);
  try {
    renameSync(draft, directory);
  } catch (error) {
    // Another file may have done the same work meanwhile, and its result is as good.
    if (!existsSync(directory)) throw error;
  }
  return directory;
}
