/**
 * The kubelet's `/stats/summary` response, with Kubernetes' names and units. A figure that the runtime or OS can't
 * provide is absent. `window` is ours; Kubernetes clients ignore it.
 */
export interface CpuStats {
  readonly time: string;
  /** CPU usage in nanocores, averaged over the window; absent until there are two samples. */
  readonly usageNanoCores?: number;
  /** The sampling window, in seconds. */
  readonly window?: number;
  /** Cumulative CPU time. */
  readonly usageCoreNanoSeconds: number;
}

/** Memory usage, in bytes. */
export interface MemoryStats {
  readonly time: string;
  readonly availableBytes?: number;
  readonly usageBytes?: number;
  /** Memory that can't be reclaimed without harm. */
  readonly workingSetBytes: number;
  readonly rssBytes?: number;
}

export interface FsStats {
  readonly time: string;
  readonly availableBytes: number;
  readonly capacityBytes: number;
  readonly usedBytes: number;
  readonly inodesFree: number;
  readonly inodes: number;
  readonly inodesUsed: number;
}

export interface VolumeStats extends FsStats {
  /** The volume's name in its pod. */
  readonly name: string;
  readonly pvcRef?: { readonly name: string; readonly namespace: string };
}

export interface ContainerStatsSummary {
  readonly name: string;
  readonly startTime: string;
  readonly cpu: CpuStats;
  readonly memory: MemoryStats;
}

export interface InterfaceStats {
  readonly name: string;
  readonly rxBytes: number;
  readonly rxErrors: number;
  readonly txBytes: number;
  readonly txErrors: number;
}

export interface PodStatsSummary {
  readonly podRef: { readonly name: string; readonly namespace: string; readonly uid: string };
  readonly startTime: string;
  readonly containers: readonly ContainerStatsSummary[];
  readonly cpu: CpuStats;
  readonly memory: MemoryStats;
  /** Absent for a pod without its own network namespace. */
  readonly network?: InterfaceStats & { readonly time: string; readonly interfaces: readonly InterfaceStats[] };
  /** The CSI volumes whose driver reports their usage. */
  readonly volume?: readonly VolumeStats[];
}

export interface NodeStatsSummary {
  readonly nodeName: string;
  readonly startTime: string;
  readonly cpu: CpuStats;
  readonly memory: MemoryStats;
  readonly fs: FsStats;
  readonly runtime?: { readonly imageFs: FsStats };
  /** The limit on processes and threads, and their current number. */
  readonly rlimit?: { readonly time: string; readonly maxpid: number; readonly curproc: number };
}

export interface StatsSummary {
  readonly node: NodeStatsSummary;
  readonly pods: readonly PodStatsSummary[];
}
