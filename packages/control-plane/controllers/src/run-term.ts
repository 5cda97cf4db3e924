/**
 * One term: waits until the caches show all that earlier leaders wrote, then runs every controller until the term ends. The
 * first lost fence, or the first bug, stops them all.
 */
import { setMaxListeners } from 'node:events';
import { setImmediate as yieldTurn } from 'node:timers/promises';
import {
  type ApiClient,
  type LeaderTerm,
  type ObjectName,
  createEventRecorder,
  createWorkQueue,
  runWorkers,
} from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';
import type { Caches } from './caches/caches.ts';
import { createChangeFeed } from './framework/change-feed.ts';
import type { ControllerContext, ControllerDefinition } from './framework/controller.ts';
import type { HealthBoard } from './health/board.ts';

/** Opens a client that acts as the ServiceAccount. `issuer` is the term's own client, whose fence the new one must carry. */
export type ClientAs = (account: ObjectName, issuer: ApiClient) => ApiClient;

/** The parts of a controller's context that outlive a term. */
export type LastingContext = Pick<
  ControllerContext,
  'caches' | 'everyResource' | 'clock' | 'randomness' | 'logger' | 'settings' | 'metrics'
> & { readonly health: HealthBoard; readonly clientAs: ClientAs | undefined };

/** The time for which controllers are started in one turn of the event loop. */
const startsMaxMs = 2;

export async function runTerm(
  controllers: readonly ControllerDefinition[],
  context: LastingContext,
  term: LeaderTerm,
): Promise<void> {
  const { caches, everyResource, health, logger } = context;
  const failed = new AbortController();
  const signal = AbortSignal.any([term.signal, failed.signal]);
  // Every cache that is not new enough adds a listener to this signal.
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
  // Few controllers read everything. The others wait neither for those caches nor for a custom resource that is broken.
  let everything: Promise<void> | undefined;
  const takeTurn = createTurns(context.clock);
  const run = async (definition: ControllerDefinition): Promise<void> => {
    try {
      if (definition.readsEverything) await (everything ??= catchUp(everyResource));
      await takeTurn();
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
 * Lets its callers continue one after another, and yields to the event loop now and then. Starting all controllers
 * takes about 40 ms, and no request is sent within a turn. Without yielding, the Lease and the first controllers'
 * writes would wait for the last controller.
 */
function createTurns(clock: Clock): () => Promise<void> {
  let beganMs = clock.monotonicMs();
  let line = Promise.resolve();
  const yieldIfDue = async (): Promise<void> => {
    if (clock.monotonicMs() - beganMs < startsMaxMs) return;
    await yieldTurn();
    beganMs = clock.monotonicMs();
  };
  return () => (line = line.then(yieldIfDue));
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
  // Some roles do not allow events.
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
