/** Defines the scheduler's Prometheus metrics, which have the same names as kube-scheduler's. */
import { type Pod, isFinished, parseQuantity, podResources } from '@flotilla/api';
import { type Metric, type Metrics, exponentialBuckets, buildGauge } from '@flotilla/base/metrics';
import type { Stopwatch } from './framework/stopwatch.ts';
import type { MoveCause, QueueSizes } from './queue/scheduling-queue.ts';

export type AttemptResult = 'scheduled' | 'unschedulable' | 'error';

export interface SchedulerMetrics {
  /** Registers the function that returns the queue sizes when the metrics are scraped. */
  watchQueue(sizes: () => QueueSizes): void;
  /** Records that a pod entered one of the scheduling queues, such as active or backoff. */
  queued(place: keyof QueueSizes, cause: MoveCause): void;
  /** Records the time that it took to choose a node, or to find that none fits. */
  decided(seconds: number): void;
  /**
   * Returns true if the attempt that starts at `nowMs` (monotonic clock) should be sampled for the latency of each
   * extension point.
   */
  takesSample(nowMs: number): boolean;
  attempted(result: AttemptResult, profile: string, seconds: number, stopwatch: Stopwatch | undefined): void;
  /** Records that a pod was bound, with the number of attempts and the seconds since the pod was queued. */
  placed(attempts: number, seconds: number): void;
  preempted(victims: number): void;
}

const attemptBuckets = exponentialBuckets({ start: 0.001, factor: 2, count: 15 });

/**
 * Maps the cause of a queue move to the value of the `event` metric label. Unlike kube-scheduler, this uses one value
 * for all kinds of storage object.
 */
const eventLabels: Readonly<Record<MoveCause, string>> = {
  podAdded: 'UnschedulablePodAdd',
  podChanged: 'UnschedulablePodUpdate',
  podGroupChanged: 'PodGroupUpdate',
  devicesChanged: 'ResourceClaimUpdate',
  attemptFailed: 'ScheduleAttemptFailure',
  backoffOver: 'BackoffComplete',
  waitedLongest: 'UnschedulableTimeout',
  nodeAdded: 'NodeAdd',
  nodeRemoved: 'NodeDelete',
  nodeTaintsChanged: 'NodeUpdateNodeTaint',
  nodeSchedulableChanged: 'NodeUpdateNodeTaint',
  nodeLabelsChanged: 'NodeUpdateNodeLabel',
  nodeAllocatableChanged: 'NodeUpdateNodeAllocatable',
  nodeFeaturesChanged: 'NodeUpdateNodeDeclaredFeature',
  podPlaced: 'AssignedPodAdd',
  podRemoved: 'AssignedPodDelete',
  namespaceLabelsChanged: 'NamespaceUpdate',
  storageChanged: 'StorageUpdate',
};

/**
 * The minimum interval between two scheduling attempts for which the duration of each extension point is measured. In a
 * quiet cluster every attempt is measured; during a burst only a few are.
 */
const sampleEveryMs = 100;

const statusLabels = { scheduled: 'Success', unschedulable: 'Unschedulable', error: 'Error' } as const;

/**
 * Returns the duration and the `status` label for each extension point of an attempt. The point that ended the attempt
 * gets the attempt's status, as does a PostFilter that nominated no node. All other points get `Success`.
 */
function timesOf(stopwatch: Stopwatch, result: AttemptResult) {
  const spent = [...stopwatch.stop()];
  const [ending] = spent.findLast(([point]) => point !== 'PostFilter' && point !== 'Unreserve') ?? [];
  return spent.map(([point, ms]) => ({
    point,
    status: point === ending || (point === 'PostFilter' && !stopwatch.hasNominated) ? statusLabels[result] : 'Success',
    seconds: ms / 1000,
  }));
}

const noSizes: QueueSizes = { active: 0, backoff: 0, unschedulable: 0, gated: 0 };

