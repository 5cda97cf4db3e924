/**
 * Volumes that are paths of the machine. If the path is missing, some types create it, and others wait for it.
 *
 * Tutorials name paths such as /mnt/data, which an ordinary user can't create. A node that is not the machine then uses a directory of its
 * own, as a node of kind or minikube does. Whenever the machine has the path, that one is used.
 */
import { chmodSync, existsSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { HostPathVolumeSource, Pod } from '@flotilla/api';
import type { EventDraft } from '@flotilla/api-client';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { userName } from '@flotilla/linux';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { type NodeDirectories, locateHostPath } from './node-directories.ts';

type Test = 'isDirectory' | 'isFile' | 'isSocket' | 'isCharacterDevice' | 'isBlockDevice';

interface HostPathType {
  /** Default: any kind of file will do. */
  readonly test?: Test;
  /** The expected kind of file, for the error message. */
  readonly what: string;
  make?(path: string): void;
}

const makeDirectory = (path: string): void => {
  mkdirSync(path, { recursive: true });
  chmodSync(path, 0o755);
};

const types: Readonly<Record<string, HostPathType>> = {
  Directory: { test: 'isDirectory', what: 'a directory' },
  DirectoryOrCreate: { test: 'isDirectory', what: 'a directory', make: makeDirectory },
  File: { test: 'isFile', what: 'a file' },
  FileOrCreate: {
    test: 'isFile',
    what: 'a file',
    make: (path) => writeFileSync(path, '', { mode: 0o644, flag: 'wx' }),
  },
  Socket: { test: 'isSocket', what: 'a socket file' },
  CharDevice: { test: 'isCharacterDevice', what: 'a character device' },
  BlockDevice: { test: 'isBlockDevice', what: 'a block device' },
};

/** Returns the path to mount. @throws OperatingError `MOUNT_FAILED` while the path is not what the pod needs */
export type PrepareHostPath = (pod: Pod, source: HostPathVolumeSource) => string;

interface HostPathsOptions {
  readonly nodeDirectories: NodeDirectories;
  readonly recordEvent: RecordPodEvent;
}

/** For one pod, which gets each event once. */
export function createHostPaths({ nodeDirectories, recordEvent }: HostPathsOptions): PrepareHostPath {
  const reported = new Set<string>();
  return (pod, source) => {
    const { path, event } = prepareHostPath(
      { ...source, path: locateHostPath(source.path, nodeDirectories) },
      nodeDirectories.hostPaths,
    );
    if (event && !reported.has(event.message)) {
      reported.add(event.message);
      recordEvent(pod, event);
    }
    return path;
  };
}

interface PreparedPath {
  readonly path: string;
  readonly event?: EventDraft;
}

/** @param nodeRoot stands in for the root directory. Undefined if the node is the machine. */
function prepareHostPath({ path, type = '' }: HostPathVolumeSource, nodeRoot: string | undefined): PreparedPath {
  // A missing path without a type becomes a directory, as with other container runtimes.
  const kind: HostPathType = types[type] ?? { make: makeDirectory, what: '' };
  const own = nodeRoot === undefined ? undefined : join(nodeRoot, resolve('/', path));
  const problem = findOrMake(path, kind);
  if (problem === undefined) {
    checkType(path, path, kind);
    if (own === undefined || resolve(path) === '/' || !hasContent(own)) return { path };
    const message = `The hostPath ${path} is the machine's. What pods wrote while the machine had no such path is still in ${own}`;
    return { path, event: { type: 'Warning', reason: 'HostPathOnMachine', message } };
  }
  if (nodeRoot === undefined || own === undefined || (!kind.make && !existsSync(own))) {
    const hint = own === undefined || problem !== 'ENOENT' ? '' : `; create it on the machine, or as ${own}`;
    const reason = kind.make || problem !== 'ENOENT' ? `${path} ${causes[problem]}` : `${path} is not ${kind.what}`;
    throw new OperatingError('MOUNT_FAILED', `hostPath type check failed: ${reason}${hint}`);
  }
  if (!existsSync(own)) {
    // As in Kubernetes, a file needs its directory.
    if (kind.test === 'isFile' && problem === 'ENOENT' && !existsSync(dirname(own)))
      throw new OperatingError('MOUNT_FAILED', `hostPath type check failed: ${path} ${causes.ENOENT}`);
    // Setuid programs that a container's root creates must be unreachable for host users.
    mkdirSync(nodeRoot, { recursive: true, mode: 0o700 });
    mkdirSync(dirname(own), { recursive: true });
    kind.make?.(own);
  }
  checkType(own, path, kind);
  const message =
    `The hostPath ${path} is ${own} on this machine, because Flotilla can't create or reach it as ${userName()}. ` +
    'That directory belongs to the node, and is removed with the cluster';
  return { path: own, event: { type: 'Normal', reason: 'HostPathOnNode', message } };
}

const causes = {
  ENOENT: 'lies in a directory that does not exist',
  EACCES: 'lies in a directory that is closed to the kubelet',
  EPERM: 'lies in a directory that is closed to the kubelet',
  EROFS: "lies on a read-only file system, and can't be created",
} as const;

/** Returns why the machine has no such path; undefined if it has one now. */
function findOrMake(path: string, { make }: HostPathType): keyof typeof causes | undefined {
  try {
    if (statSync(path, { throwIfNoEntry: false })) return undefined;
    make?.(path);
    return make ? undefined : 'ENOENT';
  } catch (error) {
    const code = errorCodeOf(error) ?? '';
    if (code in causes) return code as keyof typeof causes;
    throw error;
  }
}

/** @param name the path in the pod's spec */
function checkType(path: string, name: string, { test, what }: HostPathType): void {
  if (test !== undefined && !statSync(path)[test]())
    throw new OperatingError('MOUNT_FAILED', `hostPath type check failed: ${name} is not ${what}`);
}

function hasContent(path: string): boolean {
  const stats = statSync(path, { throwIfNoEntry: false });
  return stats !== undefined && (stats.isDirectory() ? readdirSync(path).length > 0 : stats.size > 0);
}
