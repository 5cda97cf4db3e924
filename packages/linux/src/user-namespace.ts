/**
 * The users of a world. Root's worlds have those of the machine. An ordinary user is root in a world of their own;
 * other users exist only if /etc/subuid and /etc/subgid give that user a range, and the package uidmap is installed.
 */
import { readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { codeOf } from '@flotilla/base';
import { runProgramSync } from '@flotilla/base/child-process';
import type { ProcessIdentity } from './process-table.ts';
import { toolEnvironment } from './tools.ts';

export interface UserNamespace {
  /**
   * Equal for worlds with the same users. Files that one such world leaves on disk have the owners that the other
   * expects.
   */
  readonly id: string;
  /** Processes can change their user. */
  readonly hasOtherUsers: boolean;
  /** The words that run a program as root of the world, on the machine's files. */
  command(words: readonly string[]): readonly string[];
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
    command: (words) =>
      process.getuid?.() === 0 ? words : ['nsenter', `--user=/proc/${pid}/ns/user`, '--preserve-credentials', ...words],
  };
}

/** An ordinary user is root too, inside a world. */
export function isRootOfMachine(): boolean {
  if (process.getuid?.() !== 0) return false;
  return process.platform !== 'linux' || hasAllUsers(readFileSync('/proc/self/uid_map', 'utf8'));
}

function hasAllUsers(map: string): boolean {
  return /^\s*0\s+0\s+4294967295\s*$/.test(map);
}

let lent: boolean | undefined;

/** The arguments of `unshare` that make the users of a new world. */
export function newUserNamespaceArgs(): readonly string[] {
  if (process.getuid?.() === 0) return [];
  lent ??= isLent();
  return ['--user', '--map-root-user', ...(lent ? ['--map-auto'] : [])];
}

/**
 * Only a trial shows whether the range, the uidmap programs and a recent `unshare` (util-linux 2.38) are all present.
 */
function isLent(): boolean {
  const words = ['--user', '--map-root-user', '--map-auto', 'true'];
  return runProgramSync(['unshare', ...words], { env: toolEnvironment() }).code === 0;
}

/** Returns the steps that give the worlds of an ordinary user more users. */
export function subordinateIdsRemedy(): string {
  const user = userName();
  return (
    `install the package uidmap, and give ${user} a range in /etc/subuid and /etc/subgid: ` +
    `sudo usermod --add-subuids 100000-165535 --add-subgids 100000-165535 ${user}`
  );
}

/** The user's number stands in for a user without a name, as under `docker run --user 1234`. */
export function userName(): string {
  try {
    return userInfo().username;
  } catch (error) {
    if (codeOf(error) !== 'ERR_SYSTEM_ERROR') throw error;
    return String(process.getuid?.());
  }
}
