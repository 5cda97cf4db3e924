/**
 * Finds out what this machine lets a test do, by trying it. A uid says little: root in a container may not mount, and
 * root in a user namespace may not give files away. Each trial runs at most once in a process, and leaves nothing behind.
 */
import { type SpawnSyncOptions, spawnSync } from 'node:child_process';
import type { SkipOption } from './test-run.ts';

const isLinux = process.platform === 'linux';
const env = { PATH: `${process.env['PATH']}:/usr/sbin:/sbin` };

function succeeds(script: string, options: SpawnSyncOptions = {}): boolean {
  return spawnSync('/bin/sh', ['-c', script, process.execPath], { env, stdio: 'ignore', ...options }).status === 0;
}

const canListenOn = (address: string): boolean =>
  succeeds(`"$0" -e 'net.createServer().listen(0, "${address}", process.exit)'`);

/** BusyBox's `unshare` lacks `--kill-child`, and other flags that the tests use. */
const canMountAfter = (flags: string): boolean =>
  isLinux && succeeds(`unshare ${flags} --mount --kill-child mount -t tmpfs none /tmp`);

const trials = {
  Linux: () => isLinux,
  /** Giving files to other users, and starting processes as them. */
  'other users': () =>
    succeeds(
      'file=$(mktemp) && chown 65532 "$file" && chown 65533:65533 "$file"; code=$?; rm -f "$file"; exit $code',
    ) && succeeds('true', { uid: 65_533, gid: 65_533, cwd: '/' }),
  /** Mounting in a new mount namespace, without a new user namespace. */
  'the right to mount': () => canMountAfter(''),
  /** Mounting as root of a new user namespace. */
  'user namespaces': () => canMountAfter('--map-root-user'),
  IPv6: () => canListenOn('::1'),
  /** macOS has only 127.0.0.1. */
  'all of 127.0.0.0/8': () => canListenOn('127.1.2.3'),
  'GNU coreutils': () => succeeds('stat --version | grep GNU'),
  'GNU tar': () => succeeds('tar --version | grep GNU'),
  bash: () => succeeds('bash -c true'),
  busybox: () => succeeds('busybox true'),
  bzip2: () => succeeds('echo | bzip2 -1'),
  cc: () => succeeds('echo "#include <errno.h>" | cc -E -'),
  /** BusyBox's `xz` only decompresses. */
  xz: () => succeeds('echo | xz -1'),
  etcd: () => succeeds(`'${process.env['ETCD_PATH'] ?? 'etcd'}' --version`),
  git: () => succeeds('git --version'),
  nice: () => succeeds('nice true'),
  script: () => isLinux && succeeds('script --version'),
  /** Debian's slim images have Perl without most of its modules. */
  'Perl threads': () => succeeds('perl -Mthreads -e 1'),
  perl: () => succeeds('perl -e 1'),
  /** BusyBox's `ps` can't select a process. */
  ps: () => succeeds('ps -o state= -p $$'),
  python3: () => succeeds('python3 -c "import ctypes"'),
};

type Ability = keyof typeof trials;

const known = new Map<Ability, boolean>();

export function machineHas(ability: Ability): boolean {
  const isPresent = known.get(ability) ?? trials[ability]();
  known.set(ability, isPresent);
  return isPresent;
}

/** Returns test options that skip a test, and name what is missing, unless the machine has all the abilities. */
export function needs(...abilities: readonly Ability[]): SkipOption {
  const missing = abilities.find((ability) => !machineHas(ability));
  return { skip: missing !== undefined && `needs ${missing}` };
}
