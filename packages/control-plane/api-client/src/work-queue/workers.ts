/**
 * Runs workers that take keys from a work queue and reconcile them, with at most `workers` reconciles running
 * concurrently.
 *
 * A failed reconcile is retried after the key's backoff, or after the delay that the server requests. Conflicts are
 * normal and are not logged. Two kinds of error stop the workers instead: a fenced write, which means that the leader's
 * term has ended, and a failed assertion, which is a bug.
 */
import { setMaxListeners } from 'node:events';
import { AssertionFailure, errorMessageOf, silentLogger } from '@flotilla/base';
import type { LogSink } from '../log-sink.ts';
import { isConflict, isLeaderFenced, isTooManyRequests } from '../transport/errors.ts';
import type { WorkQueue } from './work-queue.ts';

/** Requests another reconcile of the key after a delay. */
export interface Requeue {
  readonly requeueAfterMs: number;
}

export type Reconcile = (key: string, signal: AbortSignal) => Promise<Requeue | undefined | void>;

export interface WorkersOptions {
  readonly workers: number;
  readonly reconcile: Reconcile;
  readonly signal: AbortSignal;
  readonly logger?: LogSink;
}

/**
 * Runs the workers. Resolves after the signal is aborted or the queue is closed, once every running reconcile has
 * returned. Rejects if a reconcile fails because the leader was deposed, or because of a failed assertion.
 */
export async function runWorkers(queue: WorkQueue, options: WorkersOptions): Promise<void> {
  const { workers, reconcile, logger = silentLogger } = options;
  const stop = new AbortController();
  const signal = AbortSignal.any([options.signal, stop.signal]);
  // Remove the listener limit, because every API call in flight adds a listener to this signal.
  setMaxListeners(0, signal);
  let failure: Error | undefined;
  let running = 0;
  let onEnd = (): void => undefined;

  const reconcileOne = async (key: string): Promise<void> => {
    try {
      const requeue = await reconcile(key, signal);
      queue.forget(key);
      if (requeue) queue.addAfter(key, requeue.requeueAfterMs);
    } catch (error) {
      if (isLeaderFenced(error) || error instanceof AssertionFailure) {
        // Aborting stops the other workers too, because nothing may be written after a lost leadership or a failed
        // assertion.
        failure ??= error;
        return stop.abort();
      }
      if (signal.aborted) return;
      if (!isConflict(error))
        logger.warn('reconcile failed', { key, reason: errorMessageOf(error), retries: queue.retries(key) });
      const retryAfterMs = isTooManyRequests(error) ? (error.status.details?.retryAfterSeconds ?? 0) * 1000 : 0;
      if (retryAfterMs > 0) queue.addAfter(key, retryAfterMs);
      else queue.addRateLimited(key);
    } finally {
      queue.done(key);
      running--;
      onEnd();
    }
  };
  const oneEnds = (): Promise<void> => new Promise((resolve) => (onEnd = resolve));

  // A single loop dispatches all keys, so idle workers use no resources.
  for (let key = await queue.next(signal); key !== undefined; key = await queue.next(signal)) {
    if (signal.aborted) {
      queue.done(key);
      break;
    }
    running++;
    void reconcileOne(key);
    if (running >= workers) await oneEnds();
  }
  for (let left = running; left > 0; left = running) await oneEnds();
  if (failure) throw failure;
}
