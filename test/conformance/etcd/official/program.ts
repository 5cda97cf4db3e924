/** Locates and starts the programs that are built from etcd's Go module. */
import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import type { Teardown } from '../../../support/cluster.ts';
import { programPath } from '../../../support/programs.ts';

export const etcdTestProgram = (name: 'common.test' | 'robustness.test' | 'etcdctl'): string =>
  join(programPath('etcd-tests'), 'bin', name);

export interface GoTest {
  /** Its standard input and its descriptor 3 are pipes. */
  readonly child: ChildProcess;
  /** Resolves with true if the test program has exited with 0. */
  readonly passed: Promise<boolean>;
}

/** Starts a Go test program that prints to the file `log`. The teardown of `t` kills it. */
export function startGoTest(
  t: Teardown,
  [command = '', ...args]: readonly string[],
  { log, ...options }: Pick<SpawnOptions, 'env'> & { readonly log: string },
): GoTest {
  const output = openSync(log, 'w');
  // The tests look for their certificates in `../fixtures`.
  const cwd = join(programPath('etcd-tests'), 'bin');
  const child = spawn(command, [...args, '-test.v', '-test.timeout=20m'], {
    ...options,
    cwd,
    stdio: ['pipe', output, output, 'pipe'],
  });
  closeSync(output);
  // A program that has crashed can't take its input. Its exit code reports that.
  child.stdin?.on('error', () => child.stdin?.destroy());
  const passed = once(child, 'exit').then(([code]) => code === 0);
  t.teardown(async () => {
    child.kill('SIGKILL');
    await passed;
  });
  return { child, passed };
}

/** Calls `run` for each item in order, with at most `processes` calls at once. */
export async function runEach<Item, Result>(
  items: readonly Item[],
  processes: number,
  run: (item: Item) => Promise<Result>,
): Promise<readonly Result[]> {
  const [waiting, results] = [items.entries(), [] as Result[]];
  const work = async (): Promise<void> => {
    for (const [i, item] of waiting) results[i] = await run(item);
  };
  await Promise.all(Array.from({ length: processes }, work));
  return results;
}
