/**
 * Runs one leadership term of a controller. The term owns the controller's informers, work queues, background tasks and
 * Event recorder, and stops them all when it ends.
 *
 * Only the leader has caches. They are filled after the election by linearizable list calls, so they contain everything
 * that earlier leaders wrote. No worker starts before every cache has synced.
 */
import { setMaxListeners } from 'node:events';
import type { KubeObject } from '@flotilla/api';
import {
  type BackoffOptions,
  type Clock,
  type Logger,
  type TaskGroup,
  createTaskGroup,
  systemClock,
  within,
} from '@flotilla/base';
import type { WorkQueueMetrics } from '@flotilla/base/metrics';
import type { ApiClient, ResourceType } from '../client/client.ts';
import type { LeaderTerm } from '../election/leader-elector.ts';
import { type EventRecorder, createEventRecorder } from '../event-recorder.ts';
import { type Informer, type InformerOptions, createInformer, withoutManagedFields } from '../informer/informer.ts';
import { type WorkQueue, createWorkQueue } from '../work-queue/work-queue.ts';
import { type Reconcile, type WorkersOptions, runWorkers } from '../work-queue/workers.ts';
import type { ReconcileHealth } from './health.ts';

export interface QueueOptions extends Pick<WorkersOptions, 'holdKey'> {
  /** The `name` label of the queue's metrics. */
  readonly name: string;
  /** The maximum number of keys that are reconciled concurrently. */
  readonly workers: number;
  readonly reconcile: Reconcile;
  /** The delay before a failed key is retried. Default: from 5 ms, doubling up to 1,000 s. */
  readonly backoff?: BackoffOptions;
}

/**
 * The argument of a controller's `setup` function. Every informer, queue and task that is created through this object
 * is stopped when the leadership term ends.
 */
export interface ControllerTerm {
  /** The API client for this leadership term. Its writes fail once another replica has become the leader. */
  readonly client: ApiClient;
  readonly recorder: EventRecorder;
  readonly logger: Logger;
  readonly clock: Clock;
  /** A signal that is aborted when the leadership term ends. */
  readonly signal: AbortSignal;
  /** Runs background tasks until the term ends. A task that throws stops the controller. */
  readonly tasks: TaskGroup;
  /**
   * Starts an informer. Unless `options` has a `transform`, the informer strips `managedFields` from the objects that
   * it caches.
   */
  informer<T extends KubeObject>(kind: ResourceType<T>, options?: InformerOptions<T>): Informer<T>;
  /** Creates a work queue. Its workers start when `setup` has returned and all informers have synced. */
  queue(options: QueueOptions): WorkQueue;
  /** Resolves when the informers that were started so far have synced. */
  waitForSync(): Promise<void>;
}

/**
 * A function that creates a controller's informers and work queues. It is called each time this replica becomes the
 * leader.
 */
export type ControllerSetup = (term: ControllerTerm) => void | Promise<void>;

export interface TermOptions {
  readonly setup: ControllerSetup;
  /** The `source.component` of Events. */
  readonly eventSource: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly queueMetrics?: WorkQueueMetrics | undefined;
  readonly health?: ReconcileHealth | undefined;
  /** Called when all informers have synced, just before the workers start. */
  readonly onSynced?: () => void;
  /**
   * A signal that is aborted when the whole controller shuts down. In that case the leader still holds its lease, so it
   * writes its pending Events before the term ends.
   */
  readonly shutdown?: AbortSignal;
}

const eventFlushTimeoutMs = 2000;

/**
 * Runs one leadership term until `leader.signal` is aborted. Rejects with the first error from `setup`, a task or a
 * worker, such as a write that was rejected because this replica is no longer the leader.
 */
export async function runTerm(leader: Pick<LeaderTerm, 'client' | 'signal'>, options: TermOptions): Promise<void> {
  const { client } = leader;
  const { clock, logger, queueMetrics, health } = options;
  const tasks = createTaskGroup();
  const { signal } = tasks;
  setMaxListeners(0, signal);
  const recorder = createEventRecorder({ client, component: options.eventSource, clock, logger });
  const informers: Pick<Informer<KubeObject>, 'waitForSync'>[] = [];
  const cleanups: (() => void)[] = [];
  let startWorkers = (): void => undefined;
  const workersMayStart = new Promise<void>((resolve) => (startWorkers = resolve));

  const term: ControllerTerm = {
    client,
    recorder,
    logger,
    clock,
    signal,
    tasks,
    informer(kind, own) {
      const informer = createInformer(client, kind, { clock, logger, transform: withoutManagedFields, ...own });
      informer.start(tasks);
      informers.push(informer);
      return informer;
    },
    queue({ name, workers, reconcile, backoff, holdKey }) {
      const observer = queueMetrics?.observer(name);
      const queue = createWorkQueue({ clock, ...(backoff && { backoff }), ...(observer && { observer }) });
      cleanups.push(() => queue.close());
      if (queueMetrics) cleanups.push(queueMetrics.watch(name, queue));
      tasks.run(`workers of ${name}`, async () => {
        await workersMayStart;
        const tracked: Reconcile = health ? (key, ended) => health.track(key, () => reconcile(key, ended)) : reconcile;
        const onFailure = (): void => health?.countFailure();
        await runWorkers(queue, { workers, reconcile: tracked, holdKey, onFailure, signal, logger });
      });
      return queue;
    },
    async waitForSync() {
      await Promise.all(informers.map((informer) => informer.waitForSync(signal)));
    },
  };

  if (leader.signal.aborted) return;
  const end = (): void => void tasks.close();
  leader.signal.addEventListener('abort', end, { once: true });
  // If the term ends before the caches have synced, unblock the workers that are still waiting to start, so that their
  // tasks can return.
  signal.addEventListener('abort', () => startWorkers(), { once: true });
  tasks.run('setup', async () => {
    await options.setup(term);
    await term.waitForSync();
    options.onSynced?.();
    startWorkers();
  });
  try {
    await tasks.stopped;
  } catch (error) {
    // The task group wraps a task's error, so unwrap it. The elector needs the original error to recognize a fenced
    // write, which means that the leadership was lost.
    throw error instanceof Error ? error.cause : error;
  } finally {
    leader.signal.removeEventListener('abort', end);
    await tasks.close();
    for (const cleanup of cleanups) cleanup();
    if (options.shutdown?.aborted)
      await within(recorder.flush(), { clock: systemClock, timeoutMs: eventFlushTimeoutMs });
    recorder.close();
  }
}
