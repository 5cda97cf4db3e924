/** The scheduler's metrics, under kube-scheduler's names. */
import { type Pod, isFinished, parseQuantity, podResources } from '@flotilla/api';
import { Counter, Gauge, Histogram, Registry } from '@flotilla/base/metrics';
import type { Stopwatch } from './framework/stopwatch.ts';
import type { MoveCause, QueueSizes } from './queue/scheduling-queue.ts';

export type AttemptResult = 'scheduled' | 'unschedulable' | 'error';

export interface SchedulerMetrics {
  /** Sets the function that gives the sizes of the queue when the metrics are read. */
  watchQueue(sizes: () => QueueSizes): void;
  /** Records that a pod entered a part of the queue. */
  queued(place: keyof QueueSizes, cause: MoveCause): void;
  /** Records the time that it took to choose a node, or to find that none fits. */
  decided(seconds: number): void;
  /** Whether the attempt that begins at this monotonic time is to be timed by extension point. */
  takesSample(nowMs: number): boolean;
  attempted(result: AttemptResult, profile: string, seconds: number, stopwatch: Stopwatch | undefined): void;
  /** Records that a pod got its node: the attempts and the time since it was queued. */
  placed(attempts: number, seconds: number): void;
  preempted(victims: number): void;
}

const attemptBuckets = Array.from({ length: 15 }, (_none, i) => 0.0001 * 2 ** i);
/** The smallest bucket is 10 µs. */
const decisionBuckets = Array.from({ length: 15 }, (_none, i) => 0.00001 * 2 ** i);
const pointBuckets = Array.from({ length: 12 }, (_none, i) => 0.0001 * 2 ** i);
const waitBuckets = Array.from({ length: 20 }, (_none, i) => 0.01 * 2 ** i);

/** The values of the label `event`. kube-scheduler has a value for each kind of storage object. */
const eventLabels: Readonly<Record<MoveCause, string>> = {
  podAdded: 'UnschedulablePodAdd',
  podChanged: 'UnschedulablePodUpdate',
  attemptFailed: 'ScheduleAttemptFailure',
  backoffOver: 'BackoffComplete',
  waitedLongest: 'UnschedulableTimeout',
  nodeAdded: 'NodeAdd',
  nodeRemoved: 'NodeDelete',
  nodeTaintsChanged: 'NodeUpdateNodeTaint',
  nodeSchedulableChanged: 'NodeUpdateNodeTaint',
  nodeLabelsChanged: 'NodeUpdateNodeLabel',
  nodeAllocatableChanged: 'NodeUpdateNodeAllocatable',
  podPlaced: 'AssignedPodAdd',
  podRemoved: 'AssignedPodDelete',
  namespaceLabelsChanged: 'NamespaceUpdate',
  storageChanged: 'StorageUpdate',
};

/**
 * One attempt in each interval of this length is timed by extension point: each attempt of a quiet cluster, and few of
 * a burst.
 */
const sampleEveryMs = 100;

const statusLabels = { scheduled: 'Success', unschedulable: 'Unschedulable', error: 'Error' } as const;

/** The point that ended an attempt has the attempt's status, and so has a postFilter that found no node. The others succeeded. */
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

