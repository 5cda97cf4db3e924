/**
 * The user namespace of a cluster. Root needs none and uses the host's users. An ordinary user is mapped to root;
 * further uids exist only if /etc/subuid and /etc/subgid give the user a range and the uidmap package is installed.
 */
import { readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { codeOf } from '@flotilla/base';
import { runProgramSync } from '@flotilla/base/child-process';
import type { ProcessIdentity } from './process-table.ts';
import { toolEnvironment } from './tools.ts';

export interface UserNamespace {
  /** Identifies the uid mapping. Namespaces with the same id agree on the owners of files on disk. */
  readonly id: string;
  /** True if more than one uid is mapped, so that processes can switch user. */
  readonly hasOtherUsers: boolean;
  /** Wraps an argv so that it runs as root in the user namespace, with the host's mounts. */
  command(argv: readonly string[]): readonly string[];
}

export function userNamespaceOf({ pid }: ProcessIdentity): UserNamespace {
  const map = readFileSync(`/proc/${pid}/uid_map`, 'utf8');
  const rows = map
    .trim()
    .split('\n')
    .map((range) => range.trim().split(/\s+/));
  const isMachine = hasAllUsers(map);
  return {
    id: isMachine ? 'machine' : rows.map((row) => row.join('-')).join('_'),
    hasOtherUsers: isMachine || rows.some(([, , count]) => Number(count) > 1),
    command: (argv) =>
      process.getuid?.() === 0 ? argv : ['nsenter', `--user=/proc/${pid}/ns/user`, '--preserve-credentials', ...argv],
  };
}

/** True for real root, but not for an ordinary user who is mapped to root in a user namespace. */
export function isRootOfMachine(): boolean {
  if (process.getuid?.() !== 0) return false;
  return process.platform !== 'linux' || hasAllUsers(readFileSync('/proc/self/uid_map', 'utf8'));
}

function hasAllUsers(map: string): boolean {
  return /^\s*0\s+0\s+4294967295\s*$/.test(map);
}

let mapsSubordinateIds: boolean | undefined;

/** The `unshare` arguments that create the user namespace. Empty for root. */
export function newUserNamespaceArgs(): readonly string[] {
  if (process.getuid?.() === 0) return [];
  mapsSubordinateIds ??= hasSubordinateIds();
  return ['--user', '--map-root-user', ...(mapsSubordinateIds ? ['--map-auto'] : [])];
}

/**
 * Only a trial shows whether the range, the uidmap programs and a recent `unshare` (util-linux 2.38) are all present.
 */
function hasSubordinateIds(): boolean {
  const args = ['--user', '--map-root-user', '--map-auto', 'true'];
  return runProgramSync(['unshare', ...args], { env: toolEnvironment() }).code === 0;
}

/** Instructions for giving the current user subordinate uids and gids. */
export function subordinateIdsRemedy(): string {
  const user = userName();
  return (
    `install the package uidmap, and give ${user} a range in /etc/subuid and /etc/subgid: ` +
    `sudo usermod --add-subuids 100000-165535 --add-subgids 100000-165535 ${user}`
  );
}

/** The current user's name, or the uid if it has none, as under `docker run --user 1234`. */
export function userName(): string {
  try {
    return userInfo().username;
  } catch (error) {
    if (codeOf(error) !== 'ERR_SYSTEM_ERROR') throw error;
    return String(process.getuid?.());
  }
}
