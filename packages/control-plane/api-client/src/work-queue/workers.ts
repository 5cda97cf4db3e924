/**
 * Runs workers that take keys from a work queue and reconcile them, with at most `workers` reconciles running
 * concurrently.
 *
 * A failed reconcile is retried after the key's backoff, or after the delay that the server requests. Occasional
 * conflicts are normal and are not logged. Two kinds of error stop the workers instead: a fenced write, which means that
 * the leader's term has ended, and a failed assertion, which is a bug.
 */
import { setMaxListeners } from 'node:events';
import { AssertionFailure, OperatingError, errorMessageOf, isRecord, silentLogger } from '@flotilla/base';
import type { LogSink } from '../log-sink.ts';
import { ApiError, isConflict, isLeaderFenced, isTooManyRequests } from '../transport/errors.ts';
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
  /**
   * Called after each reconcile. The key is not reconciled again until the promise resolves, but its worker is free for
   * other keys. The promise must not reject.
   */
  readonly holdKey?: ((key: string) => Promise<void>) | undefined;
  /** Called for each failed reconcile that will be retried. */
  readonly onFailure?: (() => void) | undefined;
}

/** A failure counts as persistent after this many retries, which take about a second with the default backoff. */
const persistentRetries = 8;

/**
 * Runs the workers. Resolves after the signal is aborted or the queue is closed, once every running reconcile has
 * returned. Rejects if a reconcile fails because the leader was deposed, or because of a failed assertion.
 */
export async function runWorkers(queue: WorkQueue, options: WorkersOptions): Promise<void> {
  const { workers, reconcile, holdKey, onFailure, logger = silentLogger } = options;
  const stop = new AbortController();
  const signal = AbortSignal.any([options.signal, stop.signal]);
  // Remove the listener limit, because every API call in flight adds a listener to this signal.
  setMaxListeners(0, signal);
  let failure: Error | undefined;
  let running = 0;
  let hasWarnedOfResult = false;
  let onEnd = (): void => undefined;

  const reconcileOne = async (key: string): Promise<void> => {
    try {
      const result: unknown = await reconcile(key, signal);
      queue.forget(key);
      if (isRequeue(result)) queue.addAfter(key, result.requeueAfterMs);
      else if (result && !hasWarnedOfResult) {
        hasWarnedOfResult = true;
        logger.warn('ignoring the result of reconcile: return nothing, or { requeueAfterMs } with a number', { key });
      }
    } catch (error) {
      if (isLeaderFenced(error) || error instanceof AssertionFailure) {
        // Aborting stops the other workers too, because nothing may be written after a lost leadership or a failed
        // assertion.
        failure ??= error;
        return stop.abort();
      }
      if (signal.aborted) return;
      onFailure?.();
      logFailure(logger, error, { key, retries: queue.retries(key) });
      const retryAfterMs = isTooManyRequests(error) ? (error.status.details?.retryAfterSeconds ?? 0) * 1000 : 0;
      if (retryAfterMs > 0) queue.addAfter(key, retryAfterMs);
      else queue.addRateLimited(key);
    } finally {
      if (holdKey) void holdKey(key).then(() => queue.done(key));
      else queue.done(key);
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

export function isRequeue(result: unknown): result is Requeue {
  return isRecord(result) && typeof result['requeueAfterMs'] === 'number' && !Number.isNaN(result['requeueAfterMs']);
}

/** Logs a bug with its stack at once. An operating error gets its stack, and a conflict is logged, if it persists. */
function logFailure(logger: LogSink, error: unknown, fields: { readonly key: string; readonly retries: number }): void {
  const isRoutine =
    fields.retries < persistentRetries && (error instanceof ApiError || error instanceof OperatingError);
  if (isRoutine && isConflict(error)) return;
  logger.warn('reconcile failed', {
    ...fields,
    ...(isRoutine ? { reason: errorMessageOf(error) } : describeFailure(error)),
  });
}

/** Returns the log fields of an error. They are strings, because not every logger can print an Error. */
export function describeFailure(error: unknown): Readonly<Record<string, string | undefined>> {
  const reason = errorMessageOf(error);
  if (!(error instanceof Error)) return { reason };
  // The stack repeats the raw message, from which `errorMessageOf` may have removed a credential.
  const stack = error.stack?.replace(error.message, () => reason);
  return { reason, stack, ...(error.cause !== undefined && { cause: errorMessageOf(error.cause) }) };
}
