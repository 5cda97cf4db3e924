/**
 * Builds the command that runs test files on the current Node. Files are identified by their source paths, so that the
 * compiled output of a deleted source is never run.
 */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { compiledPath, isShort, isUnitTest, root } from './suites.ts';

export type Command = readonly [program: string, ...args: string[]];

/** NODE_EXTRA_CA_CERTS makes each start of Node 20 four times as slow. */
const cleanEnvironment = ['env', '-u', 'NODE_EXTRA_CA_CERTS'] as const;

/**
 * V8's defaults suit a program that has idle cores and may stay small. Unit tests keep every core busy, so collecting
 * on other threads only adds work, and each process soon grows to these sizes.
 */
const unitTestHeap = [
  '--single-threaded-gc',
  '--min-semi-space-size=16',
  '--initial-old-space-size=128',
  '--no-flush-bytecode',
] as const;

export const isolateScript = join(root, 'test/support/runner/isolate.sh');
let hasIsolated: boolean | undefined;

/** Returns true if this machine lets `isolate.sh` create its namespaces. */
export const mayIsolate = (): boolean => (hasIsolated ??= spawnSync(isolateScript, ['true']).status === 0);

/** A guest boots only in a network namespace without routes, and that of `isolate.sh` has some. */
const bootsGuest = (file: string): boolean => file.startsWith('test/e2e/guests/');

const ownModule = (name: string): string => fileURLToPath(new URL(name, import.meta.url));

/**
 * Returns the command that runs `files` in one process and prints TAP. Files that are not part of `make test` get
 * their own namespaces where the machine allows it.
 */
export function commandFor(files: readonly string[], nodeFlags: readonly string[] = []): Command {
  const network = files.some(bootsGuest) ? ['unshare', '--net'] : [];
  const isolation = !files.every(isShort) && mayIsolate() ? [isolateScript, ...network] : [];
  const preloads = ['lean-process.js', 'property-seed.js', ...(process.env['PAUSES'] ? ['pauses.js'] : [])];
  const flags = preloads.map((name) => `--import=${new URL(name, import.meta.url).href}`);
  const heap = files.every(isUnitTest) ? unitTestHeap : [];
  const program = files.length > 1 ? [ownModule('shared-process.js'), ...files] : files.map(compiledPath);
  return [...cleanEnvironment, ...isolation, process.execPath, ...nodeFlags, ...heap, ...flags, ...program];
}
