/**
 * Implements keep-id for a cluster that an unprivileged user runs (docs/internals/decisions/the-users-own-files.md).
 * Normally the user's uid is root in a container. With keep-id, a nested user namespace swaps the two, so that the user
 * has the same uid in the container as on the host. This file decides which containers get keep-id, and swaps the file
 * owners in their volumes to match. The files of a hostPath are never changed.
 */
import { accessSync, constants, existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, OperatingError, errorCodeOf, errorMessageOf, poll, tolerate } from '@flotilla/base';
import type { ContainerConfig, PodSandboxMetadata, RuntimeNotice, UserNamespaceOption } from '@flotilla/cri';
import {
  type KeptId,
  type KeptIds,
  type ProcessIdentity,
  exchangeOwners,
  findKeptIds,
  isMountedWithoutKeptIds,
  keptIdMap,
  readExchangeRecord,
  recordNewDirectory,
  toVisibleUid,
} from '@flotilla/linux';
import { containerUserOf } from '../../process/container-user.ts';
import { withUserNamespace } from '../init/process-steps.ts';
import { hasFormerFiles, readOrRecordFirstUse } from './former-files.ts';

export interface KeepId {
  readonly ids: KeptIds;
  /**
   * The uid and gid mappings of the user namespace for keep-id containers, in which the host user has the same uid and
   * gid as on the host.
   */
  readonly users: UserNamespaceOption;
  /** The cluster's highest uid, which images don't use. It owns that namespace, so that a pod's root containers don't. */
  readonly unusedUid: number;
  /**
   * Decides whether the container should use keep-id, a uid mapping in which the host user has the same uid inside the
   * container. If so, converts the file owners in the container's volumes, and returns the config with that mapping.
   * Otherwise returns undefined.
   * @param config the container's config, already completed from its image
   * @throws OperatingError `INVALID_CONTAINER` if converting a volume fails
   */
  prepare(config: ContainerConfig, pod: PodSandboxMetadata): Promise<ContainerConfig | undefined>;
}

interface KeepIdOptions {
  readonly cluster: ProcessIdentity;
  /**
   * The modification time of this file records when a container first ran in keep-id mode. In that mode, the host user
   * has the same uid inside the container as on the host. Like the user's files, it should outlive the cluster.
   */
  readonly firstUseFile: string;
  readonly clock: Clock;
  tell(notice: RuntimeNotice): void;
}

/**
 * Matches the environment variables that tell an entrypoint which user to switch to: PUID, UID, USER_ID, USERMAP_UID,
 * HOST_UID and so on.
 */
const userVariable = /(?:^|_)(?:P?UID|USER_?ID)$/i;

/**
 * Maximum time to wait for another container to stop using a volume, before the ownership of the volume's files is
 * swapped between root and the host user. Compose replaces all services that share a volume at the same time, so an old
 * pod may still be stopping.
 */
const busyTimeoutMs = 30_000;
const busyPollMs = 500;

export function runsAsUser(config: ContainerConfig, uid: number): boolean {
  const { uid: first } = containerUserOf(config);
  if (first !== 0) return first === uid;
  return config.envs.some(({ key, value }) => userVariable.test(key) && value === String(uid));
}

interface KeepIdSituation {
  /**
   * True if the host user should have the same uid inside the container. That is the case if the pod has the keep-id
   * annotation, or if the container runs under that uid and mounts a hostPath that the user can write to.
   */
  readonly isWanted: boolean;
  /**
   * True if file ownership in one of the container's volumes has already been swapped between root and the host user.
   * The container then sees the correct owners only in keep-id mode, in which the host user has the same uid inside the
   * container as on the host.
   */
  readonly hasExchangedVolume: boolean;
  /**
   * True if keep-id mode, which swaps root and the host user in the container's ID mapping, would make existing files
   * inaccessible to this container or to another running container.
   */
  readonly hasObstacle: boolean;
}

export function keepsIds({ isWanted, hasExchangedVolume, hasObstacle }: KeepIdSituation): boolean {
  return hasExchangedVolume || (isWanted && !hasObstacle);
}

