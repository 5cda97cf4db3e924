/**
 * Runs a test file in a private mount namespace, in which it can create mounts and replace programs. The runtime finds
 * the host's programs through a fixed PATH, so a fake program must be placed in one of that PATH's directories.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { machineHas } from '@flotilla/base/test/support/machine-abilities';
import type { Test } from 'tap';

const programs = '/usr/local/sbin';
const marker = 'FLOTILLA_TEST_PRIVATE_MOUNTS';

/**
 * Re-executes the current test file in a private mount namespace, and exits with that process's exit code. Call this
 * before the file's first test.
 * @returns tap options for the tests, which skip them on a machine that does not allow a mount namespace
 */
export function enterPrivateMounts(): { readonly skip: string | false } {
  if (process.env[marker] === 'yes') {
    execFileSync('mount', ['-t', 'tmpfs', 'none', programs]);
    return { skip: false };
  }
  const unshare = [...(machineHas('the right to mount') ? [] : ['--user', '--map-root-user']), '--mount'];
  if (!existsSync(programs) || !(machineHas('the right to mount') || machineHas('user namespaces')))
    return { skip: 'needs a mount namespace' };
  const again = [...unshare, process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const { status } = spawnSync('unshare', again, { stdio: 'inherit', env: { ...process.env, [marker]: 'yes' } });
  return process.exit(status ?? 1);
}

/** Mounts an empty tmpfs over a directory until the test ends. */
export function coverDirectory(t: Test, directory: string): void {
  execFileSync('mount', ['--no-mtab', '-t', 'tmpfs', 'none', directory]);
  t.teardown(() => void execFileSync('umount', ['--no-mtab', '--lazy', directory]));
}

/**
 * Replaces a host program with a shell script until the test ends.
 * @returns a function that returns the arguments of each invocation of the program since the function was last called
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
