/**
 * Runs the controllers for one leadership term. It waits until the caches contain all writes of earlier leaders, and
 * then runs every controller until the term ends. All controllers stop as soon as a write is rejected because
 * leadership was lost, or a controller hits a bug.
 */
import { setMaxListeners } from 'node:events';
import {
  type ApiClient,
  type LeaderTerm,
  type ObjectName,
  createEventRecorder,
  createWorkQueue,
  runWorkers,
} from '@flotilla/api-client';
import { type Clock, createLock, createPacer } from '@flotilla/base';
import type { Caches } from './caches/caches.ts';
import { createChangeFeed } from './framework/change-feed.ts';
import type { ControllerContext, ControllerDefinition } from './framework/controller.ts';
import type { HealthBoard } from './health/board.ts';

/**
 * Creates a client that authenticates as the given ServiceAccount. `issuer` is the client of the leadership term, and
 * the new client's writes must carry the same fencing token.
 */
export type ClientAs = (account: ObjectName, issuer: ApiClient) => ApiClient;

/** The parts of a controller's context that are reused across leadership terms. */
export type LastingContext = Pick<
  ControllerContext,
  'caches' | 'everyResource' | 'clock' | 'randomness' | 'logger' | 'settings' | 'metrics'
> & { readonly health: HealthBoard; readonly clientAs: ClientAs | undefined };

/** Maximum time spent starting controllers before yielding to the event loop, in milliseconds. */
const startsMaxMs = 2;

export async function runTerm(
  controllers: readonly ControllerDefinition[],
  context: LastingContext,
  term: LeaderTerm,
): Promise<void> {
  const { caches, everyResource, health, logger } = context;
  const failed = new AbortController();
  const signal = AbortSignal.any([term.signal, failed.signal]);
  // Disable the warning about too many listeners, because every cache that is still catching up adds a listener to this
  // signal.
  setMaxListeners(0, signal);
  const catchUp = async (some: Pick<Caches, 'waitForRevision'>): Promise<void> => {
    try {
      await health.whileCatchingUp(() => some.waitForRevision(term.electedRevision, signal));
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  };
  await catchUp(caches);
  if (signal.aborted) return;
  logger.info('caches are synced', { electedRevision: term.electedRevision });
  // Only controllers with `readsEverything` wait for the caches of all resources. The other controllers start without
  // them, so a broken custom resource cannot block those controllers.
  let everything: Promise<void> | undefined;
  const mayStart = createStartGate(context.clock);
  const run = async (definition: ControllerDefinition): Promise<void> => {
    try {
      if (definition.readsEverything) await (everything ??= catchUp(everyResource));
      await mayStart();
      if (!signal.aborted) await runController(definition, context, { ...term, signal });
    } catch (error) {
      failed.abort();
      throw error;
    }
  };
  const outcomes = await Promise.allSettled(controllers.map(run));
  const first = outcomes.find((outcome) => outcome.status === 'rejected');
  if (first) throw first.reason;
}

/**
 * Returns a function that resumes its callers one at a time, and periodically yields to the event loop in between.
 * Starting all controllers takes about 40 ms, and no request is sent until the event loop runs. Without yielding, the
 * Lease update and the first controllers' writes would wait until the last controller had started.
 */
function createStartGate(clock: Clock): () => Promise<void> {
  const [lock, pace] = [createLock(), createPacer(clock, startsMaxMs)];
  return () => lock(pace);
}

async function runController(
  definition: ControllerDefinition,
  context: LastingContext,
  term: LeaderTerm,
): Promise<void> {
  const { name, eventSource = name, serviceAccount, workers, batchesWrites, register } = definition;
  const { caches, clock, randomness, metrics } = context;
  const logger = context.logger.child({ controller: name });
  const observer = metrics.queues.observer(name);
  const queue = createWorkQueue({ clock, randomness, observer, backoff: { initialMs: 5, maxMs: 60_000 } });
  const manager = term.client;
  const account = serviceAccount === undefined ? undefined : { namespace: 'kube-system', name: serviceAccount };
  const own = account && context.clientAs?.(account, manager);
  const client = batchesWrites ? (own ?? manager).withBatchedWrites() : (own ?? manager);
  // Events are written with the controller manager's client, because the RBAC roles of some controllers do not permit
  // creating Events.
  const recorder = createEventRecorder({ client: manager, component: eventSource, clock, randomness, logger });
  const undos: (() => void)[] = [];
  const feed = createChangeFeed(caches, queue);
  const { enqueueOn } = feed;
  const atEnd = (undo: () => void): void => void undos.push(undo);
  const reconcile = register({ ...context, client, manager, recorder, logger, queue, enqueueOn, atEnd });
  const watched = context.health.watch(name, queue, reconcile);
  atEnd(watched.forget);
  atEnd(metrics.queues.watch(name, queue));
  const resyncErrors: unknown[] = [];
  feed.start((error) => {
    resyncErrors.push(error);
    // Closing the queue stops the workers.
    queue.close();
  });
  try {
    await runWorkers(queue, { workers, reconcile: watched.reconcile, signal: term.signal, logger });
    if (resyncErrors.length > 0) throw resyncErrors[0];
  } finally {
    feed.close();
    for (const undo of undos) undo();
    queue.close();
    recorder.close();
    own?.close();
  }
}