/**
 * Sets up keep-id mode for a cluster, which lets the host user have the same uid inside a container. Returns undefined
 * if the cluster runs as root, or if the user lacks a full range of subordinate IDs.
 */
export function openKeepId({ cluster, firstUseFile, clock, tell }: KeepIdOptions): KeepId | undefined {
  const readMap = (name: string): string => readFileSync(`/proc/${cluster.pid}/${name}`, 'utf8');
  const ids = findKeptIds({ uidMap: readMap('uid_map'), gidMap: readMap('gid_map') });
  if (!ids) return undefined;
  const users = { uids: toMappings(ids.user), gids: toMappings(ids.group) };
  const { own: uid, partner } = ids.user;
  /**
   * The host uid of a process that runs as `uid`, such as 1000, in a container with the ordinary ID mapping. It is
   * undefined if the cluster's user namespace does not map `uid`, because no process or file can then have it.
   */
  const formerUid = uid === partner ? toVisibleUid(cluster, uid) : undefined;

  const findBusy = async (volumes: readonly string[], timeoutMs: number): Promise<readonly string[]> => {
    let busy: readonly string[] = [];
    const areFree = (): boolean =>
      (busy = volumes.filter((path) => isMountedWithoutKeptIds(path, cluster, uid))).length === 0;
    if (formerUid !== undefined) await poll(areFree, { clock, interval: busyPollMs, timeoutMs });
    return busy;
  };

  return {
    ids,
    users,
    unusedUid: ids.user.count - 1,
    async prepare(config, pod) {
      if (!config.user_files) return undefined;
      const {
        volumes,
        is_requested: isRequested,
        fs_group: fsGroup,
        protected_volumes: guarded = [],
      } = config.user_files;
      const hostPaths = config.user_files.host_paths.filter(isOpenToUser);
      const directories = [...volumes, ...layerDirectories(config)];
      const isUser = runsAsUser(config, uid);
      const isWanted = isRequested || (isUser && hostPaths.length > 0);
      if (!isWanted && !directories.some(isExchanged)) return undefined;

      const beforeMs = readOrRecordFirstUse(firstUseFile);
      const isFormer = (path: string) => formerUid !== undefined && hasFormerFiles(path, { uid: formerUid, beforeMs });
      const former = isUser ? hostPaths.filter(isFormer) : [];
      const unexchanged = volumes.filter((path) => !isExchanged(path));
      // If the pod asked to keep the host user's uid, wait for other containers to stop using the volumes whose file
      // owners must be swapped. A one-off container (one with `guarded` volumes) does not wait, because the Compose
      // service that uses such a volume is not expected to stop.
      const busy = await findBusy(unexchanged, isRequested && guarded.length === 0 ? busyTimeoutMs : 0);
      const spared = unexchanged.filter(
        (path) =>
          guarded.includes(path) && !busy.includes(path) && (hasFiles(path) || isMountedWithoutKeptIds(path, cluster)),
      );
      const refusals = new Map<string, string>();
      const decide = (): boolean =>
        keepsIds({
          isWanted,
          hasExchangedVolume: directories.some(isExchanged),
          hasObstacle: former.length + busy.length + refusals.size > 0,
        });
      const untouched = [...busy, ...spared];
      for (const path of directories.filter((one) => !untouched.includes(one))) {
        const refusal = decide() ? await exchange(path, ids) : undefined;
        if (refusal !== undefined) refusals.set(path, refusal);
      }
      const keeps = decide();
      const obstacles = { former, busy, refusals, spared: keeps ? spared : [] };
      for (const message of describeObstacles({ container: config.metadata.name, uid, keeps, ...obstacles }))
        tell({ pod, type: 'Warning', reason: 'OwnersDiffer', message });
      if (!keeps) return undefined;

      // If a volume's file owners were not changed to match the container's ID mapping, do not fill it from the image,
      // because the copied files would get the wrong owners.
      const mounts = config.mounts.map((mount) =>
        spared.includes(mount.host_path) ? { ...mount, fills_from_image: false } : mount,
      );
      // The kubelet has made the pod's Secrets readable for `fsGroup`. If the container's user namespace maps that
      // group to 0, group 0 is added so that the Secrets stay readable.
      const groups = [...containerUserOf(config).groups, ...(fsGroup === ids.group.partner ? [0] : [])];
      return withUserNamespace({ ...config, mounts }, users, { supplemental_groups: groups });
    },
  };
}

