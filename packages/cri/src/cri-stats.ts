/** The resources that containers use, as in the statistics of CRI v1's RuntimeService. Counters only rise while a container runs. */
import type { DirectoryUsage, NetworkInterfaceUsage } from '@flotilla/linux';
import type { ContainerFilter, ContainerMetadata } from './cri.ts';

export interface CpuUsage {
  /** Nanoseconds since the epoch. */
  readonly timestamp: bigint;
  /** Processor time since the container's start. */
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
  /** How many processes there are; 0 where the runtime does not count them. CRI has the sum of a pod. */
  readonly process_count: { readonly value: number };
  /**
   * The network of the pod, the same for all its containers; absent where pods share a network, and where it is not known. In CRI it
   * belongs to the pod.
   */
  readonly interfaces?: readonly NetworkInterfaceUsage[];
}

export interface StatsService {
  /** Returns the statistics of running containers. The filter's `state` does not count. */
  listContainerStats(request: { readonly filter?: ContainerFilter }): Promise<{
    readonly stats: readonly ContainerStats[];
  }>;
  /**
   * The room that a container's own files take on the disk, volumes aside. CRI has it in the statistics; it is a call of its own here because
   * some runtimes have to look at every file.
   */
  writableLayer(request: { readonly container_id: string }): Promise<DirectoryUsage>;
}
