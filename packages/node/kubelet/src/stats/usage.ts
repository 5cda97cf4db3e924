/**
 * Reads the resource usage of the node and its containers on demand, from the operating system and the runtime. The
 * eviction loop (`evictions.ts`) also reads it every 30 s, so there is always an earlier reading from which to compute
 * CPU rates.
 */
import type { VolumeStats } from '@flotilla/api';
import { createTtlCache, type Clock } from '@flotilla/base';
import type { ContainerStats, NodeRuntime } from '@flotilla/cri';
import type { NetworkInterfaceUsage } from '@flotilla/linux';
import {
  containerNameLabel,
  podNameLabel,
  podNamespaceLabel,
  podUidLabel,
  type PodIdentity,
} from '../pod/pod-identity.ts';
import { CpuRates, type CpuRate } from './cpu-rate.ts';
import { diskUsage, machineUsage, type DiskUsage, type MachineUsage } from './machine-usage.ts';

export interface ContainerUsage {
  readonly id: string;
  readonly name: string;
  readonly image: string;
  readonly pod: PodIdentity;
  readonly startedAtMs: number;
  /** The time of this reading, in milliseconds since the epoch. */
  readonly atMs: number;
  readonly cpuNs: bigint;
  readonly cpuRate: CpuRate | undefined;
  readonly workingSetBytes: number;
  readonly rssBytes: number;
  readonly processes: number;
  /** The usage of the pod's network interfaces. Empty if it is not known. */
  readonly interfaces: readonly NetworkInterfaceUsage[];
}

/** The part of a node's usage that can be read without inspecting any process. */
export interface NodeTotals {
  readonly machine: MachineUsage;
  /** The usage of the filesystem that contains volumes and logs. */
  readonly disk: DiskUsage;
  /** The usage of the filesystem that contains the images. Undefined for a runtime without images. */
  readonly imageDisk: DiskUsage | undefined;
}

export interface NodeUsage extends NodeTotals {
  readonly atMs: number;
  readonly cpuRate: CpuRate | undefined;
  /** The usage of each running container. */
  readonly containers: readonly ContainerUsage[];
  volumesOf(podUid: string): readonly VolumeStats[];
}

/** The usage of the running containers of one pod. There is always at least one container. */
export interface PodUsage {
  readonly pod: PodIdentity;
  readonly containers: readonly ContainerUsage[];
}

export function podUsages({ containers }: NodeUsage): readonly PodUsage[] {
  const byUid = new Map<string, ContainerUsage[]>();
  for (const usage of containers) {
    const others = byUid.get(usage.pod.uid);
    if (others) others.push(usage);
    else byUid.set(usage.pod.uid, [usage]);
  }
  return [...byUid.values()].flatMap(([first, ...others]) =>
    first ? [{ pod: first.pod, containers: [first, ...others] }] : [],
  );
}

export interface UsageOptions {
  readonly runtime: NodeRuntime;
  /** A directory on the filesystem that contains volumes and logs. */
  readonly directory: string;
  readonly clock: Clock;
  volumesOf(podUid: string): readonly VolumeStats[];
}

export interface Usage {
  /**
   * Returns the usage of the node and its containers. The result is cached for one second, and concurrent callers share
   * it.
   */
  read(): Promise<NodeUsage>;
  totals(): Promise<NodeTotals>;
}

const freshMs = 1_000;
const machineKey = 'machine';

export function createUsage(options: UsageOptions): Usage {
  const { clock } = options;
  const rates = new CpuRates(clock.wallMs());
  const readings = createTtlCache<NodeUsage>({ clock, capacity: 1, ttlMs: () => freshMs });
  return { read: async () => readings.get('', () => readUsage(options, rates)), totals: () => readTotals(options) };
}

async function readTotals({ runtime, directory }: UsageOptions): Promise<NodeTotals> {
  const imageDirectory = (await runtime.images?.imageFsInfo())?.image_filesystems[0]?.fs_id.mountpoint;
  const imageDisk = imageDirectory === undefined ? undefined : diskUsage(imageDirectory);
  return { machine: machineUsage(), disk: diskUsage(directory), imageDisk };
}

async function readUsage(options: UsageOptions, rates: CpuRates): Promise<NodeUsage> {
  const { runtime, clock } = options;
  const { stats } = await runtime.stats.listContainerStats({});
  const { containers } = await runtime.containers.listContainers({ filter: { state: 'CONTAINER_RUNNING' } });
  const known = new Map(containers.map((container) => [container.id, container]));
  const totals = await readTotals(options);
  const atMs = clock.wallMs();
  const usages = stats.flatMap((one): ContainerUsage[] => {
    const container = known.get(one.attributes.id);
    if (!container) return [];
    const startedAtMs = Number(container.created_at / 1_000_000n);
    return [usageOf(one, { image: container.image.image, startedAtMs, rates })];
  });
  rates.keep(new Set([machineKey, ...usages.map(({ id }) => id)]));
  const cpuRate = rates.rateOf(machineKey, { atMs, totalNs: totals.machine.cpuNs }, 0);
  return { ...totals, atMs, cpuRate, containers: usages, volumesOf: options.volumesOf };
}

interface ContainerFacts {
  readonly image: string;
  readonly startedAtMs: number;
  readonly rates: CpuRates;
}

function usageOf(stats: ContainerStats, facts: ContainerFacts): ContainerUsage {
  const { attributes, cpu, memory, process_count: processes, interfaces = [] } = stats;
  const { id, labels, metadata } = attributes;
  const { image, startedAtMs, rates } = facts;
  const atMs = Number(cpu.timestamp / 1_000_000n);
  const cpuNs = cpu.usage_core_nano_seconds.value;
  return {
    id,
    name: labels[containerNameLabel] ?? metadata.name,
    image,
    pod: {
      namespace: labels[podNamespaceLabel] ?? '',
      name: labels[podNameLabel] ?? '',
      uid: labels[podUidLabel] ?? '',
    },
    startedAtMs,
    atMs,
    cpuNs,
    cpuRate: rates.rateOf(id, { atMs, totalNs: cpuNs }, startedAtMs),
    workingSetBytes: memory.working_set_bytes.value,
    rssBytes: memory.rss_bytes.value,
    processes: processes.value,
    interfaces,
  };
}
