/**
 * Implements node-pressure eviction. When the node runs low on memory, disk or PIDs, it sets a node condition, frees
 * unused resources, and then evicts pods one by one until enough is free. A pod that exceeds its own storage limits is
 * evicted even without node pressure.
 */
import { deepEqual, isCleanupPod, isFinished, tolerates, qosClassOf, type Pod } from '@flotilla/api';
import type { EventDraft } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, errorMessageOf, repeat, within } from '@flotilla/base';
import { isCritical } from '../pod/pod-source.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import type { KillRequest, PodFailure } from '../pod/pod-events.ts';
import { measurePodDisk, type PodDisk, type PodDiskOptions } from '../stats/pod-disk.ts';
import { podUsages, type ContainerUsage, type Usage } from '../stats/usage.ts';
import type { DiskGuard, DiskRelief } from './disk-guard.ts';
import { evictionMessage } from './message.ts';
import { evictionOrder, isWorthEvicting } from './order.ts';
import { Pressure } from './pressure.ts';
import {
  observeEvictionSignals,
  signals,
  type Observations,
  type PressureCondition,
  type StarvedResource,
} from './signals.ts';
import { brokenLimit, hasStorageLimit } from './storage-limits.ts';
import type { EvictionSettings, Threshold } from './thresholds.ts';

export interface EvictionsOptions {
  /**
   * The eviction thresholds. If undefined, the node never reports pressure, but the storage limits of pods are still
   * enforced.
   */
  readonly settings: EvictionSettings | undefined;
  readonly usage: Usage;
  readonly disk: PodDiskOptions;
  /** Undefined if the node stores no volumes. */
  readonly diskGuard?: DiskGuard | undefined;
  readonly clock: Clock;
  /**
   * Called when a pod is evicted for node pressure, with the eviction signal that caused it, such as
   * `memory.available`.
   */
  onPressureEviction(signal: string): void;
  readonly logger: Logger;
  /** Returns the pods of the node. */
  pods(): readonly Pod[];
  /** Evicts a pod. Resolves when the pod has terminated. */
  evict(pod: Pod, request: KillRequest): Promise<void>;
  /** Frees disk space by removing data that no pod uses, such as unused images. */
  freeDisk(): Promise<void>;
  /** Called when the pressure conditions have changed. */
  changed(): void;
  /** Records an event about the node. */
  record(event: EventDraft): void;
}

export interface Evictions {
  readonly conditions: ReadonlySet<PressureCondition>;
  start(group: TaskGroup): void;
  /** Returns the rejection if node pressure prevents the pod from being admitted, and otherwise undefined. */
  rejectionOf(pod: Pod): PodFailure | undefined;
}

/** A pod that has running containers, with their resource usage. */
interface ActivePod {
  readonly pod: Pod;
  readonly containers: readonly ContainerUsage[];
}

/** A pod, with its usage of the resource that the node is low on. */
interface MeasuredPod extends ActivePod {
  readonly used: number;
  usedBy(containerName: string): number | undefined;
}

interface Eviction {
  readonly pod: Pod;
  readonly message: string;
  readonly graceSeconds: number;
  /** True if the pod is evicted because of node pressure, and false if it has exceeded its own limits. */
  readonly isDisruption: boolean;
}

const reason = 'Evicted';
const monitoringIntervalMs = 10_000;
/**
 * The interval at which the usage of all containers is read while there is no pressure. It is long because that read is
 * most of an idle kubelet's work, and is then needed only to compute CPU rates.
 */
const readContainersEveryMs = 30_000;
/** The delay before the next check after an eviction or a cleanup, so that fresh usage data is available. */
const recheckMs = 1_000;
/** The maximum time to wait for an evicted pod to terminate, so that a stuck pod cannot block other evictions. */
const terminationTimeoutMs = 30_000;
/** The termination grace period of a pod that is evicted for a hard threshold or a storage limit. */
const hardGraceSeconds = 1;
/** The pods of a claim that fills the disk get longer, because they have data to leave in order. */
const claimGraceSeconds = 10;
/**
 * After measuring the pods' storage use, the kubelet pauses before it measures again. The pause is this many times as
 * long as the measurement took.
 */
const measuringPauseFactor = 20;
/**
 * The maximum delay between two measurements of the pods' storage. Without it, a pod that slows a measurement down with
 * many files or processes could suspend all storage limits for a long time.
 */
