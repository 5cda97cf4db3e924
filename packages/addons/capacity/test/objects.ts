/** Builders for the pods, autoscalers and usage histories that the capacity add-on's unit tests use. */
import { type Container, type ContainerStatus, type Pod, type PodStatus, timestamp } from '@flotilla/api';
import type { UsageHistory, VerticalPodAutoscaler } from '@flotilla/capacity';

export const [minuteMs, hourMs, dayMs, mebibyte] = [60_000, 3_600_000, 86_400_000, 2 ** 20];
export const nowMs = Date.parse('2026-01-01T12:00:00Z');
export const minutesAgo = (minutes: number): string => timestamp(nowMs - minutes * minuteMs);

/** Returns a copy of the value after a JSON round trip, with every number rounded to two decimals. */
export function rounded(value: unknown): unknown {
  const round = (_: string, one: unknown) => (typeof one === 'number' ? Math.round(one * 100) / 100 : one);
  return value === undefined ? undefined : JSON.parse(JSON.stringify(value, round));
}

export const ready: PodStatus = {
  phase: 'Running',
  conditions: [
    { type: 'PodScheduled', status: 'True' },
    { type: 'Ready', status: 'True' },
  ],
};

/** Returns a pod that is an hour old and runs on a node. A container's default name is `main`. */
export function pod(
  containers: readonly Partial<Container>[],
  status: PodStatus | null = ready,
  metadata: Partial<Pod['metadata']> = {},
): Pod {
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: 'shop', name: 'web-a', creationTimestamp: minutesAgo(60), ...metadata },
    spec: { nodeName: 'n1', containers: containers.map((one) => ({ name: 'main', image: 'i', ...one })) },
    ...(status && { status }),
  };
}

export function containerStatus(fields: Partial<ContainerStatus>): ContainerStatus {
  return { name: 'main', image: 'i', imageID: '', ready: false, restartCount: 0, ...fields };
}

export const exit = (reason: string, minutes: number) => ({
  terminated: { reason, exitCode: 137, finishedAt: minutesAgo(minutes) },
});

/** Returns a VerticalPodAutoscaler that was created a day ago and targets the Deployment `web`. */
export function autoscaler(
  spec: Partial<VerticalPodAutoscaler['spec']> = {},
  status?: VerticalPodAutoscaler['status'],
): VerticalPodAutoscaler {
  return {
    apiVersion: 'autoscaling.k8s.io/v1',
    kind: 'VerticalPodAutoscaler',
    metadata: { namespace: 'shop', name: 'web', generation: 3, creationTimestamp: minutesAgo(24 * 60) },
    spec: { targetRef: { kind: 'Deployment', name: 'web' }, ...spec },
    ...(status && { status }),
  };
}

/**
 * Returns a usage history that covers ten years and was last sampled at `nowMs`. CPU has a mean of 100m and a standard
 * deviation of 10m, and the memory peak is 1,000 MiB.
 */
export function history(fields: Partial<UsageHistory> = {}): UsageHistory {
  const memoryPeak = { value: 1000 * mebibyte, heldUntilMs: nowMs + dayMs };
  return {
    observedMs: 3650 * dayMs,
    sampledAtMs: nowMs,
    cpuMean: 100,
    cpuVariance: 100,
    memoryMean: 0,
    memoryPeak,
    ...fields,
  };
}
