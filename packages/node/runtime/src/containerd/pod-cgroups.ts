/**
 * Pod cgroups on containerd. CRI has no limit on processes: Kubernetes sets it on the pod's cgroup, and so do we. runc
 * creates that cgroup with the sandbox, in every hierarchy, but leaves it behind.
 */
import { rmSync } from 'node:fs';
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
  /** The path of a pod's cgroup, which is its sandbox's `cgroup_parent`. */
  pathOf(pod: PodSandboxMetadata): string;
  /** The name of a container's cgroup within its pod's. */
  nameOf(containerId: string): string;
  limit(pod: PodSandboxMetadata, limits: Limits): Promise<void> | void;
  /** Idempotent. */
  remove(pod: PodSandboxMetadata): Promise<void> | void;
}

/** Empty if the kubelet cannot write to the machine's cgroups. */
function topCgroup(): Cgroup {
  return readProcessCgroup('self')
    .map((directory) => ({ ...directory, path: directory.mountPoint }))
    .filter(mayManageCgroup);
}

export function locatePodCgroup(driver: CgroupDriver, pod: PodSandboxMetadata): Cgroup {
  return childCgroup(topCgroup(), driver.pathOf(pod));
}

/** The controllers that the pods' cgroups get. On v2 those of the top count, which the kubelet's own service may lack. */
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

/** In the name of a slice, each dash begins another level. */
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
  // A quota counts microseconds in 100 ms, and systemd takes a percentage.
  return name === 'CPUQuota' ? `${name}=${value / 1000}%` : `${name}=${value}`;
}

/** Limits are properties of the pod's slice, because systemd overwrites the control files whenever it reloads. */
export const systemdDriver: CgroupDriver = {
  pathOf: (pod) => `/kubepods.slice/${sliceOf(pod)}`,
  nameOf: (containerId) => `cri-containerd-${containerId}.scope`,
  async limit(pod, limits) {
    const properties = limits.map(toProperty);
    if (properties.length > 0) await systemctl('set-property', '--runtime', sliceOf(pod), ...properties);
  },
  async remove(pod) {
    // During a shutdown systemd stops the slice only after Flotilla has stopped the pods, so waiting for that would never end.
    const isShuttingDown = (await systemctl('show', '--value', '--property=SystemState')) === 'stopping';
    if (isShuttingDown) return;
    await systemctl('stop', sliceOf(pod));
    // `systemctl revert` would reload all units.
    rmSync(`/run/systemd/system.control/${sliceOf(pod)}.d`, { recursive: true, force: true });
    // On v1, runc also uses hierarchies that systemd does not manage.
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
