/**
 * Creates and describes the user namespace of a cluster. Root needs no user namespace and uses the host's users. An
 * ordinary user is mapped to root; further uids exist only if /etc/subuid and /etc/subgid give the user a range and the
 * uidmap package is installed. Root without CAP_SYS_ADMIN, as in a container, counts as an ordinary user.
 */
import { existsSync, readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { OperatingError, shellWord, tolerate } from '@flotilla/base';
import { runProgramSync } from '@flotilla/base/child-process';
import { perlProgram } from './perl/programs.ts';
import type { ProcessIdentity } from './process-table.ts';
import { toolEnvironment } from './tools.ts';

export interface UserNamespace {
  /** Identifies the uid mapping. Namespaces with the same id agree on the owners of files on disk. */
  readonly id: string;
  /** True if more than one uid is mapped, so that processes can switch user. */
  readonly hasOtherUsers: boolean;
  /**
   * Checks that all the given uids and gids are mapped in the namespace.
   * @throws OperatingError `ID_NOT_MAPPED` if one is not; the message has the command that extends the user's range
   */
  checkIds(ids: readonly number[]): void;
  /** Wraps an argv so that it runs as root in the user namespace, with the host's mounts. */
  command(argv: readonly string[]): readonly string[];
}

export function userNamespaceOf({ pid }: ProcessIdentity): UserNamespace {
  const map = readFileSync(`/proc/${pid}/uid_map`, 'utf8');
  const rows = rowsOf(map);
  const mappedIds = Math.min(sizeOf(map), sizeOf(readFileSync(`/proc/${pid}/gid_map`, 'utf8')));
  const isMachine = hasAllUsers(map);
  return {
    id: isMachine ? 'machine' : rows.map((row) => row.join('-')).join('_'),
    hasOtherUsers: isMachine || rows.some(([, , count]) => Number(count) > 1),
    checkIds(ids) {
      const id = Math.max(...ids);
      if (id < mappedIds) return;
      const problem = `user or group ${id} is beyond the subordinate ids of ${userName()}`;
      const remedy = `use an id below ${mappedIds}, or run "${usermodCommand(id + 1)}" and restart Flotilla`;
      throw new OperatingError('ID_NOT_MAPPED', `${problem}: ${remedy}`);
    },
    command: (argv) =>
      isPrivilegedRoot() ? argv : ['nsenter', `--user=/proc/${pid}/ns/user`, '--preserve-credentials', ...argv],
  };
}

/**
 * Splits a uid_map or gid_map into rows. Each row has the first ID inside the namespace, the first ID outside, and the
 * count.
 */
function rowsOf(map: string): readonly (readonly string[])[] {
  return map
    .trim()
    .split('\n')
    .map((range) => range.trim().split(/\s+/));
}

function sizeOf(map: string): number {
  return rowsOf(map).reduce((sum, [, , count]) => sum + Number(count), 0);
}

const capabilityBits = { CHOWN: 0n, SYS_ADMIN: 21n, SYS_RESOURCE: 24n } as const;

/** True if this process is root in its user namespace, and has the capability there. Outside Linux, root has them all. */
export function isRootWith(capability: keyof typeof capabilityBits): boolean {
  if (process.getuid?.() !== 0) return false;
  if (process.platform !== 'linux') return true;
  const [, effective = '0'] = /^CapEff:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? [];
  return ((BigInt(`0x${effective}`) >> capabilityBits[capability]) & 1n) === 1n;
}

/** True if this process can mount and create namespaces without first creating or entering a user namespace. */
export function isPrivilegedRoot(): boolean {
  return isRootWith('SYS_ADMIN');
}

/** True for real root, but neither for root in a user namespace nor for root without CAP_SYS_ADMIN. */
export function isRootOfMachine(): boolean {
  return isPrivilegedRoot() && seesAllUsers();
}

/** True if this process can give a file to any user of the machine. */
export function canChangeOwners(): boolean {
  return isRootWith('CHOWN') && seesAllUsers();
}

/** Returns true if this process runs in a user namespace that maps only some of the machine's users. */
export const isInUserNamespace = (): boolean => !seesAllUsers();

function seesAllUsers(): boolean {
  return process.platform !== 'linux' || hasAllUsers(readFileSync('/proc/self/uid_map', 'utf8'));
}

function hasAllUsers(map: string): boolean {
  return /^\s*0\s+0\s+4294967295\s*$/.test(map);
}

const unshareOneId = ['unshare', '--user', '--map-root-user'];
/** The variant of `unshareCommand` that maps subordinate ids, once it has been looked for. It is empty if none works. */
let unshareAllIds: readonly string[] | undefined;

/**
 * Returns the start of an `unshare` command line that creates the cluster's user namespace, which root does not need.
 * Further flags and the program follow.
 */
export function unshareCommand(): readonly string[] {
  if (isPrivilegedRoot()) return ['unshare'];
  return (hasSubordinateIds() && unshareAllIds) || unshareOneId;
}

function works(unshare: readonly string[]): boolean {
  return runProgramSync([...unshare, 'true'], { env: toolEnvironment() }).code === 0;
}

/** Whether this user may create a user namespace, with or without subordinate ids. */
export function hasUserNamespaces(): boolean {
  return process.platform === 'linux' && works(unshareOneId);
}

/** Returns true if this user can map subordinate IDs. Only a trial shows that, which runs once. */
export function hasSubordinateIds(): boolean {
  // Check for plain user namespaces first: if the kernel refuses the namespace, `unshare --map-auto` of util-linux 2.38
  // hangs forever.
  unshareAllIds ??= (hasUserNamespaces() && [[...unshareOneId, '--map-auto'], ...viaNewuidmap()].find(works)) || [];
  return unshareAllIds.length > 0;
}

/** Returns the substitute for `--map-auto` before util-linux 2.38, if the user has ranges. */
function viaNewuidmap(): readonly (readonly string[])[] {
  const own = subordinateRanges().filter(({ isOwn }) => isOwn);
  const ranges = ['subuid', 'subgid'].flatMap((wanted) => own.find(({ kind }) => kind === wanted) ?? []);
  const numbers = ranges.flatMap(({ first, end }) => [first, end - first].map(String));
  return ranges.length === 2 ? [['perl', '-e', perlProgram('map-ids'), ...numbers, 'unshare']] : [];
}

/** Returns instructions, for an error message, on how to give the current user subordinate uids and gids. */
export function subordinateIdsRemedy(): string {
  return `install the package uidmap, and give ${userName()} a range in /etc/subuid and /etc/subgid: ${usermodCommand()}`;
}

function subordinateRanges() {
  const user = userName();
  return ['subuid', 'subgid'].flatMap((kind) => {
    const lines = existsSync(`/etc/${kind}`) ? readFileSync(`/etc/${kind}`, 'utf8') : '';
    return [...lines.matchAll(/^(.+):(\d+):(\d+)$/gm)].map(([, owner, first, size]) => ({
      kind,
      isOwn: owner === user || owner === String(process.getuid?.()),
      first: Number(first),
      end: Number(first) + Number(size),
    }));
  });
}

/** True if both /etc/subuid and /etc/subgid list the current user. */
export function hasSubordinateRanges(): boolean {
  return new Set(subordinateRanges().flatMap(({ kind, isOwn }) => (isOwn ? kind : []))).size === 2;
}

/**
 * Returns the `usermod` command that gives the user a range of `count` subordinate IDs that overlaps no other user's
 * range. The command replaces the user's current range, because only the first range is mapped. It keeps the start of
 * that range if possible, so that existing files keep their owners.
 */
export function usermodCommand(count = 65_536): string {
  const [user, ranges] = [userName(), subordinateRanges()];
  const own = ranges.filter(({ isOwn }) => isOwn);
  const isFree = (first: number): boolean =>
    ranges.every((range) => range.isOwn || range.end <= first || range.first >= first + count);
  const start = [own[0]?.first ?? 100_000].find(isFree) ?? Math.max(...ranges.map(({ end }) => end));
  const removalFlags = own.map(({ kind, first, end }) => `--del-${kind}s ${first}-${end - 1} `).join('');
  const range = `${start}-${start + count - 1}`;
  return `sudo usermod ${removalFlags}--add-subuids ${shellWord(range)} --add-subgids ${shellWord(range)} ${shellWord(user)}`;
}

/**
 * Returns the current user's name on the machine, even inside a user namespace that maps the user to root. Returns the
 * uid if the user has no name, as under `docker run --user 1234`.
 */
export function userName(): string {
  if (process.getuid?.() === 0 && !seesAllUsers()) {
    const uid = rowsOf(readFileSync('/proc/self/uid_map', 'utf8')).find(([inside]) => inside === '0')?.[1] ?? '0';
    const { code, stdout } = runProgramSync(['id', '-nu', uid], { env: toolEnvironment() });
    return code === 0 ? stdout.trim() : uid;
  }
  return tolerate(['ERR_SYSTEM_ERROR'], () => userInfo().username) ?? String(process.getuid?.());
}

/** The extended attribute that holds a file's owner, as `UID:GID`, in a build whose user namespace maps only one id. */
export const ownerAttribute = 'user.flotilla.owner';
