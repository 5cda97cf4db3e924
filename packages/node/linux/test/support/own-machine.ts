/**
 * Importing this module starts the test file again, in new mount, network and PID namespaces; for an ordinary user, as root of a new user
 * namespace. There it may change routes, rules, mounts and programs, and all of it ends with the file. `/run`, `/dev/shm` and
 * `/usr/local/sbin` begin empty. Import it first, so that the outer process does not initialize the other modules.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { type FileTable, createFiles } from './bench.ts';

const marker = 'TEST_HAS_OWN_MACHINE';
const systemDirectories = ['/usr/sbin', '/usr/bin', '/sbin', '/bin'];
const PATH = systemDirectories.join(':');
/** The first directory on the PATH of `toolEnvironment`. */
const standIns = '/usr/local/sbin';

const user = process.getuid?.() === 0 ? [] : ['--user', '--map-root-user'];
const namespaces = [...user, '--mount', '--net', '--pid', '--kill-child', '--mount-proc'];
const setUp = `PATH=${PATH}; ip link set lo up && for place in /run /dev/shm ${standIns}; do mount -t tmpfs none $place || exit; done`;
const isInside = marker in process.env;

if (!isInside && spawnSync('unshare', [...namespaces, 'sh', '-c', setUp]).status === 0) {
  // The shell stays the first process, and reaps the orphans of the tests.
  const shell = ['sh', '-c', `(${setUp}) && "$@"; exit $?`, 'sh'];
  const file = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const env = { ...process.env, [marker]: '1' };
  process.exit(spawnSync('unshare', [...namespaces, ...shell, ...file], { env, stdio: 'inherit' }).status ?? 1);
}

function findProgram(name: string): string | undefined {
  return systemDirectories.map((directory) => join(directory, name)).find(existsSync);
}

/** Returns the options for a test that needs the namespaces and these programs. */
export function onOwnMachine(...programs: readonly string[]): { readonly skip: string | false } {
  const missing = programs.filter((name) => findProgram(name) === undefined);
  if (!isInside) return { skip: 'needs namespaces and iproute2' };
  return { skip: missing.length > 0 && `needs ${missing.join(', ')}` };
}

/** Runs a shell script with the real programs, stopping at the first failure. Returns its output without surrounding whitespace. */
export function sh(script: string): string {
  if (!isInside) throw new Error('this would change the machine: give the test the options of onOwnMachine');
  return execFileSync('/bin/sh', ['-ec', script], { env: { PATH }, encoding: 'utf8', stdio: 'pipe' }).trim();
}

/** Makes the product run a shell script in place of a program, until the test ends or the returned function is called. */
export function standIn(t: Test, program: string, script: string): () => void {
  if (!isInside) throw new Error('this would change the machine: give the test the options of onOwnMachine');
  const remove = (): void => rmSync(join(standIns, program), { force: true });
  remove();
  writeFileSync(join(standIns, program), `#!/bin/sh\nPATH=${PATH}\n${script}\n`, { mode: 0o755 });
  t.teardown(remove);
  return remove;
}

function bind(t: Test, source: string, target: string): void {
  sh(`mount --no-canonicalize --bind '${source}' '${target}'`);
  t.teardown(() => void sh(`umount --no-canonicalize --lazy '${target}' || [ ! -e '${target}' ]`));
}

/** Covers a program with a file that can't be executed, until the test ends. */
export function hideProgram(t: Test, program: string): void {
  const path = findProgram(program);
  if (path !== undefined) bind(t, '/dev/null', realpathSync(path));
}

/** Covers a file, such as one in /proc, until the test ends. Returns a function that changes the content. */
export function coverFile(t: Test, path: string, content: string): (content: string) => void {
  const source = join(mkdtempSync('/run/cover-'), 'file');
  writeFileSync(source, content);
  bind(t, source, path);
  return (next) => writeFileSync(source, next);
}

/** Covers a directory with one that has only these files, until the test ends. */
export function coverDirectory(t: Test, path: string, files: FileTable): void {
  const source = mkdtempSync('/run/cover-');
  createFiles(source, files);
  bind(t, source, path);
}
