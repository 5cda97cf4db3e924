/**
 * Implements Podman's `keep-id` for a rootless cluster (see docs/internals/decisions/the-users-own-files.md).
 *
 * The cluster's user namespace maps root to the user. A container with _kept ids_ runs in a nested user namespace in
 * which root and the user's own ID are swapped. For the user 1000:
 *
 *     in the container   in the cluster   on the machine
 *     1000               0                1000
 *     0                  1000             a subordinate id
 *
 * The file owners in such a container's volumes must be swapped ("exchanged") in the same way, or the container would
 * see different owners. A record file next to the volume's directory marks a volume whose owners have been exchanged.
 */
import { existsSync, linkSync, mkdirSync, readFileSync, readlinkSync, realpathSync, renameSync, rmSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { OperatingError, tolerate, writeFileAtomically } from '@flotilla/base';
import { findContainingMount, isBelow, parseMounts } from '../machine-mounts.ts';
import { isPrivilegedRoot } from '../user-namespace.ts';
import { runOwnersAction } from './owners.ts';
import { type ProcessIdentity, allPids } from '../process-table.ts';

/** A range of a uid_map or gid_map. */
interface IdRange {
  readonly inside: number;
  readonly outside: number;
  readonly count: number;
}

export interface KeptId {
  /** The user's uid or gid on the machine, which is also the user's ID in the container. */
  readonly own: number;
  /**
   * The ID in the cluster's user namespace to which the container's root is mapped. It equals the user's own ID on the
   * machine (`own`), unless that is beyond the cluster's ID range.
   */
  readonly partner: number;
  /** The number of IDs that are mapped in the cluster's user namespace. */
  readonly count: number;
}

export interface KeptIds {
  readonly user: KeptId;
  readonly group: KeptId;
}

/**
 * The number of IDs that the cluster's user namespace must map in order to support keep-id mode, in which the host user
 * has the same uid inside a container. It is the usual size of a subordinate range. Swapping root and that user as the
 * owners of a volume's files needs a spare ID near the end of that range.
 */
const minimumIds = 65_536;

/** The numbers of the system calls getxattr and setxattr, on the two architectures that the sandbox supports. */
const attributeCalls = process.arch === 'arm64' ? [8, 5] : [191, 188];

function parseIdMap(map: string): readonly IdRange[] {
  return [...map.matchAll(/(\d+) +(\d+) +(\d+)/g)].map(([, inside, outside, count]) => ({
    inside: Number(inside),
    outside: Number(outside),
    count: Number(count),
  }));
}

/**
 * Computes, from the cluster's uid_map and gid_map, which IDs to swap so that the host user keeps the same uid and gid
 * inside a container (keep-id mode). Returns undefined unless the maps belong to a non-root user with a full
 * subordinate range.
 */
export function findKeptIds(maps: { readonly uidMap: string; readonly gidMap: string }): KeptIds | undefined {
  const [user, group] = [maps.uidMap, maps.gidMap].map((map): KeptId | undefined => {
    const ranges = parseIdMap(map);
    const own = ranges.find(({ inside }) => inside === 0)?.outside ?? 0;
    const count = ranges.reduce((sum, range) => sum + range.count, 0);
    return own === 0 || count < minimumIds ? undefined : { own, partner: own < count ? own : minimumIds - 1, count };
  });
  return user && group && { user, group };
}

/** Returns the uid_map or gid_map of the nested user namespace, in which root and the user's ID are swapped. */
export function keptIdMap({ own, partner, count }: KeptId): readonly IdRange[] {
  return [
    { inside: 0, outside: partner, count: 1 },
    { inside: own, outside: 0, count: 1 },
    { inside: 1, outside: 1, count: partner - 1 },
    { inside: partner + 1, outside: partner + 1, count: count - partner - 1 },
  ].filter((range) => range.count > 0);
}

function recordOf(directory: string): string {
  return join(dirname(directory), '.kept-ids', basename(directory));
}

export interface ExchangedIds {
  readonly user: Omit<KeptId, 'count'>;
  readonly group: Omit<KeptId, 'count'>;
}

interface ExchangeRecord extends ExchangedIds {
  readonly isComplete: boolean;
}

/**
 * Reads the record of which user and group IDs were swapped on the files of a volume directory. Returns undefined if
 * there is no record, which means that none were swapped.
 */
export function readExchangeRecord(directory: string): ExchangeRecord | undefined {
  const text = existsSync(recordOf(directory)) ? readFileSync(recordOf(directory), 'utf8') : '';
  const [, uid, partnerUid, gid, partnerGid, steps] = /^(\d+) (\d+) (\d+) (\d+)\n([^]*)/.exec(text) ?? [];
  if (steps === undefined) return undefined;
  return {
    user: { own: Number(uid), partner: Number(partnerUid) },
    group: { own: Number(gid), partner: Number(partnerGid) },
    isComplete: steps.replace(/[^+]/g, '').length >= 3,
  };
}

/**
 * Gives root's files in a directory to the user, and the user's files to root, unless this swap has been done already.
 * An interrupted swap is resumed, even after a power loss. ACL entries are swapped too, and setuid bits and file
 * capabilities are preserved.
 * @throws OperatingError `OWNERS_REFUSED` if a file could not be changed and all files are left as they were;
 *   `OWNERS_FAILED` for any other failure
 */
export async function exchangeOwners(directory: string, ids: ExchangedIds, signal?: AbortSignal): Promise<void> {
  if (readExchangeRecord(directory)?.isComplete === true) return;
  mkdirSync(dirname(recordOf(directory)), { recursive: true });
  const args = [directory, recordOf(directory), formatIds(ids), ...attributeCalls.map(String)];
  const refusal = await runOwnersAction('exchange_ids', args, signal);
  if (refusal !== '') throw new OperatingError('OWNERS_REFUSED', refusal.trim());
}

/**
 * Marks a directory that is about to be created as already converted, meaning that file ownership in it counts as
 * swapped between root and the host user. Only one process may use the directory.
 */
export function recordNewDirectory(directory: string, ids: ExchangedIds): void {
  if (readExchangeRecord(directory)) return;
  mkdirSync(dirname(recordOf(directory)), { recursive: true });
  writeFileAtomically(recordOf(directory), `${formatIds(ids)}\n+++`, { mode: 0o644, flush: true });
}

function formatIds({ user, group }: ExchangedIds): string {
  return [user.own, user.partner, group.own, group.partner].join(' ');
}

/** Removes the record of swapped owners for a directory that has been deleted permanently. */
export function forgetExchange(directory: string): void {
  rmSync(recordOf(directory), { force: true });
}

/** Renames a volume's directory within its parent, together with the record of its swapped owners. */
export function renameVolumeTree(from: string, to: string): void {
  // The record has both names for a moment, so that no crash can separate it from the directory.
  if (existsSync(recordOf(from)) && !existsSync(recordOf(to))) linkSync(recordOf(from), recordOf(to));
  renameSync(from, to);
  forgetExchange(from);
}

/**
 * Translates a uid of the cluster's user namespace to the uid that this process sees. Returns undefined if the uid is
 * not mapped.
 */
export function toVisibleUid({ pid }: ProcessIdentity, uid: number): number | undefined {
  if (isPrivilegedRoot()) return uid;
  const map = parseIdMap(readFileSync(`/proc/${pid}/uid_map`, 'utf8'));
  const range = map.find(({ inside, count }) => uid >= inside && uid < inside + count);
  return range && range.outside + uid - range.inside;
}

/**
 * Returns true if the directory or a part of it is mounted by a container that does not use keep-id mode (the mode in
 * which the host user keeps the same uid inside the container).
 * @param uid if set, only processes with this uid are considered
 */
export function isMountedWithoutKeptIds(directory: string, cluster: ProcessIdentity, uid?: number): boolean {
  const path = realpathSync(directory);
  const mount = findContainingMount(path);
  const root = join(mount?.root ?? '/', relative(mount?.point ?? '/', path));
  const namespace = readlinkSync(`/proc/${cluster.pid}/ns/user`);
  const hasUid = new RegExp(`^Uid:.*\\t${uid === undefined ? '\\d+' : toVisibleUid(cluster, uid)}$`, 'm');
  return allPids().some((pid) => {
    // The process has exited, or belongs to another user.
    return (
      tolerate(
        ['ENOENT', 'ESRCH', 'EINVAL', 'EACCES', 'EPERM'],
        () =>
          readlinkSync(`/proc/${pid}/ns/user`) === namespace &&
          hasUid.test(readFileSync(`/proc/${pid}/status`, 'utf8')) &&
          parseMounts(readFileSync(`/proc/${pid}/mountinfo`, 'utf8')).some((one) => isBelow(one.root, root)),
      ) ?? false
    );
  });
}
