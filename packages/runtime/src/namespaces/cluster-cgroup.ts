/**
 * The cgroup (v2) of a world, which holds one cgroup for each container. Its parent is the highest cgroup above this process that the user may
 * write to and that hands out the memory controller: for root the top of the hierarchy, for others the cgroup that was delegated to them, such
 * as systemd's `user@1000.service`. No setting of another cgroup is changed, and no process but a container's is moved.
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
  /** Ends the processes in the cgroup and removes it. The same happens when this process is killed. */
  remove(): Promise<void>;
}

/** A cgroup can be removed once its last process has ended. The script gives up after a minute: the kernel may hold a process for ever. */
const removal = `tries=0
while [ -d "$1" ] && [ $((tries += 1)) -le 1200 ]; do
  echo 1 > "$1/cgroup.kill"
  rmdir "$1"/*/
  rmdir "$1" || sleep 0.05
done`;

/** Undefined where the machine gives this user no cgroup. */
export async function makeClusterCgroup(
  namespaces: ProcessIdentity,
  parent = findParent(),
): Promise<ClusterCgroup | undefined> {
  if (parent === undefined) return undefined;
  await removeAbandoned(parent);
  const path = join(parent, nameOf(namespaces));
  const will = registerCleanupHook(removal, [path]);
  try {
    mkdirSync(path);
    const wanted = controllersBelow(parent).filter((name) => name === 'cpu' || name === 'memory');
    writeFileSync(join(path, 'cgroup.subtree_control'), wanted.map((name) => `+${name}`).join(' '));
    return { path, lifeline: will.lifeline, remove: () => will.execute() };
  } catch (error) {
    await will.execute();
    if (codeOf(error) === undefined) throw error;
    // The kernel has refused, e.g. by `cgroup.max.descendants`. Pods run without a cgroup, and an event tells their owners.
    return undefined;
  }
}

/** The cgroup of a world, for a process that the world's owner has started. */
export function findClusterCgroup(namespaces: ProcessIdentity): string | undefined {
  return ownCgroups()
    .map((parent) => join(parent, nameOf(namespaces)))
    .find((path) => existsSync(path));
}

/** The directories of the cgroups from the top down to that of this process. Empty without cgroup v2. */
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

/** Whether this user may make cgroups below `path`, and move processes between them. */
export function mayManageCgroup(path: string): boolean {
  try {
    for (const file of [path, join(path, 'cgroup.procs')]) accessSync(file, constants.W_OK);
    return true;
  } catch {
    // The cgroup belongs to another user, or is mounted read-only.
    return false;
  }
}

/** A cgroup stays when the shell that was to remove it is killed together with the world's owner. */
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

/** A process id means something in its own PID namespace only. */
function namePrefix(): string {
  return `flotilla-${statSync('/proc/self/ns/pid').ino}-`;
}
