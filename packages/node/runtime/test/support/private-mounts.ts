/**
 * Runs a test file in a mount namespace of its own, in which it may mount things and replace programs. The runtime calls the machine's
 * programs by a fixed PATH, so a stand-in must lie in one of those directories.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { Test } from 'tap';

const programs = '/usr/local/sbin';
const marker = 'FLOTILLA_TEST_PRIVATE_MOUNTS';

/**
 * Call this before the file's first test. It starts the file again in the namespace, and exits with it.
 * @returns tap's options for the tests, which skip them on a machine that allows no such namespace
 */
export function enterPrivateMounts(): { readonly skip: string | false } {
  if (process.env[marker] === 'yes') {
    execFileSync('mount', ['-t', 'tmpfs', 'none', programs]);
    return { skip: false };
  }
  const unshare = [...(process.getuid?.() === 0 ? [] : ['--user', '--map-root-user']), '--mount'];
  if (spawnSync('unshare', [...unshare, 'test', '-d', programs]).status !== 0)
    return { skip: 'needs a mount namespace' };
  const again = [...unshare, process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const { status } = spawnSync('unshare', again, { stdio: 'inherit', env: { ...process.env, [marker]: 'yes' } });
  return process.exit(status ?? 1);
}

/** Covers a directory with an empty one until the test ends. */
export function coverDirectory(t: Test, directory: string): void {
  execFileSync('mount', ['--no-mtab', '-t', 'tmpfs', 'none', directory]);
  t.teardown(() => void execFileSync('umount', ['--no-mtab', '--lazy', directory]));
}

/**
 * Replaces a program with a shell script until the test ends.
 * @returns a function that gives the arguments of each call since it was last asked
 */
export function replaceProgram(t: Test, name: string, script: string): () => readonly string[] {
  const [path, calls] = [`${programs}/${name}`, `${programs}/${name}.calls`];
  writeFileSync(path, `#!/bin/sh\necho "$*" >> ${calls}\n${script}\n`, { mode: 0o755 });
  const takeCalls = (): readonly string[] => {
    const lines = existsSync(calls) ? readFileSync(calls, 'utf8').trimEnd().split('\n') : [];
    rmSync(calls, { force: true });
    return lines;
  };
  takeCalls();
  t.teardown(() => rmSync(path, { force: true }));
  return takeCalls;
}
