/**
 * Reads the resource usage of containers from /proc, on Linux only. A container's processes are recognized by their
 * environment variable `FLOTILLA_CONTAINER`. The CPU time of an exited process is counted once its parent has reaped
 * it.
 */
import type { Clock } from '@flotilla/base';
import type { ContainerFilter, ContainerStats, StatsService } from '@flotilla/cri';
import { addUsage, measureDirectoryUsage, findMarked, networkUsage, noUsage, processUsage } from '@flotilla/linux';
import { markerVariable } from './environment.ts';
import { matchesLabels } from './cri-view.ts';
import type { ProcessContainers } from './process-containers.ts';

interface Usage {
  /** The PID of any one process of the container, used to read the pod's network counters. */
  readonly pid: number;
  cpuNs: bigint;
  residentBytes: number;
  processes: number;
}

export interface ProcessStatsOptions {
  readonly clock: Clock;
  /**
   * True if each pod has its own network namespace. Otherwise no network statistics are reported, because the host's
   * counters do not describe a single pod.
   */
  readonly podsHaveNetworks: boolean;
}

export function processStats(containers: ProcessContainers, options: ProcessStatsOptions): StatsService {
  return {
    listContainerStats: ({ filter = {} }) => Promise.resolve({ stats: containerStats(containers, filter, options) }),
    async writableLayer({ container_id: id }) {
      const keptLayer = containers.keptLayerOf(id);
      const kept = keptLayer === undefined ? noUsage : await measureDirectoryUsage(keptLayer);
      return addUsage(await measureDirectoryUsage(containers.directoryOf(id)), kept);
    },
    processesOf: ({ container_id: id }) => containers.processesOf(id),
  };
}

function containerStats(
  containers: ProcessContainers,
  filter: ContainerFilter,
  { clock, podsHaveNetworks }: ProcessStatsOptions,
): ContainerStats[] {
  const running = containers.running();
  // Finding the containers' processes means scanning all processes, so skip it when nothing runs.
  if (running.size === 0) return [];
  const usages = new Map<string, Usage>();
  for (const { marker, identity } of findMarked(markerVariable, containers.markerPrefix)) {
    const usage = processUsage(identity.pid);
    if (!usage) continue;
    const sum = usages.get(marker) ?? { pid: identity.pid, cpuNs: 0n, residentBytes: 0, processes: 0 };
    usages.set(marker, {
      pid: sum.pid,
      cpuNs: sum.cpuNs + usage.cpuNs,
      residentBytes: sum.residentBytes + usage.residentBytes,
      processes: sum.processes + 1,
    });
  }
  const timestamp = BigInt(Math.round(clock.wallMs())) * 1_000_000n;
  const stats: ContainerStats[] = [];
  for (const [marker, { pid, cpuNs, residentBytes, processes }] of usages) {
    const record = running.get(marker)?.record;
    if (!record || (filter.id ?? record.id) !== record.id) continue;
    if ((filter.pod_sandbox_id ?? record.sandboxId) !== record.sandboxId) continue;
    const { metadata, labels, annotations } = record.config;
    if (!matchesLabels(labels, filter.label_selector)) continue;
    stats.push({
      attributes: { id: record.id, metadata, labels, annotations },
      cpu: { timestamp, usage_core_nano_seconds: { value: cpuNs } },
      memory: { timestamp, working_set_bytes: { value: residentBytes }, rss_bytes: { value: residentBytes } },
      process_count: { value: processes },
      ...(podsHaveNetworks && { interfaces: networkUsage(pid) }),
    });
  }
  return stats;
}