function register(metrics: Metrics) {
  return {
    incoming: metrics.counter({
      name: 'scheduler_queue_incoming_pods_total',
      help: 'Number of pods added to scheduling queues, by event and queue.',
      labels: ['queue', 'event'],
    }),
    attempts: metrics.counter({
      name: 'scheduler_schedule_attempts_total',
      help: 'Number of attempts to schedule pods, by result.',
      labels: ['result', 'profile'],
    }),
    attemptSeconds: metrics.histogram({
      name: 'scheduler_scheduling_attempt_duration_seconds',
      help: 'Scheduling attempt latency in seconds, until the pod is bound or requeued.',
      labels: ['result', 'profile'],
      buckets: attemptBuckets,
    }),
    decisionSeconds: metrics.histogram({
      name: 'scheduler_scheduling_algorithm_duration_seconds',
      help: 'Scheduling algorithm latency in seconds.',
      buckets: attemptBuckets,
    }),
    pointSeconds: metrics.histogram({
      name: 'scheduler_framework_extension_point_duration_seconds',
      help: 'Latency of all plugins of an extension point in seconds, sampled.',
      labels: ['extension_point', 'status', 'profile'],
      buckets: exponentialBuckets({ start: 0.0001, factor: 2, count: 12 }),
    }),
    triesNeeded: metrics.histogram({
      name: 'scheduler_pod_scheduling_attempts',
      help: 'Number of attempts to successfully schedule a pod.',
      buckets: [1, 2, 4, 8, 16],
    }),
    waits: metrics.histogram({
      name: 'scheduler_pod_scheduling_sli_duration_seconds',
      help: 'Latency in seconds from when a pod enters the queue until it is bound.',
      labels: ['attempts'],
      buckets: exponentialBuckets({ start: 0.01, factor: 2, count: 20 }),
    }),
    preemptions: metrics.counter({ name: 'scheduler_preemption_attempts_total', help: 'Total preemption attempts.' }),
    victims: metrics.histogram({
      name: 'scheduler_preemption_victims',
      help: 'Number of selected preemption victims.',
      buckets: [1, 2, 4, 8, 16, 32, 64],
    }),
  };
}

export function schedulerMetrics(metrics: Metrics): SchedulerMetrics {
  const {
    incoming,
    attempts,
    attemptSeconds,
    decisionSeconds,
    pointSeconds,
    triesNeeded,
    waits,
    preemptions,
    victims,
  } = register(metrics);
  let sampledMs = -Infinity;
  let sizes = (): QueueSizes => noSizes;
  metrics.collect(() => {
    const queues = ['active', 'backoff', 'unschedulable', 'gated'] as const;
    const samples = queues.map((queue) => ({ labels: { queue }, value: sizes()[queue] }));
    return [buildGauge('scheduler_pending_pods', 'Number of pending pods, by queue.', samples)];
  });
  return {
    watchQueue(read) {
      sizes = read;
    },
    queued: (place, cause) => incoming.with(place === 'gated' ? 'unschedulable' : place, eventLabels[cause]).add(),
    takesSample(nowMs) {
      if (nowMs - sampledMs < sampleEveryMs) return false;
      sampledMs = nowMs;
      return true;
    },
    attempted(result, profile, seconds, stopwatch) {
      attempts.with(result, profile).add();
      attemptSeconds.with(result, profile).observe(seconds);
      if (!stopwatch) return;
      for (const { point, status, seconds: spent } of timesOf(stopwatch, result)) {
        pointSeconds.with(point, status, profile).observe(spent);
      }
    },
    decided: (seconds) => decisionSeconds.with().observe(seconds),
    placed(tries, seconds) {
      triesNeeded.with().observe(tries);
      waits.with(tries < 15 ? String(tries) : '15+').observe(seconds);
    },
    preempted(count) {
      preemptions.with().add();
      victims.with().observe(count);
    },
  };
}

function unitOf(resource: string): string {
  if (resource === 'cpu') return 'cores';
  return /^(memory$|(ephemeral-)?storage$|hugepages-)/u.test(resource) ? 'bytes' : '';
}

/** Returns the request and limit gauges of all unfinished pods, which are served at `/metrics/resources`. */
export function podResourceMetrics(pods: readonly Pod[]): readonly Metric[] {
  const active = pods.filter((pod) => !isFinished(pod));
  const samplesOf = (side: 'requests' | 'limits') =>
    active.flatMap(({ metadata, spec }) => {
      const { nodeName: node = '', schedulerName: scheduler = '', priority = '' } = spec;
      const ofPod = {
        namespace: metadata.namespace ?? '',
        pod: metadata.name,
        node,
        scheduler,
        priority: String(priority),
      };
      return Object.entries(podResources(spec, side)).flatMap(([resource, quantity]) => {
        const value = Number(parseQuantity(quantity).nanos) / 1e9;
        return value > 0 ? { labels: { ...ofPod, resource, unit: unitOf(resource) }, value } : [];
      });
    });
  return [
    buildGauge('kube_pod_resource_request', 'Resource requests of each non-terminal pod.', samplesOf('requests')),
    buildGauge('kube_pod_resource_limit', 'Resource limits of each non-terminal pod.', samplesOf('limits')),
  ];
}
