/**
 * Control groups, v1 and v2 behind one type. A cgroup is a directory in each hierarchy that it uses: one for v2, one
 * for each set of controllers for v1. The empty list is "no cgroup", and every operation on it does nothing.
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
import { errorCodeOf } from '@flotilla/base';
import { isBelow, machineMounts } from './machine-mounts.ts';

export interface CgroupDirectory {
  readonly version: 1 | 2;
  /** E.g. `['cpu', 'cpuacct']`. */
  readonly controllers: readonly string[];
  /** The top of the hierarchy, e.g. `/sys/fs/cgroup/memory`. */
  readonly mountPoint: string;
  readonly path: string;
}

export type Cgroup = readonly CgroupDirectory[];

/** `io`, which v1 calls `blkio`, is only there for its counters. */
const usedControllers = new Set(['blkio', 'cpu', 'cpuacct', 'io', 'memory', 'pids']);

/** The cgroup of a process in every mounted hierarchy, from lines such as `4:cpu,cpuacct:/a` and `0::/a`. */
export function readProcessCgroup(pid: number | 'self'): Cgroup {
  const lines = [...readIfThere(`/proc/${pid}/cgroup`).matchAll(/^\d+:([^:]*):(.*)$/gm)];
  const mounts = lines.length > 0 ? machineMounts() : [];
  return lines.flatMap(([, list = '', name = '']): Cgroup => {
    const names = list.split(',');
    const mount = mounts.findLast(({ type, superOptions }) =>
      list === '' ? type === 'cgroup2' : type === 'cgroup' && names.every((one) => superOptions.includes(one)),
    );
    // A cgroup outside this process's cgroup namespace begins with `/..`.
    if (!mount || name.startsWith('/..') || !isBelow(name, mount.root)) return [];
    const place = { mountPoint: mount.point, path: join(mount.point, relative(mount.root, name)) };
    if (list !== '') return [{ ...place, version: 1, controllers: names }];
    return [{ ...place, version: 2, controllers: wordsIn(join(place.path, 'cgroup.controllers')) }];
  });
}

/**
 * The cgroup below which this user may create cgroups with limits. On v1 it is this process's own, so that limits
 * on Flotilla include its pods, unless that is a systemd service, which the pods must outlive. On v2 a cgroup with
 * processes cannot have such children, so it is the highest writable ancestor that enables the memory controller: the
 * top for root, and a delegated one such as systemd's `user@1000.service` for other users.
 */
export function delegatedCgroup(): Cgroup {
  return readProcessCgroup('self').flatMap((own): Cgroup => {
    if (own.version === 1) {
      if (!own.controllers.some((one) => usedControllers.has(one))) return [];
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

/** The directory's ancestors and itself, top first. */
function lineageOf(directory: CgroupDirectory): Cgroup {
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

/** The names of a cgroup's children, in any of its hierarchies. */
export function childCgroupNames(parent: Cgroup): readonly string[] {
  const entries = parent.flatMap(({ path }) => unlessGone(() => readdirSync(path, { withFileTypes: true }), []));
  return [...new Set(entries.filter((entry) => entry.isDirectory()).map(({ name }) => name))];
}

export function cgroupControllers(cgroup: Cgroup): readonly string[] {
  return cgroup.flatMap(({ controllers }) => controllers).filter((name) => usedControllers.has(name));
}

/** Creates a cgroup for processes. Idempotent. A parent that is gone is not created again: nobody would remove it. */
export function createCgroup(cgroup: Cgroup): void {
  for (const { path } of cgroup) if (!existsSync(path)) mkdirSync(path);
}

/** Creates a cgroup for other cgroups, which get its controllers. Idempotent. */
export function createParentCgroup(cgroup: Cgroup): void {
  createCgroup(cgroup);
  for (const { path } of cgroup.filter(({ version }) => version === 2)) {
    const available = wordsIn(join(path, 'cgroup.controllers'));
    // `cpuset` limits nothing, but programs in a container count their CPUs by its files, as they do under containerd.
    const enabled = available.filter((name) => usedControllers.has(name) || name === 'cpuset');
    writeFileSync(join(path, 'cgroup.subtree_control'), enabled.map((name) => `+${name}`).join(' '));
  }
}

export function moveToCgroup(cgroup: Cgroup, pid: number): void {
  for (const { path } of cgroup) writeFileSync(join(path, 'cgroup.procs'), String(pid));
}

/**
 * The files to which a single-threaded process writes `0` to join the cgroup. On v1 `tasks` avoids a global lock that
 * takes several milliseconds.
 */
export function cgroupJoinFiles(cgroup: Cgroup): readonly string[] {
  return cgroup.map(({ path, version }) => join(path, version === 1 ? 'tasks' : 'cgroup.procs'));
}

/** The processes directly in the cgroup. Those of other PID namespaces, which v2 lists as 0, are left out. */
export function processesInCgroup(cgroup: Cgroup): readonly number[] {
  const pids = cgroup.flatMap(({ path }) => wordsIn(join(path, 'cgroup.procs')).map(Number));
  return [...new Set(pids)].filter((pid) => pid > 0);
}

/**
 * Removes a cgroup with its descendants, as far as they have no processes.
 * @returns false if a process or a new child keeps it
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

/** The content of a control file. Empty if the cgroup is gone, or has no such file. */
export function readCgroupFile(cgroup: Cgroup, file: string): string {
  return cgroup.map(({ path }) => readIfThere(join(path, file))).join('');
}

/** Writes a control file if the cgroup has it, which depends on its version, its controllers and the kernel. */
export function writeCgroupFile(cgroup: Cgroup, file: string, value: string | number): void {
  for (const { path } of cgroup) if (existsSync(join(path, file))) writeFileSync(join(path, file), String(value));
}

function wordsIn(file: string): string[] {
  return readIfThere(file).split(/\s+/).filter(Boolean);
}

export function readIfThere(file: string): string {
  return unlessGone(() => readFileSync(file, 'utf8'), '');
}

/** A cgroup or a process may be removed before an access or during it. */
function unlessGone<T>(access: () => T, otherwise: T): T {
  try {
    return access();
  } catch (error) {
    if (['ENOENT', 'ENODEV', 'ESRCH'].includes(errorCodeOf(error) ?? '')) return otherwise;
    throw error;
  }
}
