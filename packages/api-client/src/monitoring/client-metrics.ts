/** The metrics of client-go: those of its REST client and of its work queues. */
import { type Metrics, exponentialBuckets, gaugeOf } from '@flotilla/base/metrics';
import type { CallObserver } from '../transport/observed-transport.ts';
import type { QueueObserver, WorkQueue } from '../work-queue/work-queue.ts';

/** Returns the `onCall` of a client. @param server `https://host:port` */
export function clientMetrics(metrics: Metrics, server: string): CallObserver {
  const host = server.replace(/^\w+:\/\/|\/$/gu, '');
  const total = metrics.counter({
    name: 'rest_client_requests_total',
    help: 'Requests to the API server by status code, method and host, excluding watches.',
    labels: ['code', 'host', 'method'],
  });
  const duration = metrics.histogram({
    name: 'rest_client_request_duration_seconds',
    help: 'Latency of requests to the API server in seconds, excluding watches.',
    labels: ['host', 'verb'],
    buckets: [0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60],
  });
  return ({ method, code, seconds }) => {
    total.with(String(code ?? '<error>'), host, method).add();
    duration.with(host, method).observe(seconds);
  };
}

export interface WorkQueueMetrics {
  /** Returns the `observer` of a queue. */
  observer(name: string): QueueObserver;
  /** Reports the state of a queue until the returned function is called. */
  watch(name: string, queue: WorkQueue): () => void;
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
  const queues = new Map<string, WorkQueue>();
  const each = (read: (queue: WorkQueue) => number) =>
    [...queues].map(([name, queue]) => ({ labels: { name }, value: read(queue) }));
  metrics.collect(() => [
    gaugeOf(
      'workqueue_depth',
      'Current depth of the work queue.',
      each(({ size }) => size),
    ),
    gaugeOf(
      'workqueue_unfinished_work_seconds',
      'Total time spent on the keys that are being processed.',
      each((queue) => queue.workingMs().reduce((sum, ms) => sum + ms, 0) / 1000),
    ),
    gaugeOf(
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