export function schedulerMetrics(registry: Registry): SchedulerMetrics {
  const registers = [registry];
  let sampledMs = -Infinity;
  let sizes = (): QueueSizes => noSizes;
  new Gauge({
    name: 'scheduler_pending_pods',
    help: 'Number of pending pods, by queue.',
    labelNames: ['queue'],
    registers,
    collect() {
      const { active, backoff, unschedulable, gated } = sizes();
      this.set({ queue: 'active' }, active);
      this.set({ queue: 'backoff' }, backoff);
      this.set({ queue: 'unschedulable' }, unschedulable);
      this.set({ queue: 'gated' }, gated);
    },
  });
  const incoming = new Counter({
    name: 'scheduler_queue_incoming_pods_total',
    help: 'Number of pods added to scheduling queues, by event and queue.',
    labelNames: ['queue', 'event'],
    registers,
  });
  const attempts = new Counter({
    name: 'scheduler_schedule_attempts_total',
    help: 'Number of attempts to schedule pods, by result.',
    labelNames: ['result', 'profile'],
    registers,
  });
  const attemptSeconds = new Histogram({
    name: 'scheduler_scheduling_attempt_duration_seconds',
    help: 'Scheduling attempt latency in seconds, until the pod is bound or requeued.',
    labelNames: ['result', 'profile'],
    buckets: attemptBuckets,
    registers,
  });
  const decisionSeconds = new Histogram({
    name: 'scheduler_scheduling_algorithm_duration_seconds',
    help: 'Scheduling algorithm latency in seconds.',
    buckets: decisionBuckets,
    registers,
  });
  const pointSeconds = new Histogram({
    name: 'scheduler_framework_extension_point_duration_seconds',
    help: 'Latency of all plugins of an extension point in seconds, sampled.',
    labelNames: ['extension_point', 'status', 'profile'],
    buckets: pointBuckets,
    registers,
  });
  const triesNeeded = new Histogram({
    name: 'scheduler_pod_scheduling_attempts',
    help: 'Number of attempts to successfully schedule a pod.',
    buckets: [1, 2, 4, 8, 16],
    registers,
  });
  const waits = new Histogram({
    name: 'scheduler_pod_scheduling_sli_duration_seconds',
    help: 'Latency in seconds from when a pod enters the queue until it is bound.',
    labelNames: ['attempts'],
    buckets: waitBuckets,
    registers,
  });
  const preemptions = new Counter({
    name: 'scheduler_preemption_attempts_total',
    help: 'Total preemption attempts.',
    registers,
  });
  const victims = new Histogram({
    name: 'scheduler_preemption_victims',
    help: 'Number of selected preemption victims.',
    buckets: [1, 2, 4, 8, 16, 32, 64],
    registers,
  });
  return {
    watchQueue(read) {
      sizes = read;
    },
    queued: (place, cause) =>
      incoming.inc({ queue: place === 'gated' ? 'unschedulable' : place, event: eventLabels[cause] }),
    takesSample(nowMs) {
      if (nowMs - sampledMs < sampleEveryMs) return false;
      sampledMs = nowMs;
      return true;
    },
    attempted(result, profile, seconds, stopwatch) {
      attempts.inc({ result, profile });
      attemptSeconds.observe({ result, profile }, seconds);
      if (!stopwatch) return;
      for (const { point, status, seconds: spent } of timesOf(stopwatch, result)) {
        pointSeconds.observe({ extension_point: point, status, profile }, spent);
      }
    },
    decided: (seconds) => decisionSeconds.observe(seconds),
    placed(tries, seconds) {
      triesNeeded.observe(tries);
      waits.observe({ attempts: tries < 15 ? String(tries) : '15+' }, seconds);
    },
    preempted(count) {
      preemptions.inc();
      victims.observe(count);
    },
  };
}

const podLabels = ['namespace', 'pod', 'node', 'scheduler', 'priority', 'resource', 'unit'];

function unitOf(resource: string): string {
  if (resource === 'cpu') return 'cores';
  return /^(memory$|(ephemeral-)?storage$|hugepages-)/u.test(resource) ? 'bytes' : '';
}

/** The page `/metrics/resources`. It has several lines for each pod, so it is made for one reading and not kept. */
export function podResourceMetrics(pods: readonly Pod[]): Registry {
  const registry = new Registry();
  for (const [name, side] of [
    ['kube_pod_resource_request', 'requests'],
    ['kube_pod_resource_limit', 'limits'],
  ] as const) {
    const help = `Resource ${side} of each non-terminal pod.`;
    const gauge = new Gauge({ name, help, labelNames: podLabels, registers: [registry] });
    for (const { metadata, spec } of pods.filter((pod) => !isFinished(pod))) {
      const { nodeName: node = '', schedulerName: scheduler = '', priority = '' } = spec;
      const ofPod = { namespace: metadata.namespace ?? '', pod: metadata.name, node, scheduler, priority };
      for (const [resource, quantity] of Object.entries(podResources(spec, side))) {
        const amount = Number(parseQuantity(quantity).nanos) / 1e9;
        if (amount > 0) gauge.set({ ...ofPod, resource, unit: unitOf(resource) }, amount);
      }
    }
  }
  return registry;
}
