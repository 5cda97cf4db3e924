/**
 * Creates, reads and removes cgroups, with one type for both v1 and v2. A `Cgroup` is a list with one directory for
 * each hierarchy: a single directory on v2, and one for each set of controllers on v1. An empty list means "no cgroup",
 * and every operation on it does nothing.
 */
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { errorCodeOf, tolerate } from '@flotilla/base';
import { isBelow, machineMounts } from './machine-mounts.ts';

export interface CgroupDirectory {
  readonly version: 1 | 2;
  /** The controllers of this hierarchy, such as `['cpu', 'cpuacct']`. */
  readonly controllers: readonly string[];
  /** The root directory of the hierarchy, such as `/sys/fs/cgroup/memory`. */
  readonly mountPoint: string;
  readonly path: string;
}

export type Cgroup = readonly CgroupDirectory[];

/** The cgroup controllers that Flotilla uses. `io` (`blkio` on v1) is used only for its counters, not for limits. */
const usedControllers = new Set(['blkio', 'cpu', 'cpuacct', 'io', 'memory', 'pids']);

/**
 * Returns the cgroup of a process in every mounted hierarchy. It parses /proc/PID/cgroup, which has lines such as
 * `4:cpu,cpuacct:/a` and `0::/a`.
 */
export function readProcessCgroup(pid: number | 'self'): Cgroup {
  const lines = [...readIfThere(`/proc/${pid}/cgroup`).matchAll(/^\d+:([^:]*):(.*)$/gm)];
  const mounts = lines.length > 0 ? machineMounts() : [];
  return lines.flatMap(([, list = '', name = '']): Cgroup => {
    const names = list.split(',');
    const mount = mounts.findLast(({ type, superOptions }) =>
      list === '' ? type === 'cgroup2' : type === 'cgroup' && names.every((one) => superOptions.includes(one)),
    );
    // Skip a cgroup that is not visible here. The path of a cgroup outside this process's cgroup namespace begins with
    // `/..`.
    if (!mount || name.startsWith('/..') || !isBelow(name, mount.root)) return [];
    const place = { mountPoint: mount.point, path: join(mount.point, relative(mount.root, name)) };
    if (list !== '') return [{ ...place, version: 1, controllers: names }];
    return [{ ...place, version: 2, controllers: wordsIn(join(place.path, 'cgroup.controllers')) }];
  });
}

/**
 * Returns the cgroup below which this user may create cgroups with limits.
 *
 * On v1 it is this process's own cgroup, so that limits on Flotilla include its pods. The exception is the cgroup of a
 * systemd service, because the pods must outlive the service. On v2 a cgroup that has processes cannot have children
 * with limits. There the result is the highest writable ancestor that enables the memory controller: the root cgroup
 * for root, and a delegated cgroup such as systemd's `user@1000.service` for other users.
 */
export function delegatedCgroup(): Cgroup {
  return readProcessCgroup('self').flatMap((own): Cgroup => {
    if (own.version === 1) {
      if (!own.controllers.some((one) => usedControllers.has(one) || one === 'freezer')) return [];
      const outside = lineageOf(own).findLast(({ path }) => !`${path}/`.includes('.service/')) ?? own;
      return [outside, own].filter(mayManageCgroup).slice(0, 1);
    }
    const candidates = lineageOf(own).map((one) => ({
      ...one,
      controllers: wordsIn(join(one.path, 'cgroup.subtree_control')),
    }));
    return candidates.filter((one) => one.controllers.includes('memory') && mayManageCgroup(one)).slice(0, 1);
  });
}

/** Returns the cgroup directory and all its ancestors, starting at the root of the hierarchy. */
export function lineageOf(directory: CgroupDirectory): Cgroup {
  const { path, mountPoint } = directory;
  return path === mountPoint ? [directory] : [...lineageOf({ ...directory, path: dirname(path) }), directory];
}

/** True if this user may create cgroups below the directory and move processes between them. */
export function mayManageCgroup({ path }: CgroupDirectory): boolean {
  try {
    for (const file of [path, join(path, 'cgroup.procs')]) accessSync(file, constants.W_OK);
    return true;
  } catch {
    // The cgroup belongs to another user, or is mounted read-only.
    return false;
  }
}

export function childCgroup(parent: Cgroup, name: string): Cgroup {
  return parent.map((directory) => ({ ...directory, path: join(directory.path, name) }));
}

