/**
 * The cluster's cgroup (v2), which holds one cgroup for each container. Its parent is the highest ancestor of this
 * process's cgroup that the user may write to and that enables the memory controller: the root of the hierarchy for
 * root, and a delegated cgroup such as systemd's `user@1000.service` for other users. No other cgroup is reconfigured,
 * and only containers' processes are moved.
 */
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { codeOf } from '@flotilla/base';
import { type CleanupHook, identify, machineMounts, type ProcessIdentity, registerCleanupHook } from '@flotilla/linux';
import { controllersBelow } from '../process/container-cgroup.ts';

export interface ClusterCgroup {
  readonly path: string;
  readonly lifeline: CleanupHook['lifeline'];
  /** Kills the processes in the cgroup and removes it. The same happens when this process is killed. */
  remove(): Promise<void>;
}

/**
 * A cgroup can be removed only when it is empty. Gives up after a minute, because a process may be stuck in the kernel.
 */
const removal = `tries=0
while [ -d "$1" ] && [ $((tries += 1)) -le 1200 ]; do
  echo 1 > "$1/cgroup.kill"
  rmdir "$1"/*/
  rmdir "$1" || sleep 0.05
done`;

/** Returns undefined if no cgroup is delegated to this user. */
export async function makeClusterCgroup(
  namespaces: ProcessIdentity,
  parent = findParent(),
): Promise<ClusterCgroup | undefined> {
  if (parent === undefined) return undefined;
  await removeAbandoned(parent);
  const path = join(parent, nameOf(namespaces));
  const cleanup = registerCleanupHook(removal, [path]);
  try {
    mkdirSync(path);
    const wanted = controllersBelow(parent).filter((name) => name === 'cpu' || name === 'memory');
    writeFileSync(join(path, 'cgroup.subtree_control'), wanted.map((name) => `+${name}`).join(' '));
    return { path, lifeline: cleanup.lifeline, remove: () => cleanup.execute() };
  } catch (error) {
    await cleanup.execute();
    if (codeOf(error) === undefined) throw error;
    // The kernel refused, e.g. because of `cgroup.max.descendants`. Pods run without a cgroup and get an event.
    return undefined;
  }
}

/** Finds the cluster's cgroup, from a process that the owner of the namespaces has started. */
export function findClusterCgroup(namespaces: ProcessIdentity): string | undefined {
  return ownCgroups()
    .map((parent) => join(parent, nameOf(namespaces)))
    .find((path) => existsSync(path));
}

/** The directories of this process's cgroup and its ancestors, root first. Empty without cgroup v2. */
export function ownCgroups(): readonly string[] {
  const mount = machineMounts().findLast(({ type }) => type === 'cgroup2');
  const own = mount && /^0::(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
  if (!mount || own === undefined) return [];
  const names = relative(mount.root, own).split('/').filter(Boolean);
  if (names.includes('..')) return [];
  return [mount.point, ...names.map((_, index) => join(mount.point, ...names.slice(0, index + 1)))];
}

function findParent(): string | undefined {
  return ownCgroups().find((path) => mayManageCgroup(path) && controllersBelow(path).includes('memory'));
}

/** True if this user may create cgroups below `path` and move processes between them. */
export function mayManageCgroup(path: string): boolean {
  try {
    for (const file of [path, join(path, 'cgroup.procs')]) accessSync(file, constants.W_OK);
    return true;
  } catch {
    // The cgroup belongs to another user, or is mounted read-only.
    return false;
  }
}

/** A cgroup is left behind if its cleanup hook is killed together with the owner of the namespaces. */
async function removeAbandoned(parent: string): Promise<void> {
  const prefix = namePrefix();
  for (const name of readdirSync(parent).filter((one) => one.startsWith(prefix))) {
    const [pid, startTime] = name.slice(prefix.length).split('-');
    const path = join(parent, name);
    if (identify(Number(pid))?.startTime === startTime || !mayManageCgroup(path)) continue;
    await registerCleanupHook(removal, [path]).execute();
  }
}

function nameOf({ pid, startTime }: ProcessIdentity): string {
  return `${namePrefix()}${pid}-${startTime}`;
}

/** A pid is meaningful only within its own PID namespace. */
function namePrefix(): string {
  return `flotilla-${statSync('/proc/self/ns/pid').ino}-`;
}
