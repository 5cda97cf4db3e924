/**
 * One term of a controller's leader: its informers, work queues, background tasks and Events, which all end with the term.
 *
 * Only the leader has caches. They are listed after its election, and lists are linearizable, so they show all that earlier leaders
 * wrote. No worker starts before every cache has synced.
 */
import { setMaxListeners } from 'node:events';
import type { KubeObject } from '@flotilla/api';
import {
  type BackoffOptions,
  type Clock,
  type Logger,
  type TaskGroup,
  createTaskGroup,
  sleep,
  systemClock,
} from '@flotilla/base';
import type { WorkQueueMetrics } from '@flotilla/base/metrics';
import type { ApiClient, ResourceType } from '../client/client.ts';
import type { LeaderTerm } from '../election/leader-elector.ts';
import { type EventRecorder, createEventRecorder } from '../event-recorder.ts';
import { type Informer, type InformerOptions, createInformer, withoutManagedFields } from '../informer/informer.ts';
import { type WorkQueue, createWorkQueue } from '../work-queue/work-queue.ts';
import { type Reconcile, runWorkers } from '../work-queue/workers.ts';

export interface QueueOptions {
  /** The `name` label of the queue's metrics. */
  readonly name: string;
  /** The maximum number of keys that are reconciled at once. */
  readonly workers: number;
  readonly reconcile: Reconcile;
  /** The delay before a failed key is retried. Default: from 5 ms, doubling up to 1,000 s. */
  readonly backoff?: BackoffOptions;
}

/** The argument of a controller's `setup`. Everything that is created through it is stopped when the term ends. */
export interface ControllerTerm {
  /** The client of this term. Its writes fail once another replica leads. */
  readonly client: ApiClient;
  readonly recorder: EventRecorder;
  readonly logger: Logger;
  readonly clock: Clock;
  /** Aborted when the term ends. */
  readonly signal: AbortSignal;
  /** Runs background tasks until the term ends. A task that throws stops the controller. */
  readonly tasks: TaskGroup;
  /** Starts an informer. Unless it has a `transform`, it caches objects without their `managedFields`. */
  informer<T extends KubeObject>(kind: ResourceType<T>, options?: InformerOptions<T>): Informer<T>;
  /** Creates a work queue. Its workers start when `setup` has returned and all informers have synced. */
  queue(options: QueueOptions): WorkQueue;
  /** Resolves when the informers that were started so far have synced. */
  waitForSync(): Promise<void>;
}

/** Creates the informers and queues of a term. It is called each time this replica becomes the leader. */
export type ControllerSetup = (term: ControllerTerm) => void | Promise<void>;

export interface TermOptions {
  readonly setup: ControllerSetup;
  /** The `source.component` of Events. */
  readonly eventSource: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly queueMetrics?: WorkQueueMetrics | undefined;
  /** Called when the workers start. */
  readonly onSynced?: () => void;
  /** Aborted when the whole controller shuts down. The leader then still holds its lease, and writes its pending Events. */
  readonly shutdown?: AbortSignal;
}

const eventFlushTimeoutMs = 2000;

/** Runs until the term's signal is aborted. Rejects with the first failure of `setup`, a task or a worker, such as a lost fence. */
export async function runTerm(leader: Pick<LeaderTerm, 'client' | 'signal'>, options: TermOptions): Promise<void> {
  const { client } = leader;
  const { clock, logger, queueMetrics } = options;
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
    queue({ name, workers, reconcile, backoff }) {
      const observer = queueMetrics?.observer(name);
      const queue = createWorkQueue({ clock, ...(backoff && { backoff }), ...(observer && { observer }) });
      cleanups.push(() => queue.close());
      if (queueMetrics) cleanups.push(queueMetrics.watch(name, queue));
      tasks.run(`workers of ${name}`, async () => {
        await workersMayStart;
        await runWorkers(queue, { workers, reconcile, signal, logger });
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
  // Workers that never started must return too.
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
    // The group wraps a task's failure. The elector must see the original to recognize a lost fence.
    throw error instanceof Error ? error.cause : error;
  } finally {
    leader.signal.removeEventListener('abort', end);
    await tasks.close();
    for (const cleanup of cleanups) cleanup();
    if (options.shutdown?.aborted) await flushEvents(recorder);
    recorder.close();
  }
}

async function flushEvents(recorder: EventRecorder): Promise<void> {
  const flushed = new AbortController();
  await Promise.race([recorder.flush(), sleep(systemClock, eventFlushTimeoutMs, flushed.signal)]);
  flushed.abort();
}
