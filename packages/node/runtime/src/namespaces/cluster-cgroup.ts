/**
 * The cluster's cgroup. It holds a cgroup for each pod, and the *holder* cgroup with the processes that keep the cluster
 * namespaces alive. So it can be found from their pid, and it is abandoned exactly when the holder is empty. No other
 * cgroup is reconfigured.
 */
import { randomBytes } from 'node:crypto';
import { basename, dirname } from 'node:path';
import { errorCodeOf } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import {
  type Cgroup,
  type CleanupHook,
  type ProcessIdentity,
  readProcessCgroup,
  childCgroup,
  childCgroupNames,
  createCgroup,
  createParentCgroup,
  delegatedCgroup,
  listDescendants,
  mayManageCgroup,
  moveToCgroup,
  registerCleanupHook,
  removeCgroup,
  sharedTaskLimit,
  writeCgroupFile,
  type ServiceOptions,
} from '@flotilla/linux';

export interface ClusterCgroup {
  readonly cgroup: Cgroup;
  readonly lifeline: CleanupHook['lifeline'];
  /** Kills the processes in the cgroup and removes it. The same happens when this process is killed. */
  remove(): Promise<void>;
}

const removal = readScript(new URL('./remove-cgroup.sh', import.meta.url));
const namePattern = /^flotilla-[0-9a-f]{16}$/;
const holderName = 'namespaces';

/** The cgroup for processes that live as long as the cluster namespaces. */
function holderCgroupOf(cluster: Cgroup): Cgroup {
  return childCgroup(cluster, holderName);
}

/** Returns undefined if no cgroup is delegated to this user. */
export async function makeClusterCgroup(
  namespaces: ProcessIdentity,
  options: ServiceOptions & { readonly cgroupParent?: Cgroup | undefined },
): Promise<ClusterCgroup | undefined> {
  const { cgroupParent: parent = delegatedCgroup() } = options;
  if (parent.length === 0) return undefined;
  const cgroup = childCgroup(parent, `flotilla-${randomBytes(8).toString('hex')}`);
  const cleanup = registerCleanupHook(
    removal,
    cgroup.map(({ path }) => path),
    options,
  );
  try {
    removeAbandoned(parent);
    populate(cgroup, namespaces.pid);
    return { cgroup, lifeline: cleanup.lifeline, remove: () => cleanup.execute() };
  } catch (error) {
    if (errorCodeOf(error) === undefined) throw error;
    // The kernel refused, e.g. because of `cgroup.max.descendants`. Pods run without a cgroup and get an event. The
    // namespaces may already be in a part of it, so it is removed only with them.
    return { cgroup: [], lifeline: cleanup.lifeline, remove: () => cleanup.execute() };
  }
}

function populate(cgroup: Cgroup, pid: number, attempts = 5): void {
  const holder = holderCgroupOf(cgroup);
  try {
    createParentCgroup(cgroup);
    createCgroup(holder);
    moveToCgroup(holder, pid);
  } catch (error) {
    // Until the holder has a process, another cluster may take the cgroup for abandoned and remove it.
    if (attempts === 1 || !['ENOENT', 'ENODEV'].includes(errorCodeOf(error) ?? '')) throw error;
    return populate(cgroup, pid, attempts - 1);
  }
  for (const descendant of listDescendants(pid)) moveToCgroup(holder, descendant);
  writeCgroupFile(cgroup, 'pids.max', sharedTaskLimit());
}

/** The cgroup of running cluster namespaces; empty if they have none. */
export function findClusterCgroup({ pid }: ProcessIdentity): Cgroup {
  return readProcessCgroup(pid)
    .filter(({ path }) => basename(path) === holderName && namePattern.test(basename(dirname(path))))
    .map((holder) => ({ ...holder, path: dirname(holder.path) }));
}

/** A cgroup is left behind if its cleanup hook is killed together with the owner of the namespaces. */
function removeAbandoned(parent: Cgroup): void {
  for (const directory of parent) {
    for (const name of childCgroupNames([directory]).filter((one) => namePattern.test(one))) {
      const cluster = childCgroup([directory], name);
      if (cluster.every(mayManageCgroup) && removeCgroup(holderCgroupOf(cluster))) removeCgroup(cluster);
    }
  }
}
