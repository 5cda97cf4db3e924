/**
 * Manages the cgroups of pods that run on containerd. CRI has no limit on the number of processes, so that limit is set
 * on the pod's cgroup, as Kubernetes does. runc creates this cgroup in every hierarchy together with the sandbox, but
 * does not remove it.
 */
import { removeOwnTree } from '@flotilla/base';
import type { PodSandboxMetadata } from '@flotilla/cri';
import {
  type Cgroup,
  readProcessCgroup,
  childCgroup,
  mayManageCgroup,
  readCgroupFile,
  removeCgroup,
  systemctl,
} from '@flotilla/linux';
import { type CgroupTimer, type Limits, writeLimits } from '../pod-cgroup.ts';

export interface CgroupDriver {
  /** Returns the path of a pod's cgroup, which is passed to CRI as the sandbox's `cgroup_parent`. */
  pathOf(pod: PodSandboxMetadata): string;
  /** Returns the name of a container's cgroup, which is a child of the pod's cgroup. */
  nameOf(containerId: string): string;
  limit(pod: PodSandboxMetadata, limits: Limits): Promise<void> | void;
  /** Removes the pod's cgroup. It is safe to call if the cgroup no longer exists. */
  remove(pod: PodSandboxMetadata): Promise<void> | void;
}

/**
 * Returns the root directory of each cgroup hierarchy that the kubelet may write to. The list is empty if there is no
 * such hierarchy.
 */
function topCgroup(): Cgroup {
  return readProcessCgroup('self')
    .map((directory) => ({ ...directory, path: directory.mountPoint }))
    .filter(mayManageCgroup);
}

export function locatePodCgroup(driver: CgroupDriver, pod: PodSandboxMetadata): Cgroup {
  return childCgroup(topCgroup(), driver.pathOf(pod));
}

/**
 * Returns the cgroup controllers that are available to pods. On cgroup v2 they are read from the root cgroup, because
 * the kubelet's own service may have fewer.
 */
export function podControllers(): readonly string[] {
  return topCgroup().flatMap((top) =>
    top.version === 1 ? top.controllers : readCgroupFile([top], 'cgroup.controllers').split(/\s+/),
  );
}

export const cgroupfsDriver: CgroupDriver = {
  pathOf: ({ uid, attempt }) => `/k8s.io/pod${uid}-${attempt}`,
  nameOf: (containerId) => containerId,
  limit: (pod, limits) => writeLimits(locatePodCgroup(cgroupfsDriver, pod), limits),
  remove: (pod) => void removeCgroup(locatePodCgroup(cgroupfsDriver, pod)),
};

/**
 * Returns the name of a pod's systemd slice. Dashes in the pod UID are replaced, because each dash in a slice name
 * starts a new level of the hierarchy.
 */
const sliceOf = ({ uid, attempt }: PodSandboxMetadata): string =>
  `kubepods-pod${uid.replace(/\W/gu, '_')}_${attempt}.slice`;

const unitProperties: Readonly<Record<string, string>> = {
  'pids.max': 'TasksMax',
  'memory.max': 'MemoryMax',
  'memory.limit_in_bytes': 'MemoryMax',
  'cpu.weight': 'CPUWeight',
  'cpu.shares': 'CPUShares',
  'cpu.max': 'CPUQuota',
  'cpu.cfs_quota_us': 'CPUQuota',
};

function toProperty([file, value]: Limits[number]): string {
  const name = unitProperties[file];
  if (value === 'max') return `${name}=infinity`;
  // The CPU quota is in microseconds per 100 ms period, but systemd expects a percentage.
  return name === 'CPUQuota' ? `${name}=${value / 1000}%` : `${name}=${value}`;
}

/**
 * The systemd cgroup driver. It sets limits as properties of the pod's slice, because systemd overwrites the cgroup
 * control files whenever it reloads.
 */
export const systemdDriver: CgroupDriver = {
  pathOf: (pod) => `/kubepods.slice/${sliceOf(pod)}`,
  nameOf: (containerId) => `cri-containerd-${containerId}.scope`,
  async limit(pod, limits) {
    // systemd converts CPUWeight for cgroup v1, and newer releases refuse CPUShares.
    const hasWeight = limits.some(([file]) => file === 'cpu.weight');
    const properties = limits.filter(([file]) => !(hasWeight && file === 'cpu.shares')).map(toProperty);
    if (properties.length > 0) await systemctl('set-property', '--runtime', sliceOf(pod), ...properties);
  },
  async remove(pod) {
    // Do not stop the pod's slice during a system shutdown. systemd then queues that stop until Flotilla has stopped
    // the pods, so waiting for `systemctl stop` here would deadlock.
    const isShuttingDown = (await systemctl('show', '--value', '--property=SystemState')) === 'stopping';
    if (isShuttingDown) return;
    await systemctl('stop', sliceOf(pod));
    // The slice's drop-in files are deleted directly, because `systemctl revert` would reload all units.
    await removeOwnTree(`/run/systemd/system.control/${sliceOf(pod)}.d`);
    // On cgroup v1, runc also creates the pod's cgroup in hierarchies that systemd does not manage, so those
    // directories are removed here.
    removeCgroup(locatePodCgroup(systemdDriver, pod));
  },
};

export function timedDriver(driver: CgroupDriver, time: CgroupTimer): CgroupDriver {
  return {
    ...driver,
    limit: (pod, limits) => time('update', () => driver.limit(pod, limits)),
    remove: (pod) => time('destroy', () => driver.remove(pod)),
  };
}