const isExchanged = (directory: string): boolean => readExchangeRecord(directory) !== undefined;

function hasFiles(directory: string): boolean {
  // A directory that cannot be read counts as non-empty: a container has restricted its permissions, as databases do.
  return tolerate(['EACCES'], () => readdirSync(directory).length > 0) ?? true;
}

function toMappings(id: KeptId): UserNamespaceOption['uids'] {
  return keptIdMap(id).map(({ inside, outside, count }) => ({ container_id: inside, host_id: outside, length: count }));
}

/**
 * Returns the directories that may hold the files of a container's persistent writable layer: `upper` for an overlay,
 * and `root` for a copy of the image.
 */
function layerDirectories({ kept_layer: layer }: ContainerConfig): readonly string[] {
  return layer === undefined ? [] : [join(layer, 'upper'), join(layer, 'root')];
}

/**
 * Swaps root and the host user as the owners of the files in a directory, to match the ID mapping of a keep-id
 * container. If the file system rejects the change, the owners stay unchanged and the reason is returned.
 */
async function exchange(directory: string, ids: KeptIds): Promise<string | undefined> {
  try {
    // The directory of a new writable layer does not exist yet. Record its file owners as swapped anyway, because the
    // container will create its files with the IDs of root and the host user swapped.
    if (!existsSync(directory)) recordNewDirectory(directory, ids);
    else await exchangeOwners(directory, ids);
    return undefined;
  } catch (error) {
    if (errorCodeOf(error) === 'OWNERS_REFUSED') return errorMessageOf(error);
    const message = `failed to prepare a volume for uid ${ids.user.own}; the next start continues: ${errorMessageOf(error)}`;
    throw new OperatingError('INVALID_CONTAINER', message, { cause: error });
  }
}

/**
 * Returns true if the host user owns the path or can write to it. Returns false for system files such as /etc/localtime
 * and /dev/null.
 */
function isOpenToUser(path: string): boolean {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (!stats || stats.isCharacterDevice()) return false;
  try {
    if (stats.uid !== process.getuid?.()) accessSync(path, constants.W_OK);
    return true;
  } catch {
    // The host user cannot write to this path, so the container could not write to it either.
    return false;
  }
}

interface Obstacles {
  readonly container: string;
  readonly uid: number;
  readonly keeps: boolean;
  /**
   * The hostPaths that contain files which an earlier container wrote under a subordinate ID (see `hasFormerFiles`).
   */
  readonly former: readonly string[];
  /** The volumes that a running container without keep-id is using under the user's uid. */
  readonly busy: readonly string[];
  /**
   * The volumes in which root and the host user were not swapped as file owners, because the container's config lists
   * them in `protected_volumes`.
   */
  readonly spared: readonly string[];
  /**
   * The directories in which swapping file ownership between root and the host user has failed, each with the reason.
   */
  readonly refusals: ReadonlyMap<string, string>;
}

function describeObstacles({ container, uid, keeps, former, busy, spared, refusals }: Obstacles): readonly string[] {
  const outcome = keeps
    ? `container ${container} sees these files as root's`
    : `uid ${uid} in container ${container} is not your user`;
  return [
    ...former.map(
      (path) =>
        `${path} has files that an earlier container wrote under a subordinate id, so ${outcome}: ` +
        `stop the container, and run "flotilla files chown --from ${uid} ${path}"`,
    ),
    ...busy.map(
      (path) =>
        `another container is writing to the volume ${path} under a subordinate id, so ${outcome}: ` +
        'stop both, and start this one first',
    ),
    ...spared.map(
      (path) =>
        `the volume ${path} keeps its owners for other containers, so container ${container} sees the owners uid ${uid} and root swapped in it`,
    ),
    ...[...refusals].map(([path, reason]) => {
      const effect = keeps ? `container ${container} sees the owners uid ${uid} and root swapped in it` : outcome;
      return `the owners in ${path} can't be converted, so ${effect}: ${reason}`;
    }),
  ];
}
