/**
 * Defines the metrics of the kubelet itself (`/metrics`) and of its probes (`/metrics/probes`), with the same names as
 * in Kubernetes.
 */
import { type ContainerStatus, type Pod, type PodStatus, type VolumeStats, gitVersion } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import {
  type Metric,
  type Metrics,
  buildInfo,
  buildCounter,
  defaultBuckets,
  formatExposition,
  buildGauge,
  processMetrics,
} from '@flotilla/base/metrics';
import type { RuntimeService } from '@flotilla/cri';
import type { PodIdentity } from '../pod/pod-identity.ts';
import type { ProbeCount } from '../probe/prober.ts';
import { createVolumeMetrics } from '../volume/volume-metrics.ts';

export interface PodProbeCount extends ProbeCount {
  readonly pod: PodIdentity;
}

export interface KubeletState {
  readonly nodeName: string;
  readonly runtime: RuntimeService;
  readonly clock: Clock;
}

export type KubeletMetrics = ReturnType<typeof kubeletMetrics>;

export function kubeletMetrics(metrics: Metrics, { nodeName, runtime, clock }: KubeletState) {
  metrics.collect(() => [
    ...processMetrics(),
    buildInfo(gitVersion),
    buildGauge('kubelet_node_name', 'Always 1; the label names the node', [{ labels: { node: nodeName }, value: 1 }]),
  ]);
  // Ignore runtime errors here, so that `/metrics` is still served while the runtime is down and can show the runtime's
  // error counter.
  metrics.collect(() => runningMetrics(runtime).catch(() => []));
  return {
    volumes: createVolumeMetrics(metrics, clock),
    timeRelist: relistTimer(metrics, clock),
    countTerminations: terminationCounter(metrics),
    userNamespaced: userNamespaceCounters(metrics),
    podSyncs: metrics.histogram({
      name: 'kubelet_pod_worker_duration_seconds',
      help: 'Duration of the sync of one pod in seconds',
      labels: ['operation_type'],
      buckets: defaultBuckets,
    }),
    podStarts: metrics.histogram({
      name: 'kubelet_pod_start_duration_seconds',
      help: 'Time from first seeing a pod until it runs, in seconds',
      buckets: [
        0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800, 2700, 3600,
      ],
    }),
    evictions: metrics.counter({
      name: 'kubelet_evictions',
      help: 'Pods evicted under node pressure, by signal',
      labels: ['eviction_signal'],
    }),
  };
}

/** Returns functions that count the attempts to start a pod's containers, and their failures, if it has `hostUsers: false`. */
function userNamespaceCounters(metrics: Metrics) {
  const counter = (name: string, help: string) => {
    const total = metrics.counter({ name, help }).with();
    return ({ spec }: Pod): void => total.add(spec.hostUsers === false ? 1 : 0);
  };
  return {
    countStart: counter('kubelet_started_user_namespaced_pods_total', 'Attempts to start a pod with a user namespace'),
    countFailure: counter('kubelet_started_user_namespaced_pods_errors_total', 'Failures of those attempts'),
  };
}

const statusLists = {
  container: 'containerStatuses',
  init_container: 'initContainerStatuses',
  ephemeral_container: 'ephemeralContainerStatuses',
} as const;

/** Returns a function that counts the container exits that a pod's new status shows, and its previous one did not. */
function terminationCounter(metrics: Metrics) {
  const counter = metrics.counter({
    name: 'kubelet_terminated_containers_total',
    help: 'Cumulative number of container exits',
    labels: ['container_type', 'exit_code', 'reason'],
  });
  const exitsOf = (statuses: readonly ContainerStatus[] = []) =>
    statuses.flatMap(({ state, lastState }) => [lastState?.terminated ?? [], state?.terminated ?? []].flat());
  return (before: PodStatus, after: PodStatus): void => {
    for (const [type, list] of Object.entries(statusLists)) {
      const known = new Set(exitsOf(before[list]).map(({ containerID }) => containerID));
      const exits = exitsOf(after[list]).filter(({ containerID }) => !known.has(containerID));
      for (const { exitCode, reason = '' } of exits) counter.with(type, String(exitCode), reason).add();
    }
  };
}