/** Returns the names of a cgroup's children in any of its hierarchies, without duplicates. */
export function childCgroupNames(parent: Cgroup): readonly string[] {
  const entries = parent.flatMap(({ path }) => unlessGone(() => readdirSync(path, { withFileTypes: true }), []));
  return [...new Set(entries.filter((entry) => entry.isDirectory()).map(({ name }) => name))];
}

export function cgroupControllers(cgroup: Cgroup): readonly string[] {
  return cgroup.flatMap(({ controllers }) => controllers).filter((name) => usedControllers.has(name));
}

/**
 * Creates a leaf cgroup, which holds processes. Idempotent. A parent that has been removed is not recreated, because
 * nothing would remove it again.
 */
export function createCgroup(cgroup: Cgroup): void {
  for (const { path } of cgroup) if (!existsSync(path)) mkdirSync(path);
}

/** Creates a cgroup that holds other cgroups, and enables its controllers for those children. Idempotent. */
export function createParentCgroup(cgroup: Cgroup): void {
  createCgroup(cgroup);
  for (const { path } of cgroup.filter(({ version }) => version === 2)) {
    const available = wordsIn(join(path, 'cgroup.controllers'));
    // `cpuset` is enabled too, although no limit is set with it, because programs in a container read its files to
    // count their CPUs, as they do under containerd.
    const enabled = available.filter((name) => usedControllers.has(name) || name === 'cpuset');
    writeFileSync(join(path, 'cgroup.subtree_control'), enabled.map((name) => `+${name}`).join(' '));
  }
}

export function moveToCgroup(cgroup: Cgroup, pid: number): void {
  for (const { path } of cgroup) writeFileSync(join(path, 'cgroup.procs'), String(pid));
}

/**
 * Returns the files to which a single-threaded process writes `0` to join the cgroup. On v1 this is `tasks`, because
 * writing to `cgroup.procs` takes a global lock, which costs several milliseconds.
 */
export function cgroupJoinFiles(cgroup: Cgroup): readonly string[] {
  return cgroup.map(({ path, version }) => join(path, version === 1 ? 'tasks' : 'cgroup.procs'));
}

/**
 * Returns the PIDs of the processes directly in the cgroup. Processes in other PID namespaces, which v2 lists as 0, are
 * omitted.
 */
export function processesInCgroup(cgroup: Cgroup): readonly number[] {
  const pids = cgroup.flatMap(({ path }) => wordsIn(join(path, 'cgroup.procs')).map(Number));
  return [...new Set(pids)].filter((pid) => pid > 0);
}

/**
 * Removes a cgroup and its descendants, except those that still have processes.
 * @returns false if the cgroup could not be removed because it has a process or a new child
 */
export function removeCgroup(cgroup: Cgroup): boolean {
  for (const name of childCgroupNames(cgroup)) removeCgroup(childCgroup(cgroup, name));
  return cgroup.map(removeDirectory).every(Boolean);
}

function removeDirectory({ path }: CgroupDirectory): boolean {
  try {
    unlessGone(() => rmdirSync(path), undefined);
    return true;
  } catch (error) {
    if (errorCodeOf(error) === 'EBUSY') return false;
    throw error;
  }
}

/** Returns the content of a cgroup's control file, or an empty string if the cgroup or the file does not exist. */
export function readCgroupFile(cgroup: Cgroup, file: string): string {
  return cgroup.map(({ path }) => readIfThere(join(path, file))).join('');
}

/**
 * Writes a control file of a cgroup, and does nothing if the file does not exist. Which files exist depends on the
 * cgroup version, the controllers and the kernel.
 */
export function writeCgroupFile(cgroup: Cgroup, file: string, value: string | number): void {
  for (const { path } of cgroup) if (existsSync(join(path, file))) writeFileSync(join(path, file), String(value));
}

function wordsIn(file: string): string[] {
  return readIfThere(file).split(/\s+/).filter(Boolean);
}

export function readIfThere(file: string): string {
  return unlessGone(() => readFileSync(file, 'utf8'), '');
}

/** Returns the result of `access`, or `otherwise` if the cgroup or process was removed before or during the access. */
function unlessGone<T>(access: () => T, otherwise: T): T {
  return tolerate(['ENOENT', 'ENODEV', 'ESRCH'], access) ?? otherwise;
}
