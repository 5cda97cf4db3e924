/**
 * Types of the kubelet's `/stats/summary` response, with the same names and units as in Kubernetes. A value that the
 * runtime or OS cannot provide is absent. `window` is a Flotilla extension that Kubernetes clients ignore.
 */
export interface CpuStats {
  readonly time: string;
  /** CPU usage in nanocores, averaged over the last `window` seconds; absent until there are two samples. */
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
  /** The working set, in bytes: memory that is in active use and cannot be reclaimed under pressure. */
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
  /** Network statistics. Absent if the pod does not have its own network namespace. */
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
