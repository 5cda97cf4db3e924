/**
 * Container resource usage, as in the statistics of CRI v1's RuntimeService. Counters are monotonic while a container
 * runs.
 */
import type { DirectoryUsage, NetworkInterfaceUsage } from '@flotilla/linux';
import type { ContainerFilter, ContainerMetadata } from './cri.ts';

export interface CpuUsage {
  /** Nanoseconds since the epoch. */
  readonly timestamp: bigint;
  /** Cumulative CPU time since the container started. */
  readonly usage_core_nano_seconds: { readonly value: bigint };
}

export interface MemoryUsage {
  /** Nanoseconds since the epoch. */
  readonly timestamp: bigint;
  /** The memory that cannot be reclaimed without harm. Limits are compared with this. */
  readonly working_set_bytes: { readonly value: number };
  readonly rss_bytes: { readonly value: number };
}

export interface ContainerStats {
  readonly attributes: {
    readonly id: string;
    readonly metadata: ContainerMetadata;
    readonly labels: Readonly<Record<string, string>>;
    readonly annotations: Readonly<Record<string, string>>;
  };
  readonly cpu: CpuUsage;
  readonly memory: MemoryUsage;
  /** The number of processes; 0 if the runtime does not count them. CRI reports this per pod. */
  readonly process_count: { readonly value: number };
  /**
   * The pod's network interfaces, the same for all its containers. Absent if unknown or if pods share a network. CRI
   * reports this per pod.
   */
  readonly interfaces?: readonly NetworkInterfaceUsage[];
}

export interface StatsService {
  /** Returns the statistics of running containers. The filter's `state` is ignored. */
  listContainerStats(request: { readonly filter?: ContainerFilter }): Promise<{
    readonly stats: readonly ContainerStats[];
  }>;
  /**
   * Disk usage of the container's writable layer. CRI includes it in the statistics; here it is a separate call,
   * because some runtimes must walk every file.
   */
  writableLayer(request: { readonly container_id: string }): Promise<DirectoryUsage>;
  /** Not in CRI: the pids of a container's processes, as far as they are known. */
  processesOf(request: { readonly container_id: string }): readonly number[];
}
