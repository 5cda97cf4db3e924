/** A pod's cgroup, the parent of its containers'. It limits the pod's processes, and has the CPU weight of all containers. */
import { type Cgroup, childCgroup, childCgroupNames, readCgroupFile, writeCgroupFile } from '@flotilla/linux';

/** The maximum number of processes and threads of a pod, unless the node sets another. */
export const defaultPodMaxPids = 4096;
export const maxCpuShares = 262_144;
export const maxCpuWeight = 10_000;

/** @param maxPids `Infinity` for no limit */
export function limitPodPids(pod: Cgroup, maxPids: number): void {
  writeCgroupFile(pod, 'pids.max', Number.isFinite(maxPids) ? maxPids : 'max');
}

/** Weights count only among siblings, so a pod needs those of its containers to compete with other pods. */
export function sumCpuWeights(pod: Cgroup): void {
  const containers = childCgroupNames(pod).map((name) => childCgroup(pod, name));
  for (const [file, max] of Object.entries({ 'cpu.shares': maxCpuShares, 'cpu.weight': maxCpuWeight })) {
    const sum = containers.reduce((total, container) => total + Number(readCgroupFile(container, file)), 0);
    if (sum > 0) writeCgroupFile(pod, file, Math.min(max, sum));
  }
}
