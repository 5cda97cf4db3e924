/**
 * Builds the response of `/stats/summary`: the resource usage of the node, its pods and their containers, in
 * Kubernetes' format.
 */
import { uptime } from 'node:os';
import {
  timestamp,
  type ContainerStatsSummary,
  type CpuStats,
  type FsStats,
  type NodeStatsSummary,
  type PodStatsSummary,
  type StatsSummary,
} from '@flotilla/api';
import type { NetworkInterfaceUsage } from '@flotilla/linux';
import type { CpuRate } from './cpu-rate.ts';
import type { DiskUsage } from './machine-usage.ts';
import { podUsages, type ContainerUsage, type NodeUsage, type PodUsage } from './usage.ts';

export function buildStatsSummary(nodeName: string, usage: NodeUsage): StatsSummary {
  const pods = podUsages(usage).map((one) => {
    const volume = usage.volumesOf(one.pod.uid);
    return { ...podStats(one), ...(volume.length > 0 && { volume }) };
  });
  return { node: nodeStats(nodeName, usage), pods };
}

function nodeStats(nodeName: string, { atMs, machine, cpuRate, disk, imageDisk }: NodeUsage): NodeStatsSummary {
  const time = timestamp(atMs);
  const { memory, processes } = machine;
  return {
    nodeName,
    startTime: timestamp(atMs - uptime() * 1_000),
    cpu: cpuStats({ atMs, cpuNs: machine.cpuNs, cpuRate }),
    memory: {
      time,
      availableBytes: memory.available,
      workingSetBytes: memory.capacity - memory.available,
      ...machine.memoryInUse,
    },
    fs: fsStats(time, disk),
    ...(imageDisk && { runtime: { imageFs: fsStats(time, imageDisk) } }),
    ...(processes && { rlimit: { time, maxpid: processes.max, curproc: processes.current } }),
  };
}

function fsStats(time: string, { capacity, available, used, inodes, inodesFree }: DiskUsage): FsStats {
  return {
    time,
    availableBytes: available,
    capacityBytes: capacity,
    usedBytes: used,
    inodesFree,
    inodes,
    inodesUsed: inodes - inodesFree,
  };
}

function podStats({ pod, containers }: PodUsage): PodStatsSummary {
  const sum = (of: (one: ContainerUsage) => number): number => containers.reduce((total, one) => total + of(one), 0);
  const atMs = Math.min(...containers.map((one) => one.atMs));
  const rates = containers.map(({ cpuRate }) => cpuRate);
  const cpuRate = rates.every((rate) => rate !== undefined) ? rates.reduce(sumOfRates) : undefined;
  return {
    podRef: pod,
    startTime: timestamp(Math.min(...containers.map(({ startedAtMs }) => startedAtMs))),
    containers: containers.map(containerStats),
    cpu: cpuStats({ atMs, cpuNs: containers.reduce((total, { cpuNs }) => total + cpuNs, 0n), cpuRate }),
    memory: {
      time: timestamp(atMs),
      workingSetBytes: sum(({ workingSetBytes }) => workingSetBytes),
      rssBytes: sum(({ rssBytes }) => rssBytes),
    },
    ...networkStats(atMs, containers[0]?.interfaces ?? []),
  };
}

/** Returns a pod's network statistics. As in Kubernetes, the top-level figures are those of the first interface. */
function networkStats(atMs: number, usages: readonly NetworkInterfaceUsage[]): Pick<PodStatsSummary, 'network'> {
  const interfaces = usages.map(({ name, ...usage }) => ({
    name,
    rxBytes: usage.rx_bytes.value,
    rxErrors: usage.rx_errors.value,
    txBytes: usage.tx_bytes.value,
    txErrors: usage.tx_errors.value,
  }));
  const [first] = interfaces;
  return first ? { network: { time: timestamp(atMs), ...first, interfaces } } : {};
}

function sumOfRates(a: CpuRate, b: CpuRate): CpuRate {
  return { nanoCores: a.nanoCores + b.nanoCores, windowMs: Math.max(a.windowMs, b.windowMs) };
}

function containerStats(usage: ContainerUsage): ContainerStatsSummary {
  const { name, startedAtMs, atMs, workingSetBytes, rssBytes } = usage;
  return {
    name,
    startTime: timestamp(startedAtMs),
    cpu: cpuStats(usage),
    memory: { time: timestamp(atMs), workingSetBytes, rssBytes },
  };
}

function cpuStats({ atMs, cpuNs, cpuRate }: Pick<ContainerUsage, 'atMs' | 'cpuNs' | 'cpuRate'>): CpuStats {
  return {
    time: timestamp(atMs),
    ...(cpuRate && { usageNanoCores: cpuRate.nanoCores, window: cpuRate.windowMs / 1_000 }),
    usageCoreNanoSeconds: Number(cpuNs),
  };
}