const measuringPauseMaxMs = 30_000;

export function createEvictions(options: EvictionsOptions): Evictions {
  const { settings, usage, disk, diskGuard, clock, logger } = options;
  const pressure = settings && new Pressure(settings);
  let conditions: ReadonlySet<PressureCondition> = new Set();
  let hasFreedDisk = false;
  let readContainersAtMs = 0;

  const evict = async ({ pod, message, graceSeconds, isDisruption }: Eviction): Promise<void> => {
    logger.warn('evicting a pod', { ...podIdentityOf(pod), reason: message });
    const terminated = options.evict(pod, { failure: { reason, message, isDisruption }, graceSeconds });
    await within(terminated, { clock, timeoutMs: terminationTimeoutMs });
  };

  const enforceStorageLimits = storageLimitEnforcer(options, evict);

  /**
   * Reclaims the resource whose eviction threshold was crossed, by freeing disk space or by evicting one pod. Returns
   * the delay in milliseconds until the next check.
   */
  const reclaim = async (
    threshold: Threshold,
    observations: Observations,
    active: readonly ActivePod[],
  ): Promise<number> => {
    const { resource, condition } = signals[threshold.signal];
    options.record({ type: 'Warning', reason: 'EvictionThresholdMet', message: `Attempting to reclaim ${resource}` });
    if (condition === 'DiskPressure' && !hasFreedDisk) {
      hasFreedDisk = true;
      await options.freeDisk();
      return recheckMs;
    }
    const candidates: MeasuredPod[] = [];
    for (const one of active.filter(({ pod }) => !isCritical(pod)))
      candidates.push(await measured(disk, one, resource));
    const shortage = { threshold, observations, hasBlamedClaim: diskGuard?.hasBlamedClaim === true };
    const victim = evictionOrder(candidates, resource).find((use) => isWorthEvicting(use, shortage));
    if (!victim) {
      logger.warn('eviction threshold met, but no pod can be evicted', { resource });
      return monitoringIntervalMs;
    }
    const { pod, usedBy } = victim;
    const graceSeconds = threshold.graceMs === 0 ? hardGraceSeconds : (settings?.maxPodGraceSeconds ?? 0);
    const message = evictionMessage(pod, { threshold, observations, usedBy });
    options.onPressureEviction(threshold.signal);
    await evict({ pod, message, graceSeconds, isDisruption: true });
    return recheckMs;
  };

  const activePods = async (): Promise<readonly ActivePod[]> => {
    readContainersAtMs = clock.monotonicMs() + readContainersEveryMs;
    const current = await usage.read();
    const byUid = new Map(options.pods().map((pod) => [podIdentityOf(pod).uid, pod]));
    return podUsages(current).flatMap(({ pod: { uid }, containers }): ActivePod[] => {
      const pod = byUid.get(uid);
      return pod ? [{ pod, containers }] : [];
    });
  };

  const synchronize = async (): Promise<number> => {
    const observations = observeEvictionSignals(await usage.totals(), (one) => diskGuard?.handles(one) === true);
    const verdict = pressure?.observe(observations, clock.monotonicMs());
    if (verdict && !deepEqual([...conditions], [...verdict.conditions])) {
      ({ conditions } = verdict);
      options.changed();
    }
    const threshold = verdict?.due[0];
    const needsPods = threshold || options.pods().some(hasStorageLimit) || clock.monotonicMs() >= readContainersAtMs;
    const active = needsPods ? await activePods() : [];
    if (await enforceStorageLimits(active)) return recheckMs;
    if (threshold) return reclaim(threshold, observations, active);
    hasFreedDisk = false;
    return monitoringIntervalMs;
  };

  return {
    get conditions() {
      return conditions;
    },
    start(group) {
      if (diskGuard)
        group.run('volume disk', (signal) => diskGuard.run(diskRelief(options, activePods, evict), signal));
      const warning = { logger, message: 'failed to check for node pressure' };
      group.run('evictions', (signal) =>
        repeat(async () => ({ delayMs: await synchronize() }), {
          clock,
          signal,
          periodMs: monitoringIntervalMs,
          warning,
        }),
      );
    },
    rejectionOf(pod) {
      if (!isCleanupPod(pod)) return rejectUnderPressure(pod, conditions);
      diskGuard?.releaseReserve();
      return rejectUnderPressure(pod, new Set([...conditions].filter((one) => one !== 'DiskPressure')));
    },
  };
}

