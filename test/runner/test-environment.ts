/** The environment variables of a test file's process. */
import { chmodSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { programPath } from '../tools/programs.ts';

/** Returns the variables that all files of a run share. */
export function testEnvironment({ SIZE, SEED }: { readonly SIZE: string; readonly SEED: string }): NodeJS.ProcessEnv {
  // On a machine without a kubectl, tests find the one from `make tools`.
  const PATH = [process.env['PATH'], join(programPath('kubernetes'), 'bin')].join(delimiter);
  // Without GOGC, kubectl spends a third of its CPU time collecting garbage while it starts.
  return { ...process.env, SIZE, SEED, PATH, GOGC: '800' };
}

/** `flotilla up` keeps its clusters in `$XDG_STATE_HOME`. Each file gets its own, open to the users that it runs clusters as. */
export async function withStateHome<T>(
  env: NodeJS.ProcessEnv,
  run: (env: NodeJS.ProcessEnv) => Promise<T>,
): Promise<T> {
  const home = mkdtempSync(join(tmpdir(), 'flotilla-state-home-'));
  const shared = ['clusters', 'projects'].map((name) => join(home, 'flotilla', name));
  for (const path of shared) mkdirSync(path, { recursive: true });
  for (const path of ['.', 'flotilla']) chmodSync(join(home, path), 0o711);
  for (const path of shared) chmodSync(path, 0o777);
  return run({ ...env, XDG_STATE_HOME: home }).finally(() => rmSync(home, { recursive: true, maxRetries: 3 }));
}
