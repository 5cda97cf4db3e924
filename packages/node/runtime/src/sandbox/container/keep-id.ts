/**
 * Decides which containers of an ordinary user's cluster keep the user's ids, and prepares their volumes
 * (docs/decisions/the-users-own-files.md). The files of a hostPath are never changed.
 */
import { accessSync, constants, existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, OperatingError, errorCodeOf, errorMessageOf, sleep } from '@flotilla/base';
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
import { containerUserOf, withUserNamespace } from '../init/process-steps.ts';
import { hasFormerFiles, readOrRecordFirstUse } from './former-files.ts';

export interface KeepId {
  readonly ids: KeptIds;
  /** The user namespace of the containers that keep the ids. */
  readonly users: UserNamespaceOption;
  /**
   * Returns the config with that user namespace, once the container's volumes are ready for it. Undefined for any other container.
   * @param config completed from the image
   * @throws OperatingError `INVALID_CONTAINER`
   */
  prepare(config: ContainerConfig, pod: PodSandboxMetadata): Promise<ContainerConfig | undefined>;
}

interface KeepIdOptions {
  readonly cluster: ProcessIdentity;
  /** Records when a container first kept the user's ids. It should outlive the cluster, as the user's files do. */
  readonly firstUseFile: string;
  readonly clock: Clock;
  tell(notice: RuntimeNotice): void;
}

/** The variables that tell an entrypoint which user to become: PUID, UID, USER_ID, USERMAP_UID, HOST_UID and so on. */
const userVariable = /(?:^|_)(?:P?UID|USER_?ID)$/i;

/** Compose replaces the services that share a volume at the same time, so the old pod of one may still be stopping. */
const busyTimeoutMs = 30_000;
const busyPollMs = 500;

export function runsAsUser(config: ContainerConfig, uid: number): boolean {
  const { uid: first } = containerUserOf(config);
  if (first !== 0) return first === uid;
  return config.envs.some(({ key, value }) => userVariable.test(key) && value === String(uid));
}

interface KeepIdSituation {
  /** The container runs as the user beside a hostPath of the user's, or its pod has the annotation. */
  readonly isWanted: boolean;
  /** The owners of one of its volumes are exchanged already, and would look wrong without kept ids. */
  readonly hasExchangedVolume: boolean;
  /** Keeping the ids would take files away from it, or from a running container. */
  readonly hasObstacle: boolean;
}

export function keepsIds({ isWanted, hasExchangedVolume, hasObstacle }: KeepIdSituation): boolean {
  return hasExchangedVolume || (isWanted && !hasObstacle);
}

/** Undefined for root, and for a user without a full subordinate range. */
export function openKeepId({ cluster, firstUseFile, clock, tell }: KeepIdOptions): KeepId | undefined {
  const readMap = (name: string): string => readFileSync(`/proc/${cluster.pid}/${name}`, 'utf8');
  const ids = findKeptIds({ uidMap: readMap('uid_map'), gidMap: readMap('gid_map') });
  if (!ids) return undefined;
  const users = { uids: toMappings(ids.user), gids: toMappings(ids.group) };
  const { own: uid, partner } = ids.user;
  /** Without kept ids, no process or file can have a uid that the cluster does not map. */
  const formerUid = uid === partner ? toVisibleUid(cluster, uid) : undefined;

  const findBusy = async (volumes: readonly string[], timeoutMs: number): Promise<readonly string[]> => {
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    for (;;) {
      const busy = formerUid === undefined ? [] : volumes.filter((path) => isMountedWithoutKeptIds(path, cluster, uid));
      if (busy.length === 0 || clock.monotonicMs() >= deadlineMs) return busy;
      await sleep(clock, busyPollMs);
    }
  };

  return {
    ids,
    users,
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
      // A one-off container has no reason to expect that a service will stop.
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

      // The image's files would get the wrong owners in a volume that is not converted.
      const mounts = config.mounts.map((mount) =>
        spared.includes(mount.host_path) ? { ...mount, fills_from_image: false } : mount,
      );
      // The kubelet has given the pod's Secrets to the cluster's id of this group, which is 0 in the container.
      const groups = [...containerUserOf(config).groups, ...(fsGroup === ids.group.partner ? [0] : [])];
      return withUserNamespace({ ...config, mounts }, users, { supplemental_groups: groups });
    },
  };
}

const isExchanged = (directory: string): boolean => readExchangeRecord(directory) !== undefined;

function hasFiles(directory: string): boolean {
  try {
    return readdirSync(directory).length > 0;
  } catch (error) {
    // A container has closed the directory, as databases do.
    if (errorCodeOf(error) === 'EACCES') return true;
    throw error;
  }
}

function toMappings(id: KeptId): UserNamespaceOption['uids'] {
  return keptIdMap(id).map(({ inside, outside, count }) => ({ container_id: inside, host_id: outside, length: count }));
}

/** A kept writable layer has its files in one of these: the upper directory of an overlay, or a copy of the image. */
function layerDirectories({ kept_layer: layer }: ContainerConfig): readonly string[] {
  return layer === undefined ? [] : [join(layer, 'upper'), join(layer, 'root')];
}

/** Returns the reason if the file system has refused, and the owners are as they were. */
async function exchange(directory: string, ids: KeptIds): Promise<string | undefined> {
  try {
    // The directories of a new writable layer need their record too, because the container will write to them.
    if (!existsSync(directory)) recordNewDirectory(directory, ids);
    else await exchangeOwners(directory, ids);
    return undefined;
  } catch (error) {
    if (errorCodeOf(error) === 'OWNERS_REFUSED') return errorMessageOf(error);
    const message = `failed to prepare a volume for uid ${ids.user.own}; the next start continues: ${errorMessageOf(error)}`;
    throw new OperatingError('INVALID_CONTAINER', message, { cause: error });
  }
}

/** False for the system's files, such as /etc/localtime and /dev/null. */
function isOpenToUser(path: string): boolean {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (!stats || stats.isCharacterDevice()) return false;
  try {
    if (stats.uid !== process.getuid?.()) accessSync(path, constants.W_OK);
    return true;
  } catch {
    // The user may not write there, and then neither may the container.
    return false;
  }
}

interface Obstacles {
  readonly container: string;
  readonly uid: number;
  readonly keeps: boolean;
  /** The hostPaths for which `hasFormerFiles` holds. */
  readonly former: readonly string[];
  /** The volumes that a container without kept ids is using with the user's uid. */
  readonly busy: readonly string[];
  /** The protected volumes that are not converted. */
  readonly spared: readonly string[];
  /** Directory → why its owners could not be converted. */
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
        `the volume ${path} keeps its owners for other containers, so container ${container} sees uid ${uid} and root exchanged in it`,
    ),
    ...[...refusals].map(([path, reason]) => {
      const effect = keeps ? `container ${container} sees uid ${uid} and root exchanged in it` : outcome;
      return `the owners in ${path} can't be converted, so ${effect}: ${reason}`;
    }),
  ];
}
