/**
 * Tracks the health of each controller: the number of queued keys, the age of the oldest key, and the time of the last
 * successful reconcile. A controller is stuck if a key has been queued or in progress for two minutes and no reconcile
 * has finished in that time. A new leader whose caches have not synced after two minutes is also stuck.
 *
 * A failed reconcile counts as finished, so a controller whose reconciles all fail is not considered stuck. The reason
 * is that a single object that the API server rejects can cause this, and any user can create such an object.
 * `failingMs` reports this situation instead.
 */
import type { Reconcile, WorkQueue } from '@flotilla/api-client';
import type { Clock } from '@flotilla/base';

export interface ControllerHealth {
  readonly name: string;
  /** Number of keys waiting for a worker. */
  readonly depth: number;
  /** Number of keys being processed. */
  readonly working: number;
  /** Age of the oldest queued or in-progress key, in milliseconds; 0 if there is none. */
  readonly oldestMs: number;
  /** Time since the last successful reconcile, in milliseconds; undefined before the first one. */
  readonly sinceSuccessMs: number | undefined;
  /** How long reconciles have been failing continuously, in milliseconds; 0 if the last one succeeded. */
  readonly failingMs: number;
  readonly isStuck: boolean;
}

export interface HealthBoard {
  /**
   * Starts tracking the health of a controller.
   * @returns a wrapper to call instead of `reconcile`, which records when each call finishes and whether it succeeded,
   *   and `forget`, which stops the tracking
   */
  watch(name: string, queue: WorkQueue, reconcile: Reconcile): { readonly reconcile: Reconcile; forget(): void };
  /**
   * Runs `wait`, in which a new leader waits for its caches to sync, and reports it as a pseudo-controller named
   * `caches` until it finishes.
   */
  whileCatchingUp(wait: () => Promise<void>): Promise<void>;
  all(): readonly ControllerHealth[];
}

export const cachesName = 'caches';
const stuckAfterMs = 120_000;

interface Watched {
  readonly queue: Pick<WorkQueue, 'size' | 'working' | 'oldestMs'>;
  succeededAtMs?: number;
  failingSinceMs?: number | undefined;
  endedAtMs: number;
}

export function createHealthBoard(clock: Clock): HealthBoard {
  const watched = new Map<string, Watched>();
  return {
    watch(name, queue, reconcile) {
      const notes: Watched = { queue, endedAtMs: clock.monotonicMs() };
      watched.set(name, notes);
      return {
        async reconcile(key, signal) {
          try {
            const requeue = await reconcile(key, signal);
            notes.succeededAtMs = clock.monotonicMs();
            notes.failingSinceMs = undefined;
            return requeue;
          } catch (error) {
            notes.failingSinceMs ??= clock.monotonicMs();
            throw error;
          } finally {
            notes.endedAtMs = clock.monotonicMs();
          }
        },
        forget: () => void watched.delete(name),
      };
    },
    async whileCatchingUp(wait) {
      const startMs = clock.monotonicMs();
      const queue = {
        size: 0,
        working: 0,
        get oldestMs() {
          return clock.monotonicMs() - startMs;
        },
      };
      watched.set(cachesName, { queue, endedAtMs: startMs });
      try {
        await wait();
      } finally {
        watched.delete(cachesName);
      }
    },
    all: () =>
      [...watched].map(([name, { queue, succeededAtMs, failingSinceMs, endedAtMs }]) => {
        const nowMs = clock.monotonicMs();
        const { size: depth, working, oldestMs } = queue;
        const sinceSuccessMs = succeededAtMs === undefined ? undefined : nowMs - succeededAtMs;
        return {
          name,
          depth,
          working,
          oldestMs,
          sinceSuccessMs,
          failingMs: nowMs - (failingSinceMs ?? nowMs),
          isStuck: Math.min(oldestMs, nowMs - endedAtMs) >= stuckAfterMs,
        };
      }),
  };
}