/**
 * Returns a function that times a relist for the PLEG metrics. As with Kubernetes' evented PLEG, changes arrive as
 * events, and a relist is only an infrequent periodic listing of the runtime's pods.
 */
function relistTimer(metrics: Metrics, clock: Clock) {
  const histogram = (name: string, help: string) => metrics.histogram({ name, help, buckets: defaultBuckets }).with();
  const durations = histogram('kubelet_pleg_relist_duration_seconds', 'Duration of a relist of pods in seconds');
  const intervals = histogram('kubelet_pleg_relist_interval_seconds', 'Interval between relists in seconds');
  let previousMs: number | undefined;
  return <T>(relist: () => Promise<T>): Promise<T> => {
    const startedMs = clock.monotonicMs();
    if (previousMs !== undefined) intervals.observe((startedMs - previousMs) / 1000);
    previousMs = startedMs;
    return relist().finally(() => durations.observe((clock.monotonicMs() - startedMs) / 1000));
  };
}

async function runningMetrics(runtime: RuntimeService): Promise<readonly Metric[]> {
  const [{ items: sandboxes }, { containers }] = await Promise.all([
    runtime.listPodSandbox({}),
    runtime.listContainers({}),
  ]);
  const running = new Set(
    sandboxes.filter(({ state }) => state === 'SANDBOX_READY').map(({ metadata }) => metadata.uid),
  );
  const byState = ['created', 'running', 'exited'].map((name) => ({
    labels: { container_state: name },
    value: containers.filter(({ state }) => state === `CONTAINER_${name.toUpperCase()}`).length,
  }));
  return [
    buildGauge('kubelet_running_containers', 'Containers by their state', byState),
    buildGauge('kubelet_running_pods', 'Pods that have a running sandbox', running.size),
  ];
}

const volumeGauges = [
  ['available_bytes', 'availableBytes', 'Available bytes of the volume'],
  ['capacity_bytes', 'capacityBytes', 'Capacity of the volume in bytes'],
  ['used_bytes', 'usedBytes', 'Used bytes of the volume'],
  ['inodes', 'inodes', 'Maximum number of inodes of the volume'],
  ['inodes_free', 'inodesFree', 'Free inodes of the volume'],
  ['inodes_used', 'inodesUsed', 'Used inodes of the volume'],
] as const;

/**
 * Returns the `kubelet_volume_stats_*` metrics. A PersistentVolumeClaim that several pods use is reported only once.
 */
export function volumeMetrics(volumes: readonly VolumeStats[]): readonly Metric[] {
  const claims = new Map<string, { readonly labels: Record<string, string>; readonly stats: VolumeStats }>();
  for (const stats of volumes) {
    if (!stats.pvcRef) continue;
    const { namespace, name } = stats.pvcRef;
    claims.set(`${namespace}/${name}`, { labels: { namespace, persistentvolumeclaim: name }, stats });
  }
  if (claims.size === 0) return [];
  return volumeGauges.map(([name, field, help]) => {
    const samples = [...claims.values()].map(({ labels, stats }) => ({ labels, value: stats[field] }));
    return buildGauge(`kubelet_volume_stats_${name}`, help, samples);
  });
}

export function probeMetrics(counts: readonly PodProbeCount[]): string {
  const samples = counts.map(({ pod, container, kind, result, count }) => ({
    labels: { container, namespace: pod.namespace, pod: pod.name, pod_uid: pod.uid, probe_type: kind, result },
    value: count,
  }));
  return formatExposition([buildCounter('prober_probe_total', 'Cumulative number of probes by result', samples)]);
}