function diskRelief(
  { usage, disk, freeDisk, logger }: EvictionsOptions,
  activePods: () => Promise<readonly ActivePod[]>,
  evict: (eviction: Eviction) => Promise<void>,
): DiskRelief {
  return {
    readImageDisk: async () => (await usage.totals()).imageDisk,
    removeUnusedImages: () =>
      freeDisk().catch((error: unknown) =>
        logger.warn('failed to remove unused images', { reason: errorMessageOf(error) }),
      ),
    async findLargestPod(resource) {
      const uses: MeasuredPod[] = [];
      for (const one of await activePods())
        uses.push(await measured(disk, one, resource === 'bytes' ? 'ephemeral-storage' : resource));
      return uses.sort((a, b) => b.used - a.used)[0];
    },
    evict: (pod, message) => evict({ pod, message, graceSeconds: claimGraceSeconds, isDisruption: true }),
  };
}

async function measured(disk: PodDiskOptions, active: ActivePod, resource: StarvedResource): Promise<MeasuredPod> {
  const { pod, containers } = active;
  const sum = (of: (usage: ContainerUsage) => number): number => containers.reduce((total, one) => total + of(one), 0);
  switch (resource) {
    case 'memory':
      return {
        ...active,
        used: sum(({ workingSetBytes }) => workingSetBytes),
        usedBy: (name) => containers.find((one) => one.name === name)?.workingSetBytes,
      };
    case 'pids':
      return { ...active, used: sum(({ processes }) => processes), usedBy: () => undefined };
    case 'ephemeral-storage':
    case 'inodes': {
      const use: PodDisk = await measurePodDisk(disk, pod, containers);
      if (resource === 'inodes')
        return { ...active, used: Math.max(use.total.inodes, use.heldOpen.inodes), usedBy: () => undefined };
      return {
        ...active,
        used: Math.max(use.total.bytes, use.heldOpen.bytes),
        usedBy: (name) => use.containers.get(name)?.bytes,
      };
    }
  }
}

/**
 * Returns a function that evicts the pods that exceed their storage limits, and resolves to true if it has evicted any.
 */
function storageLimitEnforcer(options: EvictionsOptions, evict: (eviction: Eviction) => Promise<void>) {
  const { disk, clock } = options;
  let measureLimitsAtMs = 0;
  return async (active: readonly ActivePod[]): Promise<boolean> => {
    const beganMs = clock.monotonicMs();
    if (beganMs < measureLimitsAtMs) return false;
    const broken: Eviction[] = [];
    // Check all unfinished pods, not only those with running containers. Otherwise a container could evade its limit by
    // writing and exiting between two checks.
    for (const pod of options.pods().filter((one) => hasStorageLimit(one) && !isCritical(one) && !isFinished(one))) {
      const containers = active.find((one) => one.pod.metadata.uid === pod.metadata.uid)?.containers ?? [];
      const message = brokenLimit(pod, await measurePodDisk(disk, pod, containers));
      if (message !== undefined) broken.push({ pod, message, graceSeconds: hardGraceSeconds, isDisruption: false });
    }
    const endedMs = clock.monotonicMs();
    measureLimitsAtMs = endedMs + Math.min(measuringPauseFactor * (endedMs - beganMs), measuringPauseMaxMs);
    await Promise.all(broken.map(evict));
    return broken.length > 0;
  };
}

function rejectUnderPressure(
  pod: Pod,
  conditions: ReadonlySet<PressureCondition>,
): ReturnType<Evictions['rejectionOf']> {
  // Pods with a start time are exempt, so that a kubelet restart does not reject pods that are already running.
  if (conditions.size === 0 || pod.status?.startTime !== undefined || isCritical(pod)) return undefined;
  const isOnlyMemory = conditions.size === 1 && conditions.has('MemoryPressure');
  const taint = { key: 'node.kubernetes.io/memory-pressure', effect: 'NoSchedule' };
  const isUsed = qosClassOf(pod.spec) !== 'BestEffort' || tolerates(pod.spec.tolerations ?? [], taint);
  if (isOnlyMemory && isUsed) return undefined;
  return { reason, message: `The node had condition: [${[...conditions].join(' ')}]. ` };
}
