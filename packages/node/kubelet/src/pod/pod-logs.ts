/**
 * The containers' logs in the node's /var/log, laid out as log collectors expect them:
 *
 *     pods/NAMESPACE_POD_UID/CONTAINER/0.log
 *     containers/POD_NAMESPACE_CONTAINER-ID.log → /var/log/pods/NAMESPACE_POD_UID/CONTAINER/0.log
 *
 * The runtime writes and rotates the files. The kubelet makes the links, and removes both. Another kubelet may have left logs in the
 * same place, so a pod's logs count as ours only if the pod has a directory in our data directory.
 */
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { type Logger, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { type RuntimeService, removeLog } from '@flotilla/cri';
import { type PodIdentity, podLogDirectory, podsDirectoryIn } from './pod-identity.ts';

/** One start of a container. */
interface LoggedContainer {
  readonly id: string;
  readonly name: string;
  readonly attempt: number;
}

export interface PodLogs {
  /** Links the log of a container that has started. A failure is logged, because the container works without the link. */
  link(pod: PodIdentity, container: LoggedContainer): void;
  /** Links the logs of the containers that an earlier kubelet started. */
  linkAll(runtime: RuntimeService): Promise<void>;
  removeContainer(pod: PodIdentity, container: LoggedContainer): void;
  removePod(pod: PodIdentity): void;
  removeOrphans(isOrphan: (uid: string) => boolean): void;
}

export interface PodLogsOptions {
  /** The node's /var/log on the machine. */
  readonly directory: string;
  /** The path of `directory` for the pods that mount it, which the links use. */
  readonly pathInPods: string;
  /** The directory in which earlier releases kept the pods' logs. */
  readonly formerDirectory: string;
  readonly logger: Logger;
}

/** A file name has at most 255 bytes, and ends in `.log`. */
const maxStemLength = 251;
/** Collectors recognize a link by an ID of this length. Earlier releases made shorter ones. */
const idLength = 64;

export function openPodLogs({ directory, pathInPods, formerDirectory, logger }: PodLogsOptions): PodLogs {
  const [pods, links] = [join(directory, 'pods'), join(directory, 'containers')];
  mkdirSync(links, { recursive: true, mode: 0o755 });
  mkdirSync(pods, { recursive: true, mode: 0o750 });
  adoptFormerLogs(formerDirectory, pods);
  removeDanglingLinks(directory);

  const fileOf = (root: string, pod: PodIdentity, { name, attempt }: LoggedContainer): string =>
    join(podLogDirectory(root, { metadata: pod }), name, `${attempt}.log`);
  const linkOf = (pod: PodIdentity, { name, id }: LoggedContainer): string => {
    const stem = `${pod.name}_${pod.namespace}_${name}-${id.padStart(idLength, '0')}`;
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
    removePod(pod) {
      for (const root of [pods, formerDirectory])
        rmSync(podLogDirectory(root, { metadata: pod }), { recursive: true, force: true });
      removeDanglingLinks(directory, `${pod.name}_`.slice(0, maxStemLength));
    },
    removeOrphans(isOrphan) {
      removePodLogs(directory, isOrphan);
      removePodDirectories(formerDirectory, isOrphan);
    },
  };
}

/** Removes the logs of all pods of a stopped kubelet, with their links, from its node's /var/log. Those of other kubelets stay. */
export function removeLogsOfKubelet({
  logDirectory,
  dataDirectory,
}: {
  readonly logDirectory: string;
  readonly dataDirectory: string;
}): void {
  const own = new Set(namesIn(podsDirectoryIn(dataDirectory)));
  removePodLogs(logDirectory, (uid) => own.has(uid));
}

function removePodLogs(directory: string, isChosen: (uid: string) => boolean): void {
  if (removePodDirectories(join(directory, 'pods'), isChosen) > 0) removeDanglingLinks(directory);
}

/** Returns the number of removed directories. */
function removePodDirectories(root: string, isChosen: (uid: string) => boolean): number {
  const chosen = namesIn(root).filter((name) => {
    const [, , uid] = name.split('_');
    return uid !== undefined && isChosen(uid);
  });
  for (const name of chosen) rmSync(join(root, name), { recursive: true, force: true });
  return chosen.length;
}

/** A link counts as dangling once its pod's directory is gone. The file itself is missing for a moment in each rotation. */
function removeDanglingLinks(directory: string, prefix = ''): void {
  const links = join(directory, 'containers');
  for (const name of namesIn(links).filter((one) => one.startsWith(prefix))) {
    const link = join(links, name);
    if (lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() !== true) continue;
    const [, pod] = /\/pods\/([^/]+)\/[^/]+\/\d+\.log$/.exec(readlinkSync(link)) ?? [];
    if (pod !== undefined && !existsSync(join(directory, 'pods', pod))) rmSync(link, { force: true });
  }
}

/**
 * The runtime keeps writing to the former path of a pod that an earlier release started, so both paths must lead to one directory. The
 * directory moves and leaves a link behind. If it is on another file system, it stays and the new path is the link.
 */
function adoptFormerLogs(formerDirectory: string, pods: string): void {
  for (const name of namesIn(formerDirectory)) {
    const [former, current] = [join(realpathSync(formerDirectory), name), join(realpathSync(pods), name)];
    if (!lstatSync(former).isDirectory() || lstatSync(current, { throwIfNoEntry: false })) continue;
    const [target, link] = tryMove(former, current) ? [current, former] : [former, current];
    // The link is relative, because the state directory of a local cluster can be moved.
    symlinkSync(relative(dirname(link), target), link);
  }
}

/** Returns false if the paths are on different mounts. */
function tryMove(from: string, to: string): boolean {
  try {
    renameSync(from, to);
    return true;
  } catch (error) {
    if (errorCodeOf(error) === 'EXDEV') return false;
    throw error;
  }
}

function namesIn(directory: string): readonly string[] {
  return existsSync(directory) ? readdirSync(directory) : [];
}
