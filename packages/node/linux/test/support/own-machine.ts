/**
 * Isolates a test file from the real machine. Importing this module reruns the test file in new mount, network and PID
 * namespaces, and for an ordinary user as root of a new user namespace. There the tests may change routes, firewall
 * rules, mounts and programs, and all changes vanish when the file ends. `/run`, `/dev/shm` and `/usr/local/sbin` start
 * out empty. Import this module first, so that the outer process does not initialize the other modules.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { accessSync, constants, existsSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { machineHas } from '@flotilla/base/test/support/machine-abilities';
import type { Test } from 'tap';
import { type FileTable, createFiles } from '@flotilla/base/test/support/bench';

const marker = 'TEST_HAS_OWN_MACHINE';
const systemDirectories = ['/usr/sbin', '/usr/bin', '/sbin', '/bin'];
const PATH = systemDirectories.join(':');
/**
 * The directory for fake programs. It is the first on the PATH of `toolEnvironment`, so they override the real
 * programs.
 */
const standIns = '/usr/local/sbin';

const user = machineHas('the right to mount') ? [] : ['--user', '--map-root-user'];
const namespaces = [...user, '--mount', '--net', '--pid', '--kill-child', '--mount-proc'];
const setUp = `PATH=${PATH}; ip link set lo up && for place in /run /dev/shm ${standIns}; do mount -t tmpfs none $place || exit; done`;
const isInside = marker in process.env;

if (!isInside && machineHas('Linux') && spawnSync('unshare', [...namespaces, 'sh', '-c', setUp]).status === 0) {
  // Run the test file under a shell, which stays PID 1 and reaps the tests' orphaned processes.
  const shell = ['sh', '-c', `(${setUp}) && "$@"; exit $?`, 'sh'];
  const file = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const env = { ...process.env, [marker]: '1' };
  process.exit(spawnSync('unshare', [...namespaces, ...shell, ...file], { env, stdio: 'inherit' }).status ?? 1);
}

function findProgram(name: string): string | undefined {
  return systemDirectories.map((directory) => join(directory, name)).find(existsSync);
}

/**
 * Returns tap options that skip a test unless it runs in the isolated namespaces and the given programs are installed.
 */
export function onOwnMachine(...programs: readonly string[]): { readonly skip: string | false } {
  const missing = programs.filter((name) => findProgram(name) === undefined);
  if (!isInside) return { skip: 'needs namespaces and iproute2' };
  return { skip: missing.length > 0 && `needs ${missing.join(', ')}` };
}

/** Like {@link onOwnMachine}, but also skips the test if this user cannot open /dev/net/tun. */
export function withTunDevice(...programs: readonly string[]): { readonly skip: string | false } {
  try {
    accessSync('/dev/net/tun', constants.R_OK | constants.W_OK);
    return onOwnMachine(...programs);
  } catch {
    // The device is missing, or belongs to root.
    return { skip: 'needs access to /dev/net/tun' };
  }
}

/**
 * Runs a shell script with the real programs (not the fakes of `standIn`), stopping at the first failure. Returns its
 * trimmed output.
 */
export function sh(script: string): string {
  if (!isInside) throw new Error('this would change the machine: give the test the options of onOwnMachine');
  return execFileSync('/bin/sh', ['-ec', script], { env: { PATH }, encoding: 'utf8', stdio: 'pipe' }).trim();
}

/**
 * Replaces a host program with a shell script for the code under test, until the test ends or the returned function is
 * called.
 */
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

/** Makes a program unavailable until the test ends, by bind-mounting a non-executable file over it. */
export function hideProgram(t: Test, program: string): void {
  const path = findProgram(program);
  if (path !== undefined) bind(t, '/dev/null', realpathSync(path));
}

/**
 * Bind-mounts a file with the given content over `path`, such as a file in /proc, until the test ends. Returns a
 * function that changes the content.
 */
export function coverFile(t: Test, path: string, content: string): (content: string) => void {
  const source = join(mkdtempSync('/run/cover-'), 'file');
  writeFileSync(source, content);
  bind(t, source, path);
  return (next) => writeFileSync(source, next);
}

/** Bind-mounts a directory that has only the given files over `path`, until the test ends. */
export function coverDirectory(t: Test, path: string, files: FileTable): void {
  const source = mkdtempSync('/run/cover-');
  createFiles(source, files);
  bind(t, source, path);
}
