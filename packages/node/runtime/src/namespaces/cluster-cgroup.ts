/**
 * Manages the cgroup of a local cluster. It contains one cgroup per pod, and the *holder* cgroup with the processes
 * that keep the cluster's Linux namespaces alive. The cluster's cgroup can therefore be found from the PID of such a
 * process, and it is abandoned exactly when the holder cgroup is empty. No other cgroup is reconfigured.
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
  /**
   * Kills the processes in the cgroup and removes the cgroup. A cleanup hook does the same if this process is killed.
   */
  remove(): Promise<void>;
}

const removal = readScript(new URL('./remove-cgroup.sh', import.meta.url));
const namePattern = /^flotilla-[0-9a-f]{16}$/;
const holderName = 'namespaces';

/** Returns the child cgroup for the processes that run for as long as the cluster's Linux namespaces exist. */
function holderCgroupOf(cluster: Cgroup): Cgroup {
  return childCgroup(cluster, holderName);
}

/**
 * Creates the cluster's cgroup, and moves the processes that hold the cluster's Linux namespaces into it. Returns
 * undefined if no cgroup is delegated to this user.
 */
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
    // The kernel rejected the cgroup, for example because of `cgroup.max.descendants`. Pods then run without a cgroup
    // and get an Event. The partly created cgroup is not removed yet, because it may already contain the processes that
    // hold the namespaces.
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
    // Retry if this cluster's cgroup has disappeared. Until the first process has been moved into it, another cluster
    // may consider it abandoned and remove it.
    if (attempts === 1 || !['ENOENT', 'ENODEV'].includes(errorCodeOf(error) ?? '')) throw error;
    return populate(cgroup, pid, attempts - 1);
  }
  for (const descendant of listDescendants(pid)) moveToCgroup(holder, descendant);
  writeCgroupFile(cgroup, 'pids.max', sharedTaskLimit());
}

/**
 * Returns the cgroup of a running cluster, given the process that holds its Linux namespaces. The result is empty if
 * the cluster has no cgroup.
 */
export function findClusterCgroup({ pid }: ProcessIdentity): Cgroup {
  return readProcessCgroup(pid)
    .filter(({ path }) => basename(path) === holderName && namePattern.test(basename(dirname(path))))
    .map((holder) => ({ ...holder, path: dirname(holder.path) }));
}

/**
 * Removes the cgroups of clusters that no longer run. Such a cgroup is left behind if the process that owns the
 * cluster's namespaces is killed together with the shell that should clean up after it.
 */
function removeAbandoned(parent: Cgroup): void {
  for (const directory of parent) {
    for (const name of childCgroupNames([directory]).filter((one) => namePattern.test(one))) {
      const cluster = childCgroup([directory], name);
      if (cluster.every(mayManageCgroup) && removeCgroup(holderCgroupOf(cluster))) removeCgroup(cluster);
    }
  }
}
