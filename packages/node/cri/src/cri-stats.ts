/**
 * Declares the types for container resource usage, modeled on the statistics of CRI v1's RuntimeService. Counters never
 * decrease while a container runs.
 */
import type { DirectoryUsage, NetworkInterfaceUsage } from '@flotilla/linux';
import type { ContainerFilter, ContainerMetadata } from './cri.ts';

export interface CpuUsage {
  /** The time of the measurement, in nanoseconds since the epoch. */
  readonly timestamp: bigint;
  /** Cumulative CPU time since the container started. */
  readonly usage_core_nano_seconds: { readonly value: bigint };
}

export interface MemoryUsage {
  /** The time of the measurement, in nanoseconds since the epoch. */
  readonly timestamp: bigint;
  /**
   * The bytes of memory that the kernel cannot easily reclaim. This is the value that is compared with memory limits.
   */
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
  /**
   * The number of processes in the container, or 0 if the runtime does not count them. Standard CRI reports this number
   * per pod.
   */
  readonly process_count: { readonly value: number };
  /**
   * The usage of the pod's network interfaces, which is the same for all containers of the pod. Absent if it is unknown
   * or if pods share a network. Standard CRI reports this usage per pod.
   */
  readonly interfaces?: readonly NetworkInterfaceUsage[];
}

export interface StatsService {
  /** Returns the statistics of running containers. The filter's `state` is ignored. */
  listContainerStats(request: { readonly filter?: ContainerFilter }): Promise<{
    readonly stats: readonly ContainerStats[];
  }>;
  /**
   * Returns the disk usage of a container's writable layer. Standard CRI includes it in the container statistics. Here
   * it is a separate call, because some runtimes must walk every file to measure it.
   */
  writableLayer(request: { readonly container_id: string }): Promise<DirectoryUsage>;
  /** Returns the known PIDs of a container's processes. This is our addition to CRI. */
  processesOf(request: { readonly container_id: string }): readonly number[];
}
