/**
 * Prepares hostPath volumes. If the path does not exist, some hostPath types create it, and with the other types the
 * pod waits for it.
 *
 * Tutorials use paths such as /mnt/data, which a non-root user cannot create. A node that is not a whole machine, such
 * as a node of a local cluster, then substitutes a directory inside its own state directory, much like a node of kind
 * or minikube. A substitute that has files stays in use until the path on the machine has one of those files.
 */
import {
  type Dirent,
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import type { HostPathVolumeSource, Pod } from '@flotilla/api';
import type { EventDraft } from '@flotilla/api-client';
import { OperatingError, errorCodeOf, tolerate } from '@flotilla/base';
import { isBelow, readJson, userName, writeJson } from '@flotilla/linux';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { type NodeDirectories, isDraDriver, locateDriverPath, locateHostPath } from './node-directories.ts';

type Test = 'isDirectory' | 'isFile' | 'isSocket' | 'isCharacterDevice' | 'isBlockDevice';

interface HostPathType {
  /** The `fs.Stats` method that must return true for the path. Default: any kind of file is accepted. */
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

/**
 * Checks or creates a hostPath, and returns the path to mount.
 * @throws OperatingError `MOUNT_FAILED` if the path is missing or has the wrong type
 */
export type PrepareHostPath = (pod: Pod, source: HostPathVolumeSource) => string;

interface HostPathsOptions {
  readonly nodeDirectories: NodeDirectories;
  readonly recordEvent: RecordPodEvent;
}

/** Returns the function that prepares the hostPath volumes of one pod. It records each distinct Event only once. */
export function createHostPaths({ nodeDirectories, recordEvent }: HostPathsOptions): PrepareHostPath {
  const reported = new Set<string>();
  return (pod, source) => {
    refuseMovedProject(source.path, nodeDirectories.projectPathsFile);
    const located = locateHostPath(source.path, nodeDirectories);
    const { path, event } = prepareHostPath(
      { ...source, path: isDraDriver(pod) ? locateDriverPath(located, nodeDirectories) : located },
      nodeDirectories.hostPaths,
    );
    if (event?.reason === 'HostPathOnNode') recordSubstitute(path, nodeDirectories.hostPaths);
    if (event && !reported.has(event.message)) {
      reported.add(event.message);
      recordEvent(pod, event);
    }
    return path;
  };
}

function refuseMovedProject(path: string, projectPathsFile: string | undefined): void {
  if (projectPathsFile === undefined || existsSync(path)) return;
  const projects = readJson(projectPathsFile, (value): value is string[] => Array.isArray(value)) ?? [];
  const gone = projects.find((project) => isBelow(resolve(path), project) && !existsSync(project));
  if (gone === undefined) return;
  throw new OperatingError(
    'MOUNT_FAILED',
    `the hostPath ${path} is missing, because the project ${gone} has been moved or deleted: change the path, or create that directory to start empty`,
  );
}

interface PreparedPath {
  readonly path: string;
  readonly event?: EventDraft;
}

/**
 * Checks or creates a hostPath. Returns the path to mount, and possibly an Event for the pod.
 * @param nodeRoot the directory that substitutes for `/` if the path cannot be created on the machine. Undefined if the
 *   node is a whole machine.
 */
function prepareHostPath({ path, type = '' }: HostPathVolumeSource, nodeRoot: string | undefined): PreparedPath {
  // A missing path without a type becomes a directory, as with other container runtimes.
  const kind: HostPathType = types[type] ?? { make: makeDirectory, what: '' };
  const own = nodeRoot === undefined ? undefined : join(nodeRoot, resolve('/', path));
  const isInUse = nodeRoot !== undefined && own !== undefined && resolve(path) !== '/' && hasFiles(own);
  // Creating the path on the machine, which may have become possible, would hide the files of its substitute.
  const problem = findOrMake(path, isInUse ? { what: kind.what } : kind);
  if (problem === undefined) {
    checkType(path, path, kind);
    if (!isInUse) return { path };
    if (!hasFiles(path)) {
      checkType(own, path, kind);
      const message = `The hostPath ${path} exists on the machine, but is empty, so the pod keeps its files in ${own}. To use the machine's path, stop the pod and move them there`;
      return { path: own, event: { type: 'Warning', reason: 'HostPathOnNode', message } };
    }
    refuseUnrelated({ path, own }, nodeRoot);
    const message = `The hostPath ${path} now exists on the machine, and is mounted from there. The files that pods wrote before it existed are still in ${own}`;
    return { path, event: { type: 'Warning', reason: 'HostPathOnMachine', message } };
  }
  if (nodeRoot === undefined || own === undefined || (!kind.make && !existsSync(own))) {
    const hint = own === undefined || problem !== 'ENOENT' ? '' : `; create it on the machine, or as ${own}`;
    const reason = kind.make || problem !== 'ENOENT' ? `${path} ${causes[problem]}` : `${path} is not ${kind.what}`;
    throw new OperatingError('MOUNT_FAILED', `hostPath type check failed: ${reason}${hint}`);
  }
  if (!existsSync(own)) {
    // As in Kubernetes, `FileOrCreate` does not create a missing parent directory.
    if (kind.test === 'isFile' && problem === 'ENOENT' && !existsSync(dirname(own)))
      throw new OperatingError('MOUNT_FAILED', `hostPath type check failed: ${path} ${causes.ENOENT}`);
    // Use mode 0700, so that other host users cannot reach setuid programs that a container's root creates.
    mkdirSync(nodeRoot, { recursive: true, mode: 0o700 });
    mkdirSync(dirname(own), { recursive: true });
    kind.make?.(own);
  }
  checkType(own, path, kind);
  const message =
    `The hostPath ${path} is mapped to ${own} on this machine, because Flotilla can't create or reach the original path as ${userName()}. ` +
    'That directory belongs to the node, and is removed with the cluster';
  return { path: own, event: { type: 'Normal', reason: 'HostPathOnNode', message } };
}

const causes = {
  ENOENT: 'is in a directory that does not exist',
  EACCES: 'is in a directory that the kubelet has no permission to access',
  EPERM: 'is in a directory that the kubelet has no permission to access',
  EROFS: "is on a read-only file system, and can't be created",
} as const;

/**
 * Checks that a path exists on the machine, and creates it if its hostPath type allows that. Returns undefined on
 * success, and otherwise the error code.
 */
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

/**
 * Throws if the file at `path` is not of the kind that the hostPath type requires.
 * @param name the path as written in the pod's spec, for the error message
 */
function checkType(path: string, name: string, { test, what }: HostPathType): void {
  if (test !== undefined && !statSync(path)[test]())
    throw new OperatingError('MOUNT_FAILED', `hostPath type check failed: ${name} is not ${what}`);
}

/** Returns true for a file that is not empty, and for a directory with more below it than empty directories. */
function hasFiles(path: string): boolean {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (!stats?.isDirectory()) return stats !== undefined && (!stats.isFile() || stats.size > 0);
  // A directory that can't be read counts as full, because databases restrict the permissions of theirs.
  return listEntries(path)?.some((entry) => !entry.isDirectory() || hasFiles(join(path, entry.name))) ?? true;
}

function listEntries(directory: string): readonly Dirent[] | undefined {
  return tolerate(['EACCES'], () =>
    readdirSync(directory, { withFileTypes: true }).filter(({ name }) => name !== 'lost+found'),
  );
}

/** Returns the substitutes that pods have mounted, relative to `nodeRoot`, so that the state directory can be moved. */
function listSubstitutes(nodeRoot: string): readonly string[] {
  return readJson(`${nodeRoot}.json`, (value): value is string[] => Array.isArray(value)) ?? [];
}

function recordSubstitute(own: string, nodeRoot: string | undefined): void {
  if (nodeRoot === undefined) return;
  const [known, name] = [listSubstitutes(nodeRoot), relative(nodeRoot, own)];
  if (!known.includes(name)) writeJson(`${nodeRoot}.json`, [...known, name]);
}

/**
 * Throws if a directory on the machine has none of its substitute's files, unless `own` is only the parent of another
 * path's substitute. Version 0.2.0 recorded no substitutes, so a directory that is younger than `own` is refused too.
 */
function refuseUnrelated({ path, own }: Record<'path' | 'own', string>, nodeRoot: string): void {
  const [appearedMs, substitute] = [Math.max(statSync(path).birthtimeMs, lstatSync(path).birthtimeMs), statSync(own)];
  const wasMounted = listSubstitutes(nodeRoot).some((name) => isBelow(own, join(nodeRoot, name)));
  const hasAppeared = wasMounted || appearedMs > substitute.birthtimeMs;
  if (!substitute.isDirectory() || !hasAppeared || sharesFile({ path, own })) return;
  throw new OperatingError(
    'MOUNT_FAILED',
    `the hostPath ${path} now exists on the machine, without the files that pods wrote to ${own} before: move them there, or delete that directory`,
  );
}

/** Returns true if a file below the directory `own` is also below `path`. An unreadable directory counts as one file. */
function sharesFile({ path, own }: Record<'path' | 'own', string>): boolean {
  return (listEntries(own) ?? []).some((entry) => {
    const below = { path: join(path, entry.name), own: join(own, entry.name) };
    if (!existsSync(below.path)) return false;
    if (!entry.isDirectory()) return true;
    return listEntries(below.own) ? sharesFile(below) : hasFiles(below.path);
  });
}
