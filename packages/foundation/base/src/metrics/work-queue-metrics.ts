/** Defines work queue metrics with the same names as those of client-go. */
import { buildGauge } from './exposition.ts';
import { type Metrics, exponentialBuckets } from './metrics.ts';

/** Callbacks that a work queue calls as keys are added, retried, dequeued and finished, in order to record metrics. */
export interface QueueObserver {
  added(): void;
  retried(): void;
  taken(waitedMs: number): void;
  done(workedMs: number): void;
}

interface QueueState {
  /** Number of waiting keys. */
  readonly size: number;
  /** Returns the milliseconds spent so far on each key that is being processed. */
  workingMs(): readonly number[];
}

export interface WorkQueueMetrics {
  /** Returns the observer to pass to the work queue with this name. */
  observer(name: string): QueueObserver;
  /** Exports gauges for a queue's depth and in-progress work until the returned function is called. */
  watch(name: string, queue: QueueState): () => void;
}

export function workQueueMetrics(metrics: Metrics): WorkQueueMetrics {
  const labels = ['name'] as const;
  const buckets = exponentialBuckets({ start: 1e-8, factor: 10, count: 10 });
  const adds = metrics.counter({ name: 'workqueue_adds_total', help: 'Keys added to the work queue.', labels });
  const retries = metrics.counter({ name: 'workqueue_retries_total', help: 'Keys added with a backoff.', labels });
  const waits = metrics.histogram({
    name: 'workqueue_queue_duration_seconds',
    help: 'Time that a key waits in the work queue, in seconds.',
    labels,
    buckets,
  });
  const work = metrics.histogram({
    name: 'workqueue_work_duration_seconds',
    help: 'Time that it takes to process a key, in seconds.',
    labels,
    buckets,
  });
  const queues = new Map<string, QueueState>();
  const each = (read: (queue: QueueState) => number) =>
    [...queues].map(([name, queue]) => ({ labels: { name }, value: read(queue) }));
  metrics.collect(() => [
    buildGauge(
      'workqueue_depth',
      'Current depth of the work queue.',
      each(({ size }) => size),
    ),
    buildGauge(
      'workqueue_unfinished_work_seconds',
      'Total time spent on the keys that are being processed.',
      each((queue) => queue.workingMs().reduce((sum, ms) => sum + ms, 0) / 1000),
    ),
    buildGauge(
      'workqueue_longest_running_processor_seconds',
      'Longest time spent on a key that is being processed.',
      each((queue) => Math.max(0, ...queue.workingMs()) / 1000),
    ),
  ]);
  return {
    observer: (name) => ({
      added: () => adds.with(name).add(),
      retried: () => retries.with(name).add(),
      taken: (waitedMs) => waits.with(name).observe(waitedMs / 1000),
      done: (workedMs) => work.with(name).observe(workedMs / 1000),
    }),
    watch(name, queue) {
      queues.set(name, queue);
      return () => void queues.delete(name);
    },
  };
}
