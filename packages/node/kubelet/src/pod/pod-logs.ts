/**
 * Manages the container logs in the node's /var/log, in the layout that log collectors expect:
 *
 *     pods/NAMESPACE_POD_UID/CONTAINER/0.log
 *     containers/POD_NAMESPACE_CONTAINER-ID.log → /var/log/pods/NAMESPACE_POD_UID/CONTAINER/0.log
 *
 * The runtime writes and rotates the files. The kubelet creates the symlinks, and removes both files and symlinks.
 * Another kubelet may have left logs in the same place, so this kubelet treats a pod's logs as its own only if the pod
 * has a directory in its data directory.
 */
import { existsSync, lstatSync, mkdirSync, readdirSync, readlinkSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { type Logger, errorCodeOf, errorMessageOf, removeOwnTree } from '@flotilla/base';
import { type RuntimeService, removeLog } from '@flotilla/cri';
import { type PodIdentity, podLogDirectory, podsDirectoryIn } from './pod-identity.ts';

/** Identifies one run (attempt) of a container, which has its own log file. */
interface LoggedContainer {
  readonly id: string;
  readonly name: string;
  readonly attempt: number;
}

export interface PodLogs {
  /**
   * Creates the symlink in `containers` to the log of a started container. A failure is only logged, because the
   * container works without the symlink.
   */
  link(pod: PodIdentity, container: LoggedContainer): void;
  /** Creates the log symlinks for the containers that an earlier kubelet process has started. */
  linkAll(runtime: RuntimeService): Promise<void>;
  removeContainer(pod: PodIdentity, container: LoggedContainer): void;
  removePod(pod: PodIdentity): Promise<void>;
  removeOrphans(isOrphan: (uid: string) => boolean): Promise<void>;
}

export interface PodLogsOptions {
  /** The host path of the directory that acts as the node's /var/log. */
  readonly directory: string;
  /** The path at which pods, such as log collectors, see `directory`. The symlinks point to files below this path. */
  readonly pathInPods: string;
  readonly logger: Logger;
}

/** The maximum length of a symlink's name without `.log`. A file name can have at most 255 bytes. */
const maxStemLength = 251;

export function openPodLogs({ directory, pathInPods, logger }: PodLogsOptions): PodLogs {
  const [pods, links] = [join(directory, 'pods'), join(directory, 'containers')];
  mkdirSync(links, { recursive: true, mode: 0o755 });
  mkdirSync(pods, { recursive: true, mode: 0o750 });
  removeDanglingLinks(directory);

  const fileOf = (root: string, pod: PodIdentity, { name, attempt }: LoggedContainer): string =>
    join(podLogDirectory(root, { metadata: pod }), name, `${attempt}.log`);
  const linkOf = (pod: PodIdentity, { name, id }: LoggedContainer): string => {
    const stem = `${pod.name}_${pod.namespace}_${name}-${id}`;
    return join(links, `${stem.slice(0, maxStemLength)}.log`);
  };
  const link: PodLogs['link'] = (pod, container) => {
    try {
      mkdirSync(links, { recursive: true, mode: 0o755 });
      symlinkSync(fileOf(join(pathInPods, 'pods'), pod, container), linkOf(pod, container));
    } catch (error) {
      if (errorCodeOf(error) === 'EEXIST') return;
      logger.warn('failed to link a container log', { ...pod, reason: errorMessageOf(error) });
    }
  };

  return {
    link,
    async linkAll(runtime) {
      const { items } = await runtime.listPodSandbox({});
      const podsById = new Map(items.map(({ id, metadata }) => [id, metadata]));
      for (const { id, metadata, pod_sandbox_id: sandboxId } of (await runtime.listContainers({})).containers) {
        const [pod, container] = [podsById.get(sandboxId), { id, ...metadata }];
        if (pod && existsSync(fileOf(pods, pod, container))) link(pod, container);
      }
    },
    removeContainer(pod, container) {
      rmSync(linkOf(pod, container), { force: true });
      removeLog(fileOf(pods, pod, container));
    },
    async removePod(pod) {
      await removeOwnTree(podLogDirectory(pods, { metadata: pod }));
      removeDanglingLinks(directory, `${pod.name}_`.slice(0, maxStemLength));
    },
    async removeOrphans(isOrphan) {
      await removePodLogs(directory, isOrphan);
    },
  };
}

/**
 * Removes the logs and log symlinks of all pods of a stopped kubelet from its node's /var/log. The logs of other
 * kubelets are kept.
 */
export async function removeLogsOfKubelet({
  logDirectory,
  dataDirectory,
  remove,
}: {
  readonly logDirectory: string;
  readonly dataDirectory: string;
  /** Removes the log directory of one pod. */
  readonly remove: (directory: string) => Promise<void>;
}): Promise<void> {
  const own = new Set(namesIn(podsDirectoryIn(dataDirectory)));
  await removePodLogs(logDirectory, (uid) => own.has(uid), remove);
}

async function removePodLogs(
  directory: string,
  isChosen: (uid: string) => boolean,
  remove = removeOwnTree,
): Promise<void> {
  const root = join(directory, 'pods');
  const chosen = namesIn(root).filter((name) => {
    const [, , uid] = name.split('_');
    return uid !== undefined && isChosen(uid);
  });
  for (const name of chosen) await remove(join(root, name));
  if (chosen.length > 0) removeDanglingLinks(directory);
}

/**
 * Removes the log symlinks whose pod's log directory no longer exists. It does not check the log file itself, because
 * that file is briefly missing during each rotation.
 */
function removeDanglingLinks(directory: string, prefix = ''): void {
  const links = join(directory, 'containers');
  for (const name of namesIn(links).filter((one) => one.startsWith(prefix))) {
    const link = join(links, name);
    if (lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() !== true) continue;
    const [, pod] = /\/pods\/([^/]+)\/[^/]+\/\d+\.log$/.exec(readlinkSync(link)) ?? [];
    if (pod !== undefined && !existsSync(join(directory, 'pods', pod))) rmSync(link, { force: true });
  }
}

function namesIn(directory: string): readonly string[] {
  return existsSync(directory) ? readdirSync(directory) : [];
}
